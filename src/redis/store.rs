//! Runs plans on a swarm, through a [`Client`].
//!
//! **Truth.** An answer is given only for what has happened. An error with the code `CLUSTERDOWN`, `TRYAGAIN`, `OOM` or
//! `MISCONF` says that nothing has changed: some clients send the command again after the first two. An unknown outcome
//! has the code `ERR`, which no client repeats by itself. `FENCED` is ours: a later holder of a lock has come first.

use std::borrow::Borrow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};

use super::budget::{Reads, Share};
use super::elements::Fetched;
use super::plan::Plan;
use super::reply::Reply;
use super::scripts::{Interrupted, note_limits};
use super::session::ServerState;
use super::slot::Slot;
use super::transaction::{Effects, Read, Transaction, Watched};
use super::update::{Update, answer_of};
use crate::client::{Client, Error, LimitError, Outcome, TransactionError, failure, unexpected};
use crate::state_machine::collection::AnyEntry;
use crate::state_machine::{
    self, Abort, Answer, BYTES_PER_KEY, Entry, Key, MAX_PART_BYTES, MAX_TRANSACTION_KEYS, Operation, Query,
    Transacted,
};
use crate::time::Timestamp;
use crate::wire::MAX_GLANCED;

/// Keys that one command reads or changes at the same time.
pub(super) const PARALLEL_KEYS: usize = 64;
/// Memory for what the commands of one pipeline have read, and for their answers.
const MAX_READ_BYTES: usize = 128 * 1024 * 1024;

/// Why a command did not happen.
#[derive(Debug, Clone)]
pub(super) enum Failure {
    Swarm(TransactionError),
    /// For a reason of its own.
    Refused(Reply),
    /// The key of this name has changed while it was read.
    Changed(Vec<u8>),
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
    /// Whether fewer commands at a time would not help, or must not be tried because these may have happened.
    pub(super) fn is_of_the_swarm(&self) -> bool {
        use Error::{Dissolved, NoQuorum, NotServing, TimedOut, Unknown, Unreachable};
        matches!(
            self,
            Self::Swarm(TransactionError::Store(
                Unknown | NoQuorum | Unreachable | NotServing | TimedOut | Dissolved
            ))
        )
    }

    /// Whether the keys are too much for one transaction, or for the memory or disk that is left.
    fn is_of_size(&self) -> bool {
        use LimitError::{TooLarge, TransactionKeys};
        matches!(
            self,
            Self::Swarm(TransactionError::Store(
                Error::Refused(_)
                    | Error::Unfinished
                    | Error::MemoryFull
                    | Error::StorageFull
                    | Error::Limit(TransactionKeys | TooLarge { limit: MAX_PART_BYTES, .. })
            ))
        )
    }

    pub(super) fn into_reply(self) -> Reply {
        match self {
            Self::Swarm(TransactionError::Store(error)) => refusal(&error),
            Self::Swarm(conflict) => Reply::Error(format!("TRYAGAIN {conflict}: nothing was changed")),
            Self::Refused(reply) => reply,
            Self::Changed(_) => Self::from(TransactionError::Contended).into_reply(),
        }
    }
}

/// The data, as the commands of one pipeline use it.
#[derive(Debug)]
pub(super) struct Store<'a> {
    pub(super) client: Client,
    /// When the last answer is due, in microseconds by the client's clock. Each success gives the rest more time.
    until: AtomicU64,
    pub(super) shared: &'a ServerState,
    /// What was read, and the answers.
    pub(super) memory: Share,
    pub(super) reads: Reads,
}

