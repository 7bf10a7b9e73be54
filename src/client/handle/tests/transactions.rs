//! Transactions over a network in memory.

use super::*;

/// Two keys in different partitions, the first in the lower one.
fn apart() -> (String, String) {
    let partition = |key: &str| {
        let count = roundtable_ring::PartitionCount::new(PARTITIONS).unwrap();
        count.partition_of(roundtable_ring::RingPosition::of_key(key.as_bytes()))
    };
    let first = "a".to_owned();
    let other = (0..1000).map(|number| format!("b{number}")).find(|key| partition(key) > partition(&first));
    (first, other.unwrap())
}

async fn value(client: &Client, key: &str) -> Option<String> {
    client.get(key).await.unwrap().map(|entry| String::from_utf8(entry.value).unwrap())
}

#[tokio::test(start_paused = true)]
async fn keys_of_several_partitions_change_together() {
    let client = Net::new().client();
    let (a, b) = apart();
    client.put(a.as_str(), "5").await.unwrap();
    let committed = client
        .transaction()
        .require(b.as_str(), Condition::Absent)
        .get(a.as_str())
        .increment("n", 2)
        .delete("none")
        .put(a.as_str(), "6")
        .put(b.as_str(), "1")
        .commit()
        .await
        .unwrap();
    assert_eq!(committed.entry(&a).unwrap().value, b"5");
    assert_eq!((committed.sum("n"), committed.existed("none")), (Some(2), false));
    assert_eq!(
        [value(&client, &a).await, value(&client, &b).await],
        [Some("6".to_owned()), Some("1".to_owned())]
    );
}

