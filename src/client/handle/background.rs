//! Where a client's background tasks run: renewals, watches, mirrors, subscriptions and clean-ups.
//!
//! A client may be shared by several runtimes, and a caller's runtime may end at any time. So the tasks run on the
//! runtime of the client's network, without which the client can do nothing anyway. For an [`Rpc`] that names none, they
//! run where the client was created.

use std::future::pending;
use std::sync::{Arc, Mutex, OnceLock};

use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::watchdog::{Watchdog, free_woken_task};
use super::{CallOptions, Client, InternalClient};
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;

/// A client's runtime, and the tasks that no handle of the user owns.
#[derive(Debug)]
pub(crate) struct Background {
    runtime: Mutex<Option<Handle>>,
    tasks: Mutex<JoinSet<()>>,
    watchdog: OnceLock<Option<Watchdog>>,
}

impl Background {
    pub(crate) fn new(rpc: &impl Rpc) -> Self {
        let runtime = rpc.runtime().or_else(|| Handle::try_current().ok());
        Self { runtime: Mutex::new(runtime), tasks: Mutex::default(), watchdog: OnceLock::new() }
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.runtime).as_ref().is_some_and(has_ended)
    }

    /// The client's runtime. If there is none, or it has ended, that of the caller takes its place.
    fn runtime(&self) -> Option<Handle> {
        let mut own = lock(&self.runtime);
        if let Ok(current) = Handle::try_current()
            && own.as_ref().is_none_or(|own| own.id() != current.id() && has_ended(own))
        {
            *own = Some(current);
        }
        own.clone()
    }
}

/// A runtime that has ended cancels a new task at once.
fn has_ended(runtime: &Handle) -> bool {
    let probe = runtime.spawn(boxed(pending::<()>()));
    let has_ended = probe.is_finished();
    probe.abort();
    has_ended
}

impl Client {
    /// Starts a task that ends with `owner`. Without any runtime, the work is dropped.
    pub(crate) fn spawn_in<T: Send + 'static>(
        &self,
        owner: &mut JoinSet<T>,
        work: impl Future<Output = T> + Send + 'static,
    ) {
        if let Some(runtime) = self.shared.background.runtime() {
            owner.spawn_on(boxed(work), &runtime);
        }
    }

    /// A clone with the default options, for a task that serves all clones.
    pub(crate) fn with_defaults(&self) -> Client {
        Client { shared: Arc::clone(&self.shared), options: CallOptions::DEFAULT }
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Starts a task that ends by itself, or with the last clone of the client. Without any runtime, the work is dropped.
    pub fn spawn(self, work: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = lock(&self.client.shared.background.tasks);
        while tasks.try_join_next().is_some() {}
        self.client.spawn_in(&mut tasks, work);
        free_woken_task();
    }

    /// From now on, one task that blocks doesn't stop the client's network.
    pub fn watch_runtime(self) {
        self.client
            .shared
            .background
            .watchdog
            .get_or_init(|| self.client.shared.router.rpc.runtime().map(Watchdog::of));
    }
}
