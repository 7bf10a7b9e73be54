//! A value that many tasks wait for.

use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

use roundtable_core::sync::lock;

/// Wakes its tasks in the order in which they began to wait. Tokio's `watch` wakes them in a random order, with which a
/// simulated run can't be repeated.
#[derive(Debug)]
pub(super) struct Watched<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Watched<T> {
    pub(super) fn new(value: T) -> Self {
        Self { value: Mutex::new(value), changed: Notify::new() }
    }

    pub(super) fn get(&self) -> MutexGuard<'_, T> {
        lock(&self.value)
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.get());
        self.changed.notify_waiters();
    }

    /// Waits until the value meets a condition.
    pub(super) async fn until(&self, mut holds: impl FnMut(&T) -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds(&self.get()) {
                return;
            }
            changed.await;
        }
    }
}
