//! Commands that wait for an element, or for a lock.
//!
//! **Method.** The connection waits at the leaders of its keys, which wake one client for each element. Then it runs the
//! command as if it didn't wait, and waits again if another one was faster. So waiting takes nothing, and a client that has
//! left gets nothing. Within a transaction or a script, these commands don't wait.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::dispatch::{take_lock, try_again};
use super::store::PipelineStore;
use crate::redis::failure::refusal;
use crate::redis::plan::{Awaited, BlockedOn, Plan, Slot, Update};
use crate::redis::reply::Reply;
use roundtable_client::{Client, Error};
use roundtable_net::future::{ALL_AT_ONCE, boxed, join_all};
use roundtable_state_machine::collection::{Action, Head};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Edits, Key, MAX_DEADLINE, Want, strings};

/// About the memory of waiting at one key.
const WAIT_BYTES: usize = 2048;
/// Pause after the swarm has refused a command for the moment.
const PAUSE: Duration = Duration::from_millis(50);
/// Time to tell the leaders that a client waits no longer. They would find out by themselves.
const LEAVE_TIMEOUT: Duration = Duration::from_millis(500);

/// A blocked client's positions in the queues of its keys. Dropping this leaves the queues.
struct QueuePositions<'a> {
    client: Client,
    /// The number of the server's clients that wait.
    blocked: &'a AtomicUsize,
    wants: Vec<(Key, Want)>,
    position: (u64, u32),
    /// Whether a leader may have the client in a queue, and so must be told when it leaves.
    is_known: bool,
}

impl PipelineStore<'_> {
    /// Runs a command that may wait. `Err`: the client has `left`, or the server stops.
    pub(in crate::redis) async fn wait(
        &self,
        plan: Plan,
        left: impl Future<Output = io::Error>,
        stop: &CancellationToken,
    ) -> io::Result<Reply> {
        let left = stop.run_until_cancelled(left);
        match plan {
            Plan::Blocking(update, blocks) => {
                self.block(update, blocks, left.map(|it| it.unwrap_or(io::ErrorKind::Interrupted.into())))
                    .await
            }
            Plan::Lock(terms) => tokio::select! {
                biased;
                reply = take_lock(&self.client, terms) => Ok(reply),
                // The client keeps its queue position for some seconds, as it may ask again over another connection.
                left = left => left.map_or(Ok(try_again("the server stops")), Err),
            },
            plan => Ok(self.run(plan).await),
        }
    }

    /// Waits for an element. Ends with an error when the client is `gone`, unless it is taking an element then.
    async fn block(
        &self,
        update: Update,
        blocks: BlockedOn,
        gone: impl Future<Output = io::Error>,
    ) -> io::Result<Reply> {
        let mut timeout = pin!(sleep(blocks.timeout.unwrap_or(Duration::MAX)));
        let mut queues = match self.queue_positions(blocks.awaited).await {
            Ok(queues) => queues,
            Err(reply) => return Ok(reply),
        };
        // The leader sees such a command take the element, so it needs no notice that the client has left.
        let is_single = update.single.is_some();
        let plan = Arc::new(Plan::Update(update));
        let mut gone = pin!(gone);
        // With one key, queue before trying, which is fair to earlier clients. With several, try first: the element
        // must come from the first key that has one, not from the first leader to answer.
        let mut runs = queues.wants.len() > 1;
        let mut is_late = false;
        loop {
            if let Some(error) = (&mut gone).now_or_never() {
                return Err(error);
            }
            if runs {
                self.extend();
                match self.run(Arc::clone(&plan)).await {
                    Reply::Nil | Reply::NilArray => {}
                    Reply::Error(error)
                        if !is_late && ["TRYAGAIN", "CLUSTERDOWN"].iter().any(|it| error.starts_with(it)) =>
                    {
                        sleep(PAUSE).await;
                    }
                    reply => {
                        queues.is_known &= !is_single || is_late || matches!(reply, Reply::Error(_));
                        return Ok(reply);
                    }
                }
            }
            if is_late {
                return Ok(Reply::NilArray);
            }
            queues.is_known = true;
            let woken = tokio::select! {
                biased;
                error = &mut gone => return Err(error),
                () = &mut timeout => {
                    // The timeout may have been too short for a leader to answer, so look at the keys once more.
                    is_late = true;
                    self.extend();
                    let keys = queues.wants.iter().map(|(key, _)| key.clone()).collect();
                    self.read_all(keys).await.map(|read| read.values().any(Slot::exists))
                }
                woken = queues.wait() => woken.map(|()| true),
            };
            match woken {
                Ok(woken) => runs = woken,
                Err(error) => return Ok(refusal(&error)),
            }
        }
    }

    async fn queue_positions(&self, awaited: Vec<(Key, Awaited)>) -> Result<QueuePositions<'_>, Reply> {
        let bytes = awaited.iter().map(|(key, _)| WAIT_BYTES + 3 * key.name.len()).sum();
        self.count(bytes).map_err(|error| refusal(&error))?;
        let mut wants = Vec::with_capacity(awaited.len());
        for (key, awaited) in awaited {
            let want = match awaited {
                Awaited::Element(kind) => Want::Element(kind),
                Awaited::After(id) => {
                    let last = if id.get().is_none() { self.last_id(key.clone()).await? } else { 0 };
                    Want::After(*id.get_or_init(|| last))
                }
            };
            wants.push((key, want));
        }
        let blocked = &self.shared.counters.blocked_clients;
        blocked.fetch_add(1, Ordering::Relaxed);
        let position = self.client.internal().queue_position_since(self.shared.unix_us());
        // A wait outlives every failover.
        let client = self.client.with_deadline(MAX_DEADLINE).with_quorum_wait(MAX_DEADLINE);
        Ok(QueuePositions { client, blocked, wants, position, is_known: false })
    }

    async fn last_id(&self, key: Key) -> Result<u128, Reply> {
        let head = Update::edit(key, Kind::Stream, Edits::of(Kind::Stream, Action::Head), |head| {
            Reply::Bulk(head.strings)
        });
        match self.run(Plan::Update(head)).await {
            Reply::Bulk(head) => Ok(strings(&head).next().and_then(Head::decode).unwrap_or_default().last),
            refusal => Err(refusal),
        }
    }
}

