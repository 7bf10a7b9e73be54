//! Members without nodes: their blocks and mailboxes, over a network in memory.

#![allow(
    missing_debug_implementations,
    clippy::new_without_default,
    clippy::unwrap_used,
    reason = "a test double"
)]
#![cfg_attr(not(test), allow(dead_code, reason = "this crate's tests use more of it"))]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tempfile::TempDir;
use tokio::time::Instant;

use super::{Blocks, Mailboxes};
use roundtable_client::Client;
use roundtable_client::internal::testing::{Net, client_over, node};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_storage::{BlockLocation, BlockStore};
use roundtable_wire::{
    BlockRequest, Description, MemberMetadata, NodeRequest, NodeResponse, Request, Response, RpcError,
};

/// The swarm of a [`Net`].
pub(super) const SWARM: SwarmId = SwarmId(7);

/// A [`Net`] whose nodes have mailboxes.
pub fn net_with_mailboxes() -> Net {
    let mut by_node = BTreeMap::<NodeId, Arc<Mailboxes>>::new();
    Net::new().with_channels(move |to, request| {
        let mailboxes = Arc::clone(by_node.entry(to).or_default());
        boxed(async move { mailboxes.ask(request).await })
    })
}

/// A sender and a recipient.
type Hop = (Option<NodeId>, NodeId);

/// Members 1, 2 and 3, each with its blocks. The partitions of a [`Net`] hold the keys and datasets.
#[derive(Clone)]
pub struct Members {
    /// The member that sends the requests; `None`: an outside client.
    pub(super) me: Option<NodeId>,
    /// The partitions.
    pub net: Net,
    pub(super) blocks: Arc<BTreeMap<NodeId, Arc<Blocks>>>,
    /// Unreachable members.
    pub(super) away: Arc<Mutex<BTreeSet<NodeId>>>,
    pub(super) directory: Arc<TempDir>,
    /// The requests about blocks, each with its recipient.
    pub(super) requests: Arc<Mutex<Vec<(NodeId, BlockRequest)>>>,
    /// The blocks that were sent.
    pub(super) sent: Arc<Mutex<Vec<Hop>>>,
    /// A member that has its links, but never responds to a request about blocks.
    pub(super) hung: Option<NodeId>,
    /// Until this time, requests about blocks fail with this error.
    pub(super) congested: Option<(Instant, RpcError)>,
    /// The level that the members report.
    pub(super) level: Level,
}

impl Members {
    /// Three members without any blocks.
    ///
    /// # Panics
    /// If their directories can't be made.
    pub fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let blocks = (1..=3).map(|number| {
            let store =
                BlockStore::new(BlockLocation::Kept(directory.path().join(number.to_string())), 1 << 30);
            store.set_swarm(Some(SWARM));
            store.refresh().unwrap();
            (node(number), Blocks::new(store))
        });
        Self {
            me: None,
            net: net_with_mailboxes(),
            blocks: Arc::new(blocks.collect()),
            away: Arc::default(),
            requests: Arc::default(),
            sent: Arc::default(),
            hung: None,
            congested: None,
            level: MemberMetadata::default().level,
            directory: Arc::new(directory),
        }
    }

    /// The same network as this member sees it.
    pub(super) fn seen_by(&self, member: NodeId) -> Self {
        Self { me: Some(member), ..self.clone() }
    }

    pub(super) fn blocks(&self, member: NodeId) -> &Arc<Blocks> {
        &self.blocks[&member]
    }

    /// A new client of these members.
    pub fn client(&self) -> Client {
        client_over(self.clone(), 1, Arc::default())
    }
}

impl Rpc for Members {
    async fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        if !self.is_linked(to) {
            return Err(RpcError::NotSent("no link"));
        }
        match request {
            Request::Blocks { swarm, request } => {
                lock(&self.requests).push((to, request.clone()));
                if matches!(request, BlockRequest::Put { .. } | BlockRequest::Pass { .. }) {
                    lock(&self.sent).push((self.me, to));
                }
                if self.hung == Some(to) {
                    tokio::time::sleep(timeout).await;
                    return Err(RpcError::Lost(RpcError::TIMED_OUT));
                }
                if let Some((_, error)) = self.congested.clone().filter(|(until, _)| Instant::now() < *until)
                {
                    return Err(error);
                }
                Ok(self.blocks[&to].ask(swarm, request).await)
            }
            Request::Node(NodeRequest::CountBlocks(request)) => Ok(self.blocks[&to].count(request).await),
            Request::Node(NodeRequest::Describe(_)) => {
                Ok(Response::Node(NodeResponse::Describe(Description {
                    program: Level::LATEST,
                    metadata: MemberMetadata { level: self.level, ..MemberMetadata::default() },
                    partitions: Vec::new(),
                    hosts: Vec::new(),
                    disk_hangs: false,
                    has_older_clients: false,
                })))
            }
            Request::Node(NodeRequest::GetLineage(_)) => Ok(Response::Node(NodeResponse::GetLineage(None))),
            Request::Node(NodeRequest::GetPolicy(_)) => {
                Ok(Response::Node(NodeResponse::GetPolicy(roundtable_ring::PlacementPolicy::default())))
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
