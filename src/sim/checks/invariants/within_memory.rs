//! **Property.** No join, rebuild, growth or move takes a node past the memory limit that it started with.

use super::Violation;
use roundtable_core::id::NodeId;
use roundtable_protocol::Protocol;

pub(crate) fn check(node: NodeId, protocol: &mut Protocol, limit: u64) -> Result<(), Violation> {
    match protocol.serving().map(|swarm| swarm.memory().used) {
        Some(used) if used > limit => Err(Violation::new(
            "no node holds more than its limit",
            format!("{node:?}: {used} of {limit} bytes"),
        )),
        _ => Ok(()),
    }
}
