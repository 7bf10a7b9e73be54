//! `dataset del`.

use clap::Args;
use serde_json::json;

use super::note_if_pattern;
use crate::commands::Command;
use crate::connect::deletion::with_progress;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::DatasetError;
use roundtable_client::report::plural::counted;

/// Remove a dataset
#[derive(Debug, Args)]
#[command(after_help = "\
Exit code 3: no such dataset.

--prefix is not atomic: after a failure, only some of the datasets may be removed. It leaves the temporary datasets of \
sorts and jobs alone, and also succeeds if no dataset has the prefix.")]
pub(super) struct Del {
    /// The dataset's name
    #[arg(value_name = "DATASET")]
    name: Key,
    /// Remove all datasets whose names begin with DATASET
    #[arg(long)]
    prefix: bool,
}

impl Command for Del {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let (client, name) = (&session.client, self.name.0);
        if self.prefix {
            let count = with_progress("dataset", async |progress| {
                client.internal().remove_datasets(&name, progress).await
            })
            .await?;
            if count == 0 {
                note_if_pattern(&name);
            }
            let text = || format!("removed {}", counted(count, "dataset"));
            return Ok(output.answer(text, || json!({"removed": count > 0, "count": count}))?);
        }
        if !client.dataset(name).remove().await? {
            return Err(DatasetError::NotFound.into());
        }
        output.answer(|| "removed".to_owned(), || json!({"removed": true}))?;
        Ok(())
    }
}
