//! Runs plans on a swarm, through a [`Client`].
//!
//! **Truth.** An answer is given only for what has happened. An error with the code `CLUSTERDOWN`, `TRYAGAIN`, `OOM` or
//! `MISCONF` says that nothing has changed: some clients send the command again after the first two. An unknown outcome
//! has the code `ERR`, which no client repeats by itself. `FENCED` is ours: a later holder of a lock has come first.

use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::Either;
use futures::stream::{self, FuturesUnordered};
use tokio::sync::mpsc;

use super::plan::{Plan, schedule};
use super::reply::Reply;
use super::scripts::{Engine, Interrupted, Scripts};
use super::session::Shared;
use super::transaction::{Effects, Read, Transaction, Unfinished, Watched};
use super::update::{Slot, Update, answer_of};
use crate::client::{Client, Error, Outcome, Retry, TransactionError, failure};
use crate::state_machine::{self, Abort, Condition, Entry, Operation, Transacted};
use crate::time::Timestamp;
use crate::wire::Rpc;

/// Keys that one command reads or changes at the same time.
const PARALLEL_KEYS: usize = 64;
/// Memory for what the commands of all connections have read, and for answers that their clients have not taken.
const MAX_READ_BYTES: usize = 256 * 1024 * 1024;

/// The memory for what commands read. All connections of a server share it.
#[derive(Debug, Default)]
pub(super) struct Reads(AtomicUsize);

impl Reads {
    /// `false`: there is too little left.
    fn take(&self, bytes: usize) -> bool {
        let add = |taken: usize| taken.checked_add(bytes).filter(|taken| *taken <= MAX_READ_BYTES);
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }
}

/// Why a command did not happen.
#[derive(Debug)]
pub(super) enum Failure {
    Swarm(TransactionError),
    /// For a reason of its own.
    Refused(Reply),
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        Self::Swarm(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Swarm(error.into())
    }
}

impl From<Interrupted> for Failure {
    fn from(interrupted: Interrupted) -> Self {
        Self::Refused(Reply::Error(interrupted.to_string()))
    }
}

impl Failure {
    pub(super) fn into_reply(self) -> Reply {
        match self {
            Self::Swarm(TransactionError::Store(error)) => refusal(&error),
            Self::Swarm(conflict) => Reply::Error(format!("TRYAGAIN {conflict}: nothing was changed")),
            Self::Refused(reply) => reply,
        }
    }
}

/// The data, as the commands of one pipeline use it.
#[derive(Debug)]
pub(super) struct Store<'a, R> {
    pub(super) client: Client<R>,
    /// When the last answer is due, in microseconds by the client's clock. Each success gives the rest more time.
    until: AtomicU64,
    reads: &'a Reads,
    pub(super) scripts: &'a Scripts,
    // Invariant: counted in `reads`.
    read: AtomicUsize,
}

impl<R> Drop for Store<'_, R> {
    fn drop(&mut self) {
        self.give_back(self.read.load(Ordering::Relaxed));
    }
}

