//! `secret rotate`: changes the swarm's secret while it runs.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::{failure, off_without_data, prepare, report_rotation, save};
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::Failure;
use crate::output::render::Output;

/// What users must know after the secret has changed.
pub(super) const CHANGED: &str =
    "the swarm has a new secret: new nodes, and clients that were given the old one, need a new ticket";

/// Change the swarm's secret
#[derive(Debug, Args)]
pub(crate) struct Secret {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, Subcommand)]
enum Sub {
    /// Give all members a new secret, while the swarm runs
    #[command(after_help = "\
Nodes, commands on their machines, logins, and tickets made with --rights keep working. New nodes and other clients \
need the new ticket.

The command lists the members with data that are offline. They get the new secret if they return within 7 days; to \
keep one out, use `expel`. Offline members without data are locked out, and need the new ticket. The swarm remembers \
such a member for only 20 s, so the command may not list them all.")]
    Rotate {
        /// Write the new ticket, with which nodes join, into this file
        #[arg(long, value_name = "FILE")]
        save: Option<PathBuf>,
    },
}

impl Command for Secret {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let Sub::Rotate { save: path } = self.command;
        let output = prepare(path.as_deref(), output)?;
        let session = connect(target).await?;
        let locked_out = off_without_data(&session.client).await;
        let changed = session.client.rotate_secret().await.map_err(failure)?;
        report_rotation(&changed, &locked_out, CHANGED.to_owned(), json!({"rotated": true}), output)?;
        save(path.as_deref(), changed.ticket).await
    }
}
