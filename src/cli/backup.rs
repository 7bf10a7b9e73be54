//! `backup`: writes all keys of a swarm to a file.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use tokio::time::Instant;

use super::command::Command;
use super::connect::{Session, Target, connect};
use super::exit::{Code, Failure};
use super::paced::Paced;
use super::partial::Partial;
use super::progress::bar;
use super::render::{Output, note};
use super::units;
use crate::client::{BackupError, BackupSummary};

/// Write all keys of the swarm to a file
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable backup monday.rtb
  roundtable backup - | ssh elsewhere 'cat > monday.rtb'

Saves keys, their remaining time to live and their fencing tokens; no locks, no datasets. Each partition is \
a snapshot: every write that was acknowledged before the backup began is in the file. The file is written as \
FILE.partial and renamed when it is complete and on disk. --timeout applies to each step.")]
pub(super) struct Backup {
    /// The file to write; `-` is standard output
    file: PathBuf,
}

impl Command for Backup {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let to_stdout = self.file.as_os_str() == "-";
        if to_stdout && output.terminal {
            return Err(Failure::new(
                Code::Usage,
                "a backup cannot be written to a terminal: give a file, or use a pipe",
            ));
        }
        let session = connect(target).await?;
        let start = Instant::now();
        let summary = tokio::select! {
            summary = self.write(&session, to_stdout) => summary?,
            _ = tokio::signal::ctrl_c() => {
                return Err(Failure::new(Code::Interrupted, "interrupted: no backup was written"));
            }
        };
        let took = start.elapsed();
        let BackupSummary { swarm, name, partitions, keys, bytes, .. } = &summary;
        let text = || {
            let (keys, bytes) = (units::count(*keys), units::bytes(*bytes));
            let took = units::duration(took);
            format!("{keys} keys of {partitions} partitions of the swarm `{name}`: {bytes} in {took}")
        };
        let json = || {
            json!({"swarm": swarm.to_string(), "name": name, "partitions": partitions, "keys": keys,
                "bytes": bytes, "seconds": took.as_secs_f64()})
        };
        if to_stdout {
            note(&if output.json() { json().to_string() } else { text() });
        } else {
            output.answer(text, json)?;
        }
        Ok(())
    }
}

impl Backup {
    async fn write(&self, session: &Session, to_stdout: bool) -> Result<BackupSummary, Failure> {
        let bar = bar("{bar:40} {pos}/{len} partitions, {msg}");
        let progress = |progress: crate::client::BackupProgress| {
            bar.set_length(u64::from(progress.of));
            bar.set_position(u64::from(progress.partitions));
            let (keys, bytes) = (units::count(progress.keys), units::bytes(progress.bytes));
            bar.set_message(format!("{keys} keys, {bytes}"));
        };
        let summary = if to_stdout {
            session.client.backup(&mut tokio::io::stdout(), progress).await?
        } else {
            let unwritable = |error| unwritable(&self.file, &error);
            let mut partial = Partial::create(&self.file).map_err(unwritable)?;
            let mut file = Paced::new(&mut partial.file).await.map_err(unwritable)?;
            let summary = session.client.backup(&mut file, progress).await?;
            partial.finish().await.map_err(unwritable)?;
            summary
        };
        bar.finish_and_clear();
        Ok(summary)
    }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::other(format!("{}: {error}: no backup was written", path.display()))
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let message = format!("{error}: no backup was written");
        match error {
            BackupError::Partition { error, .. } | BackupError::Store(error) => {
                Self::new(Self::from(error).code, message)
            }
            BackupError::Io(error) if error.kind() == io::ErrorKind::BrokenPipe => error.into(),
            BackupError::Io(_) => Self::other(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Error;
    use crate::id::PartitionId;

    #[test]
    fn a_failure_says_that_there_is_no_backup() {
        let error = BackupError::Partition { partition: PartitionId(3), error: Error::NoQuorum };
        let failure = Failure::from(error);
        assert_eq!(failure.code, Code::NoQuorum);
        assert!(failure.message.ends_with("no backup was written"), "{}", failure.message);
    }
}
