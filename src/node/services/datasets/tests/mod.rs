//! Datasets and their repair, on members without nodes.

mod files;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Blocks, tend};
use crate::services::testing::{Members, SWARM};
use roundtable_client::datasets::{Census, Evidence, Temporary, incomplete_on};
use roundtable_client::health::blocks::count_of;
use roundtable_client::internal::testing::{Net, client_over, node};
use roundtable_client::{Client, DatasetError};
use roundtable_core::dataset::{BlockId, Format, MAX_BLOCK_BYTES, UNSEALED_TTL};
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::mutation::Mutation;
use roundtable_core::sync::lock;
use roundtable_net::testing::finds_in_time;
use roundtable_storage::{BlockLocation, BlockStore};
use roundtable_wire::{BlockRefusal, BlockRequest, DatasetTally};

/// In simulated time; an idle node polls the others every 30 s.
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
            running.spawn(tend(*member, client, blocks, stop));
        }
        running
    }

    /// The members that store a block.
    fn holders(&self, block: BlockId) -> Vec<NodeId> {
        let holds = |blocks: &Blocks| blocks.store().with_index(|index| index.holds(block));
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

    /// Gives a member a new process with this limit for its blocks. Its directory stays.
    fn restart(&mut self, number: u8, budget: u64) {
        self.blocks(node(number)).set_swarm(None);
        let blocks = Blocks::new(BlockStore::new(
            BlockLocation::Kept(self.directory.path().join(number.to_string())),
            budget,
        ));
        blocks.set_swarm(Some(SWARM));
        blocks.store().refresh().unwrap();
        Arc::make_mut(&mut self.blocks).insert(node(number), blocks);
    }

    /// The requests about blocks since the last call, each with the member that got it.
    fn requests(&self) -> Vec<(NodeId, BlockRequest)> {
        std::mem::take(&mut lock(&self.requests))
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
    assert!(client.internal().allows_scratch().await);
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
    unopened.set_swarm(Some(SWARM));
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
    let members = Members { net: Net::new(), ..Members::new() };
    let (client, _repairing) = (members.client(), members.repair());
    // A user's, and that of an older client, which may still need it.
    let others = [".sort/mine/input", ".run/0123456789abcdef/input"];
    for name in others {
        write(&client, name, "one\n").await;
    }
    let count = async || client.datasets().try_collect::<Vec<_>>().await.unwrap().len();
    let killed = CancellationToken::new();
    let owner = Temporary::during(&client, "sort", async |Temporary { input, output, .. }| {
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
        let members = Members { net: Net::new(), ..Members::new() };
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
            blocks.note_duties(None, Some(&Arc::new(earlier.iter().copied().map(node).collect())));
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

/// A line that fills a block.
fn long_line() -> String {
    "x".repeat(MAX_BLOCK_BYTES - 1) + "\n"
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_pauses_keeps_its_blocks_and_one_that_is_dropped_does_not() {
    let members = Members::new();
    let (client, _repairing) = (members.client(), members.repair());
    let text = long_line().repeat(2);
    let mut writers = Vec::new();
    for name in ["paused", "dropped"] {
        writers.push(client.dataset(name).create(Format::Lines).await.unwrap());
        writers.last_mut().unwrap().write(text.as_bytes()).await.unwrap();
    }
    let datasets =
        |members: &Members| members.blocks(node(1)).store().with_index(|index| index.datasets().len());
    members.wait_until(|members| datasets(members) == 2).await;
    writers.pop();
    sleep(UNSEALED_TTL + LIMIT).await;
    assert_eq!(datasets(&members), 1);
    writers.pop().unwrap().finish().await.unwrap();
    assert_eq!(read(&client, "paused").await, text);
}

#[tokio::test(start_paused = true)]
async fn a_writer_copies_a_block_that_has_lost_its_majority_and_fails_if_no_copy_is_left() {
    for lost_on in [&[1, 2][..], &[1, 2, 3]] {
        let members = Members::new();
        let client = members.client();
        let mut writer = client.dataset("text").create(Format::Lines).await.unwrap();
        writer.write(long_line().repeat(2).as_bytes()).await.unwrap();
        let first = || members.blocks(node(1)).store().with_index(|index| index.next_after(None));
        members
            .wait_until(|members| first().is_some_and(|it| it.number == 0 && members.holders(it).len() == 3))
            .await;
        let block = first().unwrap();
        for number in lost_on {
            members.blocks(node(*number)).store().remove(block, roundtable_storage::BlockIndex::remove);
        }
        let finished = writer.finish().await;
        if lost_on.len() == 3 {
            assert!(matches!(finished, Err(DatasetError::NotKept { stored: 0, .. })), "{finished:?}");
            assert_eq!(client.dataset("text").info().await.unwrap(), None);
        } else {
            assert!(finished.is_ok() && members.holders(block).len() >= 2, "{finished:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_member_is_sent_one_block_by_each_other_and_the_rest_when_it_has_room() {
    let mut members = Members::new();
    members.restart(3, 1000);
    let store = Arc::clone(members.blocks(node(3)).store());
    assert!(store.reserve(1000));
    members.set_away(3, true);
    let client = members.client();
    for number in 0..10 {
        write(&client, &format!("text{number}"), "one\n").await;
    }
    members.set_away(3, false);
    members.requests();
    let _repairing = members.repair();
    sleep(LIMIT).await;
    let puts =
        members.requests().into_iter().filter(|(_, request)| matches!(request, BlockRequest::Put { .. }));
    assert!((1..=2).contains(&puts.count()));
    let count = count_of(&client, node(1), false).await.unwrap().unwrap();
    let full = count.peers.iter().find(|peer| peer.node == node(3)).unwrap();
    assert_eq!((&full.refused, full.awaited), (&Some((10, BlockRefusal::Full { limit: 1000 })), 0));
    assert_eq!(count.datasets, DatasetTally { unreadable: 0, lacking_copies: 10 });
    store.release(1000);
    members.wait_until(|_| store.status().1 == 10).await;
}

#[tokio::test(start_paused = true)]
async fn the_room_of_a_deleted_dataset_is_free_for_the_next_upload() {
    let mut members = Members::new();
    (1..=3).for_each(|number| members.restart(number, 6));
    let (client, _repairing) = (members.client(), members.repair());
    for text in ["one\n", "two\n", "six\n"] {
        write(&client, "text", text).await;
        assert!(client.dataset("text").remove().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_frees_a_deleted_dataset_but_not_an_upload() {
    // It has seen the dataset sealed, or else the others remember the deletion.
    for others_restart in [true, false] {
        let mut members = Members::new();
        let client = members.client();
        let deleted = BlockId { dataset: write(&client, "text", "one\n").await, number: 0 };
        let unsealed = BlockId { dataset: DatasetId(1), number: 0 };
        members.blocks(node(3)).store().put(unsealed, b"upload", crc32c::crc32c(b"x"), b"x").unwrap();
        if others_restart {
            let _repairing = members.repair();
            sleep(LIMIT / 10).await;
        }
        members.set_away(3, true);
        client.dataset("text").remove().await.unwrap();
        members.set_away(3, false);
        (1..=3)
            .filter(|number| others_restart || *number == 3)
            .for_each(|number| members.restart(number, 1000));
        let _repairing = members.repair();
        sleep(Duration::from_secs(10)).await;
        assert_eq!((members.holders(deleted), members.holders(unsealed)), (vec![], vec![node(3)]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_dataset_whose_name_is_missing_or_wrong_is_found_by_its_id() {
    let mut members = Members::new();
    let block = BlockId { dataset: write(&members.client(), "text", "one\n").await, number: 0 };
    let name = |members: &Members, number| members.file(number, block).with_file_name("name");
    let repairing = members.repair();
    sleep(LIMIT / 10).await;
    drop(repairing);
    std::fs::remove_file(name(&members, 1)).unwrap();
    std::fs::write(name(&members, 2), "test").unwrap();
    (1..=3).for_each(|number| members.restart(number, 1000));
    let _repairing = members.repair();
    sleep(LIMIT).await;
    assert_eq!(members.holders(block).len(), 3);
    assert_eq!([1, 2].map(|number| std::fs::read(name(&members, number)).unwrap()), [b"text"; 2]);
}

#[tokio::test(start_paused = true)]
async fn idle_members_ask_about_no_single_block_and_a_count_costs_no_request() {
    let members = Members::new();
    let client = members.client();
    for number in 0..20 {
        write(&client, &format!("text{number}"), "one\n").await;
    }
    let _repairing = members.repair();
    sleep(LIMIT).await;
    members.requests();
    let asked = members.net.asked();
    let count = count_of(&client, node(2), false).await.unwrap().unwrap();
    assert_eq!((members.requests().len(), members.net.asked()), (0, asked));
    assert!(
        matches!(&count.groups[..], [group] if group.blocks == 20 && group.peers.len() == 2),
        "{count:?}"
    );
    sleep(LIMIT).await;
    // Six polls and one audit, every 30 s.
    assert!(members.requests().len() <= 4 * (6 + 3));
}

#[tokio::test(start_paused = true)]
async fn a_count_includes_a_dataset_that_was_sealed_just_now_but_no_upload() {
    let members = Members::new();
    let (client, _repairing) = (members.client(), members.repair());
    members.set_away(3, true);
    members
        .blocks(node(1))
        .store()
        .put(BlockId { dataset: DatasetId(1), number: 0 }, b"upload", 0, b"")
        .unwrap();
    write(&client, ".sort/0123456789abcdef/input", "one\n").await;
    write(&client, "text", "one\n").await;
    let count = count_of(&client, node(1), false).await.unwrap().unwrap();
    assert!(matches!(&count.groups[..], [group] if group.blocks == 1 && group.peers == [0]), "{count:?}");
}

#[tokio::test(start_paused = true)]
async fn a_dataset_without_any_block_is_reported_until_it_is_deleted() {
    let mut members = Members::new();
    let client = members.client();
    let lost = BlockId { dataset: write(&client, "lost", "one\n").await, number: 0 };
    let damaged = BlockId { dataset: write(&client, "damaged", "one\n").await, number: 0 };
    for number in 1..=3 {
        std::fs::remove_file(members.file(number, lost)).unwrap();
        members.restart(number, 1000);
    }
    std::fs::write(members.file(2, damaged), "something else").unwrap();
    let (client, nodes) = (client_over(members.clone(), 3, Arc::default()), [1, 2, 3].map(node));
    for (evidence, lacking_copies) in [(Evidence::Index, 0), (Evidence::Read, 1)] {
        let census = Census::of_all(&client, &nodes, evidence, LIMIT).await.unwrap();
        assert_eq!(census.tally(), DatasetTally { unreadable: 1, lacking_copies });
    }
    let _repairing = members.repair();
    let tally = |members: &Members| members.blocks(node(1)).tally();
    members.wait_until(|members| tally(members) == DatasetTally { unreadable: 1, lacking_copies: 0 }).await;
    client.dataset("lost").remove().await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(tally(&members), DatasetTally::default());
}

#[tokio::test(start_paused = true)]
async fn a_reader_is_told_that_its_dataset_was_deleted_or_has_a_successor() {
    let members = Members::new();
    let (client, _repairing) = (members.client(), members.repair());
    let block = BlockId { dataset: write(&client, "text", "one\n").await, number: 0 };
    let dataset = client.dataset("text");
    let [first, second] = [dataset.read().await.unwrap(), dataset.read().await.unwrap()];
    dataset.remove().await.unwrap();
    members.wait_until(|members| members.holders(block).is_empty()).await;
    assert_eq!(first.blocks().try_collect::<Vec<_>>().await, Err(DatasetError::Removed));
    write(&client, "text", "two\n").await;
    assert_eq!(second.blocks().try_collect::<Vec<_>>().await, Err(DatasetError::Replaced));
}
