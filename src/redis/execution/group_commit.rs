//! Group commit: transactions that meet at a key wait in a queue, and commit together.
//!
//! **Problem.** Of many transactions that read and change one key at the same time, one succeeds. Leases make that fair,
//! but each still costs a commit, so many clients would be no faster than one.
//!
//! **Method.** Within a server they wait in a queue. Its head runs the commands of all that have come meanwhile as one
//! transaction. Each sees what those before it have written, and all were sent before it began, so no client can tell. If
//! that is refused for the sake of one of them, each runs by itself.
//!
//! All [pipelines](super::pipeline) share one queue: each would cost two log entries in each of its partitions. If
//! those of different servers meet, the servers take turns: one lease costs less than one in each partition.

use std::sync::Arc;
use std::time::Duration;

use super::attempt::Executed;
use super::store::Store;
use crate::client::{Engine, Error, TransactionError};
use crate::redis::failure::Failure;
use crate::redis::plan::{Plan, Transaction};
use crate::redis::server::{Deadline, Dequeued};
use crate::state_machine::{LeaseMode, MAX_KEY_BYTES};
use crate::sync::lock;

/// The name of the queue of pipelines. No key is empty.
const PIPELINES: &[u8] = &[];
/// The key that servers lease to take turns with their pipelines. Nothing is stored there.
const TURN: &[u8] = b"\0pipelines";
/// Longest wait for that lease: most of the deadline must be left for the commands.
const MAX_TURN_WAIT: Duration = Duration::from_millis(500);
/// Attempts of pipelines together, before each runs by itself.
const PIPELINE_ATTEMPTS: u32 = 3;
/// After a partition has failed them, pipelines run apart for this long: many of them don't need it.
const APART: Duration = Duration::from_secs(10);
/// So many pipelines with so many commands in one commit are a crowd, which counts for this long.
const CROWD: (usize, usize, Duration) = (8, 256, Duration::from_millis(50));
/// The commit after a crowd waits this long for its clients. Otherwise they would take turns in two halves.
const GATHER: Duration = Duration::from_millis(1);

