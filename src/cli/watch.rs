//! `watch`: prints a key's value each time it changes, or all changes of keys with a prefix.

use std::num::NonZeroUsize;

use clap::Args;
use futures::TryStreamExt as _;
use serde_json::Value;

use super::command::Command;
use super::connect::{Client, Target, connect};
use super::entry::{entry_json, entry_line, readable};
use super::exit::Failure;
use super::input::Key;
use super::render::{Output, note, printable};
use crate::client::AnyChange;
use crate::report::json::{version_json, with_bytes};

/// Print a key's value each time it changes
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the current value first. Changes in quick succession may appear as one; the removal of a single \
key is not shown. Stop it with Ctrl-C or --count.

With --prefix, prints key, version and value of all keys that there are, then each change, separated by \
tabs; a deleted key has the version `deleted`.")]
pub(super) struct Watch {
    /// The key
    key: Key,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Stop after N lines
    #[arg(long, value_name = "N")]
    count: Option<NonZeroUsize>,
}

impl Command for Watch {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let key = self.key.0;
        if self.prefix {
            return watch_all(&session.client, key, self.count, output).await;
        }
        let mut seen = None;
        let mut left = self.count.map(NonZeroUsize::get);
        while left != Some(0) {
            // `None`: nothing changed before the deadline.
            let Some(entry) = session.client.wait_for_any(&key, seen).await? else {
                continue;
            };
            output.answer(
                || format!("version {}: {}", entry.version, printable(&readable(&entry))),
                || entry_json(&key, &entry),
            )?;
            seen = Some(entry.version);
            left = left.map(|left| left - 1);
        }
        Ok(())
    }
}

/// Prints the keys with a prefix, and their changes.
async fn watch_all(
    client: &Client,
    prefix: Vec<u8>,
    count: Option<NonZeroUsize>,
    output: Output,
) -> Result<(), Failure> {
    let mut changes = client.watch_any(prefix, false);
    let mut left = count.map_or(usize::MAX, NonZeroUsize::get);
    while left > 0
        && let Some(change) = changes.try_next().await?
    {
        match change {
            AnyChange::Put { key, entry } => {
                output.answer(|| entry_line(&key, &entry), || entry_json(&key, &entry))?;
            }
            AnyChange::Deleted { key, .. } => {
                output.answer(|| format!("{}\tdeleted", printable(&key)), || deleted_json(&key))?;
            }
            AnyChange::Listed => {
                if output.terminal {
                    note("waiting for changes; Ctrl-C ends this");
                }
                continue;
            }
        }
        left -= 1;
    }
    Ok(())
}

fn deleted_json(key: &[u8]) -> Value {
    with_bytes(&version_json(None), "key", key)
}