impl QueuePositions<'_> {
    /// Waits until a leader wakes the client.
    async fn wait(&self) -> Result<(), Error> {
        use Error::{Denied, Limit, Refused, Revoked, Unfinished};
        let at_key = |(key, want): (Key, Want)| async move {
            loop {
                match self.client.internal().wait_for_elements(key.clone(), Some(want), self.position).await {
                    Ok(true) => return Ok(()),
                    Err(it @ (Limit(_) | Refused(_) | Unfinished | Denied(_) | Revoked)) => return Err(it),
                    Ok(false) | Err(_) => {}
                }
            }
        };
        // A client has one queue position at a key. If it reads a stream twice, the lower id wakes it.
        let mut wants = self.wants.clone();
        wants.sort_by_key(|(key, want)| (key.clone(), if let Want::After(id) = want { *id } else { 0 }));
        wants.dedup_by(|later, first| later.0 == first.0);
        wants.into_iter().map(at_key).collect::<FuturesUnordered<_>>().next().await.unwrap_or(Ok(()))
    }
}

impl Drop for QueuePositions<'_> {
    fn drop(&mut self) {
        self.blocked.fetch_sub(1, Ordering::Relaxed);
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| self.is_known) else {
            return;
        };
        let client = self.client.with_deadline(LEAVE_TIMEOUT);
        let position = self.position;
        let keys = std::mem::take(&mut self.wants).into_iter().map(|(key, _)| key);
        drop(runtime.spawn(boxed(async move {
            join_all(ALL_AT_ONCE, keys.map(|key| client.internal().wait_for_elements(key, None, position)))
                .await;
        })));
    }
}
