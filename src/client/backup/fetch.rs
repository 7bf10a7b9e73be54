//! Reads all partitions of a swarm for a backup.
//!
//! The leader of each partition creates an export, a consistent snapshot, and keeps it for a while. The client fetches
//! it in pieces, verifies that each can be restored, and writes it at once. If the export expires or its node stops
//! before the last piece, that partition starts again. Small partitions are fetched in batches, so that a distant
//! client needs few round trips.
//!
//! Meanwhile the client follows the log of each partition that it has begun, and writes that too. In the end, a short
//! key lease on all partitions gives an index in each log, such that the swarm had exactly that state at one moment.
//! If the leaders are too far for such a lease, `cut` finds indexes that keep each transaction whole.
//!
//! The two halves of a partition that is split start again. The file names partitions by their ids, as their logs do.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use rand::RngExt as _;
use tokio::io::AsyncWrite;

use super::cut::{Cutter, LogEnds};
use super::file::{BackupContents, BackupMethod, Header, Section, Writer};
use super::original::Preamble;
use crate::handle::{Client, Error, Outcome};
use crate::routing::call::{Action, Call, CallOutcome, unexpected};
use crate::routing::map::PartitionRef;
use roundtable_core::id::{NodeId, PartitionId, SwarmId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc;
use roundtable_net::future::{join_all, try_join_all};
use roundtable_state_machine::{LogPage, Operation, Query, QueryResult, Verified, Verifying};
use roundtable_wire::{MAX_PIECE_BYTES, Refusal, Request, Response, RpcError};

/// Exports of one partition to try before the backup fails.
const MAX_TRIES: u32 = 5;
/// Pause before a request for a piece is retried.
const PIECE_PAUSE: Duration = Duration::from_millis(50);
/// Pause between two readings of all logs, unless a reading takes longer.
const LOG_PAUSE: Duration = Duration::from_millis(250);
/// The most partitions in one batch of requests. Each may bring a piece or a page, of about 1 MiB.
const MAX_BATCH: usize = 64;
/// The bytes that a batch should bring, judged by the batch before it.
const BATCH_BYTES: u64 = 4 * 1024 * 1024;
/// The fewest logs in a batch, so that the backup keeps up with writers.
const MIN_LOG_BATCH: usize = 8;
/// Exports that are fetched at the same time: as many as one node keeps.
pub(super) const CONCURRENT_EXPORTS: usize = 8;
/// Tries to find a moment, and the pause in which writers catch up after each. The first usually succeeds.
const MAX_MOMENTS: u32 = 20;
const MOMENT_PAUSE: Duration = Duration::from_millis(200);
/// The key lease for which writers wait if the client dies. A leader ends it at its next tick, up to 50 ms later.
const KEY_LEASE_MS: u32 = 45;
/// Tries with [`KEY_LEASE_MS`]. After them the leaders count as distant, and the lease is 1.5 times the fastest try.
const SHORT_MOMENTS: u32 = 3;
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
    /// Whether the backup has each transaction whole or not at all. `false`: it is stale.
    pub whole_transactions: bool,
    /// Number of datasets, without scripts.
    pub datasets: u64,
    /// Number of scripts of Redis clients.
    pub scripts: u64,
    /// Number of datasets and scripts that the swarm has, and the backup doesn't.
    pub left_out: u64,
    /// Whether all keys are of one moment. `false`: the backup is stale, or the leaders could not be reached within the
    /// time for which writers may wait.
    pub one_moment: bool,
    /// The partitions of which a stale backup has found no copy.
    pub missing: Vec<PartitionId>,
    /// Number of valid tickets of clients.
    pub tickets: u64,
}

impl BackupSummary {
    /// Summarizes the header and the partitions, but not the later sections.
    pub(super) fn of(header: Header, contents: &BackupContents, snapshots: &[Verified]) -> Self {
        Self {
            swarm: header.swarm,
            name: header.name,
            partitions: u32::try_from(snapshots.len()).unwrap_or(u32::MAX),
            keys: snapshots.iter().map(|snapshot| snapshot.keys).sum(),
            bytes: 0,
            highest: snapshots.iter().map(|snapshot| snapshot.highest).max().unwrap_or(Version(0)),
            whole_transactions: contents.method.has_logs(),
            datasets: 0,
            scripts: 0,
            left_out: 0,
            one_moment: contents.method == BackupMethod::Moment,
            missing: contents.missing.clone(),
            tickets: 0,
        }
    }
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

impl BackupError {
    /// Always [`Outcome::NotApplied`]: a backup changes no data, and what it has written is no backup.
    pub fn outcome(&self) -> Outcome {
        Outcome::NotApplied
    }

