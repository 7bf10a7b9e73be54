//! `dataset put`.

use std::path::PathBuf;

use clap::Args;
use tokio::time::Instant;

use crate::commands::Command;
use crate::commands::data::copy::{open, timed_json, upload};
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::{Output, note};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_core::batch::table::InputKind;

/// Write a dataset
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable dataset put words words.txt
  zcat log.gz | roundtable dataset put log -
  roundtable dataset put people people.csv --as csv

The dataset is cut into blocks of whole records, at most 1 MiB each. A block has as many replicas as a key. \
The dataset appears only when all of it is written, and never changes after that. Exit code 4: a dataset of that name \
exists.")]
pub(super) struct Put {
    /// The dataset's name
    #[arg(value_name = "DATASET")]
    name: Key,
    /// The file to write; `-` reads standard input
    file: PathBuf,
    /// The kind of records: lines, records (each after its length, 32 bits little endian), or csv (a line end in a
    /// quoted cell does not end a record; also for tabs and semicolons)
    #[arg(long = "as", value_name = "RECORDS", default_value = "lines")]
    records: InputKind,
}

impl Command for Put {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let input = open(&self.file).await?;
        let session = connect(target).await?;
        let start = Instant::now();
        let summary = upload(&session.client, input, &self.name.0, self.records.format()).await?;
        let is_table = |name: &[u8]| InputKind::of_name(name).is_table();
        if self.records == InputKind::Lines
            && is_table(self.file.as_os_str().as_encoded_bytes())
            && !is_table(&self.name.0)
        {
            note("stored as lines: `sort` and `job run` read it as a table with `--as csv`");
        }
        let took = start.elapsed();
        output.answer(
            || {
                let records = counted(summary.records, "record");
                let bytes = units::bytes(summary.bytes);
                let blocks = counted(summary.blocks, "block");
                let took = units::duration(took);
                format!("{records}, {bytes} in {blocks}, in {took}")
            },
            || timed_json(&summary, took),
        )?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn records_are_lines_unless_the_caller_says_otherwise() {
        let put = parsed::<Put>("words -").expect("valid");
        assert_eq!((put.name.0.as_slice(), put.records), (&b"words"[..], InputKind::Lines));
        let put = parsed::<Put>("people people.csv --as csv").expect("valid");
        assert_eq!((put.file, put.records), (PathBuf::from("people.csv"), InputKind::Csv));
        assert!(parsed::<Put>("words - --as xml").expect_err("no format").contains("lines"));
    }
}
