//! Changes the access list, saves it, and spreads it: each change to all linked members, and all of it over each new link.
//!
//! Lists merge only within a swarm: a restored copy has the same name and secret, but its own tickets. Sender and receiver
//! both check, because versions up to 0.1.6 don't.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Runtime;
use crate::NodeEvent;
use crate::runtime::inbox::Respond;
use roundtable_core::access::{AccessList, ListError, Secret};
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Net;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{
    AccessChange, AccessRequest, AccessResponse, MAX_WAIT_MS, Member, MemberView, Refusal, Request, Response,
};

/// The most requests that wait for the disk or for other members.
const MAX_UNANSWERED: usize = 256;
/// How long a member may take to save the list, before it gets it again.
const TELL_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before a busy member gets it again.
const TELL_PAUSE: Duration = Duration::from_millis(250);

/// What is in progress.
#[derive(Default)]
pub(super) struct AccessTasks {
    /// One task for each member: a newer one replaces it.
    telling: VecMap<NodeId, JoinSet<bool>>,
    answering: JoinSet<()>,
    /// For each linked member.
    confirmed: VecMap<NodeId, Confirmed>,
    /// The last list of each linked node that is not known to be in this swarm. It waits unanswered, because either node
    /// may be about to join, and an older sender would not repeat a list that was refused.
    waiting: VecMap<NodeId, (AccessList, Respond)>,
}

/// The last list that a member has confirmed over its present link.
type Confirmed = Arc<Mutex<Option<Arc<AccessList>>>>;

impl AccessTasks {
    /// The link with a node has ended or is new, so the node may be in any swarm.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.telling.remove(&node);
        self.confirmed.remove(&node);
        self.waiting.remove(&node);
    }

    fn confirmed_by(&self, node: NodeId) -> Confirmed {
        self.confirmed.get(&node).cloned().unwrap_or_default()
    }
}

impl Runtime {
    pub(super) fn serve_access(&mut self, request: AccessRequest, respond: Respond) {
        let caller = match &respond {
            Respond::There(responder) => responder.caller(),
            Respond::Here(_) | Respond::RenewalBatch(..) => Some(self.rpc.me),
        };
        // It may have been shut out while its request was in the queue.
        let Some(caller) = caller else { return };
        let Some(list) = self.net.access_list() else {
            let why = "the swarm is open: it has no secret, and everyone may do everything";
            return respond.send(Response::Refused(Refusal::BadRequest(why.to_owned())));
        };
        while self.access.answering.try_join_next().is_some() {}
        if self.access.answering.len() >= MAX_UNANSWERED {
            return respond.send(Response::Refused(Refusal::Overloaded));
        }
        let mut list = AccessList::clone(&list);
        match request {
            AccessRequest::Tickets => respond.send(Response::Access(AccessResponse::Tickets(list.grants()))),
            AccessRequest::Save => respond.send(Response::Access(AccessResponse::Saved(list.saved()))),
            AccessRequest::Merge(theirs) if self.protocol.shares_swarm_with(caller) != Some(true) => {
                self.access.waiting.retain(|node, _| self.net.is_linked(*node));
                if self.access.waiting.len() >= MAX_UNANSWERED {
                    return respond.send(Response::Refused(Refusal::Overloaded));
                }
                self.access.waiting.insert(caller, (theirs, respond));
            }
            AccessRequest::Merge(theirs) => {
                match list.merge(theirs, &self.members().unwrap_or_default(), rand::random()) {
                    Ok(()) => {
                        let saved = self.adopt(list, None);
                        self.access.answering.spawn(boxed(async move {
                            if timeout(TELL_TIMEOUT, saved).await.is_ok() {
                                respond.send(Response::Access(AccessResponse::Merged));
                            }
                        }));
                    }
                    Err(error) => respond.send(Response::Refused(refusal(error))),
                }
            }
            AccessRequest::Change { change, timeout_ms } => match self.change(&mut list, change) {
                Ok(members) => {
                    let limit = Duration::from_millis(timeout_ms.min(MAX_WAIT_MS).into());
                    let saved = self.adopt(list, Some(caller));
                    let net = self.net.clone();
                    let ticket = self.ticket();
                    let members =
                        members.into_iter().map(|node| (node, self.access.confirmed_by(node))).collect();
                    self.access.answering.spawn(boxed(async move {
                        let unconfirmed = unconfirmed(&net, members, saved, limit).await;
                        respond.send(Response::Access(AccessResponse::Changed { ticket, unconfirmed }));
                        net.close_if_shut_out(caller);
                    }));
                }
                Err(refusal) => respond.send(Response::Refused(refusal)),
            },
        }
    }

    /// The present members, and the absent ones that hold data.
    fn members(&self) -> Result<BTreeSet<NodeId>, Refusal> {
        let known = self.protocol.view(self.clock.now())?.members.into_iter();
        let counts =
            |it: &MemberView| it.state.is_present() || it.state == MemberState::Dead && it.holds_data();
        Ok(known.filter(counts).map(|member| member.node).collect())
    }

