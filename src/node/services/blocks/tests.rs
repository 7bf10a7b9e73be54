//! Datasets and their repair, on members without nodes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Blocks, Repair};
use crate::services::testing::{Members, SWARM};
use roundtable_client::Client;
use roundtable_client::blocks::{Temporary, incomplete_on};
use roundtable_client::internal::testing::{Net, client_over, node};
use roundtable_core::batch::dataset::{BlockId, Format};
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::mutation::{Mutation, finds_in_time};
use roundtable_core::storage::{BlockLocation, BlockStore};
use roundtable_core::sync::lock;

/// In simulated time; repair checks all blocks every 30 s.
const LIMIT: Duration = Duration::from_secs(120);

impl Members {
    /// Makes this member unreachable, or reachable again.
    pub(crate) fn set_away(&self, number: u8, is_away: bool) {
        let mut away = lock(&self.away);
        if is_away {
            away.insert(node(number))
        } else {
            away.remove(&node(number))
        };
    }

    /// Runs repair on all members until the result is dropped.
    fn repair(&self) -> JoinSet<()> {
        let mut running = JoinSet::new();
        for (member, blocks) in self.blocks.iter() {
            let client = client_over(self.seen_by(*member), 2, Arc::default());
            let (blocks, stop) = (Arc::clone(blocks), CancellationToken::new());
            running.spawn(Repair { me: *member, client, blocks, stop }.run());
        }
        running
    }

    /// The members that store a block.
    fn holders(&self, block: BlockId) -> Vec<NodeId> {
        let holds = |blocks: &Blocks| blocks.store().held(&[block]) == [true];
        self.blocks.iter().filter(|(_, blocks)| holds(blocks)).map(|(member, _)| *member).collect()
    }

    async fn wait_until(&self, what: impl Fn(&Self) -> bool) {
        let waiting = async {
            while !what(self) {
                sleep(Duration::from_millis(100)).await;
            }
        };
        timeout(LIMIT, waiting).await.expect("it is repaired in time");
    }

    fn file(&self, number: u8, block: BlockId) -> PathBuf {
        let swarm = self.directory.path().join(number.to_string()).join(SWARM.to_string());
        swarm.join(block.dataset.to_string()).join(block.number.to_string())
    }
}

/// Writes a dataset of one block.
pub(crate) async fn write(client: &Client, name: &str, text: &str) -> DatasetId {
    let mut writer = client.dataset(name).create(Format::Lines).await.unwrap();
    writer.write(text.as_bytes()).await.unwrap();
    writer.finish().await.unwrap().id
}

