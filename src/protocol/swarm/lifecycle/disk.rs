//! Handles a disk that accepts no writes, because it is full or has stalled. The Raft groups treat both cases alike,
//! except that a full disk still accepts deletions.

use std::collections::VecDeque;
use std::time::Duration;

use crate::swarm::JoinedMember;
use crate::{NodeEvent, Output};
use roundtable_core::id::PartitionId;
use roundtable_core::time::Timestamp;
use roundtable_replication::MultiRaft;
use roundtable_wire::Refusal;

/// For how long clients are told to try again when the disks of other replicas accept no writes: those may only have
/// stalled for a moment. Shorter than the deadline of a client.
const OTHERS_GRACE: Duration = Duration::from_secs(2);

/// Whether this node's disk is full or has stalled, and whether the disks of other replicas have recently accepted no
/// writes.
#[derive(Debug, Default)]
pub(crate) struct DiskState {
    full: bool,
    stalled: bool,
    /// The times of the first and the last of the recent writes that were refused because the disks of other replicas
    /// accept no writes.
    others: Option<(Timestamp, Timestamp)>,
}

impl DiskState {
    /// What to tell a client whose write the disks do not accept.
    pub(crate) fn refusal(&mut self, now: Timestamp) -> Refusal {
        let may_pass = !self.full && (self.stalled || self.others_refuse_for(now) < OTHERS_GRACE);
        if may_pass { Refusal::Overloaded } else { Refusal::StorageFull }
    }

    fn others_refuse_for(&mut self, now: Timestamp) -> Duration {
        let recent = self.others.filter(|(_, last)| now.since(*last) < OTHERS_GRACE);
        let first = recent.map_or(now, |(first, _)| first);
        self.others = Some((first, now));
        now.since(first)
    }

    fn hangs(&self) -> bool {
        self.stalled && !self.full
    }

    fn set(&mut self, full: bool, stalled: bool, driver: &mut MultiRaft, outputs: &mut VecDeque<Output>) {
        let hung = self.hangs();
        self.full = full;
        self.stalled = stalled;
        driver.set_full(full || stalled);
        if self.hangs() != hung {
            let event = if hung { NodeEvent::StorageAnswers } else { NodeEvent::StorageHangs };
            outputs.push_back(Output::Event(event));
        }
    }
}

impl JoinedMember {
    /// Sets whether the disk is full.
    pub(crate) fn set_full(&mut self, full: bool) {
        self.disk.set(full, self.disk.stalled, &mut self.driver, &mut self.outputs);
    }

    /// Whether the disk is full, or the directory is gone. Unlike a stall, that doesn't pass by itself.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.disk.full
    }

    /// Notes how many bytes the log can still take on a full disk.
    pub fn set_reserve(&mut self, bytes: u64) {
        let bytes = if self.disk.stalled { 0 } else { bytes };
        self.driver.set_reserve(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    /// Saves a snapshot of a partition, which the store needs but may have no space for.
    pub fn save_snapshot(&mut self, partition: PartitionId) {
        self.driver.save_snapshot(partition);
    }

    /// Sets whether the disk has stalled.
    pub(crate) fn set_stalled(&mut self, stalled: bool) {
        if self.disk.stalled != stalled {
            self.disk.set(self.disk.full, stalled, &mut self.driver, &mut self.outputs);
        }
    }

    /// Whether the disk has stalled, and not because it is full.
    pub(crate) fn disk_hangs(&self) -> bool {
        self.disk.hangs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_try_again_unless_disks_stay_full() {
        let at = |ms: u64| Timestamp::from_micros(ms * 1000);
        let mut disk = DiskState::default();
        let refusals = [0, 1500, 2500, 9000].map(|ms| disk.refusal(at(ms)) == Refusal::StorageFull);
        assert_eq!(refusals, [false, false, true, false]);
        assert_eq!(DiskState { full: true, ..DiskState::default() }.refusal(at(0)), Refusal::StorageFull);
    }
}
