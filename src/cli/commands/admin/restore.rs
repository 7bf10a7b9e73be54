//! `restore`: puts a backup into an empty swarm.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use tokio::fs::File;
use tokio::time::Instant;

use super::backup::{BackupDetailsJson, BackupJson, contents, warn_if_stale};
use super::lock_delay::LockDelay;
use crate::commands::Command;
use crate::commands::access::ticket::listed;
use crate::connect::{Client, Target, connect};
use crate::output::advice::followed_by;
use crate::output::exit::{Code, Failure};
use crate::output::progress::bar;
use crate::output::render::{Output, note};
use roundtable_client::backup::{BackupReader, Original, RestoreMode, TimeOff};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::{Error, RestoreError, RestoreProgress, RestoreSummary};
use roundtable_core::access::{Grant, TicketId};

/// Restore a backup into an empty swarm
#[derive(Debug, Args)]
#[command(after_help = "\
Verifies the whole file before it changes anything. It refuses a swarm that holds any data other than Redis scripts \
(exit code 4), so if your applications are already running, use `roundtable up --restore FILE`. The swarm and the \
backup may have different numbers of partitions. Versions and fencing tokens continue above those of the lost swarm, \
and no lock is granted until the leases of earlier holders have expired. After an interruption, restore the same file \
again: the command continues where it stopped, and keeps what clients have written since. --timeout applies to each \
step.")]
pub(crate) struct Restore {
    /// A file that `backup` wrote
    file: PathBuf,
    /// Replace the swarm that made the backup; required if this swarm has the same name and secret. Refused while the
    /// original swarm has a quorum
    #[arg(long)]
    take_over: bool,
    /// Make the backup's tickets valid again and list them, including tickets that were revoked after the backup
    #[arg(long)]
    tickets: bool,
    /// Don't subtract the time since the backup from the keys' times to live
    #[arg(long)]
    ignore_time_off: bool,
    #[command(flatten)]
    locks: LockDelay,
}

/// What a restore has done.
pub(crate) struct Restored {
    summary: RestoreSummary,
    took: Duration,
    lock_delay: Option<Duration>,
    tickets: BTreeMap<TicketId, Grant>,
}

impl Command for Restore {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let file = self.open().await?;
        let session = connect(target).await?;
        let restored = self
            .restore(file, restore_mode(self.take_over, session.is_secret_given), &session.client)
            .await?;
        Ok(output.answer(|| restored.text(output), || restored.json())?)
    }
}

/// How a restore treats a swarm with the name and the secret of the backup's original.
pub(crate) fn restore_mode(takes_over: bool, is_secret_given: bool) -> RestoreMode {
    if takes_over { RestoreMode::take_over() } else { RestoreMode::Stranger { is_secret_given } }
}

/// Says how many keys of a backup were left out because they have expired. `None`: the backup has no date.
pub(super) fn note_expired(expired: Option<u64>) {
    match expired {
        None => note("this backup is too old to have a date, so its times to live count from now"),
        Some(0) => {}
        Some(keys) => note(&format!(
            "left out {} that expired after the backup. --ignore-time-off keeps such keys.",
            counted(keys, "key")
        )),
    }
}

impl Restore {
    pub(crate) fn new(file: PathBuf, tickets: bool) -> Self {
        Self { file, take_over: false, tickets, ignore_time_off: false, locks: LockDelay::default() }
    }

    /// Restores a backup into a sandbox, and fails unless it is whole. No earlier holder of a lock can reach that swarm.
    pub(crate) async fn drill(file: PathBuf, client: &Client) -> Result<Restored, Failure> {
        let restore = Self { locks: LockDelay { skip_lock_delay: true }, ..Self::new(file, false) };
        let restored = restore.restore(restore.open().await?, RestoreMode::Checked, client).await?;
        if restored.summary.missing.is_empty() {
            return Ok(restored);
        }
        let missing = counted(restored.summary.missing.len(), "partition");
        Err(Failure::other(format!(
            "the command was not run: {} lacks {missing}. Make a new backup while the swarm has a quorum.",
            restore.file.display()
        )))
    }

    /// The same with or without `--ignore-time-off`.
    pub(crate) fn ignoring_time_off(self, ignore_time_off: bool) -> Self {
        Self { ignore_time_off, ..self }
    }

