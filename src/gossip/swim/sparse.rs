//! Gossip in a large swarm, where a member is linked with few others.
//!
//! **Problem.** SWIM probes and gossips at random, so it needs a link with every member.
//!
//! **Method.** As in Rapid (L. Suresh et al., "Stable and Consistent Membership at Scale with Rapid", 2018), the
//! members form several cycles, each in another order. A member's *neighbours* are the members next to it in a cycle.
//! That relation is mutual, a join changes few of its pairs, and any two members are a few steps apart. Neighbours keep
//! a link, whose heartbeats take the place of probes. Each member passes every change on to its neighbours, once.
//!
//! A missing link raises a suspicion only for a neighbour, or a member that stands in for one. So other links may close
//! at any time. A node that misses its own deadlines, for lack of CPU, neither suspects a member nor declares one dead
//! for a while: the other nodes have probably closed their links because this node was silent.

use std::collections::BTreeSet;
use std::time::Duration;

use super::witnesses::Witnesses;
use super::{Effects, Membership};
use crate::Member;
use crate::identity::{Entry, SwimState};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::member::{MemberState, SMALL_SWARM};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// The number of cycles from which neighbours are chosen. Each cycle orders the members by another quarter of their
/// public keys.
const CYCLES: usize = 4;
/// The least time between two messages that pass changes of members on to the neighbours.
const SEND_INTERVAL: Duration = Duration::from_millis(100);
/// How long a neighbour's broken link may stay down before the neighbour becomes suspect.
const RELINK_LIMIT: Duration = Duration::from_millis(1500);
/// How long a node has to link with a new neighbour, or with all members when the swarm has become small, before it
/// suspects them.
pub(super) const LINK_LIMIT: Duration = Duration::from_secs(10);
/// The longest backoff between two accusations of a neighbour that lives but cannot be linked.
const MAX_ACCUSATION_INTERVAL: Duration = Duration::from_secs(600);
/// If a node handles a deadline at least this late, it counts as short of CPU.
const LATE: Duration = Duration::from_millis(250);
/// How long a node that is short of CPU neither suspects a member nor declares one dead.
const ACCUSATION_DELAY: Duration = Duration::from_secs(5);
/// The longest time for which suspecting a member, or declaring it dead, is postponed, even if the node is always short
/// of CPU.
const MAX_ACCUSATION_DELAY: Duration = Duration::from_secs(30);

/// The state of gossip in a large swarm, where a node gossips only with a few members, its *neighbours*.
#[derive(Debug, Default)]
pub(super) struct Sparse {
    /// This node's neighbours among the present members, each with the time at which it became a neighbour or last lost
    /// its link.
    pub(super) neighbours: VecMap<NodeId, Timestamp>,
    pub(super) witnesses: Witnesses,
    /// The members whose latest change this node has yet to pass on to its neighbours.
    news: BTreeSet<NodeId>,
    /// The earliest time at which this node may send its neighbours the next message with changes.
    next_send: Timestamp,
}

impl Sparse {
    pub(super) fn note(&mut self, changed: NodeId) {
        self.news.insert(changed);
    }

    pub(super) fn next_deadline(&self) -> Timestamp {
        if self.news.is_empty() { Timestamp::NEVER } else { self.next_send }
    }

    /// Notes that the link with `node` broke. Returns when to suspect that node, if it is a neighbour or stands in for
    /// one.
    pub(super) fn lose(&mut self, node: NodeId, now: Timestamp) -> Option<Timestamp> {
        if let Some(since) = self.neighbours.get_mut(&node) {
            *since = now;
        }
        self.watches(node).then_some(now + RELINK_LIMIT)
    }

    /// Whether a broken link with `node` makes it suspect.
    fn watches(&self, node: NodeId) -> bool {
        self.neighbours.contains_key(&node) || self.witnesses.stands_in(node)
    }

    /// When to suspect a neighbour again, if it refutes this suspicion and still has no link.
    pub(super) fn accuse_again_at(&self, node: NodeId, now: Timestamp) -> Option<Timestamp> {
        Some(now + now.since(*self.neighbours.get(&node)?).clamp(LINK_LIMIT, MAX_ACCUSATION_INTERVAL))
    }
}

