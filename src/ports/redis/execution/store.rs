//! The requests of one pipeline to the swarm, within its time and its memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};

use crate::redis::budget::{Reads, Share};
use crate::redis::failure::ExecFailure;
use crate::redis::plan::Slot;
use crate::redis::server::ServerState;
use roundtable_client::internal::{failure, unexpected};
use roundtable_client::{Client, Error};
use roundtable_core::id::Version;
use roundtable_core::time::Timestamp;
use roundtable_net::future::Yielder;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{
    Abort, BYTES_PER_KEY, Condition, Database, Entry, Key, MAX_TRANSACTION_KEYS, Operation, Part, Query,
    QueryResult, Transacted,
};
use roundtable_wire::MAX_BATCH_READS;

/// Keys that one command reads or changes at the same time.
pub(super) const PARALLEL_KEYS: usize = 64;
/// Memory for what the commands of one pipeline have read, and for their answers.
const MAX_READ_BYTES: usize = 128 * 1024 * 1024;

/// The keys that were read for a transaction.
pub(super) type Read = BTreeMap<Key, Slot>;

/// The data, as the commands of one pipeline use it.
#[derive(Debug)]
pub(in crate::redis) struct PipelineStore<'a> {
    pub(super) client: Client,
    /// When the last answer is due, in microseconds by the client's clock. Each success gives the rest more time.
    until: AtomicU64,
    waits_for_quorums: AtomicBool,
    pub(super) shared: &'a Arc<ServerState>,
    /// What was read, and the answers.
    pub(in crate::redis) memory: Share,
    pub(super) reads: Reads,
}

impl<'a> PipelineStore<'a> {
    /// Has a share of the server's memory until it is dropped. The client's deadline is the longest that a command
    /// takes, and those after it in a pipeline if it fails.
    pub(in crate::redis) fn new(client: &Client, shared: &'a Arc<ServerState>) -> Self {
        let until = AtomicU64::new((client.internal().now() + client.internal().deadline()).as_micros());
        let client = client.internal().of_all_kinds();
        let memory = shared.budget.share();
        Self { client, until, waits_for_quorums: true.into(), shared, memory, reads: Reads::of_pipeline() }
    }

    /// When the last answer is due.
    pub(super) fn due(&self) -> Timestamp {
        Timestamp::from_micros(self.until.load(Ordering::Relaxed))
    }

    pub(super) fn postpone(&self, until: Timestamp) {
        self.until.fetch_max(until.as_micros(), Ordering::Relaxed);
    }

    /// A client whose next operation ends in time.
    pub(super) fn client(&self) -> Result<Client, Error> {
        match self.due().since(self.client.internal().now()) {
            Duration::ZERO => Err(Error::Overloaded),
            left if self.waits_for_quorums.load(Ordering::Relaxed) => Ok(self.client.with_deadline(left)),
            left => Ok(self.client.with_deadline(left).with_quorum_wait(Duration::ZERO)),
        }
    }

    /// Whether the commands of a failed group may run apart: it has met a conflict or a refusal, and time is left.
    pub(super) fn may_fall_back(&self, failure: &ExecFailure) -> bool {
        !failure.is_of_the_swarm() && self.client.internal().now() < self.due()
    }

    /// From now on, a command fails at once if its partition has no quorum.
    pub(super) fn stop_waiting_for_quorums(&self) {
        self.waits_for_quorums.store(false, Ordering::Relaxed);
    }

    /// Each success gives the commands behind it more time.
    pub(super) fn extend(&self) {
        self.until.store(
            (self.client.internal().now() + self.client.internal().deadline()).as_micros(),
            Ordering::Relaxed,
        );
    }

    /// Reads keys, in batches where it can. Their values stay counted.
    pub(super) async fn read_all(&self, keys: Vec<Key>) -> Result<Read, Error> {
        let before = self.memory.bytes();
        self.read_batches(keys).await.inspect_err(|_| self.memory.resize(before))
    }

    async fn read_batches(&self, keys: Vec<Key>) -> Result<Read, Error> {
        let mut read = Read::new();
        let mut rest = Vec::new();
        let mut yielder = Yielder::default();
        for keys in keys.chunks(MAX_TRANSACTION_KEYS) {
            // Values are charged to the budget only when they arrive, so reserve memory for a large batch first.
            let room = self.shared.budget.share();
            let answers = if keys.len() <= MAX_BATCH_READS || room.try_resize(keys.len() * BYTES_PER_KEY) {
                let _under_way = self.reads.begin(&self.shared.reads).await;
                self.client()?.internal().read_batch(&Vec::from_iter(keys), true).await
            } else {
                vec![None; keys.len()]
            };
            drop(room);
            for (key, answer) in keys.iter().cloned().zip(answers) {
                yielder.after(key.name.len()).await;
                match answer {
                    Some(QueryResult::Entry(entry))
                        if entry.as_ref().is_none_or(|it| it.ttl_ms != Some(0)) =>
                    {
                        read.insert(key, Slot::read(self.counted(entry)?));
                    }
                    _ => rest.push(key),
                }
            }
        }
        let one = |key| async move { self.read_one(&key, false).await.map(|it| (key, Slot::read(it))) };
        read.extend(
            stream::iter(rest).map(one).buffer_unordered(PARALLEL_KEYS).try_collect::<Vec<_>>().await?,
        );
        Ok(read)
    }