    pub(crate) async fn open(&self) -> Result<File, Failure> {
        let unreadable =
            |error: io::Error| Failure::other(format!("not restored: {}: {error}", self.file.display()));
        File::open(&self.file).await.map_err(unreadable)
    }

    /// The id of the backup, unless the file is damaged. Reads only its two ends.
    pub(crate) async fn claimed_id(&self) -> Result<u128, Failure> {
        let mut file = self.open().await?;
        let id = async { BackupReader::begin(&mut file).await?.claimed_id().await };
        Ok(id.await.map_err(RestoreError::from)?)
    }

    /// The swarm that made the backup, unless the file is damaged. Reads only its beginning.
    pub(crate) async fn original(&self) -> Result<Original, Failure> {
        let mut file = self.open().await?;
        let original = async { BackupReader::begin(&mut file).await?.claimed_original().await };
        Ok(original.await.map_err(RestoreError::from)?)
    }

    pub(crate) async fn verify(&self) -> Result<(), Failure> {
        let mut file = self.open().await?;
        let checksum = async { BackupReader::begin(&mut file).await?.verify(|_| {}).await };
        Ok(checksum.await.map(drop).map_err(RestoreError::from)?)
    }

    pub(crate) async fn restore(
        &self,
        mut file: File,
        mode: RestoreMode,
        client: &Client,
    ) -> Result<Restored, Failure> {
        let start = Instant::now();
        let length = file.metadata().await.map_or(0, |file| file.len());
        let bar = bar("{bar:40} {percent:>3}% {msg}");
        let progress = |progress: RestoreProgress| {
            if progress.of == 0 {
                bar.set_length(length);
                bar.set_position(progress.verified);
                bar.set_message("verifying");
            } else {
                bar.set_length(progress.of);
                bar.set_position(progress.keys);
                bar.set_message(format!("restoring: {}", counted(progress.keys, "key")));
            }
        };
        let summary = client
            .internal()
            .restore_as(&mut file, mode, TimeOff::ignored_if(self.ignore_time_off), progress)
            .await?;
        bar.finish_and_clear();
        let took = start.elapsed();
        warn_if_stale(summary.stale, &summary.missing);
        if !self.ignore_time_off {
            note_expired(summary.expired);
        }
        let tickets = self.settle_tickets(&summary, client).await?;
        let lock_delay = self.locks.settle(client).await.map_err(Failure::partly)?;
        Ok(Restored { summary, took, lock_delay, tickets })
    }

    /// Restores the tickets if the user wants that, and returns them.
    async fn settle_tickets(
        &self,
        summary: &RestoreSummary,
        client: &Client,
    ) -> Result<BTreeMap<TicketId, Grant>, Failure> {
        if !self.tickets {
            if summary.tickets > 0 {
                note(&format!(
                    "the backup has {}, which this swarm refuses. To restore tickets too, run \
                     `roundtable restore FILE --tickets` with the same file.",
                    counted(summary.tickets, "ticket")
                ));
            }
            return Ok(BTreeMap::new());
        }
        let restored = client.restore_tickets(summary).await.map_err(|error| {
            let code = Failure::from(error.clone()).code;
            Failure::new(
                code,
                format!(
                    "the data is restored, but maybe not the tickets ({error}). Restore the same file again."
                ),
            )
            .partly()
        })?;
        if summary.tickets == 0 {
            note("the backup has no tickets of clients to restore. A swarm below level 6 didn't save them.");
        } else if !restored.has_same_secret {
            note(
                "WARNING: this swarm has another secret than the lost one, so the tickets work only for HTTP and \
                 Redis. For other clients, restore into a new swarm that has the old secret (`--secret-file`).",
            );
        }
        if !restored.unconfirmed.is_empty() {
            note(&format!(
                "{} will learn of the tickets later",
                counted(restored.unconfirmed.len(), "member")
            ));
        }
        Ok(restored.tickets)
    }
}