    /// Whether to try again after a pause, with an empty file: the cause may pass.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Partition { error, .. } | Self::Store(error) => error.may_pass(),
            Self::Dataset { .. } => true,
            Self::Io(_) => false,
        }
    }
}

/// Writes the header and all partitions of a backup. The summary doesn't count the sections that follow them.
pub(crate) async fn fetch_keys<'a, W: AsyncWrite + Unpin + Send>(
    client: &Client,
    file: &'a mut W,
    progress: impl FnMut(BackupProgress) + Send,
) -> Result<(Writer<'a, W>, BackupSummary), BackupError> {
    let view = client.internal().map().await?;
    let header = Header::of(&view);
    let logs = Logs { client: client.clone(), reader: lock(&client.shared.router.rng).random() };
    let surveyed = survey(client, view.partitions().collect()).await?;
    let preamble = Preamble::fetch(client, &view).await?;
    let ticket_count = preamble.ticket_count();
    let mut fetch = BackupFetch {
        writer: Writer::begin_with(file, &header, preamble).await?,
        logs,
        partitions: surveyed.into_iter().map(|partition| (partition, Partition::default())).collect(),
        logs_due: client.internal().now() + LOG_PAUSE,
        log_batch: MIN_LOG_BATCH,
        progress,
    };
    if let depth @ 1.. = view.division().depth() {
        fetch.writer.section(&Section::Depth(depth)).await?;
    }
    let fetched = loop {
        match fetch.all().await {
            Err(BackupError::Partition { error: Error::Split, .. } | BackupError::Store(Error::Split)) => {
                fetch.follow_splits().await?;
            }
            fetched => break fetched,
        }
    };
    fetch.logs.release(fetch.partition_refs()).await;
    let BackupFetch { mut writer, partitions, .. } = fetch;
    let contents = BackupContents {
        order: partitions.keys().map(|partition| partition.span.id()).collect(),
        ..BackupContents::new(fetched?)
    };
    let snapshots: Vec<_> = partitions.into_values().filter_map(|partition| partition.snapshot).collect();
    let summary = BackupSummary { tickets: ticket_count, ..BackupSummary::of(header, &contents, &snapshots) };
    writer.section(&Section::Contents(contents)).await?;
    Ok((writer, summary))
}

/// Replaces each partition that has been split by its parts.
async fn survey(client: &Client, partitions: Vec<PartitionRef>) -> Result<Vec<PartitionRef>, BackupError> {
    let exists = move |part| async move { client.internal().read_at(part, Query::Sizes).await.map(|_| part) };
    let parts = move |partition: PartitionRef| async move {
        partition.in_parts(exists).await.map_err(failed_at(partition))
    };
    let mut parts = try_join_all(MAX_BATCH, partitions.into_iter().map(parts)).await?;
    if planted(Mutation::BackupIgnoresSplit) {
        for halves in &mut parts {
            halves.truncate(1);
        }
    }
    Ok(parts.concat())
}

/// How many partitions a batch should have, if each brings this many bytes.
pub(super) fn batch_size(bytes: u64) -> usize {
    usize::try_from(BATCH_BYTES / bytes.max(1)).unwrap_or(MAX_BATCH).clamp(1, MAX_BATCH)
}

fn failed_at(partition: PartitionRef) -> impl Fn(Error) -> BackupError + Copy {
    move |error| BackupError::Partition { partition: partition.span.number(), error }
}

