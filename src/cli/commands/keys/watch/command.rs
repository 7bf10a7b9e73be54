//! `watch -- COMMAND`: gives a command the present state after each change.
//!
//! **Guarantee.** The last run sees the last state. Changes during a run cause one more.
//!
//! **Method.** The watch keeps the one key's entry, or only the names of the keys with a prefix. Those are exported for each
//! run, so their values need no memory. An export may have a key of which the watch hasn't heard yet. If that key is
//! deleted at once, the watch may never hear of it. So another run follows such an export, also without news.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::time::Duration;

use tokio::sync::Notify;

use super::{Steps, Watched};
use crate::commands::operate::transfer::export_to;
use crate::connect::Client;
use crate::output::entry::readable;
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use crate::supervisor::{HookRun, run_hook};
use roundtable_client::client::AnyChange;
use roundtable_core::private;
use roundtable_core::state_machine::collection::AnyEntry;

/// Pause before the input of a run is written again: after a failure, or if the watch is behind it.
const RETRY: Duration = Duration::from_secs(1);

/// What the watch has told so far.
#[derive(Default)]
struct Seen {
    /// Without `--prefix`: the key, unless it is missing.
    entry: Option<AnyEntry>,
    /// With `--prefix`: the keys.
    names: BTreeSet<Vec<u8>>,
    /// Whether the first list is complete.
    is_listed: bool,
    /// Whether a run is due.
    has_changed: bool,
    /// Whether the last export had a key that was not among the names.
    is_behind: bool,
}

/// The inputs of the runs.
struct Inputs<'a> {
    watch: &'a Watched,
    client: &'a Client,
    seen: RefCell<Seen>,
    changed: Notify,
}

pub(super) async fn run(watch: &Watched, client: &Client, output: Output) -> Result<(), Failure> {
    let inputs = Inputs { watch, client, seen: RefCell::default(), changed: Notify::new() };
    let mut left = watch.most;
    let next = async || {
        left = left.checked_sub(1)?;
        Some(inputs.next().await)
    };
    run_hook(&watch.command, output, inputs.follow(), next).await
}

impl Inputs<'_> {
    async fn follow(&self) -> Result<(), Failure> {
        let mut steps = Steps::new(self.watch, self.client);
        loop {
            for change in steps.next().await? {
                self.seen.borrow_mut().apply(change.into(), self.watch.prefix);
                self.changed.notify_one();
            }
        }
    }

    /// Waits for a change, and then until the whole input is written.
    async fn next(&self) -> HookRun {
        let due = async {
            while !self.seen.borrow().is_due() {
                self.changed.notified().await;
            }
        };
        if std::mem::take(&mut self.seen.borrow_mut().is_behind) {
            drop(tokio::time::timeout(RETRY, due).await);
        } else {
            due.await;
        }
        let mut said = String::new();
        loop {
            self.seen.borrow_mut().has_changed = false;
            match self.prepare().await {
                Ok(run) => return run,
                Err(failure) if failure.message == said => {}
                Err(failure) => {
                    note(&format!("roundtable: the command waits for its input: {}", failure.text()));
                    said = failure.message;
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn prepare(&self) -> Result<HookRun, Failure> {
        let key = &self.watch.key;
        let mut file = private::unnamed_file().map_err(|error| unwritten(&error))?;
        let variables = if self.watch.prefix {
            export_to(&file, self.client, key, |name| self.seen.borrow_mut().note_exported(name)).await?;
            Vec::new()
        } else {
            vec![("ROUNDTABLE_KEY_VERSION", self.write_value(&file)?)]
        };
        file.rewind()?;
        Ok(HookRun { cause: format!("`{}`", printable(key)), variables, input: Some(file) })
    }

    /// Returns the key's version, which is empty if the key is missing.
    fn write_value(&self, mut file: &File) -> Result<String, Failure> {
        let Some(entry) = &self.seen.borrow().entry else { return Ok(String::new()) };
        file.write_all(&readable(entry)).map_err(|error| unwritten(&error))?;
        Ok(entry.version.to_string())
    }
}

fn unwritten(error: &std::io::Error) -> Failure {
    let directory = std::env::temp_dir();
    Failure::other(format!(
        "cannot write a file in {}: {error}. TMPDIR chooses another directory.",
        directory.display()
    ))
}

impl Seen {
    fn apply(&mut self, change: AnyChange, is_prefix: bool) {
        match change {
            AnyChange::Put { key, .. } if is_prefix => drop(self.names.insert(key)),
            AnyChange::Put { entry, .. } => self.entry = Some(entry),
            AnyChange::Deleted { key, .. } => {
                self.names.remove(&key);
                self.entry = None;
            }
            AnyChange::Listed => self.is_listed = true,
        }
        self.has_changed = true;
    }

    fn note_exported(&mut self, name: &[u8]) {
        self.is_behind |= !self.names.contains(name);
    }

    fn is_due(&self) -> bool {
        self.is_listed && self.has_changed
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_run_gets_a_key_of_which_the_watch_never_hears_and_another_follows() {
    let client = roundtable_client::client::testing::Net::new().client();
    let watch = Watched { key: b"a/".to_vec(), prefix: true, most: 0, reconnects: true, command: Vec::new() };
    let inputs = Inputs { watch: &watch, client: &client, seen: RefCell::default(), changed: Notify::new() };
    let next = async || {
        let run = tokio::time::timeout(10 * RETRY, inputs.next()).await.ok()?;
        Some(std::io::read_to_string(run.input.unwrap()).unwrap().lines().count())
    };
    client.put("a/1", "brief").await.unwrap();
    assert_eq!(next().await, None, "the first list is not complete");
    inputs.seen.borrow_mut().apply(AnyChange::Listed, true);
    assert_eq!(next().await, Some(1));
    client.delete("a/1").await.unwrap();
    assert_eq!([next().await, next().await], [Some(0), None]);
}
