//! Leaving the swarm.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::time::Timestamp;

/// Move all data to other nodes and leave the swarm. The node answers at once; [`NodeStatus`](super::NodeStatus) shows
/// the progress. Refused if the other nodes cannot take all of the data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leave;

impl Leave {
    /// The reason of a refusal that no further node would help.
    #[doc(hidden)]
    pub const UNREADABLE_BLOCKS: &str =
        "this node cannot read its blocks of datasets, which may be last copies";
}

impl NodeCall for Leave {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.ask_to_leave(false, now)
    }
}

/// Leave the swarm even if data is lost. As with [`Leave`], the node moves its data to other nodes, but it discards
/// what none of them can take. The node answers at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Discard;

impl NodeCall for Discard {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.ask_to_leave(true, now)
    }
}