    fn counted(&self, entry: Option<Entry>) -> Result<Option<AnyEntry>, Error> {
        entry.map(AnyEntry::from).map(|entry| self.count(entry.value.len()).map(|()| entry)).transpose()
    }

    /// Reads a key, through the client's cache if it `may_cache`. Its value stays counted.
    pub(super) async fn read_one(&self, key: &Key, may_cache: bool) -> Result<Option<AnyEntry>, Error> {
        let _under_way = self.reads.begin(&self.shared.reads).await;
        loop {
            let client = self.client()?;
            let answer = if may_cache {
                client.internal().get_hot(key).await.map(QueryResult::Entry)
            } else {
                client.internal().read(Query::GetIn { key: key.clone() }).await
            };
            let version = match answer {
                Ok(QueryResult::Entry(Some(due))) if due.ttl_ms == Some(0) => due.version,
                Ok(QueryResult::Entry(entry)) => return self.counted(entry),
                other => return other.and(Err(unexpected())),
            };
            // Its time is over, but no command has removed it yet. This one does, so that no later read finds it.
            let delete = operation(key.clone(), Some(version), Change::Delete { token: None });
            match Box::pin(self.write(delete)).await {
                Err(Error::Conflict { version: Some(_) }) => {}
                // On a full disk, or for a client that may only read, it stays a while, but its time is over all the same.
                Err(Error::Conflict { .. } | Error::StorageFull | Error::Denied(_)) => return Ok(None),
                deleted => return deleted.map(|()| None),
            }
        }
    }

    /// Writes what a command has changed.
    pub(super) async fn write(&self, operation: Operation) -> Result<(), Error> {
        use Transacted::{Aborted, Committed};
        use roundtable_state_machine::Reply::{Deleted, Transaction, Written};
        match self.client()?.internal().write(operation).await? {
            Written { .. } | Deleted { .. } | Transaction(Committed { .. }) => Ok(()),
            Transaction(Aborted(Abort::Condition { found, .. })) => Err(Error::Conflict { version: found }),
            Transaction(Aborted(Abort::Fenced { current, .. })) => Err(Error::Fenced { current }),
            other => Err(failure(&other)),
        }
    }

    /// Counts bytes that were read.
    pub(super) fn count(&self, bytes: usize) -> Result<(), Error> {
        let bytes = self.memory.bytes() + bytes;
        if bytes > MAX_READ_BYTES {
            return Err(Error::Refused(format!(
                "the commands of one pipeline can read {} MiB: ask for fewer keys at a time",
                MAX_READ_BYTES >> 20
            )));
        }
        // This fails while other connections hold the rest of the budget, until their clients have read the replies.
        if self.memory.try_resize(bytes) { Ok(()) } else { Err(Error::Overloaded) }
    }

    /// Returns the memory of values that are no longer needed to the budget.
    pub(super) fn give_back(&self, bytes: usize) {
        self.memory.resize(self.memory.bytes() - bytes);
    }
}

/// The operation that changes one key, if that is at the `expected` version. Other databases need a transaction.
pub(super) fn operation(whole: Key, expected: Option<Version>, change: Change) -> Operation {
    use Change::{Delete, Expire, Increment, Put};
    let Key { database, name: key } = whole;
    match (database == Database::FIRST, expected, change) {
        (true, None, Put { value, ttl_ms, token: None }) => Operation::Put { key, value, ttl_ms },
        (true, None, Put { value, ttl_ms, token: Some(token) }) => {
            Operation::PutFenced { key, value, ttl_ms, token }
        }
        (true, None, Delete { token: None }) => Operation::Delete { key },
        (true, None, Delete { token: Some(token) }) => Operation::DeleteFenced { key, token },
        (true, Some(expected), Delete { token: None }) => Operation::CompareAndDelete { key, expected },
        (true, None, Increment { by }) => Operation::Increment { key, by },
        (true, None, Expire { ttl_ms }) => Operation::Expire { key, ttl_ms },
        (.., change) => {
            let key = database.key(key);
            let conditions = Vec::from_iter(expected.map(|it| (key.clone(), Condition::Version(it).into())));
            Operation::Transact { part: Part { conditions, changes: vec![(key, change)] } }
        }
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_read_of_many_keys_lets_other_tasks_run() {
    use crate::redis::tests::{merged, session};

    let (client, server) =
        (roundtable_client::internal::testing::Net::new().client(), session(None).shared.clone());
    let sets = merged((0..6000).map(|key| format!("set {key} v")));
    PipelineStore::new(&client, &server).commit(&sets).await.unwrap();
    let store = PipelineStore::new(&client, &server);
    let keys = (0..6000).map(|key| Database::FIRST.key(key.to_string().into_bytes()));
    let (mut reading, mut most_at_once) = (Box::pin(store.read_all(keys.collect())), 0);
    let read = std::future::poll_fn(|context| {
        let before = store.memory.bytes();
        let polled = reading.as_mut().poll(context);
        most_at_once = most_at_once.max(store.memory.bytes() - before);
        polled
    });
    assert_eq!(read.await.unwrap().len(), 6000);
    assert!(most_at_once < store.memory.bytes() / 2, "{most_at_once} of {}", store.memory.bytes());
}
