//! What all transfers of one client share: a budget of blocks in flight, and how fast each node delivers them.
//!
//! **Problem.** A link queues 8 MiB and refuses more. If each transfer sent its blocks at once, many transfers would fail
//! on a link that only needs time.
//!
//! **Method.** A block takes a permit before it is sent or requested, and gives it back when it has arrived. Each transfer
//! asks for only a few permits at a time, and gets them in the order of asking, so the transfers take turns. Small blocks
//! have permits of their own. A block that waits for a slow reader has none, and counts as read-ahead instead.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use roundtable_core::dataset::MAX_BLOCK_BYTES;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;

/// A block of at most so many bytes doesn't wait behind larger ones.
pub const SMALL_BLOCK_BYTES: usize = MAX_BLOCK_BYTES / 8;
/// The blocks in flight in one direction. The large ones fit into the queue of one link.
const LARGE_IN_FLIGHT: usize = 6;
const SMALL_IN_FLIGHT: usize = 32;
/// The blocks that all readers together may fetch before they need them.
const READ_AHEAD_BLOCKS: usize = 64;
/// A node's speed is forgotten after this time, so that a slow node gets another chance.
const SPEED_TTL: Duration = Duration::from_secs(30);
/// A member reads its own copy of a block, unless its disk needs longer for one.
const SLOW_DISK: Duration = Duration::from_millis(500);

/// The blocks that a client moves.
#[derive(Debug)]
pub(crate) struct BlockTraffic {
    pub(crate) downloads: Direction,
    pub(crate) uploads: Direction,
    read_ahead: Arc<Semaphore>,
    sources: Mutex<BTreeMap<NodeId, Source>>,
}

/// The budget for the blocks that go to the nodes, or for those that come from them.
#[derive(Debug)]
pub(crate) struct Direction {
    large: Semaphore,
    small: Semaphore,
    /// When the last block has arrived.
    moved_at: Mutex<Timestamp>,
}

/// A node from which the client fetches blocks.
#[derive(Debug, Default)]
struct Source {
    in_flight: u32,
    /// The time that it needs for a block, and when that was measured.
    speed: Option<(Duration, Timestamp)>,
}

/// A request for a block, which counts for its node until it is dropped.
#[derive(Debug)]
pub(crate) struct Fetching<'a> {
    traffic: &'a BlockTraffic,
    node: NodeId,
    /// Its place among the requests to that node, from 1.
    place: u32,
    began: Timestamp,
}

impl Default for BlockTraffic {
    fn default() -> Self {
        let direction = || Direction {
            large: Semaphore::new(LARGE_IN_FLIGHT),
            small: Semaphore::new(SMALL_IN_FLIGHT),
            moved_at: Mutex::new(Timestamp::ZERO),
        };
        let read_ahead = Arc::new(Semaphore::new(READ_AHEAD_BLOCKS));
        Self { downloads: direction(), uploads: direction(), read_ahead, sources: Mutex::default() }
    }
}

impl Direction {
    /// Waits for the turn of a block of this length, which has asked at `now`. Also returns for how much of that wait other
    /// blocks were arriving. That time says nothing against any node, so it doesn't count towards a deadline.
    pub(crate) async fn admit(
        &self,
        bytes: usize,
        now: Timestamp,
    ) -> (Option<SemaphorePermit<'_>>, Duration) {
        let permits = if bytes <= SMALL_BLOCK_BYTES { &self.small } else { &self.large };
        let permit = permits.acquire().await.ok();
        (permit, lock(&self.moved_at).max(now).since(now))
    }

    pub(crate) fn note_arrival(&self, now: Timestamp) {
        *lock(&self.moved_at) = now;
    }
}

