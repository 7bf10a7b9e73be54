//! Members without data that live for seconds, as the nodes of an application's tests do. Clients use them like any node.

use rand::RngExt;
use rand::seq::IteratorRandom;

use crate::features::Feature;
use crate::world::machine::{Machine, Size};
use crate::world::{Alarm, World};
use roundtable_core::id::NodeId;
use roundtable_protocol::{Protocol, TakesData};

/// The most that are up at once: enough to turn a small swarm into one that links on need.
const MAX_VISITORS: usize = 14;

impl World {
    /// Starts a node in memory with the latest binary. Beside members on disks it finds out by itself that it should
    /// hold no data; otherwise it is told.
    pub(crate) fn start_visitor(&mut self) -> NodeId {
        self.count(Feature::Visitors.evidence());
        let is_on_disks = self.machines.values().all(|it| it.is_visitor || it.is_durable());
        let size =
            Size { weight: u32::from(is_on_disks), takes_data: TakesData::UnlessOnDisks, ..Size::default() };
        let (node, machine) = self.new_machine(None, false);
        self.add(node, Machine { size, is_visitor: true, program: self.upgrade.new, ..machine }, true)
    }

    /// The visitors that are up.
    pub(crate) fn visitors(&self) -> Vec<NodeId> {
        self.machines.iter().filter(|(_, it)| it.is_visitor && it.is_up()).map(|(node, _)| *node).collect()
    }

    /// Some visitors come, or one goes.
    pub(crate) fn visit(&mut self) {
        let next = self.ms(200, 3_000);
        self.alarm(next, Alarm::Visit);
        let visitors = self.visitors();
        if self.rng.random_bool(0.4) {
            let count = if self.rng.random_bool(0.05) { MAX_VISITORS } else { self.rng.random_range(1..=2) };
            for _ in 0..count.min(MAX_VISITORS - visitors.len()) {
                self.start_visitor();
            }
        } else if let Some(node) = visitors.into_iter().choose(&mut self.rng) {
            self.end_visit(node);
        }
    }

    pub(crate) fn end_visits(&mut self) {
        for node in self.visitors() {
            self.end_visit(node);
        }
    }

    /// A visitor leaves, is killed, or loses power.
    pub(crate) fn end_visit(&mut self, node: NodeId) {
        if self.rng.random_bool(0.3) {
            self.with(node, Protocol::leave);
        }
        let power = self.rng.random();
        self.crash(node, power);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.is_gone = true;
        }
    }
}
