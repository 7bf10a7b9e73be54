//! One shard, as one member sees it: the member queues for its lock, runs its function, and hands it over.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::error::is_final;
use super::inbox::Traffic;
use super::member::{Member, MemberState, Phase};
use super::pool::Note;
use super::{RETRY_PAUSE, Shard, ShardError};
use crate::handle::Error;
use crate::locks::{LockError, LockGuard};
use roundtable_core::backoff::Backoff;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;

/// The longest pause before a function that has failed starts again. After a run of this length, the pause is short again.
const MAX_RESTART_PAUSE: Duration = Duration::from_secs(10);
/// The first and the longest pause between two looks for a successor. Locks don't announce their waiters.
const LOOK_PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

tokio::task_local! {
    /// The member and the shard whose function runs in this task.
    pub(super) static RUNNING: (u128, u32);
}

/// Why a function has not handed its shard over.
#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("it was cancelled: its lock was lost")]
    Lost,
    #[error("it was cancelled: its handover took over {0:?}")]
    Slow(Duration),
    #[error("it has ended before the shard moved, and starts again after a pause")]
    Returned,
    #[error("{0}")]
    Failed(Box<dyn std::error::Error + Send + Sync>),
}

/// Owns a shard whenever the plan says so, until the member leaves. An error ends the member.
pub(super) async fn tend(member: Arc<Member>, shard: u32) -> Result<(), Error> {
    let mut backoff = Backoff::new(RETRY_PAUSE, MAX_RESTART_PAUSE);
    let mut is_restart = false;
    loop {
        is_restart &= member.wants(shard, &member.state.get());
        member.state.until(|state| state.phase != Phase::Serving || member.wants(shard, state)).await;
        if member.is_leaving() {
            return Ok(());
        }
        let note = Note { node: *member.node.get(), ..member.note.clone() };
        let lock = member.pool.client.lock(member.pool.shard_lock(shard)).lease(member.terms.lease);
        let lock = lock.note(note.to_string());
        let acquired = tokio::select! {
            biased;
            () = member.state.until(|state| !member.wants(shard, state)) => continue,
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
        member.handovers.fetch_add(u64::from(!is_restart), Ordering::Relaxed);
        let began = Instant::now();
        let traffic = Arc::<Traffic>::default();
        let ended = boxed(member.own(shard, &guard, note, Arc::clone(&traffic))).await;
        if let Err(fault) = &ended {
            member.note_fault(shard, fault, traffic.has_answered());
        }
        let is_lost = !guard.is_held();
        // While a task of the function uses the guard, the lock stays. If the release fails, the lease ends.
        if let Some(guard) = Arc::into_inner(guard) {
            drop(boxed(guard.release()).await);
        }
        if is_lost && planted(Mutation::ShardNotTakenAgain) {
            member.state.until(|state| state.phase != Phase::Serving).await;
        }
        if !is_restart || is_lost || traffic.has_answered() || began.elapsed() > MAX_RESTART_PAUSE {
            backoff.reset();
        }
        is_restart = ended.is_err();
        if is_restart {
            drop(timeout(backoff.advance(), member.state.until(|state| !member.wants(shard, state))).await);
        }
    }
}

impl Member {
    fn wants(&self, shard: u32, state: &MemberState) -> bool {
        state.phase == Phase::Serving && state.has_membership && state.plan.gives(shard, &self.note)
    }

    fn note_fault(&self, shard: u32, fault: &Fault, has_answered: bool) {
        let why = fault.to_string();
        let now = self.pool.client.internal().now();
        (self.terms.report)(shard, if let Fault::Failed(error) = fault { error.as_ref() } else { fault });
        // A command that takes no requests has done its work if it ends well.
        if matches!(fault, Fault::Returned) && !self.terms.takes_requests {
            return;
        }
        let mut failures = lock(&self.failures);
        failures.count(shard, &why);
        if has_answered {
            failures.forget(now, |served| served == shard);
        } else if matches!(fault, Fault::Returned | Fault::Failed(_)) && !planted(Mutation::FailingShardKept)
        {
            failures.strike(shard, now);
        }
        if self.is_leaving() && !matches!(fault, Fault::Returned) {
            self.unsaved.get_or_init(|| ShardError::NotSaved { shard, why });
        }
    }

    fn is_leaving(&self) -> bool {
        self.state.get().phase != Phase::Serving
    }

    /// Runs the function until it has handed the shard over. After an error, too, it has ended.
    async fn own(
        &self,
        number: u32,
        guard: &Arc<LockGuard>,
        note: Note,
        traffic: Arc<Traffic>,
    ) -> Result<(), Fault> {
        let closing = CancellationToken::new();
        let _closes = closing.drop_guard_ref();
        let shard = Shard {
            number,
            token: guard.token(),
            held: guard.held(),
            lock: Arc::downgrade(guard),
            inbox: Arc::downgrade(&self.inbox),
            news: self.inbox.open(number, guard.token(), traffic),
            closing: closing.clone(),
            clock: self.pool.client.internal().clock(),
        };
        let function = AssertUnwindSafe(async { (self.terms.function)(shard).await }).catch_unwind();
        let function = RUNNING.scope((self.note.member, number), function);
        let handing_over = async {
            self.successor(number).await;
            self.inbox.close(number);
            closing.cancel();
            sleep(self.terms.handover).await;
        };
        let ended = tokio::select! {
            biased;
            () = guard.lost(), if !planted(Mutation::ShardKeptAfterLease) => Err(Fault::Lost),
            ended = function => match ended {
                Ok(Ok(())) if !guard.is_held() => Err(Fault::Lost),
                Ok(Ok(())) if !closing.is_cancelled() && !self.is_leaving() => Err(Fault::Returned),
                Ok(ended) => ended.map_err(Fault::Failed),
                Err(_) => Err(Fault::Failed("its function panicked".into())),
            },
            () = handing_over => Err(Fault::Slow(self.terms.handover)),
            never = self.keep_note(guard, note) => match never {},
        };
        self.inbox.close(number);
        ended
    }

    /// Waits until the member that the plan chooses is first in line, or this one must end. So a shard doesn't idle for a
    /// member that is slow, or dead.
    async fn successor(&self, shard: u32) {
        let looking = async {
            let mut pause = LOOK_PAUSES.0;
            loop {
                if self.wants(shard, &self.state.get()) {
                    self.state.until(|state| !self.wants(shard, state)).await;
                    pause = LOOK_PAUSES.0;
                }
                sleep(pause).await;
                pause = (pause * 3 / 2).min(LOOK_PAUSES.1);
                if let Ok(Some(lock)) = boxed(self.pool.client.lock_state(self.pool.shard_lock(shard))).await
                    && let Some(next) = lock.waiters.first().and_then(Note::of)
                    && self.state.get().plan.gives(shard, &next)
                {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.state.until(|state| state.phase == Phase::Ending) => {}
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
