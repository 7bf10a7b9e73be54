//! Members without nodes: their blocks and their repair, over a network in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::TryStreamExt;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{Blocks, Repair, incomplete_on};
use crate::client::Client;
use crate::client::tests::{Net, client_over, node};
use crate::dataset::{BlockId, Format};
use crate::id::{DatasetId, NodeId, SwarmId};
use crate::level::Level;
use crate::mutation::{Mutation, finds_in_time};
use crate::storage::{BlockLocation, BlockStore};
use crate::sync::lock;
use crate::wire::{Description, Facts, NodeRequest, NodeResponse, Request, Response, Rpc, RpcError};

/// The swarm of a [`Net`].
const SWARM: SwarmId = SwarmId(7);
/// In simulated time; repair checks all blocks every 30 s.
const LIMIT: Duration = Duration::from_secs(120);

/// Members 1, 2 and 3, each with its blocks. The partitions of a [`Net`] hold the keys and datasets.
#[derive(Clone)]
pub(crate) struct Members {
    /// The member that sends the requests; `None`: an outside client.
    me: Option<NodeId>,
    pub(crate) net: Net,
    blocks: Arc<BTreeMap<NodeId, Arc<Blocks>>>,
    /// Unreachable members.
    away: Arc<Mutex<BTreeSet<NodeId>>>,
    directory: Arc<TempDir>,
}

impl Members {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let blocks = (1..=3).map(|number| {
            let store =
                BlockStore::new(BlockLocation::Kept(directory.path().join(number.to_string())), 1 << 30);
            store.enter(SWARM).unwrap();
            (node(number), Blocks::new(store))
        });
        Self {
            me: None,
            net: Net::new(),
            blocks: Arc::new(blocks.collect()),
            away: Arc::default(),
            directory: Arc::new(directory),
        }
    }

    /// The same network as this member sees it.
    pub(crate) fn seen_by(&self, member: NodeId) -> Self {
        Self { me: Some(member), ..self.clone() }
    }

    pub(crate) fn blocks(&self, member: NodeId) -> &Arc<Blocks> {
        &self.blocks[&member]
    }

    pub(crate) fn client(&self) -> Client {
        client_over(self.clone(), 1, Arc::default())
    }

    /// Makes this member unreachable, or reachable again.
    fn set_away(&self, number: u8, is_away: bool) {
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

impl Rpc for Members {
    async fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        if !self.is_linked(to) {
            return Err(RpcError::NotSent("no link"));
        }
        match request {
            Request::Blocks { swarm, request } => Ok(self.blocks[&to].ask(swarm, request).await),
            Request::Node(NodeRequest::Describe(_)) => {
                Ok(Response::Node(NodeResponse::Describe(Description {
                    program: Level::LATEST,
                    facts: Facts::default(),
                    partitions: Vec::new(),
                    hosts: Vec::new(),
                    disk_hangs: false,
                    has_older_clients: false,
                })))
            }
            Request::Node(NodeRequest::GetPolicy(_)) => {
                Ok(Response::Node(NodeResponse::GetPolicy(crate::ring::PlacementPolicy::default())))
            }
            request => self.net.call(to, request, timeout).await,
        }
    }

    fn linked(&self) -> Vec<NodeId> {
        let away = lock(&self.away);
        self.net.linked().into_iter().filter(|member| !away.contains(member)).collect()
    }

    fn home(&self) -> Option<NodeId> {
        self.me
    }

    fn request_link(&self, _node: NodeId, _addresses: &[String]) {}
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
