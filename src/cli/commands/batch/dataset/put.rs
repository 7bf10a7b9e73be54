//! `dataset put`.

use std::path::PathBuf;

use clap::Args;
use tokio::time::Instant;

use crate::commands::Command;
use crate::commands::batch::copy::{Content, open, timed_json, upload};
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::{Output, note};
use roundtable_client::DatasetError;
use roundtable_client::report::json::{merged, version_json};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_compute::table::InputKind;
use roundtable_core::dataset::{Format, MAX_DATASET_BYTES};
use roundtable_core::id::Version;

/// Write a dataset
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable dataset put words words.txt
  zcat log.gz | roundtable dataset put log -
  roundtable dataset put people people.csv --as csv
  roundtable dataset put model model.bin --replace

The dataset appears atomically, once all of it is written. It is split into blocks of at most 1 MiB, each with as many \
replicas as a key. Without --as, it is stored as lines, or as bytes if a line is longer than a block. `sort` and `job \
run` can't read bytes.

After --replace, reads of the old dataset can continue for ten minutes, unless the nodes need the space.

Exit code 4: not written, because the dataset exists or is at another version.")]
pub(super) struct Put {
    /// The dataset's name
    #[arg(value_name = "DATASET")]
    name: Key,
    /// The file to write; `-` reads standard input
    file: PathBuf,
    /// The format: lines, records (each preceded by its length as 32 bits, little endian), csv (quoted cells may
    /// contain line breaks; also for tab and semicolon separators), or bytes
    #[arg(long = "as", value_name = "FORMAT", value_parser = parse_format)]
    stored_as: Option<Format>,
    /// Replace the dataset if it exists
    #[arg(long)]
    replace: bool,
    /// Replace the dataset only if it is at this version; `dataset list` prints versions
    #[arg(long, value_name = "N")]
    if_version: Option<u64>,
}

fn parse_format(text: &str) -> Result<Format, &'static str> {
    if text.eq_ignore_ascii_case("bytes") {
        return Ok(Format::Bytes);
    }
    text.parse().map(InputKind::format).map_err(|_| "write lines, records, csv, tsv or bytes")
}

impl Command for Put {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let input = open(&self.file)?;
        if input.length().is_some_and(|length| length > MAX_DATASET_BYTES) {
            return Err(DatasetError::TooLong.into());
        }
        let session = connect(target).await?;
        let start = Instant::now();
        let dataset = session.client.dataset(&self.name.0[..]);
        let format = self.stored_as.unwrap_or_default();
        let writer = match self.if_version {
            Some(version) => dataset.replace_if_version(Some(Version(version)), format).await?,
            None if self.replace => dataset.replace(format).await?,
            None => dataset.create(format).await?,
        };
        let writer = if self.stored_as.is_none() { writer.or_bytes() } else { writer };
        let mut content = Content::default();
        let (version, summary) = upload(writer, input, |piece| content.look_at(piece)).await?;
        let is_table = |name: &[u8]| InputKind::of_name(name).is_table();
        if summary.format == Format::Lines
            && is_table(self.file.as_os_str().as_encoded_bytes())
            && !is_table(&self.name.0)
        {
            note("stored as lines: `sort` and `job run` read it as a table with `--as csv`");
        }
        let took = start.elapsed();
        output.answer(
            || {
                let blocks = counted(summary.blocks, "block");
                let stored =
                    format!("{} in {blocks}, in {}", content.size_text(&summary), units::duration(took));
                if self.replace || self.if_version.is_some() {
                    format!("{stored}; version {version}")
                } else {
                    stored
                }
            },
            || merged(timed_json(&summary, took), version_json(Some(version))),
        )?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn the_format_is_open_unless_the_caller_gives_one() {
        let put = parsed::<Put>("words -").expect("valid");
        assert_eq!((put.name.0.as_slice(), put.stored_as), (&b"words"[..], None));
        let put = parsed::<Put>("people people.csv --as csv").expect("valid");
        assert_eq!((put.file, put.stored_as), (PathBuf::from("people.csv"), Some(Format::Csv)));
        assert!(parsed::<Put>("words - --as xml").expect_err("no format").contains("lines"));
    }
}
