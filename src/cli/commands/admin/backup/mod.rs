//! `backup`: writes the keys and datasets of a swarm to a file.

mod kept;

use std::io;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::io::AsyncWrite;
use tokio::time::Instant;

use crate::commands::Command;
use crate::connect::{Session, Target, connect};
use crate::local::signals::interruptible;
use crate::local::syncing_writer::SyncingWriter;
use crate::local::user_file::{Readers, UserFile, is_stdout, or_stdout};
use crate::output::exit::{Code, Failure, unlisted};
use crate::output::progress::bar;
use crate::output::render::{Output, note};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::{BackupError, BackupProgress, BackupSummary, Error};
use roundtable_core::id::PartitionId;

/// Write all keys and datasets of the swarm to a file
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable backup monday.rtb
  roundtable backup - | ssh elsewhere 'cat > monday.rtb'

Saves keys with their remaining time to live and their fencing tokens, datasets, Redis scripts, and the data needed to \
verify tickets. Locks and secrets are not saved. The file is a consistent snapshot of the keys, which `export --from` \
can read. The printed number of keys ignores keys that were added or deleted during the backup. Only you can read the \
file. It is written as FILE.roundtable.partial and renamed when it is complete and on disk. --timeout applies to each \
step.

If FILE already holds a backup of another swarm, the old backup is kept as .FILE.roundtable.latest. Of the backups \
that were kept this way earlier, the largest remains as .FILE.roundtable.largest.")]
pub(crate) struct Backup {
    /// The file to write; `-` is standard output
    file: PathBuf,
    /// Leave datasets out; Redis scripts are still saved
    #[arg(long)]
    no_datasets: bool,
    /// Work without a quorum, and save the newest copies that can be reached; they may lack writes, or contain only
    /// part of a transaction
    #[arg(long)]
    stale: bool,
}

/// What every summary of a backup says, whether the backup was written, restored or only read.
#[derive(Serialize)]
pub(crate) struct BackupJson<'a> {
    pub(crate) swarm: String,
    pub(crate) name: &'a str,
    pub(crate) keys: u64,
    pub(crate) datasets: u64,
    pub(crate) scripts: u64,
    pub(crate) stale: bool,
    pub(crate) missing_partitions: &'a [PartitionId],
    #[serde(flatten)]
    pub(crate) details: BackupDetailsJson,
}

/// The keys that depend on what was done with the backup.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum BackupDetailsJson {
    Written {
        partitions: u32,
        bytes: u64,
        seconds: f64,
        whole_transactions: bool,
        left_out: u64,
        one_moment: bool,
    },
    Restored {
        before: u64,
        kept: u64,
        expired: u64,
        above: u64,
        seconds: f64,
        datasets_kept: u64,
        lock_delay_seconds: Option<f64>,
        /// The tickets that are valid again.
        tickets: Vec<Value>,
    },
    Read {
        taken_unix_ms: Option<u64>,
        databases: Value,
        kinds: Value,
        one_moment: bool,
        whole_transactions: bool,
    },
}

impl Command for Backup {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let to_stdout = is_stdout(or_stdout(&self.file));
        if to_stdout && output.terminal {
            return Err(Failure::new(
                Code::Usage,
                "a backup cannot be written to a terminal: give a file, or use a pipe",
            ));
        }
        let session = connect(target).await?;
        let start = Instant::now();
        let summary = self.save(&session).await.map_err(|failure| kept::explain(failure, &self.file))?;
        let took = start.elapsed();
        let BackupSummary {
            swarm,
            name,
            partitions,
            keys,
            bytes,
            whole_transactions,
            datasets,
            scripts,
            left_out,
            one_moment,
            missing,
            ..
        } = &summary;
        let text = || {
            let saved = contents(*keys, *datasets, *scripts, summary.tickets);
            let (bytes, took) = (units::bytes(*bytes), units::duration(took));
            let left_out = match *left_out {
                0 => String::new(),
                1 => "; left out 1 dataset or script".to_owned(),
                count => format!("; left out {} datasets or scripts", units::count(count)),
            };
            format!("backed up {saved} ({bytes}) of the swarm `{name}` in {took}{left_out}")
        };
        let json = || {
            let details = BackupDetailsJson::Written {
                partitions: *partitions,
                bytes: *bytes,
                seconds: took.as_secs_f64(),
                whole_transactions: *whole_transactions,
                left_out: *left_out,
                one_moment: *one_moment,
            };
            json!(BackupJson {
                swarm: swarm.to_string(),
                name,
                keys: *keys,
                datasets: *datasets,
                scripts: *scripts,
                stale: self.stale,
                missing_partitions: missing,
                details
            })
        };
        if self.stale {
            warn_if_stale(true, missing);
        } else if !one_moment {
            note(
                "roundtable: this backup has whole transactions, but is not a snapshot of one moment, because the \
                 leaders respond too slowly. Stop the writers first, or run the backup closer to the nodes",
            );
        }
        output.beside_data(to_stdout).answer(text, json)?;
        if !missing.is_empty() {
            return Err(Failure::new(Code::NoQuorum, "the backup was written, but is incomplete").partly());
        }
        Ok(())
    }
}

