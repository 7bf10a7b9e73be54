//! Transactions that meet at a key wait in a line, and commit together.
//!
//! **Problem.** Of many transactions that read and change one key at the same time, one succeeds. Turns make that fair, but
//! each still costs a commit, so many clients would be slower than one.
//!
//! **Method.** Within a server they wait in a line. The first takes a turn at the key, and runs the commands of all that
//! have come meanwhile as one transaction. Each sees what those before it have written, and all were sent before it
//! began, so no client can tell. If that is refused for the sake of one of them, each runs by itself.
//!
//! [Pipelines](super::pipeline) have a line, too.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use super::store::{Failure, Store};
use super::transaction::{Effects, Transaction};
use crate::client::{Error, Rights, TransactionError};
use crate::sync::lock;

/// Commands of others that join a transaction: no more once it has this many.
const MAX_STEPS: usize = 1024;

/// The lines of a server, by key. A line exists while one of its transactions runs.
#[derive(Debug, Default)]
pub(super) struct Lines(Mutex<HashMap<Vec<u8>, VecDeque<Waiting>>>);

#[derive(Debug)]
struct Waiting {
    transaction: Arc<Transaction>,
    rights: Rights,
    tell: oneshot::Sender<Told>,
}

#[derive(Debug)]
pub(super) enum Told {
    /// It is the first of the line now.
    First(First),
    /// It ran with others.
    Done(Result<Effects, Failure>),
    /// It must run by itself.
    Alone,
}

/// The first place of a line. Dropping it passes it on.
#[derive(Debug)]
pub(super) struct First {
    lines: Arc<Lines>,
    /// `None`: it was passed on.
    key: Option<Vec<u8>>,
}

impl Lines {
    fn has(&self, key: &[u8]) -> bool {
        lock(&self.0).contains_key(key)
    }

    pub(super) async fn wait(
        self: &Arc<Self>,
        key: &[u8],
        transaction: &Arc<Transaction>,
        rights: &Rights,
    ) -> Told {
        let (tell, told) = oneshot::channel();
        {
            let mut lines = lock(&self.0);
            let Some(line) = lines.get_mut(key) else {
                lines.insert(key.to_vec(), VecDeque::new());
                return Told::First(First { lines: Arc::clone(self), key: Some(key.to_vec()) });
            };
            line.push_back(Waiting { transaction: Arc::clone(transaction), rights: rights.clone(), tell });
        }
        // The one that ran it was cancelled.
        told.await.unwrap_or_else(|_| Told::Done(Err(Error::Unknown.into())))
    }
}

/// A transaction with those that have waited behind it.
#[derive(Debug)]
pub(super) struct Joined {
    pub(super) all: Arc<Transaction>,
    others: Vec<Waiting>,
}

impl First {
    /// Takes the next ones out of the line, as long as they have these rights.
    pub(super) fn join(&self, own: &Arc<Transaction>, rights: &Rights) -> Joined {
        let (mut others, mut steps) = (Vec::new(), 0);
        if let Some(key) = &self.key
            && let Some(line) = lock(&self.lines.0).get_mut(key)
        {
            while steps < MAX_STEPS && line.front().is_some_and(|next| next.rights == *rights) {
                steps += line[0].transaction.steps.len();
                others.extend(line.pop_front());
            }
        }
        if others.is_empty() {
            return Joined { all: Arc::clone(own), others };
        }
        let all = std::iter::once(own).chain(others.iter().map(|other| &other.transaction));
        let all = Arc::new(Transaction::merged(all.flat_map(|it| it.steps.iter().cloned()).collect()));
        Joined { all, others }
    }
}

// Telling fails only if the other one was cancelled.
impl Joined {
    pub(super) fn is_alone(&self) -> bool {
        self.others.is_empty()
    }

    /// Tells the others how it has ended. Returns the result for the first.
    pub(super) fn share(self, mut result: Result<Effects, Failure>) -> Result<Effects, Failure> {
        for other in self.others.into_iter().rev() {
            let theirs = result.as_mut().map(|all| all.split_off(other.transaction.steps.len()));
            drop(other.tell.send(Told::Done(theirs.map_err(|failure| failure.clone()))));
        }
        result
    }

    /// Nothing has happened: each runs by itself.
    pub(super) fn part(self) {
        for other in self.others {
            drop(other.tell.send(Told::Alone));
        }
    }
}

impl Drop for First {
    fn drop(&mut self) {
        let Some(key) = self.key.take() else { return };
        let mut lines = lock(&self.lines.0);
        while let Some(next) = lines.get_mut(&key).and_then(VecDeque::pop_front) {
            let first = Self { lines: Arc::clone(&self.lines), key: Some(key.clone()) };
            let Err(Told::First(mut unwanted)) = next.tell.send(Told::First(first)) else { return };
            unwanted.key = None;
        }
        lines.remove(&key);
    }
}

impl Store<'_> {
    /// Whether transactions have met at this key lately.
    pub(super) fn is_contended(&self, key: &[u8]) -> bool {
        self.client.is_contended(key) || self.shared.lines.has(key)
    }

    /// Runs the commands until no other client interferes, and changes the keys. `None`: a key that the client watches
    /// has changed, and nothing happened.
    pub(super) async fn change(&self, transaction: &Arc<Transaction>) -> Result<Option<Effects>, Failure> {
        let Some(key) = transaction.line() else { return self.insist(transaction, self.retry()?).await };
        if !self.is_contended(&key) {
            match self.attempt_once(transaction).await {
                Err(Failure::Swarm(TransactionError::Contended)) => self.client.note_contended(&key),
                result => return result,
            }
        }
        match self.shared.lines.wait(&key, transaction, self.client.rights()).await {
            Told::First(first) => self.lead(first, &key, transaction).await,
            Told::Done(result) => self.answered(self.memory.bytes(), result),
            Told::Alone => self.insist(transaction, self.retry()?).await,
        }
    }

    /// Counts the answers of a transaction that ran with others, beside the memory that was taken `before`.
    pub(super) fn answered(
        &self,
        before: usize,
        result: Result<Effects, Failure>,
    ) -> Result<Option<Effects>, Failure> {
        let effects = result?;
        self.memory.resize(before + effects.answer_bytes());
        Ok(Some(effects))
    }

    async fn lead(
        &self,
        first: First,
        key: &[u8],
        own: &Arc<Transaction>,
    ) -> Result<Option<Effects>, Failure> {
        let mut retry = self.retry()?;
        retry.begin(key).await?;
        let joined = first.join(own, self.client.rights());
        if joined.is_alone() {
            return self.insist(own, retry).await;
        }
        let before = self.memory.bytes();
        let result = self.insist(&joined.all, retry).await;
        // The next ones take a turn, too: without one, another server could waste all their work.
        self.client.note_contended(key);
        drop(first);
        match result {
            Err(failure) if !failure.is_of_the_swarm() => {
                joined.part();
                let Ok(retry) = self.retry() else { return Err(failure) };
                self.insist(own, retry).await
            }
            result => self.answered(before, joined.share(result.map(Option::unwrap_or_default))),
        }
    }
}
