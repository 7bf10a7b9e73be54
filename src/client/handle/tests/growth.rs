//! A client whose swarm doubles its partitions.

use futures::StreamExt as _;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::*;
use roundtable_core::mutation::Mutation;
use roundtable_net::testing::finds_in_time;

fn keys(count: usize) -> Vec<Vec<u8>> {
    (0..count).map(|number| format!("key{number:05}").into_bytes()).collect()
}

async fn filled(partitions: u32, count: usize) -> (Net, Client) {
    let net = Net::of(SwarmId(7), partitions);
    let client = net.client();
    futures::future::try_join_all(keys(count).into_iter().map(|key| client.put(key, "0"))).await.unwrap();
    (net, client)
}

#[tokio::test(start_paused = true)]
async fn a_write_happens_once_whichever_attempt_meets_the_split() {
    for fault in [Fault::LoseAnswer, Fault::LoseRequest, Fault::Delay] {
        for key in keys(8) {
            let (net, client) = filled(1, 8).await;
            net.script([fault.clone()]);
            let asked = net.asked();
            let split = async {
                while net.asked() == asked {
                    sleep(MS).await;
                }
                net.split();
            };
            assert_eq!(tokio::join!(client.increment(key.clone(), 1), split).0, Ok(1));
            let late = net.world().delayed.pop();
            late.map(|request| net.world().apply(&request));
            assert_eq!(client.increment(key, 1).await, Ok(2));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_doubling_that_another_client_has_done_is_not_repeated() {
    let (net, client) = filled(2, 1).await;
    net.grow();
    assert_eq!(client.internal().grow_from(Some(2)).await, Ok(4));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_stays_whole_when_its_keys_part() {
    let (net, client) = filled(1, 12).await;
    for round in 1..=4 {
        let all = keys(12).into_iter().fold(client.transaction(), |all, key| all.increment(key, 1));
        let committed = all.commit().await.unwrap();
        assert!(keys(12).iter().all(|key| committed.sum(key) == Some(round)));
        net.split();
    }
}

#[test]
#[ignore = "slow"]
fn a_scan_returns_each_key_once_and_in_order_across_two_splits() {
    finds_in_time(Mutation::UpperHalfSkipped, async || {
        let count = 3 * roundtable_state_machine::MAX_SCAN_ENTRIES as usize + 500;
        let (net, client) = filled(1, count).await;
        let mut scan = client.scan("key").map(|entry| entry.unwrap().0);
        let mut found: Vec<_> = scan.by_ref().take(10).collect().await;
        net.split();
        found.extend(scan.by_ref().take(count / 2).collect::<Vec<_>>().await);
        net.grow();
        found.extend(scan.collect::<Vec<_>>().await);
        assert!(found == keys(count), "{} of {count}", found.len());
    });
}

#[test]
fn a_watch_tells_what_has_changed_and_nothing_of_what_has_moved() {
    finds_in_time(Mutation::WatchNotDivided, async || {
        let (net, client) = filled(2, 40).await;
        let mut watch = net.client_drawing(2).watch("key").map(Result::unwrap);
        assert_eq!(watch.by_ref().take(41).collect::<Vec<_>>().await.last(), Some(&KeyChange::Listed));
        net.split();
        for key in keys(10) {
            client.put(key, "1").await.unwrap();
        }
        net.grow();
        for key in &keys(20)[10..] {
            client.delete(key.clone()).await.unwrap();
        }
        let (mut put, mut deleted) = (Vec::new(), Vec::new());
        while let Ok(change) = timeout(Duration::from_secs(1), watch.next()).await {
            match change.unwrap() {
                KeyChange::Put { key, .. } => put.push(key),
                KeyChange::Deleted { key, .. } => deleted.push(key),
                KeyChange::Listed => panic!("listed twice"),
            }
        }
        put.sort();
        deleted.sort();
        assert_eq!((put, deleted), (keys(10), keys(20)[10..].to_vec()));
    });
}

#[test]
#[ignore = "slow"]
fn locks_stay_held_and_their_queues_keep_their_order() {
    finds_in_time(Mutation::RenewalsNotRegrouped, async || {
        let (net, client) = filled(1, 0).await;
        let lease = Duration::from_secs(3);
        let take = |client: Client, name| async move { client.lock(name).lease(lease).acquire().await };
        let mut locks = Vec::new();
        for name in keys(6) {
            let guard = take(client.clone(), name.clone()).await.unwrap();
            let mut queue = Vec::new();
            for seed in [2, 3] {
                let seed = 10 * locks.len() as u64 + seed;
                let mut waiter = JoinSet::new();
                waiter.spawn(take(net.client_drawing(seed), name.clone()));
                queue.push(waiter);
                sleep(10 * MS).await;
            }
            locks.push((guard, queue));
        }
        net.split();
        sleep(lease).await;
        net.grow();
        sleep(lease).await;
        assert_eq!(client.locks().count().await, 6);
        for (mut guard, queue) in locks {
            for mut waiter in queue {
                assert!(guard.is_held() && waiter.try_join_next().is_none());
                let token = guard.token();
                guard.release().await.unwrap();
                guard = timeout(lease / 10, waiter.join_next()).await.unwrap().unwrap().unwrap().unwrap();
                assert!(guard.token() > token);
            }
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_page_without_progress_ends_a_list() {
    let (_net, client) = filled(1, 3).await;
    let partition = client.internal().known_view().await.unwrap().partition_of(b"");
    let query = Query::Scan { prefix: Vec::new(), after: Vec::new(), limit: 1 };
    let read =
        |answer| if let QueryResult::Page { entries, more } = answer { Some((entries, more)) } else { None };
    assert!(client.read_page(partition, b"", &query, read).await.is_ok());
    assert!(client.read_page(partition, b"key00000", &query, read).await.is_err());
    assert!(client.read_page::<()>(partition, b"", &query, |_| Some((Vec::new(), true))).await.is_err());
}
