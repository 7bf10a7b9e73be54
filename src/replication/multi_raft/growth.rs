//! Splits the groups of a node until all have the depth of the swarm. `group::split` has the steps of one split, and
//! `ring::growth` defines *depth* and *child*.
//!
//! **In order, and within the memory.** A replica that prepares a split holds its keys twice. So only the first few
//! groups do that at a time. All nodes go by the same order, so the first group is ready on all its voters. After a
//! split, the parent keeps the child's first state, its *half*, for a voter that is away. Halves need memory too: near
//! its limit, a node waits until they are dropped.
//!
//! **One child.** A node creates its replica of a child only if it never had one in that *generation*, the time since
//! the last recovery (`group::recovery`). An earlier replica may have voted.
//!
//! **Recovery.** A surviving replica that missed a split also has keys of the child, and that may be their last copy.
//! So it counts as a damaged replica of the child, too. A recovery takes only its own partition's share of it.
//!
//! If no surviving node knows of the split, the recovered group has all those keys, and takes writes for them. So it
//! retires the children of the earlier generation, as it retires that generation itself. When it splits, its own child
//! takes their place. Replica ids tell the generations apart: a child begins with those of its parent.

use std::time::Duration;

use super::{Group, MultiRaft};
use crate::{GroupStatus, Output, log};
use roundtable_core::id::{KeyRule, PartitionId, ReplicaId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_ring::{Division, Growth, Span};
use roundtable_state_machine::{Cut, StateMachine};

/// Keys that a node prepares before it handles requests again: about two milliseconds.
const KEYS_AT_A_TIME: usize = 4096;
/// The pause after [`KEYS_AT_A_TIME`] keys.
const PAUSE: Duration = Duration::from_millis(1);

impl MultiRaft {
    /// Sets the rule by which the swarm places keys.
    pub fn set_key_rule(&mut self, rule: KeyRule) {
        self.cx.rule = rule;
    }

    /// Splits all groups until they have the depth that the swarm grows to.
    pub fn grow(&mut self, growth: Growth) {
        self.note_reached(growth.depth());
        if growth.target() > self.depth() {
            let deeper = |division: Division| division.at(growth.target()).unwrap_or(division);
            self.cx.division = self.cx.division.map(deeper);
            self.split_at = self.cx.now;
        }
    }

    /// A member says that all partitions have this depth.
    pub fn note_reached(&mut self, depth: u8) {
        self.reached = self.reached.max(depth);
    }

    /// A partition has had a leader, so it exists.
    pub fn note_led(&mut self, partition: PartitionId) {
        self.had_leader.insert(partition);
    }

    /// A partition at the depth that it is known to have reached.
    pub fn span_of(&self, partition: PartitionId) -> Option<Span> {
        let mut span = self.cx.division?.newborn(partition)?;
        while let Some([lower, child]) = span.halves()
            && self.exists(child)
        {
            span = lower;
        }
        Some(span)
    }

    /// Whether the split that makes this partition is known to have happened.
    fn exists(&self, born: Span) -> bool {
        let parent = born.before(born.depth().saturating_sub(1)).id();
        let parent_depth =
            self.state(parent).map(StateMachine::depth).or_else(|| self.damaged.get(&parent)?.whole_at);
        born.depth() <= self.reached
            || self.had_leader.contains(born.id())
            || self.replica_of(born.id()).is_some()
            || self.destroyed.contains_key(&born.id())
            || parent_depth >= Some(born.depth())
    }

    pub(super) fn depth(&self) -> u8 {
        self.cx.division.map_or(0, Division::depth)
    }

    /// Notes that a replica has this depth, so the swarm grows at least that far.
    pub(super) fn note_depth(&mut self, depth: u8) {
        if depth > self.depth() {
            self.grow(Growth::towards(depth));
            self.cx.outputs.push_back(Output::Grows { depth });
        }
    }

    /// Takes the next step in each split.
    pub(super) fn pursue_splits(&mut self) {
        let mut keys = KEYS_AT_A_TIME;
        let mut room = self.cx.memory.limit_for_splits();
        let mut is_open = false;
        let mut is_urgent = false;
        for partition in self.groups.keys().collect::<Vec<_>>() {
            let Some(state) = self.state(partition) else { continue };
            let depth = state.depth();
            let bytes = self.cx.memory.state_of(partition);
            if let Some(half) = state.half() {
                is_open = true;
                self.forget_half(partition, depth, half.index());
                continue;
            }
            let child = self.cx.child_of(partition, depth + 1);
            let Some(child) = child.filter(|_| depth < self.depth() && state.may_split()) else { continue };
            is_open = true;
            let cut = Cut::before(child, self.cx.rule);
            let is_overdue = depth < self.reached && state.generation() > 0;
            self.with(partition, |group, cx| {
                if group.is_stranded(cx) {
                    return group.postpone_split();
                }
                let fits = bytes <= room;
                room = room.saturating_sub(bytes);
                if !fits {
                    return group.postpone_split();
                }
                group.pursue_split(cut, is_overdue && !planted(Mutation::OldGrowthBelieved), &mut keys, cx);
                is_urgent |= group.is_draining(cx);
            });
        }
        self.split_at = match is_open {
            false => Timestamp::NEVER,
            true if keys == 0 || is_urgent => self.cx.now + PAUSE,
            true => self.cx.now + self.cx.config.tick,
        };
    }

    /// Lets a group drop the half that it has kept since its split, once this node's replica of the child no longer
    /// needs it.
    fn forget_half(&mut self, partition: PartitionId, depth: u8, index: u64) {
        let Some(child) = self.cx.child_of(partition, depth).map(Span::id) else { return };
        let founder = self.replica_of(partition);
        let voters = match self.groups.get(child) {
            Some(child) if child.has_applied_beyond(index) => child.replicas().voters(),
            // Only a group that has committed entries removes a replica.
            _ if self.destroyed.get(&child).copied() >= founder => Vec::new(),
            // A damaged replica of the child can't be created from the half again. The leader still keeps it for the
            // others.
            None if self.damaged.contains_key(&child) && self.leader(partition) != Some(self.cx.me) => {
                Vec::new()
            }
            _ => return,
        };
        self.with(partition, |group, cx| group.forget_half(&voters, cx));
    }

    pub(super) fn found_children(&mut self) {
        for mut child in std::mem::take(&mut self.cx.children) {
            let partition = child.replicas().partition();
            self.note_depth(child.machine().map_or(0, StateMachine::depth));
            let last = self.last_replica_of(partition);
            if last >= Some(child.id()) || last.is_some() && planted(Mutation::OldChildrenStay) {
                continue;
            }
            self.destroy(partition);
            if child.found(&mut self.cx) {
                self.begin_child(child);
            } else {
                self.founding.insert(partition, child);
            }
        }
    }

    pub(super) fn begin_child(&mut self, mut child: Group) {
        let partition = child.replicas().partition();
        child.begin(&mut self.cx);
        self.groups.insert(partition, child);
        self.touched.insert(partition);
        self.cx.outputs.push_back(Output::ReplicaCreated { partition });
    }

    /// Whether this node is about to found a replica. If it began empty instead, it would have no vote for a while.
    pub(super) fn will_found(&self, child: PartitionId, replica: ReplicaId) -> bool {
        let Some(born) = self.cx.division.and_then(|division| division.newborn(child)) else { return false };
        let parent = born.depth().checked_sub(1).and_then(|depth| self.groups.get(born.before(depth).id()));
        let is_due = |parent: &Group| {
            parent.id() == replica && parent.machine().is_some_and(|state| state.depth() < born.depth())
        };
        self.founding.contains_key(&child)
            || self.cx.children.iter().any(|offered| offered.replicas().partition() == child)
            || parent.is_some_and(is_due)
    }

    /// This node's replica of an ancestor that has not split off `partition` yet, and so answers for its keys.
    pub(super) fn unsplit_ancestor(&self, partition: PartitionId) -> Option<&Group> {
        let born = self.cx.division?.newborn(partition).filter(|_| !planted(Mutation::OldChildrenStay))?;
        (0..born.depth()).rev().find_map(|depth| {
            self.groups
                .get(born.before(depth).id())
                .filter(|group| group.whole_at().is_some_and(|at| at <= depth))
        })
    }

    /// For a partition of which this node has no copy: the ancestor whose replica here still has its keys. That replica
    /// has missed a split, and has no leader to learn it from.
    pub(super) fn keeper_of(&self, partition: PartitionId) -> Option<PartitionId> {
        let born = self.cx.division?.newborn(partition)?;
        if self.state(partition).is_some()
            || self.founding.contains_key(&partition)
            || self.reads_damaged(partition)
            || !self.exists(born)
        {
            return None;
        }
        (0..born.depth()).rev().find_map(|depth| {
            let ancestor = born.before(depth).id();
            let whole_at = match self.groups.get(ancestor) {
                Some(group) => group.whole_at().filter(|_| group.is_stranded(&self.cx)),
                None => self.damaged.get(&ancestor)?.whole_at,
            };
            (ancestor != partition && whole_at? <= depth).then_some(ancestor)
        })
    }

    /// Whether a child is known to exist, although this node has neither a replica of it nor an ancestor with its keys.
    pub fn lacks(&self, child: PartitionId) -> bool {
        self.cx.division.and_then(|division| division.newborn(child)).is_some_and(|born| self.exists(born))
            && self.replica_of(child).is_none()
            && self.unsplit_ancestor(child).is_none()
            && self.keeper_of(child).is_none()
    }

    /// The partitions that this node can recover only from the replica of an ancestor: each with that ancestor, and a
    /// status that describes the copy.
    pub fn kept_by_others(&self) -> impl Iterator<Item = (PartitionId, PartitionId, GroupStatus)> {
        let division = self.cx.division.filter(|division| division.depth() > 0);
        division.into_iter().flat_map(Division::spans).filter_map(|span| {
            let keeper = self.keeper_of(span.id())?;
            let status = self.group(keeper)?;
            // Report the lowest term, so that any replica of the partition itself counts as fresher.
            let last = (status.last.0, log::FIRST.1);
            let status = GroupStatus { damaged: true, applied: 0, last, keys: 0, bytes: 0, ..status };
            Some((span.id(), keeper, status))
        })
    }
}
