//! The one list of the swarms that this user knows on this machine: by running nodes, data directories, services, logins
//! and the saved choice. What several of these say about one swarm is one entry.

use std::path::{Path, PathBuf};

use super::logins::Logins;
use super::saved::Saved;
use crate::local::directories;
use crate::local::settings::SavedSettings;
use crate::output::advice::quoted;
use crate::output::exit::Failure;
use crate::systemd::Record;
use roundtable_core::access::Secret;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::multiaddr::is_loopback;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::Ticket;
use roundtable_net::rendezvous::{RegisteredStage, Registration, Rendezvous};
use roundtable_node::Reach;
use roundtable_node::internal::DataDirInfo;

/// Digits of an id that name a swarm. Fewer could be the name of a new one.
const SHORT_ID: usize = 8;
/// Marks an id in advice. Where that swarm is unknown, a bare id would become the name of a new one.
const ID_MARK: &str = "id:";

/// A swarm, and all ways to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Swarm {
    pub(crate) name: String,
    /// `None`: its node has not found it yet, or only its name was saved.
    pub(crate) id: Option<SwarmId>,
    /// The nodes that run here.
    pub(crate) nodes: Vec<Registration>,
    /// The data directories here, whether their nodes run or not.
    pub(crate) directories: Vec<PathBuf>,
    pub(crate) service: Option<Record>,
    pub(crate) login: Option<Ticket>,
    /// The login is only for commands that name the swarm.
    pub(super) is_aside: bool,
    /// A node here has a directory for it, and last ran in this runtime directory.
    pub(crate) is_on_disk: bool,
    /// A node here was told to join it.
    pub(crate) is_joined: bool,
    /// A node here holds data of it on disk.
    has_data: bool,
    /// A node here is on a network, or a login leads to it.
    pub(super) is_on_network: bool,
    secret: Option<Secret>,
}

/// All known swarms, sorted by name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Known {
    pub(crate) swarms: Vec<Swarm>,
    pub(crate) saved: Option<Saved>,
    /// Whether that is the swarm of the command that started this one, or of a sandbox.
    pub(super) is_inherited: bool,
    /// The login that was made or chosen last.
    pub(super) last_login: Option<Ticket>,
    /// Why a login or a service may be missing from the list.
    pub(crate) damage: Option<Failure>,
    /// The runtime directory, if it keeps its nodes apart from all others.
    pub(super) apart: Option<PathBuf>,
}

impl Swarm {
    /// A swarm of which only the name is known.
    pub(crate) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// The swarm for people: several may have one name.
    pub(crate) fn described(&self) -> String {
        format!("`{}`{}", self.name, self.id.map_or_default(|id| format!(" ({id})")))
    }

    /// What identifies the swarm over time: its id, or `None` for that of a service in memory, whose id may change.
    pub(super) fn key(&self) -> Option<SwarmId> {
        self.id.filter(|_| self.live_service().is_none_or(|service| service.directory.is_some()))
    }

    /// The service, unless its node has left for good.
    pub(crate) fn live_service(&self) -> Option<&Record> {
        self.service.as_ref().filter(|service| service.end.is_none())
    }

    /// Whether a node runs here that has data, and is in the swarm or creates it.
    pub(crate) fn has_lasting_node(&self) -> bool {
        self.nodes.iter().any(|node| !node.is_transient && node.stage != RegisteredStage::Looking)
    }

    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.nodes.iter().filter_map(|node| node.node.parse().ok()).collect()
    }

    /// The running node of the service. Its saved port tells it from the others.
    pub(crate) fn service_node(&self) -> Option<&Registration> {
        let port = SavedSettings::read(self.live_service()?.home()?).port?;
        self.nodes.iter().find(|node| port_of(node) == Some(port))
    }

    /// The member here that other machines most likely reach: of those on the network, that of the service, or else the
    /// one with the lowest port.
    pub(crate) fn main_node(&self) -> Option<NodeId> {
        let is_on_network = |node: &Registration| node.addresses.iter().any(|it| !is_loopback(it));
        let members = self.nodes.iter().filter(|node| node.is_member());
        let service = self.service_node();
        let rank = |node: &&Registration| (Some(*node) != service, port_of(node));
        members.filter(|node| is_on_network(node)).min_by_key(rank)?.node.parse().ok()
    }

    /// Whether only the saved choice remembers it.
    pub(crate) fn is_gone(&self) -> bool {
        self.nodes.is_empty() && self.directories.is_empty() && self.service.is_none() && self.login.is_none()
    }

    /// Whether this machine has only a login to it.
    pub(crate) fn is_elsewhere(&self) -> bool {
        self.login.is_some() && self.nodes.is_empty() && self.directories.is_empty() && self.service.is_none()
    }

    /// Whether only a command that names it may use it.
    pub(super) fn needs_name(&self) -> bool {
        self.is_aside && self.is_elsewhere()
    }

    /// Whether it has no service, running node or data here.
    pub(crate) fn is_vacant(&self) -> bool {
        self.live_service().is_none() && self.nodes.is_empty() && !self.has_data
    }

    /// Whether a member runs here.
    pub(super) fn has_member(&self) -> bool {
        self.nodes.iter().any(Registration::is_member)
    }

    /// Whether this is one of its secrets, as far as this machine knows.
    pub(crate) fn has_secret(&self, secret: Option<&Secret>) -> bool {
        self.secret.as_ref().map(Secret::common_half) == secret.map(Secret::common_half)
    }

    /// Whether a member listens here.
    pub(super) fn is_served(&self) -> bool {
        self.nodes.iter().any(|node| node.is_member() && !node.addresses.is_empty())
    }

    /// Whether a node here or the login has this multiaddress.
    pub(super) fn is_at(&self, address: &String) -> bool {
        self.nodes.iter().any(|node| node.addresses.contains(address))
            || self.login.as_ref().is_some_and(|login| login.addresses.contains(address))
    }
}

