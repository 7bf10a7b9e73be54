//! Loss of majorities: after all other checks, every disk loses a part of some partitions.
//!
//! **Property.** Acknowledged data is never lost silently. A partition that lost its majority answers nothing, its
//! nodes report why, and the user decides. After `recover` it serves what is left, and its versions and fencing
//! tokens are above all that it ever gave out, even if that happens twice and no data is left at all.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use crate::checks::invariants::{CommittedWrites, Violation};
use crate::run::{CONVERGED, Failure, Simulation};
use crate::workloads::calls::{Ask, Done};
use crate::world::World;
use crate::world::disk::Remains;
use roundtable_core::id::{NodeId, PartitionId, SessionId};
use roundtable_protocol::NodeEvent;
use roundtable_replication::Role;
use roundtable_state_machine::{Claim, Entry, LockMode, Operation, Query, QueryResult, Reply, StateMachine};

/// Longer than a dead member keeps its position on the ring, and than a replica refuses recovery after it heard a
/// leader.
const UNATTENDED: Duration = Duration::from_secs(20);
/// Longer than any call.
const ANSWERED: Duration = Duration::from_secs(8);
/// The most keys of each partition that are read.
const KEYS: usize = 4;

/// The state of a partition while no operation was under way.
#[derive(Debug)]
struct Known {
    state: StateMachine,
    voters: Vec<NodeId>,
    /// Nodes whose replica has lost data since.
    damaged: Vec<NodeId>,
}

impl Known {
    fn has_majority(&self) -> bool {
        self.damaged.len() < self.voters.len().div_ceil(2)
    }

    /// Whether an undamaged replica is left.
    fn is_whole(&self) -> bool {
        self.damaged.len() < self.voters.len()
    }

    fn entry(&self, key: &[u8]) -> Option<Entry> {
        match self.state.query(&Query::Get { key: key.to_vec() }) {
            QueryResult::Entry(entry) => entry,
            _ => None,
        }
    }

    /// Some keys without a time to live.
    fn keys(&self, world: &mut World) -> Vec<Vec<u8>> {
        let all = Query::Scan { prefix: Vec::new(), after: Vec::new(), limit: 1000 };
        let QueryResult::Page { entries, .. } = self.state.query(&all) else { return Vec::new() };
        let lasting = entries.into_iter().filter(|(_, entry)| entry.ttl_ms.is_none());
        let keys: Vec<_> = lasting.map(|(key, _)| key.to_vec()).collect();
        keys.sample(&mut world.rng, KEYS).cloned().collect()
    }
}

type Partitions = BTreeMap<PartitionId, Known>;

impl Simulation {
    /// Only a swarm with disks can recover from this.
    pub(crate) fn lose_majorities(&mut self) -> Result<(), Failure> {
        if !self.world.machines.values().any(|machine| machine.is_up() && machine.is_durable()) {
            return Ok(());
        }
        for _ in 0..self.world.rng.random_range(1..=2) {
            let (mut partitions, committed) = (self.known(), self.world.judge.committed_writes());
            damage(&mut self.world, &mut partitions);
            self.run_for(UNATTENDED)?;
            self.check_silence(&partitions)?;
            self.recover()?;
            self.settle(CONVERGED)?;
            self.check_what_is_left(&partitions, &committed)?;
            self.skip_lock_delay()?;
            self.check_versions(&partitions)?;
        }
        Ok(())
    }

    fn known(&mut self) -> Partitions {
        let mut partitions = Partitions::new();
        for machine in self.world.machines.values_mut() {
            let Some(swarm) = machine.protocol.as_mut().and_then(|protocol| protocol.serving()) else {
                continue;
            };
            for partition in (0..swarm.partitions()).map(PartitionId) {
                let driver = swarm.driver();
                if let Some(group) = driver.group(partition).filter(|group| group.role == Role::Leader)
                    && let Some(state) = driver.state(partition).cloned()
                {
                    partitions.insert(partition, Known { state, voters: group.voters, damaged: Vec::new() });
                }
            }
        }
        partitions
    }

    /// Sends all these operations at once, and returns their results.
    pub(crate) fn ask_all(&mut self, asks: Vec<(PartitionId, Ask)>) -> Result<Vec<Done>, Failure> {
        let mut calls = Vec::new();
        for (partition, ask) in asks {
            let call = self.calls.begin_in(self.world.span_with(partition), ask, None);
            self.asked.insert(call, None);
            calls.push(call);
        }
        self.run_for(ANSWERED)?;
        Ok(calls.iter().map(|call| self.asked.remove(call).flatten().unwrap_or(Done::Unknown)).collect())
    }

    /// Reads some keys of each partition.
    fn read(&mut self, partitions: &Partitions) -> Result<Vec<(PartitionId, Vec<u8>, Done)>, Failure> {
        let mut keys = Vec::new();
        for (partition, known) in partitions {
            keys.extend(known.keys(&mut self.world).into_iter().map(|key| (*partition, key)));
        }
        let ask = |(partition, key): &(PartitionId, Vec<u8>)| {
            (*partition, Ask::Read(Query::Get { key: key.clone() }))
        };
        let answers = self.ask_all(keys.iter().map(ask).collect())?;
        Ok(keys.into_iter().zip(answers).map(|((partition, key), done)| (partition, key, done)).collect())
    }

