//! Group commit: transactions that would hinder each other wait in a queue, and commit together.
//!
//! **Problem.** Of many transactions that read and change one key at the same time, one succeeds. Key leases make that
//! fair, but each still costs a commit. And each [pipeline](super::pipeline) costs two log entries in each of its
//! partitions. So many clients would be no faster than one.
//!
//! **Rule.** A transaction that is likely to meet others waits in a queue: that of its first key, or that of all
//! pipelines. If the queue has lately met another server's, its head takes a key lease on the queue's name. Then it
//! commits all that have come as one. If that fails for a reason that not all of them share, each commits by itself.
//!
//! **Mixed groups.** A pipeline's group with scripts stays out of the queue of all pipelines, because a script may be
//! slow. If its commands begin with different keys, it may meet others at a key that is not its queue's, and each would
//! then wait for the key leases of all the others. Apart, each command goes to its own queue, or needs none. So such a
//! group gives up early, and a small one isn't even tried while one of those keys is contended.
//!
//! Each sees what those before it have written, and all were sent before the commit began, so no client can tell.

use std::sync::Arc;
use std::time::Duration;

use super::attempt::Executed;
use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::{Plan, RedisTransaction};
use crate::redis::server::{Deadline, Dequeued, QueueHead, QueuedCommit};
use roundtable_client::internal::Engine;
use roundtable_client::{Error, TransactionError};
use roundtable_state_machine::{LeaseMode, MAX_KEY_BYTES};

/// The name of the queue of pipelines. Large commits of two servers nearly always share some key, and one key lease on
/// this name costs less than one in each partition.
const PIPELINES: &[u8] = b"\0pipelines";
/// Attempts of joint pipelines, and of mixed groups that are large or joint.
const PIPELINE_ATTEMPTS: u32 = 3;
/// A mixed group with this many commands saves enough commits to be worth key leases and further attempts.
const LARGE_GROUP: usize = 16;
/// About what each command of a mixed group would take apart. The group waits no longer than that for key leases, since
/// the plain writes of other clients wait behind it.
const COMMAND_TIME: Duration = Duration::from_millis(5);
/// Longest pause between two joint commits of pipelines.
const MAX_PAUSE: Duration = Duration::from_millis(20);

