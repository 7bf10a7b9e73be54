//! Datasets on real nodes: every byte can be read back, whatever happens to nodes and disks meanwhile.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use roundtable::{BlockRefusal, Connection, DatasetError, Error, Format, Node};
use roundtable_client::health::problems::ProblemKind;
use roundtable_client::health::ready::readiness;
use roundtable_client::health::stopping::{StopSafety, stop_safety};
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_core::dataset::MAX_BLOCK_BYTES;

use crate::fixtures::datasets::{get, lines, put};
use crate::fixtures::program::Machine;
use crate::fixtures::swarm::{
    client_of, eventually, machine, on, settled, start, start_settled, until, within,
};

/// Interval between checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The data directories of durable nodes.
struct Disks(Machine);

impl Disks {
    fn new() -> Self {
        Self(machine())
    }

    fn of(&self, node: usize) -> PathBuf {
        self.0.path().join(node.to_string())
    }

    /// The block files of one node, by name.
    fn blocks(&self, node: usize) -> BTreeMap<String, PathBuf> {
        let mut found = BTreeMap::new();
        collect(&self.of(node).join("blocks"), &mut found);
        found
    }

    /// Waits until these nodes together hold `copies` copies of blocks.
    async fn hold(&self, nodes: &[usize], copies: usize) {
        let hold = || nodes.iter().map(|node| self.blocks(*node).len()).sum::<usize>() == copies;
        until(&format!("{copies} copies on the nodes {nodes:?}"), hold).await;
    }
}

fn collect(directory: &Path, found: &mut BTreeMap<String, PathBuf>) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for entry in entries {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if path.is_dir() {
            collect(&path, found);
        } else if name.parse::<u32>().is_ok() {
            found.insert(name, path);
        }
    }
}

