//! Counts the memory that the replicas of a node need, and detects when it reaches the limit.
//!
//! **Rule.** A leader refuses proposals that need more memory while any replica of its group is on a node at its limit.
//! Everything else continues: the log is replicated, snapshots are sent and received, keys are read, deleted and
//! expire, locks are held and granted.
//!
//! **Replicas fit.** A node takes a new replica only if all its replicas then leave room for writes: a rebuild that filled
//! it would stop the writes of all its partitions. A replica that it already has may grow by a snapshot up to the limit.
//!
//! **Counted, not measured.** The memory of a process depends on its allocator, hardly shrinks when keys are deleted,
//! and is shared by all nodes in the process. So this module adds up the sizes of states and logs as they change.
//!
//! **Copies.** A state that is sent, exported or saved shares its keys with the replica, but keeps those that change
//! meanwhile; one that is received replaces an earlier one at the end. So states need more memory for a while. The copies
//! of the largest state are always counted, whether or not they exist. Otherwise a node would reach its limit only while
//! it copies.
//!
//! **Halves.** After a split, the parent keeps the child's first state, its *half*, for a while. The half shares its
//! keys with the child, as a copy does, so it takes the place of one. A node at its limit can thus split one partition
//! at a time.

use super::partitions::PartitionMap;
use roundtable_core::id::PartitionId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_wire::raft::{RESUME_SIXTEENTHS, room_for_replicas};

/// Copies of the largest state to count: one that is received, and what others keep while they are sent, exported or
/// saved.
const COPIES: usize = 2;
/// The limit for all copies that are sent, and for all that are received: this fraction of the memory limit, or the
/// size of the largest state if that is more.
const COPIES_SHARE: usize = 16;

/// A snapshot may add this many bytes to a replica even at the limit, as entries in the log would.
const SMALL_GROWTH: usize = 64 * 1024;

/// The memory of one replica, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ReplicaSize {
    pub(super) state: usize,
    /// The part of `state` that is the half of a split.
    pub(super) half: usize,
    pub(super) log: usize,
}

/// The memory of all replicas of a node.
#[derive(Debug)]
pub(super) struct NodeMemory {
    limit: usize,
    /// What the node's container can hold. It limits only the snapshots that the node accepts.
    pub(super) container_limit: usize,
    /// See [`room_for_replicas`].
    pub(super) is_light: bool,
    replicas: PartitionMap<ReplicaSize>,
    // Invariant: total == sum over replicas of state + log.
    total: usize,
    // Invariant: largest == maximum over replicas of state.
    largest: usize,
    // Invariant: halves == sum over replicas of half.
    halves: usize,
    full: bool,
}

/// The memory of a node's replicas, and its limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUse {
    /// Bytes in use.
    pub used: usize,
    /// Bytes allowed.
    pub limit: usize,
    /// Whether the node refuses writes that need more.
    pub full: bool,
}

