//! Restores a backup into a swarm.
//!
//! **Order.** First verify the whole file. Then check that the swarm is empty, so that one that is not is refused
//! before anything changes. Then send every partition part 0, which it accepts only if it is empty (it may have been
//! written to since the check). Then send the other parts, in order for
//! each partition. `state_machine::import` explains how a partition knows which parts it already has.
//!
//! **Parts are always cut the same way**: from the file's partitions in their order, and the end of each ends a part.
//! They depend only on the file and the number of partitions of the swarm.
//!
//! **Part 0 begins a generation**: see `state_machine::generation`. It has the highest number and the longest lease of all
//! partitions in the backup, because keys and locks may be in other partitions now. A leader refuses a number far beyond
//! what any wall clock explains, so no client can use up the range.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::io::{AsyncRead, AsyncSeek};

use super::file::{BackupMethod, FileError};
use super::original::{Original, RestoreMode};
use super::reader::BackupReader;
use super::time_off::{BackupAge, TimeOff};
use crate::handle::{Client, Error, Outcome};
use crate::routing::call::{Action, Call, unexpected};
use crate::routing::map::{Map, PartitionRef};
use roundtable_core::access::SavedTickets;
use roundtable_core::id::{FencingToken, PartitionId, SwarmId, Version};
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::try_join_all;
use roundtable_state_machine::{
    ImportState, Imported, MAX_IMPORTED, MAX_IMPORTED_BYTES, MAX_VERSION_FLOOR, Operation, Query,
    QueryResult, Reply,
};

/// A partition is not split for some seconds after a part of a restore, so each gets one this often.
const REMIND_AFTER: Duration = Duration::from_secs(3);
/// How far above the versions in a backup a fencing token may be, and still be restored. A partition with 100,000 writes
/// per second needs four months to issue as many.
pub const RESTORE_LEAP: u64 = 1 << 40;

/// Partitions written to in parallel.
const CONCURRENT_PARTITIONS: usize = 16;
/// Bytes of keys and values to read ahead, so that several partitions can be written to in parallel.
const AHEAD_BYTES: usize = 16 * 1024 * 1024;

/// The progress of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RestoreProgress {
    /// Verified bytes of the file; nothing changes until all are.
    pub verified: u64,
    /// Restored keys, including those of an earlier, interrupted restore.
    pub keys: u64,
    /// Keys in the backup; 0 until the file is verified.
    pub of: u64,
}

/// The result of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreSummary {
    /// The swarm that was backed up.
    pub swarm: SwarmId,
    /// Its name.
    pub name: String,
    /// Keys in the backup.
    pub keys: u64,
    /// Keys that an earlier, interrupted restore had restored.
    pub before: u64,
    /// Keys that were not restored, because another client had written them meanwhile.
    pub kept: u64,
    /// Keys that were not restored, because their time to live has ended since the backup. `None`: the backup is too old
    /// to have a date, so times to live count from the restore.
    pub expired: Option<u64>,
    /// Every new version and token is higher than this.
    pub above: Version,
    /// Datasets that were restored, without scripts.
    pub datasets: u64,
    /// Scripts of Redis clients in the backup.
    pub scripts: u64,
    /// Datasets that were not restored, because their names exist: an earlier restore or another client wrote them.
    pub datasets_kept: u64,
    /// Whether the backup was made without a quorum: it may lack writes, and hold half of a transaction.
    pub stale: bool,
    /// The partitions of which such a backup has found no copy.
    pub missing: Vec<PartitionId>,
    /// Valid tickets in the backup. Only [`Client::restore_tickets`] makes them valid here.
    pub tickets: u64,
    pub(crate) saved_tickets: Option<SavedTickets>,
}

