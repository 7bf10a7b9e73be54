//! A private swarm for the tests of an application.

mod thread;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Node, NodeBuilder, REPLICAS, Reach};
use roundtable_client::StartError;
use roundtable_core::access::Secret;
use roundtable_core::id::NodeId;
use roundtable_core::os;
use roundtable_net::future::boxed;
use roundtable_net::{NetError, port_in};
use thread::NodeThread;

/// A swarm in this process for a test, which can add, stop, crash, restart, pause and cut off its nodes.
///
/// It meets no other swarm, so tests can run in parallel and beside `roundtable up`: it has a secret of its own, listens
/// on free ports of the loopback interface, and uses neither multicast nor the runtime directory. Its nodes are
/// numbered from 0, and each runs on a thread of its own. They keep their data in a temporary directory, which a drop of the swarm removes.
///
/// ```
/// # use roundtable_node as roundtable;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut swarm = roundtable::TestSwarm::start(3).await?;
/// let client = swarm.node(0).client();
/// # let client = client.with_deadline(roundtable::MAX_DEADLINE);
/// client.put("greeting", "hello").await?;
///
/// swarm.crash(1);
/// assert!(client.get("greeting").await?.is_some());
/// swarm.restart(1).await?;
///
/// swarm.cut_off(&[2]).await;
/// assert!(swarm.node(2).client().put("greeting", "from the minority").await.is_err());
/// swarm.heal().await;
/// swarm.node(2).healthy().await;
/// # Ok(())
/// # }
/// ```
///
/// After a crash, the next leader of an election waits for the lease, so give it a short one in a test:
///
/// ```
/// # use roundtable_node as roundtable;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let mut swarm = roundtable::TestSwarm::start(3).await?;
/// let lease = std::time::Duration::from_secs(1);
/// let [first, second] = [0, 1].map(|node| swarm.node(node).client().election("scheduler").lease(lease));
/// let leadership = first.campaign("first").await?;
///
/// swarm.crash(0);
/// let successor = second.campaign("second").await?;
/// assert!(successor.token() > leadership.token() && !leadership.is_held());
/// # Ok(())
/// # }
/// ```
///
/// The nodes keep real time. While a test has paused Tokio's time, the timeouts of its own calls end at once, so those may
/// fail: call `tokio::time::resume` first.
///
/// # Panics
/// Its methods panic if there is no node with the given number, or if the system starts no thread.
#[derive(Debug)]
pub struct TestSwarm {
    builder: NodeBuilder,
    /// Where the nodes have their data directories. `None`: they run in memory.
    directory: Option<PathBuf>,
    members: Vec<TestMember>,
}

#[derive(Debug)]
struct TestMember {
    id: NodeId,
    /// `None`: it has stopped or crashed.
    node: Option<Node>,
    /// It reaches only the members on the same side of all network partitions.
    side: usize,
    port: u16,
    thread: NodeThread,
}

impl TestSwarm {
    /// Starts this many nodes, and waits until each has its replicas. With three or more, any one may then crash.
    ///
    /// # Errors
    /// If a node cannot listen or write its directory. No node runs then.
    pub async fn start(nodes: usize) -> Result<Self, StartError> {
        Self::start_with(nodes, Node::builder()).await
    }

    /// [`TestSwarm::start`] with the options of a builder, such as programs and limits. The swarm replaces the options
    /// for a node's directories and for finding other nodes.
    ///
    /// # Errors
    /// As [`NodeBuilder::start`]. No node runs then.
    pub async fn start_with(nodes: usize, builder: NodeBuilder) -> Result<Self, StartError> {
        let directory = std::env::temp_dir().join(format!("roundtable-test-{:032x}", rand::random::<u128>()));
        Self::start_in(nodes, builder.without_runtime_directory(), Some(directory)).await
    }

    /// A swarm in memory, which the processes with this runtime directory find.
    #[doc(hidden)]
    pub async fn start_in_memory(
        nodes: usize,
        builder: NodeBuilder,
        runtime: &Path,
    ) -> Result<Self, StartError> {
        Self::start_in(nodes, builder.runtime_directory(runtime), None).await
    }

    async fn start_in(
        nodes: usize,
        builder: NodeBuilder,
        directory: Option<PathBuf>,
    ) -> Result<Self, StartError> {
        let builder = builder.reach(Reach::ThisMachine).mdns(false).open(false).secret(Secret::random());
        let mut swarm =
            Self { builder: builder.discovery_window(Duration::ZERO), directory, members: Vec::new() };
        for _ in 0..nodes {
            let number = swarm.start_member().await?;
            swarm.node(number).in_swarm().await;
        }
        for (member, node) in swarm.members.iter().zip(swarm.nodes()) {
            member.thread.timing(node.share()).await;
        }
        if nodes >= REPLICAS {
            swarm.members[0].thread.timing(swarm.node(0).healthy()).await;
        }
        Ok(swarm)
    }

    /// Starts one more node, and waits until it is [ready](Node::ready). Returns its number. It joins the nodes that are not
    /// cut off, so one of those must run.
    ///
    /// # Errors
    /// As [`NodeBuilder::start`].
    pub async fn add_node(&mut self) -> Result<usize, StartError> {
        let number = self.start_member().await?;
        self.apply_network_partitions().await;
        self.members[number].thread.timing(self.node(number).ready()).await;
        Ok(number)
    }

