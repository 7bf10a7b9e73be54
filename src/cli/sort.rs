//! `sort`: sorts a dataset or a file on all nodes at once.

use std::ffi::OsString;

use clap::Args;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::command::Command;
use super::connect::{Client, Target, connect};
use super::copy::{interrupted, summary_json};
use super::exit::{Code, Failure};
use super::location::{input_location, output_location, with_datasets};
use super::progress::bar;
use super::render::Output;
use super::units;
use crate::dataset::Format;
use crate::jobs::{SortError, SortProgress, SortStage, SortSummary};
use crate::report::plural::counted;
use crate::sort::{Key, Order};

/// Name prefix of the temporary datasets of `sort`.
const TEMPORARY: &str = ".sort/";

/// Sort a dataset or a file, on all nodes at once
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable sort words --output sorted-words
  roundtable sort big.txt --output sorted.txt
  roundtable sort people.csv --as csv --by 3 --numeric

INPUT is a dataset if one of that name exists, otherwise a file; `-` is standard input. OUTPUT is of the \
same kind as INPUT; a path with a slash is always a file. The order is that of `sort` in the C locale.")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub(super) struct Sort {
    /// A dataset, a file, or `-`
    input: OsString,
    /// A dataset or a file; by default standard output
    #[arg(long, short)]
    output: Option<OsString>,
    /// Compare a field (2), fields (2-3), or bytes (bytes:1-10), counted from 1; by default the whole record
    #[arg(long, value_name = "FIELDS")]
    by: Option<Key>,
    /// Compare as numbers
    #[arg(long, short)]
    numeric: bool,
    /// Sort in reverse
    #[arg(long, short)]
    reverse: bool,
    /// Keep only the first of records with equal keys
    #[arg(long, short)]
    unique: bool,
    /// Keep records with equal keys in the order of the input
    #[arg(long, short)]
    stable: bool,
    /// The kind of records in a file: lines, records or csv
    #[arg(long = "as", value_name = "RECORDS", default_value = "lines")]
    records: Format,
}

impl Command for Sort {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let input = input_location(client, &self.input).await?;
        let to = output_location(self.output.as_deref(), &input);
        let start = Instant::now();
        let sort = async |from: Vec<u8>, into: Vec<u8>| self.sort(client, &from, &into).await;
        let summary = with_datasets(client, TEMPORARY, &input, self.records, &to, sort).await?;
        let json = json(&summary, start.elapsed().as_secs_f64());
        to.report(output, text(&summary, start), json)
    }
}

impl Sort {
    fn order(&self) -> Order {
        Order {
            key: self.by.unwrap_or_default(),
            numeric: self.numeric,
            reverse: self.reverse,
            unique: self.unique,
            stable: self.stable,
        }
    }

    async fn sort(&self, client: &Client, from: &[u8], into: &[u8]) -> Result<SortSummary, Failure> {
        let bar = bar("{bar:40} {percent:>3}% {msg}, {bytes_per_sec}, {eta} left");
        let sort = client.sort(from, into, self.order());
        let progress = |progress: SortProgress| {
            let (stage, before) = match progress.stage {
                SortStage::Sampling => ("sampling", 0),
                SortStage::Sorting => ("sorting", 0),
                SortStage::Merging => ("merging", progress.of),
            };
            bar.set_length(2 * progress.of);
            bar.set_position(before + progress.bytes);
            let again =
                if progress.again > 0 { format!(" ({} repeated)", progress.again) } else { String::new() };
            bar.set_message(format!("{stage}{again}"));
        };
        let summary = tokio::select! {
            summary = sort.run(progress) => summary.map_err(Failure::from),
            _ = tokio::signal::ctrl_c() => Err(interrupted()),
        };
        bar.finish_and_clear();
        if summary.as_ref().is_err_and(|failure| failure.code == Code::Interrupted) {
            sort.cancel().await;
        }
        summary
    }
}

fn text(summary: &SortSummary, start: Instant) -> String {
    let SortSummary { output, dropped, tasks, again, moved_bytes, .. } = summary;
    let mut parts = vec![format!("{}, {}", counted(output.records, "record"), units::bytes(output.bytes))];
    if *dropped > 0 {
        parts.push(format!("{} dropped", units::count(*dropped)));
    }
    parts.push(format!("{} and {}", counted(tasks.0, "task"), counted(tasks.1, "range")));
    parts.push(format!("{} between nodes", units::bytes(*moved_bytes)));
    if *again > 0 {
        parts.push(format!("{} repeated", counted(*again, "task")));
    }
    format!("{}: sorted in {}", parts.join(", "), units::duration(start.elapsed()))
}

fn json(summary: &SortSummary, seconds: f64) -> Value {
    json!({"output": summary_json(&summary.output), "records": summary.records, "dropped": summary.dropped,
        "tasks": summary.tasks.0, "ranges": summary.tasks.1, "again": summary.again,
        "fetched_blocks": summary.fetched_blocks, "moved_bytes": summary.moved_bytes, "seconds": seconds})
}

impl From<SortError> for Failure {
    fn from(error: SortError) -> Self {
        let code = match error {
            SortError::Dataset(error) => return error.into(),
            SortError::NoNode => Code::Unreachable,
            _ => Code::Failed,
        };
        Self::new(code, format!("{error}: no output was written"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::command::parsed;

    #[test]
    fn whole_records_are_compared_unless_the_caller_says_otherwise() {
        let sort = parsed::<Sort>("words").expect("valid");
        assert_eq!((sort.order(), sort.output), (Order::default(), None));
        let sort = parsed::<Sort>("people.csv --as csv --by 3 -nru --output sorted").expect("valid");
        let key = Key::Fields { first: 3, last: 3 };
        let order = Order { key, numeric: true, reverse: true, unique: true, stable: false };
        assert_eq!((sort.order(), sort.output), (order, Some("sorted".into())));
        assert!(parsed::<Sort>("words --by 0").expect_err("no key").contains("bytes:1-10"));
    }
}
