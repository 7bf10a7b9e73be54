//! Gives the keys of an import to the client's batches, and counts what becomes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use indicatif::ProgressBar;

use super::queue::{ImportQueue, SourceItem};
use super::record::ImportWrite;
use crate::connect::Client;
use crate::local::signals::{self, interruptible};
use crate::output::exit::{Code, Failure};
use crate::output::render::{note, printable};
use roundtable_client::Error;
use roundtable_client::internal::{Batches, BulkJob, WriteOutcome, keep_failure, shortened};
use roundtable_core::sync::lock;
use roundtable_state_machine::{Abort, Key};

/// What an import has done.
#[derive(Debug, Default)]
pub(super) struct ImportTally {
    pub(super) written: u64,
    pub(super) kept: u64,
    pub(super) left_out: u64,
    pub(super) expired: u64,
    /// What else the import lacks.
    pub(super) lacking: BTreeSet<String>,
    /// Collections that were begun, and may lack elements because of the failure.
    pub(super) incomplete: Vec<Key>,
    pub(super) failure: Option<Failure>,
}

/// An import on its way into the swarm.
pub(super) struct ImportWriter {
    batches: Batches,
    if_absent: bool,
    bar: ProgressBar,
    tally: Mutex<ImportTally>,
    /// Collections that existed: the writes that continue them are dropped. With each, whether the user was told.
    kept: Mutex<BTreeMap<Key, bool>>,
}

impl ImportWriter {
    pub(super) fn new(client: &Client, if_absent: bool, bar: ProgressBar) -> Self {
        Self {
            batches: Batches::new(client),
            if_absent,
            bar,
            tally: Mutex::default(),
            kept: Mutex::default(),
        }
    }

    /// After a failure or a signal, it begins no further write, and waits for those under way.
    pub(super) async fn write_all(self, mut queue: ImportQueue) -> ImportTally {
        let interrupted = |it: Failure| self.stop(Failure::new(Code::Interrupted, it.message));
        // The collection that the source may be in the middle of.
        let mut open = None;
        while !self.has_failed() {
            let Ok((found, end)) = interruptible(queue.take()).await.map_err(interrupted) else { break };
            let writes: Vec<_> = found.into_iter().filter_map(|found| self.report(found)).collect();
            if let Some(last) = writes.last() {
                open = last.is_open.then(|| last.key.clone());
            }
            let mut round = std::pin::pin!(self.batches.write_round(&self, &writes));
            if interruptible(&mut round).await.map_err(interrupted).is_err() {
                round.await;
            }
            match end {
                Some(Ok(())) => {
                    // On Windows, the Ctrl-C that has cut the input short may arrive only now.
                    signals::check().unwrap_or_else(interrupted);
                    return std::mem::take(&mut lock(&self.tally));
                }
                Some(Err(why)) => self.stop(Failure::other(why)),
                None => {}
            }
        }
        open.inspect(|key| self.note_incomplete(key));
        std::mem::take(&mut lock(&self.tally))
    }

    /// Returns a write, or prints any other item as a note.
    fn report(&self, found: SourceItem) -> Option<ImportWrite> {
        match found {
            SourceItem::Write(write) => {
                return Some(ImportWrite { if_absent: self.if_absent, ..write });
            }
            SourceItem::Expired => lock(&self.tally).expired += 1,
            SourceItem::Lacking(why) => drop(lock(&self.tally).lacking.insert(why)),
            SourceItem::Note(text) => self.bar.suspend(|| note(&text)),
            SourceItem::LeftOut(key, why) => {
                lock(&self.tally).left_out += 1;
                self.bar.suspend(|| note(&format!("left out {}: {why}", named(&key))));
            }
        }
        None
    }

    /// Counts a write that the swarm has answered: it was applied, unless there is a reason to abort.
    fn count(&self, write: &ImportWrite, abort: Option<Abort>) -> Result<(), Failure> {
        let mut tally = lock(&self.tally);
        self.bar.inc(write.is_first().into());
        match abort {
            None => tally.written += u64::from(write.is_first()),
            Some(Abort::Condition { .. }) if write.is_first() => {
                tally.kept += 1;
                lock(&self.kept).extend(write.is_open.then(|| (write.key.clone(), false)));
            }
            Some(Abort::Condition { .. }) if write.expires => {}
            Some(Abort::Condition { .. }) => {
                return Err(Failure::new(Code::Conflict, "the input continues this key, which is absent"));
            }
            Some(_) => {
                return Err(Failure::other("the input continues this key with elements that don't fit it"));
            }
        }
        Ok(())
    }

    fn note_incomplete(&self, key: &Key) {
        let incomplete = &mut lock(&self.tally).incomplete;
        if !incomplete.contains(key) && !lock(&self.kept).contains_key(key) {
            incomplete.push(key.clone());
        }
    }

    fn stop(&self, failure: Failure) {
        let may_be_applied = failure.code == Code::Unknown;
        keep_failure(&mut lock(&self.tally).failure, failure, may_be_applied);
    }
}

impl BulkJob for ImportWriter {
    type Write = ImportWrite;

    fn has_failed(&self) -> bool {
        lock(&self.tally).failure.is_some()
    }

    fn drops(&self, ImportWrite { key, .. }: &ImportWrite) -> bool {
        let was_told = lock(&self.kept).get_mut(key).map(|was_told| std::mem::replace(was_told, true));
        if was_told == Some(false) {
            let advice = "if an import ended within it, delete it and import again";
            self.bar.suspend(|| note(&format!("kept the large {}: {advice}", named(key))));
        }
        was_told.is_some()
    }

    fn record(&self, write: &ImportWrite, outcome: WriteOutcome) {
        let is_unsent = outcome == WriteOutcome::Unsent;
        let counted = match outcome {
            WriteOutcome::Applied | WriteOutcome::WasAbsent => self.count(write, None),
            WriteOutcome::Aborted(abort) => self.count(write, Some(abort)),
            WriteOutcome::Failed(error) => Err(error.into()),
            WriteOutcome::Unsent => Ok(()),
        };
        if !write.is_first() && (is_unsent || counted.is_err()) {
            self.note_incomplete(&write.key);
        }
        if let Err(Failure { code, message, .. }) = counted {
            self.stop(Failure::new(code, format!("{}: {message}", named(&write.key))));
        }
    }

    fn fail(&self, error: Error) {
        self.stop(error.into());
    }
}

/// A key in a sentence.
pub(super) fn named(key: &Key) -> String {
    let name = format!("`{}`", printable(&shortened(&key.name)));
    if key.is_plain() { name } else { format!("{name} of database {}", key.database) }
}
