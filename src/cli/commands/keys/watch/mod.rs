//! `watch`: prints a key's value each time it changes, or all changes of keys with a prefix.

mod command;
mod dataset;
mod file;

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;

use clap::{ArgMatches, Args};
use serde_json::Value;

use crate::commands::Command;
use crate::connect::outages::{AtOutage, Follower};
use crate::connect::{Session, Target, connect};
use crate::options::input::Key;
use crate::os::words::ON_COMMANDS;
use crate::output::entry::{entry_json, entry_line, note_if_pattern, readable};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use crate::supervisor::Hook;
use file::KeptFile;
use roundtable_client::KeyChange;
use roundtable_client::internal::{AnyChange, Watcher};
use roundtable_client::report::json::{version_json, with_bytes};
use roundtable_net::future::spawn_blocking;

/// Print a key's value, or run a command, each time it changes
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable watch config/banner
  roundtable watch config/banner --output banner.txt
  roundtable watch --prefix web/ -- ./balance.sh
  roundtable watch --dataset model --output model.bin -- systemctl reload shop

Prints the current value first. Changes in quick succession may appear as one. When the key is deleted or expires, \
the line is `deleted`. Stop the watch with Ctrl-C or --count.

With --prefix, it prints a line for each existing key, then one for each change. A line has key, version and value, \
separated by tabs; a deleted key has the version `deleted`.

A watch survives a failover. It exits after an outage longer than --timeout, unless you give --reconnect. Every watch \
exits with code 6 if the swarm rejects its secret.

A command runs once at the start, then after each change, one run at a time. Changes during a run cause one more run, \
so the last run sees the last state. The watch continues through any outage. If a run fails, it is repeated after a \
pause of 1s to 1m, until it succeeds or the state changes. The last run of --count is not repeated. The command's \
standard input is a complete file with the key's exact value. ROUNDTABLE_KEY_VERSION has the version, and is empty if \
the key is missing. With --count 1, the exit code is that of the command.

With --prefix, that file has all keys as `export` writes them, so each run fetches the whole prefix. The keys are a \
consistent snapshot, so a run never sees part of a transaction. ROUNDTABLE_ATOMIC is always 1.

With --dataset, that file is the whole dataset, and ROUNDTABLE_DATASET_VERSION has its version. The watch notices a \
replacement within a second. The command doesn't run while the dataset is missing.

With --output, the watch replaces FILE when the new content is complete, and then runs the command without any input. \
It continues through any outage. While the key or dataset is missing, FILE stays as it is and nothing runs.{ON_COMMANDS}"))]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Watch {
    /// The key
    #[arg(required_unless_present = "command")]
    key: Option<Key>,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Watch the dataset called KEY
    #[arg(long, conflicts_with = "prefix")]
    dataset: bool,
    /// Keep this file equal to the key or dataset
    #[arg(long, short, value_name = "FILE", conflicts_with = "prefix")]
    output: Option<PathBuf>,
    /// Stop after N lines, or N runs of the command; repeats don't count
    #[arg(long, value_name = "N")]
    count: Option<NonZeroUsize>,
    /// Continue after an outage, and print what changed during it
    #[arg(long)]
    reconnect: bool,
    /// Don't repeat a run that has failed; for a command that must not run twice
    #[arg(long)]
    no_retry: bool,
    /// The command to run instead of printing, and its arguments
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<OsString>,
}

/// What the arguments of a watch mean.
#[derive(Debug, PartialEq, Eq)]
struct Watched {
    key: Vec<u8>,
    prefix: bool,
    /// The most lines or runs.
    most: usize,
    reconnects: bool,
    retries: bool,
    command: Vec<OsString>,
}

