//! Attempts at a transaction: read what its commands need, run them, and commit if nothing of that has changed.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::scripts::Engine;
use super::store::{Failure, Store};
use super::transaction::{Effects, Question, Read, Transaction, Unfinished, learn};
use crate::client::{Error, MAX_TURNS, Retry, TransactionError};
use crate::state_machine::logged::Change;
use crate::state_machine::{Condition, Key};

/// After this many attempts, a transaction takes turns also at keys that it has not seen change: others may have theirs
/// there.
const PATIENCE: usize = 3;
/// Most runs of a script in one attempt because it has seen the time too early. It may name other keys each time.
const MAX_LATE_RUNS: usize = 3;

/// How an attempt has ended.
enum Attempt {
    /// `None`: a key that the client watches has changed, and nothing happened.
    Ended(Option<Effects>),
    /// Another client was faster, or goes first, at a key with one of these names. Nothing happened.
    Met { keys: Vec<Vec<u8>>, changed: Option<Vec<u8>> },
}

impl Store<'_> {
    /// The attempts at one transaction.
    pub(super) fn retry(&self) -> Result<Retry, Error> {
        Ok(Retry::new(&self.client()?))
    }

    /// [`Store::change`], but fails with [`TransactionError::Contended`] as soon as it meets another client.
    pub(super) async fn attempt_once(
        &self,
        transaction: &Arc<Transaction>,
    ) -> Result<Option<Effects>, Failure> {
        self.attempt_in_turn(transaction, &self.retry()?).await
    }

    /// The same, with the turn that this has.
    pub(super) async fn attempt_in_turn(
        &self,
        transaction: &Arc<Transaction>,
        retry: &Retry,
    ) -> Result<Option<Effects>, Failure> {
        match self.attempt(transaction, retry).await? {
            Attempt::Ended(effects) => Ok(effects),
            Attempt::Met { .. } => Err(TransactionError::Contended.into()),
        }
    }

    /// Attempts until the deadline, with turns at the keys where others were faster.
    pub(super) async fn insist(
        &self,
        transaction: &Arc<Transaction>,
        mut retry: Retry,
    ) -> Result<Option<Effects>, Failure> {
        let mut turns: BTreeSet<_> = transaction.line().into_iter().collect();
        let mut attempts = 0;
        loop {
            let (keys, changed) = match self.attempt(transaction, &retry).await? {
                Attempt::Ended(effects) => return Ok(effects),
                Attempt::Met { keys, changed } => (keys, changed),
            };
            attempts += 1;
            if attempts == 1 && transaction.watched.is_empty() {
                retry.insist();
            }
            if turns.len() < MAX_TURNS {
                turns.extend(changed);
            }
            let others = if attempts > PATIENCE || turns.is_empty() { MAX_TURNS - turns.len() } else { 0 };
            retry.wait(turns.iter().chain(keys.iter().take(others)).map(Vec::as_slice)).await?;
        }
    }

    /// Of all the memory that an attempt takes, only that of its answers stays counted.
    async fn attempt(&self, transaction: &Arc<Transaction>, retry: &Retry) -> Result<Attempt, Failure> {
        let before = self.memory.bytes();
        let attempt = match self.attempt_without_reading(transaction, retry).await {
            Ok(None) => match self.read_and_commit(transaction, retry).await {
                Err(Failure::Changed(key)) => {
                    Ok(Attempt::Met { keys: vec![key.clone()], changed: Some(key) })
                }
                attempt => attempt,
            },
            Ok(Some(attempt)) => Ok(attempt),
            Err(failure) => Err(failure),
        };
        let answers =
            if let Ok(Attempt::Ended(Some(effects))) = &attempt { effects.answer_bytes() } else { 0 };
        self.memory.resize(before + answers);
        attempt
    }

    /// Sends the operations themselves, if the partitions can give all answers. `None`: they cannot.
    async fn attempt_without_reading(
        &self,
        transaction: &Transaction,
        retry: &Retry,
    ) -> Result<Option<Attempt>, Failure> {
        let Some(changes) = transaction.operations() else { return Ok(None) };
        let has_edits = changes.values().any(|change| matches!(change, Change::Edit { .. }));
        if has_edits && self.is_older() {
            return Ok(None);
        }
        let keys = changes.keys().take(MAX_TURNS).map(|key| key.name.clone()).collect();
        match retry.client().try_commit(&[], &Vec::from_iter(changes)).await {
            Ok(results) => {
                let replies = transaction.answers_to(&results);
                Ok(Some(Attempt::Ended(Some(Effects { replies, ..Effects::default() }))))
            }
            Err(TransactionError::Contended) => Ok(Some(Attempt::Met { keys, changed: None })),
            // That command answers an error, and the others run.
            Err(TransactionError::Store(Error::NotAnInteger)) => Ok(None),
            Err(TransactionError::Store(Error::Unfinished)) if has_edits => {
                self.note_older();
                Ok(None)
            }
            Err(TransactionError::Store(Error::Refused(_) | Error::Limit(_))) if has_edits => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn read_and_commit(
        &self,
        transaction: &Arc<Transaction>,
        retry: &Retry,
    ) -> Result<Attempt, Failure> {
        let mut read = self.read_all(transaction.declared_keys()).await?;
        let mut effects = self.effects(transaction, &mut read).await?;
        self.count(effects.bytes)?;
        let Some(mut required) = transaction.unchanged(&read) else { return Ok(Attempt::Ended(None)) };
        let watched = required.len();
        let (conditions, changes) = (take(&mut effects.conditions), take(&mut effects.changes));
        required.extend(conditions.into_iter().filter(|(key, _)| !transaction.watched.contains_key(key)));
        let written = changes.iter().map(|(key, _)| key);
        let keys = required
            .iter()
            .map(|(key, _)| key)
            .chain(written)
            .take(MAX_TURNS)
            .map(|key| key.name.clone())
            .collect();
        let result = if changes.is_empty() {
            self.confirm(retry, &required, &read).await
        } else {
            retry.client().try_commit(&required, &changes).await.map(drop)
        };
        match result {
            Ok(()) => Ok(Attempt::Ended(Some(effects))),
            Err(TransactionError::Condition { number, .. }) if number < watched => Ok(Attempt::Ended(None)),
            Err(TransactionError::Condition { number, .. }) => {
                Ok(Attempt::Met { keys, changed: required.get(number).map(|(key, _)| key.name.clone()) })
            }
            Err(TransactionError::Contended) => Ok(Attempt::Met { keys, changed: None }),
            Err(error) => Err(error.into()),
        }
    }

    /// Runs the commands to their end, and reads the keys that they need.
    async fn effects(&self, transaction: &Arc<Transaction>, read: &mut Read) -> Result<Effects, Failure> {
        let mut late_runs = 0;
        loop {
            match self.run_commands(transaction, read).await? {
                Ok(effects) if effects.is_late && late_runs < MAX_LATE_RUNS => late_runs += 1,
                Ok(effects) => return Ok(effects),
                Err(Unfinished::Missing(keys, steps)) => {
                    read.extend(self.read_all(keys).await?);
                    learn(read, self.try_all(steps).await?);
                }
                Err(Unfinished::TooMuch | Unfinished::TooLong) => {
                    let why = "the commands of this transaction read and write too much: nothing was changed";
                    return Err(Error::Refused(why.to_owned()).into());
                }
            }
        }
    }

    /// Runs the commands once. On another thread, they can ask for what they lack.
    async fn run_commands(
        &self,
        transaction: &Arc<Transaction>,
        read: &mut Read,
    ) -> Result<Result<Effects, Unfinished>, Failure> {
        if transaction.scripts().is_empty() {
            match transaction.run(read, None, None) {
                // It has much work: other tasks go on meanwhile.
                Err(Unfinished::TooLong) => {}
                result => return Ok(result),
            }
        }
        let limit = self.client()?.deadline();
        let (transaction, mut lent) = (Arc::clone(transaction), take(read));
        let (ask, questions) = mpsc::channel(1);
        let run = self.shared.scripts.threads.run(limit, move |interpreter, stop| {
            let result = transaction.run(&mut lent, Some(Engine { interpreter, stop }), Some(&ask));
            (lent, result)
        });
        let (lent, result) = tokio::select! {
            biased;
            ran = run => ran?,
            Err(failure) = self.answer_questions(questions) => return Err(failure),
        };
        *read = lent;
        Ok(result)
    }

    async fn answer_questions(&self, mut questions: mpsc::Receiver<Question>) -> Result<(), Failure> {
        // Answering fails if the thread no longer waits.
        while let Some(question) = questions.recv().await {
            match question {
                Question::Keys(keys, answer) => drop(answer.try_send(self.read_all(keys).await?)),
                Question::Steps(steps, answer) => drop(answer.try_send(self.try_all(steps).await?)),
                Question::Swarm(question, answer) => {
                    let before = self.memory.bytes();
                    drop(answer.try_send(self.ask_everything(question).await?));
                    self.memory.resize(before);
                }
            }
        }
        Ok(())
    }

    /// Makes sure that all conditions of a transaction without changes have held at one moment.
    async fn confirm(
        &self,
        retry: &Retry,
        conditions: &[(Key, Condition)],
        read: &Read,
    ) -> Result<(), TransactionError> {
        // What one read has found was true at one moment.
        if conditions.iter().all(|(key, _)| read.len() == 1 && read.contains_key(key)) {
            return Ok(());
        }
        match retry.client().confirm(conditions).await {
            // A leader of level 1 can tell only by locking the keys.
            Err(TransactionError::Store(Error::Unfinished | Error::Refused(_))) => {}
            result => return result,
        }
        match retry.client().try_commit(conditions, &[]).await {
            Err(TransactionError::Store(Error::Unknown)) => Err(Error::TimedOut.into()),
            result => result.map(drop),
        }
    }
}