impl BlockTraffic {
    /// Room for a block that its reader doesn't need yet, if there is any.
    pub(crate) fn read_ahead(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.read_ahead).try_acquire_owned().ok()
    }

    /// Puts first the node that would deliver a further block soonest. A node of unknown speed is tried with one block.
    pub(crate) fn rank(&self, nodes: &mut [NodeId], home: Option<NodeId>, now: Timestamp) {
        let mut sources = lock(&self.sources);
        sources.retain(|_, source| {
            source.speed.take_if(|(_, at)| now.since(*at) > SPEED_TTL);
            source.in_flight > 0 || source.speed.is_some()
        });
        nodes.sort_by_key(|node| match sources.get(node) {
            None => (Duration::ZERO, 0),
            Some(own) if home == Some(*node) && own.speed.is_none_or(|(each, _)| each < SLOW_DISK) => {
                (Duration::ZERO, 0)
            }
            Some(Source { in_flight, speed: None }) => (SPEED_TTL, *in_flight),
            Some(Source { in_flight, speed: Some((each, _)) }) => (*each * (in_flight + 1), *in_flight),
        });
    }

    /// Whether the node's last block was so slow, or so late, that a new link to another node is worth its cost.
    pub(crate) fn is_slow(&self, node: NodeId) -> bool {
        lock(&self.sources)
            .get(&node)
            .and_then(|source| source.speed)
            .is_some_and(|(each, _)| each >= SLOW_DISK)
    }

    pub(crate) fn fetching_from(&self, node: NodeId, now: Timestamp) -> Fetching<'_> {
        let mut sources = lock(&self.sources);
        let source = sources.entry(node).or_default();
        source.in_flight += 1;
        Fetching { traffic: self, node, place: source.in_flight, began: now }
    }
}

impl Fetching<'_> {
    /// The node has sent a large block, or has let the request time out.
    pub(crate) fn note_speed(&self, now: Timestamp) {
        if let Some(source) = lock(&self.traffic.sources).get_mut(&self.node) {
            source.speed = Some((now.since(self.began) / self.place, now));
        }
    }
}

impl Drop for Fetching<'_> {
    fn drop(&mut self) {
        if let Some(source) = lock(&self.traffic.sources).get_mut(&self.node) {
            source.in_flight -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::handle::testing::node;

    fn at(millis: u64) -> Timestamp {
        Timestamp::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn a_slow_node_comes_last_until_the_others_are_as_busy_or_its_speed_is_forgotten() {
        let traffic = BlockTraffic::default();
        let first = |now| {
            let mut nodes = [node(1), node(2)];
            traffic.rank(&mut nodes, None, now);
            nodes[0]
        };
        let slow = traffic.fetching_from(first(at(0)), at(0));
        traffic.fetching_from(first(at(0)), at(0)).note_speed(at(100));
        assert_eq!(first(at(100)), node(2));
        slow.note_speed(at(250));
        drop(slow);
        let busy = [(); 2].map(|()| traffic.fetching_from(first(at(250)), at(250)));
        assert_eq!((busy.each_ref().map(|it| it.node), first(at(250))), ([node(2); 2], node(1)));
        drop(busy);
        assert_eq!([first(at(250)), first(at(251) + SPEED_TTL)], [node(2), node(1)]);
    }

    #[test]
    fn a_member_reads_its_own_copy_unless_its_disk_is_slow() {
        for (took, first) in [(100, node(1)), (5000, node(2))] {
            let (traffic, mut nodes) = (BlockTraffic::default(), [node(1), node(2)]);
            traffic.fetching_from(node(1), at(0)).note_speed(at(took));
            traffic.rank(&mut nodes, Some(node(1)), at(took));
            assert_eq!(nodes[0], first);
            assert_eq!([1, 2].map(|id| traffic.is_slow(node(id))), [first != node(1), false]);
        }
    }

    #[tokio::test]
    async fn a_small_block_passes_large_ones_and_only_a_wait_behind_moving_blocks_is_excused() {
        let blocks = BlockTraffic::default().downloads;
        let admit = |bytes| Box::pin(blocks.admit(bytes, at(1000)));
        let mut held = futures::future::join_all([MAX_BLOCK_BYTES; LARGE_IN_FLIGHT].map(admit)).await;
        let (mut next, mut last) = (admit(MAX_BLOCK_BYTES), admit(MAX_BLOCK_BYTES));
        assert!((&mut next).now_or_never().is_none() && (&mut last).now_or_never().is_none());
        assert!(admit(SMALL_BLOCK_BYTES).now_or_never().is_some());
        held.pop();
        assert_eq!(next.await.1, Duration::ZERO);
        blocks.note_arrival(at(9000));
        assert_eq!(last.await.1, Duration::from_secs(8));
    }
}