impl Backup {
    /// Writes the backup, and gives it its name.
    async fn save(&self, session: &Session) -> Result<BackupSummary, Failure> {
        let mut file = UserFile::create(or_stdout(&self.file), Readers::Owner).await?;
        let written = interruptible(self.write(session, &mut file)).await;
        let summary = written.map_err(|failure| failure.so("no backup was written"))??;
        if let Some(replaced) = file.destination() {
            kept::keep_if_of_other_swarm(replaced, summary.swarm).await?;
        }
        file.finish().await?;
        Ok(summary)
    }

    async fn write(&self, session: &Session, to: &mut UserFile) -> Result<BackupSummary, BackupError> {
        let bar = bar("{bar:40} {pos}/{len} partitions, {msg}");
        let progress = |progress: BackupProgress| {
            bar.set_length(u64::from(progress.of));
            bar.set_position(u64::from(progress.partitions));
            let keys = counted(progress.keys, "key");
            let bytes = units::bytes(progress.bytes);
            bar.set_message(format!("{keys}, {bytes}"));
        };
        let mut file: &mut (dyn AsyncWrite + Unpin + Send) =
            if to.is_stream() { &mut to.file } else { &mut SyncingWriter::new(&mut to.file).await? };
        let summary = if self.stale {
            session.client.backup_stale(&mut file, !self.no_datasets, progress).await
        } else if self.no_datasets {
            session.client.backup_without_datasets(&mut file, progress).await
        } else {
            session.client.backup(&mut file, progress).await
        };
        bar.finish_and_clear();
        summary
    }
}

/// Says what a backup without a quorum lacks.
pub(crate) fn warn_if_stale(is_stale: bool, missing: &[PartitionId]) {
    if is_stale {
        note(
            "roundtable: this backup is stale: it may lack acknowledged writes, and hold half of a transaction",
        );
    }
    if !missing.is_empty() {
        let count = counted(missing.len(), "partition");
        let numbers = units::ranges(missing);
        note(&format!(
            "roundtable: it lacks the keys of {count} of which no copy was within reach: {numbers}"
        ));
    }
}

/// What a backup holds, as in `9 keys, 1 dataset and 2 tickets`. Counts of 0 are left out, except for keys.
pub(crate) fn contents(keys: u64, datasets: u64, scripts: u64, tickets: u64) -> String {
    let others = [(datasets, "dataset"), (scripts, "script"), (tickets, "ticket")];
    let others = others.into_iter().filter(|(count, _)| *count > 0).map(|(count, noun)| counted(count, noun));
    let mut parts: Vec<String> = std::iter::once(counted(keys, "key")).chain(others).collect();
    let last = parts.pop().unwrap_or_default();
    if parts.is_empty() { last } else { format!("{} and {last}", parts.join(", ")) }
}

impl From<BackupError> for Failure {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn from(error: BackupError) -> Self {
        let message = format!("{error}: no backup was written");
        match error {
            BackupError::Partition { error: Error::NoQuorum, .. } | BackupError::Store(Error::NoQuorum) => {
                Self::new(
                    Code::NoQuorum,
                    format!("{message}; --stale saves the copies that are left: give it a new file"),
                )
            }
            BackupError::Partition { error: Error::StorageFull, .. }
            | BackupError::Store(Error::StorageFull) => Self::other(format!(
                "{message}. With full disks, give --stale: it writes nothing to the swarm."
            )),
            BackupError::Partition { error, .. } | BackupError::Store(error) => {
                Self::new(Self::from(error).code, message)
            }
            BackupError::Io(error) if error.kind() == io::ErrorKind::BrokenPipe => error.into(),
            BackupError::Dataset { .. } => {
                Self::other(format!("{message}; --no-datasets leaves datasets out"))
            }
            BackupError::Io(error) => Self::other(message).caused_by(&error),
            _ => unlisted(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contents_are_a_list_in_words() {
        assert_eq!(contents(0, 0, 0, 0), "0 keys");
        assert_eq!(contents(1, 0, 2, 0), "1 key and 2 scripts");
        assert_eq!(contents(9001, 1, 0, 2), "9,001 keys, 1 dataset and 2 tickets");
    }

    #[test]
    fn a_failure_says_that_there_is_no_backup() {
        let error = BackupError::Partition { partition: PartitionId(3), error: Error::NoQuorum };
        let failure = Failure::from(error);
        assert_eq!(failure.code, Code::NoQuorum);
        assert!(failure.message.contains("no backup was written; --stale"), "{}", failure.message);
        assert!(Failure::from(BackupError::Store(Error::StorageFull)).message.contains("--stale"));
    }
}
