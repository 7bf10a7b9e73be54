//! The datasets whose names belong to a partition: only their manifests. The blocks are stored elsewhere.
//!
//! A dataset exists from the entry that seals it to the one that removes or replaces it, and never changes.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::Cut;
use super::command::Reply;
use super::query::{KeyBytes, QueryResult};
use roundtable_core::dataset::{BlockInfo, DatasetSummary, Manifest};
use roundtable_core::id::{DatasetId, Version};
use roundtable_core::invariant::{Checked, ensure};

/// Maximum number of datasets whose names belong to one partition.
pub const MAX_DATASETS: usize = 1024;
/// Maximum bytes of manifests in one partition: every snapshot of it contains them.
pub const MAX_MANIFEST_BYTES: usize = 64 * 1024 * 1024;
/// Maximum number of datasets in one page of [`Query::Datasets`](super::Query::Datasets).
pub const MAX_LISTED_DATASETS: u32 = 256;

/// A sealed dataset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedDataset {
    /// The version at which it was sealed, by the log of its name's partition.
    pub version: Version,
    /// Its size and format.
    pub summary: DatasetSummary,
    /// Its blocks in order, if the query requested them.
    pub blocks: Option<Vec<BlockInfo>>,
}

/// What a new dataset may replace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replaces {
    /// Any dataset of its name, or none.
    Any,
    /// The dataset at this version; `None`: the name must be free.
    Version(Option<Version>),
}

/// Manifests by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Datasets {
    sealed: BTreeMap<Vec<u8>, (Version, Manifest)>,
    // Invariant: bytes == sum over `sealed` of cost().
    bytes: usize,
}

/// Bytes that a dataset counts against [`MAX_MANIFEST_BYTES`]. That decides what a log entry does, so it must be the same
/// on every machine and in every release.
fn cost(name: &[u8], manifest: &Manifest) -> usize {
    const DATASET_BYTES: usize = 64;
    const BLOCK_BYTES: usize = 16;
    name.len() + DATASET_BYTES + manifest.blocks.len() * BLOCK_BYTES
}

impl Datasets {
    pub(super) fn seal(&mut self, name: Vec<u8>, manifest: Manifest, version: Version) -> Reply {
        match self.sealed.get(&name) {
            Some((version, known)) if known.id == manifest.id => {
                return Reply::DatasetSealed { version: *version };
            }
            Some((_, known)) => return Reply::DatasetExists { id: known.id },
            None => {}
        }
        if self.sealed.len() >= MAX_DATASETS || self.bytes + cost(&name, &manifest) > MAX_MANIFEST_BYTES {
            return Reply::TooManyDatasets;
        }
        self.restore(name, version, manifest);
        Reply::DatasetSealed { version }
    }

    pub(super) fn replace(
        &mut self,
        name: Vec<u8>,
        manifest: Manifest,
        replaces: Replaces,
        version: Version,
    ) -> Reply {
        let found = self.sealed.get(&name);
        if let Some((version, _)) = found.filter(|(_, known)| known.id == manifest.id) {
            return Reply::DatasetReplaced { version: *version, earlier: None };
        }
        let current = found.map(|(version, _)| *version);
        if replaces != Replaces::Any && replaces != Replaces::Version(current) {
            return Reply::Conflict { version: current };
        }
        let earlier = found.map(|(_, known)| known.id);
        let others = self.bytes - found.map_or(0, |(_, known)| cost(&name, known));
        if (earlier.is_none() && self.sealed.len() >= MAX_DATASETS)
            || others + cost(&name, &manifest) > MAX_MANIFEST_BYTES
        {
            return Reply::TooManyDatasets;
        }
        self.bytes = others;
        self.restore(name, version, manifest);
        Reply::DatasetReplaced { version, earlier }
    }

    /// Removes a dataset; with `id`, only if it has this id.
    pub(super) fn remove(&mut self, name: &[u8], id: Option<DatasetId>) -> Reply {
        let is_meant = |known: &Manifest| id.is_none_or(|id| id == known.id);
        if !self.sealed.get(name).is_some_and(|(_, known)| is_meant(known)) {
            return Reply::DatasetRemoved { id: None };
        }
        let removed = self.sealed.remove(name);
        if let Some((_, manifest)) = &removed {
            self.bytes -= cost(name, manifest);
        }
        Reply::DatasetRemoved { id: removed.map(|(_, manifest)| manifest.id) }
    }

