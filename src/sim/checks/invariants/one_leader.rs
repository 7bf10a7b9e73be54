//! **Property.** Each group has at most one leader in each term (Ongaro, *Consensus*, 3.2: Election Safety).

use std::collections::BTreeMap;

use super::Violation;
use roundtable_core::id::{NodeId, PartitionId};

/// The leader of each group in each term.
#[derive(Debug, Default)]
pub(super) struct Leaders(BTreeMap<(PartitionId, u64), NodeId>);

impl Leaders {
    pub(super) fn note(&mut self, partition: PartitionId, term: u64, node: NodeId) -> Result<(), Violation> {
        let first = *self.0.entry((partition, term)).or_insert(node);
        if first == node {
            return Ok(());
        }
        let what = format!("{first:?} and {node:?} both lead {partition:?} in term {term}");
        Err(Violation::new("one leader per term", what))
    }
}