/// Why a restore failed, and what the swarm holds.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The file is not a backup, or damaged. Nothing was restored.
    #[error("{0}")]
    File(#[from] FileError),
    /// The swarm is not empty. Nothing was restored.
    #[error("the swarm already holds keys or locks")]
    NotEmpty,
    /// The versions in the backup are too high to continue above them. Nothing was restored.
    #[error("the versions in the backup are too high to continue above them")]
    Exhausted,
    /// A request to the swarm failed. Nothing was restored.
    #[error(transparent)]
    Store(#[from] Error),
    /// The swarm holds a part of the backup. Restore the same file again to continue.
    #[error("interrupted after key {keys} of {of}: {error}")]
    Interrupted {
        /// Keys that are known to be restored.
        keys: u64,
        /// Keys in the backup.
        of: u64,
        /// The cause. Ignore what it says about the contents of the swarm.
        #[source]
        error: Box<RestoreError>,
    },
    /// The swarm has the name and the secret of the swarm that made the backup. Nothing was restored.
    #[error(
        "this swarm has the name and the secret of the swarm that made the backup, so clients could take one for the other"
    )]
    SameNameAndSecret,
    /// The swarm that made the backup responds with a quorum, so a copy must not take over. Nothing was restored.
    #[error("the swarm that made the backup still responds, and has a quorum")]
    OriginalServes,
    /// A dataset could not be written. Only as the cause of [`RestoreError::Interrupted`].
    #[error("the dataset `{}` could not be written: {reason}", name.escape_ascii())]
    Dataset {
        /// Its name.
        name: Vec<u8>,
        /// The cause.
        reason: String,
    },
}

impl RestoreError {
    /// Whether the swarm may hold a part of the backup.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Interrupted { .. } | Self::Dataset { .. } => Outcome::MayBeApplied,
            Self::File(_)
            | Self::NotEmpty
            | Self::Exhausted
            | Self::SameNameAndSecret
            | Self::OriginalServes
            | Self::Store(_) => Outcome::NotApplied,
        }
    }

    /// Whether to rewind the file and restore it again after a pause: the cause may pass. That is safe after any outcome.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Store(error) => error.may_pass(),
            Self::Interrupted { error, .. } => error.is_retryable(),
            Self::Dataset { .. } => true,
            Self::File(_)
            | Self::NotEmpty
            | Self::Exhausted
            | Self::SameNameAndSecret
            | Self::OriginalServes => false,
        }
    }
}

/// What the verified file contains.
struct Verified {
    /// Identifies the backup.
    backup: u128,
    keys: u64,
    /// The highest version, or token that a key is restored with.
    highest: Version,
    /// Above all that the swarm can have issued, also after the backup.
    above: Version,
    longest_lease_ms: u64,
    /// The highest token of deleted keys that the swarm no longer remembered.
    forgotten: FencingToken,
}

impl Verified {
    /// Part 0, which starts the restore of each partition, without its generation.
    fn first_part(&self) -> Vec<Imported> {
        let token = self.forgotten;
        if token > FencingToken(0) { vec![Imported::Forgotten { token }] } else { Vec::new() }
    }

    /// Whether to restore an item. A token that no lock can have issued would lock the new holders out.
    fn includes(&self, item: &Imported) -> bool {
        !matches!(item, Imported::Fence { token, .. } if token.0 > self.above.0)
    }
}

