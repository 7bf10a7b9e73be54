//! [`Node`], the handle of a running node: how its tasks are spawned, and how it ends.

pub(crate) mod own_client;
pub(crate) mod share;
pub(crate) mod signals;
#[cfg(test)]
pub(crate) mod tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::data::NodeDirectory;
use crate::data::restoring;
use crate::machine::ending::Holder;
use crate::machine::reach::Reach;
use crate::runtime::inbox::Input;
use crate::runtime::rpc::NodeRpc;
use crate::runtime::{self, NodeSignals, Runtime};
use crate::services;
use crate::start::NodeBuilder;
use crate::start::local_nodes::LocalNodes;
use crate::start::{obstacles, twins};
use roundtable_client::Client;
use roundtable_client::connection::new_client;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;
use roundtable_net::{Ticket, port_in};
use roundtable_protocol::NodeEvent;

/// The most time that a stopping node waits for other nodes to take over its leaderships and votes: enough for
/// slow disks, and less than the 10 s after which Docker kills a process.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(8);
/// The most time that [`Node::ready`] waits for the node's replicas.
const SHARE_LIMIT: Duration = Duration::from_secs(2);

/// A member of a swarm, running in this process.
///
/// Created by [`Node::builder`]. End it with [`Node::shutdown`]; [`Node::leave_on_signal`] waits for the time to do
/// that. Dropping it is like a crash. Without a data directory, a node's data is gone when it ends, and lives on in the
/// other replicas. The next node of this process can have its directory and port at once, even after a drop.
///
/// Before an orderly end, the members of [pools](Client::shards) that use the node's clients hand their shards over.
/// Those clients [end](Client#the-end-of-a-client) with the node, so drop your guards first.
///
/// The methods that only wait are cancel safe. After a cancelled `shutdown`, `leave` or `stop`, call it again.
///
/// In tests, use a [`TestSwarm`](crate::TestSwarm): a node with the default options joins the user's own swarm.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let machine = tempfile::tempdir()?;
/// # use roundtable_node::Node;
/// let node = Node::builder()
/// #   .port(0).runtime_directory(machine.path().join("run"))
///     .start()
///     .await?;
/// node.ready().await;
/// node.client().put("greeting", "hello").await?;
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Node {
    pub(crate) rpc: NodeRpc,
    /// The application's client. The node's own tasks have others.
    pub(crate) client: Client,
    pub(crate) signals: Arc<NodeSignals>,
    pub(crate) swarm: String,
    pub(crate) reach: Reach,
    departure_note: Option<PathBuf>,
    received_ticket: Option<Hidden<String>>,
    pub(crate) is_durable: bool,
    pub(crate) restoring: Arc<restoring::Restoring>,
    pub(crate) tasks: Mutex<JoinSet<()>>,
    /// The tasks that hold its data directory or its registration.
    pub(crate) holding: TaskTracker,
    /// Ends the registration: at the latest when the node stops.
    pub(crate) unregister: CancellationToken,
    /// Receives events from before the start, until the first listener takes it.
    pub(crate) first_events: Mutex<Option<broadcast::Receiver<NodeEvent>>>,
}

/// The parts of a node.
pub(crate) struct Parts {
    pub(crate) rpc: NodeRpc,
    pub(crate) signals: Arc<NodeSignals>,
    pub(crate) swarm: String,
    pub(crate) reach: Reach,
    /// `None`: the process reports the events by itself.
    pub(crate) search: Option<obstacles::Search>,
    pub(crate) has_mdns: bool,
    pub(crate) owns_process: bool,
    pub(crate) departure_note: Option<PathBuf>,
    pub(crate) received_ticket: Option<Hidden<String>>,
    pub(crate) restoring: Arc<restoring::Restoring>,
    pub(crate) runtime: Runtime,
    pub(crate) worker: services::WorkerSetup,
}

impl Node {
    /// Configures a node; everything has a default.
    pub fn builder() -> NodeBuilder {
        NodeBuilder::default()
    }