#[tokio::test(start_paused = true)]
async fn a_condition_that_does_not_hold_is_named_and_nothing_changes() {
    let client = Net::new().client();
    let (a, b) = apart();
    let version = client.put(b.as_str(), "1").await.unwrap();
    for (first, second) in [(&a, &b), (&b, &a)] {
        let transaction = client.transaction().put(a.as_str(), "x").put(b.as_str(), "x");
        let result = transaction
            .require(first.as_str(), Condition::Absent)
            .require(second.as_str(), Condition::Absent)
            .commit()
            .await;
        let number = usize::from(*first == a);
        assert_eq!(result, Err(TransactionError::Condition { number, found: Some(version) }));
        assert_eq!([value(&client, &a).await, value(&client, &b).await], [None, Some("1".to_owned())]);
    }
    // The keys are free again.
    client.put(a.as_str(), "2").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_transaction_whose_answer_is_lost_happens_once() {
    let net = Net::new();
    let client = net.client();
    let (a, b) = apart();
    client.transaction().increment(a.as_str(), 1).increment(b.as_str(), 1).commit().await.unwrap();
    net.trouble(3);
    let mut committed = 1;
    for _ in 0..50 {
        match client.transaction().increment(a.as_str(), 1).increment(b.as_str(), 1).commit().await {
            Ok(done) => {
                assert_eq!(done.sum(&a), done.sum(&b));
                committed += 1;
            }
            Err(error) => panic!("{error}"),
        }
    }
    net.world().chaos = None;
    assert_eq!(value(&client, &a).await, Some(committed.to_string()));
    assert_eq!(value(&client, &b).await, Some(committed.to_string()));
}

#[tokio::test(start_paused = true)]
async fn a_function_that_reads_and_writes_runs_again_if_its_keys_have_changed() {
    let client = Net::new().client();
    let (a, b) = apart();
    client.put(a.as_str(), "100").await.unwrap();
    client.put(b.as_str(), "0").await.unwrap();
    let number = |value: Option<Vec<u8>>| -> i64 {
        String::from_utf8(value.unwrap_or_default()).unwrap().parse().unwrap_or_default()
    };
    let transfer = || async {
        client
            .transact(|t| {
                let (a, b) = (a.clone(), b.clone());
                async move {
                    let (from, to) = (number(t.get(a.as_str()).await?), number(t.get(b.as_str()).await?));
                    t.put(a, (from - 1).to_string());
                    t.put(b, (to + 1).to_string());
                    Ok::<_, TransactionError>(from + to)
                }
            })
            .await
    };
    let totals = futures::future::join_all((0..100).map(|_| transfer())).await;
    assert!(totals.iter().all(|total| *total == Ok(100)), "{totals:?}");
    assert_eq!(
        [value(&client, &a).await, value(&client, &b).await],
        [Some("0".to_owned()), Some("100".to_owned())]
    );
}

#[tokio::test(start_paused = true)]
async fn a_function_that_reads_a_string_does_not_get_a_hash() {
    let client = Net::new().client();
    let hash = Change::PutKind { kind: Kind::Hash, value: b"\x01a\x01b".to_vec(), ttl_ms: None, token: None };
    client.transaction().change("h", hash).commit().await.unwrap();
    let read = client.transact(async |t| t.get("h").await).await;
    assert!(matches!(read, Err(TransactionError::Store(Error::Refused(_)))), "{read:?}");
}

/// A network on which each request takes up to 60 ms.
#[derive(Clone)]
struct Slow(Net, Arc<Mutex<StdRng>>);

impl Rpc for Slow {
    async fn call(
        &self,
        to: NodeId,
        request: Request,
        timeout: Duration,
    ) -> Result<roundtable_wire::Response, roundtable_wire::RpcError> {
        let delay = self.1.lock().unwrap().random_range(0..60);
        sleep(delay * MS).await;
        self.0.call(to, request, timeout).await
    }

    fn linked(&self) -> Vec<NodeId> {
        self.0.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

#[tokio::test(start_paused = true)]
async fn transactions_whose_leases_run_out_do_not_wait_for_each_other_in_a_circle() {
    let net = Slow(Net::new(), Arc::new(Mutex::new(StdRng::seed_from_u64(1))));
    let work = async |seed| {
        let client = client_over(net.clone(), seed, Arc::default()).with_deadline(MAX_DEADLINE);
        for _ in 0..3 {
            let all = (0..30).fold(client.transaction(), |all, key| all.increment(format!("k{key}"), 1));
            all.commit().await.unwrap();
        }
    };
    futures::future::join_all((0..6).map(work)).await;
}

#[tokio::test(start_paused = true)]
async fn a_transaction_without_changes_has_no_unknown_outcome() {
    let net = Net::new();
    let client = net.client();
    client.put("other", "1").await.unwrap();
    for node in 1..=3 {
        net.behaviour(node, NodeBehaviour::Silent);
    }
    let result = client.transaction().require("key", Condition::Absent).commit().await;
    assert!(matches!(result, Err(TransactionError::Store(Error::TimedOut))), "{result:?}");
}

#[tokio::test(start_paused = true)]
async fn partitions_have_a_common_moment_while_clients_write() {
    let client = Net::new().client();
    let view = client.internal().map().await.unwrap();
    let (a, b) = apart();
    let partitions = [&a, &b].map(|key| view.partition_of(key.as_bytes()));
    let writes = async {
        for _ in 0..20 {
            client.increment(a.as_str(), 1).await.unwrap();
        }
    };
    let ((), marks) = tokio::join!(writes, client.common_moment(&partitions, 1000));
    assert_eq!(marks.unwrap().map(|marks| marks.len()), Some(2));
}

/// Makes both values longer by a byte.
async fn lengthen(client: &Client, keys: [&str; 2]) -> Result<(), TransactionError> {
    let work = async |t: Attempt| {
        for key in keys {
            t.put(key, [t.get(key).await?.unwrap_or_default(), vec![b'x']].concat());
        }
        Ok(())
    };
    client.transact(work).await
}

#[tokio::test(start_paused = true)]
async fn sixteen_clients_at_two_keys_each_get_their_share_and_half_as_much_done_as_one() {
    let (a, b) = apart();
    let run = async |clients| {
        let (net, start) = (Net::new(), Instant::now());
        let work = async |seed| {
            let (client, mut done) = (net.client_drawing(seed), 0_u32);
            while start.elapsed() < 1000 * MS {
                lengthen(&client, [&a, &b]).await.unwrap();
                done += u32::from(start.elapsed() < 1000 * MS);
            }
            done
        };
        let done = futures::future::join_all((0..clients).map(work)).await;
        assert!(net.is_free());
        done
    };
    let (one, all) = (run(1).await[0], run(16).await);
    assert!(
        2 * all.iter().sum::<u32>() >= one && all.iter().all(|done| 64 * done >= one),
        "{one} and {all:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_is_dropped_at_any_await_leaves_no_lock_and_no_lease() {
    let (net, (a, b)) = (Net::new(), apart());
    let client = net.client();
    for after in 0..12 {
        client.internal().note_contended(a.as_bytes());
        drop(tokio::time::timeout(after * MS, lengthen(&client, [&a, &b])).await);
        sleep(5 * MS).await;
        assert!(net.is_free(), "dropped after {after} ms");
        assert_eq!(value(&client, &a).await, value(&client, &b).await);
    }
    assert!(value(&client, &a).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn every_wait_is_short_while_clients_contend_and_cancel_and_the_swarm_grows() {
    let net = Net::new();
    let keys = ["a", "b", "c", "d", "e"];
    let work = async |seed| {
        let (client, mut rng) = (net.client_drawing(seed), StdRng::seed_from_u64(seed));
        for _ in 0..20 {
            let from = rng.random_range(0..5);
            let transfer = client.transaction().increment(keys[from], -1).increment(keys[(from + 2) % 5], 1);
            let commit = keys.iter().fold(transfer, |all, key| all.get(*key)).commit();
            let cancels = rng.random_bool(0.3);
            let limit = if cancels { rng.random_range(0..40) } else { 400 };
            let Ok(done) = tokio::time::timeout(limit * MS, commit).await else {
                assert!(cancels, "it has waited for a lease to run out");
                continue;
            };
            let done = done.unwrap();
            let amounts =
                keys.iter().filter_map(|key| roundtable_state_machine::integer(&done.entry(key)?.value));
            assert_eq!(amounts.sum::<i64>(), 0);
        }
    };
    let grow = async {
        sleep(100 * MS).await;
        while net.states().iter().any(|state| state.undecided().next().is_some()) {
            sleep(MS).await;
        }
        net.grow();
    };
    tokio::join!(futures::future::join_all((0..8).map(work)), grow);
}

#[tokio::test(start_paused = true)]
async fn a_read_of_ten_thousand_busy_keys_takes_a_few_round_trips() {
    let net = Net::new();
    let (client, writer) = (net.client(), net.client_drawing(2));
    client.put("k0", "0").await.unwrap();
    let writes = async {
        loop {
            futures::future::join_all((0..30).map(|key| writer.increment(format!("k{key}"), 1))).await;
        }
    };
    let read = (0..10_000).fold(client.transaction(), |all, key| all.get(format!("k{key}"))).commit();
    tokio::select! {
        read = tokio::time::timeout(12 * MS, read) => assert!(read.unwrap().unwrap().entry("k29").is_some()),
        () = writes => {}
    }
}