impl PipelineStore<'_> {
    /// [`PipelineStore::execute`], together with others.
    pub(super) async fn commit(&self, own: &Arc<RedisTransaction>) -> Executed {
        if let Some(outputs) = self.run_exists(own).await? {
            return Ok(Some(outputs));
        }
        let Some(key) = own.first_key() else { return self.commit_alone(own).await };
        let name = if own.is_pipeline() { PIPELINES } else { &key };
        if own.is_small_mixed()
            && own.names().any(|key| key != name && self.client.internal().is_contended(key))
        {
            return Err(TransactionError::Contended.into());
        }
        if let Some(result) = self.try_unqueued(name, own).await {
            return result;
        }
        let dequeued = self.shared.queues.wait(name, own, self.client.internal().rights().clone()).await;
        if let Dequeued::Head(_, Deadline::Renewed) | Dequeued::Alone(Deadline::Renewed) = dequeued {
            self.extend();
        }
        match dequeued {
            Dequeued::Head(head, _) if name == PIPELINES => self.commit_pipelines(head, own).await,
            Dequeued::Head(head, _) => self.commit_at_key(name, head, own).await,
            Dequeued::Done(result) => result.map(Some),
            Dequeued::Alone(_) => self.commit_alone(own).await,
        }
    }

    /// A pipeline gives up as soon as it meets another client, because its commands can run in smaller groups.
    async fn commit_alone(&self, own: &Arc<RedisTransaction>) -> Executed {
        let attempts = if own.is_pipeline() || own.is_mixed() { 1 } else { u32::MAX };
        self.execute(own, &mut self.engine(attempts)?).await
    }

    /// Tries the transaction once, unless it is likely to meet others. `None`: it must queue.
    async fn try_unqueued(&self, name: &[u8], own: &Arc<RedisTransaction>) -> Option<Executed> {
        // Scripts at the same key nearly always spoil each other's attempts.
        let writes_by_script = own.scripts().any(|script| !script.is_read_only && !script.keys.is_empty());
        if writes_by_script || self.client.internal().is_contended(name) || self.shared.queues.has(name) {
            return None;
        }
        let permit = (name == PIPELINES).then(|| self.shared.lone_pipelines.try_acquire());
        let _permit = permit.transpose().ok()?;
        match async { self.execute(own, &mut self.engine(1)?).await }.await {
            Err(failure) if failure.is_contended() => self.client.internal().note_contended(name),
            result => return Some(result),
        }
        None
    }

    /// Commits the transactions that have this first key.
    async fn commit_at_key(&self, name: &[u8], head: QueueHead, own: &Arc<RedisTransaction>) -> Executed {
        let mut engine = self.engine(u32::MAX)?;
        if own.is_mixed() {
            engine = engine.with_attempts(PIPELINE_ATTEMPTS).with_lease_timeout(self.lease_timeout());
        }
        if self.client.internal().is_contended(name) {
            // More transactions arrive while this one waits for other servers.
            own.lease_keys(&mut engine);
            engine.begin().await?;
        }
        let (all, others) = head.merge(own, self.client.internal().rights());
        let has_one_attempt = others.is_empty() && own.is_small_mixed();
        if has_one_attempt {
            engine = engine.with_attempts(1);
        } else if others.is_empty() && own.is_mixed() {
            let apart = COMMAND_TIME * u32::try_from(own.steps.len()).unwrap_or(u32::MAX);
            engine = engine.with_lease_timeout(apart.min(self.lease_timeout()));
        }
        let result = self.execute(&all, &mut engine).await;
        if engine.has_lost() {
            self.client.internal().note_contended(name);
        }
        if engine.has_lost() && has_one_attempt {
            // The swarm doesn't say at which key it has lost.
            own.names().for_each(|key| self.client.internal().note_contended(key));
        }
        let was_held_up = result.as_ref().is_err_and(|it| it.is_contended() || it.is_of_the_swarm());
        let ran_scripts = !was_held_up && all.scripts().next().is_some();
        let deadline = if ran_scripts { Deadline::Renewed } else { Deadline::Kept };
        head.pass_on(deadline);
        self.conclude(own, others, result, deadline).await
    }

    /// Commits the pipelines of this server. Few of them may need a key that is leased, or a partition that has no
    /// quorum, so the joint commit doesn't wait for those.
    async fn commit_pipelines(&self, head: QueueHead, own: &Arc<RedisTransaction>) -> Executed {
        let lease =
            if self.client.internal().is_contended(PIPELINES) { self.lease_pipelines().await } else { None };
        let hasty = PipelineStore::new(&self.client()?.with_quorum_wait(Duration::ZERO), self.shared);
        let mut engine = hasty.engine(PIPELINE_ATTEMPTS)?.with_lease_timeout(self.lease_timeout());
        let began = self.client.internal().now();
        let (all, others) = head.merge(own, self.client.internal().rights());
        let result = hasty.execute(&all, &mut engine).await;
        // Stay contended: without the lease, the next pipelines would conflict again.
        if engine.has_lost() || (lease.is_some() && !others.is_empty()) {
            self.client.internal().note_contended(PIPELINES);
        }
        drop(lease);
        if result.is_ok() && !others.is_empty() {
            // These clients will probably send again. If they missed the next commit, two groups would alternate.
            let pause = MAX_PAUSE.min(self.client.internal().now().since(began) / 2);
            self.client.internal().spawn(head.pass_on_after(1 + others.len(), pause));
        } else {
            drop(head);
        }
        match result {
            Err(failure) if failure.error() == Some(&Error::NoQuorum) => {
                self.disband(own, others, failure, Deadline::Kept).await
            }
            result => self.conclude(own, others, result, Deadline::Kept).await,
        }
    }

    /// The key lease on the queue of pipelines, which ends when it is dropped. It has an engine of its own, because the
    /// first write of a commit would end it. `None`: its partition has no quorum, or another server hangs.
    async fn lease_pipelines(&self) -> Option<Engine> {
        let mut lease =
            Engine::new(&self.client.with_deadline(self.lease_timeout()).with_quorum_wait(Duration::ZERO));
        lease.lease_keys([(PIPELINES, LeaseMode::Exclusive)]);
        lease.begin().await.ok().map(|()| lease)
    }

    /// Longest wait of joint pipelines for key leases: time must be left for each to commit by itself.
    fn lease_timeout(&self) -> Duration {
        self.client.internal().deadline() / 4
    }

    /// Ends a joint commit. All share its success, or a failure of the swarm. A partition without a quorum may concern only
    /// some.
    async fn conclude(
        &self,
        own: &Arc<RedisTransaction>,
        others: Vec<QueuedCommit>,
        result: Executed,
        deadline: Deadline,
    ) -> Executed {
        match result {
            Err(failure)
                if (!failure.is_of_the_swarm() || failure.error() == Some(&Error::NoQuorum))
                    && !others.is_empty() =>
            {
                self.disband(own, others, failure, deadline).await
            }
            result => share(result, others),
        }
    }

    /// Runs each transaction of a group separately, after a failure that has changed nothing and may affect only some.
    async fn disband(
        &self,
        own: &Arc<RedisTransaction>,
        others: Vec<QueuedCommit>,
        failure: ExecFailure,
        deadline: Deadline,
    ) -> Executed {
        others.into_iter().rev().for_each(|other| drop(other.tell.send(Dequeued::Alone(deadline))));
        if deadline == Deadline::Renewed {
            self.extend();
        }
        // Without time for another attempt, the failure stands.
        self.client().or(Err(failure))?;
        self.commit_alone(own).await
    }

    pub(super) fn engine(&self, attempts: u32) -> Result<Engine, Error> {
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

/// The keys that a command names, or a script declares.
fn names_of(step: &Plan) -> impl Iterator<Item = &[u8]> {
    let declared = if let Plan::Script(script, _) = step { &script.keys[..] } else { &[] };
    declared.iter().chain(step.keys().map(|key| &key.name)).map(Vec::as_slice)
}

impl RedisTransaction {
    /// Whether its commands are neighbours in a pipeline that name several keys, and are no scripts.
    fn is_pipeline(&self) -> bool {
        let mut keys = self.steps.iter().flat_map(|step| step.keys());
        self.is_merged
            && self.scripts().next().is_none()
            && !keys.next().is_some_and(|first| keys.all(|key| key == first))
    }

    /// Whether its commands are neighbours in a pipeline that include a script, and don't all begin with the same key.
    fn is_mixed(&self) -> bool {
        let mut firsts = self.steps.iter().filter_map(|step| names_of(step).next());
        self.is_merged
            && self.scripts().next().is_some()
            && firsts.next().is_some_and(|first| firsts.any(|key| key != first))
    }

    fn is_small_mixed(&self) -> bool {
        self.steps.len() < LARGE_GROUP && self.is_mixed()
    }

    /// The keys that its commands name, and its scripts declare.
    fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.steps.iter().flat_map(|step| names_of(step))
    }

    /// Its first key, or the hash of a script that declares no key. `None`: it watches keys or only reads, and so
    /// commits alone.
    fn first_key(&self) -> Option<Vec<u8>> {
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
    use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
    use roundtable_client::layout::Layout;
    use roundtable_client::location::KeyLocation;
    #[cfg(feature = "lua")]
    use roundtable_state_machine::MAX_DEADLINE;
    use roundtable_wire::Refusal;

    /// Commits a pipeline on keys of its own, and returns when that was done.
    async fn pipeline(store: &PipelineStore<'_>, number: usize) -> Instant {
        let sets = (0..32).map(|key| format!("set {number}:{key} v"));
        store.commit(&merged(sets)).await.unwrap();
        Instant::now()
    }

    #[tokio::test(start_paused = true)]
    async fn pipelines_that_have_met_others_wait_for_the_lease_but_not_for_long() {
        for (has_met, held, expected) in [(false, 100, 0), (true, 100, 100), (true, 400, 250)] {
            let (net, servers) = (Net::new(), [(); 2].map(|()| session(None).shared.clone()));
            let ours = PipelineStore::new(&net.client_drawing(1).with_deadline(1000 * MS), &servers[0]);
            let lease =
                PipelineStore::new(&net.client_drawing(2), &servers[1]).lease_pipelines().await.unwrap();
            if has_met {
                ours.client.internal().note_contended(PIPELINES);
            }
            let hold = async {
                sleep(held * MS).await;
                drop(lease);
            };
            let began = Instant::now();
            let took = tokio::join!(pipeline(&ours, 0), hold).0 - began;
            assert!(took.abs_diff(expected * MS) < 20 * MS, "{took:?}, not {expected} ms");
            sleep(10 * MS).await;
            assert!(net.is_free());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_takes_the_lease_for_as_long_as_its_pipelines_queue() {
        let server = session(None).shared.clone();
        let store = PipelineStore::new(&Net::new().client(), &server);
        store.client.internal().note_contended(PIPELINES);
        for clients in [2, 1] {
            for _ in 0..10 {
                join_all((0..clients).map(|number| pipeline(&store, number))).await;
                sleep(100 * MS).await;
            }
            assert_eq!(store.client.internal().is_contended(PIPELINES), clients > 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_keep_sending_pipelines_share_one_commit() {
        let (net, server) = (Net::new(), session(None).shared.clone());
        let store = &PipelineStore::new(&net.client(), &server);
        let requests = async |rounds| {
            let before = net.asked();
            let client = |number| async move {
                for _ in 0..rounds {
                    pipeline(store, number).await;
                }
            };
            join_all((0..16).map(client)).await;
            sleep(MAX_PAUSE).await;
            assert!(!server.queues.has(PIPELINES));
            net.asked() - before
        };
        requests(1).await;
        // One for each partition in each further round.
        assert_eq!(requests(15).await - requests(5).await, 10 * net.states().len());
    }

    /// Each request is a script on a user's key, beside a write to a key that another client keeps changing.
    #[cfg(feature = "lua")]
    #[tokio::test(start_paused = true)]
    async fn only_a_small_mixed_group_gives_way_at_a_hot_key() {
        let script = |key: &str| format!("eval return(redis.call('incr',KEYS[1])) 1 {key}");
        let requests =
            |count| (0..count).flat_map(|user| [script(&format!("user{user}")), "append hot x".into()]);
        for (lines, gives_way) in [
            (requests(1).collect::<Vec<_>>(), true),
            (requests(LARGE_GROUP / 2).collect(), false),
            (vec![script("hot"), "append hot x".into()], false),
        ] {
            let (net, server) = (Net::new(), session(None).shared.clone());
            let (client, other) = (net.client().with_deadline(MAX_DEADLINE), net.client_drawing(2));
            let store = PipelineStore::new(&client, &server);
            let spoil = async {
                loop {
                    other.put("hot", "1").await.unwrap();
                }
            };
            let group = merged(&lines);
            let commits = async {
                // Until it has met the other client.
                loop {
                    let result = store.commit(&group).await;
                    if result.is_err() || client.internal().is_contended(b"hot") {
                        return result;
                    }
                }
            };
            let result = tokio::select! {
                result = commits => result,
                () = spoil => unreachable!(),
            };
            assert_eq!(result.err().map(|it| it.is_contended()), gives_way.then_some(true), "{lines:?}");
        }
    }

    #[cfg(feature = "lua")]
    #[tokio::test(start_paused = true)]
    async fn a_small_mixed_group_is_not_tried_while_a_key_outside_its_queue_is_contended() {
        let script = "eval return(redis.call('incr',KEYS[1])) 1 user";
        for (lines, is_tried) in
            [([script, "incr hot"], false), (["incr hot", script], true), ([script, "incr cold"], true)]
        {
            let (net, server) = (Net::new(), session(None).shared.clone());
            let (client, group) = (net.client().with_deadline(MAX_DEADLINE), merged(lines));
            let store = PipelineStore::new(&client, &server);
            client.internal().note_contended(b"hot");
            assert_eq!(
                (store.commit(&group).await.is_ok(), net.asked() > 0),
                (is_tried, is_tried),
                "{lines:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pipeline_that_is_held_up_does_not_hold_up_those_of_its_queue() {
        for (is_leased, most) in [(true, 700 * MS), (false, 50 * MS)] {
            let (net, server) = (Net::new(), session(None).shared.clone());
            let view = net.client_drawing(3).view().await.unwrap();
            let partition =
                |key: &str| KeyLocation::of(key.as_bytes(), &view, &Layout::default()).unwrap().partition;
            let mut free =
                (0..).map(|key| format!("k{key}")).filter(|key| partition(key) != partition("held"));
            let mut keys = [(); 3].map(|()| free.by_ref().take(4).collect::<Vec<_>>());
            keys[1].push("held".to_owned());
            let mut holder = Engine::new(&net.client_drawing(2));
            if is_leased {
                // The key lease lasts twice this time.
                sleep(2000 * MS).await;
                holder.lease_keys([(&b"held"[..], LeaseMode::Exclusive)]);
                holder.begin().await.unwrap();
            } else {
                net.lead(partition("held").0, 2);
                net.behaviour(2, NodeBehaviour::Refusing(Refusal::NoQuorum));
            }
            let (client, began) = (net.client().with_deadline(2500 * MS), Instant::now());
            // So all wait in the queue.
            client.internal().note_contended(PIPELINES);
            let commit = async |keys: Vec<String>| {
                let sets = merged(keys.iter().map(|key| format!("set {key} v")));
                let result = PipelineStore::new(&client, &server).commit(&sets).await;
                (result.is_ok(), began.elapsed())
            };
            let results = join_all(keys.map(commit)).await;
            assert_eq!([results[0].0, results[1].0, results[2].0], [true, false, true]);
            assert!(results[0].1.max(results[2].1) < most, "{results:?}");
        }
    }
}
