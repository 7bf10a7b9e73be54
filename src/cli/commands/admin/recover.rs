//! `recover`: lets partitions that lost their majority for good continue with the copies that are left.
//!
//! Without `--force` it only reports.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use serde_json::json;

use super::lock_delay::LockDelay;
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::Error;
use roundtable_client::recovery::{
    Action, Findings, Outage, Progress, RecoveryError, RecoveryReport, WATCHED,
};
use roundtable_client::report::plural::some_of;
use roundtable_client::report::units;
use roundtable_client::report::view::name;
use roundtable_core::id::PartitionId;

/// Recover partitions that permanently lost their quorum
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable recover           show what is left, and what may be lost
  roundtable recover --force   continue with what is left

First save what is left, with `backup --stale`. Then try to bring the missing members back: once a majority of its \
voters is back, a partition continues automatically, and nothing is lost. Exit code 0: there was nothing to recover, \
or everything was recovered. Exit code 5: some partitions have no quorum.")]
pub(crate) struct Recover {
    /// Recover only this partition (repeatable)
    #[arg(long = "partition", value_name = "N", value_delimiter = ',')]
    partitions: Vec<u32>,
    /// Continue with the copies that are left; writes that never reached them are lost, and this cannot be undone
    #[arg(long)]
    force: bool,
    /// With --force: restart the partitions that have no copy left, without their data
    #[arg(long)]
    abandon_lost: bool,
    #[command(flatten)]
    locks: LockDelay,
}

impl Command for Recover {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let recovery = session.client.recovery().partitions(self.partitions.iter().copied().map(PartitionId));
        let recovery = if self.abandon_lost { recovery.abandon_lost() } else { recovery };
        let mut reporter = Reporter { output, asked: 0, answered: 0, refused: 0, written: Ok(()) };
        let report = recovery.run(self.force, &mut |it| reporter.report(it)).await.map_err(failure)?;
        reporter.written?;
        let serves = !report.recovered().is_empty();
        let RecoveryReport { before, asked, after, .. } = report;
        if before.is_empty() {
            if self.locks.skip_lock_delay {
                self.locks.settle(&session.client).await?;
            }
            return Ok(());
        }
        if asked.is_empty() {
            return Err(Failure::new(Code::NoQuorum, self.what_next(&before)));
        }
        let delay = if serves { self.locks.settle(&session.client).await } else { Ok(None) };
        conclude(&asked, reporter.refused, &after, delay.as_ref().ok().copied().flatten(), output)?;
        delay.map(drop)
    }
}

fn failure(error: RecoveryError) -> Failure {
    match error {
        RecoveryError::NoPartition { .. } => Failure::new(Code::Usage, error.to_string()),
        RecoveryError::Client(error) => error.into(),
        _ => Failure::other(error.to_string()),
    }
}

impl Recover {
    /// What the user can do next if nothing was recovered.
    fn what_next(&self, findings: &Findings) -> String {
        let no_majority = findings.values().any(|condition| matches!(condition, Outage::NoMajority(_)));
        let lost = findings.values().any(|condition| matches!(condition, Outage::Lost { .. }));
        let what = format!("{} cannot serve: nothing was changed", units::partitions(findings.len()));
        match (no_majority, lost) {
            (true, _) if !self.force => {
                format!("{what}; if the other copies are permanently lost, add --force")
            }
            (false, true) if !self.abandon_lost || !self.force => {
                format!("{what}; if the missing nodes are permanently lost, add --force --abandon-lost")
            }
            _ => format!("{what}, because nothing can be recovered from here"),
        }
    }
}

/// Prints the progress of a recovery.
struct Reporter {
    output: Output,
    asked: usize,
    answered: usize,
    refused: usize,
    /// A closed output doesn't stop the recovery halfway.
    written: std::io::Result<()>,
}

impl Reporter {
    fn report(&mut self, progress: Progress) {
        match progress {
            Progress::Watching(count) => note(&format!(
                "{} without a quorum: checking for {} whether it is only a failover",
                units::partitions(count),
                units::duration(WATCHED)
            )),
            Progress::Examined { survey, findings, asked } => {
                self.asked = asked;
                self.written = self.output.answer(|| survey.text(&findings), || survey.json(&findings));
            }
            Progress::Grown { asked } => {
                self.asked += asked;
                note(&format!(
                    "the swarm has grown during the recovery, and its partitions have new numbers: continuing with {} \
                     with the same keys",
                    units::partitions(asked)
                ));
            }
            Progress::Answered(action, result) => self.answer(action, &result),
        }
    }

    fn answer(&mut self, Action { partition, node, empty }: Action, result: &Result<(), Error>) {
        self.answered += 1;
        self.refused += usize::from(result.is_err());
        let (what, event, why) = match result {
            Ok(()) if empty => ("starts empty", "recovered", None),
            Ok(()) => ("continues with its copy", "recovered", None),
            Err(error @ Error::Unknown) => ("may have recovered it", "unknown", Some(error.to_string())),
            Err(error) => ("refuses", "refused", Some(error.to_string())),
        };
        let text = || {
            let why = why.as_ref().map_or_default(|why| format!(": {why}"));
            format!("[{}/{}] partition {partition}: {} {what}{why}", self.answered, self.asked, name(node))
        };
        let json =
            || json!(AnswerJson { event, partition, node: node.to_string(), empty, reason: why.as_deref() });
        if self.written.is_ok() {
            self.written = self.output.answer(text, json);
        }
    }
}

/// A node's answer to the request to recover a partition.
#[derive(Serialize)]
struct AnswerJson<'a> {
    event: &'static str,
    partition: PartitionId,
    node: String,
    empty: bool,
    reason: Option<&'a str>,
}

/// The last event of `recover --force`.
#[derive(Serialize)]
struct DoneJson {
    event: &'static str,
    serving: usize,
    refused: usize,
    remaining: Vec<PartitionId>,
    lock_delay_seconds: Option<f64>,
}

/// Reports which partitions serve in the end.
fn conclude(
    asked: &BTreeSet<PartitionId>,
    refused: usize,
    after: &Findings,
    lock_delay: Option<Duration>,
    output: Output,
) -> Result<(), Failure> {
    let serving = asked.iter().filter(|partition| !after.contains_key(partition)).count();
    output.answer(
        || {
            format!(
                "{} again; other copies that come back are rebuilt",
                some_of(serving, asked.len(), "partition", ["serves", "serve"])
            )
        },
        || {
            let remaining = after.keys().copied().collect();
            let lock_delay_seconds = lock_delay.map(|left| left.as_secs_f64());
            json!(DoneJson { event: "done", serving, refused, remaining, lock_delay_seconds })
        },
    )?;
    if after.is_empty() {
        return Ok(());
    }
    let remaining: Vec<PartitionId> = after.keys().copied().collect();
    let advice = "see above, or run `roundtable recover` again without --force";
    Err(Failure::new(
        Code::NoQuorum,
        format!("partitions {} do not serve yet: {advice}", units::ranges(&remaining)),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_the_flags_that_a_partition_without_a_copy_needs() {
        let recover =
            Recover { partitions: Vec::new(), force: true, abandon_lost: false, locks: LockDelay::default() };
        let advice = |outage| recover.what_next(&[(PartitionId(0), outage)].into_iter().collect());
        assert!(advice(Outage::Lost { heir: None }).ends_with("--force --abandon-lost"));
        assert!(advice(Outage::Electing).ends_with("nothing can be recovered from here"));
    }
}
