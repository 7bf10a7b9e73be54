//! `dataset get`.

use std::path::{Path, PathBuf};

use clap::Args;
use futures::TryStreamExt as _;
use serde_json::json;
use tokio::time::Instant;

use crate::commands::Command;
use crate::commands::batch::copy::{Content, Destination, deliver, timed_json};
use crate::connect::{Target, connect};
use crate::local::backup_file::{open, unreadable, verified};
use crate::local::signals::interruptible;
use crate::local::user_file::{Readers, UserFile, is_stdout, or_stdout};
use crate::options::input::Key;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, printable};
use roundtable_client::report::json::{merged, version_json};
use roundtable_client::report::units;
use roundtable_core::text::Encoder;

/// Read a dataset
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable dataset get model model.bin
  roundtable dataset get model model.bin --from monday.rtb

Writes exactly the bytes that `dataset put` stored. Exit code 3: no such dataset.")]
pub(super) struct Get {
    /// The dataset's name
    #[arg(value_name = "DATASET")]
    name: Key,
    /// The file to write; by default standard output
    #[arg(default_value = "-", hide_default_value = true)]
    file: PathBuf,
    /// Read the dataset from this backup, without a swarm
    #[arg(long, value_name = "BACKUP")]
    from: Option<PathBuf>,
}

impl Command for Get {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let file = or_stdout(&self.file);
        if let Some(backup) = &self.from {
            return from_backup(backup, &self.name.0, file, output).await;
        }
        let session = connect(target).await?;
        let start = Instant::now();
        let to = Destination::file(file).await?;
        let reader = session.client.dataset(self.name.0).read().await?;
        let version = reader.version();
        let mut content = Content::default();
        let dataset = (reader.summary(), reader.blocks().inspect_ok(|block| content.look_at(block)));
        let summary = deliver(dataset, to, None, Encoder::default()).await?;
        if is_stdout(file) {
            return Ok(());
        }
        let took = start.elapsed();
        output.answer(
            || format!("{} in {}", content.size_text(&summary), units::duration(took)),
            || merged(timed_json(&summary, took), version_json(Some(version))),
        )?;
        Ok(())
    }
}

async fn from_backup(backup: &Path, name: &[u8], file: &Path, output: Output) -> Result<(), Failure> {
    if file.canonicalize().is_ok_and(|file| backup.canonicalize().is_ok_and(|backup| backup == file)) {
        return Err(Failure::new(Code::Usage, "nothing was written: the output would replace the backup"));
    }
    let unreadable = |error| unreadable(backup, &error);
    let mut opened = open(backup).await?;
    let mut reader = verified(&mut opened).await.map_err(unreadable)?;
    let Some(format) = reader.find_dataset(name).await.map_err(unreadable)? else {
        let message = format!("nothing was written: the backup has no dataset `{}`", printable(name));
        return Err(Failure::new(Code::NotFound, message));
    };
    let mut to = UserFile::create(file, Readers::AsBefore).await?;
    let copy = async {
        let mut bytes = 0;
        while let Some(block) = reader.next_block().await.map_err(unreadable)? {
            to.write(&block).await?;
            bytes += block.len() as u64;
        }
        Ok(bytes)
    };
    let bytes = interruptible(copy).await.flatten()?;
    to.finish().await?;
    if !is_stdout(file) {
        let text = || format!("{}, which were stored as {format}", units::bytes(bytes));
        output.answer(text, || json!({"bytes": bytes, "format": format.to_string()}))?;
    }
    Ok(())
}
