//! What a data directory says about its node without being opened: its swarm, and how it was last started.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::former::LEFT_FILE;
use super::{DataError, NodeDirectory, SWARM_FILE, SwarmFile, or_full};
use crate::machine::reach::{Reach, is_on_network};
use roundtable_core::access::Secret;
use roundtable_core::codec::{decode, encode};
use roundtable_core::data_dir::{FileError, IDENTITY_FILE};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::Identity;
use roundtable_storage::DataDir;
use roundtable_wire::{ConflictKind, Lineage, SwarmConflict};

/// The file of [`LastStart`].
const START_FILE: &str = "start";
/// The file of the addresses that the node was told to announce, if any.
const ANNOUNCE_FILE: &str = "announce";
/// The file that says whether the node was started with the weight 0. Released binaries write none.
const WEIGHTLESS_FILE: &str = "weightless";
/// The file of the runtime directory that kept the node apart from the user's other nodes, if any.
const RUNTIME_FILE: &str = "runtime";
/// The file of the twin to which the node has given way, if any.
const TWIN_FILE: &str = "twin";
/// The file of the [`Lineage`], with its swarm.
const LINEAGE_FILE: &str = "lineage";

/// How a node was last started. The next start does the same, unless configured otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastStart {
    /// The requested name of the swarm; a ticket may have named another one.
    pub(crate) swarm: String,
    /// The addresses and tickets to join.
    pub(crate) join: Vec<Hidden<String>>,
    pub(crate) reach: Reach,
    pub(crate) mdns: Option<bool>,
    /// The port; `None`: `reach` has it.
    pub(crate) port: Option<u16>,
    /// The machine, if it has an id: several may share a home directory.
    pub(crate) machine: Option<String>,
}

/// The node of a data directory, running or not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DataDirInfo {
    /// Its swarm; `None`: the directory has no data.
    pub swarm: Option<SwarmId>,
    /// The secret of its swarm.
    pub secret: Option<Secret>,
    /// The name with which the node was last started; a ticket may have named another swarm.
    pub name: String,
    /// The name of its swarm.
    pub swarm_name: String,
    /// The machine that it last ran on.
    pub machine: Option<String>,
    /// The addresses and tickets with which it joined.
    pub joined: Vec<Hidden<String>>,
    /// The other members that it last knew.
    pub members: Vec<NodeId>,
    /// The addresses on which it was told to listen, if any.
    pub listen: Vec<String>,
    /// Whether it last had the weight 0; `None`: unknown.
    pub is_weightless: Option<bool>,
    /// Its last runtime directory, if that kept it apart from the user's other nodes.
    pub apart: Option<String>,
    /// Whether other machines could reach it, as far as that is known.
    pub is_on_network: bool,
    /// Whether it has left a swarm that goes on elsewhere. Then it has no swarm, but the names and the machine are set.
    pub has_left: bool,
}

/// A runtime directory as a data directory records it.
fn recorded(apart: &Path) -> String {
    std::path::absolute(apart).unwrap_or_else(|_| PathBuf::from(apart)).to_string_lossy().into_owned()
}

impl DataDirInfo {
    /// Whether the node last ran in this separate runtime directory, or with `None`, in a usual one.
    pub fn ran_in(&self, apart: Option<&Path>) -> bool {
        self.apart == apart.map(recorded)
    }

    /// The id of the node of a data directory. `None`: it has none yet, or the directory can't be read.
    pub fn id(path: &Path) -> Option<NodeId> {
        let bytes = DataDir::peek(path, IDENTITY_FILE).ok()??;
        Some(Identity::from_bytes(bytes.try_into().ok()?).node_id())
    }

    /// Where the node of a data directory last listened.
    pub fn last_reach(path: &Path) -> Option<Reach> {
        Some(Self::last_start(path)?.reach)
    }

    /// The port on which the node of a data directory last listened, unless it was told its addresses.
    pub fn last_port(path: &Path) -> Option<u16> {
        Self::last_start(path)?.port
    }

    fn last_start(path: &Path) -> Option<LastStart> {
        decode(&DataDir::peek(path, START_FILE).ok()??).ok()
    }

    /// Reads a data directory, which another process may have open.
    ///
    /// # Errors
    /// If this version cannot read the directory.
    pub fn read(path: &Path) -> Result<Self, DataError> {
        DataDir::check(path)?;
        let odd = |name| DataError::Contents { path: path.join(name).display().to_string() };
        let file: Option<SwarmFile> = match DataDir::peek(path, SWARM_FILE)? {
            Some(bytes) => SwarmFile::decode(&bytes).map_err(|_| odd(SWARM_FILE))?,
            None => None,
        };
        let Some(file) = file else {
            // A directory that has lost this file still has the data of a swarm.
            let names =
                std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.file_name());
            let mut swarms = names.filter_map(|name| name.to_str()?.parse::<SwarmId>().ok());
            return match swarms.next() {
                Some(_) => Err(DataError::Missing { path: path.join(SWARM_FILE) }),
                None => Ok(Self::after_leave(path).unwrap_or_default()),
            };
        };
        let last: Option<LastStart> = match DataDir::peek(path, START_FILE)? {
            Some(bytes) => Some(decode(&bytes).map_err(|_| odd(START_FILE))?),
            None => None,
        };
        let machine = last.as_ref().and_then(|last| last.machine.clone());
        let listen = match &last {
            Some(LastStart { reach: Reach::Exact(addresses), .. }) => addresses.clone(),
            _ => Vec::new(),
        };
        let is_on_network = last.as_ref().is_none_or(|last| is_on_network(&last.reach));
        let weightless = DataDir::peek(path, WEIGHTLESS_FILE).ok().flatten();
        let (name, joined) =
            last.map_or_else(|| (file.name.clone(), Vec::new()), |last| (last.swarm, last.join));
        Ok(Self {
            swarm_name: file.name,
            machine,
            swarm: Some(file.swarm),
            secret: file.secret.map(|Hidden(secret)| Secret::from_bytes(secret)),
            name,
            joined,
            members: file.members.iter().map(|member| member.node).collect(),
            listen,
            is_weightless: weightless.and_then(|bytes| decode(&bytes).ok()),
            apart: DataDir::peek(path, RUNTIME_FILE).ok().flatten().and_then(|bytes| decode(&bytes).ok()),
            is_on_network,
            has_left: false,
        })
    }

    /// Reads a directory without a swarm, if it has the note of a leave.
    fn after_leave(path: &Path) -> Option<Self> {
        let former = SwarmFile::decode(&DataDir::peek(path, LEFT_FILE).ok()??).ok()??;
        let last = Self::last_start(path);
        Some(Self {
            name: last.as_ref().map_or(&former.name, |last| &last.swarm).clone(),
            swarm_name: former.name,
            machine: last.and_then(|last| last.machine),
            has_left: true,
            ..Self::default()
        })
    }
}

