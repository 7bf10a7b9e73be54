//! Computes the digests of replicas at given indexes, a slice at a time.
//!
//! A digest is computed from a frozen copy of the state, which shares its keys with the partition. So the partition
//! goes on meanwhile.

use std::collections::VecDeque;

use roundtable_core::id::PartitionId;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{Frozen, StateMachine};
use roundtable_wire::raft::StateDigest;

/// Bytes of a snapshot that one slice encodes: about a millisecond of work.
const SLICE_BYTES: usize = 128 * 1024;

/// The digests that a node was asked for: at most one for each partition.
#[derive(Debug, Default)]
pub(super) struct Digests {
    /// The indexes that replicas have yet to reach.
    wanted: VecMap<PartitionId, u64>,
    running: VecDeque<RunningDigest>,
}

#[derive(Debug)]
struct RunningDigest {
    partition: PartitionId,
    index: u64,
    keys: u64,
    rest: Frozen,
}

impl Digests {
    pub(super) fn want(&mut self, partition: PartitionId, index: u64) {
        self.running.retain(|running| running.partition != partition);
        self.wanted.insert(partition, index);
    }

    /// A replica has applied exactly the entries up to `index`.
    pub(super) fn note_applied(&mut self, partition: PartitionId, index: u64, state: &StateMachine) {
        if self.wanted.get(&partition) == Some(&index) {
            self.wanted.remove(&partition);
            self.running.push_back(RunningDigest {
                partition,
                index,
                keys: state.len() as u64,
                rest: state.freeze(),
            });
        }
    }

    pub(super) fn has_work(&self) -> bool {
        !self.running.is_empty()
    }

    /// Does one slice of work. Digests take turns, so that a small one doesn't wait for a large one.
    pub(super) fn work(&mut self) -> Option<(PartitionId, u64, StateDigest)> {
        let mut running = self.running.pop_front()?;
        let Some(checksum) = running.rest.digest_more(SLICE_BYTES) else {
            self.running.push_back(running);
            return None;
        };
        Some((running.partition, running.index, StateDigest { checksum, keys: running.keys }))
    }
}

#[cfg(test)]
#[test]
fn a_large_state_takes_many_slices_and_may_change_meanwhile() {
    use roundtable_state_machine::{Command, Operation, PartitionTime};

    let (mut digests, mut state, mut expected) = (Digests::default(), StateMachine::default(), Vec::new());
    digests.want(PartitionId(0), 1000);
    let done = (1..2000_u64).find_map(|index| {
        let operation =
            Operation::Put { key: index.to_le_bytes().into(), value: vec![7; 1000], ttl_ms: None };
        state.apply(index, Command { time: PartitionTime(0), origin: None, operation });
        digests.note_applied(PartitionId(0), index, &state);
        if index == 1000 {
            expected = state.snapshot();
        }
        digests.work()
    });
    let (_, _, digest) = done.unwrap();
    assert!(expected.ends_with(&digest.checksum) && digest.keys == 1000);
    assert!(state.len() > 1002, "it took too few slices");
}
