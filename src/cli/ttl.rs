//! `ttl`: shows a key's time to live.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::command::Command;
use super::connect::{Target, connect};
use super::entry::not_found;
use super::exit::Failure;
use super::input::Key;
use super::render::Output;
use super::units;

/// Print a key's time to live
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the time that is left, or `never`; with --format json, in milliseconds. `expire` changes it. \
Exit code 3: no such key.")]
pub(super) struct Ttl {
    /// The key
    key: Key,
}

impl Command for Ttl {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let key = self.key.0;
        let entry = session.client.get_any(&key).await?.ok_or_else(|| not_found(&key))?;
        let left = entry.ttl_ms.map(Duration::from_millis);
        output.answer(
            || left.map_or_else(|| "never".to_owned(), units::duration),
            || json!({"ttl_ms": entry.ttl_ms}),
        )?;
        Ok(())
    }
}