/// The partitions of a swarm on their way into a file.
struct BackupFetch<'a, W, P> {
    writer: Writer<'a, W>,
    logs: Logs,
    partitions: VecMap<PartitionRef, Partition>,
    logs_due: Timestamp,
    /// How many logs the next batch reads.
    log_batch: usize,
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
    async fn all(&mut self) -> Result<BackupMethod, BackupError> {
        self.report();
        loop {
            let mut most = 1;
            while let batch @ [_, ..] = &self.next_batch(most)[..] {
                most = batch_size(self.copy(batch).await?);
            }
            if let Some((method, cut)) = self.cut().await? {
                for (partition, index) in self.partition_refs().into_iter().zip(cut) {
                    self.writer.section(&Section::Cut(partition.span.id(), index)).await?;
                }
                return Ok(method);
            }
        }
    }

    fn partition_refs(&self) -> Vec<PartitionRef> {
        self.partitions.keys().copied().collect()
    }

    /// Replaces the partitions that were split by their parts.
    async fn follow_splits(&mut self) -> Result<(), BackupError> {
        let partitions = self.partition_refs();
        let parts = survey(&self.logs.client, partitions.clone()).await?;
        if parts == partitions {
            return Err(Error::Split.into());
        }
        let mut before = std::mem::take(&mut self.partitions);
        self.partitions = parts
            .into_iter()
            .map(|partition| (partition, before.remove(&partition).unwrap_or_default()))
            .collect();
        for partition in before.into_keys() {
            self.writer.begin_again(partition.span.id()).await?;
        }
        Ok(())
    }

    /// At most so many of the partitions that the file lacks.
    fn next_batch(&self, most: usize) -> Vec<PartitionRef> {
        let lacks = |state: &Partition| state.snapshot.is_none() || state.log.is_none();
        let mut lacking = self.partitions.iter().filter(|(_, state)| lacks(state)).peekable();
        // A second try has the link and the node to itself.
        let is_alone = lacking.peek().is_some_and(|(_, state)| state.tries > 0);
        let batch = lacking.filter(|(_, state)| is_alone || state.tries == 0);
        batch.take(if is_alone { 1 } else { most }).map(|(partition, _)| *partition).collect()
    }

    /// One try to add the snapshots of these partitions to the file. Returns the bytes of the largest.
    async fn copy(&mut self, partitions: &[PartitionRef]) -> Result<u64, BackupError> {
        let logs = &self.logs;
        let is_alone = partitions.len() == 1;
        let prepare = move |partition| async move {
            // Before the export, so that no command is missed.
            let log = logs.read(partition, None, true).await?;
            advance_time(&logs.client, partition).await.map_err(failed_at(partition))?;
            Ok::<_, BackupError>((partition, log))
        };
        for (partition, log) in try_join_all(MAX_BATCH, partitions.iter().copied().map(prepare)).await? {
            let tries = self.partitions[&partition].tries;
            if tries == MAX_TRIES {
                return Err(failed_at(partition)(Error::TimedOut));
            }
            if tries > 0 {
                self.writer.begin_again(partition.span.id()).await?;
            }
            self.partitions.insert(partition, Partition { snapshot: None, log, tries: tries + 1 });
        }
        let ahead = if is_alone { 0 } else { MAX_PIECE_BYTES as u64 };
        let begin = move |partition| async move { (partition, export(&logs.client, partition, ahead).await) };
        let mut largest = 0;
        for (partition, begun) in join_all(CONCURRENT_EXPORTS, partitions.iter().copied().map(begin)).await {
            match begun {
                Ok(Some(download)) => largest = largest.max(self.write_snapshot(partition, download).await?),
                Err(error) if is_alone => return Err(failed_at(partition)(error)),
                // The batch may have been too much for the link or the node.
                Ok(None) | Err(_) => largest = BATCH_BYTES,
            }
        }
        Ok(largest)
    }

    /// Writes an export to the file as it arrives. Returns its bytes.
    async fn write_snapshot(
        &mut self,
        partition: PartitionRef,
        mut download: Download,
    ) -> Result<u64, BackupError> {
        while let Some(piece) = download.next(&self.logs.client).await.map_err(failed_at(partition))? {
            self.writer.piece(partition.span.id(), piece).await?;
            self.report();
            self.keep_up().await?;
        }
        // Only a snapshot that arrived whole ends with its checksum.
        if let Ok(snapshot) = download.verifying.finish() {
            self.partitions.entry(partition).or_default().snapshot = Some(snapshot);
            self.report();
        }
        Ok(download.offset)
    }

    fn report(&mut self) {
        let mut done = BackupProgress { bytes: self.writer.bytes(), ..BackupProgress::default() };
        for Partition { snapshot, .. } in self.partitions.values() {
            done.of += 1;
            done.partitions += u32::from(snapshot.is_some());
            done.keys += snapshot.as_ref().map_or(0, |snapshot| snapshot.keys);
        }
        (self.progress)(done);
    }

    /// Reads on in the logs if that is due, so that the leaders need not keep much.
    async fn keep_up(&mut self) -> Result<(), BackupError> {
        let began = self.logs.client.internal().now();
        if began >= self.logs_due {
            let has_more = self.read_logs(|_| true, None).await?;
            let now = self.logs.client.internal().now();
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
        for (partition, Partition { log, .. }) in &self.partitions {
            if let Some(log) = log.as_ref().filter(|log| wanted(log)) {
                reads.push((*partition, log.last));
            }
        }
        let logs = &self.logs;
        let read = move |(partition, after): (PartitionRef, u64)| async move {
            (partition, logs.read(partition, Some(after), true).await)
        };
        let mut has_more = false;
        // In batches: the deadline of a request must not run out while the file is slow.
        while !reads.is_empty() {
            let pages = join_all(MAX_BATCH, reads.drain(..self.log_batch.min(reads.len())).map(read));
            self.log_batch = MAX_BATCH;
            for (partition, page) in pages.await {
                let id = partition.span.id();
                let log = &mut self.partitions.entry(partition).or_default().log;
                // A split counts as a gap, so that it doesn't interrupt the copy of another partition.
                let page = page.or_else(|error| match error {
                    BackupError::Partition { error: Error::Split, .. } => Ok(None),
                    error => Err(error),
                });
                let generation = log.as_ref().map(|log| log.generation);
                *log = page?.filter(|page| Some(page.generation) == generation);
                let Some(log) = log.as_mut().filter(|log| !log.commands.is_empty()) else { continue };
                has_more |= log.more;
                self.log_batch = batch_size(log.commands.len() as u64).clamp(MIN_LOG_BATCH, self.log_batch);
                let commands = std::mem::take(&mut log.commands);
                if let Some(cutter) = &mut cutter {
                    cutter.note(id, &commands).map_err(|_| unexpected())?;
                }
                self.writer.section(&Section::Log(id, commands)).await?;
            }
        }
        Ok(has_more)
    }

    /// Reads each log to its end. Returns where they end; `None`: one has a gap.
    async fn round(&mut self, mut cutter: Option<&mut Cutter>) -> Result<Option<LogEnds>, BackupError> {
        let mut has_more = self.read_logs(|_| true, cutter.as_deref_mut()).await?;
        while has_more {
            has_more = self.read_logs(|log| log.more, cutter.as_deref_mut()).await?;
        }
        self.report();
        Ok(self
            .partitions
            .iter()
            .map(|(partition, it)| Some((partition.span.id(), it.log.as_ref()?.last)))
            .collect())
    }

    /// Where the logs end, along the ring. `None`: a partition must be copied again first.
    async fn cut(&mut self) -> Result<Option<(BackupMethod, Vec<u64>)>, BackupError> {
        let partitions = self.partition_refs();
        let client = self.logs.client.clone();
        let mut fastest = Duration::MAX;
        for tries in 0..MAX_MOMENTS {
            let needed = u32::try_from(fastest.as_millis() * 3 / 2).ok().filter(|_| tries >= SHORT_MOMENTS);
            let began = client.internal().now();
            let moment = client.common_moment(&partitions, needed.unwrap_or(0).max(KEY_LEASE_MS)).await;
            fastest = fastest.min(client.internal().now().since(began));
            if self.round(None).await?.is_none() {
                return Ok(None);
            }
            match moment {
                // The logs were read before and after that moment without a gap, so these indexes are in the file.
                Ok(Some(marks)) => {
                    return Ok(Some((BackupMethod::Moment, marks.iter().map(|mark| mark.applied).collect())));
                }
                Ok(None) => tokio::time::sleep(MOMENT_PAUSE).await,
                Err(error) => return Err(error.into()),
            }
        }
        let mut cutter = Cutter::default();
        for _ in 0..MAX_ROUNDS {
            let Some(ends) = self.round(Some(&mut cutter)).await? else { return Ok(None) };
            if let Some(cut) = cutter.end_round(ends) {
                return Ok(Some((
                    BackupMethod::Causes,
                    partitions.iter().map(|partition| cut[&partition.span.id()]).collect(),
                )));
            }
        }
        Err(Error::TimedOut.into())
    }
}