impl Restored {
    pub(crate) fn text(&self, output: Output) -> String {
        let RestoreSummary { name, keys, before, kept, datasets, scripts, datasets_kept, .. } = &self.summary;
        let (contents, took) = (contents(*keys, *datasets, *scripts, 0), units::duration(self.took));
        let mut text = vec![format!("restored the backup of the swarm `{name}` ({contents}) in {took}")];
        if *before > 0 {
            let keys = counted(*before, "key");
            text.push(format!("an earlier attempt had already restored {keys}, and later changes are kept"));
        }
        if *kept > 0 {
            text.push(format!("skipped {} that clients had written", counted(*kept, "key")));
        }
        if *datasets_kept > 0 {
            text.push(format!("skipped {} that existed", counted(*datasets_kept, "dataset")));
        }
        let text = text.join("; ");
        if self.tickets.is_empty() {
            return text;
        }
        let table = listed(&self.tickets).0.render(output);
        format!(
            "{text}\nthese tickets are valid again. Use `roundtable revoke` on any that were revoked after the \
             backup:\n{table}"
        )
    }

    pub(crate) fn json(&self) -> Value {
        let summary = &self.summary;
        json!(BackupJson {
            swarm: summary.swarm.to_string(),
            name: &summary.name,
            keys: summary.keys,
            datasets: summary.datasets,
            scripts: summary.scripts,
            stale: summary.stale,
            missing_partitions: &summary.missing,
            details: BackupDetailsJson::Restored {
                before: summary.before,
                kept: summary.kept,
                expired: summary.expired.unwrap_or(0),
                above: summary.above.0,
                seconds: self.took.as_secs_f64(),
                datasets_kept: summary.datasets_kept,
                lock_delay_seconds: self.lock_delay.map(|left| left.as_secs_f64()),
                tickets: listed(&self.tickets).1,
            },
        })
    }
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        let code = match &error {
            RestoreError::NotEmpty | RestoreError::OriginalServes => Code::Conflict,
            RestoreError::SameNameAndSecret => Code::Usage,
            RestoreError::Store(error) => Self::from(error.clone()).code,
            RestoreError::Interrupted { error, .. } => match &**error {
                RestoreError::Store(error) => Self::from(error.clone()).code,
                _ => Code::Failed,
            },
            _ => Code::Failed,
        };
        let message = match &error {
            RestoreError::NotEmpty => format!(
                "not restored: {error}. Create a new swarm with `up --restore FILE`, or bring keys back with \
                 `export --from` and `import`."
            ),
            RestoreError::SameNameAndSecret => format!(
                "not restored: {error}.\nFor a drill, run `roundtable sandbox --restore FILE`. \
                 If that swarm is lost, and this one is to get its clients, give --take-over."
            ),
            RestoreError::OriginalServes => format!(
                "not restored: {error}.\nTo replace it, first stop its nodes. For a drill, run \
                 `roundtable sandbox --restore FILE`."
            ),
            RestoreError::Interrupted { error: cause, .. } => {
                let advice = if matches!(**cause, RestoreError::Store(Error::Split)) {
                    "The swarm holds a part of the backup, and can't take the rest. Start a new swarm for it."
                } else {
                    "The swarm holds a part of the backup. To continue, restore the same file again. Keys that clients \
                     have written since then are kept."
                };
                followed_by(&error.to_string(), advice)
            }
            _ => format!("not restored: {error}"),
        };
        let cause = if let RestoreError::Interrupted { error, .. } = &error { error } else { &error };
        let limit = if matches!(cause, RestoreError::Store(Error::MemoryFull)) {
            "\nThe backup needs more memory. First start the nodes with a higher --memory-limit."
        } else {
            ""
        };
        let failure = Self::new(code, message + limit);
        if matches!(error, RestoreError::Interrupted { .. }) { failure.partly() } else { failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::Error;

    #[test]
    fn failures_say_what_the_swarm_holds_now() {
        let failure = Failure::from(RestoreError::NotEmpty);
        assert_eq!(failure.code, Code::Conflict);
        let error = Box::new(RestoreError::Store(Error::TimedOut));
        let failure = Failure::from(RestoreError::Interrupted { keys: 3, of: 9, error });
        assert_eq!(failure.code, Code::Unreachable);
        assert!(failure.message.contains("3 of 9") && failure.message.contains("same file again"));
        assert_eq!(failure.json()["applied"], "partly");
        let error = Box::new(RestoreError::Store(Error::MemoryFull));
        assert!(
            Failure::from(RestoreError::Interrupted { keys: 3, of: 9, error })
                .message
                .contains("--memory-limit")
        );
    }
}
