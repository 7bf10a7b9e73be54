//! What this node's replicas hold by themselves, for a backup without a quorum.

use serde::{Deserialize, Serialize};

use super::Driver;
use crate::id::PartitionId;
use crate::ring::Span;
use crate::state_machine::StateMachine;

/// What a replica holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct ReplicaCopy {
    pub partition: PartitionId,
    pub depth: u8,
    /// Whether it still has the upper half of its last split.
    pub has_half: bool,
    pub generation: u64,
    /// The term and the index of its last entry.
    pub last: (u64, u64),
}

impl ReplicaCopy {
    /// Whether this copy has all keys of `span`: it is that partition, or an ancestor that still has them.
    pub fn covers(self, span: Span) -> bool {
        let whole_at = self.depth.saturating_sub(self.has_half.into());
        self.depth <= span.depth() && span.before(whole_at).id() == self.partition
    }

    /// Orders the copies that cover a partition. A half that is kept doesn't change any more.
    pub fn freshness(self, span: Span) -> (u64, u8, bool, (u64, u64)) {
        (self.generation, self.depth, span.before(self.depth).id() == self.partition, self.last)
    }
}

impl Driver {
    /// All replicas that have a state, also damaged ones.
    #[doc(hidden)]
    pub fn copies(&self) -> Vec<ReplicaCopy> {
        self.groups
            .keys()
            .chain(self.damaged.keys().copied())
            .filter_map(|partition| self.copy(partition))
            .collect()
    }

    fn copy(&self, partition: PartitionId) -> Option<ReplicaCopy> {
        let state = self.stale_state(partition)?;
        let (index, term) = match self.state(partition) {
            Some(_) => self.group(partition)?.last,
            None => self.damaged.get(&partition)?.status.last,
        };
        let (depth, has_half) = (state.depth(), state.half().is_some());
        Some(ReplicaCopy { partition, depth, has_half, generation: state.generation(), last: (term, index) })
    }

    /// The state of `span` from the replica `from`, with its whole log applied: a follower may not have applied an
    /// acknowledged write yet.
    #[doc(hidden)]
    pub fn freshest_state(&self, from: PartitionId, span: Span) -> Option<StateMachine> {
        self.copy(from).filter(|copy| copy.covers(span))?;
        let state = match self.state(from) {
            Some(_) => self.groups.get(from)?.freshest_state(),
            None => self.damaged.get(&from)?.freshest_state()?,
        };
        Some(state.narrowed(span, self.cx.rule))
    }
}
