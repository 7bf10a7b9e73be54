//! How long a missing member keeps its place on the ring.
//!
//! **Only the time in which the swarm works without it counts.** After a switch has rebooted, each member has missed all
//! others, and they return one by one. None of them has lost anything.
//!
//! **A node that has restarted** can't tell how much of a death's age was an outage. If the member votes in one of its
//! partitions, it goes by its own count. Otherwise the swarm has probably replaced the member, so it goes by that age.
//! But its ring may then be wrong, and it adds no replica until the member has had time to return.

use std::time::Duration;

use super::JoinedSwarm;
use roundtable_core::gossip::{Change, MemberState, MembershipConfig};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// The time in which members find each other again after a long outage.
const RECONNECTED: Duration = Duration::from_secs(30);

/// The members with data that are dead, or were not heard from since this node's start.
#[derive(Debug)]
pub(super) struct Absences {
    /// `--replace-after`.
    limit: Duration,
    of: VecMap<NodeId, Absence>,
    /// Members that may lose their place too early, and until when they could return from an outage.
    doubts: VecMap<NodeId, Timestamp>,
    /// Up to when the time is counted; `None`: it stands still.
    counted: Option<Timestamp>,
}

#[derive(Debug)]
struct Absence {
    left: Duration,
    /// When it would end without outages.
    due: Timestamp,
}

impl Absences {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, of: VecMap::new(), doubts: VecMap::new(), counted: None }
    }

    pub(super) fn limit(&self) -> Duration {
        self.limit
    }

    /// This node knew a member before it restarted.
    pub(super) fn expect(&mut self, node: NodeId, now: Timestamp) {
        self.of.insert(node, Absence { left: self.limit, due: now + self.limit });
    }

    /// `votes` tells whether the member is a voter in a partition of this node.
    fn note(&mut self, Change { member, before }: &Change, votes: bool, now: Timestamp) {
        if member.state != MemberState::Dead || member.weight == 0 {
            self.of.remove(&member.node);
            self.doubts.remove(&member.node);
        } else if *before != Some(MemberState::Dead) {
            // Nodes that join later don't hear of a death that gossip has forgotten.
            let due = member.since + self.limit.min(MembershipConfig::default().remember_departed);
            let mut left = due.since(now);
            match self.of.get(&member.node).filter(|_| !planted(Mutation::RestartCountsOutage)) {
                Some(own) if votes => left = left.max(own.left),
                Some(own) => _ = self.doubts.insert(member.node, now + own.left.min(RECONNECTED)),
                None => {}
            }
            self.of.insert(member.node, Absence { left, due });
        }
    }

    /// Whether a missing member still has its place.
    pub(super) fn is_awaited(&self, node: NodeId) -> bool {
        self.of.get(&node).is_some_and(|absence| !absence.left.is_zero())
    }

    /// Whether the ring may lack a member that the others still await.
    pub(super) fn has_doubts(&self, now: Timestamp) -> bool {
        self.doubts.iter().any(|(node, until)| now < *until && !self.is_awaited(*node))
    }

    /// Whether a member has its place only because of an outage.
    pub(super) fn is_overdue(&self, node: NodeId, now: Timestamp) -> bool {
        self.of.get(&node).is_some_and(|absence| absence.due <= now)
    }

    /// An operator has given up the missing members, so the outage counts after all.
    pub(super) fn count_outages(&mut self, now: Timestamp) {
        for absence in self.of.values_mut() {
            absence.left = absence.due.since(now);
        }
        (self.doubts, self.counted) = (VecMap::new(), None);
    }

    /// When the next member loses its place, if the swarm goes on as now.
    pub(super) fn next_end(&self) -> Timestamp {
        let left = self.of.values().map(|absence| absence.left).min();
        self.counted.zip(left).map_or(Timestamp::NEVER, |(counted, left)| counted + left)
    }

    /// Counts the time up to now. Returns whether a member has lost its place.
    fn count(&mut self, swarm_works: bool, now: Timestamp) -> bool {
        let before = std::mem::replace(&mut self.counted, swarm_works.then_some(now));
        let (passed, missing) = (before.map_or(Duration::ZERO, |counted| now.since(counted)), self.of.len());
        self.of.retain(|_, absence| {
            absence.left = absence.left.saturating_sub(passed);
            !absence.left.is_zero()
        });
        self.of.len() < missing
    }
}

impl JoinedSwarm {
    /// Begins or ends the absence of a member that gossip has news of.
    pub(super) fn note_absence(&mut self, change: &Change, now: Timestamp) {
        self.count_absences(now);
        let member = &change.member;
        let votes =
            member.state == MemberState::Dead && self.groups().any(|it| it.voters.contains(&member.node));
        self.absences.note(change, votes, now);
    }

    /// See [`Absences::count`].
    pub(super) fn count_absences(&mut self, now: Timestamp) -> bool {
        let counts =
            !self.absences.of.is_empty() && (self.works() || planted(Mutation::OutageCountsAsAbsence));
        self.absences.count(counts, now)
    }

    /// Whether a partition of this node has a quorum. A node without any goes by its links.
    fn works(&self) -> bool {
        let mut groups = self.groups().peekable();
        match groups.peek() {
            Some(_) => groups.any(|group| group.has_quorum),
            None => self.members.has_successor(&self.peers),
        }
    }
}