impl NodeMemory {
    /// No limit.
    pub(super) fn new() -> Self {
        Self {
            limit: usize::MAX,
            container_limit: usize::MAX,
            is_light: false,
            replicas: PartitionMap::default(),
            total: 0,
            largest: 0,
            halves: 0,
            full: false,
        }
    }

    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.limit = bytes;
        self.update_full();
    }

    pub(super) fn usage(&self) -> MemoryUse {
        let as_copy = if planted(Mutation::HalfCountedTwice) { 0 } else { self.halves.min(self.largest) };
        let used = (self.total - as_copy).saturating_add(self.largest.saturating_mul(COPIES));
        MemoryUse { used, limit: self.limit, full: self.full }
    }

    pub(super) fn is_full(&self) -> bool {
        self.full
    }

    /// Whether three quarters of the limit are used.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.usage().used >= self.limit / 4 * 3
    }

    /// The bytes that a replica may keep of the fencing tokens of deleted keys while memory is short: an eighth of the
    /// average replica. Forgetting fewer would refuse old holders, and free next to nothing.
    pub(super) fn share_of_tokens(&self) -> usize {
        self.total / self.replicas.values().count().max(1) / 8
    }

    /// The maximum bytes of all states that prepare a split: their halves must fit beside those that are kept. While no
    /// half is kept, any one state may, so a growth always ends.
    pub(super) fn limit_for_splits(&self) -> usize {
        if planted(Mutation::HalvesUnbounded) {
            return self.limit_for_copies();
        }
        let free = self.limit.min(self.container_limit).saturating_sub(self.usage().used);
        self.largest.saturating_sub(self.halves).saturating_add(free).min(self.limit_for_copies())
    }

    /// The maximum bytes of all copies that are sent, and of all that are received.
    pub(super) fn limit_for_copies(&self) -> usize {
        self.largest.max(self.limit / COPIES_SHARE)
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.total == self.replicas.values().map(|size| size.state + size.log).sum::<usize>());
        ensure!(self.largest == self.replicas.values().map(|size| size.state).max().unwrap_or(0));
        ensure!(self.halves == self.replicas.values().map(|size| size.half).sum::<usize>());
        Ok(())
    }

    /// Whether a state of `bytes` fits, in place of one of `held` bytes or as a new replica, and beside `arriving`
    /// bytes of other states.
    pub(super) fn has_room(&self, held: Option<usize>, bytes: usize, arriving: usize) -> bool {
        let limit = self.limit.min(self.container_limit);
        let growth = bytes.saturating_sub(held.unwrap_or(0));
        let copies = self.largest.max(bytes).saturating_mul(COPIES);
        let after = [growth, arriving, copies].into_iter().fold(self.total, usize::saturating_add);
        match held {
            _ if planted(Mutation::ReplicaIgnoresRoom) => bytes <= limit,
            Some(_) => growth <= SMALL_GROWTH || after < limit,
            None => after < room_for_replicas(limit, self.is_light),
        }
    }

    /// The bytes of a replica's state, as last counted.
    pub(super) fn state_of(&self, partition: PartitionId) -> usize {
        self.replicas.get(partition).map_or(0, |size| size.state)
    }

    /// Sets the size of a replica.
    pub(super) fn count(&mut self, partition: PartitionId, size: ReplicaSize) {
        let before = self.replicas.insert(partition, size).unwrap_or_default();
        if before != size {
            self.replace_size(before, size);
        }
    }

    /// Removes a replica.
    pub(super) fn forget(&mut self, partition: PartitionId) {
        if let Some(size) = self.replicas.remove(partition) {
            self.replace_size(size, ReplicaSize::default());
        }
    }

    /// Replaces the size of one replica.
    fn replace_size(&mut self, before: ReplicaSize, after: ReplicaSize) {
        self.total = self.total + after.state + after.log - before.state - before.log;
        self.halves = self.halves + after.half - before.half;
        if after.state >= self.largest {
            self.largest = after.state;
        } else if before.state == self.largest {
            self.largest = self.replicas.values().map(|size| size.state).max().unwrap_or(0);
        }
        self.update_full();
    }

    fn update_full(&mut self) {
        let MemoryUse { used, limit, .. } = self.usage();
        self.full = if self.full { used >= limit / 16 * RESUME_SIXTEENTHS } else { used >= limit };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(memory: &mut NodeMemory, partition: u32, state: usize, log: usize) -> MemoryUse {
        memory.count(PartitionId(partition), ReplicaSize { state, half: 0, log });
        memory.usage()
    }

    #[test]
    fn the_copies_of_the_largest_state_are_counted() {
        let mut memory = NodeMemory::new();
        assert_eq!(count(&mut memory, 1, 100, 10).used, 110 + COPIES * 100);
        assert_eq!(count(&mut memory, 2, 300, 20).used, 430 + COPIES * 300);
        assert_eq!(count(&mut memory, 1, 200, 10).used, 530 + COPIES * 300);
        assert_eq!(count(&mut memory, 2, 50, 0).used, 260 + COPIES * 200);
        memory.forget(PartitionId(1));
        assert_eq!(memory.usage().used, 50 + COPIES * 50);
        memory.forget(PartitionId(2));
        assert_eq!(memory.usage().used, 0);
    }

    #[test]
    fn a_full_node_accepts_writes_again_only_when_it_needs_clearly_less() {
        let mut memory = NodeMemory::new();
        memory.set_limit(1600);
        assert!(!count(&mut memory, 1, 0, 1599).full);
        assert!(count(&mut memory, 1, 0, 1600).full);
        assert!(count(&mut memory, 1, 0, 1500).full);
        assert!(!count(&mut memory, 1, 0, 1499).full);
        assert!(!count(&mut memory, 1, 0, 1599).full);
        memory.set_limit(0);
        assert!(memory.is_full());
        memory.set_limit(1700);
        assert!(memory.is_full());
        memory.set_limit(1800);
        assert!(!memory.is_full());
    }
}
