//! Redis clients move money between keys of different partitions, through all members of a swarm.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use futures::future::join_all;

use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{machine, on, start_settled};

const ACCOUNTS: u32 = 6;
const EACH: i64 = 100;
const TRANSFERS: u32 = 60;

fn account(number: u32) -> String {
    format!("account/{}", number % ACCOUNTS)
}

/// Reads two accounts and writes both, if nobody else has changed them. Returns whether it happened.
async fn transfer(bank: &mut Redis, from: &str, to: &str) -> bool {
    let ok = Some("+OK".to_owned());
    assert_eq!(bank.ask(&["WATCH", from, to]).await, ok);
    let mut left = Vec::new();
    for account in [from, to] {
        left.push(bank.ask(&["GET", account]).await.unwrap().parse::<i64>().unwrap());
    }
    assert_eq!(bank.ask(&["MULTI"]).await, ok);
    for (account, balance) in [(from, left[0] - 1), (to, left[1] + 1)] {
        assert_eq!(bank.ask(&["SET", account, &balance.to_string()]).await.as_deref(), Some("+QUEUED"));
    }
    match bank.ask(&["EXEC"]).await.unwrap().as_str() {
        "*2" => {
            assert_eq!([bank.line().await, bank.line().await], [ok.clone(), ok]);
            true
        }
        "*-1" => false,
        other => panic!("{other}"),
    }
}

/// The sum of all accounts at one moment.
async fn sum(bank: &mut Redis) -> i64 {
    bank.ask(&["MULTI"]).await;
    for number in 0..ACCOUNTS {
        bank.ask(&["GET", &account(number)]).await;
    }
    assert_eq!(bank.ask(&["EXEC"]).await, Some(format!("*{ACCOUNTS}")));
    let mut sum = 0;
    for _ in 0..ACCOUNTS {
        assert!(bank.line().await.unwrap().starts_with('$'));
        sum += bank.line().await.unwrap().parse::<i64>().unwrap();
    }
    sum
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn keys_of_a_transaction_are_counted_and_deleted_as_soon_as_it_is_answered() {
    let machine = machine();
    let nodes = start_settled(3, |_| on(&machine)).await;
    let server = serve(&nodes[0]).await;
    let mut client = Redis::connect(&server.address().to_string()).await;
    let keys: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    let mut all = vec!["MSET"];
    all.extend(keys.iter().flat_map(|key| [key.as_str(), "v"]));
    for _ in 0..20 {
        assert_eq!(client.ask(&all).await.as_deref(), Some("+OK"));
        assert_eq!(client.ask(&["DBSIZE"]).await.as_deref(), Some(":20"));
        assert_eq!(client.ask(&all).await.as_deref(), Some("+OK"));
        assert_eq!(client.ask(&["FLUSHALL"]).await.as_deref(), Some("+OK"));
        assert_eq!(client.ask(&["DBSIZE"]).await.as_deref(), Some(":0"));
    }
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn money_is_neither_lost_nor_made_and_no_reader_sees_half() {
    let machine = machine();
    let nodes = start_settled(3, |_| on(&machine)).await;
    let (mut servers, mut banks) = (Vec::new(), Vec::new());
    for node in &nodes {
        let server = serve(node).await;
        banks.push(Redis::connect(&server.address().to_string()).await);
        servers.push(server);
    }
    let mut reader = Redis::connect(&servers[0].address().to_string()).await;
    let mut all = vec!["MSET".to_owned()];
    all.extend((0..ACCOUNTS).flat_map(|number| [account(number), EACH.to_string()]));
    let all: Vec<_> = all.iter().map(String::as_str).collect();
    assert_eq!(reader.ask(&all).await.as_deref(), Some("+OK"));

    let (ended, sums) = (AtomicBool::new(false), &AtomicU32::new(0));
    let transfers = (0..).zip(banks).map(|(seed, mut bank)| async move {
        let (mut done, mut round) = (0, seed);
        while done < TRANSFERS || sums.load(Ordering::Relaxed) <= 3 {
            round += 1;
            let other = round + 1 + round % (ACCOUNTS - 1);
            done += u32::from(transfer(&mut bank, &account(round), &account(other)).await);
        }
    });
    let transfers = async {
        join_all(transfers).await;
        ended.store(true, Ordering::Relaxed);
    };
    let reads = async {
        while !ended.load(Ordering::Relaxed) {
            assert_eq!(sum(&mut reader).await, i64::from(ACCOUNTS) * EACH);
            sums.fetch_add(1, Ordering::Relaxed);
        }
        assert_eq!(sum(&mut reader).await, i64::from(ACCOUNTS) * EACH);
    };
    tokio::join!(transfers, reads);
    for server in servers {
        server.stop().await;
    }
}