impl<'a> Store<'a> {
    /// Has a share of the server's memory until it is dropped. The client's deadline is the longest that a command
    /// takes, and those after it in a pipeline if it fails.
    pub(super) fn new(client: &Client, shared: &'a ServerState) -> Self {
        let until = AtomicU64::new((client.now() + client.deadline()).as_micros());
        Self {
            client: client.of_all_kinds().telling_unfinished(),
            until,
            shared,
            memory: shared.budget.share(),
            reads: Reads::of_pipeline(),
        }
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
        match self.due().since(self.client.now()) {
            Duration::ZERO => Err(Error::Overloaded),
            left => Ok(self.client.with_deadline(left)),
        }
    }

    /// Runs one command.
    pub(super) async fn run(&self, plan: impl Borrow<Plan> + Into<Arc<Plan>>) -> Reply {
        let result = match plan.borrow() {
            Plan::Answer(reply) => return reply.clone(),
            Plan::Update(update) if update.is_simple() => self.update(update).await.transpose(),
            Plan::Split { parts, join } if parts.len() == 1 => {
                self.update(&parts[0]).await.transpose().map(|reply| reply.map(|reply| join(vec![reply])))
            }
            _ => None,
        };
        let result = match result {
            Some(result) => result.map_err(Failure::from),
            // Most commands are about one key, and should not pay for the size of this future.
            None => Box::pin(self.run_other(plan.into())).await,
        };
        result.unwrap_or_else(Failure::into_reply)
    }

    async fn run_other(&self, plan: Arc<Plan>) -> Result<Reply, Failure> {
        let reply = match &*plan {
            Plan::Answer(reply) => return Ok(reply.clone()),
            Plan::Update(_) | Plan::Script(_) => self.transact_one(&plan).await?,
            Plan::Watch(watched) => self.watch(watched).await?,
            Plan::Transaction { transaction, has_run } => {
                let replies = self.transact(transaction).await?;
                has_run.get_or_init(|| replies.is_some());
                replies.map_or(Reply::NilArray, Reply::Array)
            }
            Plan::Scripts(command) => return Ok(self.script_command(command).await),
            Plan::Split { parts, join } if parts.len() > MAX_TRANSACTION_KEYS => {
                return Ok(self.one_by_one(parts, *join).await);
            }
            Plan::Split { parts, join } => match self.transact_one(&plan).await {
                Err(failure) if failure.is_of_size() => return Ok(self.one_by_one(parts, *join).await),
                result => result?,
            },
            Plan::Server(everything) => self.ask_everything(everything.clone()).await?,
            Plan::Lock(command) => return Ok(self.lock(command.clone()).await),
            Plan::Subscribed { channels, events, reply } => {
                channels.ready(*events).await;
                return Ok(reply.clone());
            }
        };
        self.extend();
        Ok(reply)
    }

    /// Each success gives the commands behind it more time.
    pub(super) fn extend(&self) {
        self.until.store((self.client.now() + self.client.deadline()).as_micros(), Ordering::Relaxed);
    }

    /// Runs the parts of a command that is too large for a transaction. Other clients may see some done and others not.
    async fn one_by_one(&self, parts: &[Update], join: fn(Vec<Reply>) -> Reply) -> Reply {
        let run = |number: usize| async move { self.update(&parts[number]).await?.ok_or(Error::Locked) };
        let mut answers = std::pin::pin!(stream::iter(0..parts.len()).map(run).buffered(PARALLEL_KEYS));
        let changes = parts.iter().any(|part| !part.only_reads());
        let mut results = Vec::new();
        while let Some(result) = answers.next().await {
            match result {
                Err(error) if !changes => return refusal(&error),
                result => results.push(result),
            }
        }
        joined(results, join)
    }

    /// Runs a command on one key as one read or write. `None`: it has changed nothing, and needs a transaction.
    async fn update(&self, update: &Update) -> Result<Option<Reply>, Error> {
        let reply = self.carry_out(update).await?;
        if reply.is_some() {
            self.extend();
        }
        Ok(reply)
    }