    /// A node. Its [`ticket`](Node::ticket) lets other processes of the test connect.
    ///
    /// # Panics
    /// If it doesn't run.
    #[track_caller]
    pub fn node(&self, number: usize) -> &Node {
        let Some(node) = &self.members[number].node else { panic!("node {number} doesn't run") };
        node
    }

    /// The nodes that run.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.members.iter().filter_map(|member| member.node.as_ref())
    }

    /// Stops a node in an orderly way, as [`Node::stop`] does.
    pub async fn stop(&mut self, number: usize) {
        self.resume(number);
        if let Some(node) = self.members[number].node.take() {
            self.members[number].thread.timing(node.stop()).await;
        }
    }

    /// Ends a node at once, as a crash of its process does.
    pub fn crash(&mut self, number: usize) {
        self.members[number].node = None;
        self.resume(number);
    }

    /// Pauses a node as `SIGSTOP` does: its connections stay open, and it answers nothing while its clock goes on. Its own
    /// [clients](Node::client) renew no locks and registered keys meanwhile. Stopping, crashing or restarting it ends the
    /// pause.
    pub async fn pause(&mut self, number: usize) {
        self.members[number].thread.pause().await;
    }

    /// Ends a [`pause`](Self::pause).
    pub fn resume(&mut self, number: usize) {
        self.members[number].thread.resume();
    }

    /// Starts a node again, with its id, its data and its address; stops it first if it runs. It gets a new port only if
    /// another socket has taken its own meanwhile. Clients that connected by a ticket go on, but those from
    /// [`Node::client`] no longer work. [`Node::healthy`] waits until the next node may stop.
    ///
    /// # Errors
    /// As [`NodeBuilder::start`].
    pub async fn restart(&mut self, number: usize) -> Result<(), StartError> {
        self.stop(number).await;
        let TestMember { thread, port, .. } = &self.members[number];
        let node = match self.start_node(number, thread, *port).await {
            Err(StartError::Net(NetError::PortInUse { .. })) => self.start_node(number, thread, 0).await?,
            started => started?,
        };
        let member = &mut self.members[number];
        // A node that has left comes back as a new one.
        member.id = node.id();
        member.port = port_of(&node);
        member.node = Some(node);
        self.apply_network_partitions().await;
        Ok(())
    }

    /// Cuts the links between these nodes and all other nodes, until [`heal`](Self::heal). Clients still reach them.
    pub async fn cut_off(&mut self, numbers: &[usize]) {
        let side = self.members.iter().map(|member| member.side + 1).max().unwrap_or(0);
        for number in numbers {
            self.members[*number].side = side;
        }
        self.apply_network_partitions().await;
    }

    /// Ends all network partitions. The nodes need a moment to link again: [`Node::healthy`] waits for that.
    pub async fn heal(&mut self) {
        for member in &mut self.members {
            member.side = 0;
        }
        self.apply_network_partitions().await;
    }

    async fn start_member(&mut self) -> Result<usize, StartError> {
        let number = self.members.len();
        let thread = NodeThread::start(number).await.expect("the system starts a thread");
        let node = self.start_node(number, &thread, 0).await?;
        self.members.push(TestMember {
            id: node.id(),
            port: port_of(&node),
            node: Some(node),
            side: 0,
            thread,
        });
        Ok(number)
    }

    async fn start_node(&self, number: usize, thread: &NodeThread, port: u16) -> Result<Node, StartError> {
        let tickets: Vec<String> = self.nodes().map(Node::ticket).collect();
        let data_dir = self.directory.iter().map(|directory| directory.join(number.to_string()));
        let builder = data_dir.fold(self.builder.clone().join(tickets), NodeBuilder::data_dir);
        thread.run(boxed(builder.port(port).start())).await
    }

    async fn apply_network_partitions(&self) {
        for member in &self.members {
            let Some(node) = &member.node else { continue };
            let beyond = self.members.iter().filter(|other| other.side != member.side);
            let beyond = beyond.map(|other| other.id).collect();
            node.rpc.net.block(beyond).await;
        }
    }
}

fn port_of(node: &Node) -> u16 {
    node.addresses().iter().find_map(|address| port_in(address)).unwrap_or(0)
}

impl Drop for TestSwarm {
    fn drop(&mut self) {
        self.members.clear();
        let Some(directory) = self.directory.take() else { return };
        // The nodes may still be writing. Under another name, the directory gets no new files while it is removed.
        let removed = directory.with_extension("removed");
        let result = fs::rename(&directory, &removed).and_then(|()| fs::remove_dir_all(&removed));
        if result.is_err_and(|error| os::PATIENCE.is_held(&error)) {
            // The nodes may need this thread to close their files.
            drop(std::thread::Builder::new().spawn(move || {
                drop(os::rename(&directory, &removed));
                drop(os::remove_dir_all(&removed));
            }));
        }
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_swarm_starts_under_paused_time_without_advancing_it() {
    let began = tokio::time::Instant::now();
    let mut swarm = TestSwarm::start_with(3, Node::builder().partitions(1)).await.unwrap();
    swarm.add_node().await.unwrap();
    swarm.restart(1).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
}
