//! How long writes wait at a node, how many requests it refuses, and what fills its memory.

use serde::{Deserialize, Serialize};

use super::{Latency, Member, NodeCall};
use crate::Refusal;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::MemoryParts;

/// Ask for a node's [`NodeLoad`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLoad;

impl NodeCall for GetLoad {
    type Output = Box<NodeLoad>;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<Box<NodeLoad>, Refusal> {
        Ok(Box::new(member.load(now)))
    }
}

/// The load of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoad {
    /// Whether, in the last seconds, the node has refused a request as overloaded, or writes have waited for long.
    pub is_overloaded: bool,
    /// The longest wait of a write in those seconds, in microseconds.
    pub recent_delay_us: u64,
    /// Writes that wait now.
    pub waiting: u64,
    /// Requests that were refused as overloaded since the start.
    pub refused: u64,
    /// How long each write since the start has waited, until it was proposed or refused.
    pub delays: Latency,
    /// What the node's memory is used for.
    pub memory: MemoryParts,
    /// How long its syncs take, in milliseconds, if that is much longer than at the other replicas.
    pub slow_sync_ms: Option<u16>,
}