impl Store<'_> {
    /// [`Store::execute`], together with others at the same key. Neighbours in a pipeline give up soon if they meet other
    /// clients, unless they are scripts or have only one key.
    pub(super) async fn commit(&self, own: &Arc<Transaction>) -> Executed {
        let is_pipeline = own.is_merged && own.scripts().next().is_none() && !own.has_one_key();
        let is_apart = || self.client.now() < *lock(&self.shared.apart_until);
        match own.queue_name() {
            Some(name) if !is_pipeline => self.commit_in_queue(&name, own).await,
            Some(_) if !is_apart() => self.commit_in_queue(PIPELINES, own).await,
            _ => self.execute(own, &mut self.engine(if is_pipeline { 1 } else { u32::MAX })?).await,
        }
    }

    fn engine(&self, attempts: u32) -> Result<Engine, Error> {
        Ok(Engine::new(&self.client()?).staging().with_attempts(attempts))
    }

    /// This server's turn, which ends when it is dropped. `None`: its partition has no quorum, or another server hangs.
    async fn take_turn(&self) -> Option<Engine> {
        let mut turn = Engine::new(&self.client.with_deadline(MAX_TURN_WAIT.min(self.client.deadline() / 4)));
        turn.lease([(TURN, LeaseMode::Exclusive)]);
        turn.begin().await.ok().map(|()| turn)
    }

    async fn commit_in_queue(&self, name: &[u8], own: &Arc<Transaction>) -> Executed {
        let (queues, is_pipeline) = (&self.shared.queues, name == PIPELINES);
        let (alone, together) = if is_pipeline { (1, PIPELINE_ATTEMPTS) } else { (u32::MAX, u32::MAX) };
        // Scripts at the same key nearly always spoil each other's attempts.
        let must_queue = own.scripts().any(|script| !script.is_read_only && !script.keys.is_empty());
        let is_crowded = || is_pipeline && self.client.now() < *lock(&self.shared.crowded_until);
        if !must_queue
            && !is_crowded()
            && !self.client.is_contended(name)
            && !queues.has(name)
            && let Ok(_permit) = self.shared.lone_pipelines.try_acquire_many(is_pipeline.into())
        {
            match self.execute(own, &mut self.engine(1)?).await {
                Err(Failure::Swarm(TransactionError::Contended)) => self.client.note_contended(name),
                result => return result,
            }
        }
        let dequeued = queues.wait(name, own, self.client.rights().clone()).await;
        if let Dequeued::Head(_, Deadline::Renewed) | Dequeued::Alone(Deadline::Renewed) = dequeued {
            self.extend();
        }
        let head = match dequeued {
            Dequeued::Head(head, _) => head,
            Dequeued::Done(result) => return result.map(Some),
            Dequeued::Alone(_) => return self.execute(own, &mut self.engine(alone)?).await,
        };
        let is_contended = self.client.is_contended(name);
        let turn = if is_contended && is_pipeline { self.take_turn().await } else { None };
        if is_crowded() && turn.is_none() {
            tokio::time::sleep(GATHER).await;
        }
        let mut engine = self.engine(together)?;
        if is_contended && !is_pipeline {
            // The others have its first key, too. More of them arrive while it waits for other servers.
            own.lease_keys(&mut engine);
            engine.begin().await?;
        }
        let (others, mut steps) = (head.take_others(self.client.rights()), own.steps.clone());
        steps.extend(others.iter().flat_map(|other| other.transaction.steps.clone()));
        let all = if others.is_empty() { Arc::clone(own) } else { Arc::new(Transaction::merged(steps)) };
        let mut result = self.execute(&all, &mut engine).await.map(Option::unwrap_or_default);
        // Without a turn, the next ones would meet again.
        if engine.has_lost() || (turn.is_some() && !others.is_empty()) {
            self.client.note_contended(name);
        }
        drop(turn);
        if is_pipeline && others.len() >= CROWD.0 && all.steps.len() >= CROWD.1 {
            *lock(&self.shared.crowded_until) = self.client.now() + CROWD.2;
        }
        let (apart, is_of_some) = match &result {
            Err(Failure::Swarm(TransactionError::Contended)) => (Some(APART / 10), true),
            Err(failure) if failure.error() == Some(&Error::NoQuorum) => (Some(APART), is_pipeline),
            Err(failure) if failure.is_of_the_swarm() => (Some(APART), false),
            result => (None, result.is_err()),
        };
        let ran_scripts = apart.is_none() && all.scripts().next().is_some();
        let deadline = if ran_scripts { Deadline::Renewed } else { Deadline::Kept };
        head.pass_on(deadline);
        if let Some(time) = apart.filter(|_| is_pipeline) {
            *lock(&self.shared.apart_until) = self.client.now() + time;
        }
        // Nothing has happened then, and each runs by itself.
        let disbands = is_of_some && !others.is_empty();
        for other in others.into_iter().rev() {
            let theirs = result.as_mut().map(|all| all.split_off(all.len() - other.transaction.steps.len()));
            let done = Dequeued::Done(theirs.map_err(|failure| failure.clone()));
            drop(other.tell.send(if disbands { Dequeued::Alone(deadline) } else { done }));
        }
        if disbands && ran_scripts {
            self.extend();
        }
        if disbands && let Ok(mut engine) = self.engine(alone) {
            return self.execute(own, &mut engine).await;
        }
        result.map(Some)
    }
}

impl Transaction {
    /// Whether all its commands name the same key.
    fn has_one_key(&self) -> bool {
        let mut keys = self.steps.iter().flat_map(|step| step.keys());
        keys.next().is_some_and(|first| keys.all(|key| key == first))
    }

    /// The name at which it waits for others like it: that of its first key, or the hash of a script that declares none. `None`: it
    /// watches keys, or only reads, and so runs by itself.
    fn queue_name(&self) -> Option<Vec<u8>> {
        let first = |step: &Arc<Plan>| match &**step {
            Plan::Script(script, _) => {
                Some(script.keys.first().cloned().unwrap_or_else(|| script.hash.to_string().into_bytes()))
            }
            step => step.keys().next().map(|key| key.name.clone()),
        };
        let key = self.steps.iter().find_map(first)?;
        (self.watched.is_empty() && !self.only_reads() && (1..=MAX_KEY_BYTES).contains(&key.len()))
            .then_some(key)
    }

    /// Leases the keys that its commands name, and its scripts declare.
    fn lease_keys(&self, engine: &mut Engine) {
        let mode = |only_reads| if only_reads { LeaseMode::Shared } else { LeaseMode::Exclusive };
        for step in &self.steps {
            let mode = mode(step.only_reads());
            engine.lease(step.keys().map(|key| (&key.name[..], mode)));
        }
        for script in self.scripts() {
            engine.lease(script.keys.iter().map(|name| (&name[..], mode(script.is_read_only))));
        }
    }
}
