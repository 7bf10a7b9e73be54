//! Shards for applications: each has one owner among the members of a pool, and requests reach it.
//!
//! **Guarantee.** A shard has at most one owner at any time, and each owner has a higher fencing token than all before
//! it. A request is handled at most once.
//!
//! **Method.** *The ring proposes, locks decide.* A pool named `carts` has a key and locks that begin with
//! `carts/.shards/`:
//!
//! - the key `count` holds the number of shards;
//! - all members hold the lock `members` as readers. So one watch shows them all, and the same list to each. A mirror of
//!   registered keys would keep a request open at every partition;
//! - the owner of shard 7 holds the lock `7`. Its note says at which node the owner fetches its requests;
//! - the notes on the shared lock `reports` have the members' metrics ([`status`]).
//!
//! Each member ([`member`]) computes the same [`plan`] from a ring of the members, and queues for the locks that the plan
//! gives it. An owner keeps a shard until the plan's choice is first in line for it ([`owner`]). Views that differ only
//! delay that. A member declines shards whose functions keep failing ([`failures`]).
//!
//! A caller ([`caller`]) sends its request to the node in the note, which queues it. The owner fetches it
//! ([`link`]), and keeps it until the function asks for it ([`inbox`]). Each of these steps either refuses the request,
//! and the caller tries again, or passes it on. A request whose fate is unknown is never sent again.
//! The node's queues are in `node/services/shards`.

mod caller;
mod error;
mod failures;
mod inbox;
mod link;
mod member;
mod owner;
mod plan;
mod pool;
pub mod rules;
mod shard;
mod status;
#[cfg(test)]
mod tests;
mod watched;

use std::sync::Arc;
use std::time::Duration;

pub(super) use caller::KnownPools;
pub use error::ShardError;
pub use member::Serve;
pub use pool::Owner;
pub use shard::{Shard, ShardRequest};
pub use status::PoolMember;

use crate::handle::Client;
use crate::locks::LockError;
use pool::Pool;
use roundtable_net::future::{boxed, try_join_all};
use rules::millis;

/// The number of shards of a new pool, unless its first member names another.
const DEFAULT_SHARDS: u32 = 64;
/// The longest body of a request, and the longest answer.
pub const MAX_SHARD_BODY_BYTES: usize = 1024 * 1024;
/// Locks that [`Shards::owners`] reads at a time.
const READS_AT_ONCE: usize = 64;
/// Pause before a member repeats what has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// What the function of a shard returns. Any error converts into its error with `?`.
pub type ShardResult = Result<(), Box<dyn std::error::Error + Send + Sync>>;

impl Client {
    /// The pool of this name: processes that divide the shards of some work among themselves.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::ShardError> {
    /// // Each server. The function runs once for each shard that this process owns.
    /// let server = client.shards("carts").serve(|mut shard| async move {
    ///     let mut requests = 0;
    ///     while let Some(request) = shard.next().await {
    ///         requests += 1;
    ///         request.reply(format!("request {requests} of shard {}", shard.number()));
    ///     }
    ///     Ok(())
    /// });
    /// tokio::spawn(server.into_future());
    ///
    /// // Any client.
    /// let answer = client.shards("carts").request("cart/42", "add soup").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn shards(&self, name: impl AsRef<[u8]>) -> Shards {
        Shards { pool: Pool::new(self.clone(), name.as_ref()) }
    }
}

/// A pool of shards, from [`Client::shards`], which has an example. Cheap to clone.
///
/// A key belongs to the shard `⌊h × count / 2^64⌋`, where `h` is the first 64 bits of the SHA-1 of the key, big endian. If
/// the key has a tag, as in `cart{42}/items`, only the tag counts.
///
/// The pool's own key and locks begin with `NAME/.shards/`, so write rights for the prefix `NAME/` cover all its uses.
#[derive(Debug, Clone)]
pub struct Shards {
    pool: Pool,
}

impl Shards {
    /// Makes this process a member of the pool, once the result is awaited. `function` runs as a task for each shard that
    /// the process owns, and gets its requests from the [`Shard`].
    ///
    /// When a shard moves, [`Shard::next`] returns `None`; the next owner begins after the function has returned. If the
    /// shard's lock is lost, the function is cancelled at once, and what it has not saved is lost. A function that fails,
    /// panics or returns early gives up its shard, and starts again after a growing pause. After three failures without
    /// an answered request, another member gets the shard: first for 5 s, and then for up to 2 minutes at a time.
    pub fn serve<F>(&self, function: impl Fn(Shard) -> F + Send + Sync + 'static) -> Serve
    where
        F: Future<Output = ShardResult> + Send + 'static,
    {
        Serve::new(self.pool.clone(), Arc::new(move |shard| boxed(function(shard))))
    }

    /// The owner of a key's shard; `None` while it has none.
    ///
    /// # Errors
    /// [`ShardError::NoPool`] if no member has served the pool yet, or if no answer came before the deadline.
    pub async fn owner(&self, key: impl AsRef<[u8]>) -> Result<Option<Owner>, ShardError> {
        let count = self.pool.count().await?.ok_or(ShardError::NoPool)?;
        Ok(self.pool.owner(pool::shard_of(key.as_ref(), count)).await?)
    }

    /// The owners of all shards, by their numbers. Each is read at its own moment.
    ///
    /// # Errors
    /// As [`Shards::owner`].
    pub async fn owners(&self) -> Result<Vec<Option<Owner>>, ShardError> {
        let count = self.pool.count().await?.ok_or(ShardError::NoPool)?;
        Ok(try_join_all(READS_AT_ONCE, (0..count.get()).map(|shard| self.pool.owner(shard))).await?)
    }

    /// Changes the number of shards, while no member runs. Keys then belong to other shards, so state that is saved by the
    /// number of a shard, or fenced with its token, no longer fits them.
    ///
    /// # Errors
    /// [`ShardError::InUse`] if the pool has a member or an owner. Otherwise as [`Shards::owner`]; you may repeat the call.
    pub async fn set_count(&self, shards: u32) -> Result<(), ShardError> {
        let count = pool::checked(shards)?;
        let client = &self.pool.client;
        // No member joins while this is held, and each reads the number again after it has joined.
        let guard =
            client.lock(self.pool.members_lock()).try_acquire().await.map_err(|error| match error {
                LockError::Store(error) => error.into(),
                _ => ShardError::InUse,
            })?;
        let changed = async {
            // A leaving member gives up its membership lock before it saves.
            if self.owners().await?.iter().any(Option::is_some) {
                return Err(ShardError::InUse);
            }
            client.put(self.pool.count_key(), count.to_string()).await?;
            Ok(())
        };
        let changed = changed.await;
        // If the release fails, the lease ends.
        drop(guard.release().await);
        changed
    }
}

/// The start of a text, up to so many bytes.
fn shortened(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}
