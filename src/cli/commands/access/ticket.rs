//! `ticket`: prints the ticket of members, makes one for clients, or lists those.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgMatches, Args};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Terms, prepare, save};
use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::output::advice::quoted;
use crate::output::exit::Failure;
use crate::output::render::{Output, Table, printable};
use roundtable_core::access::{Grant, TicketId};

/// Print the swarm's ticket, or create one with fewer rights
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable ticket --save swarm.ticket   only you can read the file
  roundtable up --join @swarm.ticket      add a node on another machine
  roundtable ticket --rights write --prefix shop/ --note shop --save shop.ticket
  roundtable put shop/open yes --server @shop.ticket

Treat a ticket as a password. Without --rights, it contains the swarm's secret, and is valid until `secret rotate` or \
`expel`. With --rights, it is valid until `revoke`, and Redis and HTTP clients can give it as their password or \
token.")]
pub(crate) struct Ticket {
    #[command(flatten)]
    terms: Terms,
    /// Write the ticket into this file, which only you can read, instead of printing it
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// List the tickets of clients
    #[arg(long, conflicts_with_all = ["rights", "save"])]
    list: bool,
}

impl Command for Ticket {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        self.terms.check()
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let output = prepare(self.save.as_deref(), output)?;
        let session = connect(target).await?;
        if self.list {
            return list(&session.client, output).await;
        }
        let file = quoted("@FILE");
        let (ticket, advice) = match self.terms.issue(&session.client).await? {
            Some(ticket) => (ticket.to_string(), format!("clients use it with `--server {file}`")),
            None => (session.client.ticket().await?, format!("`roundtable up --join {file}` joins with it")),
        };
        let Some(path) = self.save else {
            return Ok(output.answer(|| ticket.clone(), || json!({"ticket": ticket}))?);
        };
        save(Some(&path), ticket).await?;
        Ok(output
            .answer(|| format!("the ticket is in {}: {advice}", path.display()), || json!({"file": path}))?)
    }
}

#[derive(Serialize)]
struct TicketJson<'a> {
    id: &'a str,
    rights: &'a str,
    prefix: &'a str,
    note: &'a str,
}

/// Tickets as a table, and as JSON.
pub(crate) fn listed(tickets: &BTreeMap<TicketId, Grant>) -> (Table, Vec<Value>) {
    let mut table = Table::new(&["TICKET", "RIGHTS", "PREFIX", "NOTE"]);
    let mut rows = Vec::new();
    for (id, grant) in tickets {
        let id = id.to_string();
        let rights = grant.rights.name();
        let prefix = grant.rights.prefix();
        let row = TicketJson { id: &id, rights, prefix: &String::from_utf8_lossy(prefix), note: &grant.note };
        rows.push(json!(row));
        table.row([id, rights.to_owned(), printable(prefix), printable(grant.note.as_bytes())]);
    }
    (table, rows)
}

async fn list(client: &Client, output: Output) -> Result<(), Failure> {
    let (table, rows) = listed(&client.tickets().await?);
    let none = "no client has a ticket of its own: `roundtable ticket --rights read` makes one";
    Ok(output
        .answer(|| if rows.is_empty() { none.to_owned() } else { table.render(output) }, || json!(rows))?)
}
