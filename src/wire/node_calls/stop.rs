//! Stopping a node that will restart.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::time::Timestamp;

/// Transfer the node's leaderships and stop it; it can restart with the data on its disk. The node answers at once, or
/// refuses if it stores nothing on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop;

impl NodeCall for Stop {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.stop(now)
    }
}
