//! Clients of the real engine move money between a few accounts, and are cancelled at any await.
//!
//! **Properties.** Each committed transaction sees the whole sum, and happens once. Every call ends soon after its
//! deadline. Without faults, none fails however many contend, and a cancelled one leaves no lock or lease behind.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{Either, select};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::checks::invariants::Violation;
use crate::run::{Failure, Simulation};
use crate::world::library::Seen;
use crate::world::network::LinkConditions;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::{Attempt, Client, Error, TransactionError};
use roundtable_net::future::{ALL_AT_ONCE, Boxed, boxed, try_join_all};

const ACCOUNTS: [&str; 3] = ["bank/a", "bank/b", "bank/c"];
/// What a call may take beyond its deadline, to release its keys.
const CLEANUP: Duration = Duration::from_secs(2);
/// A transaction after a cancelled one takes at most this long: less than a lease, or a lock that is left behind.
const AFTER_CANCEL: Duration = Duration::from_millis(300);
/// More polls than most transactions need.
const MAX_POLLS: u32 = 24;

/// One client, which counts its transfers in a key of its own.
struct Teller {
    client: Client,
    rng: StdRng,
    counter: String,
    /// The least and the most that it can have counted.
    counted: (i64, i64),
}

async fn number(attempt: &Attempt, key: &str) -> Result<i64, TransactionError> {
    let Some(value) = attempt.get(key).await? else { return Ok(0) };
    Ok(String::from_utf8_lossy(&value).parse().map_err(|_| Error::NotAnInteger)?)
}

/// Returns the sum of the accounts, and the new count.
async fn move_money(attempt: Attempt, from: usize, counter: String) -> Result<(i64, i64), TransactionError> {
    let mut sum = 0;
    for (step, amount) in [-5, 5, 0].into_iter().enumerate() {
        let account = ACCOUNTS[(from + step) % ACCOUNTS.len()];
        let balance = number(&attempt, account).await?;
        sum += balance;
        if amount != 0 {
            attempt.put(account, (balance + amount).to_string());
        }
    }
    let count = number(&attempt, &counter).await? + 1;
    attempt.put(counter, count.to_string());
    Ok((sum, count))
}

/// Drops a future after so many polls.
fn cancelled_after<T: 'static>(mut polls: u32, mut work: Boxed<'_, T>) -> Boxed<'_, Option<T>> {
    boxed(poll_fn(move |context| {
        polls -= 1;
        match work.poll_unpin(context) {
            Poll::Pending if polls == 0 => Poll::Ready(None),
            poll => poll.map(Some),
        }
    }))
}

/// A rest of the whole world doesn't count.
async fn sleep_while_running(duration: Duration) {
    for _ in 0..10 {
        sleep(duration / 10).await;
    }
}

impl Teller {
    fn new(rpc: &SimulatedRpc, rng: &mut StdRng) -> Self {
        let counter = format!("bank/{}", rng.random::<u64>());
        Self { client: rpc.client(rng).0, rng: StdRng::from_rng(rng), counter, counted: (0, 0) }
    }

    /// Returns the outcome, unless it was cancelled.
    async fn transfer(
        &mut self,
        polls: u32,
        limit: Duration,
    ) -> Result<Option<Result<(), TransactionError>>, Violation> {
        let (from, counter) = (self.rng.random_range(0..ACCOUNTS.len()), self.counter.clone());
        let work = boxed(self.client.transact(move |attempt| move_money(attempt, from, counter.clone())));
        let Either::Left((outcome, _)) =
            select(cancelled_after(polls, work), boxed(sleep_while_running(limit))).await
        else {
            return Err(Violation::new(
                "every wait has a bound",
                format!("a transaction took over {limit:?}"),
            ));
        };
        let (least, most) = self.counted;
        match outcome {
            Some(Ok((0, count))) if least < count && count <= most + 1 => self.counted = (count, count),
            Some(Ok((sum, count))) => {
                let what =
                    format!("the sum is {sum}, and the count {count} after {least} to {most} transfers");
                return Err(Violation::new("a transaction happens whole and once", what));
            }
            None | Some(Err(TransactionError::Store(Error::Unknown))) => self.counted.1 += 1,
            Some(Err(_)) => {}
        }
        Ok(outcome.map(|outcome| outcome.map(drop)))
    }

    /// Returns how many transfers it has committed.
    async fn work(mut self, is_stormy: bool, closing: CancellationToken) -> Seen {
        let mut committed = 0;
        while !closing.is_cancelled() {
            let polls =
                if self.rng.random_bool(0.3) { self.rng.random_range(1..=MAX_POLLS) } else { u32::MAX };
            match self.transfer(polls, self.client.internal().deadline() + CLEANUP).await? {
                Some(Ok(())) => committed += 1,
                Some(Err(error)) if !is_stormy => {
                    return Err(Violation::new("nothing starves", error.to_string()));
                }
                _ => {}
            }
            if is_stormy {
                sleep(Duration::from_millis(self.rng.random_range(10..200))).await;
            }
        }
        Ok(committed)
    }
}

fn tellers(
    count: usize,
    is_stormy: bool,
    rpc: &SimulatedRpc,
    mut rng: StdRng,
    closing: &CancellationToken,
) -> Boxed<'static, Seen> {
    let all = try_join_all(
        ALL_AT_ONCE,
        (0..count).map(|_| Teller::new(rpc, &mut rng).work(is_stormy, closing.clone())),
    );
    boxed(async { Ok(all.await?.into_iter().sum()) })
}

pub(crate) async fn transfer_in_storm(rpc: SimulatedRpc, rng: StdRng, closing: CancellationToken) -> Seen {
    tellers(3, true, &rpc, rng, &closing).await
}

impl Simulation {
    /// Eight clients contend without a pause while the swarm grows. Then one is cancelled at each await in turn.
    pub(crate) fn contention(&mut self) -> Result<(), Failure> {
        self.create_small()?;
        self.start_application("contention: transfers", |rpc, rng, closing| {
            tellers(8, false, &rpc, rng, &closing)
        });
        self.run_for(Duration::from_millis(500))?;
        self.world.grow();
        self.end_growth()?;
        self.run_for(Duration::from_millis(500))?;
        self.end_applications()?;

        self.world.network.conditions = LinkConditions::fair();
        self.run_for(Duration::from_secs(10))?;
        let rpc = self.library.rpc();
        let [mut hasty, mut next] = [(); 2].map(|()| Teller::new(&rpc, &mut self.world.rng));
        let cancel_each = async move {
            for polls in 1..=MAX_POLLS {
                // A conflict at its first key makes it take leases.
                hasty.client.internal().note_contended(hasty.counter.as_bytes());
                hasty.transfer(polls, AFTER_CANCEL).await?;
                if let Some(Err(error)) = next.transfer(u32::MAX, AFTER_CANCEL).await? {
                    return Err(Violation::new("nothing starves", error.to_string()));
                }
            }
            Ok(0)
        };
        self.run_task(boxed(cancel_each)).map(drop)
    }
}

#[test]
#[ignore = "slow"]
fn a_cancelled_transaction_holds_up_no_other() {
    use roundtable_core::mutation::{Mutation, finds_in_seeds};
    finds_in_seeds(Mutation::CancelKeepsLeases, roundtable_core::seeds::seeds(1), |seed| {
        let result = Simulation::new(crate::Scenario::of(seed), &crate::Options::default()).contention();
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    });
}