/// The lowest port at which a node listens for other nodes.
fn port_of(node: &Registration) -> Option<u16> {
    node.addresses.iter().filter_map(|address| address.rsplit('/').next()?.parse().ok()).min()
}

/// Whether a text is this id, or enough of its beginning.
pub(super) fn is_id(text: &str, id: Option<SwarmId>) -> bool {
    let text = marked_id(text).unwrap_or(text);
    text.len() >= SHORT_ID && id.is_some_and(|id| id.to_string().starts_with(text))
}

/// The digits of an id as advice writes it.
pub(crate) fn marked_id(text: &str) -> Option<&str> {
    text.strip_prefix(ID_MARK)
        .filter(|it| it.len() >= SHORT_ID && it.bytes().all(|it| it.is_ascii_hexdigit()))
}

impl Known {
    /// Reads the list, as a command with this `--runtime-dir` sees it. `member` may not have registered its swarm yet.
    pub(crate) fn read(runtime_dir: Option<&Path>, member: Option<(NodeId, SwarmId)>) -> Self {
        let runtime_dir = runtime_dir.and_then(|path| std::path::absolute(path).ok());
        let here = Rendezvous::open(runtime_dir.clone()).ok();
        let apart = here.as_ref().and_then(Rendezvous::apart).map(Path::to_owned);
        let (mut services, damage) = Record::of_this_machine();
        services.retain(|it| it.is_in(runtime_dir.as_deref()));
        let logins = Logins::read();
        let of_sandbox = Sandbox::current().map(|it| Saved { name: it.swarm(), ..Saved::default() });
        let is_inherited = of_sandbox.is_some();
        let saved = Saved::read(apart.as_deref()).or(of_sandbox);
        let mut nodes = here.map_or_default(|here| here.all_nodes());
        if let Some((node, swarm)) = member
            && let Some(at) = nodes.iter().position(|it| it.node == node.to_string())
        {
            nodes[at].stage = RegisteredStage::Member(swarm);
            nodes[..=at].rotate_right(1);
        }
        let known = Self::of(nodes, directories::all(), services, &logins, saved, apart);
        Self { damage: logins.damage.or(damage), is_inherited, ..known }
    }

