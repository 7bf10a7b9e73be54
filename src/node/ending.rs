//! Lets a new node wait for the directory and the ports of one that has ended in this process.
//!
//! A drop cannot wait. It cancels the node's tasks, which hold both until the runtime gets to them, and the disk has
//! finished its last write. So each node notes here what it holds, and a start waits for the nodes that have ended and
//! hold what it needs. It never waits for a node that runs, or for another process.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use roundtable_core::sync::lock;

/// How long a start waits: the disk may hang, or nothing may drive the runtime of the other node.
const RELEASE_LIMIT: Duration = Duration::from_secs(10);

/// The nodes of this process. Each start removes those that hold nothing.
static HOLDERS: Mutex<Vec<Holder>> = Mutex::new(Vec::new());

/// What a node holds.
#[derive(Debug, Clone)]
pub(super) struct Holder {
    /// The canonical path of its data directory.
    pub(super) directory: Option<PathBuf>,
    /// The multiaddresses that it listens on.
    pub(super) addresses: Vec<String>,
    /// Cancelled when the node ends.
    pub(super) stop: CancellationToken,
    /// The tasks of the node and of its network.
    pub(super) tasks: [TaskTracker; 2],
}

impl Holder {
    /// Notes a node that has started.
    pub(super) fn note(self) {
        lock(&HOLDERS).push(self);
    }

    fn is_gone(&self) -> bool {
        self.stop.is_cancelled() && self.tasks.iter().all(TaskTracker::is_empty)
    }

    /// Whether a node with this directory and port may need what this one holds. Without a port, it may need any.
    fn is_in_the_way(&self, directory: Option<&Path>, port: Option<u16>) -> bool {
        let has_port = |port| self.addresses.iter().any(|address| address.ends_with(&format!("/tcp/{port}")));
        (directory.is_some() && self.directory.as_deref() == directory) || port.is_none_or(has_port)
    }
}

/// Waits until no node that has ended holds this directory or port.
pub(super) async fn released(directory: Option<&Path>, port: Option<u16>) {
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
