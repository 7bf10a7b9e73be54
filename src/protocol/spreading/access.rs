//! Changes the [`AccessList`], merges the lists of other members, and reports which members have saved a change.
//!
//! **A new secret goes only to the members that the operator can see.** A rotation lists the present members and the
//! absent ones with data. Every other holder of the old secret is refused from then on, even if it has a link. So a node
//! that has just started refuses to rotate: it doesn't know all members yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::{BACKOFF, CONFIRM_TIMEOUT, Topic};
use crate::{NodeEvent, Output, Protocol};
use roundtable_core::access::{AccessList, ListError};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_wire::{
    AccessChange, AccessRequest, AccessResponse, MAX_WAIT_MS, Member as _, MemberView, Refusal, Request,
    Response,
};

/// The most requests that wait for the disk or for other members, and the most early lists.
const MAX_UNANSWERED: usize = 256;
/// How long after a restart a node refuses to rotate. Its disk names only the members with data, so it learns of the
/// others when they dial it again. After a short outage, their backoff is at most 2.5 s.
const MEMBERS_RETURN: Duration = Duration::from_secs(3);
/// How long after joining a node refuses to rotate. Meanwhile, gossip tells it the members.
const MEMBERS_HEARD: Duration = Duration::from_secs(1);

/// An access list that must take effect before any other input or output of the [`Protocol`] is handled.
///
/// Cut the links that it doesn't allow, call [`Protocol::access_applied`], and save it. Then call
/// [`Protocol::access_saved`].
#[derive(Debug)]
pub struct AccessUpdate {
    /// The list, which may be unchanged.
    pub list: Arc<AccessList>,
    /// Higher than that of any earlier update.
    pub version: u64,
    /// The caller that has made the change. Its link carries responses until [`Output::CloseIfShutOut`].
    pub still_answered: Option<NodeId>,
}

/// The access list as of one update.
#[derive(Debug, Clone)]
pub(super) struct ListVersion {
    list: Arc<AccessList>,
    version: u64,
}

/// The list of a linked node that is not known to be in this swarm. Its request waits without a response, because either
/// node may be about to join.
#[derive(Debug)]
struct EarlyList {
    request_id: u64,
    list: AccessList,
    random: [u8; 16],
}

/// A request that has taken effect, and whose response waits until the list is saved.
#[derive(Debug)]
struct Unanswered {
    request_id: u64,
    version: u64,
    until: Timestamp,
    /// `None`: the request is a merge, which waits only for this node's disk.
    change: Option<PendingChange>,
}

#[derive(Debug)]
struct PendingChange {
    caller: NodeId,
    /// The members' ticket right after the change. A later ticket may be meant to shut the caller out.
    ticket: Option<Hidden<String>>,
    unconfirmed: BTreeSet<NodeId>,
    /// The unconfirmed members that may still confirm.
    awaited: BTreeSet<NodeId>,
}

/// The node's access list, and the requests about it that are in progress.
#[derive(Debug, Default)]
pub(crate) struct AccessState {
    /// `None`: the swarm is open.
    current: Option<ListVersion>,
    /// The version that is on the disk.
    saved: u64,
    update: Option<AccessUpdate>,
    /// The latest list that each member has confirmed over its current link.
    confirmed: BTreeMap<NodeId, ListVersion>,
    early: BTreeMap<NodeId, EarlyList>,
    unanswered: Vec<Unanswered>,
    /// From when on the node knows the members well enough for a rotation.
    rotates_from: Timestamp,
}

impl AccessState {
    /// The node is back in its swarm after a restart.
    pub(crate) fn note_restart(&mut self, now: Timestamp) {
        self.rotates_from = now + MEMBERS_RETURN;
    }

    /// The node has joined a swarm.
    pub(crate) fn note_join(&mut self, now: Timestamp) {
        self.rotates_from = now + MEMBERS_HEARD;
    }

    /// The request that gives a member what it lacks, and the list that it has afterwards.
    pub(super) fn news_for(&self, node: NodeId) -> Option<(Request, ListVersion)> {
        let current = self.current.as_ref()?;
        if current.list.is_expelled(node) || current.list.is_blank() && !self.awaits(node) {
            return None;
        }
        let news = match self.confirmed.get(&node) {
            Some(known) => current.list.beyond(&known.list),
            None => AccessList::clone(&current.list),
        };
        Some((Request::Access(Box::new(AccessRequest::Merge(news))), current.clone()))
    }

    pub(super) fn note_confirmed(&mut self, node: NodeId, list: ListVersion) {
        let covered = self.unanswered.iter_mut().filter(|request| request.version <= list.version);
        for change in covered.filter_map(|request| request.change.as_mut()) {
            change.unconfirmed.remove(&node);
            change.awaited.remove(&node);
        }
        if self.confirmed.get(&node).is_none_or(|known| known.version < list.version) {
            self.confirmed.insert(node, list);
        }
    }

    pub(super) fn forget_confirmed(&mut self, node: NodeId) {
        self.confirmed.remove(&node);
    }

