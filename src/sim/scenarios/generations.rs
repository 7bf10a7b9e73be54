//! Recoveries, restores and restarts in memory, in any order, while the holders of locks live on.
//!
//! **Properties.** Versions and tokens rise across all three, and stay exact in JavaScript. No earlier grant writes again.
//! Except after a restart in memory, no lock is granted while an earlier holder trusts its lease.

use std::io::Cursor;
use std::time::Duration;

use rand::RngExt as _;

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::{Feature, Options, Scenario};
use roundtable_client::backup::{RestoreMode, TimeOff};
use roundtable_client::internal::{ClaimTerms, claim_of};
use roundtable_client::{Client, DEFAULT_LEASE, Error};
use roundtable_core::id::FencingToken;
use roundtable_core::time::Timestamp;
use roundtable_net::future::{ALL_AT_ONCE, boxed, try_join_all};
use roundtable_state_machine::LockMode;

const PARTITIONS: u32 = 4;
/// The locks that a copy or a backup knows of, and those that it has missed.
const KNOWN: [&str; 1] = ["ledger"];
const ALL: [&str; 4] = ["ledger", "report", "plan", "mail"];
/// Longer than a recovery and the shortest lock delay together.
const LEASE: Duration = DEFAULT_LEASE.saturating_mul(4);
/// Longer than all replicas need to store a write.
const STORED: Duration = Duration::from_secs(1);

/// The leases of the first holder, and of the last. Those in between have [`LEASE`], and only one of these tells so.
type Leases = [Duration; 2];
const KNOWN_BEFORE: Leases = [LEASE, DEFAULT_LEASE];
const ASKED_AFTER: Leases = [DEFAULT_LEASE, LEASE];

/// A break in the history of a swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Break {
    Recovery,
    Restore,
    RestartInMemory,
}

#[derive(Debug, Clone)]
struct Holder {
    name: &'static str,
    token: FencingToken,
    /// The end of its lease, unless it has released the lock.
    trusts_until: Timestamp,
}

/// What clients have from earlier generations.
#[derive(Debug, Clone, Default)]
struct Earlier {
    highest: u64,
    holders: Vec<Holder>,
}

fn failed(error: impl std::fmt::Debug) -> Violation {
    Violation::new("a new generation serves", format!("{error:?}"))
}

impl Earlier {
    fn check_number(&self, number: u64) -> Result<u64, Violation> {
        if (self.highest + 1..1 << f64::MANTISSA_DIGITS).contains(&number) {
            return Ok(number);
        }
        Err(Violation::new("versions and tokens never go back", format!("{number} after {}", self.highest)))
    }

    /// Checks that keys are served, and that no earlier grant writes. Returns the version of a write.
    async fn check_keys(&self, client: &Client) -> Result<u64, Violation> {
        for holder in &self.holders {
            match client.holding(holder.name, holder.token).put("late", "write").await {
                Err(Error::NotHeld) => {}
                other => {
                    return Err(Violation::new("earlier grants are void", format!("{holder:?}: {other:?}")));
                }
            }
        }
        self.check_number(client.put("key", "value").await.map_err(failed)?.0)
    }

    /// Waits for a lock. Its holder never renews it.
    async fn take(
        &self,
        client: &Client,
        name: &'static str,
        owner: u64,
        lease: Duration,
    ) -> Result<Holder, Violation> {
        let claim = claim_of(name.as_bytes(), &owner.to_le_bytes());
        let (mode, wait, note) = (LockMode::Exclusive, 2 * LEASE, Vec::new());
        let terms = ClaimTerms { name: name.into(), claim, mode, lease, wait, note, is_own: false };
        let token =
            client.internal().claim(terms).await.map_err(failed)?.ok_or_else(|| failed("never granted"))?;
        let now = client.internal().now();
        if let Some(holder) = self.holders.iter().find(|it| it.name == name && now < it.trusts_until) {
            return Err(Violation::new(
                "a lock has one holder",
                format!("granted at {now:?} beside {holder:?}"),
            ));
        }
        self.check_number(token.0)?;
        client.internal().renew_claim(name.as_bytes(), claim).await.map_err(failed)?;
        Ok(Holder { name, token, trusts_until: now + lease })
    }
}

