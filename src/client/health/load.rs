//! Whether a node is overloaded, and what fills its memory, as `status` shows it.

use std::time::Duration;

use serde_json::{Value, json};

use crate::handle::Client;
use crate::report::plural::counted;
use crate::report::units;
use roundtable_core::id::NodeId;
use roundtable_wire::{GetLoad, MemoryStatus, NodeLoad};

/// The load of one node. `None`: it has not said.
#[derive(Debug)]
pub struct LoadReport(Option<Box<NodeLoad>>);

impl LoadReport {
    pub async fn look(client: &Client, node: NodeId) -> Self {
        Self(client.internal().ask(node, GetLoad).await.ok())
    }

    /// A warning after a line break, if the node is overloaded.
    pub fn warning(&self) -> String {
        let Some(load) = self.0.as_ref().filter(|load| load.is_overloaded) else { return String::new() };
        format!(
            "\nOVERLOADED: writes wait up to {} for their turn; {} refused since the start. Slow the busiest client down, \
             or add nodes",
            units::duration(Duration::from_micros(load.recent_delay_us)),
            counted(load.refused, "request"),
        )
    }

    /// What fills the memory, after a line break, if it is full.
    pub fn memory_warning(&self, memory: &MemoryStatus) -> String {
        let load = self.0.as_ref().filter(|_| memory.full);
        load.map_or_default(|load| format!("\nMEMORY FULL: {}", load.memory))
    }

    /// Adds the load to an object.
    pub fn beside(&self, mut object: Value) -> Value {
        let load = self.0.as_ref().map(|load| {
            json!({
                "overloaded": load.is_overloaded,
                "queue_delay_ms": load.recent_delay_us / 1000,
                "waiting": load.waiting,
                "refused": load.refused,
                "memory": load.memory,
            })
        });
        object["load"] = load.unwrap_or_default();
        object
    }
}
