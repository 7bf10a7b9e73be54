//! The changes of a group's replicas, as log entries carry them.

use serde::{Deserialize, Serialize};

use roundtable_core::codec::{self, DecodeError};
use roundtable_core::id::{NodeId, ReplicaId};

/// Maximum number of replicas of one group, voters and learners.
pub const MAX_REPLICAS: usize = 16;

/// One step of a configuration change, as the log stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigStep {
    /// Add a replica that does not vote.
    AddLearner(ReplicaId, NodeId),
    /// Make a learner a voter.
    Promote(ReplicaId),
    /// Make a voter a learner.
    Demote(ReplicaId),
    /// Remove a learner.
    Remove(ReplicaId),
}

/// The most steps of one change.
const MAX_STEPS: usize = 2 * MAX_REPLICAS;

impl ConfigStep {
    /// Decodes the steps of a change; none, if it only leaves a joint configuration.
    ///
    /// # Errors
    /// If `context` is not a valid encoding of steps, or has more steps than a change can have.
    pub fn decode_all(context: &[u8]) -> Result<Vec<Self>, DecodeError> {
        #[derive(Deserialize)]
        struct Steps(#[serde(deserialize_with = "codec::at_most::<_, _, MAX_STEPS>")] Vec<ConfigStep>);
        if context.is_empty() { Ok(Vec::new()) } else { codec::decode(context).map(|Steps(steps)| steps) }
    }
}
