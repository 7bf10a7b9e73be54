//! `job`: programs that run where the data is.

mod builtin;
mod failed;
mod run;

use clap::{Args, Subcommand};

use super::command::Command;
use super::connect::Target;
use super::exit::Failure;
use super::render::Output;

/// Run programs over data, on all nodes at once
#[derive(Debug, Args)]
pub(super) struct Job {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    Run(run::Run),
}

impl Command for Job {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        match self.command {
            Sub::Run(run) => run.run(target, output).await,
        }
    }
}