/// Verifies a backup, and restores its partitions. The summary lacks what follows them.
pub(crate) async fn restore_keys<F: AsyncRead + AsyncSeek + Unpin + Send>(
    client: &Client,
    reader: &mut BackupReader<'_, F>,
    mode: RestoreMode,
    time_off: TimeOff,
    mut progress: impl FnMut(RestoreProgress) + Send,
) -> Result<RestoreSummary, RestoreError> {
    let mut done = RestoreProgress::default();
    let verified = verify(reader, |bytes| {
        done.verified = bytes;
        progress(done);
    })
    .await?;
    done.of = verified.keys;
    let view = client.internal().map().await?;
    if view.is_growing() {
        return Err(Error::Split.into());
    }
    let target = RestoreTarget { client: client.internal().for_bulk(), backup: verified.backup };

    let partitions = &*view;
    let contents = target.all(partitions, RestoreTarget::contents).await?;
    if contents
        .iter()
        .any(|(empty, import)| !empty && import.is_none_or(|import| import.backup != verified.backup))
    {
        return Err(RestoreError::NotEmpty);
    }
    // A restore that has begun was allowed, and must be able to end.
    if contents.iter().all(|(_, import)| import.is_none_or(|import| import.backup != verified.backup)) {
        reader.original().check_swarm_of(client, &view, mode).await?;
    }
    let begun = target.all(partitions, |target, partition| target.begin(partition, &verified)).await?;
    let (begun, highest): (Vec<_>, Vec<_>) = begun.into_iter().unzip();

    let mut parts = ImportParts::new(Arc::clone(&view), &begun, time_off.since(reader.contents()));
    let mut report = |parts: &ImportParts| {
        done.keys = parts.skipped + parts.put_back + parts.expired;
        progress(done);
    };
    let restored = async {
        while let Some(state) = reader.next().await? {
            for item in state.imports() {
                if verified.includes(&item) {
                    parts.push(item);
                }
                if parts.bytes >= AHEAD_BYTES {
                    target.send(&mut parts).await?;
                    report(&parts);
                }
            }
            parts.end_partition();
        }
        target.send(&mut parts).await
    };
    let holds_off_splits = async {
        loop {
            tokio::time::sleep(REMIND_AFTER).await;
            // A repeated part has no effect. If a partition fails, the restore finds that out.
            drop(
                target
                    .all(partitions, |target, partition| target.import(partition, 0, verified.first_part()))
                    .await,
            );
        }
    };
    let restored = tokio::select! {
        restored = restored => restored,
        never = holds_off_splits => never,
    };
    report(&parts);
    restored.map_err(|error| interrupted(error, done))?;
    Ok(RestoreSummary {
        swarm: reader.header().swarm,
        name: reader.header().name.clone(),
        keys: verified.keys,
        before: parts.skipped,
        kept: parts.kept.values().sum(),
        expired: reader.contents().taken_ms.map(|_| parts.expired),
        above: highest.into_iter().min().unwrap_or(verified.highest),
        datasets: 0,
        scripts: 0,
        datasets_kept: 0,
        stale: reader.contents().method == BackupMethod::Stale,
        missing: reader.contents().missing.clone(),
        tickets: reader.index.preamble.ticket_count(),
        saved_tickets: reader.index.preamble.tickets.clone(),
    })
}

/// Records that the swarm has all of a backup. Clients of the original wait for this.
pub(crate) async fn end_restore(client: &Client, original: &Original) -> Result<(), RestoreError> {
    original.pass_lineage_to(client).await?;
    let from = original.swarm;
    let first = client.internal().map().await?.partitions().next().ok_or_else(unexpected)?;
    let target = RestoreTarget { client: client.clone(), backup: 0 };
    let ending = async {
        if let (_, Some(state)) = target.clone().contents(first).await?
            && !state.continues(from)
        {
            let target = RestoreTarget { backup: state.backup, ..target };
            target.import(first, state.next, vec![Imported::End { from }]).await?;
        }
        Ok(())
    };
    match ending.await {
        // The data is whole. A swarm that has begun to grow only can't record that.
        Err(RestoreError::Store(Error::Split)) => Ok(()),
        ended => ended,
    }
}

/// An error after the first part was restored, or may have been.
fn interrupted(error: RestoreError, done: RestoreProgress) -> RestoreError {
    RestoreError::Interrupted { keys: done.keys, of: done.of, error: Box::new(error) }
}

