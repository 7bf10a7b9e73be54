//! Writes and deletes any number of keys, many of a partition in one entry of its log.
//!
//! - `batches` groups the writes, for these methods and for the command `import`.
//! - `prefix` finds the keys to delete.
//! - `tally` counts what is done, and makes the error.

mod batches;
mod prefix;
mod tally;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use batches::{Batches, BulkJob, BulkWrite, WriteOutcome};
pub use tally::{BulkError, keep_failure, shortened};

use crate::handle::into_bytes::{IntoBytes, IntoPair, bytes_of};
use crate::handle::{Client, Error, ttl_ms};
use roundtable_net::future::{Boxed, boxed};
use roundtable_state_machine::Operation;
use roundtable_state_machine::logged::Change;
use tally::{KeyTally, KeyWrite};

/// The most pairs that are taken from an iterator before they are written.
pub const MAX_ROUND_WRITES: usize = 16 * 1024;
/// Such a round also ends with the pair that takes it to this many bytes.
pub const MAX_ROUND_BYTES: usize = 8 << 20;

/// # Many keys
impl Client {
    /// Sets many keys, **not as a transaction**: other clients see some before the others, and a failure leaves some
    /// written. Returns the number of pairs.
    ///
    /// Each key is set as by [`Client::put`], but many times faster. If a key comes twice, its last value stays. Different
    /// keys are written in any order. The call takes at most 16,384 pairs or 8 MiB from the iterator before it writes
    /// them, so the iterator may have any length. The deadline applies to each request. The call keeps few requests
    /// under way, so that other writers don't wait long. The pairs may be borrowed, as from a slice, `&Vec` or `&HashMap`.
    ///
    /// **A lock doesn't fence it.** If you lose a lock meanwhile, the call goes on, and overwrites what the next holder
    /// writes. Under a lock, write with [`LockGuard::held`](crate::LockGuard::held).
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::BulkError> {
    /// client.put_many((0..1_000_000).map(|seat| (format!("seats/{seat}"), "free"))).await?;
    /// assert_eq!(client.delete_prefix("seats/").await?, 1_000_000);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The first failure stops the call. The error says how many pairs are written, but not which: to go on, write all
    /// again. A call that is dropped leaves any part of its pairs written, and the batches that it has begun may still land
    /// afterwards.
    pub fn put_many<K, V>(
        &self,
        pairs: impl IntoIterator<Item: IntoPair<K, V>, IntoIter: Send>,
    ) -> impl Future<Output = Result<u64, BulkError>> + Send {
        self.put_all(pairs.into_iter(), None)
    }

    /// Sets many keys that expire, **not as a transaction**: see [`Client::put_many`]. Each key expires `ttl` after its own
    /// write.
    ///
    /// # Errors
    /// As [`Client::put_many`].
    pub fn put_many_with_ttl<K, V>(
        &self,
        pairs: impl IntoIterator<Item: IntoPair<K, V>, IntoIter: Send>,
        ttl: Duration,
    ) -> impl Future<Output = Result<u64, BulkError>> + Send {
        self.put_all(pairs.into_iter(), Some(ttl_ms(ttl)))
    }

    /// Its callers declare their futures `Send`. Of an `async fn`, the compiler can't prove that in a user's task if the
    /// iterator has a closure over references.
    async fn put_all<K, V>(
        &self,
        pairs: impl Iterator<Item: IntoPair<K, V>> + Send,
        ttl_ms: Option<u64>,
    ) -> Result<u64, BulkError> {
        put_in_rounds(self.clone(), &mut pairs.fuse().map(IntoPair::bytes_of).map(Ok), ttl_ms).await
    }

    /// Deletes all keys that begin with `prefix`, **not as a transaction**: other clients see some gone before the others,
    /// a key that is written meanwhile may stay, and a failure leaves some deleted. Returns how many keys it has deleted.
    ///
    /// Each key is deleted as by [`Client::delete`], but many times faster. That includes collections, and works while
    /// memory is full. Locks, datasets and the keys of other [databases](Client::database) stay. The deadline applies to
    /// each request. The call keeps few requests under way, so that other writers don't wait long.
    ///
    /// # Errors
    /// An empty prefix is refused, because it would delete all keys. The first failure stops the call, and the error says
    /// how many keys are deleted. To go on, call it again. A call that is cancelled leaves any part of the keys deleted.
    pub async fn delete_prefix<P>(&self, prefix: impl IntoBytes<P>) -> Result<u64, BulkError> {
        self.internal().delete_prefix_telling(bytes_of(prefix), &|_| {}).await
    }
}

/// A key and its value, or why it has none.
type Pair = Result<(Vec<u8>, Vec<u8>), (Vec<u8>, Error)>;

pub(super) fn put_in_rounds(
    client: Client,
    pairs: &mut (dyn Iterator<Item = Pair> + Send),
    ttl_ms: Option<u64>,
) -> Boxed<'_, Result<u64, BulkError>> {
    boxed(async move {
        let batches = Batches::new(&client);
        let tally = KeyTally::default();
        while !tally.has_failed() {
            let (round, refusal) = next_round(pairs, ttl_ms);
            batches.write_round(&tally, &round).await;
            match refusal {
                Some((key, error)) => tally.fail_at(Some(key), error),
                None if round.is_empty() => break,
                None => {}
            }
        }
        tally.finish()
    })
}

/// Takes pairs until a round is full. A pair that can't be written ends the round: its key is returned with the error.
fn next_round(
    pairs: &mut dyn Iterator<Item = Pair>,
    ttl_ms: Option<u64>,
) -> (Vec<KeyWrite>, Option<(Vec<u8>, Error)>) {
    let mut round = Vec::new();
    let mut bytes = 0;
    while round.len() < MAX_ROUND_WRITES
        && bytes < MAX_ROUND_BYTES
        && let Some(pair) = pairs.next()
    {
        let (key, value) = match pair {
            Ok(pair) => pair,
            Err(refusal) => return (round, Some(refusal)),
        };
        bytes += key.len() + value.len();
        let put = Operation::Put { key, value, ttl_ms };
        let checked = put.check();
        let Operation::Put { key, value, .. } = put else { unreachable!("it is a put") };
        if let Err(limit) = checked {
            return (round, Some((key, limit.into())));
        }
        round.push((key.into(), Change::Put { value, ttl_ms, token: None }));
    }
    (round, None)
}
