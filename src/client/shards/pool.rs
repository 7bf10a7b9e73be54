//! What a pool keeps in the swarm: the number of its shards, and the notes of its locks.

use std::fmt;

use bytes::Bytes;
use rand::RngExt as _;

use super::ShardError;
use super::plan::Membership;
use crate::handle::{Client, Error};
use roundtable_core::id::{FencingToken, KeyRule, NodeId};
use roundtable_core::sync::lock;
use roundtable_ring::{PartitionCount, RingPosition};
use roundtable_state_machine::{ClaimView, LockView};
use roundtable_wire::Consistency;
use roundtable_wire::{Request, ShardMessage};

/// The key and the locks of a pool.
#[derive(Debug, Clone)]
pub(super) struct Pool {
    pub(super) client: Client,
    /// How their names begin.
    pub(super) prefix: Bytes,
}

impl Pool {
    pub(super) fn new(mut client: Client, name: &[u8]) -> Self {
        // An old copy could name another number of shards.
        client.options.consistency = Consistency::Linearizable;
        Self { client, prefix: [name, b"/.shards/"].concat().into() }
    }

    /// The same pool, through a clone of its client.
    pub(super) fn through(&self, client: Client) -> Self {
        Self { client, prefix: self.prefix.clone() }
    }

    fn name(&self, last: impl fmt::Display) -> Vec<u8> {
        [&self.prefix[..], last.to_string().as_bytes()].concat()
    }

    pub(super) fn members_lock(&self) -> Vec<u8> {
        self.name("members")
    }

    pub(super) fn reports_lock(&self) -> Vec<u8> {
        self.name("reports")
    }

    pub(super) fn count_key(&self) -> Vec<u8> {
        self.name("count")
    }

    pub(super) fn shard_lock(&self, shard: u32) -> Vec<u8> {
        self.name(shard)
    }

    pub(super) fn request(&self, message: ShardMessage) -> Request {
        Request::Shards { pool: self.prefix.clone(), message }
    }

    /// A number from the client's generator, so that a simulated run can be repeated.
    pub(super) fn random(&self) -> u128 {
        lock(&self.client.shared.router.rng).random()
    }

    /// The number of shards; `None`: there is no such pool.
    pub(super) async fn count(&self) -> Result<Option<PartitionCount>, ShardError> {
        let Some(entry) = self.client.get(self.count_key()).await? else {
            // The key may have been deleted under running members, as by a `FLUSHALL`.
            return Ok(self.memberships().await?.first().map(|membership| membership.note.count));
        };
        let text = String::from_utf8_lossy(&entry.value);
        let count = text.trim().parse().ok().and_then(|count| PartitionCount::new(count).ok());
        count.map(Some).ok_or_else(|| ShardError::BadCount(text.chars().take(20).collect()))
    }

    /// Stores the number of shards, unless the pool has one. Returns the number that it has.
    pub(super) async fn create(&self, count: PartitionCount) -> Result<PartitionCount, ShardError> {
        loop {
            if let Some(count) = self.count().await? {
                return Ok(count);
            }
            match self.client.compare_and_swap(self.count_key(), None, count.to_string()).await {
                Ok(_) => return Ok(count),
                Err(Error::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    pub(super) async fn memberships(&self) -> Result<Vec<Membership>, Error> {
        Ok(Membership::all(self.client.lock_state(self.members_lock()).await?.as_ref()))
    }

    pub(super) async fn owner(&self, shard: u32) -> Result<Option<Owner>, Error> {
        let lock = self.client.lock_state(self.shard_lock(shard)).await?;
        Ok(lock.and_then(|lock| Owner::of(shard, &lock)))
    }
}

/// The shard of a key. Applications store their data by it, so it never changes.
pub(super) fn shard_of(key: &[u8], count: PartitionCount) -> u32 {
    count.partition_of(RingPosition::of_key(KeyRule::Tag.placed_by(key))).0
}

/// A number of shards that an application has named.
pub(super) fn checked(count: u32) -> Result<PartitionCount, ShardError> {
    PartitionCount::new(count).map_err(|_| ShardError::BadCount(count.to_string()))
}

/// What a member writes on its locks: one line of text, which `roundtable locks` shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Note {
    pub(super) member: u128,
    pub(super) count: PartitionCount,
    /// The node at which the member fetches its requests; `None`: it takes none.
    pub(super) node: Option<NodeId>,
    pub(super) name: String,
}

impl Note {
    /// `None`: something else than a member has asked for the lock.
    pub(super) fn of(claim: &ClaimView) -> Option<Self> {
        Self::parse(str::from_utf8(&claim.note).ok()?)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(4, ' ');
        Some(Self {
            member: u128::from_str_radix(words.next()?, 16).ok()?,
            count: PartitionCount::new(words.next()?.parse().ok()?).ok()?,
            node: words.next()?.parse().ok(),
            name: words.next()?.to_owned(),
        })
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.map_or_else(|| "-".to_owned(), |node| node.to_string());
        write!(f, "{:032x} {} {node} {}", self.member, self.count, self.name)
    }
}

/// The process that owns a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    shard: u32,
    token: FencingToken,
    pub(super) note: Note,
}

impl Owner {
    pub(super) fn of(shard: u32, lock: &LockView) -> Option<Self> {
        let holder = lock.holders.first()?;
        Some(Self { shard, token: holder.token?, note: Note::of(holder)? })
    }

    /// The number of the shard, from 0.
    pub fn shard(&self) -> u32 {
        self.shard
    }

    /// What the member calls itself: see [`Serve::name`](super::Serve::name).
    pub fn name(&self) -> &str {
        &self.note.name
    }

    /// Its fencing token for this shard.
    pub fn token(&self) -> FencingToken {
        self.token
    }
}
