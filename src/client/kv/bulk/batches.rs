//! Puts many writes of one partition into one entry of its log: a *batch*.
//!
//! **Guarantee.** Each write has the outcome that it would have alone, and the writes of one key keep their order.
//!
//! **Method.** The caller brings a *round* of writes at a time, which bounds the memory. Each partition gets its writes
//! one batch after the other; a key that comes again waits for a later batch. A batch is a transaction of that partition,
//! so it is applied whole or not at all:
//!
//! | the batch | then |
//! |---|---|
//! | is refused, perhaps because of one key | it falls apart: each of its writes is sent alone |
//! | meets a split | its writes, and those after it, go to the two halves |
//! | has an unknown outcome, or fails for another reason | the job fails. The batch never gets a new sequence number, under which it could be applied twice |
//!
//! **Time.** On a slow link, the batches of a whole round would wait beyond their deadline. So a round is written in *slices*,
//! one after the other, each as large as a [`BatchWindow`] allows. On a fast link, a slice soon is the whole round.
//!
//! **Yielding.** Other clients' writes wait behind the batches that are under way. So these have a send window of their own,
//! which keeps them few (`routing::send_windows`). They are long only where that window finds a lone write slow.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Mutex;
use std::time::Duration;

use crate::handle::{Client, Error};
use crate::routing::call::unexpected;
use crate::routing::map::{Map, PartitionRef};
use roundtable_core::sync::lock;
use roundtable_net::future::{ALL_AT_ONCE, Yielder, join_all};
use roundtable_state_machine::logged::{Change, Condition};
use roundtable_state_machine::{
    Abort, Key, MAX_IMPORTED, MAX_IMPORTED_BYTES, Operation, Part, Reply, Transacted,
};
use roundtable_wire::overload::{BatchLimits, BatchWindow};

/// Writes of a batch that are sent at the same time after it has fallen apart.
const CONCURRENT_KEYS: usize = 32;
/// The keys of the shortest batch: a node works on them for about half a millisecond.
const MIN_BATCH_KEYS: usize = 128;
/// A batch has this many keys for each millisecond of a lone write. Where commits are slow, batches grow to 1,024 keys.
const KEYS_PER_MS: usize = 32;
pub(super) const SLICE_LIMITS: BatchLimits = BatchLimits {
    // Half a second at 512 kbit/s.
    floor: 32 * 1024,
    // A disk that takes longer for a sync counts as a slow link.
    longest_path: Duration::from_secs(2),
    // A shaper may let the first slice pass at once.
    max_growth: 4,
};

/// One change of a key, among many.
pub trait BulkWrite: Sync {
    /// The key that it writes.
    fn key(&self) -> &Key;

    /// What it does to the key.
    fn change(&self) -> &Change;

    /// What must be true of the key.
    fn condition(&self) -> Option<Condition> {
        None
    }

    /// Whether it adds to an earlier write of its key. It is then sent alone, once that one has its outcome.
    fn continues(&self) -> bool {
        false
    }

    /// Its size in a transaction that has a condition on the key.
    fn bytes(&self) -> usize {
        2 * self.key().name.len() + self.change().bytes()
    }
}

/// What has become of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WriteOutcome {
    /// The partition has applied it.
    Applied,
    /// It was to delete a key that is absent.
    WasAbsent,
    /// Its condition doesn't hold, or its change doesn't fit the key.
    Aborted(Abort),
    /// It was sent alone, and has failed.
    Failed(Error),
    /// It was about to be sent when the job had failed. Those after it may get no outcome.
    Unsent,
}

/// Learns the outcomes of the writes, and decides whether they go on.
pub trait BulkJob: Sync {
    /// The type of the job's writes.
    type Write: BulkWrite;

    /// If so, no further write begins. Those under way still get their outcomes.
    fn has_failed(&self) -> bool;

    /// Whether to drop a write that [continues](BulkWrite::continues) another one.
    fn drops(&self, _: &Self::Write) -> bool {
        false
    }

    /// Takes note of what has become of a write.
    fn record(&self, write: &Self::Write, outcome: WriteOutcome);

    /// A request has failed that is about no single key. The job must have failed afterwards.
    fn fail(&self, error: Error);
}

/// Sends the batches of one job.
#[derive(Debug)]
pub struct Batches {
    client: Client,
    window: Mutex<BatchWindow>,
}

impl Batches {
    /// They take turns with the other writes of this client.
    pub fn new(client: &Client) -> Self {
        Self {
            client: client.internal().for_bulk().internal().for_new_caller(),
            window: BatchWindow::new(SLICE_LIMITS).into(),
        }
    }

    /// Writes a round. Returns when no write is under way any more.
    pub async fn write_round<J: BulkJob>(&self, job: &J, writes: &[J::Write]) {
        if writes.is_empty() {
            return;
        }
        let mut rest = match self.client.internal().known_view().await {
            Ok(view) => in_turns(&view, writes).await.into_iter(),
            Err(error) => return job.fail(error),
        };
        while rest.len() > 0 && !job.has_failed() {
            self.write_slice(job, &mut rest).await;
        }
        let next_of_each: BTreeMap<_, _> = rest.rev().collect();
        for write in next_of_each.into_values() {
            job.record(write, WriteOutcome::Unsent);
        }
    }

