//! What listings return, what they fetch for it, and how they share a budget.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use tokio::time::{Instant, timeout};

use super::*;
use crate::handle::testing::{MS, Net};
use crate::kv::any_kind::AnyChange;
use crate::kv::watch::Watcher;
use roundtable_core::id::SwarmId;

const PARTITIONS: usize = 32;

fn plain(number: usize) -> String {
    format!("key{number:05}")
}

/// Long runs of keys in one partition.
fn tagged(number: usize) -> String {
    format!("key{{{}}}{number:05}", number / 500)
}

async fn filled(count: usize, name: fn(usize) -> String, value_bytes: usize) -> (Net, Client) {
    let net = Net::of(SwarmId::new(7 << 32), u32::try_from(PARTITIONS).unwrap());
    let client = net.client();
    for number in 0..count {
        client.put(name(number), vec![7; value_bytes]).await.unwrap();
    }
    (net, client)
}

fn first(limit: usize) -> ListOptions {
    ListOptions { limit: Some(limit), ..ListOptions::default() }
}

/// Checks that a listing has the first so many keys. Returns the bytes of all answers, and the rounds.
async fn cost(net: &Net, options: ListOptions, count: usize, name: fn(usize) -> String) -> (usize, u128) {
    let client = net.client();
    client.internal().known_view().await.unwrap();
    let (bytes, began) = (net.world().read_bytes, Instant::now());
    let found: Vec<_> = client
        .internal()
        .list_keys(b"key", options)
        .take(count)
        .map_ok(|(key, _)| key)
        .try_collect()
        .await
        .unwrap();
    assert!(found.into_iter().eq((0..count).map(|number| name(number).into_bytes())));
    (net.world().read_bytes - bytes, began.elapsed().as_millis() / MS.as_millis())
}

#[tokio::test(start_paused = true)]
async fn a_page_moves_at_most_three_times_its_bytes_and_a_little_for_each_partition() {
    for (name, count, value_bytes) in
        [(plain as fn(_) -> _, 2000, 1000), (tagged, 2000, 1000), (plain, 200, 100_000)]
    {
        let (net, _) = filled(count, name, value_bytes).await;
        for limit in [1, 10, 100, count / 2] {
            let (bytes, rounds) = cost(&net, first(limit), limit, name).await;
            assert!(
                bytes <= 3 * limit * value_bytes + 100 * PARTITIONS,
                "{bytes} bytes for {limit} of {}",
                name(0)
            );
            assert!(rounds <= 8, "{rounds} rounds for {limit} of {}", name(0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_begins_small_names_need_no_values_and_all_keys_need_few_rounds() {
    let (net, _) = filled(4000, plain, 4000).await;
    for options in [first(usize::MAX), ListOptions::default()] {
        assert!(cost(&net, options, 1, plain).await.0 < 150_000);
    }
    assert!(cost(&net, ListOptions { names_only: true, ..first(4000) }, 4000, plain).await.0 < 20 * 4000);
    for options in [first(usize::MAX), ListOptions::default()] {
        let (bytes, rounds) = cost(&net, options, 4000, plain).await;
        // Pages begin small and grow: a first round with all 16 MB could not arrive over a slow link.
        assert!(bytes < 4000 * 4100 && rounds <= 5, "{bytes} bytes in {rounds} rounds");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_that_appears_behind_a_listing_does_not_break_its_order() {
    let (_net, client) = filled(400, |number| plain(2 * number), 20_000).await;
    let mut keys = client.scan("key").map(|found| found.unwrap().0);
    let mut found: Vec<_> = keys.by_ref().take(20).collect().await;
    for number in 0..400 {
        client.put(plain(2 * number + 1), "new").await.unwrap();
    }
    found.extend(keys.collect::<Vec<_>>().await);
    assert!(found.is_sorted_by(|one, next| one < next));
    assert!((0..400).all(|number| found.contains(&plain(2 * number).into_bytes())));
}

/// The number of keys in the first list of a watch.
async fn listed(watcher: Watcher) -> usize {
    let is_put = |change: &Result<_, _>| std::future::ready(matches!(change, Ok(AnyChange::Put { .. })));
    watcher.into_any_changes().take_while(is_put).count().await
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn listings_that_nobody_reads_stay_within_their_budget_and_stop_no_other() {
    for (count, value_bytes, stalled) in [(1000, 10_000, 100), (12, 1 << 20, 20)] {
        let (net, client) = filled(count, plain, value_bytes).await;
        let (budget, before) = (ListBudget::of_port(), net.world().read_bytes);
        let all = || ListOptions { budget: budget.clone(), ..first(usize::MAX) };
        let watcher = || Watcher::new(client.clone(), b"key".into(), false).within(budget.clone());
        let (mut lists, mut watches) = (Vec::new(), Vec::new());
        let others_go_on = async {
            for _ in 0..stalled {
                lists.push(client.internal().list_keys(b"key", all()));
                watches.push(watcher().into_any_changes());
                lists.last_mut().unwrap().try_next().await.unwrap();
                watches.last_mut().unwrap().try_next().await.unwrap();
            }
            // Each has taken one entry, and holds a few bytes of its own.
            let held = net.world().read_bytes - before - 2 * stalled * value_bytes;
            assert!(held < 20 << 20, "{held} bytes");
            cost(&net, all(), count, plain).await;
            assert_eq!(listed(watcher()).await, count);
        };
        timeout(Duration::from_secs(60), others_go_on)
            .await
            .expect("a listing waits for those that nobody reads");
        drop((lists, watches));
        // The tasks of the watches end.
        tokio::time::sleep(MS).await;
        assert_eq!(budget.used_of_port(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn listings_of_large_values_take_turns() {
    let (net, _) = filled(12, plain, 1 << 20).await;
    let budget = ListBudget::of_port();
    let lists = (0..30).map(|_| cost(&net, ListOptions { budget: budget.clone(), ..first(12) }, 12, plain));
    timeout(Duration::from_secs(1), futures::future::join_all(lists))
        .await
        .expect("they wait for each other");
}

#[tokio::test(start_paused = true)]
async fn a_slow_watch_holds_at_most_a_quarter_of_its_port() {
    let ((_net, client), budget) = (filled(60, plain, 400_000).await, ListBudget::of_port());
    let mut watch = Watcher::new(client, b"key".into(), false).within(budget.clone()).into_any_changes();
    for _ in 0..30 {
        watch.try_next().await.unwrap();
        tokio::time::sleep(10 * MS).await;
        assert!(budget.used_of_port() <= 4 << 20, "{}", budget.used_of_port());
    }
}
