//! A node that founds a swarm for a backup, and lets nobody in until all of it is restored.
//!
//! Its directory says which backup that is before the swarm exists, and then that the restore is complete. So a node that
//! was killed in between never serves a part, and one with other data is not touched.

use std::path::Path;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use crate::Node;
use crate::data::DataDirInfo;
use roundtable_client::StartError;
use roundtable_core::codec::{decode, encode};
use roundtable_core::data_dir::DataError;
use roundtable_core::id::SwarmId;
use roundtable_core::sync::lock;
use roundtable_storage::DataDir;

/// The file of the [`Record`].
const FILE: &str = "restore";

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    backup: u128,
    /// The swarm that has all of the backup.
    complete_in: Option<SwarmId>,
}

/// The backup that a node waits for, and its directory if it has one.
#[derive(Debug, Default)]
pub(crate) struct Restoring(Mutex<Option<(u128, Option<DataDir>)>>);

/// The backup that the node of a directory has to restore before it serves. `wanted` is the one that it was started for.
pub(crate) fn missing_backup(
    directory: Option<&Path>,
    wanted: Option<u128>,
) -> Result<Option<u128>, StartError> {
    // If the directory can't be read, the start says why.
    let Some((path, swarm)) = directory.and_then(|path| Some((path, DataDirInfo::read(path).ok()?.swarm?)))
    else {
        return Ok(wanted);
    };
    let unreadable = |_| DataError::Contents { path: path.join(FILE).display().to_string() };
    let bytes = DataDir::peek(path, FILE).map_err(DataError::from)?;
    let record: Option<Record> = bytes.map(|bytes| decode(&bytes)).transpose().map_err(unreadable)?;
    let path = path.display().to_string();
    match record {
        Some(Record { backup, complete_in: None }) if wanted == Some(backup) => Ok(wanted),
        Some(Record { complete_in: None, .. }) => Err(StartError::HalfRestored { path }),
        // A unit keeps its option, while the nightly backup replaces the file.
        Some(Record { complete_in, .. }) if complete_in == Some(swarm) => Ok(None),
        _ if wanted.is_some() => Err(StartError::OtherData { path }),
        _ => Ok(None),
    }
}

impl Restoring {
    /// Notes which backup a new swarm in this directory is for, if any.
    pub(crate) fn record(directory: &DataDir, backup: Option<u128>) -> Result<(), DataError> {
        match backup {
            Some(backup) => Ok(directory.save(FILE, &encode(&Record { backup, complete_in: None }))?),
            None => Ok(directory.forget(FILE)?),
        }
    }

    pub(crate) fn begin(&self, backup: Option<u128>, directory: Option<&DataDir>) {
        *lock(&self.0) = backup.map(|backup| (backup, directory.cloned()));
    }

    pub(crate) fn is_under_way(&self) -> bool {
        lock(&self.0).is_some()
    }
}

impl Node {
    /// Whether the node waits for the backup of [`NodeBuilder::restoring`](crate::NodeBuilder::restoring).
    #[doc(hidden)]
    pub fn is_restoring(&self) -> bool {
        self.restoring.is_under_way()
    }

    /// The whole backup is restored: lets clients and other nodes in.
    #[doc(hidden)]
    pub fn end_restore(&self) -> Result<(), StartError> {
        let mut pending = lock(&self.restoring.0);
        if let Some((backup, Some(directory))) = &*pending {
            let record = Record { backup: *backup, complete_in: self.swarm() };
            directory.save(FILE, &encode(&record)).map_err(DataError::from)?;
        }
        *pending = None;
        Ok(())
    }
}
