//! `import`: writes the keys of a file of JSON Lines.
//!
//! A file is read twice, so that a bad line anywhere changes nothing. A pipe can be read only once.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use indicatif::ProgressBar;
use serde_json::json;
use tokio::sync::mpsc;

use super::record::{self, MAX_LINE_BYTES, Record};
use crate::cli::command::Command;
use crate::cli::connect::{Client, Target, connect};
use crate::cli::exit::{Code, Failure};
use crate::cli::progress::counting;
use crate::cli::render::{Output, note, printable};
use crate::client::{Condition, Error, TransactionError};
use crate::report::plural::counted;
use crate::state_machine::logged::{Change, Kind};
use crate::text::Reader;

/// Most writes under way, and the bytes from which no further one begins.
const MAX_WRITES: usize = 256;
const MAX_WRITE_BYTES: usize = 4 << 20;
/// Records that are read ahead, each of up to 1 MiB.
const READ_AHEAD: usize = 32;

/// Write the keys of a file from `export`
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  roundtable import users.jsonl
  echo '{"key":"a","value":"1","ttl_ms":60000}' | roundtable import -

Replaces keys of the same name, and leaves all others. Times to live count from now. If a line of a file is invalid, nothing is written; from a pipe, the lines before it are. Keys are written one by one: after an interruption, import the file again."#)]
pub(in crate::cli) struct Import {
    /// One JSON object a line; `-` reads standard input
    file: PathBuf,
    /// Keep keys that exist
    #[arg(long)]
    if_absent: bool,
}

/// What an import has done so far.
#[derive(Debug, Default)]
struct Done {
    written: u64,
    kept: u64,
}

impl Command for Import {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let path = self.file.clone();
        let checked = tokio::task::spawn_blocking(move || check(&path)).await.map_err(io::Error::from)?;
        let total = checked.map_err(|why| Failure::other(format!("not imported: {why}")))?;

        let (sender, records) = mpsc::channel(READ_AHEAD);
        let path = self.file.clone();
        std::thread::Builder::new().name("import".to_owned()).spawn(move || {
            if let Err(why) = read(&path, |record| sender.blocking_send(Ok(record)).is_ok()) {
                // The import may have failed already.
                drop(sender.blocking_send(Err(why)));
            }
        })?;
        let mut done = Done::default();
        let ended = self.write_all(&session.client, records, &counting("imported", total), &mut done).await;
        let Done { written, kept } = done;
        ended.map_err(|failure| failure.after(written, &format!("importing {}", counted(written, "key"))))?;
        let beside =
            if kept > 0 { format!(", kept {} that existed", counted(kept, "key")) } else { String::new() };
        output.answer(
            || format!("imported {}{beside}", counted(written, "key")),
            || json!({"imported": written, "kept": kept}),
        )?;
        Ok(())
    }
}

impl Import {
    /// Writes many records at a time, but those of one key in their order. After a failure it begins no further write,
    /// and waits for those under way.
    async fn write_all(
        &self,
        client: &Client,
        mut records: mpsc::Receiver<Result<Record, String>>,
        bar: &ProgressBar,
        done: &mut Done,
    ) -> Result<(), Failure> {
        let mut writes = FuturesUnordered::new();
        let (mut keys, mut bytes) = (HashSet::new(), 0);
        let (mut next, mut failure) = (None::<Record>, None);
        // Collections that were kept: the lines that continue them are left out.
        let (mut kept, mut named) = (HashSet::new(), HashSet::new());
        loop {
            let has_room = failure.is_none() && writes.len() < MAX_WRITES && bytes < MAX_WRITE_BYTES;
            if let Some(record) = next.take_if(|record| has_room && keys.insert(record.key.clone())) {
                let (key, size, is_first) =
                    (record.key.clone(), record.value.len(), record.continues.is_none());
                let (is_left_out, may_continue) =
                    (!is_first && kept.contains(&key), record.kind != Kind::String);
                if is_left_out && named.insert(key.clone()) {
                    let key = printable(&key);
                    note(&format!(
                        "kept the large `{key}`: if an import ended within it, delete it and import again"
                    ));
                }
                bytes += size;
                writes.push(async move {
                    let result = if is_left_out { Ok(false) } else { self.write(client, record).await };
                    (key, size, is_first, may_continue, result)
                });
            }
            tokio::select! {
                Some(record) = records.recv(), if next.is_none() && failure.is_none() => match record {
                    Ok(record) => next = Some(record),
                    Err(why) => failure = Some(Failure::other(why)),
                },
                Some((key, size, is_first, may_continue, result)) = writes.next() => {
                    keys.remove(&key);
                    bytes -= size;
                    bar.inc(1);
                    match result {
                        Ok(written) if written || !is_first => done.written += u64::from(is_first),
                        Ok(_) => {
                            done.kept += 1;
                            kept.extend(may_continue.then_some(key));
                        }
                        // A write that may have happened matters more than one that has not.
                        Err(error) if failure.is_none() || error.code == Code::Unknown => {
                            failure = Some(Failure::new(error.code, format!("`{}`: {}", printable(&key), error.message)));
                        }
                        Err(_) => {}
                    }
                }
                else => return failure.map_or(Ok(()), Err),
            }
        }
    }

