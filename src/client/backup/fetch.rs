//! Reads all partitions of a swarm for a backup.
//!
//! The leader of each partition creates an export, a consistent snapshot, and keeps it for a while. The client fetches
//! it in pieces, verifies that each can be restored, and writes it at once. If the export expires or its node stops
//! before the last piece, that partition starts again.
//!
//! Meanwhile the client follows the log of each partition that it has begun, and writes that too. In the end, it chooses
//! where the logs end: see `cut`.
//!
//! The header fixes the partitions, so a split ends the backup. The file names them by their ids, as their logs do.

use std::io;
use std::time::Duration;

use rand::RngExt as _;
use tokio::io::AsyncWrite;

use super::super::call::{Action, Call, CallOutcome, unexpected};
use super::super::{Client, Error, PartitionRef};
use super::cut::Cutter;
use super::file::{Header, Section, Writer};
use crate::future::{join_all, try_join_all};
use crate::id::{NodeId, PartitionId, SwarmId, Version};
use crate::mutation::{Mutation, planted};
use crate::ring::Division;
use crate::state_machine::{Answer, LogPage, Operation, Query, Verified, Verifying};
use crate::sync::lock;
use crate::time::Timestamp;
use crate::wire::{Refusal, Request, Response, Rpc, RpcError};

/// Exports of one partition to try before the backup fails.
const MAX_TRIES: u32 = 5;
/// Pause before a request for a piece is retried.
const PIECE_PAUSE: Duration = Duration::from_millis(50);
/// Pause between two readings of all logs, unless a reading takes longer.
const LOG_PAUSE: Duration = Duration::from_millis(250);
/// Logs that are read at the same time.
const CONCURRENT_LOGS: usize = 8;
/// Rounds in search of a cut before the backup fails. It usually takes three.
const MAX_ROUNDS: u32 = 100;
/// Time to tell a leader that its log is no longer needed. It would find out by itself.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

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
    /// Number of keys, when each partition was copied.
    pub keys: u64,
    /// Length of the file in bytes.
    pub bytes: u64,
    /// The highest version or fencing token issued before the backup.
    pub highest: Version,
    /// Whether the backup has each transaction whole or not at all. `false`: the swarm's upgrade is not finished, so the
    /// file has the format of the older program, which holds no datasets and scripts either.
    pub whole_transactions: bool,
    /// Number of datasets, without scripts.
    pub datasets: u64,
    /// Number of scripts of Redis clients.
    pub scripts: u64,
    /// Number of datasets and scripts that the swarm has, and the backup doesn't.
    pub left_out: u64,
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
    /// A dataset could not be read.
    #[error("the dataset `{}` could not be read: {reason}", name.escape_ascii())]
    Dataset {
        /// Its name.
        name: Vec<u8>,
        /// The cause.
        reason: String,
    },
}

/// Begins a backup with all partitions. The summary lacks what follows them.
pub(crate) async fn fetch_keys<'a, W: AsyncWrite + Unpin + Send>(
    client: &Client,
    file: &'a mut W,
    progress: impl FnMut(BackupProgress) + Send,
) -> Result<(Writer<'a, W>, BackupSummary), BackupError> {
    let view = client.map().await?;
    if view.is_growing() {
        return Err(Error::Split.into());
    }
    let header = Header { swarm: view.swarm, name: view.name.clone(), partitions: view.partitions };
    let reader = lock(&client.shared.router.rng).random();
    let logs = Logs { client: client.clone(), swarm: view.swarm, division: view.division(), reader };
    let has_logs = logs.can_be_read(view.partitions).await?;
    let mut fetch = BackupFetch {
        writer: Writer::begin(file, &header, has_logs).await?,
        logs,
        has_logs,
        partitions: (0..view.partitions).map(|_| Partition::default()).collect(),
        logs_due: client.now() + LOG_PAUSE,
        done: BackupProgress { of: view.partitions, ..BackupProgress::default() },
        progress,
    };
    if let depth @ 1.. = view.division().depth() {
        fetch.writer.section(&Section::Depth(depth)).await?;
    }
    let fetched = fetch.all().await;
    if has_logs {
        fetch.logs.release(view.partitions).await;
    }
    fetched?;
    let BackupFetch { writer, partitions, .. } = fetch;
    let snapshots = || partitions.iter().filter_map(|partition| partition.snapshot.as_ref());
    let summary = BackupSummary {
        swarm: header.swarm,
        name: header.name,
        partitions: header.partitions,
        keys: snapshots().map(|snapshot| snapshot.keys).sum(),
        bytes: writer.bytes(),
        highest: snapshots().map(|snapshot| snapshot.highest).max().unwrap_or(Version(0)),
        whole_transactions: has_logs,
        datasets: 0,
        scripts: 0,
        left_out: 0,
    };
    Ok((writer, summary))
}

