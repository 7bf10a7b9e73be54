//! The network of a real client in a simulated world. `library` carries its requests to the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::World;
use super::clock::MachineClock;
use roundtable_client::Client;
use roundtable_client::internal::Clock;
use roundtable_core::codec::encoded_bytes;
use roundtable_core::congestion::{SMALL_BYTES, allowance};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, boxed, finish_anyway, try_join_all};
use roundtable_node::internal::ShardQueues;
use roundtable_wire::{Names, Renewal, Request, Response, RpcError, ShardMessage};

/// A client's links: one with each node that is up, and that the client reaches.
#[derive(Clone, Default)]
pub(crate) struct SimulatedRpc {
    shared: Arc<Mutex<ClientLinks>>,
    position: Arc<Mutex<Position>>,
    drops_renewals: Arc<AtomicBool>,
}

/// What all clients see of the world, and what they have for it.
#[derive(Default)]
struct ClientLinks {
    now: Timestamp,
    nodes: Vec<NodeId>,
    /// As in the network: from which node to which nothing arrives.
    blocked: BTreeSet<(NodeId, NodeId)>,
    deposed: Option<(NodeId, &'static str)>,
    unsent: Vec<Outgoing>,
    /// The nodes that have handed their leaderships over, and are about to stop.
    stopping: Vec<NodeId>,
    /// The nodes that run: how often each has started, and its queues since then.
    queues: BTreeMap<NodeId, (u64, Arc<ShardQueues>)>,
}

/// Where a client is in the network.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Position {
    /// The client runs beside this node, and shares its fate when the network is cut. `None`: it reaches all nodes.
    pub(crate) anchor: Option<NodeId>,
    /// The client's next request goes to this node, whichever node leads.
    pub(crate) first: Option<NodeId>,
}

/// A request of a client, until it is answered.
pub(crate) struct Outgoing {
    pub(crate) anchor: Option<NodeId>,
    pub(crate) to: NodeId,
    pub(crate) request: Request,
    pub(crate) caller: oneshot::Sender<Response>,
}

impl SimulatedRpc {
    /// The links of another client, which runs beside `anchor`.
    pub(crate) fn beside(&self, anchor: Option<NodeId>) -> Self {
        Self { position: Arc::new(Mutex::new(Position { anchor, first: None })), ..self.clone() }
    }

    /// A new client, and a switch that keeps the renewals of its locks from being sent.
    pub(crate) fn client(&self, rng: &mut StdRng) -> (Client, Arc<AtomicBool>) {
        let switch = Arc::default();
        let rpc = Self { drops_renewals: Arc::clone(&switch), ..self.clone() };
        (roundtable_client::internal::client_over(rpc, self.clock(0), StdRng::from_rng(rng)), switch)
    }

    /// Moves the clients of these links.
    pub(crate) fn move_to(&self, position: Position) {
        *lock(&self.position) = position;
    }

    /// The world's time.
    pub(crate) fn now(&self) -> Timestamp {
        lock(&self.shared).now
    }

