//! Runs the commands of a pipeline, so that no client can see them out of order.
//!
//! **Problem.** One command after the other would cost a round trip each. All at once would let `GET counter` overtake
//! `SET lock NX`, since their keys are in different partitions.
//!
//! **Method.** Neighbouring commands on keys run as one transaction: they travel together, and happen at one moment.
//! That is only a faster way. If it meets other clients, or one of the commands is refused, nothing has happened, and the
//! commands run in smaller groups, at last one by one.
//!
//! **Many pipelines.** Each would cost two log entries in each of its partitions, and they would often meet. So they wait
//! in one [line](super::lines), and commit together. If those of different servers meet, the servers take turns.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::lines::{First, Told};
use super::plan::Plan;
use super::reply::Reply;
use super::store::{Failure, Store};
use super::transaction::{Effects, Transaction};
use crate::client::{Error, TransactionError};

/// Fewer commands than this are faster one by one. A group that has failed is cut into this many.
const MIN_GROUP: usize = 4;
/// The name of the line and the turn of pipelines. A client that has such a key only shares them.
const LINE: &[u8] = b"\0pipelines";
/// So many pipelines of a server write without waiting for each other, unless they meet.
const MAX_ALONE: usize = 4;
/// Attempts of pipelines together, before each runs by itself.
const MAX_ATTEMPTS: usize = 4;
/// Longest wait for a turn: most of the deadline must be left for the commands.
const MAX_TURN_WAIT: Duration = Duration::from_millis(500);
/// After a partition has failed them, pipelines run apart for this long: many of them don't need it.
const APART: Duration = Duration::from_secs(10);

/// What the pipelines of a server know of each other.
#[derive(Debug)]
pub(super) struct Pipelines {
    alone: Semaphore,
    /// In microseconds, by the client's clock.
    apart_until: AtomicU64,
}

impl Default for Pipelines {
    fn default() -> Self {
        Self { alone: Semaphore::new(MAX_ALONE), apart_until: AtomicU64::new(0) }
    }
}

/// Neighbouring commands.
type Group = Vec<Arc<Plan>>;

/// Cuts a pipeline into groups that can each be a transaction. Reads before the first write are a group of their own:
/// they need no log, and their answers need not wait.
fn groups(plans: Vec<Plan>) -> VecDeque<Group> {
    let mut groups = VecDeque::<Group>::new();
    let (mut is_open, mut changes) = (false, false);
    for plan in plans {
        let is_on_keys = plan.updates().is_some();
        let joins = is_open && is_on_keys && (changes || plan.only_reads());
        if !joins {
            (is_open, changes) = (is_on_keys, !plan.only_reads());
        }
        match groups.back_mut() {
            Some(group) if joins => group.push(Arc::new(plan)),
            _ => groups.push_back(vec![Arc::new(plan)]),
        }
    }
    groups
}