    pub(super) fn restore(&mut self, name: Vec<u8>, version: Version, manifest: Manifest) {
        self.bytes += cost(&name, &manifest);
        self.sealed.insert(name, (version, manifest));
    }

    /// Removes and returns the datasets of the upper half.
    pub(super) fn split_off(&mut self, cut: Cut) -> Self {
        let mut upper = Self::default();
        for (name, (version, manifest)) in self.sealed.extract_if(.., |name, _| cut.moves(name)) {
            upper.restore(name, version, manifest);
        }
        self.bytes -= upper.bytes;
        upper
    }

    pub(super) fn get(&self, name: &[u8], with_blocks: bool) -> Option<SealedDataset> {
        self.sealed.get(name).map(|(version, manifest)| SealedDataset {
            version: *version,
            summary: manifest.summary(),
            blocks: with_blocks.then(|| manifest.blocks.clone()),
        })
    }

    pub(super) fn page(&self, after: &[u8], limit: u32) -> QueryResult {
        let start = if after.is_empty() { Bound::Unbounded } else { Bound::Excluded(after) };
        let mut rest = self.sealed.range::<[u8], _>((start, Bound::Unbounded)).peekable();
        let mut datasets = Vec::new();
        while datasets.len() < limit.min(MAX_LISTED_DATASETS) as usize
            && let Some((name, (version, manifest))) = rest.next()
        {
            let version = *version;
            let summary = manifest.summary();
            datasets.push((KeyBytes::from(name.clone()), SealedDataset { version, summary, blocks: None }));
        }
        QueryResult::Datasets { datasets, more: rest.peek().is_some() }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Vec<u8>, Version, &Manifest)> {
        self.sealed.iter().map(|(name, (version, manifest))| (name, *version, manifest))
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.bytes == self.iter().map(|(name, _, manifest)| cost(name, manifest)).sum::<usize>());
        Ok(())
    }

    pub(super) fn len(&self) -> usize {
        self.sealed.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sealed.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, Operation, PartitionTime, Query, StateMachine};
    use roundtable_core::dataset::{Format, MAX_BLOCKS};

    struct Partition(StateMachine, u64);

    impl Partition {
        fn run(&mut self, operation: Operation) -> Reply {
            operation.check().unwrap();
            self.1 += 1;
            self.0.apply(self.1, Command { time: PartitionTime(self.1), origin: None, operation })
        }

        fn seal(&mut self, name: &str, id: u128, blocks: u32) -> Reply {
            let name = name.into();
            self.run(Operation::SealDataset { name, manifest: manifest(id, blocks) })
        }

        fn ids(&self, after: &str, limit: u32) -> (Vec<u128>, bool) {
            match self.0.query(&Query::Datasets { after: after.into(), limit }) {
                QueryResult::Datasets { datasets, more } => {
                    (datasets.into_iter().map(|(_, dataset)| dataset.summary.id.0).collect(), more)
                }
                other => panic!("{other:?}"),
            }
        }
    }

    fn manifest(id: u128, blocks: u32) -> Manifest {
        let info = |number| BlockInfo { number, length: 10 + number, records: 2, checksum: u32::MAX };
        Manifest { id: DatasetId(id), format: Format::Csv, blocks: (0..blocks).map(info).collect() }
    }

    #[test]
    fn a_dataset_is_replaced_only_under_its_condition_and_only_once() {
        let mut partition = Partition(StateMachine::default(), 0);
        let mut replace = |id, replaces| {
            partition.run(Operation::ReplaceDataset {
                name: b"a".to_vec(),
                manifest: manifest(id, 3),
                replaces,
            })
        };
        let at = |version| Replaces::Version(Some(Version(version)));
        let replaced = |version, earlier: Option<u128>| Reply::DatasetReplaced {
            version: Version(version),
            earlier: earlier.map(DatasetId),
        };
        assert_eq!(replace(1, at(1)), Reply::Conflict { version: None });
        assert_eq!(replace(1, Replaces::Version(None)), replaced(2, None));
        assert_eq!(replace(2, Replaces::Version(None)), Reply::Conflict { version: Some(Version(2)) });
        assert_eq!(replace(2, at(2)), replaced(4, Some(1)));
        // A second attempt must not make its writer give up the blocks.
        assert_eq!(replace(2, at(2)), replaced(4, None));
        assert_eq!(replace(3, at(2)), Reply::Conflict { version: Some(Version(4)) });
        assert_eq!(replace(3, Replaces::Any), replaced(7, Some(2)));
        assert_eq!(partition.ids("", 9), (vec![3], false));
        assert_eq!(partition.0.bytes(), cost(b"a", &manifest(3, 3)));
    }

    #[test]
    fn a_sealed_dataset_stays_as_it_is_until_it_is_removed() {
        let mut partition = Partition(StateMachine::default(), 0);
        assert_eq!(partition.seal("a", 1, 3), Reply::DatasetSealed { version: Version(1) });
        // A second attempt without its session number.
        assert_eq!(partition.seal("a", 1, 3), Reply::DatasetSealed { version: Version(1) });
        assert_eq!(partition.seal("a", 2, 1), Reply::DatasetExists { id: DatasetId(1) });
        let QueryResult::Dataset(Some(found)) =
            partition.0.query(&Query::Dataset { name: b"a".to_vec(), with_blocks: true })
        else {
            panic!("it is there")
        };
        assert_eq!((found.summary.bytes, found.summary.records, found.summary.blocks), (33, 6, 3));
        assert_eq!(found.blocks, Some(manifest(1, 3).blocks));
        assert!(!partition.0.is_empty());
        // A dataset of another id is not removed.
        let wrong = Operation::RemoveDataset { name: b"a".to_vec(), id: Some(DatasetId(2)) };
        assert_eq!(partition.run(wrong), Reply::DatasetRemoved { id: None });
        let right = Operation::RemoveDataset { name: b"a".to_vec(), id: None };
        assert_eq!(partition.run(right), Reply::DatasetRemoved { id: Some(DatasetId(1)) });
        assert!(partition.0.is_empty());
        assert_eq!(partition.0.bytes(), 0);
        assert_eq!(partition.seal("a", 2, 1), Reply::DatasetSealed { version: Version(6) });
    }

    #[test]
    fn datasets_are_listed_page_by_page_and_survive_a_snapshot() {
        let mut partition = Partition(StateMachine::default(), 0);
        for id in 1..=5u8 {
            partition.seal(&char::from(b'a' + id).to_string(), id.into(), id.into());
        }
        assert_eq!(partition.ids("", 2), (vec![1, 2], true));
        assert_eq!(partition.ids("c", 2), (vec![3, 4], true));
        assert_eq!(partition.ids("e", 99), (vec![5], false));
        let snapshot = partition.0.snapshot();
        let restored = StateMachine::restore(&snapshot).unwrap();
        assert_eq!(restored, partition.0);
        assert_eq!(restored.bytes(), partition.0.bytes());
        for cut in 1..40 {
            assert!(StateMachine::restore(&snapshot[..snapshot.len() - cut]).is_err());
        }
    }

    #[test]
    fn names_and_manifests_are_bounded() {
        let mut partition = Partition(StateMachine::default(), 0);
        for id in 0..MAX_DATASETS {
            assert!(matches!(partition.seal(&format!("d{id}"), id as u128, 0), Reply::DatasetSealed { .. }));
        }
        assert_eq!(partition.seal("one more", u128::MAX, 0), Reply::TooManyDatasets);
        let most = u32::try_from(MAX_BLOCKS).unwrap();
        let seal = |blocks| Operation::SealDataset { name: b"n".to_vec(), manifest: manifest(1, blocks) };
        assert!(seal(most).check().is_ok());
        assert!(roundtable_core::codec::encode(&seal(most)).len() < 1024 * 1024);
        assert!(seal(most + 1).check().is_err());
    }

    #[test]
    fn manifests_fill_a_partition_at_the_same_byte_on_every_machine() {
        let mut partition = Partition(StateMachine::default(), 0);
        for id in 0..127 {
            assert!(matches!(partition.seal(&format!("{id:03}"), id, 32_768), Reply::DatasetSealed { .. }));
        }
        assert_eq!(partition.seal("name", 127, 32_232), Reply::TooManyDatasets);
        assert!(matches!(partition.seal("127", 127, 32_232), Reply::DatasetSealed { .. }));
    }
}
