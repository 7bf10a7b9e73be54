//! Machines of unequal memory that join, crash and grow, in a swarm of their own.
//!
//! **Property.** Whatever the ring asks of a small machine, it stays within its memory (`within_memory`, after every
//! step), and every partition keeps accepting writes. If the large machines have the room, every partition gets three
//! living voters again.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::workloads::calls::Ask;
use crate::world::machine::{Machine, Size};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_protocol::Protocol;
use roundtable_ring::ReplicaCount;
use roundtable_state_machine::Operation;
use roundtable_wire::Member as _;

const PARTITIONS: u32 = 8;
/// Each partition has this many values of this size.
const VALUES: u64 = 8;
const VALUE_BYTES: usize = 4096;
/// Small machines have room for between none and five partitions.
const SMALL_LIMITS: std::ops::Range<u64> = 100_000..450_000;
/// Longer than the replicas need to move.
const MOVED: Duration = Duration::from_secs(15);
const ROUNDS: usize = 3;

impl Simulation {
    pub(crate) fn unequal_machines(&mut self) -> Result<(), Failure> {
        (self.world.setting.partitions, self.world.physical) = (PARTITIONS, 1);
        self.world.replicas = ReplicaCount::Three;
        let large = Size { weight: 4, ..Size::default() };
        for _ in 0..self.world.rng.random_range(3..=4) {
            self.start_sized(large, false);
        }
        self.settle(CONVERGED)?;
        self.fill()?;
        self.start_small();
        for _ in 0..ROUNDS {
            self.run_for(MOVED)?;
            self.goes_on("nothing")?;
            let mut nodes = self.world.up();
            nodes.retain(|node| self.world.machines[node].size == large);
            self.check_voters(nodes.len())?;
            let Some(node) = nodes.choose(&mut self.world.rng).copied() else { break };
            match self.world.rng.random_range(0..5) {
                0 => self.start_small(),
                1 => self.start_sized(large, true),
                2 => self.grow_unchecked(node),
                _ if nodes.len() >= 3 => {
                    self.world.count("unequal machines: rebuilds");
                    self.world.crash(node, true);
                    self.run_for(self.world.setting.replace_after)?;
                }
                _ => {}
            }
        }
        self.run_for(MOVED)?;
        self.goes_on("nothing")
    }

    /// Skips the check of `Client::grow`: writes may take the room just after it.
    fn grow_unchecked(&mut self, node: NodeId) {
        self.world.count("unequal machines: growths");
        self.world
            .with(node, |protocol, now| drop(protocol.swarm_id().map(|swarm| protocol.grow(swarm, 1, now))));
    }

    fn start_sized(&mut self, size: Size, joining: bool) {
        let (node, machine) = self.world.new_machine(None, true);
        self.world.add(node, Machine { size, ..machine }, joining);
    }

    /// Starts a node with little memory, perhaps less than its weight promises.
    fn start_small(&mut self) {
        let (weight, memory_limit) =
            (self.world.rng.random_range(1..=3), self.world.rng.random_range(SMALL_LIMITS));
        self.start_sized(Size { weight, memory_limit, ..Size::default() }, true);
    }

    fn fill(&mut self) -> Result<(), Failure> {
        let mut puts = Vec::new();
        for partition in (0..PARTITIONS).map(PartitionId) {
            for number in 0..VALUES {
                let key = self.world.key_in(partition, &format!("ballast {number} "));
                let put = Operation::Put { key, value: vec![0; VALUE_BYTES], ttl_ms: None };
                puts.push((partition, Ask::Write(put)));
            }
        }
        self.ask_all(puts).map(drop)
    }

    /// Every partition has three voters, and they live if there are three large machines.
    fn check_voters(&mut self, large: usize) -> Result<(), Failure> {
        let up = self.world.up();
        let replicas = up.iter().filter_map(|node| self.world.protocol(*node)).flat_map(Protocol::replicas);
        let is_wrong = |voters: &[NodeId]| {
            voters.len() != 3 || large >= 3 && !voters.iter().all(|voter| up.contains(voter))
        };
        let wrong = replicas.filter(|replica| replica.last.0 > 0).find(|replica| is_wrong(&replica.voters));
        let Some(replica) = wrong else { return Ok(()) };
        let what = format!("{replica:?}\n{}", self.world.groups());
        Err(Violation::new("replicas go where there is room", what).into())
    }
}
