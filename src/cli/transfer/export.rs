//! `export`: prints keys as JSON Lines.

use std::ffi::OsString;
use std::io::{self, Write as _};

use clap::Args;
use futures::TryStreamExt as _;

use super::record;
use crate::cli::command::Command;
use crate::cli::connect::{Target, connect};
use crate::cli::exit::Failure;
use crate::cli::progress::counting;
use crate::cli::render::Output;
use crate::report::plural::counted;

/// Print keys as JSON Lines, for `import`
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  roundtable export user/ > users.jsonl

Each line has a key, its value and the time that it has left to live. Bytes that are not UTF-8 are in \
Base64. This is not a snapshot, and has no versions and fencing tokens: for those, use `backup`.")]
pub(in crate::cli) struct Export {
    /// Print only keys that begin with this
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
}

impl Command for Export {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let mut entries = session.client.scan(self.prefix.into_encoded_bytes());
        let mut lines = io::BufWriter::new(io::stdout().lock());
        let bar = if output.terminal { indicatif::ProgressBar::hidden() } else { counting("exported", None) };
        let incomplete = |error, keys| {
            let Failure { code, message, .. } = Failure::from(error);
            Failure::new(code, format!("the export is incomplete after {}: {message}", counted(keys, "key")))
        };
        while let Some((key, entry)) =
            entries.try_next().await.map_err(|error| incomplete(error, bar.position()))?
        {
            writeln!(lines, "{}", record::line(&key, &entry).map_err(io::Error::from)?)?;
            bar.inc(1);
        }
        Ok(lines.flush()?)
    }
}
