//! Which ports a node takes if its options name none.
//!
//! 1. A node keeps the port that it has announced.
//! 2. Without one, it takes the usual port, or the next that is neither in use nor reserved. Only services reserve ports,
//!    and nodes of swarms with another name: staging must not answer the clients of production. A node without data on
//!    loopback also leaves a node on the network its port for links, which tickets name.
//! 3. The one exception to the first rule: it has *made way* for a node of its own swarm that no longer keeps that port,
//!    such as one in memory. It then tries that port again.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::local::directories;
use crate::local::settings::SavedSettings;
use crate::systemd::Record;
use roundtable_core::id::SwarmId;
use roundtable_net::port_in;
use roundtable_net::rendezvous::Registration;
use roundtable_node::internal::DataDirInfo;

/// Ports that a node tries, from the usual one on.
const PORTS_TO_TRY: usize = 100;

/// Another node of this user on this machine, running or not.
#[derive(Debug, Clone, Default)]
pub(crate) struct OtherNode {
    pub(crate) home: PathBuf,
    pub(crate) swarm_name: String,
    pub(crate) swarm: Option<SwarmId>,
    pub(crate) is_service: bool,
    pub(crate) is_on_network: bool,
    pub(crate) settings: SavedSettings,
}

impl OtherNode {
    fn read(home: PathBuf, swarm_name: String, swarm: Option<SwarmId>, is_service: bool) -> Self {
        let is_on_network = directories::is_on_network(&home);
        let settings = SavedSettings::read(&home);
        Self { home, swarm_name, swarm, is_service, is_on_network, settings }
    }

    fn has(&self, port: u16) -> bool {
        let SavedSettings { port: of_nodes, chosen, serves, .. } = &self.settings;
        let mut ports =
            of_nodes.iter().chain(chosen.values()).copied().chain(serves.values().map(SocketAddr::port));
        ports.any(|it| it == port)
    }
}

/// The ports of other nodes, as far as they matter to one node.
#[derive(Debug)]
pub(crate) struct KeptPorts {
    reserving: Vec<OtherNode>,
    of_same_swarm: Vec<OtherNode>,
    /// The ports for links of all other nodes that are on the network.
    on_network: BTreeSet<u16>,
}

impl KeptPorts {
    /// For the node in the directory `own`. Without data there, it will be in a swarm of this name.
    pub(crate) fn read(own: Option<&Path>, name: &str) -> Self {
        let services = Record::of_this_machine().0.into_iter().filter(|it| it.end.is_none());
        let services =
            services.filter_map(|it| Some(OtherNode::read(it.home()?.into(), it.name, it.swarm, true)));
        let nodes = directories::all()
            .into_iter()
            .map(|(path, it)| OtherNode::read(path, it.swarm_name, it.swarm, false));
        let own = own.and_then(|own| own.canonicalize().ok());
        let others = nodes.chain(services).filter(|it| it.home.canonicalize().ok() != own);
        match own.as_deref().and_then(|own| DataDirInfo::read(own).ok()).filter(|node| node.swarm.is_some()) {
            Some(node) => Self::of(others, &node.swarm_name, node.swarm),
            None => Self::of(others, name, None),
        }
    }

    pub(crate) fn of(others: impl Iterator<Item = OtherNode>, name: &str, swarm: Option<SwarmId>) -> Self {
        let (reserving, mut of_same_swarm): (Vec<_>, Vec<_>) =
            others.partition(|it| it.is_service || it.swarm_name != name);
        let on_network = of_same_swarm.iter().chain(&reserving).filter(|it| it.is_on_network);
        let on_network = on_network.filter_map(|it| it.settings.port).collect();
        of_same_swarm.retain(|it| it.swarm == swarm);
        Self { reserving, of_same_swarm, on_network }
    }

    /// A firewall may admit only the usual port for nodes. So a node on the network leaves none to nodes on loopback,
    /// which are found at any port.
    pub(crate) fn for_node(mut self, is_on_network: bool) -> Self {
        for other in self.reserving.iter_mut().filter(|other| is_on_network && !other.is_on_network) {
            other.settings.port = None;
        }
        self
    }

    /// The directory of the node that reserves a port.
    pub(crate) fn keeper(&self, port: u16) -> Option<&Path> {
        self.reserving.iter().find(|it| it.has(port)).map(|it| it.home.as_path())
    }

    /// The reserved ports for links between nodes.
    pub(crate) fn of_nodes(&self) -> BTreeSet<u16> {
        self.reserving.iter().filter_map(|it| it.settings.port).collect()
    }

    /// The ports for links that a new node without data on loopback leaves free. Its clients find it at any port.
    pub(crate) fn left_by_weightless(&self) -> BTreeSet<u16> {
        &self.of_nodes() | &self.on_network
    }

    pub(crate) fn is_of_same_swarm(&self, port: u16) -> bool {
        self.of_same_swarm.iter().any(|it| it.has(port))
    }

    /// The choice of one port, for a node that had `last` with these settings.
    pub(crate) fn choice(&self, usual: u16, last: Option<u16>, settings: &SavedSettings) -> PortChoice {
        let mut unreserved = (usual..=u16::MAX).filter(|port| self.keeper(*port).is_none());
        let first = unreserved.next().unwrap_or(usual);
        let made_way = |port: &u16| settings.made_way.get(port) == Some(&first);
        let own = last.filter(|port| !made_way(port) || self.is_of_same_swarm(first));
        let order = own.into_iter().chain([first]).chain(last).chain(unreserved).take(PORTS_TO_TRY).collect();
        PortChoice { own, had_made_way: last.as_ref().is_some_and(made_way), first, order }
    }
}

/// The ports that a node tries for one purpose.
#[derive(Debug)]
pub(crate) struct PortChoice {
    pub(crate) own: Option<u16>,
    had_made_way: bool,
    /// The usual port, or the first after it that nobody reserves.
    first: u16,
    /// The best first.
    pub(crate) order: Vec<u16>,
}

impl PortChoice {
    /// The entry in [`SavedSettings::made_way`], if any, of a node that has got this port. `in_own_swarm` has the ports of
    /// the nodes that run here in its swarm.
    pub(crate) fn made_way(&self, port: u16, in_own_swarm: &BTreeSet<u16>) -> Option<(u16, u16)> {
        let has_made_way =
            if Some(port) == self.own { self.had_made_way } else { in_own_swarm.contains(&self.first) };
        (has_made_way && port != self.first).then_some((port, self.first))
    }
}

/// All ports of these running nodes.
pub(crate) fn used_by(nodes: &[Registration]) -> BTreeSet<u16> {
    let for_nodes = nodes.iter().flat_map(|node| &node.addresses).filter_map(|address| port_in(address));
    for_nodes.chain(nodes.iter().flat_map(|node| node.client_ports.iter().copied())).collect()
}
