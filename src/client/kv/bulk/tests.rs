//! Batches against single writes, and what they do when one key or one request fails.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use futures::TryStreamExt as _;
use futures::future::join;
use proptest::collection::vec;
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::*;
use crate::handle::Outcome;
use crate::handle::testing::{Fault, MS, Net, NodeBehaviour, client_over};
use crate::kv::listing::ListOptions;
use roundtable_core::access::Rights;
use roundtable_core::codec::encoded_bytes;
use roundtable_core::id::{FencingToken, NodeId, SwarmId, Version};
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_state_machine::{Key, LimitError, MAX_KEY_BYTES, MAX_VALUE_BYTES};
use roundtable_wire::{Refusal, Request, Response, RpcError};

const HOUR: Duration = Duration::from_secs(3600);

fn pairs(count: usize) -> impl Iterator<Item = (String, &'static str)> {
    (0..count).map(|number| (format!("key/{number:05}"), "value"))
}

fn one_partition() -> (Net, Client) {
    let net = Net::of(SwarmId(7), 1);
    let client = net.client();
    (net, client)
}

fn count_keys(net: &Net) -> u64 {
    net.states().iter().map(|state| state.len() as u64).sum()
}

/// The number of log entries that have written the keys.
async fn count_entries(client: &Client) -> usize {
    let versions: BTreeSet<Version> =
        client.scan("").map_ok(|(_, entry)| entry.version).try_collect().await.unwrap();
    versions.len()
}

#[derive(Debug, Clone)]
enum Step {
    PutMany(Vec<(String, String)>, bool),
    DeletePrefix(String),
    PutFenced(String, u64),
    Push(String),
    /// The partitions are split this many milliseconds after the next step has begun.
    Split(u32),
}

fn any_step() -> impl Strategy<Value = Step> {
    const KEY: &str = "[ab][abc]{0,3}";
    prop_oneof![
        4 => (vec((KEY, "[0-9]{0,3}"), 0..120), any::<bool>()).prop_map(|(pairs, expire)| Step::PutMany(pairs, expire)),
        3 => "[ab][abc]?".prop_map(Step::DeletePrefix),
        3 => ("[ab][abc]?", 1..4_u64).prop_map(|(key, token)| Step::PutFenced(key, token)),
        2 => KEY.prop_map(Step::Push),
        1 => (0..8_u32).prop_map(Step::Split),
    ]
}

/// Runs a step, and returns what it has told its caller.
async fn run(client: &Client, step: &Step, in_batches: bool) -> String {
    let mut count = 0;
    match step {
        Step::PutMany(pairs, false) if in_batches => count = client.put_many(pairs.clone()).await.unwrap(),
        Step::PutMany(pairs, true) if in_batches => {
            count = client.put_many_with_ttl(pairs.clone(), HOUR).await.unwrap();
        }
        Step::DeletePrefix(prefix) if in_batches => count = client.delete_prefix(prefix).await.unwrap(),
        Step::PutMany(pairs, expire) => {
            for (key, value) in pairs {
                let put = if *expire {
                    client.put_with_ttl(key, value, HOUR).await
                } else {
                    client.put(key, value).await
                };
                count += u64::from(put.unwrap() > Version(0));
            }
        }
        Step::DeletePrefix(prefix) => {
            let keys = client.internal().list_keys(prefix.as_bytes(), ListOptions::default());
            for (key, _) in keys.try_collect::<Vec<_>>().await.unwrap() {
                count += u64::from(client.delete(key).await.unwrap());
            }
        }
        Step::PutFenced(key, token) => {
            return format!("{:?}", client.put_fenced(key, "fenced", FencingToken(*token)).await.map(drop));
        }
        Step::Push(key) => return format!("{:?}", client.list(key).push_back("element").await),
        Step::Split(_) => {}
    }
    count.to_string()
}