    /// Takes writes until they fill the window, and sends them to all their partitions at once.
    pub(super) async fn write_slice<'w, J: BulkJob<Write: 'w>>(
        &self,
        job: &J,
        rest: &mut impl Iterator<Item = (PartitionRef, &'w J::Write)>,
    ) {
        let room = lock(&self.window).bytes();
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        let mut bytes = 0;
        while bytes < room
            && let Some((partition, write)) = rest.next()
        {
            bytes += write.bytes();
            partitions.entry(partition).or_default().push(write);
        }
        let start = lock(&self.window).begin(self.client.internal().now());
        let count = partitions.len();
        let each = partitions.iter().map(|(partition, writes)| self.write_to(job, *partition, writes, count));
        let dropped: usize = join_all(ALL_AT_ONCE, each).await.into_iter().sum();
        if let Some(slowest) = partitions.keys().map(|partition| self.lone_time(*partition)).max() {
            let mut window = lock(&self.window);
            // A batch may have to wait for the sync before its own.
            window.note_path(slowest * 2);
            window.finish(start, bytes - dropped, self.client.internal().now());
        }
    }

    /// Writes to one of so many partitions, or to what has become of it. Returns the bytes that the job has dropped.
    async fn write_to<J: BulkJob>(
        &self,
        job: &J,
        partition: PartitionRef,
        mut rest: &[&J::Write],
        partitions: usize,
    ) -> usize {
        let mut dropped = 0;
        while !rest.is_empty() && !job.has_failed() {
            let most_keys = most_keys(self.lone_time(partition), partitions);
            let (batch, later) = rest.split_at(batch_length(rest, most_keys));
            let mut batch = batch.to_vec();
            // A transaction has its changes in this order, and so its results.
            batch.sort_unstable_by_key(|write| write.key());
            match batch[..] {
                [write] if write.continues() && job.drops(write) => dropped += write.bytes(),
                [write] => self.write_alone(job, write).await,
                _ => match self.client.internal().write_within(partition, transaction(&batch)).await {
                    Ok(Reply::Transaction(Transacted::Committed { results })) => {
                        record_applied(job, &batch, &results);
                    }
                    Err(Error::Split) if let Ok([lower, upper]) = partition.halves() => {
                        let (low, high): (Vec<_>, _) =
                            rest.iter().partition(|write| lower.holds(&write.key().name));
                        dropped += Box::pin(self.write_to(job, lower, &low, partitions)).await;
                        return dropped + Box::pin(self.write_to(job, upper, &high, partitions)).await;
                    }
                    Ok(Reply::Transaction(Transacted::Aborted(_)))
                    | Err(Error::Locked | Error::Denied(_) | Error::Refused(_) | Error::MemoryFull) => {
                        let each = batch.iter().map(|write| self.write_alone(job, write));
                        join_all(CONCURRENT_KEYS, each).await;
                    }
                    Ok(_) | Err(Error::Split) => job.fail(unexpected()),
                    Err(error) => job.fail(error),
                },
            }
            rest = later;
        }
        rest.first().inspect(|write| job.record(write, WriteOutcome::Unsent));
        dropped
    }

    /// How long a batch for this partition takes if it waits for no other.
    fn lone_time(&self, partition: PartitionRef) -> Duration {
        let state = &self.client.shared;
        state.lanes.bulk_windows.lone_time(state.router.leader(partition.span.id()))
    }

    /// Gives a write an entry of its own.
    async fn write_alone<J: BulkJob>(&self, job: &J, write: &J::Write) {
        if job.has_failed() {
            return job.record(write, WriteOutcome::Unsent);
        }
        let outcome = match self.client.internal().write(lone_operation(write)).await {
            Ok(Reply::Transaction(Transacted::Committed { results })) => {
                return record_applied(job, &[write], &results);
            }
            Ok(Reply::Transaction(Transacted::Aborted(abort))) => WriteOutcome::Aborted(abort),
            Ok(Reply::Written { .. } | Reply::Deleted { existed: true }) => WriteOutcome::Applied,
            Ok(Reply::Deleted { existed: false }) => WriteOutcome::WasAbsent,
            Ok(_) => WriteOutcome::Failed(unexpected()),
            Err(error) => WriteOutcome::Failed(error),
        };
        job.record(write, outcome);
    }
}

/// Orders a round so that each slice fills the batches of many partitions, however the input is sorted.
///
/// The partitions take turns by bytes. The first write of each key comes before all second ones, and so on. A write that
/// continues another stays right behind that in its partition, and nothing passes the two: a job that fails between them
/// then learns of it.
async fn in_turns<'w, W: BulkWrite>(view: &Map, writes: &'w [W]) -> Vec<(PartitionRef, &'w W)> {
    let mut counts = HashMap::with_capacity(writes.len());
    let mut partitions = BTreeMap::new();
    let mut ranked = Vec::with_capacity(writes.len());
    let mut yielder = Yielder::default();
    for (at, write) in writes.iter().enumerate() {
        let partition = view.partition_of(&write.key().name);
        let stays = writes[at..].iter().take(2).any(W::continues);
        let earlier = *counts.entry(write.key()).and_modify(|count| *count += 1).or_insert(0);
        let (section, bytes) = partitions.entry(partition).or_insert((0, 0));
        ranked.push(((*section, if stays { usize::MAX } else { earlier }, *bytes), (partition, write)));
        *section += usize::from(stays);
        *bytes += write.bytes();
        yielder.after(0).await;
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, write)| write).collect()
}

