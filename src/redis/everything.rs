//! Commands about all keys of the swarm: they ask every partition.
//!
//! **`SCAN`.** Any member can continue a scan that another one began, so the cursor itself says where: the partition,
//! and the checksum of the next key within it. Each partition returns its keys in the order of their checksums. So a key
//! that is there throughout is returned, whatever else is written or deleted meanwhile, and it may be returned twice.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use futures::{StreamExt, TryStreamExt, stream};
use rand::RngExt;
use tokio::time::timeout;

use super::glob;
use super::plan::Everything;
use super::reply::Reply;
use super::store::{Failure, Store, joined};
use crate::client::{Error, PartitionRef, unexpected};
use crate::id::{NodeId, PartitionId};
use crate::report::layout::Layout;
use crate::report::location::KeyLocation;
use crate::state_machine::{Answer, Kind, MAX_SCAN_ENTRIES, Operation, Query};
use crate::wire::{ChannelMessage, NodeStatus, Rpc};

/// Partitions that one command asks at the same time.
const PARALLEL_PARTITIONS: usize = 16;
/// Fewest keys that a scan asks a partition for, whatever the client wants: each page costs the partition a look at
/// each of its chunks.
const MIN_PAGE_KEYS: u32 = 500;

/// Where a scan continues. The number that clients see is below 2^53: some keep it as a floating-point number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Cursor {
    // Invariant: below 2^12, as a ring has at most 4096 partitions.
    partition: u32,
    checksum: u32,
}

impl Cursor {
    fn of(number: u64) -> Option<Self> {
        let partition = u32::try_from(number >> 32).ok()?;
        let checksum = u32::try_from(number & u64::from(u32::MAX)).ok()?;
        Some(Self { partition, checksum })
    }

    fn number(self) -> u64 {
        u64::from(self.partition) << 32 | u64::from(self.checksum)
    }
}

/// Some keys of a partition, and the checksum of the next one.
type Page = (Vec<Vec<u8>>, Option<u32>);

