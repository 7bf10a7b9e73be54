//! Gives a client's writes their sequence numbers, by which a partition recognises retries and applies each write
//! exactly once.
//!
//! A write is *settled* once the client will not send it again. Until then, its partition remembers the reply, and
//! returns it to a retry.
//!
//! Writes are numbered per partition, because a partition remembers only [`MAX_REMEMBERED`] replies of a session: with
//! one sequence for all, a partition without quorum would block the writes to every other. A partition's sequence
//! continues when its swarm dissolves into another. If the sequence restarted, a node that isn't told which of the two
//! swarms is meant could take a write for the retry of an older one.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::map::PartitionRef;
use roundtable_core::id::{PartitionId, SessionId};
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{MAX_REMEMBERED, Origin};

/// A client's session: a random id, and the sequence numbers of its writes in each partition. Together they let a
/// partition recognise a retry.
#[derive(Debug)]
pub(crate) struct Session {
    id: SessionId,
    windows: Mutex<VecMap<PartitionId, Window>>,
    /// Wakes the writes that wait for a sequence number. A session may have only a limited number of unfinished writes
    /// in each partition, so a new write may have to wait until an earlier one finishes.
    settled: Notify,
}

/// The sequence numbers of a session in one partition: the next free number, and the numbers of the writes that the
/// client may still retry.
#[derive(Debug, Default)]
struct Window {
    next: u64,
    // Invariant: ascending; all numbers are in `next - MAX_REMEMBERED..next`.
    unsettled: VecDeque<u64>,
}

impl Window {
    /// The number below which all writes are settled.
    fn settled_below(&self) -> u64 {
        self.unsettled.front().copied().unwrap_or(self.next)
    }

    fn is_full(&self) -> bool {
        self.next - self.settled_below() >= MAX_REMEMBERED as u64
    }

    fn begin(&mut self) -> Option<u64> {
        if self.is_full() {
            return None;
        }
        let sequence = self.next;
        self.next += 1;
        self.unsettled.push_back(sequence);
        Some(sequence)
    }
}

impl Session {
    pub(crate) fn new(id: SessionId) -> Self {
        Self { id, windows: Mutex::default(), settled: Notify::new() }
    }

    /// The origin of a write that needs no number, because it can safely be repeated. It only names the client.
    pub(crate) fn unnumbered(&self) -> Origin {
        Origin { session: self.id, sequence: 0, settled_below: 0 }
    }

    /// The id of the session under which the client claims locks.
    pub(crate) fn of_claims(&self) -> SessionId {
        self.id.of_claims()
    }

    /// Assigns a number to a new write. While too many are unsettled, waits for at most `timeout`.
    pub(crate) async fn begin(
        self: &Arc<Self>,
        partition: PartitionRef,
        timeout: Duration,
    ) -> Option<InFlight> {
        let wait = async {
            loop {
                // Register before checking, or a write settled in between would wake no task.
                let mut settled = std::pin::pin!(self.settled.notified());
                settled.as_mut().enable();
                if let Some(in_flight) = self.try_begin(partition) {
                    return in_flight;
                }
                settled.await;
            }
        };
        tokio::time::timeout(timeout, wait).await.ok()
    }

    /// Assigns a number to a new write. `None`: too many writes to this partition are unsettled.
    pub(crate) fn try_begin(self: &Arc<Self>, partition: PartitionRef) -> Option<InFlight> {
        let mut windows = lock(&self.windows);
        let window = windows.entry(partition.span.id()).or_default();
        window.next = window.next.max(partition.span.first_sequence());
        let sequence = window.begin()?;
        Some(InFlight { session: Arc::clone(self), partition, sequence })
    }
}

/// The sequence number of a write that the client may still retry. Dropping this value marks the write as finished,
/// whether it has succeeded, failed or was cancelled. The partition may then forget the reply that it has kept for
/// retries.
#[derive(Debug)]
pub(crate) struct InFlight {
    session: Arc<Session>,
    partition: PartitionRef,
    sequence: u64,
}

impl InFlight {
    /// The partition for which the number was assigned.
    pub(crate) fn partition(&self) -> PartitionRef {
        self.partition
    }

    /// The origin to send with the next attempt.
    pub(crate) fn origin(&self) -> Origin {
        let settled_below =
            lock(&self.session.windows).get(&self.partition.span.id()).map_or(0, Window::settled_below);
        Origin { session: self.session.id, sequence: self.sequence, settled_below }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let frees = lock(&self.session.windows).get_mut(&self.partition.span.id()).is_some_and(|window| {
            let was_full = window.is_full();
            if let Ok(at) = window.unsettled.binary_search(&self.sequence) {
                window.unsettled.remove(at);
            }
            was_full && !window.is_full()
        });
        if frees {
            self.session.settled.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::SwarmId;
    use roundtable_ring::Division;

    const TIMEOUT: Duration = Duration::from_millis(1);

    fn partition(swarm: u128, number: u32) -> PartitionRef {
        let span = Division::of(8, 0).and_then(|all| all.numbered(PartitionId(number))).unwrap();
        PartitionRef { swarm: SwarmId(swarm), span }
    }

    #[tokio::test(start_paused = true)]
    async fn settled_below_follows_the_oldest_unsettled_write() {
        let session = Arc::new(Session::new(SessionId(1)));
        let begin = || async { session.begin(partition(1, 0), TIMEOUT).await.unwrap() };
        let (a, b) = (begin().await, begin().await);
        drop(b);
        assert_eq!(begin().await.origin().settled_below, 0);
        drop(a);
        let last = begin().await.origin();
        assert_eq!((last.sequence, last.settled_below), (3, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn numbers_go_on_in_the_next_swarm() {
        let session = Arc::new(Session::new(SessionId(1)));
        let first = session.begin(partition(1, 0), TIMEOUT).await.unwrap();
        let next = session.begin(partition(2, 0), TIMEOUT).await.unwrap();
        assert_eq!((first.partition(), first.origin().sequence), (partition(1, 0), 0));
        assert_eq!((next.partition(), next.origin().sequence), (partition(2, 0), 1));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_write_blocks_only_its_own_partition() {
        let session = Arc::new(Session::new(SessionId(1)));
        let begin = |number| session.begin(partition(1, number), TIMEOUT);
        let stuck = begin(0).await.unwrap();
        for _ in 1..MAX_REMEMBERED {
            begin(0).await.unwrap();
        }
        assert!(begin(0).await.is_none());
        assert!(begin(1).await.is_some());
        let (waiting, ()) = tokio::join!(begin(0), async { drop(stuck) });
        assert!(waiting.is_some());
    }
}
