//! Threads for the long computations of `Protocol`.

use tokio::sync::Semaphore;

use roundtable_net::future::{boxed, spawn_blocking};
use roundtable_replication::SliceConfig;

/// Computations of a process that run at a time. More would take the processors from the node's task.
static RUNNING: Semaphore = Semaphore::const_new(2);

pub(crate) fn slice_config() -> SliceConfig {
    SliceConfig { spawn, ..SliceConfig::default() }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the task ends with its computation, and the core awaits the result"
)]
fn spawn(work: Box<dyn FnOnce() + Send>) {
    tokio::spawn(boxed(async {
        let _permit = RUNNING.acquire().await;
        // `Protocol` notices a panic by the missing result.
        drop(spawn_blocking(work).await);
    }));
}
