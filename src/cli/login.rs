//! `login`: remembers a swarm elsewhere, so that commands need no flag. Its ticket stays in a file that only the user
//! can read.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::code::{mistyped, redeemed};
use super::command::Command;
use super::connect::{Client, Target};
use super::event::EventJson;
use super::exit::{Code, Failure};
use super::given::{given, write_private};
use super::render::Output;
use super::{access, state};
use roundtable_client::connection::rendezvous::running_here;
use roundtable_client::net::{Ticket, canonical};
use roundtable_core::access::{MAX_NOTE_BYTES, Rights};
use roundtable_core::hidden::Hidden;
use roundtable_core::membership::MemberState;
use roundtable_core::private;
use roundtable_core::wire::SwarmView;
use roundtable_node::{Connection, DEFAULT_SWARM, StartError};

/// The file with the ticket, below the user's state directory.
const FILE: &str = "login";
/// Addresses in it: enough for a swarm of which some nodes have gone.
const MAX_ADDRESSES: usize = 16;
/// How long a command waits for the list of members, to bring these addresses up to date.
const REFRESH_LIMIT: Duration = Duration::from_millis(500);

/// Use a swarm elsewhere from now on, without --server
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable login 4-violin-harbor   a code from `roundtable invite` there
  roundtable login @swarm.ticket     a ticket

Commands then use that swarm, unless a node runs on this machine or --server names another one. In another network, \
give the address of the other machine with the code: --server 192.168.1.7:7400.")]
pub(super) struct Login {
    /// A code, or a ticket in a file (@FILE) or on standard input (-)
    #[arg(required_unless_present = "forget")]
    code: Option<Hidden<String>>,
    /// Forget the swarm
    #[arg(long, conflicts_with = "code")]
    forget: bool,
}

impl Command for Login {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let path = path().ok_or_else(|| Failure::other("not saved: XDG_STATE_HOME and HOME are not set"))?;
        let failure = |error: io::Error| Failure::other(format!("not saved: {}: {error}", path.display()));
        let Some(code) = self.code else {
            match std::fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failure(error)),
                _ => output.answer(|| "logged out".to_owned(), || EventJson::LoggedOut.json())?,
            }
            return Ok(());
        };
        let mut typed = vec![code];
        typed.extend(target.server.iter().cloned());
        let found = redeemed(given(&typed)?).await?;
        let ticket = found.iter().find(|Hidden(text)| Ticket::looks_like(text));
        let Some(Hidden(ticket)) = ticket else {
            let other =
                || Failure::new(Code::Usage, "give the code that `roundtable invite` shows, or a ticket");
            return Err(mistyped(&found).unwrap_or_else(other));
        };
        let mut ticket: Ticket = ticket.parse().map_err(StartError::from)?;
        // The user's own way to the swarm may be the only one.
        let typed = found.iter().filter_map(|Hidden(text)| canonical(text).ok());
        let typed: Vec<String> = typed.filter(|address| !ticket.addresses.contains(address)).collect();
        ticket.addresses.splice(..0, typed);
        let connection =
            Connection::builder().join([ticket.to_string()]).timeout(target.timeout).connect().await?;
        let client = connection.client().erased().with_deadline(target.timeout);
        let view = client.view().await?;
        if ticket.rights == Rights::Member && ticket.secret.is_some() {
            // A ticket of its own outlasts a new secret, and can be revoked alone.
            let own = client.issue_ticket(Rights::Admin, login_note()).await.map_err(access::failure)?.ticket;
            (ticket.secret, ticket.rights) = (own.secret, own.rights);
        }
        let ticket = with_members(Ticket { swarm: Some(view.swarm), ..ticket }, &view);
        if let Some(directory) = path.parent() {
            private::make_directory(directory).map_err(failure)?;
        }
        write_private(&path, &Hidden(ticket.to_string())).map_err(failure)?;
        let beside = if running_here(target.runtime_dir.as_deref(), &ticket.name).is_empty() {
            ""
        } else {
            " when no node runs on this machine"
        };
        output.answer(
            || format!("logged in: commands use the swarm `{}` from now on{beside}", ticket.name),
            || EventJson::LoggedIn { name: &ticket.name, swarm: view.swarm.to_string() }.json(),
        )?;
        Ok(())
    }
}

