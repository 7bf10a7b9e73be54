//! Spreads the two values that every member keeps outside the partitions: the access list and the lineage.
//!
//! Copies of either value merge in any order, so spreading needs no quorum. A member sends its copy over each new link
//! with another member, and to all linked members after each change. It repeats the request until the receiver confirms
//! it or the link ends. The placement policy spreads in the same way, but in messages that nobody confirms.
//!
//! This file has the loop that sends and repeats. `access` and `lineage` decide what is sent, and how it is merged.
//! `lockout` notices that a member without data has missed a new secret.

mod access;
mod lineage;
mod lockout;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use access::AccessState;
pub use access::AccessUpdate;
pub(crate) use lockout::Lockout;

use crate::{Output, Protocol, Stage};
use access::ListVersion;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_wire::{AccessResponse, NodeResponse, Refusal, Response};

/// How long a member may take to save a value and to confirm it.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff before a busy member gets a value again.
const BACKOFF: Duration = Duration::from_millis(250);

/// A value that is spread.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Access,
    Lineage,
}

/// A request in flight.
#[derive(Debug)]
struct Call {
    to: NodeId,
    topic: Topic,
    /// The access list that the receiver has once it confirms; `None` for the lineage.
    list: Option<ListVersion>,
}

/// The members that have yet to confirm a value.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    /// When to send each value to each member.
    due: BTreeMap<(NodeId, Topic), Timestamp>,
    /// The requests in flight over the current links, by their ids.
    calls: BTreeMap<u64, Call>,
    next_call_id: u64,
}

impl Deliveries {
    pub(crate) fn new_call_id(&mut self) -> u64 {
        self.next_call_id += 1;
        self.next_call_id
    }

    fn schedule(&mut self, to: NodeId, topic: Topic, at: Timestamp) {
        self.due.entry((to, topic)).and_modify(|due| *due = at.min(*due)).or_insert(at);
    }
}

impl Protocol {
    /// The result of an [`Output::Call`]. `None`: there was no response.
    pub fn call_ended(&mut self, call_id: u64, response: Option<Response>, now: Timestamp) {
        if let Some(Response::Node(NodeResponse::Status(status))) = &response {
            return self.note_version(status);
        }
        let Some(Call { to, topic, list }) = self.deliveries.calls.remove(&call_id) else { return };
        match response {
            Some(Response::Access(AccessResponse::Merged) | Response::Node(NodeResponse::AddLineage(()))) => {
                if let Some(list) = list {
                    self.access.note_confirmed(to, list);
                }
            }
            Some(Response::Refused(Refusal::BadRequest(why))) if topic == Topic::Access => {
                tracing::warn!(peer = %to, why, "a member refuses the list of tickets");
                self.access.stop_awaiting(to);
            }
            // A member that is in another swarm by now gets the lineage again if it returns.
            Some(Response::Refused(Refusal::BadRequest(_) | Refusal::OtherSwarm | Refusal::Unfinished))
                if topic == Topic::Lineage => {}
            // A later request carries everything that this one did.
            _ if self.deliveries.calls.range(call_id..).any(|(_, it)| (it.to, it.topic) == (to, topic)) => {}
            _ => self.deliveries.schedule(to, topic, now + BACKOFF),
        }
    }

    /// This node and a linked one are now in the same swarm, so each sends the other both values in full.
    pub(crate) fn meet_member(&mut self, node: NodeId, now: Timestamp) {
        self.forget_deliveries(node);
        self.deliveries.schedule(node, Topic::Access, now);
        self.deliveries.schedule(node, Topic::Lineage, now);
        self.end_lockout(node);
    }

    /// The link with a node has ended or is new, so the node may be in any swarm.
    pub(crate) fn forget_link(&mut self, node: NodeId, now: Timestamp) {
        self.forget_deliveries(node);
        self.refuse_early_list(node);
        if self.access.awaits(node) {
            self.deliveries.schedule(node, Topic::Access, now + BACKOFF);
        }
    }

    fn forget_deliveries(&mut self, node: NodeId) {
        self.deliveries.calls.retain(|_, call| call.to != node);
        self.access.forget_confirmed(node);
    }

    /// A value has changed, so all linked members get it.
    fn tell_members(&mut self, topic: Topic, now: Timestamp) {
        for node in self.swarm_id().map_or_default(|swarm| self.linked_members(swarm)) {
            self.deliveries.schedule(node, topic, now);
        }
    }

    /// Sends the values that are due, and responds to the requests that have waited for confirmations.
    pub(crate) fn spread(&mut self, now: Timestamp) {
        if matches!(self.stage, Stage::Left) {
            return;
        }
        self.merge_early_lists(now);
        if !self.deliveries.due.is_empty() {
            let due: Vec<_> = self.deliveries.due.extract_if(.., |_, at| *at <= now).collect();
            for ((to, topic), _) in due {
                self.deliver(to, topic, now);
            }
        }
        self.access.respond_to_finished(self.me, &mut self.outputs, now);
    }

    /// The node ends, so the requests about the access list get their responses now. The caller of a rotation needs its
    /// new ticket.
    pub(crate) fn end_spreading(&mut self) {
        self.access.respond_to_finished(self.me, &mut self.outputs, Timestamp::NEVER);
    }

    /// When [`Protocol::spread`] has something to do.
    pub(crate) fn spreading_due(&self) -> Timestamp {
        if matches!(self.stage, Stage::Left) {
            return Timestamp::NEVER;
        }
        self.deliveries.due.values().copied().fold(self.access.next_timeout(), Timestamp::min)
    }

    fn deliver(&mut self, to: NodeId, topic: Topic, now: Timestamp) {
        // Values merge only within a swarm: a restored copy has the same name and secret, but its own tickets.
        if self.shares_swarm_with(to) != Some(true) {
            if topic == Topic::Access {
                self.dial_awaited(to, now);
            }
            return;
        }
        let news = match topic {
            Topic::Access => self.access.news_for(to).map(|(request, list)| (request, Some(list))),
            Topic::Lineage => self.lineage_news().map(|request| (request, None)),
        };
        let Some((request, list)) = news.filter(|(request, _)| request.level() <= self.link_level(to)) else {
            return;
        };
        let call_id = self.deliveries.new_call_id();
        self.deliveries.calls.insert(call_id, Call { to, topic, list });
        self.outputs.push_back(Output::Call {
            call_id,
            to,
            request: request.into(),
            timeout: CONFIRM_TIMEOUT,
        });
    }
}