impl Simulation {
    pub(crate) fn generations(&mut self) -> Result<(), Failure> {
        let all = [Break::Recovery, Break::Restore, Break::RestartInMemory];
        let breaks = [(); 3].map(|()| all[self.world.rng.random_range(0..all.len())]);
        let leases = if self.world.rng.random() { KNOWN_BEFORE } else { ASKED_AFTER };
        self.go_through(&breaks, leases)
    }

    fn go_through(&mut self, breaks: &[Break], [mut first_lease, last_lease]: Leases) -> Result<(), Failure> {
        let (mut earlier, mut is_durable) = (Earlier::default(), self.world.rng.random());
        self.found(is_durable)?;
        for event in breaks {
            // Ann's lock is in the copy or the backup. Bob takes it after her, and others.
            let ann = self.world.rng.random();
            let mut holders =
                self.take_all(&earlier, &KNOWN, ann, std::mem::replace(&mut first_lease, LEASE))?.holders;
            self.run_for(STORED)?;
            let (survivor, mut backup) = (self.world.up()[0], Vec::new());
            match event {
                Break::Recovery => self.cut_off(survivor, is_durable)?,
                Break::Restore => backup = self.with_client(back_up)?,
                Break::RestartInMemory => {}
            }
            self.with_client(move |client| release(client, ann))?;
            stop_trusting(&mut holders);
            let bob = self.world.rng.random();
            let taken = self.take_all(&earlier, &ALL, bob, LEASE)?;
            earlier.highest = taken.highest;
            earlier.holders.extend(holders.into_iter().chain(taken.holders));
            if *event == Break::Recovery {
                self.world
                    .up()
                    .into_iter()
                    .filter(|node| *node != survivor)
                    .for_each(|node| self.world.crash(node, true));
                self.world.heal();
                self.recover()?;
            } else {
                is_durable = *event == Break::Restore && self.world.rng.random();
                self.begin_anew(is_durable)?;
            }
            match event {
                Break::Recovery => {}
                Break::Restore => self.with_client(|client| restore(client, backup))?,
                // A new swarm doesn't wait, so only their tokens protect from these.
                Break::RestartInMemory => stop_trusting(&mut earlier.holders),
            }
            self.world.count("generations begun");
        }
        let last = self.world.rng.random();
        self.take_all(&earlier, &ALL, last, last_lease).map(drop)
    }

    fn found(&mut self, is_durable: bool) -> Result<(), Failure> {
        // The checks compare the clocks of clients and leaders.
        (self.world.setting.partitions, self.world.setting.gain_ppm) = (PARTITIONS, 0);
        self.world.start(is_durable, false);
        self.settle(CONVERGED)
    }

    /// Replaces the swarm by a new one. Time goes on.
    fn begin_anew(&mut self, is_durable: bool) -> Result<(), Failure> {
        let scenario = Scenario::of(self.world.rng.random()).without(&Feature::ALL);
        let lost = std::mem::replace(self, Self::new(scenario, &Options::default()));
        self.run_for(lost.world.now.since(Timestamp::ZERO))?;
        self.world.counts = lost.world.counts;
        self.found(is_durable)
    }

    /// Lets two nodes join the only one, and go on without it.
    fn cut_off(&mut self, survivor: roundtable_core::id::NodeId, is_durable: bool) -> Result<(), Failure> {
        let others = [(); 2].map(|()| self.world.start(is_durable, true));
        self.settle(CONVERGED)?;
        for other in others {
            self.world.block(survivor, other);
            self.world.block(other, survivor);
        }
        self.run_for(3 * STORED)
    }

    /// Checks the keys and takes these locks. Returns what is new.
    fn take_all(
        &mut self,
        earlier: &Earlier,
        names: &'static [&'static str],
        owner: u64,
        lease: Duration,
    ) -> Result<Earlier, Failure> {
        let earlier = earlier.clone();
        self.with_client(move |client| async move {
            earlier.check_keys(&client).await?;
            let takes: Vec<_> = names.iter().map(|name| earlier.take(&client, name, owner, lease)).collect();
            let holders = try_join_all(ALL_AT_ONCE, takes).await?;
            let version = earlier.check_keys(&client).await?;
            Ok(Earlier {
                highest: holders.iter().map(|holder| holder.token.0).fold(version, u64::max),
                holders,
            })
        })
    }

    pub(super) fn with_client<T: Send + 'static, F>(
        &mut self,
        work: impl FnOnce(Client) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Violation>> + Send + 'static,
    {
        let client = self.library.client(&mut self.world);
        self.run_task(boxed(work(client)))
    }
}

