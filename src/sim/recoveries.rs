//! A forced recovery of a node that missed some growths, and the return of the other nodes, in a swarm of their own.
//!
//! **Property.** The recovered generation wins, whatever was split meanwhile on either side: every write that it has
//! acknowledged stays, and every lock that it has granted stays taken.

use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;

use super::calls::{Ask, Done};
use super::disaster::UNATTENDED;
use super::invariants::{Violation, replicas_agree};
use super::run::{CONVERGED, Failure, Simulation};
use crate::id::{NodeId, SessionId};
use crate::state_machine::{Answer, Claim, LockMode, Operation, Origin, Query, Reply};
use crate::wire::Member as _;

const PARTITIONS: u32 = 2;
/// The number of keys, and of locks.
const NAMES: u64 = 32;
/// Longer than the run.
const LEASE_MS: u64 = 3_600_000;
/// Longer than returning nodes need to link with all others.
const LINKED: Duration = Duration::from_secs(5);

impl Simulation {
    pub(super) fn recoveries(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = PARTITIONS;
        for _ in 0..self.world.rng.random_range(3..=5) {
            self.world.start(true, false);
        }
        self.settle(CONVERGED)?;
        self.put_all(b"first")?;
        let survivor = self.world.up()[0];
        self.world.crash(survivor, true);
        for _ in 0..self.world.rng.random_range(0..=2) {
            self.world.start(true, true);
        }
        self.run_for(self.world.setting.replace_after + LINKED)?;
        let mut others = self.world.up();
        for _ in 0..self.world.rng.random_range(1..=2) {
            self.double(others[0])?;
        }
        for node in &others {
            self.world.crash(*node, true);
        }

        self.recover_alone(survivor)?;
        self.put_all(b"recovered")?;
        self.lock_all(|reply| matches!(reply, Reply::Granted { .. }))?;
        if self.world.rng.random_bool(0.3) {
            self.double(survivor)?;
        }

        others.shuffle(&mut self.world.rng);
        let is_held = self.world.growth().target() == 0 && self.world.rng.random_bool(0.7);
        for node in others {
            let after = self.world.ms(0, 2_000);
            self.world.restart_in(node, after);
            if is_held {
                self.hold_splits();
            }
            if self.world.rng.random_bool(0.3) {
                self.run_for(LINKED)?;
            }
        }
        self.run_for(LINKED)?;
        let get = |key, _| Ask::Read(Query::Get { key });
        let has_stayed =
            |done: &Done| matches!(done, Done::Answer(Answer::Entry(Some(it))) if it.value == b"recovered");
        // Clients that know of the growth must not be served by the old children.
        self.world.learn_splits();
        self.expect_of_all(get, |done| has_stayed(done) || matches!(done, Done::Failed))?;
        self.end_growth()?;
        self.settle(CONVERGED)?;
        self.world.count("recoveries across a growth");
        self.expect_of_all(get, has_stayed)?;
        self.lock_all(|reply| matches!(reply, Reply::NotAcquired { .. }))?;
        Ok(replicas_agree::check(&mut self.world)?)
    }

    /// Begins a growth. It may still be under way afterwards.
    fn double(&mut self, node: NodeId) -> Result<(), Failure> {
        let swarm = self.world.swarm_of(node);
        self.world.with(node, |core, now| drop(core.grow(swarm, core.growth().depth() + 1, now)));
        self.run_for(LINKED)
    }

    /// Delays every split by some seconds, as much data would: a split waits for a restore.
    fn hold_splits(&mut self) {
        for partition in self.world.known_ids() {
            let origin =
                Origin { session: SessionId(self.world.rng.random()), sequence: 0, settled_below: 0 };
            let import = Ask::Write(Operation::Import { backup: 1, number: 1, items: Vec::new() }, origin);
            let call = self.calls.begin(&mut self.world, partition, import, None);
            self.asked.insert(call, None);
        }
    }

    /// Starts a node, and recovers every partition on it. It knows of no growth.
    fn recover_alone(&mut self, node: NodeId) -> Result<(), Failure> {
        self.world.restart_in(node, Duration::ZERO);
        self.run_for(UNATTENDED)?;
        for partition in self.world.known_ids() {
            super::disaster::recover(&mut self.world, partition);
        }
        self.run_for(LINKED)
    }

    fn put_all(&mut self, value: &[u8]) -> Result<(), Failure> {
        let put =
            |key, origin| Ask::Write(Operation::Put { key, value: value.to_vec(), ttl_ms: None }, origin);
        self.expect_of_all(put, |done| matches!(done, Done::Reply(Reply::Written { .. })))
    }

    fn lock_all(&mut self, is_right: impl Fn(&Reply) -> bool) -> Result<(), Failure> {
        let acquire = |name, origin: Origin| {
            let claim = Claim { session: origin.session, number: origin.sequence };
            let (mode, note) = (LockMode::Exclusive, Vec::new());
            Ask::Write(
                Operation::Acquire { name, claim, mode, lease_ms: LEASE_MS, wait: false, note },
                origin,
            )
        };
        self.expect_of_all(acquire, |done| matches!(done, Done::Reply(reply) if is_right(reply)))
    }

    /// Sends one request for each name, in a new session, and checks the results.
    fn expect_of_all(
        &mut self,
        ask: impl Fn(Vec<u8>, Origin) -> Ask,
        is_right: impl Fn(&Done) -> bool,
    ) -> Result<(), Failure> {
        let session = SessionId(self.world.rng.random());
        let asks = (0..NAMES).map(|sequence| {
            let name = format!("name {sequence}").into_bytes();
            (self.world.partition_of(&name), ask(name, Origin { session, sequence, settled_below: 0 }))
        });
        let results = self.ask_all(asks.collect())?;
        let Some((name, done)) = results.iter().enumerate().find(|(_, done)| !is_right(done)) else {
            return Ok(());
        };
        let what = format!("name {name}: {done:?}\n{}", self.world.groups());
        Err(Violation::new("the recovered generation wins", what).into())
    }
}
