//! Forced recoveries, growths, new nodes and returning ones in any order, in a swarm of their own.
//!
//! **Property.** The recovered generation wins, whatever was split meanwhile on either side: every write that it has
//! acknowledged stays, and every lock that it has granted stays taken.

use std::time::Duration;

use rand::RngExt;
use rand::seq::SliceRandom;

use crate::checks::invariants::{Violation, replicas_agree};
use crate::run::{CONVERGED, Failure, Simulation};
use crate::workloads::calls::{Ask, Done};
use roundtable_core::id::{NodeId, SessionId};
use roundtable_state_machine::{Claim, LockMode, Operation, Query, QueryResult, Reply};
use roundtable_wire::Member as _;

const PARTITIONS: u32 = 2;
/// The number of keys, and of locks.
const NAMES: usize = 32;
/// Longer than the run.
const LEASE_MS: u64 = 3_600_000;
/// Longer than returning nodes need to link with all others.
const LINKED: Duration = Duration::from_secs(5);
/// No swarm grows beyond this depth.
const MAX_DEPTH: u8 = 3;

/// What happens before and after a recovery, in any order.
#[derive(Debug, Clone, Copy)]
enum Step {
    Grow,
    Join,
    /// Clients read all keys, and write them.
    Use,
    /// A node is off for so long that it is replaced.
    Lose(NodeId),
    /// A node starts again, while the next steps go on.
    Return(NodeId),
    /// Any node crashes, and starts again.
    Restart,
}

/// What clients know. Each write has a higher value than all before it.
#[derive(Debug, Default)]
struct Written {
    last: u8,
    /// For each key, the last value that was acknowledged.
    acknowledged: [u8; NAMES],
}

impl Simulation {
    pub(crate) fn recoveries(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = PARTITIONS;
        for _ in 0..self.world.rng.random_range(3..=5) {
            self.world.start(true, false);
        }
        self.settle(CONVERGED)?;
        let mut written = Written::default();
        self.put_all(&mut written)?;
        self.recovery("first lock", &mut written)?;
        if self.world.growth().depth() < MAX_DEPTH && self.world.rng.random() {
            self.recovery("second lock", &mut written)?;
        }
        Ok(())
    }

    fn recovery(&mut self, lock: &str, written: &mut Written) -> Result<(), Failure> {
        let survivor = self.any_node();
        let before =
            self.shuffled(vec![Step::Lose(survivor)], &[Step::Grow, Step::Join, Step::Join, Step::Use]);
        before.into_iter().chain([Step::Grow]).try_for_each(|step| self.take(step, written))?;
        let others = self.world.up();
        for node in &others {
            self.world.crash(*node, true);
        }

        self.recover_alone(survivor)?;
        self.skip_lock_delay()?;
        self.put_all(written)?;
        // Nothing may refuse these writes.
        written.acknowledged.fill(written.last);
        self.lock_all(lock, |reply| matches!(reply, Reply::Granted { .. }))?;
        let returns = others.into_iter().map(Step::Return).collect();
        let after = self.shuffled(returns, &[Step::Grow, Step::Join, Step::Use, Step::Restart]);
        after.into_iter().chain([Step::Use]).try_for_each(|step| self.take(step, written))?;

        self.end_growth()?;
        self.settle(CONVERGED)?;
        self.world.count("recoveries across a growth");
        self.read_all(written, false)?;
        self.lock_all(lock, |reply| matches!(reply, Reply::NotAcquired { .. }))?;
        Ok(replicas_agree::check(&mut self.world)?)
    }

    /// These steps and some of the optional ones, in any order.
    fn shuffled(&mut self, mut steps: Vec<Step>, optional: &[Step]) -> Vec<Step> {
        steps.extend(optional.iter().filter(|_| self.world.rng.random()));
        steps.shuffle(&mut self.world.rng);
        steps
    }