/// The logs of a swarm, as one backup reads them.
struct Logs {
    client: Client,
    reader: u64,
}

impl Logs {
    async fn read(
        &self,
        partition: PartitionRef,
        after: Option<u64>,
        keep: bool,
    ) -> Result<Option<LogPage>, BackupError> {
        let query = Query::Log { reader: self.reader, after, keep };
        match self.client.internal().read_at(partition, query).await.map_err(failed_at(partition))? {
            QueryResult::Log(page) => Ok(page),
            _ => Err(unexpected().into()),
        }
    }

    /// Lets the leaders forget this reader.
    async fn release(&self, partitions: Vec<PartitionRef>) {
        let logs = Self { client: self.client.with_deadline(RELEASE_TIMEOUT), ..*self };
        let releases = partitions.into_iter().map(|partition| logs.read(partition, None, false));
        drop(try_join_all(MAX_BATCH, releases).await);
    }
}

/// An export that is being fetched.
pub(super) struct Download {
    node: NodeId,
    export: u64,
    pub(super) offset: u64,
    /// Pieces that are fetched, and not taken yet.
    pieces: VecDeque<Vec<u8>>,
    pub(super) has_ended: bool,
    pub(super) verifying: Verifying,
}

impl Download {
    pub(super) fn new(node: NodeId, export: u64) -> Self {
        Self {
            node,
            export,
            offset: 0,
            pieces: VecDeque::new(),
            has_ended: false,
            verifying: Verifying::default(),
        }
    }