impl<R> Store<'_, R> {
    /// What was read is no longer needed.
    fn give_back(&self, bytes: usize) {
        let before = self.read.fetch_sub(bytes, Ordering::Relaxed);
        debug_assert!(bytes <= before, "{bytes} of {before}");
        self.reads.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl<'a, R: Rpc> Store<'a, R> {
    /// Takes memory from the server's [`Reads`] until it is dropped. The client's deadline is the longest that a command
    /// takes, and those after it in a pipeline if it fails.
    pub(super) fn new(client: &Client<R>, shared: &'a Shared) -> Self {
        let until = AtomicU64::new((client.now() + client.deadline()).as_micros());
        let Shared { reads, scripts, .. } = shared;
        Self { client: client.clone(), until, reads, scripts, read: AtomicUsize::new(0) }
    }

    /// A client whose next operation ends in time.
    pub(super) fn client(&self) -> Result<Client<R>, Error> {
        let until = Timestamp::from_micros(self.until.load(Ordering::Relaxed));
        match until.since(self.client.now()) {
            Duration::ZERO => Err(Error::Overloaded),
            left => Ok(self.client.with_deadline(left)),
        }
    }

    /// Runs the plans of a pipeline. Sends each answer with its number as soon as it is there; `answers` has capacity
    /// for all.
    pub(super) async fn run_all(&self, plans: Vec<Plan>, answers: mpsc::Sender<(usize, Reply)>) {
        let stages = schedule(&plans);
        let mut plans: Vec<Option<Plan>> = plans.into_iter().map(Some).collect();
        for lanes in stages {
            let lanes = lanes.into_iter().map(|lane| {
                let lane: Vec<_> =
                    lane.into_iter().filter_map(|number| Some((number, plans[number].take()?))).collect();
                let answers = &answers;
                // Boxed here, or it would be copied several times on its way.
                Box::pin(async move {
                    for (number, plan) in lane {
                        // Fails only if the client is gone.
                        drop(answers.try_send((number, self.run(plan).await)));
                    }
                })
            });
            lanes.collect::<FuturesUnordered<_>>().count().await;
        }
    }

    pub(super) fn run(&self, plan: Plan) -> impl Future<Output = Reply> {
        match plan {
            Plan::Update(update) if update.keys().len() <= 1 => {
                Either::Left(
                    async move { self.update(&update).await.unwrap_or_else(|error| refusal(&error)) },
                )
            }
            // Most commands are about one key, and should not pay for the size of this future.
            plan => Either::Right(Box::pin(self.run_other(plan))),
        }
    }

    async fn run_other(&self, plan: Plan) -> Reply {
        let result = match plan {
            Plan::Answer(reply) => Ok(reply),
            Plan::Update(_) | Plan::Script(_) => self.transact_one(plan).await,
            Plan::Watch(watched) => self.watch(watched).await.map_err(Failure::from),
            Plan::Transaction(transaction) => {
                let replies = self.transact(transaction).await;
                replies.map(|replies| replies.map_or(Reply::NilArray, Reply::Array))
            }
            Plan::Scripts(command) => return self.script_command(command).await,
            Plan::Split { parts, join, changes } => {
                let parts = parts.into_iter().map(|part| async move { self.update(&part).await });
                let results: Vec<_> = stream::iter(parts).buffered(PARALLEL_KEYS).collect().await;
                return joined(results, join, changes);
            }
            Plan::Everything(everything) => return self.everything(everything).await,
            Plan::Lock(command) => return self.lock(command).await,
            Plan::Subscribed { channels, events, reply } => {
                channels.ready(events).await;
                return reply;
            }
        };
        if result.is_ok() {
            self.extend();
        }
        result.unwrap_or_else(Failure::into_reply)
    }

    /// Each success gives the commands behind it more time.
    fn extend(&self) {
        self.until.store((self.client.now() + self.client.deadline()).as_micros(), Ordering::Relaxed);
    }

    async fn update(&self, update: &Update) -> Result<Reply, Error> {
        let reply = self.carry_out(update).await?;
        self.extend();
        Ok(reply)
    }

    /// Runs the function of a command on one key until no other client interferes.
    async fn carry_out(&self, update: &Update) -> Result<Reply, Error> {
        if let Some(shortcut) = update.shortcut()
            && let Some(reply) = answer_of(&self.client()?.write(shortcut.clone()).await?)
        {
            return Ok(reply);
        }
        let [key] = update.keys() else { return Ok(Reply::Nil) };
        if update.only_reads() {
            // It needs no turn, however many others change the key.
            let mut slot = Slot::read(self.read_one(key).await?);
            let reply = update.run(std::slice::from_mut(&mut slot));
            let counted = self.count(reply.memory());
            self.give_back(slot.bytes());
            return counted.map(|()| reply);
        }
        let (reply, operation) = {
            let mut slot = Slot::default();
            let reply = update.run(std::slice::from_mut(&mut slot));
            (reply, (!slot.is_missing()).then(|| slot.into_operation(key.clone())))
        };
        match operation {
            Some(operation) => write(&self.client()?, operation).await.map(|()| reply),
            None => Box::pin(self.read_and_write(update, key)).await,
        }
    }

    /// For a command whose change depends on what its key holds.
    async fn read_and_write(&self, update: &Update, key: &[u8]) -> Result<Reply, Error> {
        let mut retry = Retry::new(&self.client()?);
        retry.begin(key).await.map_err(|_| Error::Locked)?;
        loop {
            match self.try_once(update, key, &retry.client()).await {
                Err(Error::Conflict { .. } | Error::Locked) => {
                    Box::pin(retry.wait([key])).await.map_err(|_| Error::Locked)?;
                }
                result => return result,
            }
        }
    }

    /// Runs the function of a command on what its key holds now. `Conflict` or `Locked`: another client was
    /// faster, or goes first.
    async fn try_once(&self, update: &Update, key: &[u8], client: &Client<R>) -> Result<Reply, Error> {
        let mut slot = Slot::read(self.read_one(key).await?);
        let read = slot.bytes();
        let reply = update.run(std::slice::from_mut(&mut slot));
        // The answer must fit before anything is changed.
        let answer = reply.memory();
        let mut result = self.count(answer);
        if result.is_ok() {
            result = write(client, slot.into_operation(key.to_vec())).await;
            if result.is_err() {
                self.give_back(answer);
            }
        }
        self.give_back(read);
        result.map(|()| reply)
    }

    async fn read_all(&self, keys: Vec<Vec<u8>>) -> Result<Read, Error> {
        let entries =
            keys.into_iter().map(|key| async move { self.read_one(&key).await.map(|entry| (key, entry)) });
        let entries: Vec<_> = stream::iter(entries).buffered(PARALLEL_KEYS).collect().await;
        entries.into_iter().collect()
    }

    async fn read_one(&self, key: &[u8]) -> Result<Option<Entry>, Error> {
        loop {
            let entry = self.client()?.get(key).await?;
            self.count(entry.as_ref().map_or(0, |entry| entry.value.len()))?;
            let Some(due) = entry.as_ref().filter(|entry| entry.ttl_ms == Some(0)) else {
                return Ok(entry);
            };
            self.give_back(due.value.len());
            // Its time is over, but no command has removed it yet. This one does, so that no later read finds it.
            match Box::pin(self.client()?.compare_and_delete(key, due.version)).await {
                Err(Error::Conflict { version: Some(_) }) => {}
                // On a full disk, or for a client that may only read, it stays a while, but its time is over all the same.
                Ok(()) | Err(Error::Conflict { version: None } | Error::StorageFull | Error::Denied(_)) => {
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Notes the versions of keys that a client watches.
    async fn watch(&self, watched: Watched) -> Result<Reply, Error> {
        let read = self.read_all(watched.keys().cloned().collect()).await?;
        for (key, seen) in &watched {
            let version = read.get(key).and_then(Option::as_ref).map(|entry| entry.version);
            seen.get_or_init(|| version);
        }
        self.give_back(bytes_of(&read));
        Ok(Reply::OK)
    }

    /// Runs a command that changes several keys.
    async fn transact_one(&self, step: Plan) -> Result<Reply, Failure> {
        let replies = self.transact(Transaction { steps: vec![step], watched: Watched::new() }).await?;
        Ok(replies.and_then(|mut replies| replies.pop()).unwrap_or(Reply::Nil))
    }

    /// Runs the commands of a transaction, and then those that are not about keys. `None`: a key that the client watches
    /// has changed, and nothing happened.
    async fn transact(&self, transaction: Transaction) -> Result<Option<Vec<Reply>>, Failure> {
        let transaction = Arc::new(transaction);
        self.find_scripts(&transaction).await?;
        let Some(Effects { mut replies, messages, .. }) = self.change(&transaction).await? else {
            return Ok(None);
        };
        let mut messages = messages.into_iter().peekable();
        for (number, (reply, step)) in replies.iter_mut().zip(&transaction.steps).enumerate() {
            if let Plan::Everything(everything) = step {
                *reply = self.everything(everything.clone()).await;
            }
            while let Some((_, message)) = messages.next_if(|(sender, _)| *sender == number) {
                // The script has ended, so it cannot be told.
                drop(self.publish(message).await);
            }
        }
        self.keep_scripts(&transaction).await;
        Ok(Some(replies))
    }

    /// Runs the commands once, over what was read.
    async fn attempt(
        &self,
        transaction: &Arc<Transaction>,
        read: &mut Read,
    ) -> Result<Result<Effects, Unfinished>, Failure> {
        if transaction.scripts().is_empty() {
            match transaction.run(read, None) {
                // It has much work: other tasks go on meanwhile.
                Err(Unfinished::TooLong) => {}
                result => return Ok(result),
            }
        }
        let limit = self.client()?.deadline();
        let (transaction, lent) = (Arc::clone(transaction), take(read));
        let run = self.scripts.threads.run(limit, move |interpreter, stop| {
            let result = transaction.run(&lent, Some(Engine { interpreter, stop }));
            (lent, result)
        });
        let (lent, result) = run.await?;
        *read = lent;
        Ok(result)
    }

    /// Runs the commands until no other client interferes, and changes the keys. `None`: a key that the client watches
    /// has changed, and nothing happened.
    async fn change(&self, transaction: &Arc<Transaction>) -> Result<Option<Effects>, Failure> {
        let mut retry = Retry::new(&self.client()?);
        loop {
            let mut read = self.read_all(transaction.declared_keys()).await?;
            let mut effects = loop {
                match self.attempt(transaction, &mut read).await? {
                    Ok(effects) => break effects,
                    Err(Unfinished::Missing(keys)) => read.extend(self.read_all(keys).await?),
                    Err(Unfinished::TooMuch | Unfinished::TooLong) => {
                        let why =
                            "the commands of this transaction read and write too much: nothing was changed";
                        return Err(Error::Refused(why.to_owned()).into());
                    }
                }
            };
            let (conditions, changes) = (take(&mut effects.conditions), take(&mut effects.changes));
            self.count(effects.bytes)?;
            let held = effects.bytes + bytes_of(&read);
            let Some(mut required) = transaction.unchanged(&read) else {
                self.give_back(held);
                return Ok(None);
            };
            let watched = required.len();
            required.extend(conditions.into_iter().filter(|(key, _)| !transaction.watched.contains_key(key)));
            let failed = if changes.is_empty() && is_readable(&required) {
                // What one read has found was true at one moment. Otherwise a second look tells whether all of it was.
                let is_one = required.iter().all(|(key, _)| read.len() == 1 && read.contains_key(key));
                if is_one { Ok(None) } else { self.first_changed(&required).await.map_err(Into::into) }
            } else {
                commit(&retry.client(), required, changes).await
            };
            let answers = if matches!(failed, Ok(None)) { effects.answer_bytes() } else { 0 };
            self.give_back(held.saturating_sub(answers));
            match failed {
                Ok(None) => return Ok(Some(effects)),
                Ok(Some(number)) if number < watched => return Ok(None),
                // Another client was faster, or goes first.
                Ok(Some(_)) | Err(TransactionError::Contended) => {}
                Err(error) => return Err(error.into()),
            }
            retry.wait(read.keys().map(Vec::as_slice)).await?;
        }
    }

    /// Reads keys again. Returns the number of the first condition that does not hold.
    async fn first_changed(&self, conditions: &[(Vec<u8>, Condition)]) -> Result<Option<usize>, Error> {
        let read = self.read_all(conditions.iter().map(|(key, _)| key.clone()).collect()).await?;
        self.give_back(bytes_of(&read));
        let holds = |(key, condition): &(Vec<u8>, Condition)| {
            let version = read.get(key).and_then(Option::as_ref).map(|entry| entry.version);
            *condition == version.map_or(Condition::Absent, Condition::Version)
        };
        Ok(conditions.iter().position(|condition| !holds(condition)))
    }

    /// Counts bytes that were read.
    pub(super) fn count(&self, bytes: usize) -> Result<(), Error> {
        if self.read.load(Ordering::Relaxed) + bytes > MAX_READ_BYTES / 2 {
            return Err(Error::Refused(format!(
                "the commands of one pipeline can read {} MiB: ask for fewer keys at a time",
                MAX_READ_BYTES >> 21
            )));
        }
        if self.reads.take(bytes) {
            self.read.fetch_add(bytes, Ordering::Relaxed);
            return Ok(());
        }
        // Others have it, until their clients have read the answers.
        Err(Error::Overloaded)
    }
}

/// Writes what a command has changed.
async fn write<R: Rpc>(client: &Client<R>, operation: Option<Operation>) -> Result<(), Error> {
    let Some(operation) = operation else { return Ok(()) };
    match client.write(operation).await? {
        state_machine::Reply::Written { .. }
        | state_machine::Reply::Deleted { .. }
        | state_machine::Reply::Transaction(Transacted::Committed { .. }) => Ok(()),
        state_machine::Reply::Transaction(Transacted::Aborted(Abort::Condition { found, .. })) => {
            Err(Error::Conflict { version: found })
        }
        other => Err(failure(&other)),
    }
}

/// Makes the changes if all conditions hold; otherwise returns the number of one that does not.
async fn commit<R: Rpc>(
    client: &Client<R>,
    conditions: Vec<(Vec<u8>, Condition)>,
    changes: Vec<(Vec<u8>, state_machine::Change)>,
) -> Result<Option<usize>, TransactionError> {
    let mut transaction = client.transaction();
    for (key, condition) in conditions {
        transaction = transaction.require(key, condition);
    }
    for (key, change) in changes {
        transaction = transaction.change(key, change);
    }
    match transaction.try_commit().await {
        Ok(_) => Ok(None),
        Err(TransactionError::Condition { number, .. }) => Ok(Some(number)),
        Err(error) => Err(error),
    }
}

/// What [`Store::count`] has counted for these keys.
fn bytes_of(read: &Read) -> usize {
    read.values().flatten().map(|entry| entry.value.len()).sum()
}

/// One answer of those to the parts of a command, which `changes` the data or only reads it.
pub(super) fn joined(
    results: Vec<Result<Reply, Error>>,
    join: fn(Vec<Reply>) -> Reply,
    changes: bool,
) -> Reply {
    let is_maybe_done = |result: &Result<Reply, Error>| {
        result.as_ref().map_or_else(|error| error.outcome() == Outcome::MayBeApplied, |_| true)
    };
    let partly = changes && results.len() > 1 && results.iter().any(is_maybe_done);
    match results.into_iter().collect::<Result<Vec<_>, _>>() {
        Ok(replies) => join(replies),
        Err(error) if partly => Reply::error(format!("maybe partly done: {error}")),
        Err(error) => refusal(&error),
    }
}

/// An error, with the code that tells clients what to do.
pub(super) fn refusal(error: &Error) -> Reply {
    let code = match error {
        Error::NoQuorum | Error::Unreachable | Error::NotServing => "CLUSTERDOWN",
        Error::Overloaded | Error::Dissolved | Error::Locked => "TRYAGAIN",
        Error::StorageFull => "MISCONF",
        Error::Denied(_) => "NOPERM",
        Error::MemoryFull => {
            return Reply::Error("OOM command not allowed when used memory > 'maxmemory'.".to_owned());
        }
        Error::Fenced { .. } | Error::TokenTooOld { .. } | Error::UnknownToken => "FENCED",
        _ => return Reply::error(error.to_string()),
    };
    Reply::Error(format!("{code} {error}: nothing was changed"))
}

/// Whether reading the keys again can tell that all conditions held at one moment. A key never has the same version
/// twice, but it can be absent twice, and exist in between.
fn is_readable(conditions: &[(Vec<u8>, Condition)]) -> bool {
    conditions.len() <= 1
        || conditions.iter().all(|(_, condition)| matches!(condition, Condition::Version(_)))
}