/// What each step has told its caller, and all keys after it.
async fn history(net: Net, steps: &[Step], in_batches: bool) -> Vec<String> {
    let (client, mut history, mut split_after) = (net.client().with_deadline(60_000 * MS), Vec::new(), None);
    for step in steps {
        let split = async {
            if let Some(pause) = split_after {
                sleep(pause * MS).await;
                net.grow();
            }
        };
        history.push(join(run(&client, step, in_batches), split).await.0);
        split_after = if let Step::Split(pause) = step { Some(*pause) } else { None };
        let keys: Vec<_> =
            client.internal().list_keys(b"", ListOptions::default()).try_collect().await.unwrap();
        let shown = keys.iter().map(|(key, entry)| (key, entry.kind, &entry.value, entry.ttl_ms.is_some()));
        history.push(format!("{:?}", shown.collect::<Vec<_>>()));
    }
    history
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn batches_have_the_effects_of_single_puts_and_deletes(steps in vec(any_step(), 1..10), has_faults: bool) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let [single, batched] = [false, true].map(|in_batches| {
            runtime.block_on(async {
                let net = Net::of(SwarmId(7), 2);
                if has_faults && in_batches {
                    net.trouble(5);
                }
                history(net, &steps, in_batches).await
            })
        });
        prop_assert_eq!(batched, single);
    }
}

#[tokio::test(start_paused = true)]
async fn thousands_of_keys_take_few_requests() {
    let net = Net::new();
    let client = net.client();
    client.put("kez", "stays").await.unwrap();
    assert_eq!(client.put_many(pairs(6000)).await, Ok(6000));
    assert_eq!(count_keys(&net), 6001);
    assert_eq!(client.delete_prefix("key/").await, Ok(6000));
    assert_eq!(count_keys(&net), 1);
    // Each of the two jobs begins with a few rounds of short batches.
    assert!(net.asked() < 200, "{}", net.asked());
}

#[tokio::test(start_paused = true)]
async fn the_batches_after_a_split_go_to_the_halves() {
    let (net, client) = one_partition();
    client.delete("other").await.unwrap();
    let before = 1;
    net.grow();
    assert_eq!(client.put_many(pairs(3000)).await, Ok(3000));
    assert!(net.asked() - before < 10, "{}", net.asked());
    let split = async {
        sleep(5 * MS).await;
        assert!((1..3000).contains(&count_keys(&net)));
        net.grow();
    };
    assert_eq!(join(client.delete_prefix("key/"), split).await.0, Ok(3000));
    assert_eq!(count_keys(&net), 0);
}

