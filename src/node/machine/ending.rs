//! Lets a new node wait for the directory and the ports of one that has ended in this process.
//!
//! A drop cannot wait. It cancels the node's tasks, which hold both until the runtime gets to them, and the disk has
//! finished its last write. So each node notes here what it holds, and a start waits for the nodes that have ended and
//! hold what it needs. It never waits for a node that runs.
//!
//! A port may outlast those tasks. Between its fork and its start, each child of this process has a copy of all sockets. So
//! a start also waits briefly for a port that an ended node has had. It waits for no other port.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use roundtable_core::sync::lock;
use roundtable_net::NetError;

/// How long a start waits: the disk may hang, or nothing may drive the runtime of the other node.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);
/// How long a child may need to close its copy of a socket.
const COPY_LIMIT: Duration = Duration::from_secs(2);
/// The pause between two tries of such a port.
const COPY_PAUSE: Duration = Duration::from_millis(10);

/// The nodes of this process. Each start removes those that hold nothing.
static HOLDERS: Mutex<Vec<Holder>> = Mutex::new(Vec::new());
/// [`Holder::stop`] of the last node of this process at each port.
static LAST_AT_PORT: Mutex<BTreeMap<u16, CancellationToken>> = Mutex::new(BTreeMap::new());

/// What a node holds.
#[derive(Debug, Clone)]
pub(crate) struct Holder {
    /// The canonical path of its data directory.
    pub(crate) directory: Option<PathBuf>,
    /// The ports that it listens on.
    pub(crate) ports: Vec<u16>,
    /// Cancelled when the node ends.
    pub(crate) stop: CancellationToken,
    /// The tasks of the node and of its network.
    pub(crate) tasks: [TaskTracker; 2],
}

impl Holder {
    /// Notes a node that has started.
    pub(crate) fn note(self) {
        lock(&LAST_AT_PORT).extend(self.ports.iter().map(|port| (*port, self.stop.clone())));
        lock(&HOLDERS).push(self);
    }

    fn is_gone(&self) -> bool {
        self.stop.is_cancelled() && self.tasks.iter().all(TaskTracker::is_empty)
    }

    /// Whether a node with this directory and port may need what this one holds. Without a port, it may need any.
    fn is_in_the_way(&self, directory: Option<&Path>, port: Option<u16>) -> bool {
        let has_port = |port| self.ports.contains(&port);
        (directory.is_some() && self.directory.as_deref() == directory) || port.is_none_or(has_port)
    }
}

/// Waits until no node that has ended holds this directory or port.
pub(crate) async fn released(directory: Option<&Path>, port: Option<u16>) {
    let directory = directory.and_then(|path| path.canonicalize().ok());
    let tasks: Vec<TaskTracker> = {
        let mut holders = lock(&HOLDERS);
        holders.retain(|holder| !holder.is_gone());
        let ended = holders.iter().filter(|holder| holder.stop.is_cancelled());
        let in_the_way = ended.filter(|holder| holder.is_in_the_way(directory.as_deref(), port));
        in_the_way.flat_map(|holder| holder.tasks.clone()).collect()
    };
    let all_ended = async {
        for tasks in tasks {
            tasks.close();
            tasks.wait().await;
        }
    };
    // After the limit, the start itself reports what is in use.
    drop(tokio::time::timeout(RELEASE_LIMIT, all_ended).await);
}

/// Calls `listen` until no copy of an ended node's socket can be what holds this port.
pub(crate) async fn outlasting_copies<T, F: Future<Output = Result<T, NetError>>>(
    port: u16,
    mut listen: impl FnMut() -> F,
) -> Result<T, NetError> {
    let until = Instant::now() + COPY_LIMIT;
    let has_ended = || lock(&LAST_AT_PORT).get(&port).is_some_and(CancellationToken::is_cancelled);
    loop {
        let result = listen().await;
        if !matches!(result, Err(NetError::PortInUse { port: taken, .. }) if taken == port && has_ended()) {
            return result;
        }
        if Instant::now() >= until {
            // Another program has the port, so later starts need not wait.
            lock(&LAST_AT_PORT).remove(&port);
            return result;
        }
        sleep(COPY_PAUSE).await;
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn only_the_port_of_an_ended_node_is_waited_for_and_only_once() {
    // No other test has a node at this port.
    let port = 1;
    let wait = async || {
        let began = Instant::now();
        let taken = || async { Err::<(), _>(NetError::PortInUse { ip: [127, 0, 0, 1].into(), port }) };
        outlasting_copies(port, taken).await.unwrap_err();
        began.elapsed()
    };
    assert_eq!(wait().await, Duration::ZERO, "another program's port");
    let stop = CancellationToken::new();
    Holder { directory: None, ports: vec![port], stop: stop.clone(), tasks: Default::default() }.note();
    assert_eq!(wait().await, Duration::ZERO, "the node runs");
    stop.cancel();
    assert_eq!([wait().await, wait().await], [COPY_LIMIT, Duration::ZERO]);
}
