//! Reads all partitions of a swarm for a backup.
//!
//! The leader of each partition creates an export, a consistent snapshot, and keeps it for a while. The client fetches
//! it in pieces, verifies that each can be restored, and writes it at once. If the export expires or its node stops
//! before the last piece, that partition starts again.

use std::io;

use tokio::io::AsyncWrite;

use super::super::call::{Action, Call, Outcome, PartitionRef, unexpected};
use super::super::{Client, Error};
use super::file::{Header, Writer};
use crate::id::{NodeId, PartitionId, SwarmId, Version};
use crate::state_machine::{Operation, Verified, Verifying};
use crate::wire::{Refusal, Request, Response, Rpc, RpcError};

/// Exports of one partition to try before the backup fails.
const MAX_TRIES: u32 = 5;
/// Pause before a request for a piece is retried.
const PIECE_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

/// The progress of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BackupProgress {
    /// Partitions written.
    pub partitions: u32,
    /// Partitions of the swarm.
    pub of: u32,
    /// Keys of these partitions.
    pub keys: u64,
    /// Bytes written.
    pub bytes: u64,
}

/// The contents of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupSummary {
    /// The swarm that was backed up.
    pub swarm: SwarmId,
    /// Its name.
    pub name: String,
    /// Number of partitions.
    pub partitions: u32,
    /// Number of keys.
    pub keys: u64,
    /// Length of the file in bytes.
    pub bytes: u64,
    /// The highest version or fencing token issued before the backup.
    pub highest: Version,
}

/// Why a backup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A partition could not be read.
    #[error("partition {partition} could not be read: {error}")]
    Partition {
        /// The partition.
        partition: PartitionId,
        /// The cause.
        #[source]
        error: Error,
    },
    /// No partition could be read.
    #[error(transparent)]
    Store(#[from] Error),
    /// The file could not be written.
    #[error("the backup cannot be written: {0}")]
    Io(#[from] io::Error),
}

pub(in crate::client) async fn backup<R: Rpc, W: AsyncWrite + Unpin + Send>(
    client: &Client<R>,
    file: &mut W,
    mut progress: impl FnMut(BackupProgress) + Send,
) -> Result<BackupSummary, BackupError> {
    let view = client.known_view().await?;
    let header = Header { swarm: view.swarm, name: view.name.clone(), partitions: view.partitions };
    let mut writer = Writer::begin(file, &header).await?;
    let mut done = BackupProgress { of: view.partitions, ..BackupProgress::default() };
    let mut highest = Version(0);
    progress(done);
    for partition in (0..view.partitions).map(PartitionId) {
        let written = |bytes| {
            done.bytes += bytes;
            progress(done);
        };
        let copied =
            copy(client, PartitionRef { swarm: view.swarm, partition }, &mut writer, written).await?;
        highest = highest.max(copied.highest);
        done.partitions += 1;
        done.keys += copied.keys;
        progress(done);
    }
    let bytes = writer.end().await?;
    let Header { swarm, name, partitions } = header;
    Ok(BackupSummary { swarm, name, partitions, keys: done.keys, bytes, highest })
}

/// Adds a partition to the file. Calls `written` with the length of each piece.
async fn copy<R: Rpc, W: AsyncWrite + Unpin + Send>(
    client: &Client<R>,
    place: PartitionRef,
    writer: &mut Writer<'_, W>,
    mut written: impl FnMut(u64) + Send,
) -> Result<Verified, BackupError> {
    let failed = |error| BackupError::Partition { partition: place.partition, error };
    for _ in 0..MAX_TRIES {
        let Some((node, export)) = export(client, place).await.map_err(failed)? else { continue };
        let (mut verifying, mut offset) = (Verifying::default(), 0);
        while let Some(piece) = piece(client, node, export, offset).await.map_err(failed)?
            && !piece.is_empty()
            && verifying.push(&piece).is_ok()
        {
            writer.piece(&piece).await?;
            offset += piece.len() as u64;
            written(piece.len() as u64);
        }
        // Only a snapshot that arrived whole ends with its checksum.
        if let Ok(verified) = verifying.finish() {
            writer.end_partition().await?;
            return Ok(verified);
        }
        writer.begin_again().await?;
    }
    Err(failed(Error::TimedOut))
}

/// Creates an export, and returns its node and id. `None`: other backups use the node's capacity for exports.
async fn export<R: Rpc>(client: &Client<R>, place: PartitionRef) -> Result<Option<(NodeId, u64)>, Error> {
    // Changes nothing, but advances the partition's time, which stands still without writes: the export counts the
    // remaining times to live by it.
    let operation = Operation::RaiseVersions { above: Version(0) };
    Call::new(client, Action::WritePartition { place, operation }).run().await?;
    match Call::new(client, Action::Export { place }).run().await {
        Ok(Outcome::Exported { node, export }) => Ok(Some((node, export))),
        Ok(_) => Err(unexpected()),
        Err(Error::Overloaded) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The next bytes of an export; `None` if it is gone.
async fn piece<R: Rpc>(
    client: &Client<R>,
    node: NodeId,
    export: u64,
    offset: u64,
) -> Result<Option<Vec<u8>>, Error> {
    let router = &client.shared.router;
    let deadline = client.now() + client.deadline;
    let mut last = Error::Unreachable;
    loop {
        let remaining = deadline.since(client.now());
        if remaining.is_zero() {
            return Err(last);
        }
        if let Some(to) = router.towards(node) {
            let request = Request::Piece { node, export, offset, forwarded: false };
            match router.rpc.call(to, request, remaining).await {
                Ok(Response::Piece(bytes)) => return Ok(Some(bytes)),
                Ok(Response::Refused(Refusal::NoExport | Refusal::NotServing)) => return Ok(None),
                Ok(Response::Refused(Refusal::Overloaded)) => last = Error::Overloaded,
                Ok(Response::Refused(Refusal::BadRequest(reason))) => return Err(Error::Refused(reason)),
                Ok(Response::Refused(_)) | Err(RpcError::NotSent(_)) => last = Error::Unreachable,
                Ok(_) => return Err(unexpected()),
                // The link broke: the node may be gone, and its export with it.
                Err(RpcError::Lost(_)) if !router.rpc.linked().contains(&node) => return Ok(None),
                Err(RpcError::Lost(_)) => last = Error::TimedOut,
            }
        }
        tokio::time::sleep(PIECE_PAUSE.min(remaining)).await;
    }
}