    async fn carry_out(&self, update: &Update) -> Result<Option<Reply>, Error> {
        if let Some(shortcut) = update.operation()
            && let Some(reply) = answer_of(&self.client()?.write(shortcut).await?)
        {
            return Ok(Some(reply));
        }
        let [key] = update.keys() else { return Ok(None) };
        if let Some(single) = update.single()
            && let Some(reply) = Box::pin(self.at_leader(key, single)).await?
        {
            return Ok(Some(reply));
        }
        if update.only_reads() {
            let mut slot = Slot::read(self.read_one(key, true).await?);
            let read = slot.bytes();
            let reply = update.run(std::slice::from_mut(&mut slot));
            self.give_back(read);
            return if slot.is_missing() {
                Ok(None)
            } else {
                self.count(reply.memory()).map(|()| Some(reply))
            };
        }
        let (reply, operation) = {
            let mut slot = Slot::default();
            let reply = update.run(std::slice::from_mut(&mut slot));
            (reply, (!slot.is_missing()).then(|| slot.into_operation(key.clone())))
        };
        match operation {
            Some(operation) => write(&self.client()?, operation).await.map(|()| Some(reply)),
            None => Ok(None),
        }
    }

    pub(super) async fn read_all(&self, keys: Vec<Key>) -> Result<Read, Error> {
        let (mut read, mut rest) = (Read::new(), Vec::new());
        for keys in keys.chunks(MAX_TRANSACTION_KEYS) {
            // Values are counted when they have come, so a large batch needs room before.
            let room = self.shared.budget.share();
            let answers = if keys.len() <= MAX_GLANCED || room.try_resize(keys.len() * BYTES_PER_KEY) {
                let _under_way = self.reads.begin(&self.shared.reads).await;
                self.client()?.read_batch(&Vec::from_iter(keys), true).await
            } else {
                vec![None; keys.len()]
            };
            drop(room);
            for (key, answer) in keys.iter().cloned().zip(answers) {
                match answer {
                    Some(Answer::Entry(entry))
                        if entry.as_ref().is_none_or(|entry| entry.ttl_ms != Some(0)) =>
                    {
                        read.insert(key, self.fetched(entry)?);
                    }
                    _ => rest.push(key),
                }
            }
        }
        let entries = rest
            .into_iter()
            .map(|key| async move { self.read_one(&key, false).await.map(|entry| (key, entry)) });
        read.extend(stream::iter(entries).buffer_unordered(PARALLEL_KEYS).try_collect::<Vec<_>>().await?);
        Ok(read)
    }

    fn fetched(&self, entry: Option<Entry>) -> Result<Option<Fetched>, Error> {
        let found = entry.map(AnyEntry::from);
        self.count(found.as_ref().map_or(0, |found| found.value.len()))?;
        Ok(found.map(Fetched::from))
    }

