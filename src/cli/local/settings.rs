//! What a node keeps from one start to the next, beside its data: its weight, its zone and its ports.
//!
//! The file is in the node's data directory, or for a service in memory, in that of the service. A node also works
//! without it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::state;
use crate::output::advice::quoted;
use roundtable_core::hidden::Hidden;
use roundtable_node::internal::DataDirInfo;

pub(crate) const FILE: &str = "place.json";

/// The clients that a port is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    Redis,
    Http,
}

/// The settings that a node had at its last start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct SavedSettings {
    pub(crate) weight: Option<u32>,
    pub(crate) zone: Option<String>,
    /// The port for other nodes.
    pub(crate) port: Option<u16>,
    /// The ports that the node has chosen by itself, at any start.
    pub(crate) chosen: BTreeMap<Protocol, u16>,
    /// For each port that it took because a node of its own swarm had a better one, that better one.
    pub(crate) made_way: BTreeMap<u16, u16>,
    /// Where it has answered clients since its last start.
    pub(crate) serves: BTreeMap<Protocol, SocketAddr>,
}

impl SavedSettings {
    /// Reads the settings in a directory. An older version may have run the node last, so the node's own files take
    /// precedence.
    pub(crate) fn read(directory: &Path) -> Self {
        let saved = fs::read(directory.join(FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let saved: Self = saved.unwrap_or_default();
        let weight = match DataDirInfo::read(directory).ok().and_then(|node| node.is_weightless) {
            Some(true) => Some(0),
            _ => saved.weight.filter(|weight| *weight > 0),
        };
        Self { weight, port: DataDirInfo::last_port(directory).or(saved.port), ..saved }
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

/// The command that starts the node of a data directory again.
pub(crate) fn how_to_start(directory: &Path) -> String {
    if directory.parent() != state::directory().as_deref() {
        return format!("`roundtable up --data-dir {}`", quoted(&directory.to_string_lossy()));
    }
    // Beside a node with data, only its weight leads `up` to the directory of one without.
    let settings = Some(SavedSettings::read(directory)).filter(|settings| settings.weight == Some(0));
    format!("`roundtable up{}`", settings.unwrap_or_default().options())
}