fn stop_trusting(holders: &mut [Holder]) {
    for holder in holders {
        holder.trusts_until = Timestamp::ZERO;
    }
}

async fn release(client: Client, owner: u64) -> Result<(), Violation> {
    for name in KNOWN {
        client
            .internal()
            .release_claim(name.into(), claim_of(name.as_bytes(), &owner.to_le_bytes()))
            .await
            .map_err(failed)?;
    }
    Ok(())
}

pub(super) async fn back_up(client: Client) -> Result<Vec<u8>, Violation> {
    let mut file = Vec::new();
    client.backup(&mut file, |_| {}).await.map_err(failed)?;
    Ok(file)
}

pub(super) async fn restore(client: Client, file: Vec<u8>) -> Result<(), Violation> {
    // Simulated nodes have no tickets to compare with the original's. A run must not depend on the wall clock either.
    client
        .internal()
        .restore_as(&mut Cursor::new(file), RestoreMode::Checked, TimeOff::Ignored, |_| {})
        .await
        .map(drop)
        .map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::mutation::{Mutation, finds};
    use roundtable_core::seeds::seeds;

    fn holds(breaks: &[Break], leases: Leases) {
        for seed in seeds(1) {
            let mut run = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
            assert_eq!(run.go_through(breaks, leases), Ok(()), "{breaks:?} (ROUNDTABLE_SEED={seed})");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn holders_outlive_a_recovery_and_a_restore() {
        for event in [Break::Recovery, Break::Restore] {
            finds(Mutation::GrantsOutliveGeneration, || holds(&[event], KNOWN_BEFORE));
            finds(Mutation::LongLeaseForgotten, || holds(&[event], KNOWN_BEFORE));
            finds(Mutation::OwnLeaseIgnored, || holds(&[event], ASKED_AFTER));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn numbers_rise_through_any_order_of_breaks() {
        finds(Mutation::MemoryCountsAnew, || holds(&[Break::RestartInMemory], KNOWN_BEFORE));
        holds(
            &[
                Break::RestartInMemory,
                Break::Restore,
                Break::Recovery,
                Break::Restore,
                Break::RestartInMemory,
            ],
            ASKED_AFTER,
        );
    }

    #[test]
    #[ignore = "slow"]
    fn the_wait_for_a_long_lease_and_its_end_pass_to_new_leaders() {
        let mut run = Simulation::new(Scenario::of(0).without(&Feature::ALL), &Options::default());
        let granted = |run: &mut Simulation, lease| {
            let count = async move |client: Client| {
                let mut count = 0;
                for name in ALL {
                    if let Ok(guard) = client.lock(name).lease(lease).try_acquire().await {
                        count += usize::from(guard.release().await.is_ok());
                    }
                }
                Ok((count, client.internal().lock_delay().await.unwrap() > Duration::ZERO))
            };
            run.with_client(count).unwrap()
        };
        let add_node = |run: &mut Simulation| {
            run.world.start(true, true);
            run.await_owners(CONVERGED).unwrap();
        };
        let (hour, free) = (Duration::from_secs(3600), (ALL.len(), false));
        run.found(false).unwrap();
        assert_eq!(granted(&mut run, hour), free, "a new swarm doesn't wait");
        let backup = run.with_client(back_up).unwrap();
        run.begin_anew(true).unwrap();
        run.with_client(|client| restore(client, backup)).unwrap();
        // Longer than a session lasts without use.
        run.run_for(hour / 3).unwrap();
        add_node(&mut run);
        assert_eq!([hour / 4, hour].map(|lease| granted(&mut run, lease)), [free, (0, true)]);
        run.skip_lock_delay().unwrap();
        add_node(&mut run);
        assert_eq!(granted(&mut run, hour), free);
    }
}