impl Watch {
    /// As with other commands, `--` may stand before the key. A command then follows a second one.
    fn watched(&self) -> Result<Watched, String> {
        let (Key(key), command) = match (&self.key, &self.command[..]) {
            (Some(key), command) => (key.clone(), command),
            (None, [key, rest @ ..]) if rest.first().is_none_or(|word| word == "--") => {
                let key = Key::of(key.clone()).map_err(|why| format!("invalid key: {why}"))?;
                (key, rest.get(1..).unwrap_or_default())
            }
            (None, _) => {
                return Err("give the key before the command: roundtable watch KEY -- COMMAND".to_owned());
            }
        };
        if self.dataset && command.is_empty() && self.output.is_none() {
            return Err("--dataset needs a command or a file: roundtable watch --dataset NAME --output FILE"
                .to_owned());
        }
        if self.no_retry && command.is_empty() {
            return Err("--no-retry needs a command: roundtable watch KEY --no-retry -- COMMAND".to_owned());
        }
        Ok(Watched {
            key,
            prefix: self.prefix,
            most: self.count.map_or(usize::MAX, NonZeroUsize::get),
            reconnects: self.reconnect || !command.is_empty() || self.output.is_some(),
            retries: !self.no_retry,
            command: command.to_vec(),
        })
    }
}

impl Command for Watch {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        self.watched().map(drop)
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let watch = self.watched().map_err(|mistake| Failure::new(Code::Usage, mistake))?;
        let reports = watch.command.is_empty().then_some(output);
        let file = self.output.map(|path| KeptFile::new(&path, reports)).transpose()?;
        let session = connect(target).await?;
        if self.dataset {
            return dataset::run(&watch, file.as_ref(), &session, output).await;
        }
        if !watch.command.is_empty() || file.is_some() {
            return command::run(&watch, file.as_ref(), &session, output).await;
        }
        let mut steps = Steps::new(&watch, &session);
        let mut left = watch.most;
        let watch = Arc::new(watch);
        while left > 0 {
            let watch = Arc::clone(&watch);
            let changes = steps.next().await?;
            // A reader that pauses must not stop the requests that are under way.
            let printed = spawn_blocking(move || watch.print_some(changes, left, output)).await;
            left -= printed.map_err(|error| Failure::other(error.to_string()))??;
        }
        Ok(())
    }
}

/// The changes of a watch.
struct Steps {
    changes: Follower<Watcher>,
    /// The prefix, until the first change.
    unmatched: Option<Vec<u8>>,
}

impl Steps {
    fn new(watch: &Watched, session: &Session) -> Self {
        let watcher =
            Watcher::new(session.client.internal().of_all_kinds(), watch.key.clone(), !watch.prefix);
        let at_outage = if watch.reconnects { AtOutage::WaitAndTell } else { AtOutage::End };
        Self {
            changes: Follower::new(watcher, at_outage, session),
            unmatched: watch.prefix.then(|| watch.key.clone()),
        }
    }

    /// Waits for at least one change.
    async fn next(&mut self) -> Result<Vec<KeyChange>, Failure> {
        let changes = self.changes.next().await?;
        if let Some(prefix) = self.unmatched.take().filter(|_| changes == [KeyChange::Listed]) {
            note_if_pattern(&prefix);
        }
        Ok(changes)
    }
}

impl Watched {
    fn hook(&self) -> Hook<'_> {
        Hook { words: &self.command, most: self.most, retries: self.retries }
    }

    /// Prints at most so many lines. Returns their number.
    fn print_some(&self, changes: Vec<KeyChange>, most: usize, output: Output) -> Result<usize, Failure> {
        let mut lines = 0;
        let mut changes = changes.into_iter();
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
            AnyChange::Deleted { key, .. } => {
                output.answer(|| "deleted".to_owned(), || deleted_json(&key))?;
            }
            AnyChange::Listed if self.prefix && output.terminal => {
                note("waiting for changes; Ctrl-C ends this");
                return Ok(false);
            }
            AnyChange::Listed => return Ok(false),
        }
        Ok(true)
    }
}

fn deleted_json(key: &[u8]) -> Value {
    with_bytes(&version_json(None), "key", key)
}

#[cfg(test)]
#[test]
fn two_dashes_may_stand_before_the_key() {
    let watched = |line| {
        let Watched { key, command, .. } = crate::commands::parsed::<Watch>(line).ok()?.watched().ok()?;
        Some((String::from_utf8(key).unwrap(), command.len()))
    };
    for (line, key, words) in [
        ("k", "k", 0),
        ("-- k", "k", 0),
        ("--prefix -- -1", "-1", 0),
        ("k -- a b", "k", 2),
        ("-- -1 -- a b", "-1", 2),
    ] {
        assert_eq!(watched(line), Some((key.to_owned(), words)), "{line}");
    }
    assert_eq!(["--prefix", "-- sh -c true"].map(watched), [None, None]);
}
