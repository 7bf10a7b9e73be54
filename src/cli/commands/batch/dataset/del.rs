//! `dataset del`.

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::DatasetError;

/// Remove a dataset
#[derive(Debug, Args)]
#[command(after_help = "Exit code 3: no such dataset.")]
pub(super) struct Del {
    /// The dataset's name
    #[arg(value_name = "DATASET")]
    name: Key,
}

impl Command for Del {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        if !session.client.dataset(self.name.0).remove().await? {
            return Err(DatasetError::NotFound.into());
        }
        output.answer(|| "removed".to_owned(), || json!({"removed": true}))?;
        Ok(())
    }
}
