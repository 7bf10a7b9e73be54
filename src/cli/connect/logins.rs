//! The logins of a user, and which of them a command uses.
//!
//! **Rule.** Commands that mean the swarm of a node on this machine never go to another swarm just because that node has
//! stopped. They fall back to a login only if it has the id of the node's swarm, was made while no node ran, or was
//! chosen.
//!
//! The file `login` has the current ticket, as released programs expect it. The others are in `logins`, by their ids.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::{Client, Target};
use crate::machine::directories::kept_swarm;
use crate::machine::service::Record;
use crate::machine::state::{self, write_private};
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use roundtable_client::net::Ticket;
use roundtable_core::gossip::MemberState;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_core::private;
use roundtable_core::wire::SwarmView;
use roundtable_node::DEFAULT_SWARM;

const CURRENT: &str = "login";
const OTHERS: &str = "logins";
const CHOICE: &str = "logins/choice.json";
/// Addresses in a login: enough for a swarm of which some nodes have gone.
const MAX_ADDRESSES: usize = 16;
/// How long a command waits for the list of members, to bring these addresses up to date.
const REFRESH_LIMIT: Duration = Duration::from_millis(500);

/// The logins in a state directory.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    directory: PathBuf,
    /// The one that was made or chosen last.
    pub(crate) current: Option<Ticket>,
    others: Vec<Ticket>,
    choice: Choice,
}

/// How the current login came to be that.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Choice {
    /// The id of its swarm: a released program may have replaced the login since.
    pub(crate) login: String,
    /// The user chose it, or made it while no node ran.
    pub(crate) is_chosen: bool,
    /// The ids of the swarms whose nodes ran here, by name. Such nodes may have no directory that commands know.
    pub(crate) beside: BTreeMap<String, String>,
}

/// The id of a login's swarm.
pub(crate) fn id(ticket: &Ticket) -> String {
    ticket.swarm.unwrap_or(SwarmId(0)).to_string()
}

/// A login's swarm, for people: several may have one name.
pub(crate) fn described(ticket: &Ticket) -> String {
    format!("`{}` ({})", ticket.name, id(ticket))
}

impl Logins {
    /// The logins for a command. Under `sudo -E`, those of its user count if root has none.
    pub(crate) fn read() -> Result<Self, Failure> {
        let mut directories = state::directory().into_iter().chain(state::of_environment());
        let found = directories.find(|it| it.join(CURRENT).exists() || it.join(OTHERS).exists());
        let Some(directory) = found else { return Ok(Self::default()) };
        let path = directory.join(CURRENT);
        ticket_in(&path).map_err(|why| {
            Failure::other(format!("{}: {why}; `roundtable login` writes it again", path.display()))
        })?;
        Ok(Self::sound(directory))
    }

