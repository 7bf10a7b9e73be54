//! The lock delay: after a recovery or a restore, no lock is granted while an earlier holder may still trust its lease.

use std::time::Duration;

use super::DEFAULT_LEASE;
use crate::handle::{Client, Error, InternalClient};
use crate::routing::call::{Action, Call, unexpected};
use crate::routing::map::PartitionRef;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_state_machine::{MIN_LOCK_DELAY_MS, Operation, Query, QueryResult};

/// Why a lock without a holder is not granted.
pub const LOCK_DELAY: &str = "after a recovery or restore, locks wait until earlier leases have ended";
/// How long to wait for an answer that only explains something.
const ASK_LIMIT: Duration = Duration::from_secs(2);

const _: () = assert!(DEFAULT_LEASE.as_millis() == MIN_LOCK_DELAY_MS as u128);

impl Client {
    /// Ends the *lock delay* that follows [`Client::restore`] or a recovery. Only if all earlier holders of locks are gone:
    /// one that still runs would share its lock with the next.
    ///
    /// # Errors
    /// Without admin rights, or if a partition doesn't answer. The others have ended their delay then.
    pub async fn skip_lock_delay(&self) -> Result<(), Error> {
        let end = move |partition| async move {
            Call::new(self, Action::WritePartition { partition, operation: Operation::EndLockDelay })
                .run()
                .await
                .map(drop)
        };
        let ends = self
            .internal()
            .map()
            .await?
            .partitions()
            .map(|partition| partition.in_parts(end))
            .collect::<Vec<_>>();
        join_all(ALL_AT_ONCE, ends).await.into_iter().try_for_each(|ended| ended.map(drop))
    }
}

impl Client {
    async fn delay_in(&self, partition: PartitionRef) -> Result<Duration, Error> {
        let client = &self.with_deadline(self.internal().deadline().min(ASK_LIMIT));
        let answers = partition.in_parts(|part| client.internal().read_at(part, Query::LockDelay)).await?;
        answers.into_iter().try_fold(Duration::ZERO, |longest, answer| match answer {
            QueryResult::LockDelay { left_ms } => Ok(longest.max(Duration::from_millis(left_ms))),
            _ => Err(unexpected()),
        })
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// The longest lock delay of the partitions that answer.
    pub async fn lock_delay(self) -> Result<Duration, Error> {
        let delays = self
            .map()
            .await?
            .partitions()
            .map(|partition| self.client.delay_in(partition))
            .collect::<Vec<_>>();
        let mut delays = join_all(ALL_AT_ONCE, delays).await;
        let longest = delays.iter().flatten().max().copied();
        longest.ok_or_else(|| delays.pop().and_then(Result::err).unwrap_or_else(unexpected))
    }

    /// The lock delay that holds a lock back; 0 if none is known.
    pub async fn delay_of_lock(self, name: &[u8]) -> Duration {
        let Some(view) = self.client.shared.router.cached() else { return Duration::ZERO };
        self.client.delay_in(view.partition_of(name)).await.unwrap_or_default()
    }
}
