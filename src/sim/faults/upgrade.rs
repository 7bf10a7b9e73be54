//! A rolling upgrade in the middle of a storm, by an operator who waits for nothing: machines get the new binary and
//! the old one again, and the node that is asked to finish may crash right then.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::checks::invariants::Violation;
use crate::features::Feature;
use crate::world::program::{Program, Upgrade};
use crate::world::{Alarm, World};
use roundtable_core::id::NodeId;
use roundtable_protocol::Protocol;
use roundtable_wire::Member;

impl World {
    /// New machines run the old program of this upgrade.
    pub(crate) fn begin_before(&mut self, upgrade: Upgrade) {
        (self.program, self.upgrade) = (upgrade.old, upgrade);
    }

    /// The operator's next step.
    pub(crate) fn upgrade(&mut self) {
        let next = self.ms(200, 1_500);
        self.alarm(next, Alarm::Upgrade);
        let mut nodes = self.up();
        nodes.retain(|node| !self.machines[node].is_paused && !self.machines[node].is_leaving);
        let Some(node) = nodes.choose(&mut self.rng).copied() else { return };
        self.raise_replicas(node);
        let Upgrade { old, new } = self.upgrade;
        let all_are_new = self.older().is_empty();
        if all_are_new
            && self.machines[&node].protocol.as_ref().is_some_and(|protocol| protocol.level() < new.binary)
        {
            self.count("finishes");
            self.program = new;
            self.finish(node);
            if self.rng.random() {
                self.replace(node, new);
            }
        }
        let may_go_back = self.machines[&node].disk.as_ref().is_some_and(|disk| disk.level <= old.binary);
        if may_go_back && self.machines[&node].program == new && self.rng.random_bool(0.15) {
            self.count("programs put back");
            self.replace(node, old);
        } else if let Some(older) = self.older().into_iter().find(|node| nodes.contains(node)) {
            let is_below = old.floor < new.floor;
            self.count(
                if is_below { Feature::UpgradeBelowFloor } else { Feature::UpgradeFromSix }.evidence(),
            );
            self.replace(older, new);
        }
    }

    /// The machines with the old binary.
    pub(crate) fn older(&self) -> Vec<NodeId> {
        let older = self
            .machines
            .iter()
            .filter(|(_, machine)| !machine.is_gone && machine.program != self.upgrade.new);
        older.map(|(node, _)| *node).collect()
    }

    /// Restarts all machines that have the old binary with the new one.
    pub(crate) fn replace_older(&mut self) {
        self.program = self.upgrade.new;
        for node in self.older() {
            self.replace(node, self.upgrade.new);
        }
    }

    /// Restarts a machine with another binary.
    pub(crate) fn replace(&mut self, node: NodeId, program: Program) {
        self.crash(node, false);
        if let Some(machine) = self.machines.get_mut(&node) {
            machine.program = program;
        }
        let after = self.ms(20, 300);
        self.restart_in(node, after);
    }

    /// Asks a node to finish at the level of its binary; it may refuse.
    pub(crate) fn finish(&mut self, node: NodeId) {
        let swarm = self.swarm_of(node);
        let level = self.machines[&node].program.binary;
        self.with(node, |protocol, _| drop(protocol.finish(swarm, level)));
    }

    /// Checks that every node and every replica has the level of its binary.
    pub(crate) fn check_finished(&mut self) -> Result<(), Violation> {
        let partitions = self.ids();
        for (node, machine) in &mut self.machines {
            let Some(swarm) = machine.protocol.as_mut().and_then(Protocol::serving) else { continue };
            let own = swarm.level();
            let states =
                partitions.iter().filter_map(|partition| Some(swarm.driver().state(*partition)?.level()));
            if states.chain([own]).any(|level| level < machine.program.binary) {
                let what = format!("not on {node:?}, which has level {own}");
                return Err(Violation::new("an upgrade finishes", format!("{what}\n{}", self.groups())));
            }
        }
        Ok(())
    }
}

/// The most time from a finish in a healthy swarm until all replicas have the level.
pub(crate) const FINISHED: Duration = Duration::from_secs(10);
