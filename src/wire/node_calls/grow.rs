//! Doubling the partitions of the swarm.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall, SwarmView};
use crate::Refusal;
use roundtable_core::id::SwarmId;
use roundtable_core::time::Timestamp;
use roundtable_ring::Growth;

/// Ask for the [`View`](super::View), and how far the swarm has grown: a client needs both to route requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes;

impl NodeCall for Routes {
    type Output = (SwarmView, Growth);

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(SwarmView, Growth), Refusal> {
        Ok((member.view(now)?, member.growth()))
    }
}

/// Split all partitions, for good. The node answers at once; it and the other members do the rest by themselves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grow {
    /// The swarm.
    pub swarm: SwarmId,
    /// The depth that they get. No effect if the swarm has it, or grows to it.
    pub depth: u8,
}

impl NodeCall for Grow {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.grow(self.swarm, self.depth, now)
    }
}