    /// Whether the response to a change waits for this member.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.unanswered
            .iter()
            .flat_map(|request| &request.change)
            .any(|change| change.awaited.contains(&node))
    }

    pub(super) fn stop_awaiting(&mut self, node: NodeId) {
        for change in self.changes() {
            change.awaited.remove(&node);
        }
    }

    fn changes(&mut self) -> impl Iterator<Item = &mut PendingChange> {
        self.unanswered.iter_mut().filter_map(|request| request.change.as_mut())
    }

    pub(super) fn next_timeout(&self) -> Timestamp {
        self.unanswered.iter().map(|request| request.until).min().unwrap_or(Timestamp::NEVER)
    }

    /// Responds to the requests that are saved everywhere, or whose time is up.
    pub(super) fn respond_to_finished(&mut self, me: NodeId, outputs: &mut VecDeque<Output>, now: Timestamp) {
        if self.unanswered.is_empty() || self.update.is_some() {
            return;
        }
        let saved = self.saved;
        let is_finished = |request: &mut Unanswered| {
            request.until <= now
                || request.version <= saved && request.change.as_ref().is_none_or(|it| it.awaited.is_empty())
        };
        for Unanswered { request_id, version, change, .. } in self.unanswered.extract_if(.., is_finished) {
            let is_saved = version <= saved;
            let Some(PendingChange { caller, ticket, mut unconfirmed, .. }) = change else {
                let response = if is_saved { Response::Access(AccessResponse::Merged) } else { busy() };
                outputs.push_back(Output::Respond { request_id, response });
                continue;
            };
            unconfirmed.extend((!is_saved).then_some(me));
            let ticket = ticket.expect("an update is applied before the next output");
            let response = Response::Access(AccessResponse::Changed { ticket, unconfirmed });
            outputs.push_back(Output::Respond { request_id, response });
            outputs.push_back(Output::CloseIfShutOut { node: caller });
        }
    }
}

impl Protocol {
    /// Sets the list that the node starts with. Without this call, its swarm is open.
    pub fn start_with_access(&mut self, list: Arc<AccessList>) {
        self.set_expelled(list.expelled());
        let version = self.access.current.as_ref().map_or(0, |current| current.version);
        self.access.current = Some(ListVersion { list, version });
    }

    /// A request about the access list; [`Output::Respond`] follows.
    ///
    /// A new secret is made from `random`, which must be unpredictable: the protocol's own generator has a short seed.
    /// Call [`Protocol::note_date`] before, and [`Protocol::take_access_update`] or [`Protocol::poll_output`] before the
    /// next input.
    pub fn access_request(
        &mut self,
        request_id: u64,
        caller: NodeId,
        request: AccessRequest,
        random: [u8; 16],
        now: Timestamp,
    ) {
        let result = self.serve_access(request_id, caller, request, random, now);
        if let Some(response) = result.unwrap_or_else(|refusal| Some(Response::Refused(refusal))) {
            self.outputs.push_back(Output::Respond { request_id, response });
        }
    }

    /// The list that must take effect now, if a request has brought one.
    pub fn take_access_update(&mut self) -> Option<AccessUpdate> {
        self.access.update.take()
    }

    /// The last [`AccessUpdate`] has taken effect, and the members' ticket is now this one.
    pub fn access_applied(&mut self, ticket: Hidden<String>) {
        for change in self.access.changes() {
            change.ticket.get_or_insert_with(|| ticket.clone());
        }
        self.set_ticket(ticket);
    }

    /// The [`AccessUpdate`] with this version is on the disk, or the node has none.
    pub fn access_saved(&mut self, version: u64) {
        self.access.saved = self.access.saved.max(version);
    }

    /// `Ok(None)`: the response comes later.
    fn serve_access(
        &mut self,
        request_id: u64,
        caller: NodeId,
        request: AccessRequest,
        random: [u8; 16],
        now: Timestamp,
    ) -> Result<Option<Response>, Refusal> {
        let Some(ListVersion { list, .. }) = &self.access.current else {
            let why = "the swarm is open: it has no secret, and everyone may do everything";
            return Err(Refusal::BadRequest(why.to_owned()));
        };
        if self.access.unanswered.len() >= MAX_UNANSWERED {
            return Err(Refusal::Overloaded);
        }
        let mut list = AccessList::clone(list);
        let (timeout, change) = match request {
            AccessRequest::Tickets => {
                return Ok(Some(Response::Access(AccessResponse::Tickets(list.grants()))));
            }
            AccessRequest::Save => return Ok(Some(Response::Access(AccessResponse::Saved(list.saved())))),
            AccessRequest::Merge(list) if self.shares_swarm_with(caller) != Some(true) => {
                self.refuse_early_list(caller);
                if !self.peers.contains_key(&caller) || self.access.early.len() >= MAX_UNANSWERED {
                    return Err(Refusal::Overloaded);
                }
                self.access.early.insert(caller, EarlyList { request_id, list, random });
                return Ok(None);
            }
            AccessRequest::Merge(theirs) => {
                list.merge(theirs, &self.keyholders(now).unwrap_or_default(), random).map_err(refusal)?;
                (CONFIRM_TIMEOUT, None)
            }
            AccessRequest::Change { change, timeout_ms } => {
                let awaited = self.change_list(&mut list, caller, change, random, now)?;
                for node in &awaited {
                    self.deliveries.schedule(*node, Topic::Access, now);
                }
                let change = PendingChange { caller, ticket: None, unconfirmed: awaited.clone(), awaited };
                (Duration::from_millis(timeout_ms.min(MAX_WAIT_MS).into()), Some(change))
            }
        };
        let version = self.adopt(list, change.as_ref().map(|change| change.caller), now);
        self.access.unanswered.push(Unanswered { request_id, version, until: now + timeout, change });
        Ok(None)
    }

