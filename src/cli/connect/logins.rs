//! The logins of a user.
//!
//! The file `login` has the ticket that was made or chosen last. The others are in `logins`, by their ids. An empty
//! file there marks each login that was saved with `--save-only`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde::Deserialize;

use super::Client;
use super::saved::Saved;
use crate::local::state::{self, write_private};
use crate::output::exit::Failure;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_core::member::MemberState;
use roundtable_core::private;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::Ticket;
use roundtable_wire::SwarmView;

const CURRENT: &str = "login";
const OTHERS: &str = "logins";
const CHOICE: &str = "logins/choice.json";
/// The extension of the file that marks a login as one that only `--swarm` uses.
const ASIDE: &str = "only-named";
/// Addresses in a login: enough for a swarm of which some nodes have gone.
const MAX_ADDRESSES: usize = 16;
/// How long a command waits for the list of members, to bring these addresses up to date.
const REFRESH_LIMIT: Duration = Duration::from_millis(500);

/// The logins in a state directory.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    pub(super) directory: PathBuf,
    /// The one that was made or chosen last.
    pub(crate) current: Option<Ticket>,
    pub(super) others: Vec<Ticket>,
    /// The swarms whose logins were saved with `--save-only`.
    pub(super) aside: Vec<SwarmId>,
    pub(super) older_choice: Option<Saved>,
    /// Why the current one could not be read.
    pub(crate) damage: Option<Failure>,
}

/// The current swarm, as versions without a [`Saved`] choice have stored it.
#[derive(Debug, Default, Deserialize)]
struct OlderChoice {
    /// The id of the last login at that time.
    login: String,
    /// Whether that login was the current swarm.
    is_chosen: bool,
    /// Otherwise the ids of the swarms whose nodes ran here, by name.
    beside: BTreeMap<String, String>,
}

impl OlderChoice {
    fn migrated(self, login: &Ticket) -> Option<Saved> {
        let (name, swarm) = match self.beside.get(DEFAULT_SWARM) {
            _ if self.login != id(login) => return None,
            _ if self.is_chosen => (login.name.clone(), login.swarm),
            beside => (DEFAULT_SWARM.to_owned(), Some(beside?.parse().ok()?)),
        };
        Some(Saved { name, swarm, ..Saved::default() })
    }
}

/// The id of a login's swarm.
pub(crate) fn id(ticket: &Ticket) -> String {
    ticket.swarm.unwrap_or(SwarmId(0)).to_string()
}

impl Logins {
    /// The logins for a command. Under `sudo -E`, those of its user count if root has none.
    pub(crate) fn read() -> Self {
        let of_caller = crate::os::state_directory().filter(|_| Sandbox::current().is_none());
        let mut directories = state::directory().into_iter().chain(of_caller);
        directories
            .find(|it| it.join(CURRENT).exists() || it.join(OTHERS).exists())
            .map_or_default(Self::sound)
    }

    /// The logins in a directory, without damaged ones.
    pub(crate) fn sound(directory: PathBuf) -> Self {
        let path = directory.join(CURRENT);
        let damaged =
            |why| Failure::other(format!("{}: {why}. `roundtable login` writes it again.", path.display()));
        let (current, damage) =
            ticket_in(&path).map_or_else(|why| (None, Some(damaged(why))), |it| (it, None));
        let files = fs::read_dir(directory.join(OTHERS)).into_iter().flatten().flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().parse::<SwarmId>().is_ok());
        let mut others: Vec<Ticket> = files.filter_map(|file| ticket_in(&file.path()).ok()?).collect();
        others.retain(|other| current.as_ref().is_none_or(|current| current.swarm != other.swarm));
        others.sort_by_key(id);
        let older = fs::read(directory.join(CHOICE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let older_choice =
            older.zip(current.as_ref()).and_then(|(older, login)| OlderChoice::migrated(older, login));
        let is_aside = |it: &&Ticket| directory.join(OTHERS).join(id(it)).with_extension(ASIDE).exists();
        let aside = others.iter().filter(is_aside).filter_map(|it| it.swarm).collect();
        Self { directory, current, others, aside, older_choice, damage }
    }

    /// The current login, then the others.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Ticket> {
        self.current.iter().chain(&self.others)
    }

    /// Makes a login the current one, and keeps the previous one.
    pub(crate) fn make_current(&self, ticket: &Ticket) -> io::Result<()> {
        private::make_directory(&self.directory.join(OTHERS))?;
        if let Some(previous) = self.current.as_ref().filter(|previous| previous.swarm != ticket.swarm) {
            write_private(&self.other(previous), &Hidden(previous.to_string()))?;
        }
        write_private(&self.directory.join(CURRENT), &Hidden(ticket.to_string()))?;
        self.remove_other(ticket)
    }

    /// Saves a login that only commands with `--swarm` use. An earlier login to its swarm only gets the new ticket.
    pub(crate) fn set_aside(&self, ticket: &Ticket) -> io::Result<()> {
        if let Some(old) = self.all().find(|old| old.swarm == ticket.swarm) {
            return self.replace(old, ticket);
        }
        private::make_directory(&self.directory.join(OTHERS))?;
        write_private(&self.other(ticket).with_extension(ASIDE), &Hidden(String::new()))?;
        write_private(&self.other(ticket), &Hidden(ticket.to_string()))
    }

    /// Replaces a ticket, unless the user has changed that login meanwhile.
    pub(crate) fn replace(&self, old: &Ticket, new: &Ticket) -> io::Result<()> {
        let path = match &self.current {
            Some(current) if current == old => self.directory.join(CURRENT),
            _ if self.others.contains(old) => self.other(old),
            _ => return Ok(()),
        };
        write_private(&path, &Hidden(new.to_string()))
    }

    /// Forgets a login. `None`: the current one, even if it is damaged.
    pub(crate) fn forget(&self, ticket: Option<&Ticket>) -> io::Result<()> {
        let ticket = ticket.or(self.current.as_ref());
        ticket.map_or(Ok(()), |ticket| self.remove_other(ticket))?;
        if ticket == self.current.as_ref() {
            remove(&self.directory.join(CURRENT))?;
        }
        Ok(())
    }

    fn remove_other(&self, ticket: &Ticket) -> io::Result<()> {
        remove(&self.other(ticket))?;
        remove(&self.other(ticket).with_extension(ASIDE))
    }

    fn other(&self, ticket: &Ticket) -> PathBuf {
        self.directory.join(OTHERS).join(id(ticket))
    }
}

fn ticket_in(path: &Path) -> Result<Option<Ticket>, String> {
    match fs::read_to_string(path) {
        Ok(text) => text.parse::<Ticket>().map(Some).map_err(|error| error.to_string()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Adds the addresses of new members to the saved login, because all nodes that it knew at first may go. A failure is
/// ignored.
pub(crate) async fn refresh(ticket: &Ticket, client: &Client) {
    let Ok(view) = client.with_deadline(REFRESH_LIMIT).view().await else { return };
    let fresh = with_members(ticket.clone(), &view);
    if fresh != *ticket
        && let Some(Err(error)) = state::directory().map(|path| Logins::sound(path).replace(ticket, &fresh))
    {
        tracing::debug!(%error, "the addresses of the login are not brought up to date");
    }
}

/// A ticket with the addresses of all members with data: the inviter's node may leave. If there is no room, the last address goes
/// that is no member's and no name.
pub(crate) fn with_members(mut ticket: Ticket, view: &SwarmView) -> Ticket {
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
    use roundtable_client::report::testing::view;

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
