//! Runs a transaction through the client's [`Engine`]: reads what its commands need, and turns their effects into a draft.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::store::{PARALLEL_KEYS, PipelineStore, Read};
use super::view::{AttemptState, CommandEffects, KeysView, Missing, Question, Thread, Unfinished};
use crate::redis::failure::{ExecFailure, too_much};
use crate::redis::plan::{CommandOutput, MAX_RANGE_BYTES, RedisTransaction, Remote, Slot};
use crate::redis::server::PublishPermit;
use roundtable_client::internal::{Basis, Draft, Engine};
use roundtable_client::{Error, TransactionError};
use roundtable_core::time::{Clock, Timestamp};
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{Edited, Key, MAX_KEY_BYTES, MAX_STAGED_KEYS};

/// Most reruns in one attempt of a script that has read a key after it called `TIME`. Each run may name other keys.
const MAX_LATE_RUNS: usize = 3;
/// After this many bytes of results, the commands run again before the leader tries more steps, because those steps may
/// come from wrong guesses.
const MAX_TRIED_BYTES: usize = 4 * 1024 * 1024;
/// Commands that have got more bytes than this from remote collections run on another thread.
const QUICK_TRIED_BYTES: usize = 256 * 1024;

/// A transaction with this much [`extra_time`] is large: two attempts may not fit its deadline, and it has key leases
/// only from the second on. So the time of its first attempt doesn't count.
const LARGE: Duration = Duration::from_secs(1);

/// The output of each command. `None`: a key that the client watches has changed, and nothing happened.
pub(super) type Executed = Result<Option<Vec<CommandOutput>>, ExecFailure>;

/// Time that a transaction gets beyond the timeout: a second for 5000 keys, and one for 5 MB.
fn extra_time(keys: usize, bytes: usize) -> Duration {
    Duration::from_micros((keys.min(MAX_STAGED_KEYS) * 200 + bytes / 5) as u64)
}