    async fn read_one(&self, key: &Key, is_lone: bool) -> Result<Option<Fetched>, Error> {
        let _under_way = self.reads.begin(&self.shared.reads).await;
        loop {
            let is_older = key.is_plain() && self.is_older();
            let query = if is_older {
                Query::Get { key: key.name.clone() }
            } else {
                Query::GetIn { key: key.clone() }
            };
            let answer = if is_lone && !is_older {
                self.client()?.get_hot(key).await.map(Answer::Entry)
            } else {
                self.client()?.read(query).await
            };
            let entry = match answer {
                Ok(Answer::Entry(entry)) => self.fetched(entry)?,
                Ok(_) => return Err(unexpected()),
                Err(Error::Unfinished) if key.is_plain() && !is_older => {
                    self.note_older();
                    continue;
                }
                Err(error) => return Err(error),
            };
            if entry.as_ref().is_none_or(|entry| entry.found.ttl_ms != Some(0)) {
                return Ok(entry);
            }
            let mut due = Slot::read(entry);
            self.give_back(due.bytes());
            due.depend();
            due.delete();
            // Its time is over, but no command has removed it yet. This one does, so that no later read finds it.
            match Box::pin(write(&self.client()?, due.into_operation(key.clone()))).await {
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
    async fn watch(&self, watched: &Watched) -> Result<Reply, Error> {
        let before = self.memory.bytes();
        let read = self.read_all(watched.keys().cloned().collect()).await;
        self.memory.resize(before);
        let read = read?;
        for (key, seen) in watched {
            let version = read.get(key).and_then(Option::as_ref).map(|entry| entry.found.version);
            seen.get_or_init(|| version);
        }
        Ok(Reply::OK)
    }

    /// Runs one command as a transaction.
    async fn transact_one(&self, step: &Arc<Plan>) -> Result<Reply, Failure> {
        let replies = self.transact(&Arc::new(Transaction::of(Arc::clone(step)))).await?;
        Ok(replies.and_then(|mut replies| replies.pop()).unwrap_or(Reply::Nil))
    }

    /// Runs the commands of a transaction, and then those that are not about keys. `None`: a key that the client watches
    /// has changed, and nothing happened.
    async fn transact(&self, transaction: &Arc<Transaction>) -> Result<Option<Vec<Reply>>, Failure> {
        self.find_scripts(transaction).await?;
        let result = self.change(transaction).await;
        note_limits(transaction, &result);
        let Some(Effects { mut replies, messages, .. }) = result? else {
            return Ok(None);
        };
        self.extend();
        let mut messages = messages.into_iter().peekable();
        for (number, (reply, step)) in replies.iter_mut().zip(&transaction.steps).enumerate() {
            if let Plan::Server(everything) = &**step {
                *reply = self.ask_everything(everything.clone()).await.unwrap_or_else(Failure::into_reply);
            }
            while let Some((_, message)) = messages.next_if(|(sender, _)| *sender == number) {
                // The script has ended, so it cannot be told.
                drop(self.publish(message).await);
            }
        }
        self.keep_scripts(transaction).await;
        Ok(Some(replies))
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
        // Others have the rest, until their clients have read the answers.
        if self.memory.try_resize(bytes) { Ok(()) } else { Err(Error::Overloaded) }
    }

    /// What was read is no longer needed.
    pub(super) fn give_back(&self, bytes: usize) {
        self.memory.resize(self.memory.bytes() - bytes);
    }
}

/// Writes what a command has changed.
async fn write(client: &Client, operation: Option<Operation>) -> Result<(), Error> {
    let Some(operation) = operation else { return Ok(()) };
    match client.write(operation).await? {
        state_machine::Reply::Written { .. }
        | state_machine::Reply::Deleted { .. }
        | state_machine::Reply::Transaction(Transacted::Committed { .. }) => Ok(()),
        state_machine::Reply::Transaction(Transacted::Aborted(Abort::Condition { found, .. })) => {
            Err(Error::Conflict { version: found })
        }
        state_machine::Reply::Transaction(Transacted::Aborted(Abort::Fenced { current, .. })) => {
            Err(Error::Fenced { current })
        }
        other => Err(failure(&other)),
    }
}

/// One answer of those to the parts of a command that deletes. A part that answers 0 has found nothing.
pub(super) fn joined(results: Vec<Result<Reply, Error>>, join: fn(Vec<Reply>) -> Reply) -> Reply {
    let is_maybe_done = |result: &Result<Reply, Error>| match result {
        Ok(reply) => *reply != Reply::Integer(0),
        Err(error) => error.outcome() == Outcome::MayBeApplied,
    };
    let partly = results.iter().any(is_maybe_done);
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
        Error::Denied(_) | Error::Revoked => "NOPERM",
        Error::MemoryFull => {
            return Reply::Error("OOM command not allowed when used memory > 'maxmemory'.".to_owned());
        }
        Error::Fenced { .. } | Error::TokenTooOld { .. } | Error::UnknownToken => "FENCED",
        _ => return Reply::error(error.to_string()),
    };
    Reply::Error(format!("{code} {error}: nothing was changed"))
}