/// All bytes of a dataset.
pub(crate) async fn read(client: &Client, name: &str) -> String {
    let reader = client.dataset(name).read().await.unwrap();
    let blocks: Vec<_> = reader.blocks().try_collect().await.unwrap();
    String::from_utf8(blocks.concat()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_gets_the_blocks_that_it_lacks() {
    let members = Members::new();
    members.set_away(3, true);
    let dataset = write(&members.client(), "text", "one\ntwo\n").await;
    let block = BlockId { dataset, number: 0 };
    assert_eq!(members.holders(block), [node(1), node(2)]);
    let _repairing = members.repair();
    members.set_away(3, false);
    members.wait_until(|members| members.holders(block).len() == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_scratch_dataset_has_one_copy_and_keeps_no_member_from_being_removed() {
    let members = Members::new();
    let client = members.client();
    assert!(!client.allows_scratch().await, "these members have level 1");
    let mut writer = client.dataset("text").create_scratch(Format::Lines).await.unwrap();
    writer.write(b"one\n").await.unwrap();
    let block = BlockId { dataset: writer.finish().await.unwrap().id, number: 0 };
    let _repairing = members.repair();
    sleep(LIMIT / 2).await;
    assert_eq!((members.holders(block).len(), &*read(&client, "text").await), (1, "one\n"));
    assert_eq!(incomplete_on(&client, &[]).await.unwrap(), None);
    let backup = client.backup(&mut Vec::new(), |_| {}).await.unwrap();
    assert_eq!((backup.datasets, backup.left_out), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn counting_copies_waits_for_a_member_that_has_not_opened_its_blocks() {
    let mut members = Members::new();
    write(&members.client(), "text", "one\n").await;
    let unopened = BlockStore::new(BlockLocation::Kept(members.directory.path().join("new")), 1 << 30);
    Arc::make_mut(&mut members.blocks).insert(node(3), Blocks::new(unopened));
    let _repairing = members.repair();
    assert_eq!(incomplete_on(&members.client(), &[node(3), node(1)]).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_damaged_block_is_fetched_from_another_replica() {
    let members = Members::new();
    let client = members.client();
    let block = BlockId { dataset: write(&client, "text", "one\ntwo\n").await, number: 0 };
    let _repairing = members.repair();
    members.wait_until(|members| members.holders(block).len() == 3).await;
    std::fs::write(members.file(2, block), "something else").unwrap();
    assert!(members.blocks(node(2)).get(block).is_err());
    assert_eq!(members.holders(block), [node(1), node(3)]);
    members.wait_until(|members| members.blocks(node(2)).get(block).is_ok()).await;
    assert_eq!(read(&client, "text").await, "one\ntwo\n");
}

#[tokio::test(start_paused = true)]
async fn the_blocks_of_a_removed_dataset_are_dropped() {
    let members = Members::new();
    let client = members.client();
    let block = BlockId { dataset: write(&client, "text", "one\n").await, number: 0 };
    let _repairing = members.repair();
    assert!(client.dataset("text").remove().await.unwrap());
    members.wait_until(|members| members.holders(block).is_empty()).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn temporary_datasets_live_as_long_as_their_owner_and_are_in_no_backup() {
    const PROMISED: Duration = Duration::from_secs(15 * 60);
    let members = Members { net: Net::new().upgraded(), ..Members::new() };
    let (client, _repairing) = (members.client(), members.repair());
    // A user's, and that of an older client, which may still need it.
    let others = [".sort/mine/input", ".run/0123456789abcdef/input"];
    for name in others {
        write(&client, name, "one\n").await;
    }
    let count = async || client.datasets().try_collect::<Vec<_>>().await.unwrap().len();
    let killed = CancellationToken::new();
    let owner = Temporary::during(&client, "sort", async |Temporary { input, output }| {
        write(&client, str::from_utf8(input).unwrap(), "one\n").await;
        write(&client, str::from_utf8(output).unwrap(), "").await;
        sleep(PROMISED).await;
        let backup = client.backup(&mut Vec::new(), |_| {}).await.unwrap();
        assert_eq!((count().await, backup.datasets, backup.left_out), (4, 1, 0));
        killed.cancel();
        std::future::pending::<()>().await;
    });
    killed.run_until_cancelled(owner).await;
    sleep(PROMISED / 2).await;
    assert_eq!(count().await, 4, "the owner may only be paused");
    sleep(PROMISED / 2).await;
    assert_eq!(count().await, others.len());
}

#[test]
fn repair_keeps_the_blocks_of_datasets_that_a_split_has_moved() {
    finds_in_time(Mutation::DatasetsStayBehind, async || {
        let members = Members { net: Net::new().upgraded(), ..Members::new() };
        let client = members.client();
        let names = ["a", "b", "c", "d", "e", "f"];
        let mut blocks = Vec::new();
        for name in names {
            blocks.push(BlockId { dataset: write(&client, name, name).await, number: 0 });
        }
        let _repairing = members.repair();
        sleep(LIMIT / 4).await;
        members.net.split();
        sleep(LIMIT).await;
        assert!(blocks.into_iter().all(|block| members.holders(block).len() == 3));
        for name in names {
            assert_eq!(read(&client, name).await.trim_end(), name);
        }
    });
}

#[tokio::test(start_paused = true)]
async fn the_brake_holds_back_neither_a_sweep_nor_the_copy_for_a_newcomer() {
    let members = Members::new();
    let brake = |earlier: &[u8]| {
        for blocks in members.blocks.values() {
            blocks.set_braked(Some(Arc::new(earlier.iter().copied().map(node).collect())));
        }
    };
    members.set_away(3, true);
    let client = members.client();
    let block = BlockId { dataset: write(&client, "text", "one\n").await, number: 0 };
    members.set_away(3, false);
    brake(&[1, 2, 3]);
    let _repairing = members.repair();
    sleep(LIMIT).await;
    assert_eq!(members.holders(block), [node(1), node(2)]);
    brake(&[1, 2]);
    members.wait_until(|members| members.holders(block).len() == 3).await;
    client.dataset("text").remove().await.unwrap();
    members.wait_until(|members| members.holders(block).is_empty()).await;
}
