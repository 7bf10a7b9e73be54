//! Keeps the copy of a data directory from starting while its original runs on this machine.
//!
//! Both have the same node id. The copy would take over the node's registration, and with it all local commands, and the
//! writes that it acknowledged would be missing afterwards. So a node doesn't start while another process has registered
//! its id. It checks that before it opens its directory, which would change the copy.
//!
//! A node registers only after it has read its data. Until then, it holds a lock of its id in the runtime directory.
//! `twins` finds the copies that run with another runtime directory, as on another machine.

use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::steps::Start;
use crate::data::DataDirInfo;
use roundtable_client::StartError;
use roundtable_core::data_dir::{DataError, OpenError};
use roundtable_core::id::NodeId;
use roundtable_net::rendezvous::RuntimeLock;
use roundtable_storage::DataDir;

/// How long a start waits for the other process. A process that exits may unlock its directory before its registration.
const EXIT_LIMIT: Duration = Duration::from_secs(3);
/// Time between two checks whether the other process is gone.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Start {
    /// Fails if another process runs or starts the node of the data directory. Keep the lock until this node has
    /// registered.
    pub(super) async fn claim_id(&self) -> Result<Option<RuntimeLock>, StartError> {
        let Some(path) = &self.options.data_dir else { return Ok(None) };
        // The later steps report what is wrong with either directory.
        let Some(node) = DataDirInfo::id(path) else { return Ok(None) };
        let Some(Ok(here)) = self.options.runtime_directory.open() else { return Ok(None) };
        let until = Instant::now() + EXIT_LIMIT;
        loop {
            match here.lock_start(node).await {
                Ok(Some(lock)) if !here.is_registered(node) => return Ok(Some(lock)),
                // A full or read-only runtime directory must not keep a node from starting.
                Err(_) if !here.is_registered(node) => return Ok(None),
                _ => check_waiting(path, node, until)?,
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Fails unless the other process with this id may be about to exit.
fn check_waiting(path: &Path, node: NodeId, until: Instant) -> Result<(), StartError> {
    if DataDir::is_locked(path) {
        // The other process uses this very directory.
        Err(DataError::from(OpenError::Locked { path: path.to_owned() }).into())
    } else if Instant::now() >= until {
        Err(StartError::already_runs(node, path.to_owned()))
    } else {
        Ok(())
    }
}
