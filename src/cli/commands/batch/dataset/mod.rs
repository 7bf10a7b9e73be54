//! `dataset`: data larger than a value.

mod del;
mod get;
mod list;
mod put;

use clap::{Args, Subcommand};

use crate::commands::Command;
use crate::connect::Target;
use crate::output::entry::pattern_hint;
use crate::output::exit::Failure;
use crate::output::render::{Output, note};

/// Store and read data larger than a value
#[derive(Debug, Args)]
pub(crate) struct Dataset {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    Put(put::Put),
    Get(get::Get),
    List(list::List),
    Del(del::Del),
}

impl Command for Dataset {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        match self.command {
            Sub::Put(put) => put.run(target, output).await,
            Sub::Get(get) => get.run(target, output).await,
            Sub::List(list) => list.run(target, output).await,
            Sub::Del(del) => del.run(target, output).await,
        }
    }
}

/// Explains why no dataset has this prefix, if it looks like a pattern.
fn note_if_pattern(prefix: &[u8]) {
    if let Some(hint) = pattern_hint(prefix, "roundtable dataset list") {
        note(&hint);
    }
}
