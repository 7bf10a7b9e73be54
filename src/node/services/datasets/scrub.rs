//! Reads idle blocks slowly, to find damage while other replicas can still repair it.
//!
//! After a failed [`Blocks::get`], repair replaces the block from another replica. So the scrub only reads every block
//! once per round, one at a time.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::Blocks;
use roundtable_core::dataset::BlockId;
use roundtable_core::time::{Clock, Timestamp};
use roundtable_net::future::spawn_blocking;

/// Time between two blocks of at most 1 MiB: a node with 16 GiB of blocks takes four and a half hours.
const BLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// Shortest time between the starts of two rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// The task that reads a node's blocks.
#[derive(Debug)]
pub(crate) struct Scrub {
    pub(crate) blocks: Arc<Blocks>,
    pub(crate) stop: CancellationToken,
}

/// The progress of the scrub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rounds {
    /// The next round begins at this time.
    Rest { until: Timestamp },
    /// All blocks up to this one were read.
    Round { began: Timestamp, read: Option<BlockId> },
}

impl Rounds {
    /// The block to read now, if any. `next` returns the stored block that follows another one.
    fn next(
        &mut self,
        now: Timestamp,
        next: impl FnOnce(Option<BlockId>) -> Option<BlockId>,
    ) -> Option<BlockId> {
        let (began, read) = match *self {
            Self::Rest { until } if now < until => return None,
            Self::Rest { .. } => (now, None),
            Self::Round { began, read } => (began, read),
        };
        let found = next(read);
        *self = match found {
            Some(_) => Self::Round { began, read: found },
            None => Self::Rest { until: began + ROUND_INTERVAL },
        };
        found
    }
}

impl Scrub {
    pub(crate) async fn run(self) {
        let mut rounds = Rounds::Rest { until: Clock.now() };
        let reading = async {
            loop {
                tokio::time::sleep(BLOCK_INTERVAL).await;
                self.read_next(&mut rounds).await;
            }
        };
        let _: Option<()> = self.stop.run_until_cancelled(reading).await;
    }

    async fn read_next(&self, rounds: &mut Rounds) {
        let store = self.blocks.store();
        let Some(block) = rounds.next(Clock.now(), |read| store.with_index(|index| index.next_after(read)))
        else {
            return;
        };
        let blocks = Arc::clone(&self.blocks);
        // `get` has logged and noted any damage.
        let _ = spawn_blocking(move || drop(blocks.get(block))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::{DatasetId, SwarmId};
    use roundtable_storage::{BlockLocation, BlockStore};

    const SWARM: SwarmId = SwarmId(7);

    fn block(dataset: u128, number: u32) -> BlockId {
        BlockId { dataset: DatasetId(dataset), number }
    }

    #[test]
    fn every_block_is_read_once_in_a_round_and_rounds_do_not_follow_at_once() {
        let mut kept = vec![block(1, 0), block(1, 4), block(2, 0)];
        let start = Timestamp::ZERO;
        let mut rounds = Rounds::Rest { until: start };
        let mut read = |now, kept: &[BlockId]| {
            rounds.next(now, |read| kept.iter().copied().find(|block| read.is_none_or(|read| *block > read)))
        };
        assert_eq!(read(start, &kept), Some(kept[0]));
        // Blocks removed meanwhile are skipped; added ones are read if their turn is yet to come.
        kept.remove(1);
        kept.insert(0, block(0, 9));
        kept.push(block(2, 1));
        assert_eq!(read(start, &kept), Some(block(2, 0)));
        assert_eq!(read(start, &kept), Some(block(2, 1)));
        assert_eq!(read(start, &kept), None);
        let almost = start + ROUND_INTERVAL - Duration::from_millis(1);
        assert_eq!(read(almost, &kept), None);
        assert_eq!(read(start + ROUND_INTERVAL, &kept), Some(block(0, 9)));
    }

    #[tokio::test]
    async fn a_damaged_idle_block_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let blocks = Blocks::new(BlockStore::new(BlockLocation::Kept(directory.path().join("blocks")), 1000));
        blocks.set_swarm(Some(SWARM));
        for number in 0..3 {
            let bytes = [b'x'; 100];
            blocks.store().put(block(1, number), b"name", crc32c::crc32c(&bytes), &bytes).unwrap();
        }
        let swarm = directory.path().join("blocks").join(SWARM.to_string());
        let path = swarm.join(DatasetId(1).to_string()).join("1");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[50] ^= 1;
        std::fs::write(&path, bytes).unwrap();

        let scrub = Scrub { blocks: Arc::clone(&blocks), stop: CancellationToken::new() };
        let mut rounds = Rounds::Rest { until: Timestamp::ZERO };
        let all = [0, 1, 2].map(|number| block(1, number));
        for held in [[true, true, true], [true, false, true], [true, false, true]] {
            scrub.read_next(&mut rounds).await;
            assert_eq!(blocks.store().with_index(|index| index.held(&all)), held);
        }
    }
}