    /// Joins what each source says. Members come before other `nodes`.
    pub(super) fn of(
        nodes: Vec<Registration>,
        directories: Vec<(PathBuf, DataDirInfo)>,
        services: Vec<Record>,
        logins: &Logins,
        saved: Option<Saved>,
        apart: Option<PathBuf>,
    ) -> Self {
        let saved = saved.or_else(|| logins.older_choice.clone().filter(|_| apart.is_none()));
        let mut known = Self { last_login: logins.current.clone(), apart, ..Self::default() };
        for (path, node) in directories {
            let is_ours = node.ran_in(known.apart.as_deref());
            let swarm = known.entry(&node.swarm_name, node.swarm, node.secret);
            swarm.is_on_disk |= is_ours;
            swarm.has_data |= is_ours && node.is_weightless != Some(true);
            swarm.is_joined |= !node.joined.is_empty();
            swarm.is_on_network |= node.is_on_network;
            swarm.directories.push(path);
        }
        for login in logins.all() {
            let swarm = known.entry(&login.name, login.swarm, login.secret.clone());
            swarm.is_on_network = true;
            swarm.is_aside = login.swarm.is_some_and(|id| logins.aside.contains(&id));
            swarm.login = Some(login.clone());
        }
        for node in nodes {
            let id = if let RegisteredStage::Member(id) = node.stage { Some(id) } else { None };
            let swarm = known.entry(&node.swarm, id, node.secret());
            // A node that has only an address may never find a swarm there.
            swarm.is_joined |= node.is_invited && (id.is_some() || node.secret.is_some());
            swarm.is_on_disk |= node.has_data_on_disk && id.is_some();
            swarm.is_on_network |= node.addresses.iter().any(|it| !is_loopback(it));
            swarm.nodes.push(node);
        }
        for service in services {
            // A record learns its swarm later than the node, and a swarm in memory may begin again with a new id.
            let is_its_node = |it: &Swarm| {
                let is_new = service.directory.is_none() && it.has_secret(service.secret().as_ref());
                it.name == service.name && it.has_lasting_node() && (service.swarm.is_none() || is_new)
            };
            let swarm = match known.swarms.iter().position(is_its_node) {
                Some(at) => &mut known.swarms[at],
                None => known.entry(&service.name, service.swarm, service.secret()),
            };
            swarm.is_on_network |= service.reach != Reach::ThisMachine;
            if swarm.live_service().is_none() {
                swarm.service = Some(service);
            }
        }
        if let Some(saved) = saved {
            known.assume(saved);
        }
        known.swarms.sort_by(|one, other| (&one.name, one.id).cmp(&(&other.name, other.id)));
        known
    }

    /// Takes this for the saved choice. Its swarm is in the list even if nothing else is left of it.
    pub(super) fn assume(&mut self, saved: Saved) {
        if saved.swarm.is_some() || self.swarms.iter().all(|swarm| swarm.name != saved.name) {
            self.entry(&saved.name, saved.swarm, None);
        }
        self.saved = Some(saved);
    }

    /// The entry of a swarm. Without an id, its secret tells it from others of its name.
    fn entry(&mut self, name: &str, id: Option<SwarmId>, secret: Option<Secret>) -> &mut Swarm {
        let is_it = |swarm: &Swarm| match id {
            Some(_) => swarm.id == id,
            None => swarm.has_secret(secret.as_ref()),
        };
        let fitting = self.swarms.iter().enumerate().filter(|(_, swarm)| swarm.name == name && is_it(swarm));
        let at = fitting.min_by_key(|(_, swarm)| swarm.nodes.is_empty()).map(|(at, _)| at);
        let at = at.unwrap_or_else(|| {
            self.swarms.push(Swarm { name: name.to_owned(), id, secret, ..Swarm::default() });
            self.swarms.len() - 1
        });
        &mut self.swarms[at]
    }

    /// The swarms with this name, or else those with this id.
    pub(crate) fn called(&self, text: &str) -> Vec<&Swarm> {
        let is_name = self.swarms.iter().any(|swarm| swarm.name == text);
        self.swarms.iter().filter(|it| if is_name { it.name == text } else { is_id(text, it.id) }).collect()
    }

    /// Leaves only the id of a swarm that has dissolved, of which the nodes here may still have traces.
    pub(crate) fn dissolve(&mut self, id: SwarmId) {
        for swarm in self.swarms.iter_mut().filter(|swarm| swarm.id == Some(id)) {
            *swarm = Swarm { name: swarm.name.clone(), id: swarm.id, ..Swarm::default() };
        }
    }

    pub(crate) fn with_id(&self, id: SwarmId) -> Option<&Swarm> {
        self.swarms.iter().find(|swarm| swarm.id == Some(id))
    }

    /// The shortest word that names a swarm, and no other.
    pub(crate) fn word_for(&self, swarm: &Swarm) -> String {
        match swarm.id.filter(|_| self.called(&swarm.name).len() > 1).map(|id| id.to_string()) {
            Some(id) if self.called(&id[..SHORT_ID]).len() == 1 => id[..SHORT_ID].to_owned(),
            Some(id) => id,
            None => swarm.name.clone(),
        }
    }

    /// The value of `--swarm` in advice.
    pub(crate) fn option_for(&self, swarm: &Swarm) -> String {
        let word = self.word_for(swarm);
        if word == swarm.name { word } else { format!("{ID_MARK}{word}") }
    }

    /// The command that makes a swarm the current one.
    pub(crate) fn how_to_use(&self, swarm: &Swarm) -> String {
        format!("`roundtable login --use {}`", quoted(&self.word_for(swarm)))
    }
}
