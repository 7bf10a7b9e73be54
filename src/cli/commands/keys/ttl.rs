//! `ttl`: shows a key's time to live.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::entry::not_found;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::report::units;

/// Print a key's time to live
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the time that is left, or `never`; with --format json, in milliseconds. `expire` changes it. \
Exit code 3: no such key.")]
pub(crate) struct Ttl {
    /// The key
    key: Key,
}

impl Command for Ttl {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let key = self.key.0;
        let entry = session.client.internal().get_any(&key).await?.ok_or_else(|| not_found(&key))?;
        let left = entry.ttl_ms.map(Duration::from_millis);
        output.answer(
            || left.map_or_else(|| "never".to_owned(), units::duration),
            || json!({"ttl_ms": entry.ttl_ms}),
        )?;
        Ok(())
    }
}
