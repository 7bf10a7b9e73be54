//! What this node's replicas hold by themselves, for a backup without a quorum.

use super::Driver;
use crate::id::PartitionId;
use crate::replication::ReplicaCopy;
use crate::ring::Span;
use crate::state_machine::StateMachine;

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
