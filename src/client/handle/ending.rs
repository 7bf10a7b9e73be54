//! The end of a client, and the clean-ups that should come before it.
//!
//! **Guarantee.** After the end, every call fails with [`Error::Closed`], and every guard knows that it has lost its claim.
//! Only the drop of a guard releases a claim: its holder may still be at work.
//!
//! **Method.** A drop can't wait, so it starts a *clean-up* task. An orderly end waits for those. A return from `main`
//! doesn't: it cancels them, together with the tasks of the links. So a release that is cancelled goes to the *last
//! resort*, which needs no runtime.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{Client, ClientState, Error, InternalClient};
use crate::locks::TrackedRelease;
use crate::routing::call::{Action, Call};
use roundtable_core::sync::lock;
use roundtable_state_machine::Operation;
use roundtable_wire::SwarmView;

/// How long an end waits for clean-ups: longer than a failover.
const CLEAN_UP_LIMIT: Duration = Duration::from_secs(2);
/// How long an end waits for holders and waiters to notice it and drop their claims, and how often it looks.
const DROP_LIMIT: Duration = Duration::from_millis(200);
const DROP_LOOK: Duration = Duration::from_millis(5);

/// Sends releases to this swarm, and blocks meanwhile.
pub(crate) type LastResort = Box<dyn Fn(&SwarmView, Vec<Operation>) + Send + Sync>;

/// Whether a client has ended, and what it has yet to clean up.
#[derive(Default)]
pub(crate) struct Ending {
    /// As `ended`, without a lock: every request reads it.
    has_ended: AtomicBool,
    pub(crate) ended: CancellationToken,
    /// The links are gone, so no more clean-ups begin.
    is_cut: AtomicBool,
    pub(crate) clean_ups: TaskTracker,
    /// The releases under way, by the numbers of their claims.
    releases: Mutex<BTreeMap<u64, Operation>>,
    pub(crate) last_resort: OnceLock<LastResort>,
}

impl Ending {
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }
}

impl Client {
    /// Ends all clones when their runtime ends, and with it their links.
    pub(crate) fn end_with_runtime(&self) {
        let sentinel = Sentinel(Arc::downgrade(&self.shared));
        self.internal().spawn(async move {
            let _sentinel = sentinel;
            std::future::pending::<()>().await;
        });
    }

    pub(crate) fn check_open(&self) -> Result<(), Error> {
        if self.shared.ending.has_ended() { Err(Error::Closed) } else { Ok(()) }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Waits a moment for the clean-ups that have begun. The client goes on.
    pub async fn finish_clean_ups(self) {
        let clean_ups = &self.client.shared.ending.clean_ups;
        clean_ups.close();
        drop(timeout(CLEAN_UP_LIMIT, clean_ups.wait()).await);
    }

    /// Ends all clones in order. Close the links afterwards, which ends the requests in flight.
    pub async fn end(self) {
        if self.client.shared.ending.is_cut.load(Ordering::SeqCst) {
            return;
        }
        self.client.shared.refuse_calls();
        let dropped = async {
            while self.client.shared.keeper.has_claims() {
                sleep(DROP_LOOK).await;
            }
        };
        drop(timeout(DROP_LIMIT, dropped).await);
        self.finish_clean_ups().await;
        self.end_at_once();
        // They have had their time.
        lock(&self.client.shared.ending.releases).clear();
    }

    /// Ends all clones, because their links are gone.
    pub fn end_at_once(self) {
        self.client.shared.ending.is_cut.store(true, Ordering::SeqCst);
        self.client.shared.refuse_calls();
    }
}

impl ClientState {
    fn refuse_calls(&self) {
        self.ending.has_ended.store(true, Ordering::SeqCst);
        self.keeper.lose_all(self.now());
        self.ending.ended.cancel();
    }

    fn send_by_last_resort(&self, releases: Vec<Operation>) {
        if let Some((send, view)) = self.ending.last_resort.get().zip(self.router.cached()) {
            send(&view, releases);
        }
    }
}

/// Lives in a task that never finishes.
struct Sentinel(Weak<ClientState>);

impl Drop for Sentinel {
    fn drop(&mut self) {
        if let Some(shared) = self.0.upgrade() {
            shared.refuse_calls();
        }
    }
}

impl Client {
    /// Starts a task that an orderly end waits for. Its client works until the links are gone.
    pub(crate) fn clean_up<F: Future<Output = ()> + Send + 'static>(&self, work: impl FnOnce(Self) -> F) {
        let ending = &self.shared.ending;
        if !ending.is_cut.load(Ordering::SeqCst) {
            self.internal()
                .spawn(ending.clean_ups.track_future(work(self.with(|options| options.cleans_up = true))));
        }
    }

    /// Ends a claim in the background. If the claim's `number` is given, the release is worth the last resort.
    pub(crate) fn release_later(&self, release: Operation, number: Option<u64>) {
        // `main` drops its node before the runtime drops the tasks with their guards.
        let shared = &self.shared;
        if number.is_some() && shared.ending.is_cut.load(Ordering::SeqCst) && shared.background.has_ended() {
            return shared.send_by_last_resort(vec![release]);
        }
        self.clean_up(|client| {
            lock(&client.shared.ending.releases).extend(number.map(|number| (number, release.clone())));
            let tracked = if let Operation::Release { name, .. } = &release {
                Some(shared.releases.track(name))
            } else {
                None
            };
            PendingRelease { client, number, _tracked: tracked }.send(release)
        });
    }
}

/// A release that its task has yet to finish.
struct PendingRelease {
    client: Client,
    number: Option<u64>,
    _tracked: Option<TrackedRelease>,
}

impl PendingRelease {
    async fn send(mut self, release: Operation) {
        // If this fails, the lease ends by itself.
        if let Err(error) = Call::new(&self.client, Action::Write(release)).in_task().run().await {
            tracing::debug!(%error, "a lock or a registered key was not released");
        }
        if let Some(number) = self.number.take() {
            lock(&self.client.shared.ending.releases).remove(&number);
        }
    }
}

impl Drop for PendingRelease {
    /// Only the end of the runtime cancels the task. So the other releases are cancelled too, and go with this one.
    fn drop(&mut self) {
        if self.number.is_none() {
            return;
        }
        let shared = &self.client.shared;
        let releases = std::mem::take(&mut *lock(&shared.ending.releases));
        if !releases.is_empty() {
            shared.send_by_last_resort(releases.into_values().collect());
        }
    }
}
