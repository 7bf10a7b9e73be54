//! Closes the store when its node stops, and gives up on a disk that hangs.
//!
//! That is safe, because it is a crash to the store: every acknowledged write is on the disk already. The store goes on
//! closing in a thread of its own, and keeps the directory locked until the disk answers.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use tokio_util::task::task_tracker::TaskTrackerToken;

use roundtable_storage::Store;
use tracing::warn;

/// How long a stop waits for a disk that finishes nothing.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often it looks for progress in that time.
const LOOKS: u32 = 5;

/// Blocks until the store is closed. `false`: the disk hangs.
pub(super) fn close(store: Store, holding: TaskTrackerToken) -> bool {
    let store = Arc::new(store);
    let (closed, is_closed) = sync_channel::<()>(0);
    // A tuple drops in order: the lock of the directory ends first.
    let held = (Arc::clone(&store), holding, closed);
    let thread = std::thread::Builder::new().name("closing".to_owned()).spawn(move || {
        if let Err(error) = futures::executor::block_on(held.0.close()) {
            warn!(%error, "writes that were not acknowledged yet may be lost");
        }
        drop(held);
    });
    if let Err(error) = thread {
        warn!(%error, "writes that were not acknowledged yet may be lost");
    }
    let mut syncs = store.stats().fsyncs;
    let mut silent = 0;
    while is_closed.recv_timeout(CLOSE_TIMEOUT / LOOKS) == Err(RecvTimeoutError::Timeout) {
        let before = std::mem::replace(&mut syncs, store.stats().fsyncs);
        silent = if syncs == before { silent + 1 } else { 0 };
        if silent == LOOKS {
            warn!(
                "the disk hangs, so the node stops without its last writes. No acknowledged write is among them."
            );
            return false;
        }
    }
    true
}
