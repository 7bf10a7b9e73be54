//! Everything about all replicas except their entries: enough to write summaries, and to decide which segments and
//! snapshot files are still needed.

use std::collections::{BTreeMap, VecDeque};

use super::format::{LoggedWrite, ReplicaOutline, SnapshotFile, Summary};
use roundtable_core::id::{PartitionId, ReplicaId};
use roundtable_core::vec_map::VecMap;

/// The current index, updated with each write. It agrees with the result of
/// [`Stored::apply`](roundtable_replication::Stored::apply) for the same writes.
#[derive(Debug, Default)]
pub(super) struct SegmentIndex {
    pub(super) summary: Summary,
    /// For each replica, the segments of its entries.
    // Invariant: `first` increases, and `segment` never decreases.
    extents: VecMap<PartitionId, VecDeque<Extent>>,
    /// Snapshot files that are no longer referenced.
    obsolete: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
struct Extent {
    first: u64,
    segment: u64,
}

impl SegmentIndex {
    /// The number of writes to a partition.
    pub(super) fn count(&self, partition: PartitionId) -> u64 {
        self.summary.counts.get(&partition).copied().unwrap_or(0)
    }

    /// Applies a write that is in this segment.
    pub(super) fn apply(&mut self, item: &LoggedWrite<'_>, segment: u64) {
        let partition = item.partition();
        *self.summary.counts.entry(partition).or_default() += 1;
        match item {
            LoggedWrite::Append { replica, first, entries, .. } => {
                self.append(partition, *replica, *first, entries.len() as u64, segment);
            }
            LoggedWrite::HardState { replica, term, vote, commit, .. } => {
                let outline = self.outline(partition, *replica);
                outline.term = *term;
                outline.vote = *vote;
                outline.commit = *commit;
            }
            LoggedWrite::State { replica, replaces_log, file, .. } => {
                self.state(partition, *replica, *replaces_log, *file);
            }
            LoggedWrite::Destroy { replica, .. } => {
                self.summary.table += 1;
                if self.summary.replicas.get(&partition).is_some_and(|outline| outline.replica <= *replica) {
                    self.forget(partition);
                }
                let destroyed = self.summary.destroyed.entry(partition).or_insert(*replica);
                *destroyed = (*destroyed).max(*replica);
            }
        }
    }

    fn append(&mut self, partition: PartitionId, replica: ReplicaId, first: u64, entries: u64, segment: u64) {
        let outline = self.outline(partition, replica);
        if first > outline.last + 1 || first < outline.first {
            outline.damaged = true;
            return;
        }
        outline.last = first + entries - 1;
        let extents = self.extents.entry(partition).or_default();
        while extents.back().is_some_and(|extent| extent.first >= first) {
            extents.pop_back();
        }
        if entries > 0 && extents.back().is_none_or(|extent| extent.segment != segment) {
            extents.push_back(Extent { first, segment });
        }
        debug_assert!(
            extents.iter().is_sorted_by(|one, next| one.first < next.first && one.segment <= next.segment)
        );
    }

    fn state(&mut self, partition: PartitionId, replica: ReplicaId, replaces_log: bool, file: SnapshotFile) {
        let outline = self.outline(partition, replica);
        let all = replaces_log || file.index >= outline.last;
        if !all && file.index + 1 < outline.first {
            outline.damaged = true;
            self.obsolete.push(file.name(partition, replica));
            return;
        }
        let before = outline.state.replace(file);
        outline.first = file.index + 1;
        if all {
            outline.last = file.index;
        }
        if let Some(before) =
            before.filter(|before| before.name(partition, replica) != file.name(partition, replica))
        {
            self.obsolete.push(before.name(partition, replica));
        }
        if let Some(extents) = self.extents.get_mut(&partition) {
            if all {
                extents.clear();
            }
            while extents.get(1).is_some_and(|next| next.first <= file.index + 1) {
                extents.pop_front();
            }
        }
    }

    /// The outline of this replica. It replaces one with another id.
    fn outline(&mut self, partition: PartitionId, replica: ReplicaId) -> &mut ReplicaOutline {
        if self.summary.replicas.get(&partition).is_none_or(|outline| outline.replica != replica) {
            self.summary.table += 1;
            self.forget(partition);
        }
        self.summary.replicas.entry(partition).or_insert_with(|| ReplicaOutline::new(replica))
    }

    fn forget(&mut self, partition: PartitionId) {
        self.extents.remove(&partition);
        if let Some(outline) = self.summary.replicas.remove(&partition)
            && let Some(file) = outline.state
        {
            self.obsolete.push(file.name(partition, outline.replica));
        }
    }

    /// Forgets which segments hold the entries of a replica.
    pub(super) fn forget_extents(&mut self, partition: PartitionId) {
        self.extents.remove(&partition);
    }

    /// Forgets which segments hold the entries of all other replicas.
    pub(super) fn retain(&mut self, replicas: &BTreeMap<PartitionId, ReplicaOutline>) {
        self.extents.retain(|partition, _| replicas.contains_key(partition));
    }

    pub(super) fn mark_damaged(&mut self, partition: PartitionId) {
        if let Some(outline) = self.summary.replicas.get_mut(&partition) {
            outline.damaged = true;
        }
    }

    /// Returns each unreferenced snapshot file once.
    pub(super) fn take_obsolete(&mut self) -> Vec<String> {
        std::mem::take(&mut self.obsolete)
    }

    pub(super) fn has_obsolete(&self) -> bool {
        !self.obsolete.is_empty()
    }

    /// The names of all snapshot files in use.
    pub(super) fn state_files(&self) -> impl Iterator<Item = String> + '_ {
        let named = |(partition, outline): (&PartitionId, &ReplicaOutline)| {
            outline.state.map(|file| file.name(*partition, outline.replica))
        };
        self.summary.replicas.iter().filter_map(named)
    }

    /// Size of all snapshot files in use.
    pub(super) fn snapshot_bytes(&self) -> u64 {
        self.summary.replicas.values().filter_map(|outline| outline.state).map(|file| file.bytes).sum()
    }

    /// The first segment with an entry that no snapshot covers. With `without_damaged`, it leaves out damaged replicas,
    /// whose entries only help a recovery.
    pub(super) fn oldest_needed(&self, without_damaged: bool) -> Option<u64> {
        let counts =
            |partition| !without_damaged || !self.summary.replicas.get(partition).is_none_or(|o| o.damaged);
        let extents = self.extents.iter().filter(|(partition, _)| counts(partition));
        extents.filter_map(|(_, extents)| extents.front()).map(|extent| extent.segment).min()
    }

    /// The partitions that need a segment.
    pub(super) fn holders(&self, segment: u64) -> impl Iterator<Item = PartitionId> + '_ {
        self.extents.keys().copied().filter(move |partition| self.holds(*partition, segment))
    }

    /// Whether a partition needs this segment or an earlier one.
    pub(super) fn holds(&self, partition: PartitionId, segment: u64) -> bool {
        let first = self.extents.get(&partition).and_then(VecDeque::front);
        first.is_some_and(|extent| extent.segment <= segment)
    }
}
