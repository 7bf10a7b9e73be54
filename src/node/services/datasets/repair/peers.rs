//! What a node knows about the other members, and when it polls them.
//!
//! A poll returns a member's [`BlockStamp`]. What the member says about its blocks afterwards stays true for as long as
//! later polls return the same stamp. So an idle swarm exchanges polls, and nothing about single blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use roundtable_client::datasets::Placement;
use roundtable_core::backoff::Backoff;
use roundtable_core::dataset::BlockStamp;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::member::SMALL_SWARM;
use roundtable_core::time::Timestamp;
use roundtable_protocol::Handover;
use roundtable_wire::{BlockRefusal, BlockState};

/// Time between two polls of a member after a change. It doubles while nothing changes.
const MIN_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest time between two polls of a member that lacks blocks or doesn't respond.
const UNSETTLED_POLL_INTERVAL: Duration = Duration::from_secs(8);
/// Time between two polls of any other member. A poll may dial it, so in a large swarm this grows with the members.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(30);
/// After this time without a response, nobody waits for a member to get its copies.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// The swarm as a node sees it.
#[derive(Debug, Clone)]
pub(super) struct RepairContext {
    pub(super) me: NodeId,
    pub(super) placement: Placement,
    /// The number of partitions, each of which a listing of all datasets reads.
    pub(super) partitions: usize,
    /// The other members with data that are alive or suspect.
    pub(super) present: BTreeSet<NodeId>,
    /// The members that get no copies for now, because the ring lacks others that are likely to return.
    pub(super) braked: Option<Arc<BTreeSet<NodeId>>>,
    /// `None`: the node is not leaving.
    pub(super) handover: Option<Handover>,
}

impl RepairContext {
    /// Whether the same decisions follow from both.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.placement.ring() == other.placement.ring()
            && self.placement.draining() == other.placement.draining()
            && (&self.present, &self.braked, self.handover) == (&other.present, &other.braked, other.handover)
    }

    /// [`ROUTINE_INTERVAL`] for a swarm of this size.
    pub(super) fn routine_interval(&self) -> Duration {
        ROUTINE_INTERVAL * u32::try_from((self.present.len() / SMALL_SWARM).max(1)).unwrap_or(1)
    }
}

/// The result of a poll.
#[derive(Debug, Clone)]
pub(super) enum Polled {
    State(BlockState),
    Silent,
}

/// What is no longer known about a member's blocks after a poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outdated {
    Nothing,
    /// It may have got blocks that it lacked.
    Lacks,
    Everything,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Contact {
    /// It has not been polled since it was last absent.
    Unpolled,
    Responds,
    Silent {
        since: Timestamp,
        is_given_up: bool,
    },
}

/// Another member that is present.
#[derive(Debug)]
pub(super) struct Peer {
    contact: Contact,
    stamp: Option<BlockStamp>,
    /// Why it takes no blocks.
    pub(super) refusal: Option<BlockRefusal>,
    /// The dataset at which the last failed copy to it has stopped.
    pub(super) stopped_at: Option<DatasetId>,
    /// How far this node knows the datasets that it was told to give up.
    pub(super) cursor: Option<u64>,
    /// `None`: never.
    polled_at: Option<Timestamp>,
    backoff: Backoff,
    /// A count waits for a poll that begins from now on.
    pub(super) is_doubted: bool,
}

pub(super) type Peers = BTreeMap<NodeId, Peer>;

impl Peer {
    pub(super) fn new() -> Self {
        Self {
            contact: Contact::Unpolled,
            stamp: None,
            refusal: None,
            stopped_at: None,
            cursor: None,
            polled_at: None,
            backoff: Backoff::new(MIN_POLL_INTERVAL, ROUTINE_INTERVAL),
            is_doubted: false,
        }
    }

    pub(super) fn responds(&self) -> bool {
        self.contact == Contact::Responds
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.contact, Contact::Silent { .. })
    }

    /// Whether it can be expected to take the blocks that belong there.
    pub(super) fn takes_blocks(&self) -> bool {
        self.refusal.is_none() && !matches!(self.contact, Contact::Silent { is_given_up: true, .. })
    }

    /// The number of losses that its responses about blocks depend on.
    pub(super) fn losses(&self) -> Option<u64> {
        self.stamp.filter(|_| self.responds()).map(|stamp| stamp.losses)
    }

    /// All that decisions depend on, apart from its blocks.
    pub(super) fn standing(&self) -> impl PartialEq + use<> {
        (self.contact, self.refusal.is_some())
    }

    pub(super) fn is_poll_due(&self, lacks_blocks: bool, routine: Duration, now: Timestamp) -> bool {
        let interval = match self.backoff.pause() {
            pause if lacks_blocks || self.is_silent() => pause.min(UNSETTLED_POLL_INTERVAL),
            ROUTINE_INTERVAL => routine,
            pause => pause,
        };
        self.is_doubted || self.polled_at.is_none_or(|at| now.since(at) >= interval)
    }

    pub(super) fn note_poll(&mut self, polled: &Polled, now: Timestamp) -> Outdated {
        self.polled_at = Some(now);
        self.backoff.advance();
        let Polled::State(state) = polled else {
            self.note_silence(now);
            return Outdated::Nothing;
        };
        let outdated = match self.stamp.replace(state.stamp) {
            Some(old) if old == state.stamp => Outdated::Nothing,
            Some(old) if old.losses == state.stamp.losses => Outdated::Lacks,
            _ => Outdated::Everything,
        };
        self.refusal.clone_from(&state.refusal);
        self.cursor = Some(state.cursor);
        if outdated != Outdated::Nothing {
            self.backoff.reset();
        }
        self.contact = Contact::Responds;
        outdated
    }

    /// Its copies don't count until it responds to a poll again.
    pub(super) fn note_silence(&mut self, now: Timestamp) {
        let since = if let Contact::Silent { since, .. } = self.contact {
            since
        } else {
            self.backoff.reset();
            now
        };
        self.contact = Contact::Silent { since, is_given_up: now.since(since) >= SILENCE_LIMIT };
    }
}
