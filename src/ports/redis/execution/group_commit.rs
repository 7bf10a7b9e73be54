//! Group commit: transactions that meet at a key wait in a queue, and commit together.
//!
//! **Problem.** Of many transactions that read and change one key at the same time, one succeeds. Key leases make that
//! fair, but each still costs a commit, so many clients would be no faster than one.
//!
//! **Method.** Within a server they wait in a queue. Its head runs the commands of all that have come meanwhile as one
//! transaction. Each sees what those before it have written, and all were sent before it began, so no client can tell. If
//! that is refused for the sake of one of them, each runs by itself.
//!
//! All [pipelines](super::pipeline) share one queue: each would cost two log entries in each of its partitions. If
//! those of different servers meet, the servers take turns: one key lease costs less than one in each partition.

use std::sync::Arc;
use std::time::Duration;

use super::attempt::Executed;
use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::{Plan, RedisTransaction};
use crate::redis::server::{Deadline, Dequeued, QueuedCommit};
use roundtable_client::client::{Engine, Error};
use roundtable_core::state_machine::{LeaseMode, MAX_KEY_BYTES};
use roundtable_core::sync::lock;

/// The name of the queue of pipelines. No key is empty.
const PIPELINES: &[u8] = &[];
/// The key on which servers get a key lease, to take turns with their pipelines. Nothing is stored there.
const TURN: &[u8] = b"\0pipelines";
/// Longest wait for that key lease: most of the deadline must be left for the commands.
const MAX_TURN_WAIT: Duration = Duration::from_millis(500);
/// Attempts of pipelines together, before each runs by itself.
const PIPELINE_ATTEMPTS: u32 = 3;
/// After a joint commit has failed, pipelines commit separately for this long: many don't need the failed partition.
const APART: Duration = Duration::from_secs(10);
/// A commit is a *crowd* if at least this many pipelines join its first, with [`CROWD_COMMANDS`] commands in all.
const CROWD_PIPELINES: usize = 8;
const CROWD_COMMANDS: usize = 256;
/// After a joint commit of many pipelines, new ones queue for a joint commit for this long.
const CROWD_DURATION: Duration = Duration::from_millis(50);
/// Under such load, a commit waits this long for more pipelines. Otherwise the clients would form two groups that
/// alternate.
const GATHER: Duration = Duration::from_millis(1);

