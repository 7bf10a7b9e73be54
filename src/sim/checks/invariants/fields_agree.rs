//! **Property.** The invariants that are written at the fields of `replication` and `state_machine` hold: every index,
//! sum and order agrees with the data that it describes.

use super::Violation;
use roundtable_core::id::NodeId;
use roundtable_replication::MultiRaft;

pub(super) fn check(node: NodeId, driver: &mut MultiRaft) -> Result<(), Violation> {
    driver.check_invariants().map_err(|broken| Violation::new("fields agree", format!("{node:?}: {broken}")))
}