impl PipelineStore<'_> {
    /// Runs the commands, changes the keys and publishes. None of the memory that this takes stays counted.
    pub(super) async fn execute(&self, transaction: &Arc<RedisTransaction>, engine: &mut Engine) -> Executed {
        let before = self.memory.bytes();
        let due = self.due();
        if let Some(outputs) = self.execute_unread(transaction, engine).await? {
            return Ok(Some(outputs));
        }
        let start = self.client.internal().now();
        let mut attempts = 0;
        let attempt = |_| {
            attempts += 1;
            if attempts == 2 && self.due().since(due) >= LARGE {
                self.postpone(self.due() + self.client.internal().now().since(start));
            }
            ExecAttempt { store: self, transaction, before, began: Clock.now(), due }.draft()
        };
        let result = match engine.run(attempt).await {
            Ok(((None, _), _) | (_, Err(TransactionError::Condition { .. }))) => Ok(None),
            Ok(((Some(mut outputs), _permits), Ok(_))) => {
                self.publish(transaction, &mut outputs).await;
                Ok(Some(outputs))
            }
            Ok((_, Err(error))) => Err(error.into()),
            Err(failure) => Err(failure),
        };
        self.memory.resize(before);
        result
    }

    /// Sends the operations themselves, if the partitions can give all answers. `None`: they cannot.
    async fn execute_unread(&self, transaction: &RedisTransaction, engine: &mut Engine) -> Executed {
        let Some(changes) = transaction.operations().map(Vec::from_iter) else { return Ok(None) };
        let has_edits = changes.iter().any(|(_, change)| matches!(change, Change::Edit { .. }));
        let extra_time = extra_time(changes.len(), changes.iter().map(|(_, change)| change.bytes()).sum());
        let draft = || Draft { changes: changes.clone(), extra_time, ..Draft::default() };
        match engine.run(|_| std::future::ready(Ok::<_, ExecFailure>(((), draft())))).await?.1 {
            Ok(results) => Ok(Some(transaction.answers_to(&results))),
            // Only the failed increment must answer an error; the other commands still run.
            Err(TransactionError::Store(Error::NotAnInteger)) => Ok(None),
            Err(TransactionError::Store(Error::Refused(_) | Error::Limit(_))) if has_edits => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

/// The outputs of an attempt, as in [`Executed`], and its permits to publish. These end with an attempt that fails.
type Attempted = (Option<Vec<CommandOutput>>, Vec<PublishPermit>);

/// One attempt at a transaction.
struct ExecAttempt<'a> {
    store: &'a PipelineStore<'a>,
    transaction: &'a Arc<RedisTransaction>,
    /// The store's memory before the transaction.
    before: usize,
    /// By the machine's clock, which the threads of scripts can read.
    began: Timestamp,
    /// The deadline without extra time.
    due: Timestamp,
}

impl ExecAttempt<'_> {
    async fn draft(self) -> Result<(Attempted, Draft), ExecFailure> {
        let Self { store, before, due, .. } = self;
        store.memory.resize(before);
        let CommandEffects { outputs, mut draft, bytes, .. } = match self.effects().await {
            Err(ExecFailure::Changed(name)) => {
                let draft = Draft { basis: Basis::Outdated(name), ..Draft::default() };
                CommandEffects { draft, ..CommandEffects::default() }
            }
            effects => effects?,
        };
        let keys = draft.conditions.len() + draft.changes.len();
        store.postpone(due + extra_time(keys, store.memory.bytes() + bytes));
        store.memory.resize(before);
        store.count(bytes)?;
        let permits = store
            .publish_permits(self.transaction, outputs.as_deref().unwrap_or_default(), &mut draft)
            .await?;
        Ok(((outputs, permits), Draft { extra_time: store.due().since(due), ..draft }))
    }

    /// Runs the commands to their end, and fetches what they need.
    async fn effects(&self) -> Result<CommandEffects, ExecFailure> {
        let mut known = AttemptState::default();
        let mut late_runs = 0;
        known.read = self.fetch(Missing { keys: self.declared_keys(), steps: Vec::new() }, 0).await?;
        loop {
            match self.run_commands(&mut known).await? {
                Ok(effects) if effects.is_late && late_runs < MAX_LATE_RUNS => late_runs += 1,
                Ok(effects) => return Ok(effects),
                Err(Unfinished::Missing(mut missing)) => {
                    let is_guess = known.lookahead.is_guessing();
                    if is_guess {
                        missing.keys.truncate((2 * MAX_STAGED_KEYS).saturating_sub(known.read.len()));
                    }
                    match self.fetch(missing, known.read.len()).await {
                        // The script may never ask for what has failed.
                        Err(failure @ ExecFailure::Swarm(_)) if is_guess && !failure.is_of_the_swarm() => {}
                        found => known.read.append(&mut found?),
                    }
                }
                Err(Unfinished::SeveralGrants) => {
                    let why = "a transaction can depend on one lock and token only: nothing was changed";
                    return Err(Error::Refused(why.to_owned()).into());
                }
                Err(Unfinished::TooMuch | Unfinished::TooLong) => return Err(too_much().into()),
            }
        }
    }

    /// The keys that scripts declare, as far as they can be keys. A script that finds them there runs only once.
    fn declared_keys(&self) -> Vec<Key> {
        let keys = self.transaction.scripts().flat_map(|script| {
            let names = script.keys.iter().filter(|name| (1..=MAX_KEY_BYTES).contains(&name.len()));
            names.map(|name| script.database.key(name.clone()))
        });
        keys.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Fetches the missing keys and results of steps. Extends the deadline for them, and for the number of keys already
    /// `read`.
    async fn fetch(&self, Missing { keys, steps }: Missing, read: usize) -> Result<Read, ExecFailure> {
        let store = self.store;
        store.postpone(self.due + extra_time(read + keys.len(), store.memory.bytes()));
        let tried = stream::iter(steps).map(|steps| self.try_steps(steps));
        tried.buffer_unordered(PARALLEL_KEYS).try_collect::<()>().await?;
        Ok(store.read_all(keys).await?)
    }

    /// Asks the leader for the results of the steps that commands want to run on a remote collection. Changes nothing.
    async fn try_steps(&self, (key, mut remote): (Key, Remote)) -> Result<(), ExecFailure> {
        let store = self.store;
        let _under_way = store.reads.begin(&store.shared.reads).await;
        let mut all = 0;
        loop {
            let (before, each) = remote.question();
            let is_lone = each.len() == 1;
            let tried = match remote.foresee(&before) {
                Some(foreseen) => foreseen,
                None => {
                    store
                        .client()?
                        .internal()
                        .try_edits(key.clone(), Some(remote.version), before, each)
                        .await?
                }
            };
            if tried.is_empty() {
                return Err(ExecFailure::Changed(key.name));
            }
            let bytes = size_of_val(&tried[..]) + tried.iter().map(Edited::bytes).sum::<usize>();
            store.count(bytes)?;
            all += bytes;
            store.postpone(self.due + extra_time(0, store.memory.bytes()));
            let has_more = remote.learn(tried) && all <= MAX_TRIED_BYTES;
            // Fetch all pages of a long range now, or the command would rerun and join the earlier pages for each new
            // one.
            if !(has_more || (is_lone && all <= MAX_RANGE_BYTES && remote.next_page())) {
                return Ok(());
            }
        }
    }

    /// Runs the commands once. On another thread, they can ask for what they lack.
    async fn run_commands(
        &self,
        known: &mut AttemptState,
    ) -> Result<Result<CommandEffects, Unfinished>, ExecFailure> {
        let Self { store, transaction, before, .. } = *self;
        let has_many_elements =
            store.memory.bytes() > before + QUICK_TRIED_BYTES && known.read.values().any(Slot::is_remote);
        if transaction.scripts().next().is_none() && !has_many_elements {
            match KeysView::run(transaction, known, None) {
                // Too much work for this task: use a thread, so that other tasks go on.
                Err(Unfinished::TooLong) => {}
                result => return Ok(result),
            }
        }
        // Fails if no time is left.
        store.client()?;
        let expired = async {
            while let Ok(client) = store.client() {
                sleep(client.internal().deadline()).await;
            }
        };
        let transaction = Arc::clone(transaction);
        let server = Arc::clone(store.shared);
        let mut lent = take(known);
        let read = lent.read.len();
        let (connection, questions) = mpsc::channel(1);
        let half_time = self.began + store.client.internal().deadline() / 2;
        let run = store.shared.scripts.threads.run(expired, move |interpreter, stop| {
            let is_slow = &|| Clock.now() > half_time;
            let thread = Thread { interpreter, stop, is_slow, server: &server, connection: &connection };
            (KeysView::run(&transaction, &mut lent, Some(thread)), lent)
        });
        let (result, lent) = tokio::select! {
            biased;
            ran = run => ran.map_err(ExecFailure::Interrupted)?,
            Err(failure) = self.answer(questions, read) => return Err(failure),
        };
        *known = lent;
        Ok(result)
    }

    async fn answer(&self, mut questions: mpsc::Receiver<Question>, read: usize) -> Result<(), ExecFailure> {
        // Answering fails if the thread no longer waits.
        while let Some(question) = questions.recv().await {
            match question {
                Question::Fetch(missing, answer) => drop(answer.try_send(self.fetch(missing, read).await?)),
                Question::Server(command, answer) => {
                    let before = self.store.memory.bytes();
                    drop(answer.try_send(self.store.server_command(command).await?));
                    self.store.memory.resize(before);
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_large_transaction_has_its_whole_time_for_the_second_attempt() {
    use crate::redis::tests::{merged, session};
    use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
    use roundtable_core::id::SwarmId;
    use roundtable_wire::Refusal;

    let net = Net::of(SwarmId(7), 1);
    let (client, other) = (net.client().with_deadline(1000 * MS), net.client_drawing(2));
    // Its 5000 conditions and 5000 changes get two more seconds.
    let appends = merged((0..5000).map(|key| format!("append {key} x")));
    let server = session(None).shared.clone();
    let (store, mut engine) = (PipelineStore::new(&client, &server), Engine::new(&client));
    let stall = async |ms: u32| {
        net.behaviour(1, NodeBehaviour::Refusing(Refusal::Overloaded));
        sleep(ms * MS).await;
        net.behaviour(1, NodeBehaviour::Sound);
    };
    let spoil = async {
        loop {
            other.put("0", "v").await.unwrap();
        }
    };
    let until_leased = async {
        while net.is_free() {
            sleep(MS).await;
        }
    };
    let hinder = async {
        stall(1500).await;
        tokio::select! {
            biased;
            () = until_leased => stall(2200).await,
            () = spoil => {}
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        () = hinder => {}
        result = store.execute(&appends, &mut engine) => assert_eq!(result.unwrap().unwrap().len(), 5000),
    }
    assert!(engine.has_lost());
}

#[cfg(all(test, feature = "lua"))]
mod tests {
    use super::*;
    use crate::redis::tests::{merged, session};
    use roundtable_client::internal::testing::Net;
    use roundtable_state_machine::MAX_DEADLINE;

    #[tokio::test]
    async fn only_merged_scripts_give_up_at_half_time() {
        let (client, server) = (Net::new().client(), session(None).shared.clone());
        for (is_merged, deadline, gives_up) in
            [(true, Duration::ZERO, true), (false, Duration::ZERO, false), (true, MAX_DEADLINE, false)]
        {
            // Extra time doesn't move half time.
            let store = PipelineStore::new(&client.with_deadline(deadline), &server);
            store.postpone(client.internal().now() + MAX_DEADLINE);
            let mut scripts = merged(["eval return 1 k"; 2]);
            Arc::get_mut(&mut scripts).unwrap().is_merged = is_merged;
            let result = store.execute(&scripts, &mut Engine::new(&store.client().unwrap())).await;
            // After a failure of size, each runs by itself.
            assert_eq!(result.err().map(|failure| failure.is_of_size()), gives_up.then_some(true));
        }
    }
}