    pub(crate) fn assemble(parts: Parts) -> Self {
        let first_events = parts.signals.events.subscribe();
        let unregister = parts.signals.stop.child_token();
        let mut tasks = JoinSet::new();
        if let Some(search) = parts.search {
            let signals = Arc::clone(&parts.signals);
            let events = parts.signals.events.subscribe();
            tasks.spawn(boxed(obstacles::watch(search, parts.rpc.clone(), signals, events)));
        }
        let is_durable = parts.runtime.data().is_some();
        let holding = parts.runtime.data().map_or_default(NodeDirectory::holding);
        let holder = Holder {
            directory: parts.runtime.data().and_then(|data| data.path().canonicalize().ok()),
            ports: parts.rpc.net.listen_addresses().iter().filter_map(|address| port_in(address)).collect(),
            stop: parts.signals.stop.clone(),
            tasks: [holding.clone(), parts.rpc.net.tasks()],
        };
        holder.note();
        let refusals = parts.runtime.refusals();
        tasks.spawn(boxed(holding.track_future(parts.runtime.run())));
        let task_client = || new_client(parts.rpc.clone());
        parts.rpc.services.spawn(&mut tasks, parts.rpc.me, task_client, parts.worker, &parts.signals.stop);
        let ready =
            boxed(share::note_readiness(task_client(), parts.rpc.me, parts.signals.swarm.subscribe()));
        let ready = parts.signals.stop.clone().run_until_cancelled_owned(ready);
        tasks.spawn(boxed(async { ready.await.unwrap_or_default() }));
        let twins = boxed(twins::watch(parts.rpc.clone(), parts.swarm.clone(), parts.has_mdns));
        let dial_back = boxed(runtime::dial_back::watch(parts.rpc.clone(), Arc::clone(&parts.signals)));
        let client = new_client(parts.rpc.clone());
        parts.rpc.services.cache_hits.get_or_init(|| client.internal().cache_hits());
        if !parts.owns_process {
            client.internal().watch_runtime();
        }
        // The ports use this client, so their overload is the node's.
        client.internal().note_refusals(move || refusals.count());
        client.internal().release_at_exit(parts.rpc.net.clone());
        tasks.spawn(boxed(own_client::end_with_node(client.clone(), Arc::clone(&parts.signals))));
        let views = boxed(own_client::update_views(client.clone(), parts.signals.events.subscribe()));
        for check in [twins, dial_back, views] {
            let check = parts.signals.stop.clone().run_until_cancelled_owned(check);
            tasks.spawn(boxed(async { check.await.unwrap_or_default() }));
        }
        Self {
            rpc: parts.rpc,
            client,
            signals: parts.signals,
            swarm: parts.swarm,
            reach: parts.reach,
            departure_note: parts.departure_note,
            received_ticket: parts.received_ticket,
            is_durable,
            restoring: parts.restoring,
            tasks: Mutex::new(tasks),
            holding,
            unregister,
            first_events: Mutex::new(Some(first_events)),
        }
    }

    /// Keeps the node registered until it stops or has left, so that other processes of this user find it.
    pub(crate) fn keep_registered(&self, local_nodes: LocalNodes) {
        let run = local_nodes.run(Arc::clone(&self.signals), self.rpc.inputs.clone());
        let unregister = self.unregister.clone();
        let left = self.signals.left.clone();
        self.tasks().spawn(self.holding.track_future(async move {
            tokio::select! {
                biased;
                () = unregister.cancelled() => {}
                () = left.cancelled() => {}
                () = run => {}
            }
        }));
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.rpc.me
    }

    /// The name of its swarm.
    pub fn swarm_name(&self) -> &str {
        &self.swarm
    }

    /// The id of its swarm, once it has one.
    pub fn swarm(&self) -> Option<SwarmId> {
        *self.signals.swarm.borrow()
    }

    /// The multiaddresses that it listens on, the most useful first.
    pub fn addresses(&self) -> Vec<String> {
        self.rpc.net.listen_addresses()
    }

    /// Which processes can reach the node.
    pub fn reach(&self) -> &Reach {
        &self.reach
    }

    /// The file that notes a swarm that the node has left, if only that file keeps it from creating another one.
    #[doc(hidden)]
    pub fn departure_note(&self) -> Option<&Path> {
        self.departure_note.as_deref()
    }

    /// The ticket that this start has got for a [code](NodeBuilder::join). A node in memory needs it for its next start,
    /// because a code works only once. It contains the swarm's secret.
    pub fn received_ticket(&self) -> Option<&str> {
        self.received_ticket.as_ref().map(|ticket| ticket.0.as_str())
    }

    /// Whether the swarm has no secret, so that any process that reaches the node may join.
    pub fn is_open(&self) -> bool {
        self.rpc.net.secret().is_none()
    }

    /// The ticket with which other machines join (`roundtable up --join ...`). It contains the swarm's secret.
    pub fn ticket(&self) -> String {
        let net = &self.rpc.net;
        Ticket::of_node(&self.swarm, self.swarm(), net.secret().as_ref(), &net.announced_addresses())
            .to_string()
    }

    /// A client of the node's swarm. This is as cheap as a clone: all share one session.
    pub fn client(&self) -> Client {
        self.client.internal().for_new_caller()
    }

    /// Events of the node and its swarm. The first listener receives all events since the start, others only new
    /// ones. A listener that is too slow misses the oldest events.
    pub fn events(&self) -> broadcast::Receiver<NodeEvent> {
        let first = lock(&self.first_events).take();
        first.unwrap_or_else(|| self.signals.events.subscribe())
    }

