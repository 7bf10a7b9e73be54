//! Helpers for mutexes and futures.

use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures::future::BoxFuture;

/// Locks a mutex whose data stays whole when a thread that holds it panics: ours all do, for nothing that is done under
/// a lock can fail half-way.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A future on the heap, without its type.
///
/// The compiler copies the code of an `async fn` into every crate and code generation unit that awaits it. A plain
/// function that returns a `Boxed` is compiled once, so the entrances to a layer are such functions.
// Never locked: the mutex only makes the futures of public methods `Sync`.
pub(crate) struct Boxed<'a, T>(Mutex<BoxFuture<'a, T>>);

pub(crate) fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Boxed<'a, T> {
    Boxed(Mutex::new(Box::pin(future)))
}

impl<T> Future for Boxed<'_, T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        self.get_mut().0.get_mut().unwrap_or_else(PoisonError::into_inner).as_mut().poll(context)
    }
}