    fn take(&mut self, step: Step, written: &mut Written) -> Result<(), Failure> {
        match step {
            Step::Grow => {
                let node = self.any_node();
                let swarm = self.world.swarm_of(node);
                self.world.with(node, |protocol, now| {
                    drop(protocol.grow(swarm, MAX_DEPTH.min(protocol.growth().depth() + 1), now));
                });
            }
            Step::Join => {
                self.world.start(true, true);
            }
            Step::Use => {
                // Until it has met the recovered generation, an old majority serves.
                self.run_for(LINKED)?;
                // Clients that know of the growth must not be served by the old children.
                self.world.learn_splits();
                self.read_all(written, true)?;
                return self.put_all(written);
            }
            Step::Lose(node) => {
                self.world.crash(node, true);
                self.run_for(self.world.setting.replace_after)?;
            }
            Step::Return(node) => {
                let after = self.world.ms(0, 2_000);
                self.world.restart_in(node, after);
                if self.world.rng.random_bool(0.7) {
                    self.hold_splits();
                }
                if self.world.rng.random_bool(0.7) {
                    return Ok(());
                }
            }
            Step::Restart => {
                let (node, after) = (self.any_node(), self.world.ms(20, 3_000));
                self.world.crash(node, true);
                self.world.restart_in(node, after);
            }
        }
        self.run_for(LINKED)
    }

    /// Delays every split by some seconds, as much data would: a split waits for a restore.
    fn hold_splits(&mut self) {
        for partition in self.world.known_ids() {
            let import = Ask::Write(Operation::Import { backup: 1, number: 1, items: Vec::new() });
            let call = self.calls.begin_in(self.world.span_with(partition), import, None);
            self.asked.insert(call, None);
        }
    }

    /// Starts a node, and recovers every partition that it knows of. Clients know no more than it does.
    fn recover_alone(&mut self, node: NodeId) -> Result<(), Failure> {
        self.world.restart_in(node, Duration::ZERO);
        self.run_for(LINKED)?;
        self.recover()?;
        self.calls.replace_clients();
        self.world.split.clear();
        // The node may have a split in its log, which it applies only now. Requests from before that would be refused.
        self.end_growth()
    }

    fn put_all(&mut self, written: &mut Written) -> Result<(), Failure> {
        written.last += 1;
        let value = written.last;
        let put = |key, _| Ask::Write(Operation::Put { key, value: vec![value], ttl_ms: None });
        self.expect_of_all("key", put, |number, done| {
            if matches!(done, Done::Reply(Reply::Written { .. })) {
                written.acknowledged[number] = value;
            }
            true
        })
    }

    fn read_all(&mut self, written: &Written, may_fail: bool) -> Result<(), Failure> {
        self.expect_of_all(
            "key",
            |key, _| Ask::Read(Query::Get { key }),
            |number, done| match done {
                Done::Answer(QueryResult::Entry(Some(entry))) => {
                    entry.value[0] >= written.acknowledged[number]
                }
                done => may_fail && matches!(done, Done::Failed),
            },
        )
    }

    fn lock_all(&mut self, prefix: &str, is_right: impl Fn(&Reply) -> bool) -> Result<(), Failure> {
        let session = SessionId(self.world.rng.random());
        let acquire = |name, number| {
            let (claim, mode, note) = (Claim { session, number }, LockMode::Exclusive, Vec::new());
            Ask::Write(Operation::Acquire { name, claim, mode, lease_ms: LEASE_MS, wait: false, note })
        };
        self.expect_of_all(prefix, acquire, |_, done| matches!(done, Done::Reply(reply) if is_right(reply)))
    }

    /// Sends one request for each name and its number, and checks the results.
    fn expect_of_all(
        &mut self,
        prefix: &str,
        ask: impl Fn(Vec<u8>, u64) -> Ask,
        mut is_right: impl FnMut(usize, &Done) -> bool,
    ) -> Result<(), Failure> {
        let asks = (0..NAMES as u64).map(|number| {
            let name = format!("{prefix} {number}").into_bytes();
            (self.world.partition_of(&name), ask(name, number))
        });
        let results = self.ask_all(asks.collect())?;
        let Some((name, done)) = results.iter().enumerate().find(|(number, done)| !is_right(*number, done))
        else {
            return Ok(());
        };
        let what = format!("{prefix} {name}: {done:?}\n{}", self.world.groups());
        Err(Violation::new("the recovered generation wins", what).into())
    }
}
