//! `job`: programs that run where the data is.

mod builtin;
mod command;
mod failed;
mod offers;
mod run;

use clap::{Args, Subcommand};

use crate::commands::Command;
use crate::connect::Target;
use crate::output::exit::Failure;
use crate::output::render::Output;

/// Run programs over data, on all nodes at once
#[derive(Debug, Args)]
pub(crate) struct Job {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    Run(Box<run::Run>),
    Offers(offers::Offers),
}

impl Command for Job {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        match self.command {
            Sub::Run(run) => run.run(target, output).await,
            Sub::Offers(offers) => offers.run(target, output).await,
        }
    }
}
