//! The I/O for the access list: passes requests to the protocol, and gives each new list to the network and the disk.

use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::Runtime;
use crate::runtime::inbox::{Input, Respond};
use roundtable_core::access::{AccessList, Secret};
use roundtable_core::time::{Clock, Timestamp};
use roundtable_net::future::boxed;
use roundtable_protocol::AccessUpdate;
use roundtable_wire::AccessRequest;

impl Runtime {
    pub(super) fn serve_access(&mut self, request: AccessRequest, respond: Respond, now: Timestamp) {
        let caller = match &respond {
            Respond::There(responder) => responder.caller(),
            Respond::Here(_) | Respond::RenewalBatch(..) => Some(self.rpc.me),
        };
        // It may have been shut out while its request was in the queue.
        let Some(caller) = caller else { return };
        let request_id = self.add_pending(respond, None);
        self.protocol.note_date(Clock::unix_ms(), now);
        self.protocol.access_request(request_id, caller, request, rand::random(), now);
        // The next request in the queue may come from a caller that this one has shut out.
        if let Some(update) = self.protocol.take_access_update() {
            self.apply_access(update);
        }
    }

    pub(super) fn apply_access(&mut self, AccessUpdate { list, version, still_answered }: AccessUpdate) {
        if self.net.access_list().is_some_and(|old| old != list) {
            self.net.set_access(AccessList::clone(&list), still_answered);
        }
        self.protocol.access_applied(self.ticket());
        let Some(saved) = self.data.as_mut().and_then(|data| data.keep_access(&list)) else {
            return self.protocol.access_saved(version);
        };
        let inputs = self.rpc.inputs.clone();
        self.saving_access = JoinSet::from_iter([boxed(async move {
            saved.cancelled().await;
            // The node may have ended.
            drop(inputs.send(Input::AccessSaved { version }).await);
        })]);
    }

    /// Gives the protocol the list that the network has started with.
    pub(super) fn start_with_access(&mut self) {
        if let Some(list) = self.net.access_list() {
            self.protocol.start_with_access(list);
        }
    }

    /// Takes the secret of another swarm, and says so, unless the node has had a swarm.
    pub(super) fn take_secret(&mut self, secret: Secret, done: oneshot::Sender<()>) {
        if self.protocol.swarm_id().is_none() && self.signals.entered.borrow().is_none() {
            self.net.replace_secret(secret, None);
            self.start_with_access();
            self.protocol.set_ticket(self.ticket());
            // The node may be ending.
            let _ = done.send(());
        }
    }
}
