//! Idle stretches: the clients rest, and the logs do not show that time passes.
//!
//! **Property.** A key ages as real time passes, whichever node leads: never faster, and slower only by the time without a
//! leader and a second for each failover. It also ages while all machines are off, and one wrong wall clock never makes it
//! age faster.

use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use crate::checks::invariants::Violation;
use crate::features::Feature;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::workloads::calls::{Ask, Done};
use crate::world::machine::Machine;
use crate::world::{Alarm, MAX_GAIN_PPM, World};
use roundtable_core::id::PartitionId;
use roundtable_state_machine::{Operation, Query, QueryResult};

/// The time to live of the keys that age, in milliseconds.
const LIFE_MS: u64 = 1_000_000;
/// A node is paused for this long, so that others take over. Then it gets its partitions back.
const PAUSE: Duration = Duration::from_secs(3);
/// What these two failovers may add to a time to live, beside the time without a leader.
const MAX_ADDED_BY_FAILOVERS: Duration = Duration::from_secs(2);
/// What a power failure of all machines may add.
const MAX_ADDED_WHILE_OFF: Duration = Duration::from_secs(2);
/// The part of all rests that last for hours instead of minutes.
const RESTS_FOR_HOURS: f64 = 0.04;

/// Draws for how long the clients are paused in the middle of the storm.
pub(crate) fn rest(world: &mut World) -> Duration {
    let minutes = if world.rng.random_bool(RESTS_FOR_HOURS) { (60, 180) } else { (1, 20) };
    world.count(Feature::Rest.evidence());
    world.ms(minutes.0 * 60_000, minutes.1 * 60_000)
}

/// Whether an alarm waits until a rest is over. Faults that have begun end on time.
pub(crate) fn waits(alarm: Alarm) -> bool {
    !matches!(alarm, Alarm::Over(_))
}

impl Simulation {
    /// Lets a key age in each partition, across an idle stretch and changes of leaders.
    pub(crate) fn age_keys(&mut self) -> Result<(), Failure> {
        let asked = self.world.now;
        let put = |key| Operation::Put { key, value: Vec::new(), ttl_ms: Some(LIFE_MS) };
        self.ask_each(|key| Ask::Write(put(key)))?;
        let written = self.world.now;
        let idle = self.world.ms(8_000, 12_000);
        self.run_for(idle)?;
        let (nodes, paused) = (self.world.up(), self.world.now);
        if let Some(node) = nodes.choose(&mut self.world.rng) {
            self.world.pause(*node, PAUSE);
        }
        self.run_for(PAUSE)?;
        // In a pair, no other node takes over: a partition has no leader until both have linked and voted again.
        while nodes.len() == 2 && !all_know_leaders(&mut self.world) && self.world.now < paused + CONVERGED {
            self.run_for(Duration::from_millis(50))?;
        }
        let without_leader = self.world.now.since(paused);
        self.settle(CONVERGED)?;
        let added = without_leader + MAX_ADDED_BY_FAILOVERS + self.switch_off()?;
        let least = by_clock(self.world.now.since(written), -MAX_GAIN_PPM).saturating_sub(added);
        let answers = self.ask_each(|key| Ask::Read(Query::Get { key }))?;
        let most = by_clock(self.world.now.since(asked), MAX_GAIN_PPM);
        for (partition, done) in answers.into_iter().enumerate() {
            let left = match &done {
                Done::Answer(QueryResult::Entry(Some(entry))) => entry.ttl_ms,
                _ => None,
            };
            let age = left.map(|left| Duration::from_millis(LIFE_MS.saturating_sub(left)));
            if age.is_none_or(|age| age < least || age > most) {
                let what =
                    format!("partition {partition}: aged {age:?}, not {least:?} to {most:?}: {done:?}");
                return Err(Violation::new("keys age with real time", what).into());
            }
        }
        self.ask_each(|key| Ask::Write(Operation::Delete { key })).map(drop)
    }

    /// If all machines have disks, they are off for minutes, and one may return with a wrong clock. Returns what that may
    /// add to a time to live.
    fn switch_off(&mut self) -> Result<Duration, Failure> {
        let (nodes, world) = (self.world.up(), &mut self.world);
        if !world.upgrade.first_level().has_calendar() || !world.machines.values().all(Machine::is_durable) {
            return Ok(Duration::ZERO);
        }
        world.count("times off");
        let off = world.ms(10_000, 600_000);
        let wrong_ms = [0, 1, -1][world.rng.random_range(0..3)] * world.rng.random_range(1..100_000_000);
        world.wrong_clock = nodes.choose(&mut world.rng).map(|node| (*node, wrong_ms));
        for node in nodes {
            world.crash(node, true);
            world.restart_in(node, off);
        }
        self.run_for(off + Duration::from_secs(3))?;
        self.settle(CONVERGED)?;
        self.world.wrong_clock = None;
        // A clock that is behind may keep the time from counting.
        Ok(if wrong_ms < 0 { Duration::from_millis(LIFE_MS) } else { MAX_ADDED_WHILE_OFF })
    }

    /// Asks each partition about a key of it, and waits for all results.
    fn ask_each(&mut self, ask: impl Fn(Vec<u8>) -> Ask) -> Result<Vec<Done>, Failure> {
        let partitions = (0..self.world.setting.partitions).map(PartitionId);
        let asks =
            partitions.map(|partition| (partition, ask(self.world.key_in(partition, "aging")))).collect();
        self.ask_and_wait(asks)
    }

    /// Sends all these at once, and runs until each has its result.
    pub(crate) fn ask_and_wait(&mut self, asks: Vec<(PartitionId, Ask)>) -> Result<Vec<Done>, Failure> {
        let begin = |(partition, ask)| self.calls.begin_in(self.world.span_with(partition), ask, None);
        let calls: Vec<_> = asks.into_iter().map(begin).collect();
        self.wait_for(&calls)
    }

    /// Runs until each of these calls, which have just begun, has its result.
    pub(crate) fn wait_for(&mut self, calls: &[u64]) -> Result<Vec<Done>, Failure> {
        self.asked.extend(calls.iter().map(|call| (*call, None)));
        while calls.iter().any(|call| matches!(self.asked.get(call), Some(None))) {
            self.run_for(Duration::from_millis(2))?;
        }
        Ok(calls.iter().filter_map(|call| self.asked.remove(call).flatten()).collect())
    }
}

/// Whether each running replica knows a leader of its partition.
fn all_know_leaders(world: &mut World) -> bool {
    let partitions = world.ids();
    world.machines.values_mut().filter_map(|machine| machine.protocol.as_mut()?.serving()).all(|swarm| {
        partitions.iter().all(|id| swarm.driver().group(*id).is_none_or(|group| group.leader.is_some()))
    })
}

/// What a clock that gains this much shows of a duration.
fn by_clock(duration: Duration, gain_ppm: i64) -> Duration {
    duration * u32::try_from(1_000_000 + gain_ppm).unwrap_or(0) / 1_000_000
}
