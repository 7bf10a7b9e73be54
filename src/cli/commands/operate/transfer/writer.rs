//! Writes the keys of an import: many of one partition in one entry of its log, and those of one name in their order.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};

use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;

use super::queue::{ImportQueue, SourceItem};
use super::record::ImportWrite;
use crate::connect::Client;
use crate::machine::signals::interruptible;
use crate::output::exit::{Code, Failure};
use crate::output::render::{note, printable};
use roundtable_client::client::{Error, PartitionRef, unexpected};
use roundtable_core::future::{ALL_AT_ONCE, join_all};
use roundtable_core::state_machine::logged::{Change, Condition};
use roundtable_core::state_machine::{
    Abort, Key, MAX_IMPORTED, MAX_IMPORTED_BYTES, Operation, Part, Reply, Transacted,
};

/// Partitions that are written to at the same time.
const CONCURRENT_PARTITIONS: usize = 16;
/// Keys of one partition that are written at the same time, if each needs an entry of its own.
const CONCURRENT_KEYS: usize = 32;
/// A longer key is cut short in messages.
const MAX_NAMED_BYTES: usize = 200;

/// What an import has done.
#[derive(Debug, Default)]
pub(super) struct ImportTally {
    pub(super) written: u64,
    pub(super) kept: u64,
    pub(super) left_out: u64,
    /// Why the source lacks further keys, if it does.
    pub(super) lacking: Option<String>,
    /// Collections that were begun, and may lack elements because of the failure.
    pub(super) incomplete: Vec<Key>,
    pub(super) failure: Option<Failure>,
}

/// An import on its way into the swarm.
pub(super) struct ImportWriter<'a> {
    client: &'a Client,
    if_absent: bool,
    bar: ProgressBar,
    tally: RefCell<ImportTally>,
    /// Collections that existed: the writes that continue them are dropped. With each, whether the user was told.
    kept: RefCell<BTreeMap<Key, bool>>,
}

impl<'a> ImportWriter<'a> {
    pub(super) fn new(client: &'a Client, if_absent: bool, bar: ProgressBar) -> Self {
        Self { client, if_absent, bar, tally: RefCell::default(), kept: RefCell::default() }
    }

    /// After a failure or a signal, it begins no further write, and waits for those under way.
    pub(super) async fn write_all(self, mut queue: ImportQueue) -> ImportTally {
        let interrupted = |it: Failure| self.fail(Failure::new(Code::Interrupted, it.message));
        // The collection that the source may be in the middle of.
        let mut open = None;
        while !self.has_failed() {
            let Ok((found, end)) = interruptible(queue.take()).await.map_err(interrupted) else { break };
            let writes: Vec<_> = found.into_iter().filter_map(|found| self.report(found)).collect();
            if let Some(last) = writes.last() {
                open = last.is_open.then(|| last.key.clone());
            }
            let mut round = std::pin::pin!(self.write_round(writes));
            if interruptible(&mut round).await.map_err(interrupted).is_err() {
                round.await;
            }
            match end {
                Some(Ok(())) => return self.tally.take(),
                Some(Err(why)) => self.fail(Failure::other(why)),
                None => {}
            }
        }
        open.inspect(|key| self.note_incomplete(key));
        self.tally.take()
    }

    /// Returns a write, or prints any other item as a note.
    fn report(&self, found: SourceItem) -> Option<ImportWrite> {
        match found {
            SourceItem::Write(write) => return Some(write),
            SourceItem::Lacking(why) => self.tally.borrow_mut().lacking = Some(why),
            SourceItem::Note(text) => self.bar.suspend(|| note(&text)),
            SourceItem::LeftOut(key, why) => {
                self.tally.borrow_mut().left_out += 1;
                self.bar.suspend(|| note(&format!("left out {}: {why}", named(&key))));
            }
        }
        None
    }

    async fn write_round(&self, writes: Vec<ImportWrite>) {
        let view = match self.client.known_view().await {
            Ok(view) => view,
            Err(error) => return self.fail(error.into()),
        };
        let mut partitions = BTreeMap::<_, Vec<_>>::new();
        for write in writes {
            partitions.entry(view.partition_of(&write.key.name)).or_default().push(write);
        }
        let write =
            |(partition, writes): (_, Vec<_>)| async move { self.write_partition(partition, &writes).await };
        stream::iter(partitions).for_each_concurrent(CONCURRENT_PARTITIONS, write).await;
    }

    async fn write_partition(&self, partition: PartitionRef, mut rest: &[ImportWrite]) {
        while let Some(next) = rest.first() {
            if self.has_failed() {
                if !next.is_first() {
                    self.note_incomplete(&next.key);
                }
                return;
            }
            let (batch, later) = rest.split_at(batch_length(rest));
            if next.is_first() || !self.was_kept(&next.key) {
                self.write_batch(partition, batch).await;
            }
            rest = later;
        }
    }

