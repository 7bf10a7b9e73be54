//! Transactions that share a key publish in the order of their commits.
//!
//! Their messages leave after the commit, where a later transaction could overtake them. So a transaction with messages
//! takes a permit for each of its keys before it commits, and keeps these permits until it has published.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::{Mutex as Queue, OwnedMutexGuard};

use roundtable_core::sync::lock;

/// The queues of a server, by the checksums of their keys. Keys with one checksum only wait for each other without need.
#[derive(Debug, Default)]
pub(in crate::redis) struct PublishOrder(Mutex<HashMap<u32, Weak<Queue<()>>>>);

/// The permit for one key. Dropping it passes it on.
pub(in crate::redis) type PublishPermit = OwnedMutexGuard<()>;

impl PublishOrder {
    /// Waits for the permits for these keys. All callers take them in one order, so none wait in a circle.
    pub(in crate::redis) async fn permits(&self, names: Vec<&[u8]>) -> Vec<PublishPermit> {
        let mut permits = Vec::new();
        for checksum in names.into_iter().map(crc32c::crc32c).collect::<BTreeSet<_>>() {
            permits.push(self.queue(checksum).lock_owned().await);
        }
        permits
    }

    fn queue(&self, checksum: u32) -> Arc<Queue<()>> {
        let mut queues = lock(&self.0);
        if let Some(queue) = queues.get(&checksum).and_then(Weak::upgrade) {
            return queue;
        }
        if queues.len() == queues.capacity() {
            queues.retain(|_, queue| queue.strong_count() > 0);
            let used = queues.len();
            queues.reserve(used);
        }
        let queue = Arc::default();
        queues.insert(checksum, Arc::downgrade(&queue));
        queue
    }
}
