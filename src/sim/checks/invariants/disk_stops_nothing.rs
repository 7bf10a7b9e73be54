//! **Property.** A node's inputs wait for its disk only for a moment, however long the disk accepts nothing. So a
//! stalled disk stops neither reads from memory nor the node's groups.

use std::time::Duration;

use super::Violation;
use crate::world::Event;
use roundtable_core::id::NodeId;
use roundtable_protocol::disk_stalls::STALL_TIMEOUT;

pub(crate) fn check(node: NodeId, waited: Duration, event: &Event) -> Result<(), Violation> {
    if waited <= STALL_TIMEOUT {
        return Ok(());
    }
    let what = format!("{node:?} let this wait for its disk for {waited:?}: {event:?}");
    Err(Violation::new("a stalled disk stops nothing else", what))
}