/// The most keys of a batch while so many partitions are written to. Each has one batch under way, so few partitions need
/// longer ones to keep a node busy.
fn most_keys(lone_time: Duration, partitions: usize) -> usize {
    let by_time = usize::try_from(lone_time.as_millis()).unwrap_or(0) * KEYS_PER_MS;
    by_time.max(MAX_IMPORTED / partitions).clamp(MIN_BATCH_KEYS, MAX_IMPORTED)
}

/// How many of these writes share an entry: those of different keys, up to the limits of a batch.
fn batch_length(writes: &[&impl BulkWrite], most_keys: usize) -> usize {
    let mut keys = HashSet::with_capacity(writes.len().min(most_keys));
    let mut bytes = 0;
    let fitting = writes.iter().take(most_keys).take_while(|write| {
        bytes += write.bytes();
        !write.continues() && bytes <= MAX_IMPORTED_BYTES && keys.insert(write.key())
    });
    fitting.count().max(1)
}

fn transaction(batch: &[&impl BulkWrite]) -> Operation {
    debug_assert!(batch.is_sorted_by_key(|write| write.key()));
    let conditions = batch.iter().filter_map(|write| write.condition().map(|it| (write.key().clone(), it)));
    let changes = batch.iter().map(|write| (write.key().clone(), write.change().clone()));
    Operation::Transact { part: Part { conditions: conditions.collect(), changes: changes.collect() } }
}

/// A plain put or delete where there is one: a leader lets that queue up at a contended key, and refuses a transaction.
fn lone_operation(write: &impl BulkWrite) -> Operation {
    let key = &write.key().name;
    let is_plain = write.key().is_plain() && write.condition().is_none();
    match write.change() {
        Change::Put { value, ttl_ms, token: None } if is_plain => {
            Operation::Put { key: key.clone(), value: value.clone(), ttl_ms: *ttl_ms }
        }
        Change::Delete { token: None } if is_plain => Operation::Delete { key: key.clone() },
        _ => transaction(&[write]),
    }
}

/// Records the writes of a committed transaction.
fn record_applied<J: BulkJob>(job: &J, batch: &[&J::Write], results: &[i64]) {
    debug_assert_eq!(batch.iter().filter(|write| write.change().has_result()).count(), results.len());
    let mut results = results.iter();
    for write in batch {
        let result = if write.change().has_result() { results.next() } else { None };
        let was_absent = matches!(write.change(), Change::Delete { .. }) && result == Some(&0);
        job.record(write, if was_absent { WriteOutcome::WasAbsent } else { WriteOutcome::Applied });
    }
}

#[cfg(test)]
#[test]
fn batches_are_long_only_in_a_far_swarm_or_for_few_partitions() {
    for (lone_ms, partitions, keys) in
        [(3, 32, 128), (16, 32, 512), (300, 32, 1024), (4, 2, 512), (0, 1, 1024)]
    {
        assert_eq!(
            most_keys(Duration::from_millis(lone_ms), partitions),
            keys,
            "{lone_ms} ms, {partitions} partitions"
        );
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_repeated_key_moves_back_but_not_past_a_collection_in_parts() {
    /// A key, and its place. A capital continues the write before it.
    struct Row(Key, usize, bool);
    impl BulkWrite for Row {
        fn key(&self) -> &Key {
            &self.0
        }
        fn change(&self) -> &Change {
            &Change::Delete { token: None }
        }
        fn continues(&self) -> bool {
            self.2
        }
    }
    let row = |(at, key): (usize, char)| {
        Row(key.to_lowercase().to_string().as_str().into(), at, key.is_uppercase())
    };
    let rows: Vec<_> = "aabbcCCaadd".chars().enumerate().map(row).collect();
    let net = crate::handle::testing::Net::of(roundtable_core::id::SwarmId(7), 1);
    let view = net.client().internal().known_view().await.unwrap();
    let order: Vec<_> = in_turns(&view, &rows).await.iter().map(|(_, row)| row.1).collect();
    assert_eq!(order, [0, 2, 1, 3, 4, 5, 6, 9, 10, 7, 8]);
}
