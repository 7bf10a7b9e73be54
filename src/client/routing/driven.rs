//! Runs a future in a task, so that it continues while its caller doesn't poll it.
//!
//! An application may leave a future unpolled for any time, as `buffer_unordered` does during the body of its loop. If
//! that future is a write that holds a sequence number, or a place among the limited writes in flight, other calls
//! would wait for it all that time.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use futures::FutureExt as _;
use tokio_util::task::AbortOnDropHandle;

use crate::handle::watchdog::free_woken_task;
use crate::routing::burst::unconstrained_after_yield;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_net::future::Boxed;

/// A guard that drops a spawned future as soon as the guard is dropped. Aborting the future's task is not enough,
/// because the future could still send a request after its caller has cancelled it.
struct CancelOnDrop<T>(Arc<Mutex<Option<Boxed<'static, T>>>>);

impl<T> Drop for CancelOnDrop<T> {
    fn drop(&mut self) {
        let work = lock(&self.0).take();
        drop(work);
    }
}

/// Runs work in a task, until it ends or this future is dropped. `None`: the runtime has shut down.
pub(crate) async fn driven<T: Send + 'static>(mut work: Boxed<'static, T>) -> Option<T> {
    if planted(Mutation::CallerDrivesQueuedWrite) {
        return Some(work.await);
    }
    // The first step runs here, so calls begin in the order in which they are polled.
    if let Some(output) = (&mut work).now_or_never() {
        return Some(output);
    }
    let work = Arc::new(Mutex::new(Some(work)));
    let _cancel = CancelOnDrop(Arc::clone(&work));
    #[expect(
        clippy::disallowed_methods,
        reason = "the handle owns the task, which belongs on its caller's runtime"
    )]
    let task = AbortOnDropHandle::new(tokio::spawn(poll_fn(move |context| {
        lock(&work).as_mut().map_or(Poll::Pending, |work| work.poll_unpin(context))
    })));
    free_woken_task();
    match unconstrained_after_yield(task).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        output => output.ok(),
    }
}