async fn durable(machine: &Machine, disks: &Disks, count: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..count {
        let builder = on(machine).data_dir(disks.of(number)).replace_after(Duration::from_secs(1));
        nodes.push(start(builder).await);
    }
    settled(&nodes.iter().collect::<Vec<_>>(), count.min(3)).await;
    nodes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_dataset_is_read_back_byte_for_byte() {
    let machine = machine();
    let nodes = start_settled(3, |_| on(&machine)).await;
    let connection = Connection::builder().runtime_directory(machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    let client = client_of(&connection);
    let data = lines(5 << 20, 1);
    let summary = within("put", put(&client, "words", &data)).await;
    assert_eq!((summary.bytes, summary.blocks), (data.len() as u64, 6));
    assert_eq!(summary.records, Format::Lines.records(&data).count() as u64);
    for node in &nodes {
        assert_eq!(within("get", get(&client_of(node), "words")).await.unwrap(), data);
    }
    assert_eq!(within("get", get(&client, "words")).await.unwrap(), data);
    assert_eq!(client.dataset("words").create(Format::Lines).await.unwrap_err(), DatasetError::Exists);

    // Records of any bytes, one by one; and an empty dataset.
    let mut writer = client.dataset("records").create(Format::Records).await.unwrap();
    for record in [&b"one\n"[..], b"", &[0xff; 1000]] {
        writer.write_record(record).await.unwrap();
    }
    let too_long = writer.write_record(&vec![0; MAX_BLOCK_BYTES]).await.unwrap_err();
    assert_eq!(too_long, DatasetError::Record(Format::Records));
    assert_eq!(writer.finish().await.unwrap().records, 3);
    let bytes = get(&client, "records").await.unwrap();
    assert_eq!(Format::Records.records(&bytes).nth(2), Some(&[0xff; 1000][..]));
    assert_eq!(put(&client, "empty", b"").await.blocks, 0);
    assert_eq!(get(&client, "empty").await.unwrap(), b"");

    let mut names: Vec<_> = client.datasets().map(|dataset| dataset.unwrap().0).collect().await;
    names.sort();
    assert_eq!(names, [&b"empty"[..], b"records", b"words"]);
    assert!(client.dataset("words").remove().await.unwrap());
    assert!(!client.dataset("words").remove().await.unwrap());
    assert_eq!(get(&client, "words").await.unwrap_err(), DatasetError::NotFound);
    connection.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn blocks_are_deleted_when_their_dataset_is_removed_or_aborted() {
    let (machine, disks) = (machine(), Disks::new());
    let nodes = durable(&machine, &disks, 2).await;
    let client = client_of(&nodes[0]);
    let data = lines(3 << 20, 2);
    let blocks = put(&client, "removed", &data).await.blocks as usize;
    disks.hold(&[0, 1], 2 * blocks).await;
    client.dataset("removed").remove().await.unwrap();
    disks.hold(&[0, 1], 0).await;
    let mut writer = client.dataset("aborted").create(Format::Lines).await.unwrap();
    writer.write(&data).await.unwrap();
    disks.hold(&[0, 1], 2 * (blocks - 1)).await;
    writer.abort().await;
    disks.hold(&[0, 1], 0).await;
    // Two writers use one name: the first one to finish gets it.
    let mut late = client.dataset("contested").create(Format::Lines).await.unwrap();
    late.write(&data).await.unwrap();
    put(&client, "contested", b"first\n").await;
    assert_eq!(late.finish().await.unwrap_err(), DatasetError::Exists);
    assert_eq!(get(&client, "contested").await.unwrap(), b"first\n");
    disks.hold(&[0, 1], 2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_damaged_or_lost_block_is_never_served_and_is_rebuilt() {
    let (machine, disks) = (machine(), Disks::new());
    let nodes = durable(&machine, &disks, 3).await;
    let client = client_of(&nodes[0]);
    let data = lines(3 << 20, 3);
    let blocks = put(&client, "words", &data).await.blocks as usize;
    assert_eq!(blocks, 4);
    disks.hold(&[0, 1, 2], 3 * blocks).await;
    let whole = |path: &PathBuf| fs::read(path).unwrap();
    let files: Vec<PathBuf> = disks.blocks(0).into_values().collect();
    let before: Vec<Vec<u8>> = files.iter().map(whole).collect();
    // One bit, the last byte, a whole file. The node's own client asks its own node first.
    let mut flipped = before[0].clone();
    flipped[500_000] ^= 1;
    fs::write(&files[0], flipped).unwrap();
    fs::write(&files[1], &before[1][..before[1].len() - 1]).unwrap();
    fs::remove_file(&files[2]).unwrap();
    assert_eq!(within("get", get(&client, "words")).await.unwrap(), data);
    let healed = async {
        while files.iter().zip(&before).any(|(file, before)| fs::read(file).ok().as_ref() != Some(before)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    within("the files are as they were", healed).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_dies_while_a_dataset_is_put_loses_nothing() {
    let (machine, disks) = (machine(), Disks::new());
    let mut nodes = durable(&machine, &disks, 4).await;
    let client = client_of(&nodes[0]);
    let data = lines(12 << 20, 4);
    let mut writer = client.dataset("words").create(Format::Lines).await.unwrap();
    let (first, second) = data.split_at(data.len() / 2);
    within("the first half", writer.write(first)).await.unwrap();
    let died = nodes.pop().unwrap();
    drop(died);
    within("the second half", writer.write(second)).await.unwrap();
    let blocks = within("sealed", writer.finish()).await.unwrap().blocks as usize;
    assert_eq!(within("get", get(&client, "words")).await.unwrap(), data);
    // The ring continues without the dead node, and every block has three replicas again.
    disks.hold(&[0, 1, 2], 3 * blocks).await;
    assert_eq!(within("get", get(&client_of(&nodes[1]), "words")).await.unwrap(), data);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_moves_its_blocks_before_it_leaves() {
    let (machine, disks) = (machine(), Disks::new());
    let nodes = durable(&machine, &disks, 1).await;
    let data = lines(3 << 20, 5);
    let blocks = put(&client_of(&nodes[0]), "words", &data).await.blocks as usize;
    let other = start(on(&machine).data_dir(disks.of(1))).await;
    settled(&[&nodes[0], &other], 2).await;
    within("the first leaves", nodes[0].leave()).await;
    disks.hold(&[1], blocks).await;
    assert_eq!(within("get", get(&client_of(&other), "words")).await.unwrap(), data);
    assert_eq!(disks.blocks(0).len(), 0);
    // The other node restarts with the blocks on its disk.
    other.stop().await;
    drop(other);
    let again = start(on(&machine).data_dir(disks.of(1))).await;
    assert_eq!(within("get", get(&client_of(&again), "words")).await.unwrap(), data);
}

/// Stores a dataset on three nodes, and stops them at once. Returns node 1, which is back without its copies.
/// Node 2 stays away, so node 0 has the last copies within reach.
async fn last_copies_on_a_stopped_node(machine: &Machine, disks: &Disks, data: &[u8]) -> Node {
    let nodes = start_settled(3, |number| on(machine).data_dir(disks.of(number)).partitions(4)).await;
    let blocks = put(&client_of(&nodes[0]), "words", data).await.blocks as usize;
    disks.hold(&[0, 1, 2], 3 * blocks).await;
    join_all(nodes.iter().map(Node::end)).await;
    drop(nodes);
    fs::remove_dir_all(disks.of(1).join("blocks")).unwrap();
    start(on(machine).data_dir(disks.of(1))).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_leaves_right_after_its_start_moves_its_blocks() {
    let (machine, disks) = (machine(), Disks::new());
    let data = lines(3 << 20, 8);
    let other = last_copies_on_a_stopped_node(&machine, &disks, &data).await;
    let leaving = start(on(&machine).data_dir(disks.of(0))).await;
    within("it leaves", leaving.leave()).await;
    assert_eq!(disks.blocks(0).len(), 0);
    assert_eq!(within("get", get(&client_of(&other), "words")).await.unwrap(), data);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_cannot_read_its_blocks_leaves_only_with_discard() {
    let (machine, disks) = (machine(), Disks::new());
    let other = last_copies_on_a_stopped_node(&machine, &disks, &lines(1000, 9)).await;
    // Unlike a missing permission, a file in place of the directory also stops root.
    let blocks = disks.of(0).join("blocks");
    fs::remove_dir_all(&blocks).unwrap();
    fs::write(&blocks, "").unwrap();
    let leaving = start(on(&machine).data_dir(disks.of(0))).await;
    let client = client_of(&other);
    let is_refused = async || match client.leave(leaving.id()).await {
        Err(Error::Refused(why)) => why.contains("cannot read its blocks"),
        _ => false,
    };
    eventually("the leave is refused", is_refused).await;
    client_of(&leaving).leave_and_discard(leaving.id()).await.unwrap();
    within("it leaves", leaving.left()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_that_its_block_store_is_full() {
    let machine = machine();
    let node = start(on(&machine).block_budget(2 << 20)).await;
    let client = client_of(&node);
    let mut writer = client.dataset("large").create(Format::Lines).await.unwrap();
    let data = lines(4 << 20, 6);
    let result = match writer.write(&data).await {
        Ok(()) => writer.finish().await.map(drop),
        Err(error) => {
            writer.abort().await;
            Err(error)
        }
    };
    let full =
        DatasetError::NotKept { stored: 0, needed: 1, reason: Some(BlockRefusal::Full { limit: 2 << 20 }) };
    assert_eq!(result.unwrap_err(), full);
    // An aborted dataset frees its space.
    let small = lines(1 << 20, 7);
    let fits = async {
        loop {
            let mut writer = client.dataset("small").create(Format::Lines).await.unwrap();
            if writer.write(&small).await.is_ok() && writer.finish().await.is_ok() {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    within("there is space again", fits).await;
    assert_eq!(get(&client, "small").await.unwrap(), small);
}

async fn checkup(node: &Node) -> HealthReport {
    let client = client_of(node);
    HealthReport::look(&client, client.view().await.unwrap(), HealthScope::Members).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_with_the_only_copies_may_not_stop_until_another_has_room_for_them() {
    let (machine, disks) = (machine(), Disks::new());
    let first = durable(&machine, &disks, 1).await.remove(0);
    let client = client_of(&first);
    let blocks = put(&client, "words", &lines(3 << 20, 10)).await.blocks as usize;
    let full = |number| start(on(&machine).data_dir(disks.of(number)).block_budget(0));
    let (second, third) = (full(1).await, full(2).await);
    settled(&[&first, &second, &third], 3).await;
    let is_ready =
        async |node: &Node| readiness(&client, &client.status(node.id()).await.unwrap()).await.is_ok();
    eventually("nodes without room are ready", async || is_ready(&second).await && is_ready(&third).await)
        .await;

    let seen = checkup(&second).await;
    assert!(seen.health().node.text().contains(&format!("{blocks} blocks")), "{}", seen.health().node.text());
    assert_eq!(seen.problems().iter().filter(|problem| problem.kind == ProblemKind::Blocks).count(), 2);
    // While leaders still move to the new nodes, their partitions may need any node.
    eventually("only the blocks need the first node", async || {
        let safety = stop_safety(&client, first.id()).await.unwrap();
        let StopSafety::NotYet(why) = safety else { panic!("it has the only copies: {safety:?}") };
        why.contains("only copy") && why.contains("full")
    })
    .await;
    let may_stop = async || stop_safety(&client, third.id()).await.unwrap() == StopSafety::Safe;
    eventually("a node without blocks may stop", may_stop).await;

    third.stop().await;
    drop(third);
    let _third = start(on(&machine).data_dir(disks.of(2))).await;
    assert!(within("any one node may stop", first.healthy()).await);
    assert_eq!(disks.blocks(2).len(), blocks);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_new_node_is_ready_only_with_its_blocks_and_writes_keep_the_verdict() {
    let (machine, disks) = (machine(), Disks::new());
    let mut nodes = durable(&machine, &disks, 2).await;
    let client = client_of(&nodes[0]);
    let blocks = put(&client, "words", &lines(40 << 20, 11)).await.blocks as usize;
    nodes.push(start(on(&machine).data_dir(disks.of(2))).await);
    let is_ready = async || readiness(&client, &client.status(nodes[2].id()).await.unwrap()).await.is_ok();
    eventually("it is ready", is_ready).await;
    assert_eq!(disks.blocks(2).len(), blocks);

    for number in 0..10 {
        let mut writer = client.dataset(format!("new{number}")).create(Format::Lines).await.unwrap();
        writer.write(&lines(2 << 20, number)).await.unwrap();
        let during = checkup(&nodes[1]).await.blocks;
        writer.finish().await.unwrap();
        let after = checkup(&nodes[1]).await.blocks;
        assert!(
            nodes.iter().all(|node| during.only_on(node.id()) + after.only_on(node.id()) == 0),
            "{during:?} {after:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leave_replaces_a_damaged_copy_and_deletes_only_the_own_files() {
    let (machine, disks) = (machine(), Disks::new());
    let nodes = durable(&machine, &disks, 2).await;
    let data = lines(3 << 20, 12);
    put(&client_of(&nodes[0]), "words", &data).await;
    let damaged = disks.blocks(1).into_values().next().unwrap();
    let mut bytes = fs::read(&damaged).unwrap();
    bytes[100] ^= 1;
    fs::write(damaged, bytes).unwrap();
    let root = disks.of(0).join("blocks");
    fs::create_dir(root.join("photos")).unwrap();
    within("the first leaves", nodes[0].leave()).await;
    assert_eq!(within("get", get(&client_of(&nodes[1]), "words")).await.unwrap(), data);
    assert!(disks.blocks(0).is_empty() && root.join("photos").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sort_refuses_a_dataset_of_bytes() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let client = client_of(&node);
    let mut writer = client.dataset("file").create(Format::Bytes).await.unwrap();
    writer.write(b"b\na\n").await.unwrap();
    writer.finish().await.unwrap();
    let refused = client.sort("file", "sorted", roundtable::Order::default()).run(|_| {}).await.unwrap_err();
    assert!(refused.to_string().contains("stored as bytes"), "{refused}");
}