#[tokio::test(start_paused = true)]
async fn an_endless_iterator_is_read_only_a_round_ahead() {
    for (value_bytes, most) in [(1, MAX_ROUND_WRITES), (MAX_VALUE_BYTES, 8)] {
        let (net, client) = one_partition();
        net.behaviour(1, NodeBehaviour::Refusing(Refusal::StorageFull));
        let taken = AtomicUsize::new(0);
        let endless = (0_u64..).map(|number| (number.to_string(), vec![0; value_bytes]));
        let error = client
            .put_many(endless.inspect(|_| _ = taken.fetch_add(1, Ordering::Relaxed)))
            .await
            .unwrap_err();
        assert_eq!((error.done, error.cause, taken.into_inner()), (0, Error::StorageFull, most));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pair_beyond_the_limits_stops_the_call_after_those_before_it() {
    let (net, client) = one_partition();
    let long = "k".repeat(MAX_KEY_BYTES + 1);
    let error = client.put_many(pairs(3).chain([(long.clone(), "")]).chain(pairs(9))).await.unwrap_err();
    assert_eq!((error.done, count_keys(&net), &error.key), (3, 3, &Some(long.into_bytes())));
    let text = error.to_string();
    assert!(text.starts_with("stopped after 3 keys, and no other is changed: `kkk"), "{text}");
    assert!(text.ends_with("...`: the key is 4097 bytes long, at most 4096 are allowed") && text.len() < 400);
}

#[tokio::test(start_paused = true)]
async fn an_empty_prefix_deletes_nothing() {
    let (net, client) = one_partition();
    client.put("key", "").await.unwrap();
    let error = client.delete_prefix("").await.unwrap_err();
    assert_eq!((error.cause, count_keys(&net)), (LimitError::EmptyKey.into(), 1));
}

#[tokio::test(start_paused = true)]
async fn a_key_beyond_the_rights_fails_alone() {
    let (net, client) = one_partition();
    let rights = Rights::Write("key/".into());
    let limited = client.with(|options| options.rights = rights.clone());
    let error = limited.put_many(pairs(5).chain([("other".to_owned(), "")])).await.unwrap_err();
    let expected = BulkError { done: 5, key: Some(b"other".to_vec()), cause: Error::Denied(rights.clone()) };
    assert_eq!((error, count_keys(&net)), (expected, 5));
    assert_eq!(limited.delete_prefix("k").await.unwrap_err().cause, Error::Denied(rights));
    assert_eq!(limited.delete_prefix("key/").await, Ok(5));
}

#[tokio::test(start_paused = true)]
async fn a_batch_falls_apart_only_if_one_key_may_be_the_cause() {
    for (refusal, entries) in [
        (Refusal::Locked, 40),
        (Refusal::MemoryFull, 40),
        (Refusal::BadRequest("no".to_owned()), 40),
        (Refusal::Overloaded, 1),
        (Refusal::NotLeader { leader: None }, 1),
    ] {
        let (net, client) = one_partition();
        net.script([Fault::Refuse(refusal.clone())]);
        assert_eq!(client.put_many(pairs(40)).await, Ok(40));
        assert_eq!(count_entries(&client).await, entries, "{refusal:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_without_an_answer_is_applied_once_whatever_its_retry_meets() {
    for refusal in [Refusal::Locked, Refusal::MemoryFull, Refusal::BadRequest("no".to_owned())] {
        let (net, client) = one_partition();
        net.script([Fault::LoseAnswer, Fault::Refuse(refusal.clone())]);
        let result = client.put_many(pairs(40)).await.map_err(|error| (error.done, error.cause));
        assert_eq!(result, if refusal == Refusal::Locked { Ok(40) } else { Err((0, Error::Unknown)) });
        assert_eq!((count_keys(&net), count_entries(&client).await), (40, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_tells_how_many_are_done_and_whether_others_may_be() {
    for (fault, is_exact) in [(Fault::Refuse(Refusal::StorageFull), true), (Fault::Unknown, false)] {
        let (net, client) = one_partition();
        let fail = async {
            while count_keys(&net) < 2000 {
                sleep(MS / 2).await;
            }
            net.world().chaos = Some((1, vec![fault], StdRng::seed_from_u64(1)));
        };
        let error = join(client.put_many(pairs(9000)), fail).await.0.unwrap_err();
        assert!((2000..9000).contains(&error.done), "{error}");
        assert_eq!((error.done == count_keys(&net), !error.may_have_done_more()), (is_exact, is_exact));
        assert_eq!((error.outcome(), error.is_retryable()), (Outcome::MayBeApplied, false));
        assert_eq!(error.to_string().contains("others may be changed too"), !is_exact, "{error}");
    }
}

#[test]
fn a_call_is_not_applied_only_if_nothing_is_done_and_nothing_may_land() {
    for (done, cause, outcome, is_retryable) in [
        (0, Error::NoQuorum, Outcome::NotApplied, true),
        (0, Error::Revoked, Outcome::NotApplied, false),
        (0, Error::Unknown, Outcome::MayBeApplied, false),
        (1, Error::NoQuorum, Outcome::MayBeApplied, false),
    ] {
        let error = BulkError { done, key: None, cause };
        assert_eq!((error.outcome(), error.is_retryable()), (outcome, is_retryable), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn rows_with_four_values_for_each_key_take_four_entries() {
    let (net, client) = one_partition();
    let rows: Vec<_> = (0..400).map(|row| (format!("price/{}", row / 4), (row % 4).to_string())).collect();
    assert_eq!((client.put_many(&rows).await, net.asked()), (Ok(400), 4));
    let values: BTreeSet<_> = client.scan("").map_ok(|(_, entry)| entry.value).try_collect().await.unwrap();
    assert_eq!(values, [b"3".to_vec()].into());
}

#[tokio::test(start_paused = true)]
async fn a_value_that_json_would_change_stops_the_call_after_those_before_it() {
    let (net, client) = one_partition();
    let error = client.json::<f64>().put_many([("a", 1.5), ("b", f64::NAN), ("c", 2.0)]).await.unwrap_err();
    assert_eq!((error.done, count_keys(&net), error.key.as_deref()), (1, 1, Some(&b"b"[..])), "{error}");
    assert_eq!(client.json::<f64>().get("a").await.unwrap(), Some(1.5));
}

#[test]
fn an_unknown_outcome_outweighs_the_failures_before_and_after_it() {
    let tally = KeyTally::default();
    for error in [Error::NoQuorum, Error::Unknown, Error::Locked] {
        tally.fail(error);
    }
    assert!(tally.finish().unwrap_err().may_have_done_more());
}

#[tokio::test(start_paused = true)]
async fn a_key_that_another_client_has_deleted_meanwhile_is_not_counted() {
    let net = Net::new();
    net.client().put_many(pairs(3000)).await.unwrap();
    let (one, other) = (net.client_drawing(2), net.client_drawing(3));
    let (one, other) = join(one.delete_prefix("key/"), other.delete_prefix("key/")).await;
    assert_eq!((one.unwrap() + other.unwrap(), count_keys(&net)), (3000, 0));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deleted_unless_all_partitions_begin_their_lists() {
    let net = Net::new();
    let client = net.client();
    client.put_many(pairs(100)).await.unwrap();
    net.script([Fault::Refuse(Refusal::BadRequest("no".to_owned()))]);
    let error = client.delete_prefix("key/").await.unwrap_err();
    assert_eq!((error.done, error.may_have_done_more(), count_keys(&net)), (0, false, 100));
}

#[tokio::test(start_paused = true)]
async fn a_stale_client_lists_the_keys_to_delete_at_their_leaders() {
    let (net, client) = one_partition();
    net.behaviour(1, NodeBehaviour::OnlyStale(Refusal::NoQuorum));
    assert_eq!(client.stale().delete_prefix("key/").await.unwrap_err().cause, Error::NoQuorum);
}

/// A client's link, with one queue for its requests and one for their answers.
#[derive(Clone)]
struct SlowLink {
    net: Net,
    /// For each direction: its bytes in a millisecond, and when its queue will be empty.
    queues: Arc<Mutex<[(u32, Instant); 2]>>,
    round_trip: Duration,
    /// A shaper saves up so much idle time, and lets its bytes pass at once.
    burst: Duration,
}

impl SlowLink {
    fn client(net: Net, rates: [u32; 2], round_trip: Duration, burst: Duration) -> Client {
        let queues = Arc::new(Mutex::new(rates.map(|rate| (rate, Instant::now()))));
        client_over(Self { net, queues, round_trip, burst }, 2, Arc::default())
    }

    async fn carry(&self, direction: usize, bytes: usize) {
        let arrival = {
            let (rate, free_at) = &mut lock(&self.queues)[direction];
            let begins = Instant::now().max(*free_at + self.burst) - self.burst;
            *free_at = begins + u32::try_from(bytes).unwrap() * MS / *rate;
            Instant::now().max(*free_at)
        };
        sleep_until(arrival + self.round_trip / 2).await;
    }
}

impl Rpc for SlowLink {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        let exchange = async {
            self.carry(0, encoded_bytes(&request)).await;
            let response = self.net.call(to, request, limit).await?;
            self.carry(1, encoded_bytes(&response)).await;
            Ok(response)
        };
        timeout(limit, exchange).await.unwrap_or(Err(RpcError::Lost("timed out")))
    }

    fn linked(&self) -> Vec<NodeId> {
        self.net.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

#[tokio::test(start_paused = true)]
async fn a_prefix_is_deleted_over_a_slow_link_and_soon_over_a_long_one() {
    const KEYS: u64 = 8000;
    // The names have 800 KB, and pass the link in each direction.
    for (rates, round_trip_ms, burst_ms, most_seconds) in [
        ([32, 32], 20, 0, 60),
        ([32, 32], 20, 2000, 40),
        ([32, 10_000], 20, 0, 40),
        ([10_000, 32], 20, 0, 40),
        ([10_000, 10_000], 150, 0, 4),
        ([10_000, 10_000], 600, 0, 12),
    ] {
        let net = Net::of(SwarmId(7), 32);
        net.client().put_many((0..KEYS).map(|number| (format!("key/{number:096}"), ""))).await.unwrap();
        let client = SlowLink::client(net, rates, round_trip_ms * MS, burst_ms * MS);
        sleep(burst_ms * MS).await;
        let began = Instant::now();
        assert_eq!(client.delete_prefix("key/").await, Ok(KEYS), "{rates:?}");
        assert!(began.elapsed().as_secs() < most_seconds, "{rates:?}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn small_and_large_rows_are_written_over_a_slow_link() {
    for (partitions, rate, rows, value_bytes) in
        [(32, 64, 20_000, 100), (32, 64, 400, 5000), (1, 32, 200, 5000)]
    {
        let (net, began) = (Net::of(SwarmId(7), partitions), Instant::now());
        let client = SlowLink::client(net, [rate; 2], 20 * MS, Duration::ZERO);
        assert_eq!(
            client.put_many((0..rows).map(|row| (row.to_string(), vec![0; value_bytes]))).await,
            Ok(rows)
        );
        assert!(began.elapsed().as_secs() < 45, "the link alone takes 32 s: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_link_is_no_slow_one_however_few_partitions_have_the_keys() {
    for (partitions, keys, most_round_trips) in [(1, 14_000, 20), (32, 14_000, 8), (32, 3000, 5)] {
        let (net, round_trip) = (Net::of(SwarmId(7), partitions), 300 * MS);
        let client = SlowLink::client(net, [10_000; 2], round_trip, Duration::ZERO);
        client.put("other", "").await.unwrap();
        let began = Instant::now();
        assert_eq!(client.put_many(pairs(keys)).await, Ok(keys as u64));
        assert!(
            began.elapsed() < most_round_trips * round_trip,
            "{partitions}, {keys}: {:?}",
            began.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn rows_that_are_sorted_by_their_tags_take_no_longer_than_mixed_ones() {
    let seconds = async |tag_of: fn(usize) -> usize| {
        // A swarm with this id places keys by their tags.
        let net = Net::of(SwarmId(1), 32);
        let (client, began) = (SlowLink::client(net, [100_000; 2], 150 * MS, Duration::ZERO), Instant::now());
        let rows = (0..4000).map(|row| (format!("{{{}}}{row}", tag_of(row)), vec![0; 2000]));
        assert_eq!(client.put_many(rows).await, Ok(4000));
        began.elapsed().as_secs_f64()
    };
    let (sorted, mixed) = (seconds(|row| row / 250).await, seconds(|row| row % 16).await);
    assert!(sorted < 1.2 * mixed, "{sorted} s against {mixed} s");
}

/// A put, or a part of a collection.
struct Row(KeyWrite, bool);

impl BulkWrite for Row {
    fn key(&self) -> &Key {
        self.0.key()
    }

    fn change(&self) -> &Change {
        self.0.change()
    }

    fn continues(&self) -> bool {
        self.1
    }
}

/// Drops all parts, and fails after so many outcomes.
struct RowJob {
    outcomes: Mutex<Vec<(Key, WriteOutcome)>>,
    fails_after: usize,
}

impl BulkJob for RowJob {
    type Write = Row;

    fn has_failed(&self) -> bool {
        lock(&self.outcomes).len() >= self.fails_after
    }

    fn drops(&self, _: &Row) -> bool {
        true
    }

    fn record(&self, row: &Row, outcome: WriteOutcome) {
        lock(&self.outcomes).push((row.key().clone(), outcome));
    }

    fn fail(&self, error: Error) {
        panic!("{error}");
    }
}

fn row(key: &str, value_bytes: usize, continues: bool) -> Row {
    Row((key.into(), Change::Put { value: vec![0; value_bytes], ttl_ms: None, token: None }), continues)
}

#[tokio::test(start_paused = true)]
async fn parts_that_are_dropped_do_not_make_a_slow_link_look_fast() {
    let client = SlowLink::client(Net::of(SwarmId(7), 32), [64; 2], 20 * MS, Duration::ZERO);
    let (batches, job) =
        (Batches::new(&client), RowJob { outcomes: Mutex::default(), fails_after: usize::MAX });
    let parts: Vec<_> = (0..20).map(|_| row("list", 100_000, true)).collect();
    let puts: Vec<_> = (0..1000).map(|key| row(&key.to_string(), 1000, false)).collect();
    batches.write_round(&job, &parts).await;
    batches.write_round(&job, &puts).await;
    assert_eq!(lock(&job.outcomes).iter().filter(|(_, it)| *it == WriteOutcome::Applied).count(), 1000);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_fails_between_two_slices_learns_of_the_next_write_of_each_partition() {
    let (client, job) = (Net::new().client(), RowJob { outcomes: Mutex::default(), fails_after: 1 });
    let view = client.internal().known_view().await.unwrap();
    let rows: Vec<_> = (0..100).map(|key| row(&key.to_string(), 40_000, false)).collect();
    Batches::new(&client).write_round(&job, &rows).await;
    let outcomes = lock(&job.outcomes);
    assert_eq!(outcomes[0], (rows[0].key().clone(), WriteOutcome::Applied));
    for partition in view.partitions() {
        let next = rows[1..].iter().map(Row::key).find(|key| partition.holds(&key.name)).unwrap();
        assert!(outcomes.contains(&(next.clone(), WriteOutcome::Unsent)), "{next:?}");
    }
    assert_eq!(outcomes.len(), 1 + view.partitions().count());
}

/// A node that commits together all writes that have come during the sync before.
#[derive(Clone)]
struct SlowDisk {
    net: Net,
    slow_sync: Duration,
    /// A sync takes 1 ms until the first time, and then `slow_sync`. The second is when the last one begins, and the third its end.
    syncs: Arc<Mutex<[Instant; 3]>>,
}

impl Rpc for SlowDisk {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if matches!(request, Request::Write { .. }) {
            let synced = {
                let [slow_from, begins, ends] = &mut *lock(&self.syncs);
                if *begins <= Instant::now() {
                    *begins = Instant::now().max(*ends);
                    *ends = *begins + if begins < slow_from { MS } else { self.slow_sync };
                }
                *ends
            };
            sleep_until(synced).await;
        }
        self.net.call(to, request, limit).await
    }

    fn linked(&self) -> Vec<NodeId> {
        self.net.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_gets_slow_costs_at_most_half_more_than_one_that_was_slow_all_along() {
    for (keys, slow_sync, most_seconds) in [(14_000, 200 * MS, 4.0), (40_000, 700 * MS, 30.0)] {
        let seconds = async |deletes: bool, slow_after: Duration| {
            let net = Net::of(SwarmId(7), 32);
            if deletes {
                net.client().put_many(pairs(keys)).await.unwrap();
            }
            let began = Instant::now();
            let syncs = Arc::new(Mutex::new([began + slow_after, began, began]));
            let client = client_over(SlowDisk { net, slow_sync, syncs }, 2, Arc::default());
            let done =
                if deletes { client.delete_prefix("key/").await } else { client.put_many(pairs(keys)).await };
            assert_eq!(done, Ok(keys as u64));
            began.elapsed().as_secs_f64()
        };
        for deletes in [true, false] {
            let (all_along, later) =
                (seconds(deletes, Duration::ZERO).await, seconds(deletes, 10 * MS).await);
            assert!(
                later < 1.5 * all_along && all_along < most_seconds,
                "{slow_sync:?}, deletes: {deletes}, {later} s against {all_along} s"
            );
        }
    }
}

#[test]
fn a_task_may_run_the_calls() {
    fn is_send(_: impl Future + Send) {}
    let (_, client) = one_partition();
    let owned = [("key".to_owned(), vec![1])];
    is_send(async move {
        drop(client.put_many(owned.iter().map(|(key, value)| (key, value))).await);
        drop(client.put_many([("key", "value")]).await);
        drop(client.put_many(&owned).await);
        drop(client.put_many(owned.iter().filter(|(key, _)| !key.is_empty())).await);
        drop(client.json::<Vec<u8>>().put_many(owned.iter().map(|(key, value)| (key, value))).await);
        drop(client.delete_prefix("key").await);
    });
}