    async fn write_batch(&self, partition: PartitionRef, batch: &[ImportWrite]) {
        if batch.len() > 1 {
            match self.client.for_bulk().write_within(partition, self.operation(batch)).await {
                Ok(Reply::Transaction(Transacted::Committed { .. })) => {
                    self.bar.inc(batch.len() as u64);
                    self.tally.borrow_mut().written += batch.len() as u64;
                    return;
                }
                // Nothing was written, perhaps because of a single key.
                Ok(_) | Err(Error::Split | Error::Locked | Error::Denied(_) | Error::Refused(_)) => {}
                Err(error) => return self.fail(error.into()),
            }
        }
        for writes in batch.chunks(CONCURRENT_KEYS).take_while(|_| !self.has_failed()) {
            let client = self.client.for_bulk();
            let each = writes.chunks(1).map(|write| client.write(self.operation(write)));
            for (write, reply) in writes.iter().zip(join_all(ALL_AT_ONCE, each).await) {
                if let Err(Failure { code, message, .. }) = self.count(write, reply) {
                    self.fail(Failure::new(code, format!("{}: {message}", named(&write.key))));
                    if !write.is_first() {
                        self.note_incomplete(&write.key);
                    }
                }
            }
        }
    }

    fn operation(&self, writes: &[ImportWrite]) -> Operation {
        let mut part = Part::default();
        for write in writes {
            let condition = if write.is_first() {
                (self.if_absent || write.if_absent).then_some(Condition::Absent)
            } else {
                Some(Condition::Exists)
            };
            part.conditions.extend(condition.map(|condition| (write.key.clone(), condition)));
            part.changes.push((write.key.clone(), write.change.clone()));
        }
        part.changes.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        Operation::Transact { part }
    }

    /// Counts a write that had an entry of its own.
    fn count(&self, write: &ImportWrite, reply: Result<Reply, Error>) -> Result<(), Failure> {
        let Reply::Transaction(reply) = reply? else { return Err(unexpected().into()) };
        let mut tally = self.tally.borrow_mut();
        self.bar.inc(write.is_first().into());
        match reply {
            _ if matches!(write.change, Change::Delete { .. }) => {
                tally.written = tally.written.saturating_sub(1);
            }
            Transacted::Committed { .. } => tally.written += u64::from(write.is_first()),
            Transacted::Aborted(Abort::Condition { .. }) if write.is_first() => {
                tally.kept += 1;
                self.kept.borrow_mut().extend(write.is_open.then(|| (write.key.clone(), false)));
            }
            Transacted::Aborted(Abort::Condition { .. }) if write.expires => {}
            Transacted::Aborted(Abort::Condition { .. }) => {
                return Err(Failure::new(Code::Conflict, "the input continues this key, which is absent"));
            }
            _ => return Err(Failure::other("the input continues this key with elements that don't fit it")),
        }
        Ok(())
    }

    fn was_kept(&self, key: &Key) -> bool {
        let was_told = self.kept.borrow_mut().get_mut(key).map(|was_told| std::mem::replace(was_told, true));
        if was_told == Some(false) {
            let advice = "if an import ended within it, delete it and import again";
            self.bar.suspend(|| note(&format!("kept the large {}: {advice}", named(key))));
        }
        was_told.is_some()
    }

    fn note_incomplete(&self, key: &Key) {
        let incomplete = &mut self.tally.borrow_mut().incomplete;
        if !incomplete.contains(key) && !self.kept.borrow().contains_key(key) {
            incomplete.push(key.clone());
        }
    }

    fn has_failed(&self) -> bool {
        self.tally.borrow().failure.is_some()
    }

    fn fail(&self, failure: Failure) {
        // A write that may have happened matters more than one that has not.
        if !self.has_failed() || failure.code == Code::Unknown {
            self.tally.borrow_mut().failure = Some(failure);
        }
    }
}

/// How many of these writes share an entry: those that create different keys, as many as in a part of a restore.
fn batch_length(writes: &[ImportWrite]) -> usize {
    let (mut keys, mut bytes) = (HashSet::new(), 0);
    let fitting = writes.iter().take(MAX_IMPORTED).take_while(|write| {
        bytes += write.bytes();
        write.is_first() && bytes <= MAX_IMPORTED_BYTES && keys.insert(&write.key)
    });
    fitting.count().max(1)
}

/// A key in a sentence.
pub(super) fn named(key: &Key) -> String {
    let (shown, rest) = key.name.split_at(key.name.len().min(MAX_NAMED_BYTES));
    let name = format!("`{}{}`", printable(shown), if rest.is_empty() { "" } else { "..." });
    if key.is_plain() { name } else { format!("{name} of database {}", key.database) }
}
