//! What a node keeps from one start to the next, beside its data: its weight, its zone and its ports.
//!
//! The file is in the node's data directory, or for a service in memory, in that of the service. A node also works
//! without it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::service::Record;
use super::{directories, state};
use crate::output::advice::quoted;
use roundtable_core::hidden::Hidden;
use roundtable_node::{KeptNode, Reach};

const FILE: &str = "place.json";

/// The clients that a port is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    Redis,
    Http,
}

/// A node's place in its swarm and on its machine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Place {
    pub(crate) weight: Option<u32>,
    pub(crate) zone: Option<String>,
    /// The port for other nodes.
    pub(crate) port: Option<u16>,
    /// The ports that the node has chosen by itself, at any start.
    pub(crate) chosen: BTreeMap<Protocol, u16>,
    /// Where it has answered clients since its last start.
    pub(crate) serves: BTreeMap<Protocol, SocketAddr>,
}

impl Place {
    /// Reads the place in a directory. A released program may have run the node last, so the node's own files count more.
    pub(crate) fn read(directory: &Path) -> Self {
        let saved = fs::read(directory.join(FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let saved: Self = saved.unwrap_or_default();
        let weight = match KeptNode::read(directory).ok().and_then(|node| node.is_weightless) {
            Some(true) => Some(0),
            _ => saved.weight.filter(|weight| *weight > 0),
        };
        Self { weight, port: KeptNode::last_port(directory).or(saved.port), ..saved }
    }

    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        state::write_private(&directory.join(FILE), &Hidden(serde_json::to_string(self)?))
    }

    /// The options of `up` for this weight and zone, each after a space.
    pub(crate) fn options(&self) -> String {
        let weight = self.weight.map(|weight| format!(" --weight {weight}"));
        let zone = self.zone.as_ref().map(|zone| format!(" --zone {}", quoted(zone)));
        weight.into_iter().chain(zone).collect()
    }
}

/// The ports that this user's nodes keep, whether they run or not.
#[derive(Debug, Default)]
pub(crate) struct KeptPorts(Vec<(PathBuf, Place)>);

impl KeptPorts {
    /// Those of all nodes but the one in the directory `own`.
    pub(crate) fn beside(own: Option<&Path>) -> Self {
        let own = own.and_then(|own| own.canonicalize().ok());
        let services = Record::of_this_machine().0;
        let of_services = services.iter().filter(|it| it.end.is_none()).filter_map(Record::home);
        let all = directories::all().into_iter().map(|(path, _)| path).chain(of_services.map(Path::to_owned));
        let others = all.filter(|path| path.canonicalize().ok() != own);
        Self(others.map(|path| (path.clone(), Place::read(&path))).collect())
    }

    /// The directory of the node that keeps this port for its clients.
    pub(crate) fn keeper(&self, port: u16) -> Option<&Path> {
        let keeps = |place: &Place| {
            place
                .chosen
                .values()
                .copied()
                .chain(place.serves.values().map(SocketAddr::port))
                .any(|it| it == port)
        };
        self.0.iter().find(|(_, place)| keeps(place)).map(|(path, _)| path.as_path())
    }

    /// The ports for other nodes. A firewall may admit only the first one, so a node on the network leaves none to nodes
    /// on loopback, which are found at any port.
    pub(crate) fn of_nodes(&self, is_on_network: bool) -> BTreeSet<u16> {
        let counts = |path: &Path| !is_on_network || KeptNode::last_reach(path) != Some(Reach::ThisMachine);
        self.0.iter().filter(|(path, _)| counts(path)).filter_map(|(_, place)| place.port).collect()
    }
}

/// The command that starts the node of a data directory again.
pub(crate) fn how_to_start(directory: &Path) -> String {
    if directory.parent() != state::directory().as_deref() {
        return format!("`roundtable up --data-dir {}`", quoted(&directory.to_string_lossy()));
    }
    // Beside a node with data, only its weight leads `up` to the directory of one without.
    let place = Some(Place::read(directory)).filter(|place| place.weight == Some(0));
    format!("`roundtable up{}`", place.unwrap_or_default().options())
}
