//! A bank: clients move money between accounts of several partitions while nodes are killed and cut off. The total
//! never changes, no transfer is half there, and none that was acknowledged is lost.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use roundtable::client::{Client, Error, TransactionError};
use roundtable::net::Net;

use super::faults::{Fault, seeded};
use super::load::{Pace, Work};
use super::{Lab, rounds};

const ACCOUNTS: u32 = 20;
/// The balance of each account at the beginning.
const BALANCE: i64 = 100;
const NODES: usize = 3;

fn account(number: u32) -> String {
    format!("account/{number}")
}

/// Creates the accounts, unless another client has.
async fn open(client: &Client<Net>) {
    for number in 0..ACCOUNTS {
        let opened = client.compare_and_swap(account(number), None, BALANCE.to_string()).await;
        assert!(matches!(opened, Ok(_) | Err(Error::Conflict { .. })), "{opened:?}");
    }
}

/// Moves money until it is told to stop, and calls `moved` after each transfer. Looks at all accounts now and then.
pub(super) async fn work(
    client: &Client<Net>,
    name: u32,
    stopped: &AtomicBool,
    pace: &Pace,
    mut moved: impl FnMut(),
) {
    open(client).await;
    let mut rng = StdRng::seed_from_u64(u64::from(name));
    let own = format!("transfers/{name}");
    let (mut acknowledged, mut unknown) = (0_i64, 0_i64);
    while !stopped.load(Ordering::Relaxed) {
        let (from, to) = (rng.random_range(0..ACCOUNTS), rng.random_range(0..ACCOUNTS));
        let amount = rng.random_range(1..10);
        if from == to {
            assert_total(client).await;
            continue;
        }
        let transfer = client.transaction().increment(account(from), -amount).increment(account(to), amount);
        match transfer.increment(own.as_str(), 1).commit().await {
            Ok(_) => acknowledged += 1,
            Err(TransactionError::Store(Error::Unknown)) => unknown += 1,
            Err(error) => panic!("a transfer failed: {error}"),
        }
        moved();
        pace.pause().await;
    }
    assert_total(client).await;
    let done = client.increment(own, 0).await.expect("a number");
    assert!(
        (acknowledged..=acknowledged + unknown).contains(&done),
        "{done} of {acknowledged} and {unknown}"
    );
}

async fn assert_total(client: &Client<Net>) {
    let all = (0..ACCOUNTS).fold(client.transaction(), |reads, number| reads.get(account(number)));
    let all = match all.commit().await {
        Ok(all) => all,
        // The others are too busy to see all accounts at one moment.
        Err(TransactionError::Contended) => return,
        Err(error) => panic!("the accounts cannot be read: {error}"),
    };
    let balance = |number| -> i64 {
        let entry = all.entry(account(number)).expect("an account");
        std::str::from_utf8(&entry.value).expect("text").parse().expect("a number")
    };
    assert_eq!((0..ACCOUNTS).map(balance).sum::<i64>(), i64::from(ACCOUNTS) * BALANCE);
}

#[test]
#[ignore = "slow"]
fn transfers_are_whole_whatever_fails() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    let mut rng = seeded();
    lab.up_all_durable_with(0..NODES, &["--lan", "--open"]);
    lab.settled();
    let hosts = lab.client_hosts();
    let mut loads = hosts.map(|host| lab.load(host, &lab.addresses(), 4, Work::Bank));
    let mut go_on = || loads.iter_mut().for_each(|load| load.goes_on(20));
    for round in 0..rounds(3) {
        let node = rng.random_range(0..NODES);
        let lasts = Duration::from_millis(rng.random_range(200..3_000));
        match round % 4 {
            0 => lab.suffer_while(&Fault::Kill(node), |_| go_on()),
            1 => lab.suffer(&Fault::Cut(vec![node], lab.hosts_but(node)), lasts),
            2 => lab.suffer(&Fault::KillAll, Duration::ZERO),
            _ => lab.suffer(&Fault::random(&lab, &mut rng), lasts),
        };
        go_on();
        lab.settled();
    }
    loads.into_iter().for_each(super::load::Load::end);
}