    /// Waits until the node has a swarm. `None`: the node ended without one, by a call, or after
    /// [`NodeEvent::StorageFailed`] or [`NodeEvent::NotCreated`].
    ///
    /// A node whose data directory is in a swarm has it at once. A new one joins or creates one, usually within the
    /// [discovery window](NodeBuilder::discovery_window). But there is no time limit while it waits for:
    ///
    /// - a member that answers and has its secret, after [`join`](NodeBuilder::join),
    ///   [`only_joining`](NodeBuilder::only_joining), or with the [weight](NodeBuilder::weight) 0;
    /// - the swarm that its [directory](NodeBuilder::data_dir) has left;
    /// - the other new nodes that it [expects](NodeBuilder::expect);
    /// - a second node, if it was given its [secret](NodeBuilder::secret) and listens on a network;
    /// - a node of its swarm that doesn't let it in: one that is full, hangs, restores a backup or has a newer secret.
    ///
    /// A warning in the log says which, and what to do. Put a timeout around the call if the program must not wait.
    ///
    /// Then it waits up to 2 s more for the node's share of the replicas: until it votes in each partition that the
    /// ring gives it. A node that is alone, or holds no data, has its share at once. A large swarm may need longer to
    /// copy its data, and goes on with that afterwards. This never waits for a quorum; [`Node::healthy`] does.
    pub async fn ready(&self) -> Option<SwarmId> {
        let first = self.in_swarm().await?;
        drop(tokio::time::timeout(SHARE_LIMIT, Box::pin(self.share())).await);
        // An empty swarm may have dissolved into another one meanwhile.
        self.swarm().or(Some(first))
    }

    /// Waits until the node has a swarm. `None`: it ended without one.
    #[doc(hidden)]
    pub async fn in_swarm(&self) -> Option<SwarmId> {
        let mut swarm = self.signals.swarm.subscribe();
        tokio::select! {
            biased;
            known = swarm.wait_for(Option::is_some) => known.ok().and_then(|known| *known),
            () = self.signals.stop.cancelled() => None,
        }
    }

    /// Waits until the node has left its swarm, because of [`Node::leave`] or a client's request, or has ended
    /// otherwise. [`Node::shutdown_requested`] also returns after an operator's `stop` or `expel`.
    pub async fn left(&self) {
        tokio::select! {
            () = self.signals.left.cancelled() => {}
            () = self.signals.stop.cancelled() => {}
        }
    }

    /// Leaves the swarm for good: the node gives up its data and its identity. To end a program, call [`Node::shutdown`].
    ///
    /// The node first hands over everything that it holds. This has no time limit; events report the progress. With the
    /// same [data directory](NodeBuilder::data_dir), the next start is a new node.
    ///
    /// If no other node can take over some data ([`NodeBuilder::replace_after`] is how long to wait for a dead one),
    /// a node in memory loses it ([`NodeEvent::Lost`]). A node with a data directory keeps it and stops as with
    /// [`Node::stop`] ([`NodeEvent::NotLeft`]).
    pub async fn leave(&self) {
        self.give_up_data().await;
        self.end().await;
    }

    /// The first step of [`Node::leave`].
    pub(crate) async fn give_up_data(&self) {
        self.rpc.services.shards.drain().await;
        self.client.internal().finish_clean_ups().await;
        if self.rpc.inputs.send(Input::Leave).await.is_ok() {
            self.left().await;
        }
    }

    /// Hands over leaderships and stops, without handing over data: the other nodes continue with their replicas. Of
    /// two members, the other one goes on alone until this one is back. The last node in memory loses its data.
    pub async fn stop(&self) {
        self.hand_over().await;
        self.end().await;
    }

    /// The first step of [`Node::stop`].
    #[doc(hidden)]
    pub async fn hand_over(&self) {
        self.unregister.cancel();
        self.rpc.services.shards.drain().await;
        self.client.internal().finish_clean_ups().await;
        let (done, handed_over) = oneshot::channel();
        if self.rpc.inputs.send(Input::HandOver(done)).await.is_ok() {
            // After the limit, it is a crash for the other nodes.
            drop(tokio::time::timeout(HAND_OVER_LIMIT, handed_over).await);
        }
    }

    /// Closes the links and the data directory.
    #[doc(hidden)]
    pub async fn end(&self) {
        self.unregister.cancel();
        self.rpc.services.mailboxes.close().await;
        self.client.internal().end().await;
        // Close the links first, so that what is queued on them is still sent.
        self.rpc.net.shutdown().await;
        self.signals.stop.cancel();
        let tasks = std::mem::take(&mut *self.tasks());
        tasks.join_all().await;
        self.rpc.services.shards.node_end.finish();
    }

    fn tasks(&self) -> std::sync::MutexGuard<'_, JoinSet<()>> {
        lock(&self.tasks)
    }
}

impl Drop for Node {
    /// Like a crash: clients that outlive the node lose their links as well.
    fn drop(&mut self) {
        self.client.internal().end_at_once();
        self.signals.stop.cancel();
        self.rpc.net.abort();
        self.rpc.services.shards.node_end.finish();
    }
}