    /// The logins in a directory, without damaged ones.
    pub(crate) fn sound(directory: PathBuf) -> Self {
        let current = ticket_in(&directory.join(CURRENT)).unwrap_or_default();
        let files = fs::read_dir(directory.join(OTHERS)).into_iter().flatten().flatten();
        let files = files.filter(|file| file.file_name().to_string_lossy().parse::<SwarmId>().is_ok());
        let mut others: Vec<Ticket> = files.filter_map(|file| ticket_in(&file.path()).ok()?).collect();
        others.retain(|other| current.as_ref().is_none_or(|current| current.swarm != other.swarm));
        others.sort_by_key(id);
        let choice =
            fs::read(directory.join(CHOICE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let choice =
            choice.filter(|choice: &Choice| current.as_ref().is_some_and(|it| id(it) == choice.login));
        Self { directory, current, others, choice: choice.unwrap_or_default() }
    }

    /// The current login, then the others.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Ticket> {
        self.current.iter().chain(&self.others)
    }

    /// The logins that a command with this `--swarm` may mean.
    fn meant<'a>(&'a self, swarm: &'a str) -> impl Iterator<Item = &'a Ticket> {
        self.all().filter(move |login| swarm == DEFAULT_SWARM || swarm == login.name)
    }

    /// The login to try at these multiaddresses: one that has them, else the most recent.
    pub(crate) fn for_servers(&self, swarm: &str, servers: &[String]) -> Option<Ticket> {
        let has_server = |login: &&Ticket| login.addresses.iter().any(|address| servers.contains(address));
        self.meant(swarm).find(has_server).or_else(|| self.meant(swarm).next()).cloned()
    }

    /// The login that a command uses while no node runs here. `stopped` gives the swarm that `up` would continue.
    pub(crate) fn fallback(
        &self,
        swarm: &str,
        stopped: impl FnOnce() -> Option<SwarmId>,
    ) -> Result<Option<Ticket>, Failure> {
        let Some(first) = self.meant(swarm).next() else { return Ok(None) };
        let is_current = self.current.as_ref() == Some(first);
        if is_current && self.choice.is_chosen {
            return Ok(Some(first.clone()));
        }
        // These differ if the machine has had nodes of two swarms. Commands may have meant either.
        let beside = self.choice.beside.get(swarm).and_then(|id| id.parse().ok());
        let nodes: Vec<SwarmId> = beside.into_iter().chain(stopped()).collect();
        let other_than = |login: &Ticket| nodes.iter().find(|node| login.swarm != Some(**node));
        if let Some(same) = self.meant(swarm).find(|login| !nodes.is_empty() && other_than(login).is_none()) {
            return Ok(Some(same.clone()));
        }
        let all: Vec<String> = self.meant(swarm).map(described).collect();
        let doubt = match other_than(first) {
            Some(node) => format!(
                "the node of this machine, in the swarm {node}, doesn't run, and the login is for another swarm, {}: no \
                 request was sent; `roundtable up` starts the node, and `roundtable login --use {}` chooses the login",
                described(first),
                id(first)
            ),
            None if is_current || (swarm != DEFAULT_SWARM && all.len() == 1) => {
                return Ok(Some(first.clone()));
            }
            None => format!(
                "no login is chosen: no request was sent; give `roundtable login --use` one of {}",
                all.join(", ")
            ),
        };
        Err(Failure::new(Code::Unreachable, doubt))
    }

    /// The login with this name, or whose id begins so.
    pub(crate) fn named(&self, text: &str) -> Result<Ticket, Failure> {
        let mut found: Vec<&Ticket> = self.all().filter(|login| login.name == text).collect();
        if found.is_empty() && !text.is_empty() {
            found.extend(self.all().filter(|login| id(login).starts_with(text)));
        }
        let why = match found[..] {
            [one] => return Ok(one.clone()),
            [] => format!("no login has the name or id `{text}`; `roundtable login` lists them"),
            _ => {
                let all: Vec<String> = found.into_iter().map(described).collect();
                format!("`{text}` fits several logins; give the id of one: {}", all.join(", "))
            }
        };
        Err(Failure::new(Code::Usage, format!("nothing was changed: {why}")))
    }

    /// Makes a login the current one, and keeps the previous one.
    pub(crate) fn make_current(&self, ticket: &Ticket, choice: &Choice) -> io::Result<()> {
        private::make_directory(&self.directory.join(OTHERS))?;
        if let Some(previous) = self.current.as_ref().filter(|previous| previous.swarm != ticket.swarm) {
            write_private(&self.other(previous), &Hidden(previous.to_string()))?;
        }
        write_private(&self.directory.join(CHOICE), &Hidden(serde_json::to_string(choice)?))?;
        write_private(&self.directory.join(CURRENT), &Hidden(ticket.to_string()))?;
        remove(&self.other(ticket))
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
        ticket.map_or(Ok(()), |ticket| remove(&self.other(ticket)))?;
        if ticket == self.current.as_ref() {
            remove(&self.directory.join(CURRENT))?;
        }
        Ok(())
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

/// The login that a command for this swarm uses while no node runs on this machine.
pub(crate) fn fallback(target: &Target) -> Result<Option<Ticket>, Failure> {
    let of_service =
        target.service()?.filter(|service| service.end.is_none()).and_then(|service| service.swarm);
    Logins::read()?.fallback(&target.swarm, || of_service.or_else(|| kept_swarm(&target.swarm)))
}

/// Lets commands mean the swarm of a new service, also while its node is down. Says so if they used a login.
pub(crate) fn give_way(service: &Record) -> io::Result<()> {
    let logins = state::directory().map(Logins::sound).unwrap_or_default();
    let Some(login) = logins.meant(&service.name).next().filter(|it| logins.current.as_ref() == Some(it))
    else {
        return Ok(());
    };
    note(&format!("commands now use the service's node instead of your login to {}", described(login)));
    logins.make_current(login, &Choice { login: id(login), ..Choice::default() })
}

/// Adds the addresses of new members to the saved login, because all nodes that it knew at first may go. A failure is
/// ignored.
pub(crate) async fn refresh(ticket: &Ticket, client: &Client) {
    let Ok(view) = client.with_deadline(REFRESH_LIMIT).view().await else { return };
    let fresh = with_members(ticket.clone(), &view);
    if fresh != *ticket
        && let Some(Err(error)) = state::directory().map(|path| Logins::sound(path).replace(ticket, &fresh))
    {
        roundtable_core::log::debug!(%error, "the addresses of the login are not brought up to date");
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

    fn ticket(name: &str, swarm: u128) -> Ticket {
        Ticket::of_node(name, Some(SwarmId(swarm << 120)), None, &[format!("/ip4/10.0.0.{swarm}/tcp/7400")])
    }

    fn log_in(home: &Path, ticket: &Ticket, is_chosen: bool) -> Logins {
        let choice = Choice { login: id(ticket), is_chosen, ..Choice::default() };
        Logins::sound(home.to_owned()).make_current(ticket, &choice).unwrap();
        Logins::sound(home.to_owned())
    }

    #[test]
    fn a_stopped_node_gives_way_only_to_a_login_of_its_swarm_or_a_chosen_one() {
        let home = tempfile::tempdir().unwrap();
        let (red, blue) = (ticket("default", 1), ticket("default", 2));
        let logins = log_in(home.path(), &blue, false);
        let refusal = logins.fallback("default", || red.swarm).unwrap_err().message;
        assert!(refusal.contains(&id(&red)) && refusal.contains(&id(&blue)), "{refusal}");
        assert_eq!(logins.fallback("default", || None), Ok(Some(blue.clone())));
        assert_eq!(logins.fallback("other", || red.swarm), Ok(None));

        log_in(home.path(), &red, false);
        assert_eq!(
            log_in(home.path(), &blue, false).fallback("default", || red.swarm),
            Ok(Some(red.clone()))
        );
        assert_eq!(log_in(home.path(), &blue, true).fallback("default", || red.swarm), Ok(Some(blue)));

        // A released program logs in elsewhere.
        fs::write(home.path().join(CURRENT), ticket("default", 3).to_string()).unwrap();
        assert!(Logins::sound(home.path().to_owned()).fallback("default", || Some(SwarmId(9))).is_err());
    }

    #[test]
    fn a_node_that_has_changed_its_swarm_gives_no_way_to_the_login_of_its_old_one() {
        let home = tempfile::tempdir().unwrap();
        let (red, blue) = (ticket("default", 1), ticket("default", 2));
        let beside = [("default".to_owned(), id(&red))].into();
        let choice = Choice { login: id(&red), is_chosen: false, beside };
        Logins::sound(home.path().to_owned()).make_current(&red, &choice).unwrap();
        let logins = Logins::sound(home.path().to_owned());
        assert_eq!(logins.fallback("default", || red.swarm), Ok(Some(red.clone())));
        let refusal = logins.fallback("default", || blue.swarm).unwrap_err().message;
        assert!(refusal.contains(&id(&red)) && refusal.contains(&id(&blue)), "{refusal}");
    }

    #[test]
    fn logins_are_told_apart_by_name_id_and_address() {
        let home = tempfile::tempdir().unwrap();
        let tickets = [ticket("default", 1), ticket("prod", 2), ticket("default", 3)];
        let logins =
            tickets.iter().map(|ticket| log_in(home.path(), ticket, true)).fold(None, |_, it| Some(it));
        let logins = logins.unwrap();
        assert_eq!(logins.all().count(), 3);
        assert_eq!(
            (logins.named("prod"), logins.named("01")),
            (Ok(tickets[1].clone()), Ok(tickets[0].clone()))
        );
        for unclear in ["default", "0", "", "test"] {
            assert!(logins.named(unclear).is_err(), "{unclear}");
        }
        assert_eq!(logins.fallback("prod", || None), Ok(Some(tickets[1].clone())));
        assert_eq!(logins.for_servers("default", &tickets[0].addresses).as_ref(), Some(&tickets[0]));

        logins.forget(None).unwrap();
        let left = Logins::sound(home.path().to_owned());
        assert_eq!(left.all().count(), 2);
        assert!(left.fallback("default", || None).is_err(), "no other login takes its place unasked");
    }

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