impl<R: Rpc> Store<'_, R> {
    pub(super) async fn ask_everything(&self, what: Everything) -> Result<Reply, Failure> {
        Ok(match what {
            Everything::Scan { cursor, count, pattern, kind } => {
                let (keys, next) = self.scan(cursor, count, kind).await?;
                let fits = |key: &Vec<u8>| pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, key));
                let next = next.map_or(0, Cursor::number).to_string();
                Reply::Array(vec![Reply::bulk(next), names(keys.into_iter().filter(fits))])
            }
            Everything::Keys { pattern } => match timeout(self.client.deadline(), self.keys(pattern)).await {
                Ok(keys) => names(keys?),
                Err(_) => return Err(Failure::Refused(Reply::error("too many keys for KEYS: use SCAN"))),
            },
            Everything::RandomKey => self.random_key().await?.map_or(Reply::Nil, Reply::Bulk),
            Everything::Size => Reply::count(self.size().await?),
            Everything::Flush => self.flush().await?,
            Everything::Info { text, memory, keyspace } => {
                Reply::Text(self.info(text, memory, keyspace).await)
            }
            Everything::Replicas => Reply::count(self.replicas().await?),
            Everything::Where { key } => self.location(&key).await?,
            Everything::Publish(message) => {
                // First, as a listener may leave when it has the message.
                let receivers = self.receivers(&message).await?;
                self.publish(message).await?;
                Reply::count(receivers)
            }
            Everything::Listeners(question) => self.listeners(question).await?,
            Everything::Sentinel(question) => self.sentinel(question).await?,
        })
    }

    /// Adds sections to the answer of `INFO`. Clients begin with it, so it leaves out what no node can tell now.
    async fn info(&self, mut text: String, memory: bool, keyspace: bool) -> String {
        let used = async {
            let client = self.client().ok().filter(|_| memory)?;
            let node = match client.rpc().home() {
                Some(node) => node,
                None => *client.rpc().linked().first()?,
            };
            Some(client.status(node).await.ok()?.memory.used)
        };
        let size = async { if keyspace { self.size().await.ok() } else { None } };
        let (used, size) = tokio::join!(used, size);
        // Writing to a `String` cannot fail.
        if memory {
            let used = used.map(|used| format!("used_memory:{used}\r\n")).unwrap_or_default();
            let _ = write!(text, "# Memory\r\n{used}maxmemory:0\r\nmaxmemory_policy:noeviction\r\n\r\n");
        }
        if keyspace {
            text.push_str("# Keyspace\r\n");
        }
        if let Some(size @ 1..) = size {
            let _ = write!(text, "db0:keys={size},expires=0,avg_ttl=0\r\n");
        }
        text
    }

    /// A write is answered when a majority of its partition's voters has it: with two or more, another member.
    async fn replicas(&self) -> Result<usize, Error> {
        let client = self.client()?;
        let view = client.view().await?;
        let present = view.members.iter().filter(|member| member.state.is_present());
        let present: Vec<_> = present.map(|member| member.node).collect();
        let ask = |node| {
            let client = client.clone();
            async move { client.status(node).await }
        };
        let statuses: Vec<_> =
            stream::iter(present.into_iter().map(ask)).buffered(PARALLEL_PARTITIONS).collect().await;
        Ok(usize::from(has_copies(view.partitions, statuses.iter().flatten())))
    }

    pub(super) async fn publish(&self, message: ChannelMessage) -> Result<(), Error> {
        self.client()?.publish(message).await
    }

    async fn location(&self, key: &[u8]) -> Result<Reply, Error> {
        let view = self.client()?.view().await?;
        let layout = Layout::look(&self.client()?, &view).await;
        let Some(location) = KeyLocation::of(key, &view, &layout) else { return Err(unexpected()) };
        let name = |node: &NodeId| Reply::bulk(node.to_string());
        let entries = [
            ("partition", Reply::count(location.partition.0)),
            ("partitions", Reply::count(location.partitions)),
            ("leader", location.leader.as_ref().map_or(Reply::Nil, name)),
            ("replicas", Reply::Array(location.replicas.iter().map(name).collect())),
        ];
        Ok(Reply::Map(entries.map(|(key, value)| (Reply::bulk(key), value)).into()))
    }

    /// The partitions from one on.
    async fn partitions(&self, first: u32) -> Result<Vec<PartitionRef>, Error> {
        let view = self.client()?.known_view().await?;
        let place = |number| PartitionRef { swarm: view.swarm, partition: PartitionId(number) };
        Ok((first..view.partitions).map(place).collect())
    }

    async fn page(
        &self,
        place: PartitionRef,
        from: u32,
        limit: u32,
        kind: Option<Kind>,
    ) -> Result<Page, Error> {
        match self.client()?.read_at(place, Query::Keys { from, limit, kind: kind.map(Into::into) }).await? {
            Answer::Keys { keys, next } if next.is_none_or(|next| next > from) => {
                let keys: Vec<_> = keys.into_iter().map(serde_bytes::ByteBuf::into_vec).collect();
                self.count(keys.iter().map(Vec::len).sum())?;
                Ok((keys, next))
            }
            _ => Err(unexpected()),
        }
    }

    /// At least `count` keys, unless these are the last, and where to continue.
    async fn scan(
        &self,
        cursor: u64,
        count: usize,
        kind: Option<Kind>,
    ) -> Result<(Vec<Vec<u8>>, Option<Cursor>), Error> {
        let Some(Cursor { partition, checksum }) = Cursor::of(cursor) else { return Ok((Vec::new(), None)) };
        let limit = u32::try_from(count).unwrap_or(MAX_SCAN_ENTRIES).clamp(MIN_PAGE_KEYS, MAX_SCAN_ENTRIES);
        let mut places = self.partitions(partition).await?.into_iter();
        let Some(first) = places.next() else { return Ok((Vec::new(), None)) };
        let (mut keys, next) = self.page(first, checksum, limit, kind).await?;
        if let Some(checksum) = next {
            return Ok((keys, Some(Cursor { partition, checksum })));
        }
        // Partitions with few keys: several in one answer.
        let pages =
            places.map(|place| async move { (place.partition.0, self.page(place, 0, limit, kind).await) });
        let mut pages = std::pin::pin!(stream::iter(pages).buffered(PARALLEL_PARTITIONS));
        let mut after = partition;
        while keys.len() < count {
            let Some((partition, page)) = pages.next().await else { return Ok((keys, None)) };
            let (more, next) = page?;
            keys.extend(more);
            after = partition;
            if let Some(checksum) = next {
                return Ok((keys, Some(Cursor { partition, checksum })));
            }
        }
        Ok((keys, Some(Cursor { partition: after + 1, checksum: 0 })))
    }

    async fn keys(&self, pattern: Vec<u8>) -> Result<Vec<Vec<u8>>, Error> {
        let mut entries = self.client()?.scan(glob::literal_prefix(&pattern));
        let mut keys = Vec::new();
        while let Some((key, _)) = entries.try_next().await? {
            if glob::matches(&pattern, &key) {
                self.count(size_of::<Reply>() + key.len())?;
                keys.push(key);
            }
        }
        Ok(keys)
    }

    /// The number of keys of each partition.
    async fn sizes(&self) -> Result<Vec<(PartitionRef, u64)>, Error> {
        let ask = |place| async move {
            match self.client()?.read_at(place, Query::Contents).await? {
                Answer::Contents { keys, .. } => Ok((place, keys)),
                _ => Err(unexpected()),
            }
        };
        let places = self.partitions(0).await?;
        stream::iter(places.into_iter().map(ask)).buffered(PARALLEL_PARTITIONS).try_collect().await
    }

    async fn size(&self) -> Result<u64, Error> {
        Ok(self.sizes().await?.iter().map(|(_, keys)| keys).sum())
    }

    async fn random_key(&self) -> Result<Option<Vec<u8>>, Error> {
        let sizes = self.sizes().await?;
        let total: u64 = sizes.iter().map(|(_, keys)| keys).sum();
        if total == 0 {
            return Ok(None);
        }
        let mut chosen = rand::rng().random_range(0..total);
        for (place, keys) in sizes {
            if chosen < keys {
                let from = rand::rng().random();
                let (mut page, _) = self.page(place, from, 1, None).await?;
                if page.is_empty() {
                    (page, _) = self.page(place, 0, 1, None).await?;
                }
                return Ok(page.pop());
            }
            chosen -= keys;
        }
        Ok(None)
    }

    /// Deletes the keys of each partition at once.
    async fn flush(&self) -> Result<Reply, Failure> {
        let clear = |place| async move {
            let (mut keys, _) = self.page(place, 0, 1, None).await?;
            let Some(key) = keys.pop() else { return Ok(Reply::Integer(0)) };
            self.client()?.write(Operation::Clear { key }).await.map(|_| Reply::OK)
        };
        let places = self.partitions(0).await?;
        let results =
            stream::iter(places.into_iter().map(clear)).buffered(PARALLEL_PARTITIONS).collect().await;
        match joined(results, |_| Reply::OK) {
            refusal @ Reply::Error(_) => Err(Failure::Refused(refusal)),
            reply => Ok(reply),
        }
    }
}

