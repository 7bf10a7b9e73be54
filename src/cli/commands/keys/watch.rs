//! `watch`: prints a key's value each time it changes, or all changes of keys with a prefix.

use std::num::NonZeroUsize;
use std::sync::Arc;

use clap::Args;
use serde_json::Value;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::entry::{entry_json, entry_line, readable};
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use roundtable_client::client::{AnyChange, KeyChange, Watcher};
use roundtable_client::report::json::{version_json, with_bytes};
use roundtable_core::future::spawn_blocking;

/// Print a key's value each time it changes
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the current value first. Changes in quick succession may appear as one. Without --prefix, the removal of the \
key is not shown. Ctrl-C or --count ends the watch.

With --prefix, it prints a line for each existing key, then one for each change. A line has key, version and value, \
separated by tabs; a deleted key has the version `deleted`.

A watch survives a failover. An outage longer than --timeout ends it, unless you give --reconnect.")]
pub(crate) struct Watch {
    /// The key
    key: Key,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Stop after N lines
    #[arg(long, value_name = "N")]
    count: Option<NonZeroUsize>,
    /// Go on after an outage, and print what has changed meanwhile
    #[arg(long)]
    reconnect: bool,
}

impl Command for Watch {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let mut watcher = Watcher::new(session.client.of_all_kinds(), self.key.0.clone(), !self.prefix);
        let mut left = self.count.map_or(usize::MAX, NonZeroUsize::get);
        let (mut is_in_outage, watch) = (false, Arc::new(self));
        loop {
            let changes = match watcher.step().await {
                Err(error) if watch.reconnect && Watcher::survives(&error) => {
                    if !std::mem::replace(&mut is_in_outage, true) {
                        note(&format!("roundtable: {error}: reconnecting"));
                    }
                    continue;
                }
                changes => changes?,
            };
            if !changes.is_empty() {
                // A reader that pauses must not stop the requests that are under way.
                let watch = Arc::clone(&watch);
                let printed = spawn_blocking(move || watch.print_some(changes, left, output)).await;
                left -= printed.map_err(|error| Failure::other(error.to_string()))??;
            }
            if left == 0 {
                return Ok(());
            }
            if watcher.is_current() && std::mem::take(&mut is_in_outage) {
                note("roundtable: reconnected, and up to date");
            }
        }
    }
}

impl Watch {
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
