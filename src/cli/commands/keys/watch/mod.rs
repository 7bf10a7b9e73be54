//! `watch`: prints a key's value each time it changes, or all changes of keys with a prefix.

mod command;

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::sync::Arc;

use clap::Args;
use serde_json::Value;

use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::options::input::Key;
use crate::output::entry::{entry_json, entry_line, readable};
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use roundtable_client::client::{AnyChange, KeyChange, Watcher};
use roundtable_client::report::json::{version_json, with_bytes};
use roundtable_core::future::spawn_blocking;

/// Print a key's value, or run a command, each time it changes
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable watch config/banner
  roundtable watch config/banner -- sh -c 'cat >banner.txt'
  roundtable watch --prefix web/ -- ./balance.sh

Prints the current value first. Changes in quick succession may appear as one. Without --prefix, the removal of the \
key is not shown. Ctrl-C or --count ends the watch.

With --prefix, it prints a line for each existing key, then one for each change. A line has key, version and value, \
separated by tabs; a deleted key has the version `deleted`.

A watch survives a failover. An outage longer than --timeout ends it, unless you give --reconnect.

A command runs once at the start, then after each change, one run at a time. Changes during a run cause one more run, \
so the last run sees the last state. If it fails, the watch goes on, as it does through any outage. Its standard input \
is a complete file with the key's exact value. ROUNDTABLE_KEY_VERSION has the version, and is empty if the key is \
missing. With --prefix, that file has all keys as `export` writes them. A run may then see half of a transaction, and \
another run follows.")]
pub(crate) struct Watch {
    /// The key
    key: Key,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Stop after N lines, or N runs of the command
    #[arg(long, value_name = "N")]
    count: Option<NonZeroUsize>,
    /// Go on after an outage, and print what has changed meanwhile
    #[arg(long)]
    reconnect: bool,
    /// The command to run instead of printing, and its arguments
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<OsString>,
}

impl Command for Watch {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        if !self.command.is_empty() {
            return command::run(&self, &session.client, output).await;
        }
        let (mut steps, mut left) = (Steps::new(&self, &session.client), self.most());
        let watch = Arc::new(self);
        while left > 0 {
            let (watch, changes) = (Arc::clone(&watch), steps.next().await?);
            // A reader that pauses must not stop the requests that are under way.
            let printed = spawn_blocking(move || watch.print_some(changes, left, output)).await;
            left -= printed.map_err(|error| Failure::other(error.to_string()))??;
        }
        Ok(())
    }
}

/// The changes of a watch. It says when an outage begins and ends.
struct Steps {
    watcher: Watcher,
    reconnects: bool,
    is_in_outage: bool,
}

impl Steps {
    fn new(watch: &Watch, client: &Client) -> Self {
        Self {
            watcher: Watcher::new(client.of_all_kinds(), watch.key.0.clone(), !watch.prefix),
            reconnects: watch.reconnect || !watch.command.is_empty(),
            is_in_outage: false,
        }
    }

    /// Waits for at least one change.
    async fn next(&mut self) -> Result<Vec<KeyChange>, Failure> {
        loop {
            if self.watcher.is_current() && std::mem::take(&mut self.is_in_outage) {
                note("roundtable: reconnected, and up to date");
            }
            match self.watcher.step().await {
                Err(error) if self.reconnects && Watcher::survives(&error) => {
                    if !std::mem::replace(&mut self.is_in_outage, true) {
                        note(&format!("roundtable: {error}: reconnecting"));
                    }
                }
                Ok(changes) if changes.is_empty() => {}
                changes => return Ok(changes?),
            }
        }
    }
}

impl Watch {
    /// The most lines or runs.
    fn most(&self) -> usize {
        self.count.map_or(usize::MAX, NonZeroUsize::get)
    }

    /// Prints at most so many lines. Returns their number.
    fn print_some(&self, changes: Vec<KeyChange>, most: usize, output: Output) -> Result<usize, Failure> {
        let (mut lines, mut changes) = (0, changes.into_iter());
        while lines < most
            && let Some(change) = changes.next()
        {
            lines += usize::from(self.print(change.into(), output)?);
        }
        Ok(lines)
    }

    /// Returns whether the change has a line.
    fn print(&self, change: AnyChange, output: Output) -> Result<bool, Failure> {
        match change {
            AnyChange::Put { key, entry } if self.prefix => {
                output.answer(|| entry_line(&key, &entry), || entry_json(&key, &entry))?;
            }
            AnyChange::Put { key, entry } => output.answer(
                || format!("version {}: {}", entry.version, printable(&readable(&entry))),
                || entry_json(&key, &entry),
            )?,
            AnyChange::Deleted { key, .. } if self.prefix => {
                output.answer(|| format!("{}\tdeleted", printable(&key)), || deleted_json(&key))?;
            }
            AnyChange::Listed if self.prefix && output.terminal => {
                note("waiting for changes; Ctrl-C ends this");
                return Ok(false);
            }
            AnyChange::Deleted { .. } | AnyChange::Listed => return Ok(false),
        }
        Ok(true)
    }
}

fn deleted_json(key: &[u8]) -> Value {
    with_bytes(&version_json(None), "key", key)
}
