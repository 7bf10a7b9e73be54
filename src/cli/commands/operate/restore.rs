//! `restore`: puts a backup into an empty swarm.

use std::io;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use tokio::time::Instant;

use super::backup::{BackupDetailsJson, BackupJson};
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::progress::bar;
use crate::output::render::Output;
use roundtable_client::client::{Error, RestoreError, RestoreSummary};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;

/// Put a backup into an empty swarm
#[derive(Debug, Args)]
#[command(after_help = "\
Verifies the whole file before it changes anything. It refuses a swarm that holds any data but Redis scripts (exit \
code 4). The swarm may have another number of partitions than the backup. Versions and fencing tokens continue far \
above those of the backup. After an interruption, restore the same file again: the command continues where it stopped, \
and keeps what clients have written meanwhile. --timeout applies to each step.")]
pub(crate) struct Restore {
    /// A file that `backup` wrote
    file: PathBuf,
}

impl Command for Restore {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let shown = self.file.display();
        let unreadable = |error: io::Error| Failure::other(format!("not restored: {shown}: {error}"));
        let mut file = tokio::fs::File::open(&self.file).await.map_err(unreadable)?;
        let length = file.metadata().await.map_err(unreadable)?.len();
        let session = connect(target).await?;
        let start = Instant::now();
        let bar = bar("{bar:40} {percent:>3}% {msg}");
        let progress = |progress: roundtable_client::client::RestoreProgress| {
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
        let summary = session.client.restore(&mut file, progress).await?;
        bar.finish_and_clear();
        let took = start.elapsed();
        let RestoreSummary {
            swarm,
            name,
            keys,
            before,
            kept,
            above,
            datasets,
            scripts,
            datasets_kept,
            stale,
            missing,
            ..
        } = &summary;
        super::backup::warn_if_stale(*stale, missing);
        output.answer(
            || {
                let with = super::backup::with_datasets(*datasets, *scripts);
                let mut text = vec![format!("{} of the swarm `{name}`", counted(*keys, "key"))];
                if *before > 0 {
                    let before = units::count(*before);
                    text.push(format!("{before} of them by an earlier attempt (later changes stay)"));
                }
                if *kept > 0 {
                    let kept = units::count(*kept);
                    text.push(format!("{kept} skipped, because they were written meanwhile"));
                }
                if *datasets_kept > 0 {
                    text.push(format!("skipped {} that existed", counted(*datasets_kept, "dataset")));
                }
                let text = text.join(", ") + &with;
                format!("{text}: restored in {}, without locks", units::duration(took))
            },
            || {
                let details = BackupDetailsJson::Restored {
                    before: *before,
                    kept: *kept,
                    above: above.0,
                    seconds: took.as_secs_f64(),
                    datasets_kept: *datasets_kept,
                };
                json!(BackupJson {
                    swarm: swarm.to_string(),
                    name,
                    keys: *keys,
                    datasets: *datasets,
                    scripts: *scripts,
                    stale: *stale,
                    missing_partitions: missing,
                    details
                })
            },
        )?;
        Ok(())
    }
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        let code = match &error {
            RestoreError::NotEmpty => Code::Conflict,
            RestoreError::Store(error) => Self::from(error.clone()).code,
            RestoreError::Interrupted { error, .. } => match &**error {
                RestoreError::Store(error) => Self::from(error.clone()).code,
                _ => Code::Failed,
            },
            _ => Code::Failed,
        };
        let advice = match &error {
            RestoreError::NotEmpty => {
                "not restored; start a new swarm for the backup, or bring keys back with `export --from` and `import`"
            }
            RestoreError::Interrupted { error, .. }
                if matches!(**error, RestoreError::Store(Error::Split)) =>
            {
                "the swarm holds a part of the backup, and can't take the rest; start a new swarm for it"
            }
            RestoreError::Interrupted { .. } => {
                "the swarm holds a part of the backup; restore the same file again to continue, what is written \
                 meanwhile stays"
            }
            _ => "not restored",
        };
        let failure = Self::new(code, format!("{error}: {advice}"));
        if matches!(error, RestoreError::Interrupted { .. }) { failure.partly() } else { failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::client::Error;

    #[test]
    fn failures_say_what_the_swarm_holds_now() {
        let failure = Failure::from(RestoreError::NotEmpty);
        assert_eq!(failure.code, Code::Conflict);
        let error = Box::new(RestoreError::Store(Error::TimedOut));
        let failure = Failure::from(RestoreError::Interrupted { keys: 3, of: 9, error });
        assert_eq!(failure.code, Code::Unreachable);
        assert!(failure.message.contains("3 of 9") && failure.message.contains("same file again"));
        assert_eq!(failure.json()["applied"], "partly");
    }
}
