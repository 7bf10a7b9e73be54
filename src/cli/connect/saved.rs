//! The saved choice of a swarm.
//!
//! Machines may share a home directory, and a runtime directory may keep nodes apart, so the file has a choice for each.

use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::logins::id;
use crate::local::state;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_core::private;
use roundtable_net::Ticket;
use roundtable_node::internal::machine_id;

const FILE: &str = "current.json";
/// The most choices in the file. The oldest one goes first.
const MAX_CHOICES: usize = 256;

/// The swarm that commands use unless they name another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Saved {
    pub(crate) name: String,
    /// `None`: the swarm of the service with that name, or else the only swarm with that name.
    pub(crate) swarm: Option<SwarmId>,
    /// The user has chosen it with `login --use`, so `up` and `service` use it too.
    pub(crate) is_fixed: bool,
    /// The [keys](super::known::Swarm::key) of the swarms that the account knew at that moment. Commands use the chosen
    /// swarm even while one of those runs. `None`: version 0.2.0 has saved the choice.
    pub(crate) chosen_over: Option<Vec<Option<SwarmId>>>,
    /// Whether the swarm has been on a network, so that it may go on elsewhere. `None`: unknown.
    pub(crate) is_on_network: Option<bool>,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    machine: Option<String>,
    apart: Option<PathBuf>,
    /// The id of the last login at that time. The last release ignores an entry without it.
    login: Option<String>,
    saved: Saved,
}

impl Entry {
    fn is_for(&self, apart: Option<&Path>) -> bool {
        self.apart.as_deref() == apart && self.machine == machine_id()
    }
}

impl Saved {
    pub(super) fn read(apart: Option<&Path>) -> Option<Self> {
        entries().into_iter().find(|entry| entry.is_for(apart)).map(|entry| entry.saved)
    }

    pub(super) fn write(
        saved: Option<Self>,
        apart: Option<&Path>,
        last_login: Option<&Ticket>,
    ) -> io::Result<()> {
        let directory = state::directory().ok_or_else(|| io::Error::other(crate::os::words::NO_HOME))?;
        let others = entries().into_iter().filter(|entry| !entry.is_for(apart));
        let machine = machine_id();
        let login = last_login.map(id);
        let entry = saved.map(|saved| Entry { machine, apart: apart.map(Path::to_owned), login, saved });
        let entries: Vec<Entry> = entry.into_iter().chain(others).take(MAX_CHOICES).collect();
        private::make_directory(&directory)?;
        state::write_private(&directory.join(FILE), &Hidden(serde_json::to_string(&entries)?))
    }
}

fn entries() -> Vec<Entry> {
    let json = state::directory().and_then(|directory| fs::read(directory.join(FILE)).ok());
    json.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
}
