//! Keeps the cost linear when one task runs many of the client's calls concurrently.
//!
//! Tokio lets a task complete 128 waits in one poll, and wakes it again for the remaining waits. `join_all` doesn't
//! know that budget, and polls all its ready calls each time. So 50,000 calls would take ten million polls, and miss
//! their deadlines.

use std::future::poll_fn;
use std::mem::replace;

use futures::FutureExt as _;
use tokio::task::unconstrained;

/// Frees a call from Tokio's budget once it has yielded. A loop of calls that never wait still lets other tasks run.
pub(crate) fn unconstrained_after_yield<F: Future + Unpin>(mut call: F) -> impl Future<Output = F::Output> {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if replace(&mut has_yielded, true) {
            unconstrained(&mut call).poll_unpin(context)
        } else {
            call.poll_unpin(context)
        }
    })
}

#[cfg(test)]
#[tokio::test]
async fn calls_that_never_wait_let_other_tasks_run() {
    let mut others = tokio::task::JoinSet::new();
    others.spawn(async {});
    for _ in 0..1000 {
        unconstrained_after_yield(std::pin::pin!(tokio::task::coop::consume_budget())).await;
    }
    assert!(others.try_join_next().is_some());
}