    /// The next piece. `None`: the export has ended, is gone, or is not valid.
    pub(super) async fn next(&mut self, client: &Client) -> Result<Option<Vec<u8>>, Error> {
        if self.pieces.is_empty() {
            self.fetch_to(self.offset + 1, client).await?;
        }
        Ok(self.pieces.pop_front())
    }

    /// Fetches pieces up to this offset, or to the end.
    pub(super) async fn fetch_to(&mut self, offset: u64, client: &Client) -> Result<(), Error> {
        while !self.has_ended && self.offset < offset {
            let piece = piece(client, self.node, self.export, self.offset).await?.unwrap_or_default();
            self.offset += piece.len() as u64;
            self.has_ended = piece.is_empty() || self.verifying.push(&piece).is_err();
            self.pieces.extend((!self.has_ended).then_some(piece));
        }
        Ok(())
    }
}

/// Advances the partition's time, which stands still without writes: an export counts the remaining times to live by it.
///
/// A partition on full disks is saved as of its last write.
async fn advance_time(client: &Client, partition: PartitionRef) -> Result<(), Error> {
    let operation = Operation::RaiseVersions { above: Version(0) };
    match Call::new(client, Action::WritePartition { partition, operation }).run().await {
        Ok(_) | Err(Error::StorageFull) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Creates an export, and fetches `ahead` bytes of it. `None`: other exports use the node's capacity.
async fn export(client: &Client, partition: PartitionRef, ahead: u64) -> Result<Option<Download>, Error> {
    match Call::new(client, Action::Export { partition }).run().await {
        Ok(CallOutcome::Exported { node, export }) => {
            let mut download = Download::new(node, export);
            download.fetch_to(ahead, client).await?;
            Ok(Some(download))
        }
        Ok(_) => Err(unexpected()),
        Err(Error::Overloaded) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The next bytes of an export; `None` if it is gone.
async fn piece(client: &Client, node: NodeId, export: u64, offset: u64) -> Result<Option<Vec<u8>>, Error> {
    let router = &client.shared.router;
    let deadline = client.internal().now() + client.internal().deadline();
    let mut last = Error::Unreachable;
    loop {
        let remaining = deadline.since(client.internal().now());
        if remaining.is_zero() {
            return Err(last);
        }
        if let Some(to) = router.route_to(node) {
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