/// The members that are next to `node` in a cycle.
pub fn neighbours(node: NodeId, members: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
    let positions = |node: NodeId| -> [u64; CYCLES] {
        let key = node.public_key();
        std::array::from_fn(|cycle| u64::from_be_bytes(key.as_chunks().0[cycle]))
    };
    let own = positions(node);
    let mut nearest = [[None; 2]; CYCLES];
    for member in members.filter(|member| *member != node) {
        for ((position, own), nearest) in positions(member).into_iter().zip(own).zip(&mut nearest) {
            for (distance, best) in
                [position.wrapping_sub(own), own.wrapping_sub(position)].into_iter().zip(nearest)
            {
                if best.is_none_or(|best| (distance, member) < best) {
                    *best = Some((distance, member));
                }
            }
        }
    }
    nearest.into_iter().flatten().flatten().map(|(_, member)| member).collect()
}

impl Membership {
    /// Sets the [level](roundtable_core::level) of the swarm: the version of the protocol that all members use. Gossip may be
    /// sparse from level 2.
    pub fn set_level(&mut self, level: Level, now: Timestamp) {
        self.level = level;
        self.choose_neighbours(now);
        self.drop_backlog();
    }

    /// The members whose links this node watches. `None`: the swarm is small, so it watches all members.
    pub fn neighbours(&self) -> Option<impl Iterator<Item = NodeId>> {
        let sparse = self.sparse.as_ref()?;
        let stand_ins = sparse.witnesses.stand_ins().filter(|node| !sparse.neighbours.contains_key(node));
        Some(sparse.neighbours.keys().copied().chain(stand_ins))
    }

    /// The linked nodes to which this node passes on changes: its neighbours, and one other linked node for each
    /// neighbour without a link.
    pub fn listeners(&self) -> Vec<NodeId> {
        let Some(sparse) = &self.sparse else { return Vec::new() };
        let (near, others): (Vec<_>, Vec<_>) = self.links.iter().partition(|node| sparse.watches(**node));
        let count = near.len().max(sparse.neighbours.len());
        near.into_iter().chain(others).take(count).collect()
    }

    /// Chooses the neighbours again. Call it when members have changed.
    pub(super) fn choose_neighbours(&mut self, now: Timestamp) {
        if !self.level.has_sparse_links() || self.others_present().count() < SMALL_SWARM {
            if self.sparse.is_some() {
                self.send_changes(now);
                self.sparse = None;
                self.probes_from = now + LINK_LIMIT;
            }
            return;
        }
        let chosen = neighbours(self.me, self.others_present());
        let sparse = self.sparse.get_or_insert_default();
        sparse.neighbours.retain(|node, _| chosen.contains(node));
        self.suspect_at.retain(|node, _| chosen.contains(node) || sparse.witnesses.stands_in(*node));
        for node in chosen {
            sparse.neighbours.entry(node).or_insert(now);
            if !self.links.contains(&node) {
                self.suspect_at.entry(node).or_insert(now + LINK_LIMIT);
            }
        }
    }

    /// In a large swarm, empties foca's queue of changes to gossip. Nothing sends or updates it there, so when the swarm
    /// is small again, it would revive members that are forgotten by then.
    pub(super) fn drop_backlog(&mut self) {
        let mut unsent = Effects::default();
        while self.sparse.is_some() && self.foca.updates_backlog() > 0 {
            if self.foca.gossip(&mut unsent).is_err() || unsent.packets.drain(..).len() == 0 {
                break;
            }
        }
    }

    /// Postpones suspecting members and declaring them dead, if this node handles its deadlines late.
    pub(super) fn notice_lateness(&mut self, now: Timestamp) {
        if self.sparse.is_some() && !self.is_listening() && now.since(self.next_deadline()) >= LATE {
            let limit = self.next_accusation().min(now) + MAX_ACCUSATION_DELAY;
            self.accuses_from = limit.min(now + ACCUSATION_DELAY);
        }
    }

