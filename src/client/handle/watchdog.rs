//! Keeps an application's runtime polling its sockets and timers while one task blocks.
//!
//! **Problem.** One idle worker of Tokio waits for sockets and timers, and the others sleep. If that one runs a task that
//! blocks, no other takes its place (<https://github.com/tokio-rs/tokio/issues/4730>). Renewals and heartbeats then stop.
//!
//! **Method.** A thread gives the runtime an empty task at intervals. That wakes another worker, which takes the place
//! afterwards. If the task doesn't run, all workers are blocked, and the thread logs that. No request passes through it.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use roundtable_core::sync::lock;
use roundtable_net::future::boxed;
use tracing::warn;

/// Time between two empty tasks: the longest that one blocked worker stops the others.
const INTERVAL: Duration = Duration::from_millis(100);
/// The same for a runtime with one thread, where they only detect a block.
const DETECTION_INTERVAL: Duration = Duration::from_secs(1);
/// A runtime counts as blocked if it runs no task for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);

/// The tokio runtimes for which a watchdog thread runs.
static WATCHED: Mutex<Vec<Weak<Handle>>> = Mutex::new(Vec::new());

/// Watches a runtime until this is dropped. All watchdogs of one runtime share a thread.
#[derive(Debug)]
pub(crate) struct Watchdog {
    _runtime: Arc<Handle>,
}

impl Watchdog {
    pub(crate) fn of(runtime: Handle) -> Self {
        let mut watched = lock(&WATCHED);
        watched.retain(|it| it.strong_count() > 0);
        if let Some(known) = watched.iter().filter_map(Weak::upgrade).find(|it| it.id() == runtime.id()) {
            return Self { _runtime: known };
        }
        let runtime = Arc::new(runtime);
        let of_thread = Arc::clone(&runtime);
        watched.push(Arc::downgrade(&runtime));
        let thread = std::thread::Builder::new().name("roundtable-watchdog".to_owned());
        if let Err(error) = thread.spawn(move || watch(&of_thread, warn_of_block)) {
            warn!(%error, "no thread watches the Tokio runtime: a task that blocks may cost this process its locks");
        }
        Self { _runtime: runtime }
    }
}

fn warn_of_block() {
    warn!(
        "all threads of the Tokio runtime are blocked, so this process renews no locks and may lose them: move \
         blocking work to `spawn_blocking`"
    );
}

/// Whether the thread of a runtime has a watchdog. If not, it must end, and the next watchdog starts another.
fn is_wanted(runtime: &Arc<Handle>) -> bool {
    let mut watched = lock(&WATCHED);
    let is_wanted = Arc::strong_count(runtime) > 1;
    watched.retain(|it| is_wanted || it.as_ptr() != Arc::as_ptr(runtime));
    is_wanted
}

/// Calls `report` once for each block. It counts intervals, so a pause of the whole process is no block.
fn watch(runtime: &Arc<Handle>, report: impl Fn()) {
    let interval =
        if runtime.runtime_flavor() == RuntimeFlavor::CurrentThread { DETECTION_INTERVAL } else { INTERVAL };
    while is_wanted(runtime) {
        let probe = runtime.spawn(boxed(async {}));
        let mut waited = Duration::ZERO;
        loop {
            std::thread::sleep(interval);
            if probe.is_finished() || Arc::strong_count(runtime) == 1 {
                break;
            }
            waited += interval;
            if waited == BLOCKED_AFTER {
                report();
            }
        }
    }
}

/// Lets other workers run the task that the caller has just woken or started. Tokio reserves the latest such task for the
/// caller's worker, which may block next. An empty task takes that slot.
pub(crate) fn free_woken_task() {
    if let Ok(runtime) = Handle::try_current()
        && runtime.runtime_flavor() != RuntimeFlavor::CurrentThread
    {
        runtime.spawn(boxed(async {}));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_blocked_runtime_is_reported_while_it_is_blocked() {
        let (runtime, (report, reports)) = (Arc::new(Handle::current()), std::sync::mpsc::sync_channel(8));
        let of_thread = Arc::clone(&runtime);
        std::thread::spawn(move || watch(&of_thread, || report.send(()).unwrap()));
        reports.recv_timeout(Duration::from_secs(60)).unwrap();
        drop(runtime);
        assert_eq!(reports.iter().count(), 0, "the thread ends without another report");
    }
}