/// The ticket of the swarm that this user has logged in to, if it has this name.
pub(super) fn saved(swarm: &str) -> Result<Option<Ticket>, Failure> {
    let Some(path) = path() else { return Ok(None) };
    let damaged = |why: &dyn std::fmt::Display| {
        Failure::other(format!("{}: {why}; `roundtable login` writes it again", path.display()))
    };
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|error| damaged(&error))?,
    };
    let ticket: Ticket = text.parse().map_err(|error| damaged(&error))?;
    let is_meant = swarm == DEFAULT_SWARM || swarm == ticket.name;
    Ok(is_meant.then_some(ticket))
}

/// Adds the addresses of new members to the saved login, because all nodes that it knew at first may go. A failure is
/// ignored.
pub(super) async fn refresh(ticket: &Ticket, client: &Client) {
    let Ok(view) = client.with_deadline(REFRESH_LIMIT).view().await else { return };
    let fresh = with_members(ticket.clone(), &view);
    // The user may have logged in elsewhere meanwhile.
    if fresh != *ticket
        && saved(&ticket.name).is_ok_and(|saved| saved.as_ref() == Some(ticket))
        && let Some(Err(error)) = path().map(|path| write_private(&path, &Hidden(fresh.to_string())))
    {
        roundtable_core::log::debug!(%error, "the addresses of the login are not brought up to date");
    }
}

/// Who logs in, for `ticket --list`.
fn login_note() -> String {
    let user = std::env::var("USER").map(|user| format!(" of {user}"));
    let host = std::fs::read_to_string("/etc/hostname").map(|host| format!(" on {}", host.trim()));
    let mut note = format!("login{}{}", user.unwrap_or_default(), host.unwrap_or_default());
    while note.len() > MAX_NOTE_BYTES {
        note.pop();
    }
    note
}

fn path() -> Option<PathBuf> {
    Some(state::directory()?.join(FILE))
}

/// A ticket with the addresses of all members with data: the inviter's node may leave. If there is no room, the last address goes
/// that is no member's and no name.
pub(super) fn with_members(mut ticket: Ticket, view: &SwarmView) -> Ticket {
    let alive = view.holders().filter(|member| member.state == MemberState::Alive);
    let best = alive.filter_map(|member| {
        let known = Ticket::of_node(&ticket.name, None, None, &member.addresses);
        known.addresses.into_iter().next()
    });
    let best: Vec<String> = best.collect();
    let may_go = |address: &String| !best.contains(address) && !address.starts_with("/dns");
    for address in &best {
        if ticket.addresses.contains(address) {
            continue;
        }
        if ticket.addresses.len() >= MAX_ADDRESSES {
            let Some(at) = ticket.addresses.iter().rposition(may_go) else { break };
            ticket.addresses.remove(at);
        }
        ticket.addresses.push(address.clone());
    }
    ticket
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::view;

    #[test]
    fn a_login_survives_the_end_of_one_node() {
        let ticket = Ticket::of_node("default", None, None, &["/ip4/10.0.0.2/tcp/7400".to_owned()]);
        let mut view = view(4);
        view.members[3].state = MemberState::Dead;
        let addresses = with_members(ticket, &view).addresses;
        assert_eq!(addresses, [2, 1, 3].map(|host| format!("/ip4/10.0.0.{host}/tcp/7400")));
    }

    #[test]
    fn addresses_of_former_members_make_room() {
        let mut old: Vec<String> = (1..16).map(|host| format!("/ip4/10.9.0.{host}/tcp/7400")).collect();
        old.push("/dns/db/tcp/7400".to_owned());
        let ticket = with_members(Ticket::of_node("default", None, None, &old), &view(2));
        assert_eq!(ticket.addresses[13..], [&old[15], "/ip4/10.0.0.1/tcp/7400", "/ip4/10.0.0.2/tcp/7400"]);
        assert_eq!(with_members(ticket.clone(), &view(2)), ticket);
    }
}
