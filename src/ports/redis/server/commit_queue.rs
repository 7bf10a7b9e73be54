//! The queues in which transactions wait for a group commit.

use std::collections::{HashMap, VecDeque};
use std::mem::take;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::redis::failure::ExecFailure;
use crate::redis::plan::{CommandOutput, RedisTransaction};
use roundtable_client::Error;
use roundtable_core::access::Rights;
use roundtable_core::sync::lock;

/// A joint commit takes in no more queued transactions once it has this many commands.
const MAX_STEPS: usize = 1024;

/// The queues of a server, by name. A queue exists while one of its transactions runs.
#[derive(Debug, Clone, Default)]
pub(in crate::redis) struct CommitQueues(Arc<Mutex<HashMap<Vec<u8>, Queue>>>);

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<QueuedCommit>,
    /// The length that the last head waits for. Dropping the sender wakes it.
    awaited: Option<(usize, oneshot::Sender<()>)>,
}

impl Queue {
    /// Wakes the last head if the queue is as long as it wants, or fills a commit.
    fn wake_if_full(&mut self) {
        let steps = || self.waiting.iter().map(|queued| queued.transaction.steps.len()).sum::<usize>();
        self.awaited.take_if(|(length, _)| self.waiting.len() >= *length || steps() >= MAX_STEPS);
    }
}

#[derive(Debug)]
pub(in crate::redis) struct QueuedCommit {
    pub(in crate::redis) transaction: Arc<RedisTransaction>,
    rights: Rights,
    /// Sending fails only if the commit was cancelled.
    pub(in crate::redis) tell: oneshot::Sender<Dequeued>,
}

#[derive(Debug)]
pub(in crate::redis) enum Dequeued {
    /// It is the first of the queue now.
    Head(QueueHead, Deadline),
    /// It ran with others.
    Done(Result<Vec<CommandOutput>, ExecFailure>),
    /// It must run by itself.
    Alone(Deadline),
}

/// What becomes of the deadline of a transaction that has waited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::redis) enum Deadline {
    /// The wait counts, so that an outage is reported in time.
    Kept,
    /// It begins again: the time went to the scripts of other clients.
    Renewed,
}

/// The right to commit next from the named queue. Dropping it makes the next transaction the head, and the `Deadline`
/// says whether that one's wait counts.
#[derive(Debug)]
pub(in crate::redis) struct QueueHead(CommitQueues, Vec<u8>, Deadline);

impl CommitQueues {
    pub(in crate::redis) fn has(&self, name: &[u8]) -> bool {
        lock(&self.0).contains_key(name)
    }

    pub(in crate::redis) async fn wait(
        &self,
        name: &[u8],
        own: &Arc<RedisTransaction>,
        rights: Rights,
    ) -> Dequeued {
        let (tell, told) = oneshot::channel();
        {
            let mut queues = lock(&self.0);
            let Some(queue) = queues.get_mut(name) else {
                queues.insert(name.to_vec(), Queue::default());
                return Dequeued::Head(
                    QueueHead(self.clone(), name.to_vec(), Deadline::Kept),
                    Deadline::Kept,
                );
            };
            queue.waiting.push_back(QueuedCommit { transaction: Arc::clone(own), rights, tell });
            queue.wake_if_full();
        }
        // The one that ran it was cancelled.
        told.await.unwrap_or_else(|_| Dequeued::Done(Err(Error::Unknown.into())))
    }
}

impl QueueHead {
    /// Takes the next ones out of the queue, as long as they have these rights. Their commands follow the head's `own`.
    pub(in crate::redis) fn merge(
        &self,
        own: &Arc<RedisTransaction>,
        rights: &Rights,
    ) -> (Arc<RedisTransaction>, Vec<QueuedCommit>) {
        let mut others = Vec::new();
        let mut steps = 0;
        if let Some(Queue { waiting: queue, .. }) = lock(&self.0.0).get_mut(&self.1) {
            while steps < MAX_STEPS && queue.front().is_some_and(|next| next.rights == *rights) {
                steps += queue[0].transaction.steps.len();
                others.extend(queue.pop_front());
            }
        }
        if others.is_empty() {
            return (Arc::clone(own), others);
        }
        let steps = own.steps.iter().chain(others.iter().flat_map(|other| &other.transaction.steps));
        (Arc::new(RedisTransaction::merged(steps.cloned().collect())), others)
    }

    pub(in crate::redis) fn pass_on(mut self, deadline: Deadline) {
        self.2 = deadline;
    }

    /// A future that passes on when so many more transactions have come from now on, or after `limit`.
    pub(in crate::redis) fn pass_on_after(
        self,
        arrivals: usize,
        limit: Duration,
    ) -> impl Future<Output = ()> {
        let (wake, woken) = oneshot::channel();
        if let Some(queue) = lock(&self.0.0).get_mut(&self.1) {
            queue.awaited = Some((queue.waiting.len() + arrivals, wake));
            queue.wake_if_full();
        }
        async move {
            drop(tokio::time::timeout(limit, woken).await);
            drop(self);
        }
    }
}

impl Drop for QueueHead {
    fn drop(&mut self) {
        let mut queues = lock(&self.0.0);
        let mut waiting = std::iter::from_fn(|| queues.get_mut(&self.1)?.waiting.pop_front());
        let Some(next) = waiting.find(|it| !it.tell.is_closed()) else { return drop(queues.remove(&self.1)) };
        drop(queues);
        // If that transaction was cancelled just now, the `QueueHead` is dropped again, and passes to the one after it.
        drop(next.tell.send(Dequeued::Head(Self(self.0.clone(), take(&mut self.1), Deadline::Kept), self.2)));
    }
}