/// Whether each partition has more than one voter.
fn has_copies<'a>(partitions: u32, statuses: impl Iterator<Item = &'a NodeStatus>) -> bool {
    let copied = statuses
        .flat_map(|status| &status.replicas)
        .filter(|replica| replica.has_quorum && replica.voters.len() > 1)
        .map(|replica| replica.partition);
    copied.collect::<BTreeSet<_>>().len() == partitions as usize
}

fn names(keys: impl IntoIterator<Item = Vec<u8>>) -> Reply {
    Reply::Array(keys.into_iter().map(Reply::Bulk).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::{replica, status};
    use crate::wire::PartitionStatus;

    #[test]
    fn a_node_that_has_joined_but_copied_nothing_yet_confirms_nothing() {
        let replica = |partition, voters: &[u8]| PartitionStatus {
            has_quorum: true,
            ..replica(partition, voters, (9, 1))
        };
        let alone = status(1, vec![replica(0, &[1, 2]), replica(1, &[1])]);
        assert!(!has_copies(2, [&alone, &status(2, vec![replica(0, &[1, 2])])].into_iter()));
        let copied = status(2, vec![replica(1, &[1, 2])]);
        assert!(has_copies(2, [&alone, &copied].into_iter()));
    }

    #[test]
    fn cursors_are_small_numbers_and_only_the_end_is_zero() {
        let last = Cursor { partition: 4095, checksum: u32::MAX };
        assert!(last.number() < 1 << 53);
        assert_eq!(Cursor::of(last.number()), Some(last));
        assert_ne!(Cursor { partition: 1, checksum: 0 }.number(), 0);
    }
}
