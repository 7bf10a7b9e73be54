//! Futures without their types, so that their code is generated once.
//!
//! The compiler copies an `async fn` into every crate and code generation unit that awaits it, and generates tokio's
//! tasks and `FuturesUnordered` anew for each type of future, about 30 KB each time. So the entrances to a layer return
//! a [`Boxed`], tasks are spawned as one, and concurrent requests go through [`join_all`].

use std::any::Any;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use futures::{StreamExt as _, TryFutureExt as _, stream};
use tokio::task::JoinError;

/// A limit for futures whose number is bounded already.
pub const ALL_AT_ONCE: usize = usize::MAX;

/// A future on the heap.
// Never locked: the mutex only makes the futures of public methods `Sync`.
#[expect(missing_debug_implementations, reason = "a future has nothing to show")]
pub struct Boxed<'a, T>(Mutex<BoxFuture<'a, T>>);

/// Boxes a future, and erases its type.
pub fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Boxed<'a, T> {
    Boxed(Mutex::new(Box::pin(future)))
}

impl<T> Future for Boxed<'_, T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.get_mut().0.get_mut().unwrap_or_else(PoisonError::into_inner).as_mut().poll(context)
    }
}

/// tokio's `spawn_blocking`, with one type of task for all work. The work starts at once.
///
/// # Panics
/// Outside a runtime of tokio.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    tokio::task::spawn_blocking(work).map_ok(|output| *output.downcast().expect("the work returns a `T`"))
}

/// A future that goes on as a task if it is dropped before its end. Without a runtime, it just ends.
pub fn finish_anyway<T: Send + 'static>(future: Boxed<'static, T>) -> Boxed<'static, T> {
    struct Rest<T: Send + 'static>(Option<Boxed<'static, T>>);

    impl<T: Send + 'static> Rest<T> {
        fn poll(&mut self, context: &mut Context<'_>) -> Poll<T> {
            let Some(mut future) = self.0.take() else { return Poll::Pending };
            let polled = Pin::new(&mut future).poll(context);
            self.0 = polled.is_pending().then_some(future);
            polled
        }
    }

    impl<T: Send + 'static> Drop for Rest<T> {
        fn drop(&mut self) {
            if let Some(rest) = self.0.take()
                && let Ok(runtime) = tokio::runtime::Handle::try_current()
            {
                drop(runtime.spawn(boxed(async { drop(rest.await) })));
            }
        }
    }

    let mut rest = Rest(Some(future));
    boxed(std::future::poll_fn(move |context| rest.poll(context)))
}

/// Runs at most `limit` of the futures at a time, and returns their outputs in order.
pub fn join_all<'a, T: Send + 'a>(
    limit: usize,
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> Boxed<'a, Vec<T>> {
    boxed(join_while(limit, futures.into_iter().map(boxed).collect(), |_| true))
}

/// As [`join_all`], but the first error to occur drops the other futures.
pub fn try_join_all<'a, T: Send + 'a, E: Send + 'a>(
    limit: usize,
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> Boxed<'a, Result<Vec<T>, E>> {
    let results = join_while(limit, futures.into_iter().map(boxed).collect(), Result::is_ok);
    boxed(async { results.await.into_iter().collect() })
}

async fn join_while<T: Send>(limit: usize, futures: Vec<Boxed<'_, T>>, goes_on: fn(&T) -> bool) -> Vec<T> {
    let mut outputs: Vec<Option<T>> = futures.iter().map(|_| None).collect();
    let mut steps = Vec::new();
    for (future, output) in futures.into_iter().zip(&mut outputs) {
        steps.push(boxed(async move { goes_on(output.insert(future.await)) }));
    }
    run_while_true(limit, steps).await;
    outputs.into_iter().flatten().collect()
}

fn run_while_true(limit: usize, steps: Vec<Boxed<'_, bool>>) -> Boxed<'_, bool> {
    boxed(stream::iter(steps).buffer_unordered(limit).all(std::future::ready))
}

/// Lets other tasks run between the parts of a long computation. Awaiting a response of this node's own protocol task
/// is not enough: while two tasks wake each other, tokio rarely polls the sockets.
#[derive(Debug, Default)]
pub struct Yielder(usize);

impl Yielder {
    /// About a millisecond of work, in bytes that are copied.
    const SLICE: usize = 1024 * 1024;
    /// What each key adds to that.
    const KEY: usize = 512;

    /// Notes the work on one key.
    pub async fn after(&mut self, bytes: usize) {
        self.0 += Self::KEY + bytes;
        if self.0 > Self::SLICE {
            self.0 = 0;
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn joins_keep_order_and_limit_and_end_at_the_first_error() {
    let after = async |seconds| {
        tokio::time::sleep(std::time::Duration::from_secs(seconds)).await;
        if seconds == 4 { Err(seconds) } else { Ok(seconds) }
    };
    let start = tokio::time::Instant::now();
    assert_eq!(join_all(2, [3, 2, 2].map(after)).await, [Ok(3), Ok(2), Ok(2)]);
    assert_eq!(start.elapsed().as_secs(), 4);
    assert_eq!(try_join_all(2, [60, 1, 4].map(after)).await, Err(4));
    assert_eq!(start.elapsed().as_secs(), 9);
}
