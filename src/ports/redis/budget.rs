//! The memory that all connections of a server have together, for requests and for answers.
//!
//! **Rule.** Whatever a client can make large has a [`Share`]. The first bytes of a share are free, so that short commands
//! are served however much other clients take. Requests cannot take all: their answers need the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::reply::Reply;

/// Longest command: its arguments and [`ARGUMENT_BYTES`] for each.
pub(super) const MAX_COMMAND_BYTES: usize = 64 * 1024 * 1024;
/// Memory of an argument beside its bytes.
pub(super) const ARGUMENT_BYTES: usize = 32;
/// Memory of all shares of a server.
const MAX_BYTES: usize = 320 * 1024 * 1024;
/// Requests get no more memory when this much is taken.
const MAX_REQUEST_BYTES: usize = 200 * 1024 * 1024;
/// Connections read no further ahead when this much is taken.
const MAX_AHEAD_BYTES: usize = 160 * 1024 * 1024;
/// A request is charged this many times its size, as it is copied on its way to the log.
const REQUEST_COPIES: usize = 3;
/// The first bytes of each share, which are not charged to the budget.
pub(super) const FREE_BYTES: usize = 16 * 1024;

/// Reads that all pipelines together have under way, beyond one each.
const MAX_READS: usize = 192;

/// The error for a command that needs more memory than the budget has left.
pub(super) fn no_memory() -> Reply {
    Reply::Error(
        "TRYAGAIN the requests and answers of clients take all memory of this server: nothing was changed"
            .to_owned(),
    )
}

/// The memory of a server. Clones are the same budget.
#[derive(Debug, Clone, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    /// A share that has nothing yet.
    pub(super) fn share(&self) -> Share {
        Share { budget: self.clone(), bytes: AtomicUsize::new(0) }
    }

    /// Whether an answer of this size fits, and its encoded copy.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        self.share().resize_within(bytes, MAX_BYTES / 2)
    }
}

/// Limits the reads under way: each may bring a large value, which is counted only when it has come.
#[derive(Debug)]
pub(super) struct Reads(Semaphore);

impl Reads {
    pub(super) fn of_server() -> Self {
        Self(Semaphore::new(MAX_READS))
    }

    /// One read needs nothing from the server, so reads that wait for a quorum hold up no other client.
    pub(super) fn of_pipeline() -> Self {
        Self(Semaphore::new(1))
    }

    /// Waits until this pipeline may have one more read under way.
    pub(super) async fn begin<'a>(&'a self, server: &'a Self) -> Option<SemaphorePermit<'a>> {
        let wait = async {
            tokio::select! {
                permit = self.0.acquire() => permit.ok(),
                permit = server.0.acquire() => permit.ok(),
            }
        };
        match self.0.try_acquire().or_else(|_| server.0.try_acquire()) {
            Ok(permit) => Some(permit),
            Err(_) => Box::pin(wait).await,
        }
    }
}

/// A part of the budget, until it is dropped. One task changes it at a time.
#[derive(Debug)]
pub(super) struct Share {
    // Invariant: it is the sum of counted(bytes) over all its shares.
    budget: Budget,
    bytes: AtomicUsize,
}

fn counted(bytes: usize) -> usize {
    bytes.saturating_sub(FREE_BYTES)
}

impl Share {
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Whether the share is larger than its free bytes, and so is charged to the budget.
    pub(super) fn is_counted(&self) -> bool {
        counted(self.bytes()) > 0
    }

    /// Changes its size. `false`: there is too little left, and it stays as it is.
    pub(super) fn try_resize(&self, bytes: usize) -> bool {
        self.resize_within(bytes, MAX_BYTES)
    }

    /// As [`Share::try_resize`], to hold requests of this size.
    pub(super) fn try_hold_requests(&self, bytes: usize) -> bool {
        self.resize_within(bytes.saturating_mul(REQUEST_COPIES), MAX_REQUEST_BYTES)
    }

    /// As [`Share::try_resize`], to hold unparsed input. Leaves room for the commands that it will become.
    pub(super) fn try_read_ahead(&self, bytes: usize) -> bool {
        self.resize_within(bytes, MAX_AHEAD_BYTES)
    }

    /// Changes its size, for memory that is in use already.
    pub(super) fn resize(&self, bytes: usize) {
        self.resize_within(bytes, usize::MAX);
    }

    fn resize_within(&self, bytes: usize, limit: usize) -> bool {
        let before = counted(self.bytes());
        let after = counted(bytes);
        let change =
            |all: usize| (all - before).checked_add(after).filter(|all| after < before || *all <= limit);
        let fits =
            before == after || self.budget.0.try_update(Ordering::Relaxed, Ordering::Relaxed, change).is_ok();
        if fits {
            self.bytes.store(bytes, Ordering::Relaxed);
        }
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_under_way_are_limited_and_each_pipeline_has_one() {
        use futures::FutureExt as _;
        let (server, greedy, other) = (Reads::of_server(), Reads::of_pipeline(), Reads::of_pipeline());
        let mut begun: Vec<_> = std::iter::from_fn(|| greedy.begin(&server).now_or_never()).collect();
        assert_eq!(begun.len(), MAX_READS + 1);
        let first = other.begin(&server).now_or_never();
        let mut second = Box::pin(other.begin(&server));
        assert!(first.is_some() && (&mut second).now_or_never().is_none());
        begun.pop();
        assert!(second.now_or_never().is_some());
    }

    #[test]
    fn requests_leave_memory_for_answers_and_short_commands_always_have_some() {
        let budget = Budget::default();
        let [first, second, answer, short] = [(); 4].map(|()| budget.share());
        assert!(first.try_hold_requests(MAX_COMMAND_BYTES));
        assert!(!second.try_hold_requests(MAX_COMMAND_BYTES));
        assert!(answer.try_resize(MAX_BYTES - REQUEST_COPIES * MAX_COMMAND_BYTES));
        assert!(short.try_hold_requests(1000) && !short.try_resize(1 << 20));
        drop((first, answer));
        assert!(second.try_hold_requests(MAX_COMMAND_BYTES));
    }
}
