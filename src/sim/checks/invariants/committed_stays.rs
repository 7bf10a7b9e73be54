//! **Property.** If one replica has applied an entry at an index, every replica applies the same entry there (Ongaro,
//! *Consensus*, 3.2: State Machine Safety). So committed entries never change.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::Violation;
use roundtable_core::id::{NodeId, PartitionId};

/// A position in a log: partition, generation and index.
type LogPosition = (PartitionId, usize, u64);

/// What was applied at each position: a hash of the entry and its term, and the first node that applied it.
#[derive(Debug, Default)]
pub(super) struct Committed(BTreeMap<LogPosition, (u64, NodeId)>);

impl Committed {
    pub(super) fn note(&mut self, position: LogPosition, what: &[u8], node: NodeId) -> Result<(), Violation> {
        let mut hasher = DefaultHasher::new();
        what.hash(&mut hasher);
        let hash = hasher.finish();
        let (first, by) = *self.0.entry(position).or_insert((hash, node));
        if first == hash {
            return Ok(());
        }
        let (partition, generation, index) = position;
        let what = format!(
            "{partition:?} at {index}, generation {generation}: {by:?} applied one entry, {node:?} another"
        );
        Err(Violation::new("committed entries stay", what))
    }
}