    /// Changes a list, and returns the members that need it.
    fn change(&self, list: &mut AccessList, change: AccessChange) -> Result<BTreeSet<NodeId>, Refusal> {
        let mut members = self.members()?;
        match change {
            AccessChange::Issue(id, key, grant) => list.issue(id, key, grant).map_err(refusal)?,
            AccessChange::Revoke(id) => list.revoke(id).map_err(refusal)?,
            AccessChange::Restore(saved) => list.restore(saved).map_err(refusal)?,
            AccessChange::Rotate { expel } if expel == Some(self.rpc.me) => {
                return Err(Refusal::BadRequest("a node cannot expel itself".to_owned()));
            }
            AccessChange::Rotate { expel } => {
                list.rotate(members.clone(), expel, Clock::unix_ms(), rand::random()).map_err(refusal)?;
            }
        }
        members
            .retain(|node| !list.is_expelled(*node) && self.protocol.shares_swarm_with(*node) != Some(false));
        Ok(members)
    }

    /// Takes the secret of another swarm, and says so, unless the node has had a swarm.
    pub(super) fn take_secret(&mut self, secret: Secret, done: oneshot::Sender<()>) {
        if self.protocol.swarm_id().is_none() && self.signals.entered.borrow().is_none() {
            self.net.replace_secret(secret, None);
            self.protocol.set_ticket(self.ticket());
            // The node may be ending.
            let _ = done.send(());
        }
    }

    /// Goes by this list from now on. The future ends when it is saved.
    fn adopt(
        &mut self,
        list: AccessList,
        still_answered: Option<NodeId>,
    ) -> impl Future<Output = ()> + use<> {
        let saved = self.data.as_mut().and_then(|data| data.keep_access(&list));
        self.protocol.set_expelled(list.expelled());
        if let Some(old) = self.net.access_list().filter(|old| **old != list) {
            let is_rotated = old.secret() != list.secret();
            self.net.set_access(list, still_answered);
            if is_rotated {
                self.protocol.set_ticket(self.ticket());
                self.event(NodeEvent::SecretChanged);
            }
            for node in Rpc::linked(&self.net) {
                self.tell_changes(node);
            }
        }
        async move {
            if let Some(saved) = saved {
                saved.cancelled().await;
            }
        }
    }

    /// Sends a newly linked member the whole list in the background, and merges a list that it has sent already.
    pub(super) fn share_access(&mut self, node: NodeId) {
        self.access.confirmed.insert(node, Confirmed::default());
        self.tell_changes(node);
        if let Some((theirs, respond)) = self.access.waiting.remove(&node) {
            self.serve_access(AccessRequest::Merge(theirs), respond);
        }
    }

    fn tell_changes(&mut self, node: NodeId) {
        if self.protocol.shares_swarm_with(node) == Some(true)
            && self.net.access_list().is_some_and(|list| !list.is_blank())
        {
            self.access.telling.retain(|_, task| task.try_join_next().is_none());
            let telling = tell(self.net.clone(), node, self.access.confirmed_by(node));
            self.access.telling.insert(node, JoinSet::from_iter([telling]));
        }
    }
}

/// Those of the members, this one included, that have not saved the list within `limit`.
async fn unconfirmed(
    net: &Net,
    members: Vec<(NodeId, Confirmed)>,
    saved: impl Future<Output = ()>,
    limit: Duration,
) -> BTreeSet<NodeId> {
    let me = net.node_id();
    let others = members.into_iter().filter(|(node, _)| *node != me).map(|(node, confirmed)| async move {
        (timeout(limit, tell(net.clone(), node, confirmed)).await != Ok(true)).then_some(node)
    });
    let (others, saved) = tokio::join!(join_all(others), timeout(limit, saved));
    others.into_iter().flatten().chain(saved.is_err().then_some(me)).collect()
}

/// Sends a member what it lacks of the list until it confirms. `false`: it cannot be reached, or refuses.
async fn tell(net: Net, node: NodeId, confirmed: Confirmed) -> bool {
    while net.reaches(node)
        && let Some(list) = net.access_list()
    {
        let news =
            lock(&confirmed).as_ref().map_or_else(|| AccessList::clone(&list), |known| list.beyond(known));
        let request = Request::Access(Box::new(AccessRequest::Merge(news)));
        match Rpc::call(&net, node, request, TELL_TIMEOUT).await {
            Ok(Response::Access(AccessResponse::Merged)) => {
                *lock(&confirmed) = Some(list);
                return true;
            }
            Ok(Response::Refused(Refusal::BadRequest(why))) => {
                tracing::warn!(peer = %node, why, "a member refuses the list of tickets");
                break;
            }
            _ => sleep(TELL_PAUSE).await,
        }
    }
    false
}

fn refusal(error: ListError) -> Refusal {
    Refusal::BadRequest(error.to_string())
}