    /// Writes one key; returns false if an existing one was kept.
    async fn write(&self, client: &Client, record: Record) -> Result<bool, Failure> {
        let Record { key, kind, value, ttl_ms, continues } = record;
        if kind != Kind::String {
            let (mut transaction, is_first) = (client.transaction(), continues.is_none());
            if self.if_absent || !is_first {
                transaction = transaction
                    .require(key.clone(), if is_first { Condition::Absent } else { Condition::Exists });
            }
            let change = match continues {
                Some(edits) => Change::Edit { edits, sets_ttl: false, ttl_ms: None },
                None => Change::PutKind { kind, value, ttl_ms, token: None },
            };
            return match transaction.change_any(key, change).commit().await {
                Ok(_) => Ok(true),
                Err(TransactionError::Condition { .. }) if is_first => Ok(false),
                Err(TransactionError::Condition { .. }) => {
                    Err(Failure::new(Code::Conflict, "a line continues this key, which is absent".to_owned()))
                }
                Err(TransactionError::Store(error)) => Err(error.into()),
                Err(error) => Err(Failure::new(Code::Conflict, error.to_string())),
            };
        }
        let written = match (self.if_absent, ttl_ms.map(Duration::from_millis)) {
            (false, None) => client.put(key, value).await,
            (false, Some(ttl)) => client.put_with_ttl(key, value, ttl).await,
            (true, None) => client.compare_and_swap(key, None, value).await,
            (true, Some(ttl)) => client.compare_and_swap_with_ttl(key, None, value, ttl).await,
        };
        match written {
            Ok(_) => Ok(true),
            Err(Error::Conflict { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

/// Checks all lines of a regular file, and counts its records; `None` for a pipe.
fn check(path: &Path) -> Result<Option<u64>, String> {
    if path == Path::new("-") || path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir()) {
        return Ok(None);
    }
    let bar = counting("checked", None);
    read(path, |_| {
        bar.inc(1);
        true
    })?;
    Ok(Some(bar.position()))
}

/// Gives each record to `take`, until that returns false.
fn read(path: &Path, mut take: impl FnMut(Record) -> bool) -> Result<(), String> {
    let name = if path == Path::new("-") { "standard input".into() } else { path.to_string_lossy() };
    let input = if path == Path::new("-") {
        Reader::new(io::stdin())
    } else {
        File::open(path).and_then(Reader::new)
    };
    let mut input = input.map_err(|error| format!("{name}: {error}"))?;
    for number in 1_u64.. {
        let failed = |why: &dyn std::fmt::Display| format!("{name}, line {number}: {why}");
        let Some(line) = input.line(MAX_LINE_BYTES).map_err(|error| failed(&error))? else { break };
        if !line.trim().is_empty() && !take(record::parse(line.as_bytes()).map_err(|why| failed(&why))?) {
            break;
        }
    }
    Ok(())
}
