//! One shard, as one member sees it: the member queues for its lock, runs its function, and hands it over.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::error::is_final;
use super::member::{Member, Phase, Plan};
use super::pool::Note;
use super::{RETRY_PAUSE, Shard, ShardResult};
use crate::handle::Error;
use crate::locks::{LockError, LockGuard};
use roundtable_core::future::boxed;
use roundtable_core::mutation::{Mutation, planted};

/// The longest pause before a function that has failed starts again. After a run of this length, the pause is short again.
const MAX_RESTART_PAUSE: Duration = Duration::from_secs(10);
/// The first and the longest pause between two looks for a successor. Locks don't announce their waiters.
const LOOK_PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));
/// What a member reports of a shard whose lock it has lost.
const LOST: &str = "it was cancelled: its lock was lost";

/// Owns a shard whenever the ring says so, until the member leaves. An error ends the member.
pub(super) async fn tend(member: Arc<Member>, shard: u32) -> Result<(), Error> {
    let mut pause = RETRY_PAUSE;
    loop {
        member.plan.until(|plan| plan.phase != Phase::Serving || member.wants(shard, plan)).await;
        if member.plan.get().phase != Phase::Serving {
            return Ok(());
        }
        let note = Note { node: *member.node.get(), ..member.note.clone() };
        let lock = member.pool.client.lock(member.pool.shard_lock(shard)).lease(member.terms.lease);
        let lock = lock.note(note.to_string());
        let acquired = tokio::select! {
            biased;
            () = member.plan.until(|plan| !member.wants(shard, plan)) => continue,
            acquired = boxed(lock.acquire()) => acquired,
        };
        let guard = match acquired {
            Ok(guard) => Arc::new(guard),
            Err(LockError::Store(error)) if is_final(&error) => return Err(error),
            Err(_) => {
                sleep(RETRY_PAUSE).await;
                continue;
            }
        };
        let began = Instant::now();
        let ended = boxed(member.own(shard, &guard, note)).await;
        if let Err(error) = &ended {
            (member.terms.report)(shard, error.as_ref());
        }
        let is_lost = !guard.is_held();
        // While a task of the function uses the guard, the lock stays. If the release fails, the lease ends.
        if let Some(guard) = Arc::into_inner(guard) {
            drop(boxed(guard.release()).await);
        }
        if is_lost && planted(Mutation::ShardNotTakenAgain) {
            member.plan.until(|plan| plan.phase != Phase::Serving).await;
        }
        if ended.is_ok() || is_lost || began.elapsed() > MAX_RESTART_PAUSE {
            pause = RETRY_PAUSE;
        }
        if ended.is_err() {
            drop(timeout(pause, member.plan.until(|plan| plan.phase != Phase::Serving)).await);
            pause = (2 * pause).min(MAX_RESTART_PAUSE);
        }
    }
}

impl Member {
    fn wants(&self, shard: u32, plan: &Plan) -> bool {
        plan.phase == Phase::Serving && plan.gives(shard, &self.note)
    }

    /// Runs the function until it has handed the shard over. After an error, too, it has ended.
    async fn own(&self, number: u32, guard: &Arc<LockGuard>, note: Note) -> ShardResult {
        let closing = CancellationToken::new();
        let _closes = closing.drop_guard_ref();
        let shard = Shard {
            number,
            token: guard.token(),
            lock: Arc::downgrade(guard),
            inbox: Arc::downgrade(&self.inbox),
            news: self.inbox.open(number, guard.token()),
            closing: closing.clone(),
            clock: self.pool.client.clock(),
        };
        let function = AssertUnwindSafe(async { (self.terms.function)(shard).await }).catch_unwind();
        let handing_over = async {
            self.successor(number).await;
            self.inbox.close(number);
            closing.cancel();
            sleep(self.terms.handover).await;
        };
        let ended = tokio::select! {
            biased;
            () = guard.lost(), if !planted(Mutation::ShardKeptAfterLease) => Err(LOST.into()),
            ended = function => match ended {
                Ok(Ok(())) if !guard.is_held() => Err(LOST.into()),
                Ok(Ok(())) if !closing.is_cancelled() => Err("its function returned before the shard moved".into()),
                Ok(ended) => ended,
                Err(_) => Err("its function panicked".into()),
            },
            () = handing_over => {
                Err(format!("it was cancelled: its handover took over {:?}", self.terms.handover).into())
            }
            never = self.keep_note(guard, note) => match never {},
        };
        self.inbox.close(number);
        ended
    }

    /// Waits until the member that the ring chooses is first in line, or this one must end. So a shard doesn't idle for a
    /// member that is slow, or dead.
    async fn successor(&self, shard: u32) {
        let looking = async {
            let mut pause = LOOK_PAUSES.0;
            loop {
                if self.wants(shard, &self.plan.get()) {
                    self.plan.until(|plan| !self.wants(shard, plan)).await;
                    pause = LOOK_PAUSES.0;
                }
                sleep(pause).await;
                pause = (pause * 3 / 2).min(LOOK_PAUSES.1);
                if let Ok(Some(lock)) = boxed(self.pool.client.lock_state(self.pool.shard_lock(shard))).await
                    && let Some(next) = lock.waiters.first().and_then(Note::of)
                    && self.plan.get().gives(shard, &next)
                {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.plan.until(|plan| plan.phase == Phase::Ending) => {}
            () = looking => {}
        }
    }

    /// Keeps the lock's note naming the node that has this member's queue.
    async fn keep_note(&self, guard: &LockGuard, mut note: Note) -> std::convert::Infallible {
        loop {
            self.node.until(|node| *node != note.node).await;
            // After a failure the lock may have either note, so this repeats until it knows.
            note.node = *self.node.get();
            while boxed(guard.set_note(note.to_string().into())).await.is_err() {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}