    /// The nodes that are up, with visitors.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        lock(&self.shared).nodes.clone()
    }

    /// A leader that is currently cut off, and a key that it led.
    pub(crate) fn deposed(&self) -> Option<(NodeId, &'static str)> {
        lock(&self.shared).deposed
    }

    /// A clock that gains so many millionths.
    pub(crate) fn clock(&self, gain_ppm: i64) -> Clock {
        let (rpc, clock) = (self.clone(), MachineClock::new(0, gain_ppm));
        Arc::new(move || clock.show(rpc.now()))
    }

    /// Shows all clients the world's time.
    pub(crate) fn set_time(&self, now: Timestamp) {
        lock(&self.shared).now = now;
    }

    /// Lets all clients notice which nodes are up, and which are cut off.
    pub(crate) fn look_at(&self, world: &World) {
        let mut shared = lock(&self.shared);
        shared.nodes = world.up();
        shared.nodes.extend(world.visitors());
        shared.deposed = world.deposed;
        shared.stopping =
            world.machines.iter().filter(|(_, it)| it.is_stopping).map(|(node, _)| *node).collect();
        let life = |node: &NodeId| {
            let machine = world.machines.get(node)?;
            machine.protocol.is_some().then_some(machine.life)
        };
        let ClientLinks { nodes, queues, .. } = &mut *shared;
        queues.retain(|node, (known, _)| life(node) == Some(*known));
        for (node, life) in nodes.iter().filter_map(|node| Some((*node, life(node)?))) {
            queues.entry(node).or_insert_with(|| (life, Arc::default()));
        }
        if shared.blocked != *world.network.blocked() {
            shared.blocked.clone_from(world.network.blocked());
        }
    }

    /// What a node does for pools before an orderly stop.
    pub(crate) async fn drain(self, node: NodeId) {
        let queues = lock(&self.shared).queues.get(&node).map(|(_, queues)| Arc::clone(queues));
        if let Some(queues) = queues {
            queues.drain().await;
        }
    }

    /// Takes the new requests of all clients.
    pub(crate) fn take_unsent(&self) -> Vec<Outgoing> {
        std::mem::take(&mut lock(&self.shared).unsent)
    }

    async fn send(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if self.drops_renewals.load(Ordering::Relaxed) && Renewal::of(&request).is_some() {
            return Err(RpcError::NotSent("no renewals"));
        }
        let anchor = lock(&self.position).anchor;
        self.move_to(Position { anchor, first: None });
        let (caller, response) = oneshot::channel();
        lock(&self.shared).unsent.push(Outgoing { anchor, to, request, caller });
        let response = timeout(limit, response).await.ok().and_then(Result::ok);
        response.ok_or(RpcError::Lost("no response"))
    }

    /// Asks a node's queues for pools, which the world lacks. A request to the node's `Protocol` before it, and another
    /// after it, stand for the way there and back: they meet the same delays, network partitions, pauses and crashes.
    async fn ask_queues(
        self,
        to: NodeId,
        pool: Bytes,
        message: ShardMessage,
        limit: Duration,
    ) -> Result<Response, RpcError> {
        let queues = || lock(&self.shared).queues.get(&to).map(|(_, queues)| Arc::clone(queues));
        if !self.is_linked(to) {
            return Err(RpcError::NotSent("no link"));
        }
        let Some(before) = queues() else { return Err(RpcError::NotSent("no link")) };
        self.send(to, Names.into(), limit).await?;
        if lock(&self.shared).stopping.contains(&to) {
            // The storm stops the node without waiting for the drain to end.
            self.clone().drain(to).now_or_never();
        }
        let response = before.ask(&pool, message, || false).await;
        self.send(to, Names.into(), limit).await?;
        queues().filter(|now| Arc::ptr_eq(now, &before)).map(|_| response).ok_or(RpcError::Lost("a restart"))
    }
}

impl Rpc for SimulatedRpc {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if let Request::Shards { pool, message } = request {
            let asked = finish_anyway(boxed(self.clone().ask_queues(to, pool, message, limit)));
            return timeout(limit, asked).await.unwrap_or(Err(RpcError::Lost("no response")));
        }
        let Request::Renew { swarm, renewals } = request else { return self.send(to, request, limit).await };
        // A node's runtime does this, and the world has only the node's `Protocol`.
        let each = renewals.into_iter().map(|renewal| self.send(to, renewal.alone(swarm), limit));
        Ok(Response::Renewals(try_join_all(ALL_AT_ONCE, each).await?.into_iter().map(Into::into).collect()))
    }

    /// A large write gets time for its transfer, as on a real link. Nodes count on that when they let it wait.
    async fn call_with_soft_timeout(
        &self,
        to: NodeId,
        request: Request,
        soft_timeout: Duration,
        limit: Duration,
    ) -> Result<Response, RpcError> {
        let bytes =
            if let Request::Write { operation, .. } = &request { encoded_bytes(operation) } else { 0 };
        let timeout = if bytes > SMALL_BYTES { soft_timeout + allowance(bytes) } else { soft_timeout };
        self.call(to, request, timeout.min(limit)).await
    }

    fn linked(&self) -> Vec<NodeId> {
        let Position { anchor, first } = *lock(&self.position);
        let ClientLinks { nodes, blocked, .. } = &*lock(&self.shared);
        let is_reached = |node: &NodeId| {
            anchor.is_none_or(|at| !blocked.contains(&(at, *node)) && !blocked.contains(&(*node, at)))
        };
        match first.filter(|first| nodes.contains(first) && is_reached(first)) {
            Some(first) => vec![first],
            None => nodes.iter().copied().filter(is_reached).collect(),
        }
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}