impl NodeDirectory {
    pub(crate) fn directory(&self) -> &DataDir {
        &self.dir
    }

    /// How the node was last started. The node also works without it.
    pub(crate) fn last_start(&self) -> Option<LastStart> {
        let bytes = self.dir.load(START_FILE).unwrap_or_else(|error| {
            tracing::warn!(%error, "unknown how the node listened: it listens like a new one");
            None
        });
        decode(&bytes?).ok()
    }

    /// The addresses that the node was told to announce at its last start.
    pub(crate) fn last_announced(&self) -> Vec<String> {
        let bytes = self.dir.load(ANNOUNCE_FILE).unwrap_or_else(|error| {
            tracing::warn!(%error, "unknown what the node announced. Give --announce again.");
            None
        });
        bytes.and_then(|bytes| decode(&bytes).ok()).unwrap_or_default()
    }

    /// Saves the addresses that the node is told to announce.
    pub(crate) fn keep_announced(&self, addresses: &[String]) -> Result<(), DataError> {
        match self.keep_or_forget(ANNOUNCE_FILE, Some(addresses).filter(|it| !it.is_empty())) {
            Err(error) if error.is_full() => {
                tracing::warn!(%error, "the next start will need --announce again");
                Ok(())
            }
            kept => Ok(kept?),
        }
    }

    /// Saves whether the node has the weight 0, so that `up` gives the directory to a node of the same kind.
    pub(crate) fn keep_weightless(&self, is_weightless: bool) -> Result<(), DataError> {
        match self.dir.save(WEIGHTLESS_FILE, &encode(&is_weightless)) {
            // The node also works without the file.
            Err(error) if error.is_full() => Ok(()),
            kept => Ok(kept?),
        }
    }

    /// Saves the runtime directory, if that keeps the node `apart`.
    pub(crate) fn keep_runtime_directory(&self, apart: Option<&Path>) -> Result<(), DataError> {
        match self.keep_or_forget(RUNTIME_FILE, apart.map(recorded)) {
            // The node also works without the file.
            Err(error) if error.is_full() => Ok(()),
            kept => Ok(kept?),
        }
    }

    /// The twin to which the node with this id has given way.
    pub(crate) fn twin_of(&self, me: NodeId) -> Option<SwarmConflict> {
        let twin: SwarmConflict = decode(&self.dir.load(TWIN_FILE).ok()??).ok()?;
        (twin.kind == ConflictKind::Twin(me)).then_some(twin)
    }

    /// Saves that the node has given way to a twin, or no longer does. Blocks for some milliseconds.
    pub(crate) fn keep_twin(&self, twin: Option<SwarmConflict>) -> Result<(), FileError> {
        self.keep_or_forget(TWIN_FILE, twin)
    }

    /// The saved lineage of a swarm. Without one, the node learns it from the other members.
    pub(crate) fn lineage_of(&self, swarm: SwarmId) -> Lineage {
        self.load_of(swarm, LINEAGE_FILE).unwrap_or_default()
    }

    /// Saves the lineage of a swarm. Blocks for some milliseconds.
    pub(crate) fn keep_lineage(&self, swarm: SwarmId, lineage: &Lineage) -> Result<(), FileError> {
        self.dir.save(LINEAGE_FILE, &encode(&(swarm, lineage)))
    }

    pub(super) fn keep_or_forget(
        &self,
        name: &str,
        contents: Option<impl Serialize>,
    ) -> Result<(), FileError> {
        contents.map_or_else(|| self.dir.forget(name), |contents| self.dir.save(name, &encode(&contents)))
    }

    /// Whether a start was ever saved here.
    pub(super) fn has_start(&self) -> bool {
        !matches!(self.dir.load(START_FILE), Ok(None))
    }

    /// Saves how the node was started. Blocks for some milliseconds.
    pub(crate) fn keep_start(&self, start: &LastStart) -> Result<(), DataError> {
        // Without the file, the next start would take new entries for those of protocol 6.
        let is_needed = self.swarm.as_ref().is_some_and(|file| self.is_of_protocol_6(file.swarm));
        match self.dir.save(START_FILE, &encode(start)) {
            Err(error) if error.is_full() && !is_needed => {
                tracing::warn!(%error, "the next start will not know how this node listens");
                Ok(())
            }
            kept => kept.map_err(|error| or_full(error.into(), self.dir.path())),
        }
    }
}
