//! The second swarms and twins that a node has met. `report::rivals` has the words for them.

use std::time::Duration;

use crate::handle::Client;
use crate::report::rivals::cause;
use roundtable_core::id::NodeId;
use roundtable_wire::{Diagnose, Diagnosis, SwarmConflict};

/// How long the node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// Asks a node.
pub async fn diagnose(client: &Client, node: NodeId) -> Diagnosis {
    client.with_deadline(ANSWER_LIMIT).internal().ask(node, Diagnose).await.unwrap_or_default()
}

/// Why clients should not use this node, if so.
pub fn objection(diagnosis: &Diagnosis) -> Option<String> {
    prevailing(diagnosis).map(cause)
}

/// The first conflict in which the other side prevails.
pub(super) fn prevailing(diagnosis: &Diagnosis) -> Option<&SwarmConflict> {
    diagnosis.rivals.iter().find(|rival| rival.prevails)
}
