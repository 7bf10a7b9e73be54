//! What the members of a pool and the nodes' queues agree on.

use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most calls for one member that wait to be fetched or answered. So a slow member leaves room for others.
pub const MAX_OPEN_CALLS: usize = 4096;
/// Memory of a call beside its key and its body.
pub const CALL_BYTES: usize = 1024;
/// A batch of calls or results ends with the one that brings it to this many bytes.
pub const BATCH_BYTES: usize = 1024 * 1024;

/// The public number of the member with this secret. It tells nothing about the secret.
pub fn member_of(secret: u128) -> u128 {
    let digest = Sha256::digest(secret.to_be_bytes());
    u128::from_be_bytes(std::array::from_fn(|at| digest[at]))
}

/// A share of a budget; `None`: it is used up.
pub fn take_room(budget: &Arc<Semaphore>, bytes: usize) -> Option<OwnedSemaphorePermit> {
    Arc::clone(budget).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
}

/// A duration as the wire has it, rounded down.
pub fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
