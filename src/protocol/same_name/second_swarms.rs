//! Handles two swarms with the same name that both hold data. They stay separate, both report the conflict, and the
//! nodes of one swarm stop being ready.
//!
//! The swarm with more members *prevails*, so its nodes stay ready. Age only breaks a tie, because a machine that boots
//! with a new disk often has a wrong clock, and must not take a whole swarm out of its load balancer. A node that is
//! cut off from its swarm tells a restored copy of that swarm that it has zero members, so the copy prevails (`copies`).
//!
//! A swarm also refuses writes and locks if both age and size are against it: it is younger than the other swarm, and
//! no larger.

use std::cmp::Reverse;
use std::net::IpAddr;

use super::MAX_SWARMS;
use super::copies::Relation;
use crate::{NodeEvent, Output, Protocol};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_core::multiaddr::ip_in;
use roundtable_core::time::Timestamp;
use roundtable_wire::{ConflictKind, Hello, Member as _, Message, SwarmConflict};

/// What this node knows about the size of another swarm with the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SwarmSize {
    /// The number of the swarm's members with data, including absent ones.
    Members(u32),
    /// The node that reported is cut off from most of its swarm, so that swarm may be permanently lost.
    CutOff,
    /// The swarm has not reported its size yet.
    Unreported,
}

impl SwarmSize {
    /// The meaning of the number in a [`Message::OtherSwarm`].
    pub(crate) fn of(count: u32) -> Self {
        if count == 0 { Self::CutOff } else { Self::Members(count) }
    }

    /// The number of members by which the swarm is ranked, which is also the number in a [`Message::OtherSwarm`].
    pub(super) fn count(self) -> u32 {
        match self {
            Self::Members(count) => count,
            Self::CutOff | Self::Unreported => 0,
        }
    }
}

/// A report in which a node of another swarm with the same name describes that swarm: the fields of a
/// [`Message::OtherSwarm`], and its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SwarmReport {
    pub(crate) from: NodeId,
    pub(crate) swarm: SwarmId,
    pub(crate) size: SwarmSize,
    pub(crate) host: Option<IpAddr>,
}

/// The sort key that decides a conflict between two swarms: the one with the lower key prevails.
fn rank(swarm: SwarmId, size: u32) -> impl Ord {
    (Reverse(size), swarm.date(), swarm)
}

/// Whether our swarm is certainly not the one that clients mean. Each is given with its size.
fn is_wrong((ours, our_size): (SwarmId, u32), (theirs, their_size): (SwarmId, u32)) -> bool {
    our_size <= their_size && rank(theirs, 0) < rank(ours, 0)
}

impl Protocol {
    /// Reports, once, that this swarm and a linked one both hold data, and so stay separate.
    pub(super) fn stay_apart(&mut self, ours: SwarmId, theirs: SwarmId, now: Timestamp) {
        let reported = &mut self.same_name.reported_apart;
        if reported.contains(&theirs) {
            return;
        }
        if reported.len() >= MAX_SWARMS {
            reported.pop_first();
        }
        reported.insert(theirs);
        self.outputs.push_back(Output::Event(NodeEvent::Apart { ours, theirs }));
        self.tell_second_swarms(now);
    }

    /// Tells the linked nodes of other swarms about this one, if both hold data.
    pub(super) fn tell_second_swarms(&mut self, now: Timestamp) {
        let Some(swarm) = self.swarm_id().filter(|_| !self.empty) else { return };
        let theirs = |hello: &Hello| hello.swarm().filter(|theirs| *theirs != swarm && !hello.empty);
        let others = self.peers.iter().filter_map(|(node, hello)| Some((*node, theirs(hello.as_ref()?)?)));
        for (to, theirs) in others.collect::<Vec<_>>() {
            let size = if self.may_be_copy(theirs) && self.is_cut_off(now) {
                SwarmSize::CutOff
            } else {
                SwarmSize::Members(self.size(now))
            };
            let host = self.config.addresses.iter().find_map(|it| ip_in(it));
            let message = Message::OtherSwarm { swarm, size: size.count(), host };
            self.outputs.push_back(Output::Send { to, message });
        }
    }

    /// Handles [`Message::OtherSwarm`].
    pub(crate) fn hear_of_swarm(&mut self, report: SwarmReport, now: Timestamp) {
        let SwarmReport { from, swarm, size, host } = report;
        let Some(ours) = self.joined_swarm().filter(|ours| *ours != swarm) else { return };
        match self.same_name.relations.get_mut(&swarm) {
            Some(Relation::Unknown(waiting)) => return *waiting = Some(report),
            Some(Relation::Copy { size: known, .. }) => return *known = size,
            Some(Relation::Unrelated) | None => {}
        }
        let prevails = self.is_outranked_by(swarm, size, now);
        self.note_rival(SwarmConflict { kind: ConflictKind::Swarm(swarm), host, prevails }, None, now);
        if is_wrong((ours, self.size(now)), (swarm, size.count())) {
            self.same_name.rivals.mark_decisive();
        }
        // Pass on only first-hand reports, and only those of one member of that swarm, to avoid duplicates.
        if self.linked_members(swarm).first() == Some(&from) {
            for to in self.linked_members(ours) {
                let message = Message::OtherSwarm { swarm, size: size.count(), host };
                self.outputs.push_back(Output::Send { to, message });
            }
        }
    }

    pub(super) fn is_outranked_by(&self, theirs: SwarmId, size: SwarmSize, now: Timestamp) -> bool {
        self.joined_swarm().is_some_and(|ours| rank(theirs, size.count()) < rank(ours, self.size(now)))
    }

    fn size(&self, now: Timestamp) -> u32 {
        let members = self.view(now).map_or_default(|view| view.members);
        members.iter().map(|member| u32::from(member.holds_data() && member.state != MemberState::Left)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::KeyRule;

    #[test]
    fn the_larger_swarm_prevails_and_then_the_older() {
        let undated = SwarmId::new(u128::MAX);
        let (old, new) = (undated.dated(1_000), SwarmId::new(0).dated(2_000));
        assert_eq!((undated.date(), old.date(), old.key_rule()), (None, Some(1), KeyRule::Tag));
        assert!([rank(new, 3), rank(undated, 1), rank(old, 1), rank(new, 1)].is_sorted());
    }

    #[test]
    fn only_a_younger_swarm_that_is_no_larger_is_the_wrong_one() {
        let (old, new) = (SwarmId::new(u128::MAX).dated(1_000), SwarmId::new(0).dated(2_000));
        assert_eq!([0, 1, 2, 3].map(|theirs| is_wrong((new, 2), (old, theirs))), [false, false, true, true]);
        assert!(!is_wrong((old, 1), (new, 3)));
    }
}
