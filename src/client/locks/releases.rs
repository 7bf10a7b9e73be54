//! The releases of dropped guards that are still on their way. A later request for the same lock may overtake them.
//!
//! Each runs in a task, so waiting for one never depends on a future that the application doesn't poll.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio_util::sync::CancellationToken;

use roundtable_core::sync::lock;

/// The releases of all clients of one node or connection.
#[derive(Debug, Clone, Default)]
pub(crate) struct Releases(Arc<Mutex<UnderWay>>);

#[derive(Debug, Default)]
struct UnderWay {
    next_number: u64,
    /// By the lock's name, and numbered in their order. No inner map is empty.
    of: BTreeMap<Vec<u8>, BTreeMap<u64, CancellationToken>>,
}

/// A release counts as under way until this is dropped.
pub(crate) struct TrackedRelease {
    releases: Releases,
    name: Vec<u8>,
    number: u64,
}

impl Releases {
    pub(crate) fn track(&self, name: &[u8]) -> TrackedRelease {
        let mut all = lock(&self.0);
        let number = all.next_number;
        all.next_number += 1;
        all.of.entry(name.to_vec()).or_default().insert(number, CancellationToken::new());
        TrackedRelease { releases: self.clone(), name: name.to_vec(), number }
    }

    /// The number of a lock's latest release that is under way.
    pub(super) fn latest(&self, name: &[u8]) -> Option<u64> {
        lock(&self.0).of.get(name)?.keys().next_back().copied()
    }

    /// Waits until that release and all earlier ones have ended.
    pub(super) async fn ended(&self, name: &[u8], latest: u64) {
        let last = || Some(lock(&self.0).of.get(name)?.range(..=latest).next_back()?.1.clone());
        while let Some(release) = last() {
            release.cancelled().await;
        }
    }
}

impl Drop for TrackedRelease {
    fn drop(&mut self) {
        let mut all = lock(&self.releases.0);
        let Some(of_lock) = all.of.get_mut(&self.name) else { return };
        if let Some(ended) = of_lock.remove(&self.number) {
            ended.cancel();
        }
        if of_lock.is_empty() {
            all.of.remove(&self.name);
        }
    }
}
