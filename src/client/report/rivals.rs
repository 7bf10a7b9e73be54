//! Words for second swarms and twins of nodes, and for what ends them.

use serde_json::{Value, json};

use super::view::name;
pub use roundtable_wire::conflicts::cure;
use roundtable_wire::{Diagnosis, SwarmConflict, conflicts};

/// What is wrong, with the names of nodes that this process has learnt.
pub fn cause(rival: &SwarmConflict) -> String {
    conflicts::cause(rival, name)
}

/// Adds the rivals to a JSON report.
pub fn beside(diagnosis: &Diagnosis, mut report: Value) -> Value {
    let json = |rival: &SwarmConflict| json!({"reason": cause(rival), "host": rival.host, "prevails": rival.prevails});
    report["rivals"] = diagnosis.rivals.iter().map(json).collect();
    report
}