/// The partitions of a swarm on their way into a file.
struct BackupFetch<'a, W, P> {
    writer: Writer<'a, W>,
    logs: Logs,
    has_logs: bool,
    partitions: Vec<Partition>,
    logs_due: Timestamp,
    done: BackupProgress,
    progress: P,
}

/// What the file has of a partition.
#[derive(Default)]
struct Partition {
    snapshot: Option<Verified>,
    /// The last page of its log, without the commands. `None`: the log is not followed, or has a gap.
    log: Option<LogPage>,
    tries: u32,
}

impl<W: AsyncWrite + Unpin + Send, P: FnMut(BackupProgress) + Send> BackupFetch<'_, W, P> {
    async fn all(&mut self) -> Result<(), BackupError> {
        (self.progress)(self.done);
        loop {
            while let Some(partition) = self.incomplete() {
                self.copy(partition).await?;
            }
            if !self.has_logs || self.cut().await? {
                return Ok(());
            }
        }
    }

    fn incomplete(&self) -> Option<PartitionId> {
        let lacks = |partition: &Partition| {
            partition.snapshot.is_none() || (self.has_logs && partition.log.is_none())
        };
        (0..)
            .zip(&self.partitions)
            .find(|(_, partition)| lacks(partition))
            .map(|(number, _)| PartitionId(number))
    }

    /// One try to add the snapshot of a partition to the file.
    async fn copy(&mut self, partition: PartitionId) -> Result<(), BackupError> {
        let number = self.logs.place(partition)?.span.number();
        let failed = |error| BackupError::Partition { partition: number, error };
        let at = partition.0 as usize;
        let tries = self.partitions[at].tries;
        if tries == MAX_TRIES {
            return Err(failed(Error::TimedOut));
        }
        if tries > 0 {
            self.writer.begin_again(partition).await?;
        }
        // Before the export, so that no command is missed.
        let log = if self.has_logs { self.logs.clone().read(partition, None, true).await? } else { None };
        let before =
            std::mem::replace(&mut self.partitions[at], Partition { snapshot: None, log, tries: tries + 1 });
        if let Some(snapshot) = before.snapshot {
            self.done.partitions -= 1;
            self.done.keys -= snapshot.keys;
        }
        let (client, place) = (self.logs.client.clone(), self.logs.place(partition)?);
        let Some((node, export)) = export(&client, place, self.has_logs).await.map_err(failed)? else {
            return Ok(());
        };
        let (mut verifying, mut offset) = (Verifying::default(), 0);
        while let Some(piece) = piece(&client, node, export, offset).await.map_err(failed)?
            && !piece.is_empty()
            && verifying.push(&piece).is_ok()
        {
            offset += piece.len() as u64;
            self.writer.piece(partition, piece).await?;
            self.report();
            self.keep_up().await?;
        }
        // Only a snapshot that arrived whole ends with its checksum.
        if let Ok(snapshot) = verifying.finish() {
            self.writer.end_snapshot().await?;
            self.done.partitions += 1;
            self.done.keys += snapshot.keys;
            self.partitions[at].snapshot = Some(snapshot);
            self.report();
        }
        Ok(())
    }

    fn report(&mut self) {
        self.done.bytes = self.writer.bytes();
        (self.progress)(self.done);
    }

    /// Reads on in the logs if that is due, so that the leaders need not keep much.
    async fn keep_up(&mut self) -> Result<(), BackupError> {
        let began = self.logs.client.now();
        if began >= self.logs_due {
            let has_more = self.read_logs(|_| true, None).await?;
            let now = self.logs.client.now();
            self.logs_due = if has_more { now } else { now + LOG_PAUSE.max(now.since(began)) };
        }
        Ok(())
    }

    /// Adds the next page of the followed logs whose last page is `wanted`. Returns whether any of them has more.
    async fn read_logs(
        &mut self,
        wanted: fn(&LogPage) -> bool,
        mut cutter: Option<&mut Cutter>,
    ) -> Result<bool, BackupError> {
        let mut reads = Vec::new();
        for (partition, Partition { log, .. }) in (0..).map(PartitionId).zip(&self.partitions) {
            if let Some(log) = log.as_ref().filter(|log| wanted(log)) {
                reads.push((partition, log.last));
            }
        }
        let logs = self.logs.clone();
        let read = move |(partition, after): (PartitionId, u64)| {
            let page = logs.clone().read(partition, Some(after), true);
            async move { (partition, page.await) }
        };
        let mut has_more = false;
        // In batches: the deadline of a request must not run out while the file is slow.
        for batch in reads.chunks(CONCURRENT_LOGS) {
            for (partition, page) in join_all(CONCURRENT_LOGS, batch.iter().copied().map(&read)).await {
                let log = &mut self.partitions[partition.0 as usize].log;
                let generation = log.as_ref().map(|log| log.generation);
                *log = page?.filter(|page| Some(page.generation) == generation);
                let Some(log) = log.as_mut().filter(|log| !log.commands.is_empty()) else { continue };
                has_more |= log.more;
                let commands = std::mem::take(&mut log.commands);
                if let Some(cutter) = &mut cutter {
                    cutter.note(partition, &commands).map_err(|_| unexpected())?;
                }
                self.writer.section(&Section::Log(partition, commands)).await?;
            }
        }
        Ok(has_more)
    }

    /// Reads each log to its end. Returns where they end; `None`: one has a gap.
    async fn round(&mut self, mut cutter: Option<&mut Cutter>) -> Result<Option<Vec<u64>>, BackupError> {
        let mut has_more = self.read_logs(|_| true, cutter.as_deref_mut()).await?;
        while has_more {
            has_more = self.read_logs(|log| log.more, cutter.as_deref_mut()).await?;
        }
        self.report();
        Ok(self.partitions.iter().map(|partition| Some(partition.log.as_ref()?.last)).collect())
    }

    /// Ends the logs. `false`: a partition must be copied again first.
    async fn cut(&mut self) -> Result<bool, BackupError> {
        // Catches up first: the search keeps a part of what it reads in memory.
        self.round(None).await?;
        let mut cutter = Cutter::default();
        for _ in 0..MAX_ROUNDS {
            let Some(ends) = self.round(Some(&mut cutter)).await? else { return Ok(false) };
            if let Some(cut) = cutter.end_round(ends) {
                for (partition, index) in (0..).map(PartitionId).zip(cut) {
                    self.writer.section(&Section::Cut(partition, index)).await?;
                }
                return Ok(true);
            }
        }
        Err(Error::TimedOut.into())
    }
}

