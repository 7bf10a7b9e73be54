//! `dataset get`.

use std::path::PathBuf;

use clap::Args;
use tokio::time::Instant;

use crate::commands::Command;
use crate::commands::batch::copy::{Destination, deliver, size_text, timed_json};
use crate::connect::{Target, connect};
use crate::local::user_file::{is_stdout, or_stdout};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::report::json::{merged, version_json};
use roundtable_client::report::units;
use roundtable_core::text::Encoder;

/// Read a dataset
#[derive(Debug, Args)]
#[command(after_help = "Writes exactly the bytes that `dataset put` stored. Exit code 3: no such dataset.")]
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
        let file = or_stdout(&self.file);
        let to = Destination::file(file).await?;
        let reader = session.client.dataset(self.name.0).read().await?;
        let version = reader.version();
        let summary = deliver((reader.summary(), reader.blocks()), to, None, Encoder::default()).await?;
        if is_stdout(file) {
            return Ok(());
        }
        let took = start.elapsed();
        output.answer(
            || format!("{} in {}", size_text(&summary), units::duration(took)),
            || merged(timed_json(&summary, took), version_json(Some(version))),
        )?;
        Ok(())
    }
}