/// Reads the whole file.
async fn verify<F: AsyncRead + AsyncSeek + Unpin + Send>(
    reader: &mut BackupReader<'_, F>,
    progress: impl FnMut(u64) + Send,
) -> Result<Verified, RestoreError> {
    let mut keys = 0;
    let mut longest_lease_ms = 0;
    let mut highest = Version(0);
    let mut forgotten = FencingToken(0);
    let mut fence = FencingToken(0);
    let backup = reader.identify(progress).await?;
    while let Some(state) = reader.next().await? {
        keys += state.len().saturating_sub(state.registered()) as u64;
        highest = highest.max(state.highest());
        forgotten = forgotten.max(state.forgotten_token());
        fence = fence.max(state.highest_fence());
        longest_lease_ms = longest_lease_ms.max(state.longest_lease_ms());
    }
    reader.rewind();
    let above = highest.0.checked_add(RESTORE_LEAP).filter(|above| *above <= MAX_VERSION_FLOOR);
    let above = Version(above.ok_or(RestoreError::Exhausted)?);
    let highest = highest.max(Version(fence.0).min(above));
    let forgotten = forgotten.min(FencingToken(above.0));
    Ok(Verified { backup, keys, highest, above, longest_lease_ms, forgotten })
}

/// Parts of a backup, by their target partition.
struct ImportParts {
    view: Arc<Map>,
    /// The next part that each partition expects.
    begun: Vec<u64>,
    /// The number of each partition's open part, or of its next one.
    numbers: Vec<u64>,
    /// The open parts, with their size in bytes.
    open: VecMap<PartitionRef, (usize, Vec<Imported>)>,
    closed: VecMap<PartitionRef, Vec<(u64, Vec<Imported>)>>,
    /// Total bytes of `closed`.
    bytes: usize,
    /// Keys of the parts that were sent.
    put_back: u64,
    /// Keys that each partition did not restore because they had been written, as last reported.
    kept: VecMap<PartitionId, u64>,
    /// Keys that an earlier restore has restored.
    skipped: u64,
    age: BackupAge,
    expired: u64,
}

impl ImportParts {
    fn new(view: Arc<Map>, begun: &[ImportState], age: BackupAge) -> Self {
        let kept = (0..).map(PartitionId).zip(begun.iter().map(|state| state.kept)).collect();
        Self {
            begun: begun.iter().map(|state| state.next).collect(),
            // Part 0 is the empty part that begins the import.
            numbers: vec![1; view.partitions as usize],
            view,
            open: VecMap::new(),
            closed: VecMap::new(),
            bytes: 0,
            put_back: 0,
            kept,
            skipped: 0,
            age,
            expired: 0,
        }
    }

    fn push(&mut self, item: Imported) {
        let Some(partition) = item.key().map(|key| self.view.partition_of(key)) else { return };
        let bytes = item.bytes();
        let (open_bytes, open) = self.open.entry(partition).or_default();
        let is_full = open.len() >= MAX_IMPORTED || *open_bytes + bytes > MAX_IMPORTED_BYTES;
        if is_full && !open.is_empty() {
            let items = std::mem::take(open);
            self.close(partition, items);
        }
        let (open_bytes, open) = self.open.entry(partition).or_default();
        *open_bytes = if open.is_empty() { bytes } else { *open_bytes + bytes };
        open.push(item);
    }

    /// Closes all parts.
    fn end_partition(&mut self) {
        for (partition, (_, items)) in std::mem::take(&mut self.open) {
            self.close(partition, items);
        }
    }

    /// Leaves out expired keys only now, so that every attempt cuts the same parts.
    fn close(&mut self, partition: PartitionRef, mut items: Vec<Imported>) {
        let at = partition.span.number().0 as usize;
        let number = self.numbers[at];
        self.numbers[at] += 1;
        if number < self.begun[at] {
            self.skipped += keys(&items);
        } else {
            items.retain_mut(|item| {
                let is_alive = self.age.count_against(item);
                self.expired += u64::from(!is_alive);
                // This item also frees the pieces that were sent before it.
                is_alive || matches!(item, Imported::Large { .. })
            });
            self.bytes += size_of_val(items.as_slice()) + items.iter().map(Imported::bytes).sum::<usize>();
            self.closed.entry(partition).or_default().push((number, items));
        }
    }
}