    /// Passes the changes of members on to the neighbours, at most once per [`SEND_INTERVAL`].
    pub(super) fn send_changes_if_due(&mut self, now: Timestamp) {
        if self.sparse.as_ref().is_some_and(|sparse| sparse.next_deadline() <= now) {
            self.send_changes(now);
        }
    }

    fn send_changes(&mut self, now: Timestamp) {
        let Some(sparse) = &mut self.sparse else { return };
        let news = std::mem::take(&mut sparse.news);
        sparse.next_send = now + SEND_INTERVAL;
        let changed = self.foca.iter_membership_state().filter(|member| news.contains(&member.id().node));
        let entries: Vec<Entry> = changed.map(|member| self.entry_of(member, now)).collect();
        for node in self.listeners() {
            self.send_exchange(node, &entries, false);
        }
    }

    /// Repeats the suspicions that should have ended long ago. The end of a suspicion is sent only once, so that
    /// message was probably lost. A neighbour that knows better responds with [`Self::correct_suspicions`].
    pub(super) fn repeat_overdue_suspicions(&mut self, now: Timestamp) {
        let Some(sparse) = &mut self.sparse else { return };
        for Member { node, state, since, .. } in self.records.values().map(|record| &record.member) {
            if *state == MemberState::Suspect && now.since(*since) >= 2 * self.config.suspect_after {
                sparse.note(*node);
            }
        }
    }

    /// Responds to outdated suspicions with the current entries. A comparison would not find them: fingerprints don't
    /// show suspicions.
    pub(super) fn correct_suspicions(&mut self, from: NodeId, entries: &[Entry], now: Timestamp) {
        let suspects = entries.iter().filter(|entry| entry.swim_state == SwimState::Suspect);
        let said: VecMap<NodeId, (u64, u16)> = suspects
            .map(|entry| (entry.identity.node, (entry.identity.incarnation, entry.refutation)))
            .collect();
        if self.sparse.is_none() || said.is_empty() {
            return;
        }
        let ended = self.foca.iter_membership_state().filter(|known| {
            said.get(&known.id().node).is_some_and(|said| {
                *said < (known.id().incarnation, known.incarnation())
                    || said.0 == known.id().incarnation && known.state() == foca::State::Down
            })
        });
        let ended: Vec<Entry> = ended.map(|known| self.entry_of(known, now)).collect();
        self.send_exchange(from, &ended, false);
    }

    /// Whether a received entry can change this node's list of members. In a large swarm most entries can't, because
    /// each arrives once from each neighbour.
    pub(super) fn is_news(&self, entry: &Entry) -> bool {
        self.sparse.is_none()
            || self.member(entry.identity.node).is_none_or(|known| {
                let is_same = match entry.swim_state {
                    SwimState::Alive => known.state == MemberState::Alive,
                    SwimState::Suspect => false,
                    SwimState::Down => !known.state.is_present(),
                };
                known.incarnation < entry.identity.incarnation
                    || known.incarnation == entry.identity.incarnation && !is_same
            })
    }

    /// Refutes a suspicion with a new incarnation: foca's own refutation travels only in its packets.
    pub(super) fn refute(&mut self, entries: &[Entry]) {
        let me = self.foca.identity();
        let accuses = |entry: &Entry| entry.identity == *me && entry.swim_state == SwimState::Suspect;
        if self.sparse.is_some() && entries.iter().any(accuses) {
            self.raise_incarnation_above(me.incarnation);
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn neighbours_are_mutual_and_few_and_lead_everywhere_in_few_steps() {
        let mut rng = StdRng::seed_from_u64(1);
        let members: Vec<_> = (0..500).map(|_| NodeId::from_public_key(rng.random())).collect();
        let of: VecMap<_, _> =
            members.iter().map(|node| (*node, neighbours(*node, members.iter().copied()))).collect();
        for (node, near) in &of {
            assert!((2..=2 * CYCLES).contains(&near.len()));
            assert!(near.iter().all(|other| of[other].contains(node)));
        }
        let mut reached = BTreeSet::from([members[0]]);
        for _ in 0..5 {
            reached = reached.iter().flat_map(|node| &of[node]).chain(&reached).copied().collect();
        }
        assert_eq!(reached.len(), members.len());
    }
}
