//! `dataset get`.

use std::path::PathBuf;

use clap::Args;
use tokio::time::Instant;

use crate::commands::Command;
use crate::commands::data::copy::{download, timed_json};
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;

/// Read a dataset
#[derive(Debug, Args)]
#[command(after_help = "Writes exactly the bytes that were put. Exit code 3: no such dataset.")]
pub(super) struct Get {
    /// The dataset's name
    #[arg(value_name = "DATASET")]
    name: Key,
    /// The file to write; by default standard output
    #[arg(default_value = "-", hide_default_value = true)]
    file: PathBuf,
}

impl Command for Get {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let start = Instant::now();
        let summary = download(&session.client, &self.name.0, &self.file).await?;
        if self.file.as_os_str() == "-" {
            return Ok(());
        }
        let took = start.elapsed();
        output.answer(
            || {
                let (records, bytes) = (counted(summary.records, "record"), units::bytes(summary.bytes));
                format!("{records}, {bytes} in {}", units::duration(took))
            },
            || timed_json(&summary, took),
        )?;
        Ok(())
    }
}