fn keys(items: &[Imported]) -> u64 {
    items.iter().filter(|item| item.has_value()).count() as u64
}

/// The swarm to restore into, and the backup.
struct RestoreTarget {
    client: Client,
    backup: u128,
}

impl Clone for RestoreTarget {
    fn clone(&self) -> Self {
        Self { client: self.client.clone(), ..*self }
    }
}

impl RestoreTarget {
    /// Sends a request to all partitions, several at a time; the results are in order.
    async fn all<T: Send, Asking>(
        &self,
        map: &Map,
        ask: impl Fn(Self, PartitionRef) -> Asking,
    ) -> Result<Vec<T>, RestoreError>
    where
        Asking: Future<Output = Result<T, RestoreError>> + Send,
    {
        try_join_all(CONCURRENT_PARTITIONS, map.partitions().map(|partition| ask(self.clone(), partition)))
            .await
    }

    async fn contents(self, partition: PartitionRef) -> Result<(bool, Option<ImportState>), RestoreError> {
        match self.client.internal().read_at(partition, Query::Contents).await? {
            QueryResult::Contents { empty, import, .. } => Ok((empty, import)),
            _ => Err(unexpected().into()),
        }
    }

    /// Sends part 0. Also returns a version below all that the partition will issue.
    async fn begin(
        self,
        partition: PartitionRef,
        backup: &Verified,
    ) -> Result<(ImportState, Version), RestoreError> {
        let generation =
            Imported::Generation { above: backup.highest, longest_lease_ms: backup.longest_lease_ms };
        let items = backup.first_part().into_iter().chain([generation]).collect();
        Ok((self.clone().import(partition, 0, items).await?, self.highest(partition).await?))
    }

    /// Returns the highest version of the partition.
    async fn highest(&self, partition: PartitionRef) -> Result<Version, RestoreError> {
        match self.write(partition, Operation::RaiseVersions { above: Version(0) }).await? {
            Reply::VersionsRaised { highest } => Ok(highest),
            _ => Err(unexpected().into()),
        }
    }

    async fn import(
        self,
        partition: PartitionRef,
        number: u64,
        items: Vec<Imported>,
    ) -> Result<ImportState, RestoreError> {
        let backup = self.backup;
        match self.write(partition, Operation::Import { backup, number, items }).await? {
            Reply::Imported { state } if state.backup == backup && state.next > number => Ok(state),
            Reply::NotEmpty => Err(RestoreError::NotEmpty),
            _ => Err(unexpected().into()),
        }
    }

    async fn write(&self, partition: PartitionRef, operation: Operation) -> Result<Reply, Error> {
        Call::new(&self.client, Action::WritePartition { partition, operation }).run().await?.reply()
    }

    /// Sends all closed parts; those of one partition one after the other.
    async fn send(&self, parts: &mut ImportParts) -> Result<(), RestoreError> {
        parts.bytes = 0;
        let queues = std::mem::take(&mut parts.closed).into_iter().map(|(partition, queue)| {
            let target = self.clone();
            let partition_number = partition.span.number();
            let send = move |(number, items): (u64, Vec<Imported>)| {
                let target = target.clone();
                async move {
                    let sent = keys(&items);
                    let state = target.import(partition, number, items).await?;
                    Ok::<_, RestoreError>((partition_number, sent, state.kept))
                }
            };
            stream::iter(queue).then(send).boxed()
        });
        let mut sent = stream::iter(queues).flatten_unordered(CONCURRENT_PARTITIONS);
        while let Some((partition_number, keys, kept)) = sent.try_next().await? {
            parts.put_back += keys;
            parts.kept.insert(partition_number, kept);
        }
        Ok(())
    }
}