impl Store<'_> {
    /// Sends each answer as soon as it is there; `answers` has capacity for all.
    pub(super) async fn run_all(&self, plans: Vec<Plan>, answers: mpsc::Sender<Reply>) {
        // Fails only if the client is gone.
        let answer = |reply| drop(answers.try_send(reply));
        let mut groups = groups(plans);
        while let Some(group) = groups.pop_front() {
            if group.iter().filter(|plan| !matches!(***plan, Plan::Answer(_))).count() < MIN_GROUP {
                for plan in group {
                    answer(self.run(plan).await);
                }
                continue;
            }
            match Box::pin(self.run_together(Transaction::merged(group.clone()))).await {
                Ok(replies) => replies.into_iter().for_each(answer),
                Err(failure) if failure.is_of_the_swarm() => {
                    let refusal = failure.into_reply();
                    for plan in group {
                        answer(if let Plan::Answer(reply) = &*plan { reply } else { &refusal }.clone());
                    }
                }
                Err(_) => {
                    for part in group.chunks(group.len() / MIN_GROUP).rev() {
                        groups.push_front(part.to_vec());
                    }
                }
            }
        }
    }

    async fn run_together(&self, transaction: Transaction) -> Result<Vec<Reply>, Failure> {
        let transaction = Arc::new(transaction);
        let effects = if transaction.has_one_key() {
            self.change(&transaction).await?
        } else if transaction.steps.iter().all(|step| step.only_reads()) {
            self.attempt_once(&transaction).await?
        } else {
            self.write_with_others(&transaction).await?
        };
        self.extend();
        Ok(effects.map(|effects| effects.replies).unwrap_or_default())
    }

    async fn write_with_others(&self, own: &Arc<Transaction>) -> Result<Option<Effects>, Failure> {
        let Pipelines { alone, apart_until } = &self.shared.pipelines;
        if self.client.now().as_micros() < apart_until.load(Ordering::Relaxed) {
            return self.attempt_once(own).await;
        }
        if !self.is_contended(LINE)
            && let Ok(_alone) = alone.try_acquire()
        {
            match self.attempt_once(own).await {
                Err(Failure::Swarm(TransactionError::Contended)) => self.client.note_contended(LINE),
                result => return result,
            }
        }
        match self.shared.lines.wait(LINE, own, self.client.rights()).await {
            Told::First(first) => self.lead_pipelines(first, own).await,
            Told::Done(result) => self.answered(self.memory.bytes(), result),
            Told::Alone => self.attempt_once(own).await,
        }
    }

    async fn lead_pipelines(&self, first: First, own: &Arc<Transaction>) -> Result<Option<Effects>, Failure> {
        let (before, mut retry) = (self.memory.bytes(), self.retry()?);
        let mut has_turn = self.client.is_contended(LINE) && self.in_time(retry.begin(LINE)).await;
        let joined = first.join(own, self.client.rights());
        let mut attempts = 0;
        let result = loop {
            let result = self.attempt_in_turn(&joined.all, &retry).await;
            attempts += 1;
            match &result {
                Err(Failure::Swarm(TransactionError::Contended)) if attempts < MAX_ATTEMPTS => {
                    has_turn = self.in_time(retry.wait([LINE])).await;
                    if has_turn {
                        continue;
                    }
                }
                // Other clients keep changing their keys.
                Err(Failure::Swarm(TransactionError::Contended)) => self.keep_apart(APART / 10),
                Err(failure) if failure.is_of_the_swarm() => self.keep_apart(APART),
                // Without turns, the next ones would meet again.
                Ok(_) if has_turn && !joined.is_alone() => self.client.note_contended(LINE),
                _ => {}
            }
            break result;
        };
        drop((retry, first));
        match result {
            Err(failure)
                if !joined.is_alone()
                    && (!failure.is_of_the_swarm()
                        || matches!(failure, Failure::Swarm(TransactionError::Store(Error::NoQuorum)))) =>
            {
                joined.part();
                let Ok(retry) = self.retry() else { return Err(failure) };
                self.attempt_in_turn(own, &retry).await
            }
            result => self.answered(before, joined.share(result.map(Option::unwrap_or_default))),
        }
    }

    /// Whether the server gets its turn soon. The turn's partition may have no quorum, or another server may have gone.
    async fn in_time(&self, turn: impl Future<Output = Result<(), TransactionError>>) -> bool {
        let has_turn = matches!(timeout(MAX_TURN_WAIT, turn).await, Ok(Ok(())));
        if !has_turn {
            self.keep_apart(APART);
        }
        has_turn
    }

    fn keep_apart(&self, time: Duration) {
        self.shared.pipelines.apart_until.store((self.client.now() + time).as_micros(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::commands::plan;
    use crate::redis::tests::session;

    #[test]
    fn reads_join_earlier_writes_and_other_commands_run_alone() {
        let lines = "get a,mget a b,set a 1,ping,get b,dbsize,del a b,get a";
        let plan =
            |line: &str| plan(&mut session(None), line.split(' ').map(Into::into).collect(), 0).unwrap();
        let lengths: Vec<_> = groups(lines.split(',').map(plan).collect()).iter().map(Vec::len).collect();
        assert_eq!(lengths, [2, 3, 1, 2]);
    }
}