    /// The members that get a new secret: the present ones, and the absent ones that hold data.
    fn keyholders(&self, now: Timestamp) -> Result<BTreeSet<NodeId>, Refusal> {
        let counts =
            |it: &MemberView| it.state.is_present() || it.state == MemberState::Dead && it.holds_data();
        Ok(self.view(now)?.members.into_iter().filter(counts).map(|member| member.node).collect())
    }

    /// Changes a list, and returns the other members that need it.
    fn change_list(
        &self,
        list: &mut AccessList,
        caller: NodeId,
        change: AccessChange,
        random: [u8; 16],
        now: Timestamp,
    ) -> Result<BTreeSet<NodeId>, Refusal> {
        let mut members = self.keyholders(now)?;
        match change {
            AccessChange::Issue(id, key, grant) => list.issue(id, key, grant),
            AccessChange::Revoke(id) => list.revoke(id),
            AccessChange::Restore(saved) => list.restore(saved),
            // The response would give the caller the new secret.
            AccessChange::Rotate { expel: Some(node) } if node == self.me || node == caller => {
                return Err(Refusal::BadRequest("a node cannot expel itself".to_owned()));
            }
            // The client retries, here or at another member.
            AccessChange::Rotate { .. }
                if now < self.access.rotates_from && !planted(Mutation::RotationRightAfterStart) =>
            {
                return Err(Refusal::NotServing);
            }
            AccessChange::Rotate { expel } => list.rotate(members.clone(), expel, self.unix_ms, random),
        }
        .map_err(refusal)?;
        members.retain(|node| {
            *node != self.me && !list.is_expelled(*node) && self.shares_swarm_with(*node) != Some(false)
        });
        Ok(members)
    }

    /// Uses this list from now on, and returns its version.
    fn adopt(&mut self, list: AccessList, still_answered: Option<NodeId>, now: Timestamp) -> u64 {
        let list = Arc::new(list);
        let old = self.access.current.take();
        if let Some(old) = old.as_ref().filter(|old| old.list != list) {
            self.set_expelled(list.expelled());
            self.tell_members(Topic::Access, now);
            if old.list.secret() != list.secret() {
                self.outputs.push_back(Output::Event(NodeEvent::SecretChanged));
                // Their senders may be shut out now. Those that keep their links send their lists again.
                for EarlyList { request_id, .. } in std::mem::take(&mut self.access.early).into_values() {
                    self.outputs.push_back(Output::Respond { request_id, response: busy() });
                }
            }
        }
        let version = old.map_or(0, |old| old.version) + 1;
        self.access.current = Some(ListVersion { list: Arc::clone(&list), version });
        self.access.update = Some(AccessUpdate { list, version, still_answered });
        version
    }

    /// Merges the early lists whose senders have turned out to be members. Each takes effect before the next one.
    pub(super) fn merge_early_lists(&mut self, now: Timestamp) {
        while self.access.update.is_none()
            && let Some(&node) =
                self.access.early.keys().find(|it| self.shares_swarm_with(**it) == Some(true))
            && let Some(EarlyList { request_id, list, random }) = self.access.early.remove(&node)
        {
            self.access_request(request_id, node, AccessRequest::Merge(list), random, now);
        }
    }

    /// Drops the early list of a node, which sends it again if it is still linked.
    pub(super) fn refuse_early_list(&mut self, node: NodeId) {
        if let Some(EarlyList { request_id, .. }) = self.access.early.remove(&node) {
            self.outputs.push_back(Output::Respond { request_id, response: busy() });
        }
    }

    /// A change may wait for a member that can't get the list yet. It continues to wait if the member's hello is about to
    /// arrive, or if the member is spare and can be dialled.
    pub(super) fn dial_awaited(&mut self, node: NodeId, now: Timestamp) {
        if !self.access.awaits(node) {
            return;
        }
        match self.peers.get(&node).map(Option::is_some) {
            Some(false) => {}
            None if self.serving().is_some_and(|swarm| swarm.is_spare(node)) => {
                self.outputs.push_back(Output::Dial { node });
            }
            _ => return self.access.stop_awaiting(node),
        }
        self.deliveries.schedule(node, Topic::Access, now + BACKOFF);
    }
}

/// The response after which a member sends its list again.
fn busy() -> Response {
    Response::Refused(Refusal::Overloaded)
}

fn refusal(error: ListError) -> Refusal {
    Refusal::BadRequest(error.to_string())
}