impl PipelineStore<'_> {
    /// [`PipelineStore::execute`], together with others at the same key. Neighbours in a pipeline give up soon if
    /// they meet other clients, unless they are scripts or have only one key.
    pub(super) async fn commit(&self, own: &Arc<RedisTransaction>) -> Executed {
        let is_pipeline = own.is_merged && own.scripts().next().is_none() && !own.has_one_key();
        let is_apart = || self.client.now() < *lock(&self.shared.apart_until);
        match own.queue_name() {
            Some(name) if !is_pipeline => self.commit_at_key(&name, own).await,
            Some(_) if !is_apart() => self.commit_pipeline(own).await,
            _ => self.execute(own, &mut self.engine(if is_pipeline { 1 } else { u32::MAX })?).await,
        }
    }

    /// Commits together with the batches that have the same first key.
    async fn commit_at_key(&self, name: &[u8], own: &Arc<RedisTransaction>) -> Executed {
        // Scripts at the same key nearly always spoil each other's attempts.
        let must_queue = own.scripts().any(|script| !script.is_read_only && !script.keys.is_empty());
        if !must_queue && let Some(result) = self.try_unqueued(name, own).await {
            return result;
        }
        let head = match self.wait_in_queue(name, own).await {
            Dequeued::Head(head, _) => head,
            Dequeued::Done(result) => return result.map(Some),
            Dequeued::Alone(_) => return self.execute(own, &mut self.engine(u32::MAX)?).await,
        };
        let mut engine = self.engine(u32::MAX)?;
        if self.client.is_contended(name) {
            // Queued batches have the same first key. More arrive while this one waits for other servers.
            own.lease_keys(&mut engine);
            engine.begin().await?;
        }
        let (all, others) = head.merge(own, self.client.rights());
        let result = self.execute(&all, &mut engine).await;
        if engine.has_lost() {
            self.client.note_contended(name);
        }
        let was_held_up = result.as_ref().is_err_and(|it| it.is_contended() || it.is_of_the_swarm());
        let ran_scripts = !was_held_up && all.scripts().next().is_some();
        let deadline = if ran_scripts { Deadline::Renewed } else { Deadline::Kept };
        head.pass_on(deadline);
        match result {
            Err(failure) if !failure.is_of_the_swarm() => {
                self.disband(own, others, failure, deadline, u32::MAX).await
            }
            result => share(result, others),
        }
    }

    /// Commits with the other pipelines of this server.
    async fn commit_pipeline(&self, own: &Arc<RedisTransaction>) -> Executed {
        let is_crowded = || self.client.now() < *lock(&self.shared.crowded_until);
        if !is_crowded()
            && let Ok(_permit) = self.shared.lone_pipelines.try_acquire()
            && let Some(result) = self.try_unqueued(PIPELINES, own).await
        {
            return result;
        }
        let head = match self.wait_in_queue(PIPELINES, own).await {
            Dequeued::Head(head, _) => head,
            Dequeued::Done(result) => return result.map(Some),
            Dequeued::Alone(_) => return self.execute(own, &mut self.engine(1)?).await,
        };
        let turn = if self.client.is_contended(PIPELINES) { self.take_turn().await } else { None };
        if is_crowded() && turn.is_none() {
            tokio::time::sleep(GATHER).await;
        }
        let mut engine = self.engine(PIPELINE_ATTEMPTS)?;
        let (all, others) = head.merge(own, self.client.rights());
        let result = self.execute(&all, &mut engine).await;
        // Stay contended: without a turn, the next pipelines would conflict again.
        if engine.has_lost() || (turn.is_some() && !others.is_empty()) {
            self.client.note_contended(PIPELINES);
        }
        drop(turn);
        if others.len() >= CROWD_PIPELINES && all.steps.len() >= CROWD_COMMANDS {
            *lock(&self.shared.crowded_until) = self.client.now() + CROWD_DURATION;
        }
        drop(head);
        let Err(failure) = result else { return share(result, others) };
        if failure.is_contended() || failure.is_of_the_swarm() {
            let time = if failure.is_contended() { APART / 10 } else { APART };
            *lock(&self.shared.apart_until) = self.client.now() + time;
        }
        if failure.is_of_the_swarm() && failure.error() != Some(&Error::NoQuorum) {
            return share(Err(failure), others);
        }
        self.disband(own, others, failure, Deadline::Kept, 1).await
    }

    /// This server's turn, which ends when it is dropped. `None`: its partition has no quorum, or another server hangs.
    async fn take_turn(&self) -> Option<Engine> {
        let mut turn = Engine::new(&self.client.with_deadline(MAX_TURN_WAIT.min(self.client.deadline() / 4)));
        turn.lease_keys([(TURN, LeaseMode::Exclusive)]);
        turn.begin().await.ok().map(|()| turn)
    }

    /// Tries the transaction once without queueing, unless the queue `name` exists or lately had conflicts. `None`: the
    /// transaction must queue.
    async fn try_unqueued(&self, name: &[u8], own: &Arc<RedisTransaction>) -> Option<Executed> {
        if self.client.is_contended(name) || self.shared.queues.has(name) {
            return None;
        }
        match async { self.execute(own, &mut self.engine(1)?).await }.await {
            Err(failure) if failure.is_contended() => self.client.note_contended(name),
            result => return Some(result),
        }
        None
    }

    async fn wait_in_queue(&self, name: &[u8], own: &Arc<RedisTransaction>) -> Dequeued {
        let dequeued = self.shared.queues.wait(name, own, self.client.rights().clone()).await;
        if let Dequeued::Head(_, Deadline::Renewed) | Dequeued::Alone(Deadline::Renewed) = dequeued {
            self.extend();
        }
        dequeued
    }

    /// Runs each transaction of a group separately, after a failure that has changed nothing and may affect only some.
    async fn disband(
        &self,
        own: &Arc<RedisTransaction>,
        others: Vec<QueuedCommit>,
        failure: ExecFailure,
        deadline: Deadline,
        attempts: u32,
    ) -> Executed {
        if others.is_empty() {
            return Err(failure);
        }
        others.into_iter().rev().for_each(|other| drop(other.tell.send(Dequeued::Alone(deadline))));
        if deadline == Deadline::Renewed {
            self.extend();
        }
        self.execute(own, &mut self.engine(attempts).or(Err(failure))?).await
    }

    fn engine(&self, attempts: u32) -> Result<Engine, Error> {
        Ok(Engine::new(&self.client()?).staging().with_attempts(attempts))
    }
}