    /// Before the recovery, a partition answers with acknowledged data, or not at all.
    fn check_silence(&mut self, partitions: &Partitions) -> Result<(), Failure> {
        for (partition, known) in partitions {
            // A node may not know the depth yet when it starts.
            let has_grown = self.world.growth().depth() > 0;
            let said = |event: &NodeEvent| matches!(event, NodeEvent::Damaged { partitions } if has_grown || partitions.contains(partition));
            let silent = known.damaged.iter().find(|node| !self.world.events[node].iter().any(said));
            if let Some(node) = silent {
                let what = format!("{node:?} does not report the damage of {partition:?}");
                return Err(Violation::new("damage is reported", what).into());
            }
        }
        for (partition, key, done) in self.read(partitions)? {
            let known = &partitions[&partition];
            let is_right = match &done {
                Done::Answer(QueryResult::Entry(entry)) => {
                    known.has_majority() && is_same(entry.as_ref(), known.entry(&key).as_ref())
                }
                _ => !known.has_majority(),
            };
            if !is_right {
                return Err(self.lost(partition, known, &key, &done));
            }
        }
        Ok(())
    }

    /// After the recovery, a partition has all its data if a copy was undamaged, and never data that did not exist.
    /// `committed` is from before the damage.
    fn check_what_is_left(
        &mut self,
        partitions: &Partitions,
        committed: &CommittedWrites,
    ) -> Result<(), Failure> {
        for (partition, key, done) in self.read(partitions)? {
            let known = &partitions[&partition];
            let before = known.entry(&key);
            let is_right = match &done {
                Done::Answer(QueryResult::Entry(entry)) if known.is_whole() => {
                    is_same(entry.as_ref(), before.as_ref())
                }
                // If its transaction was still open in what is left, it has been completed again.
                Done::Answer(QueryResult::Entry(Some(entry))) => {
                    before.is_some_and(|before| entry.version < before.version || entry.value == before.value)
                        || committed.contains(&(key.clone(), entry.value.clone()))
                }
                Done::Answer(QueryResult::Entry(None)) => true,
                _ => false,
            };
            if !is_right {
                return Err(self.lost(partition, known, &key, &done));
            }
        }
        Ok(())
    }

    fn lost(&mut self, partition: PartitionId, known: &Known, key: &[u8], done: &Done) -> Failure {
        let what = format!(
            "{partition:?} of {:?}, damaged on {:?}: {} was {:?}, and now {done:?}\n{}",
            known.voters,
            known.damaged,
            key.escape_ascii(),
            known.entry(key),
            self.world.groups(),
        );
        Violation::new("no data is lost silently", what).into()
    }

    fn check_versions(&mut self, partitions: &Partitions) -> Result<(), Failure> {
        let session = SessionId(self.world.rng.random());
        let mut asks = Vec::new();
        for partition in partitions.keys().copied() {
            let key = self.world.key_in(partition, "after");
            let put = Operation::Put { key, value: b"new".to_vec(), ttl_ms: None };
            let acquire = Operation::Acquire {
                name: self.world.key_in(partition, &format!("{session:?}")),
                claim: Claim { session, number: 0 },
                mode: LockMode::Exclusive,
                lease_ms: 1_000,
                wait: false,
                note: Vec::new(),
            };
            asks.push((partition, Ask::Write(put)));
            asks.push((partition, Ask::Write(acquire)));
        }
        let asked: Vec<PartitionId> = asks.iter().map(|(partition, _)| *partition).collect();
        for (partition, done) in asked.into_iter().zip(self.ask_all(asks)?) {
            let highest = partitions[&partition].state.highest().0;
            let is_above = match &done {
                Done::Reply(Reply::Written { version }) => version.0 > highest,
                Done::Reply(Reply::Granted { token }) => token.0 > highest,
                _ => false,
            };
            if !is_above {
                let what = format!("{partition:?} had given out {highest}, and now {done:?}");
                return Err(Violation::new("versions and tokens never go back", what).into());
            }
        }
        Ok(())
    }
}

fn is_same(one: Option<&Entry>, other: Option<&Entry>) -> bool {
    let of = |entry: Option<&Entry>| entry.map(|entry| (entry.version, entry.value.clone()));
    of(one) == of(other)
}

/// All machines with disks crash. Some partitions are damaged on every disk that has them, others on one at most.
fn damage(world: &mut World, partitions: &mut Partitions) {
    world.count("partitions damaged everywhere");
    let mut nodes = world.up();
    nodes.retain(|node| world.machines[node].is_durable());
    for node in &nodes {
        let power = world.rng.random();
        world.crash(*node, power);
    }
    for (partition, known) in partitions {
        let mut disks: Vec<NodeId> =
            known.voters.iter().copied().filter(|node| nodes.contains(node)).collect();
        disks.shuffle(&mut world.rng);
        if world.rng.random() {
            disks.truncate(usize::from(known.voters.len() > 2));
        }
        for node in &disks {
            let left = Remains::draw(&mut world.rng);
            world.damage(*node, *partition, left);
        }
        known.damaged = disks;
    }
    for node in nodes {
        let after = world.ms(20, 3_000);
        world.restart_in(node, after);
    }
}
