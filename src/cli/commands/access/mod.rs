//! Commands that let others in or shut them out, and what they share.

mod expel;
pub(crate) mod invite;
pub(crate) mod login;
mod revoke;
mod secret;
pub(crate) mod ticket;

use std::path::Path;

use clap::{Args, ValueEnum};
use serde_json::{Value, json};

pub(crate) use expel::Expel;
pub(crate) use revoke::Revoke;
pub(crate) use secret::Secret;
pub(crate) use ticket::Ticket;

use crate::connect::Client;
use crate::connect::logins::with_members;
use crate::local::user_file::{Readers, UserFile, is_stdout};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::report::names::named_view;
use roundtable_client::report::view::name;
use roundtable_client::{AccessChanged, Error};
use roundtable_core::access::Rights;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_net as net;

// Which ticket to make. No doc comment: clap would show it as the command's description.
#[derive(Debug, Args)]
pub(crate) struct Terms {
    /// Create a ticket for clients, with only these rights
    #[arg(long, value_enum)]
    rights: Option<Level>,
    /// Allow only the keys and locks whose names begin with PREFIX
    #[arg(long, value_name = "PREFIX", requires = "rights")]
    prefix: Option<String>,
    /// Who gets the ticket; `ticket --list` shows it
    #[arg(long, value_name = "TEXT", requires = "rights")]
    note: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Level {
    Read,
    Write,
    Admin,
}

impl Terms {
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.rights == Some(Level::Admin) && self.prefix.is_some() {
            return Err("admin rights have no prefix. Give --rights read or write.".to_owned());
        }
        Ok(())
    }

    /// Makes the ticket of a client; `None`: that of members is wanted.
    pub(crate) async fn issue(&self, client: &Client) -> Result<Option<net::Ticket>, Failure> {
        let prefix = self.prefix.clone().unwrap_or_default().into();
        let rights = match self.rights {
            None => return Ok(None),
            Some(Level::Read) => Rights::Read(prefix),
            Some(Level::Write) => Rights::Write(prefix),
            Some(Level::Admin) => Rights::Admin,
        };
        let view = client.view().await?;
        let issued =
            client.issue_ticket(rights, self.note.clone().unwrap_or_default()).await.map_err(failure)?;
        warn(&issued);
        Ok(Some(with_members(issued.ticket, &view)))
    }
}

/// Says that a change is made.
fn report(changed: &AccessChanged, text: String, mut json: Value, output: Output) -> Result<(), Failure> {
    json["unconfirmed"] = json!(changed.unconfirmed.iter().map(ToString::to_string).collect::<Vec<_>>());
    output.answer(|| text, || json)?;
    warn(changed);
    Ok(())
}

/// The members without data that are off. A new secret locks them out, because the swarm doesn't wait for their return.
async fn off_without_data(client: &Client) -> Vec<NodeId> {
    // The change of the secret reports a failure.
    let members = named_view(client).await.map_or_default(|view| view.members);
    let off = members.iter().filter(|member| member.state == MemberState::Dead && !member.holds_data());
    off.map(|member| member.node).collect()
}

/// [`report`] for a change that gives the swarm a new secret.
fn report_rotation(
    changed: &AccessChanged,
    locked_out: &[NodeId],
    text: String,
    mut json: Value,
    output: Output,
) -> Result<(), Failure> {
    json["locked_out"] = json!(locked_out.iter().map(ToString::to_string).collect::<Vec<_>>());
    report(changed, text, json, output)?;
    if !locked_out.is_empty() {
        let names: Vec<_> = locked_out.iter().map(|node| name(*node)).collect();
        note(&format!(
            "locked out: {}. A member without data that is off doesn't get the new secret. Start it with --join and a \
             new code or ticket.",
            names.join(", ")
        ));
    }
    Ok(())
}

fn warn(changed: &AccessChanged) {
    if !changed.unconfirmed.is_empty() {
        let names: Vec<_> = changed.unconfirmed.iter().map(|node| name(*node)).collect();
        note(&format!(
            "not confirmed by {}: a member that is away, or whose disk is full, saves the change when it can",
            names.join(", ")
        ));
    }
}

/// Fails if a new ticket could not be saved, before it is made. Returns the output for the command's answer.
fn prepare(file: Option<&Path>, output: Output) -> Result<Output, Failure> {
    file.map_or(Ok(()), |file| UserFile::check_for(file, Readers::OwnerOfTicket))?;
    Ok(output.beside_data(file.is_some_and(is_stdout)))
}

async fn save(file: Option<&Path>, ticket: impl std::fmt::Display) -> Result<(), Failure> {
    let Some(file) = file else { return Ok(()) };
    let saved = UserFile::save(file, Readers::OwnerOfTicket, format!("{ticket}\n").as_bytes()).await;
    saved.map_err(|failure| failure.so("the ticket is not saved"))
}

pub(crate) fn failure(error: Error) -> Failure {
    match error {
        Error::Unknown => Failure::new(
            Code::Unknown,
            format!("{error}. Run this again, on the machine of a node if you are shut out."),
        ),
        error => error.into(),
    }
}