/// Splits the result of a joint commit: sends each queued transaction its outputs, and returns those of the head.
fn share(result: Executed, others: Vec<QueuedCommit>) -> Executed {
    let mut result = result.map(Option::unwrap_or_default);
    for other in others.into_iter().rev() {
        let theirs = result.as_mut().map(|all| all.split_off(all.len() - other.transaction.steps.len()));
        drop(other.tell.send(Dequeued::Done(theirs.map_err(|failure| failure.clone()))));
    }
    result.map(Some)
}

impl RedisTransaction {
    /// Whether all its commands name the same key.
    fn has_one_key(&self) -> bool {
        let mut keys = self.steps.iter().flat_map(|step| step.keys());
        keys.next().is_some_and(|first| keys.all(|key| key == first))
    }

    /// The name of the queue in which the transaction waits for a joint commit: its first key, or the hash of a script
    /// that declares no key. `None`: it watches keys or only reads, and so runs alone.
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

    /// Takes key leases on the keys that its commands name, and its scripts declare.
    fn lease_keys(&self, engine: &mut Engine) {
        let mode = |only_reads| if only_reads { LeaseMode::Shared } else { LeaseMode::Exclusive };
        for step in &self.steps {
            let mode = mode(step.only_reads());
            engine.lease_keys(step.keys().map(|key| (&key.name[..], mode)));
        }
        for script in self.scripts() {
            engine.lease_keys(script.keys.iter().map(|name| (&name[..], mode(script.is_read_only))));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::redis::tests::{merged, session};
    use roundtable_client::client::testing::{MS, Net};

    /// Commits a pipeline on keys of its own, and returns when that was done.
    async fn pipeline(store: &PipelineStore<'_>, number: usize) -> Instant {
        let sets = (0..CROWD_COMMANDS / CROWD_PIPELINES).map(|key| format!("set {number}:{key} v"));
        store.commit(&merged(sets)).await.unwrap();
        Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn pipelines_that_have_met_others_wait_for_their_turn_but_not_for_long() {
        for (has_met, held, expected) in [(false, 100, 0), (true, 100, 100), (true, 400, 250)] {
            let (net, servers) = (Net::new().upgraded(), [(); 2].map(|()| session(None).shared.clone()));
            let ours = PipelineStore::new(&net.client_drawing(1).with_deadline(1000 * MS), &servers[0]);
            let turn = PipelineStore::new(&net.client_drawing(2), &servers[1]).take_turn().await.unwrap();
            if has_met {
                ours.client.note_contended(PIPELINES);
            }
            let hold = async {
                sleep(held * MS).await;
                drop(turn);
            };
            let began = Instant::now();
            let took = tokio::join!(pipeline(&ours, 0), hold).0 - began;
            assert!(took.abs_diff(expected * MS) < 20 * MS, "{took:?}, not {expected} ms");
            sleep(10 * MS).await;
            assert!(net.is_free());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_takes_turns_for_as_long_as_its_pipelines_queue() {
        let server = session(None).shared.clone();
        let store = PipelineStore::new(&Net::new().upgraded().client(), &server);
        store.client.note_contended(PIPELINES);
        for clients in [2, 1] {
            for _ in 0..10 {
                join_all((0..clients).map(|number| pipeline(&store, number))).await;
                sleep(100 * MS).await;
            }
            assert_eq!(store.client.is_contended(PIPELINES), clients > 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_crowd_pipelines_gather_for_one_commit() {
        let (net, server) = (Net::new().upgraded(), session(None).shared.clone());
        let store = PipelineStore::new(&net.client(), &server);
        let requests = async |clients| {
            let before = net.asked();
            join_all((0..clients).map(|number| pipeline(&store, number))).await;
            net.asked() - before
        };
        requests(2 * CROWD_PIPELINES).await;
        // One for each partition.
        assert_eq!(requests(2 * CROWD_PIPELINES).await, net.states().len());
        sleep(CROWD_DURATION).await;
        assert!(requests(2).await > net.states().len());
    }
}