/// The logs of a swarm, as one backup reads them.
struct Logs {
    client: Client,
    swarm: SwarmId,
    division: Division,
    reader: u64,
}

impl Clone for Logs {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), ..*self }
    }
}

impl Logs {
    fn place(&self, partition: PartitionId) -> Result<PartitionRef, Error> {
        let span = self.division.with_id(partition).ok_or_else(unexpected)?;
        let place = PartitionRef { swarm: self.swarm, span };
        let is_split = || self.client.shared.router.cached().is_some_and(|view| view.is_split(span));
        Ok(if planted(Mutation::BackupIgnoresSplit) && is_split() { place.halves()?[0] } else { place })
    }

    async fn read(
        self,
        partition: PartitionId,
        after: Option<u64>,
        keep: bool,
    ) -> Result<Option<LogPage>, BackupError> {
        let place = self.place(partition)?;
        match self.client.read_at(place, Query::Log { reader: self.reader, after, keep }).await {
            Ok(Answer::Log(page)) => Ok(page),
            Ok(_) => Err(unexpected().into()),
            Err(error) => Err(BackupError::Partition { partition: place.span.number(), error }),
        }
    }

    /// Asks all partitions for nothing, and lets them forget this reader. Returns the first error.
    async fn ask_all(self, partitions: u32) -> Result<(), BackupError> {
        let ask = move |number| self.clone().read(PartitionId(number), None, false);
        try_join_all(CONCURRENT_LOGS, (0..partitions).map(ask)).await.map(drop)
    }

    /// Whether all partitions have the level for it.
    async fn can_be_read(&self, partitions: u32) -> Result<bool, BackupError> {
        let client = self.client.clone().telling_unfinished();
        match (Self { client, ..*self }).ask_all(partitions).await {
            Err(BackupError::Partition { error: Error::Unfinished, .. }) => Ok(false),
            asked => asked.map(|()| true),
        }
    }

    async fn release(&self, partitions: u32) {
        let client = self.client.with_deadline(RELEASE_TIMEOUT);
        drop(Self { client, ..*self }.ask_all(partitions).await);
    }
}

/// Creates an export, and returns its node and id. `None`: other backups use the node's capacity for exports.
async fn export(
    client: &Client,
    place: PartitionRef,
    is_whole: bool,
) -> Result<Option<(NodeId, u64)>, Error> {
    // Changes nothing, but advances the partition's time, which stands still without writes: the export counts the
    // remaining times to live by it.
    let operation = Operation::RaiseVersions { above: Version(0) };
    Call::new(client, Action::WritePartition { place, operation }).run().await?;
    match Call::new(client, Action::Export { place, is_whole }).run().await {
        Ok(CallOutcome::Exported { node, export }) => Ok(Some((node, export))),
        Ok(_) => Err(unexpected()),
        Err(Error::Overloaded) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The next bytes of an export; `None` if it is gone.
async fn piece(client: &Client, node: NodeId, export: u64, offset: u64) -> Result<Option<Vec<u8>>, Error> {
    let router = &client.shared.router;
    let deadline = client.now() + client.deadline();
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
