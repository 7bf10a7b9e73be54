//! The swarm that a node has left, if it goes on elsewhere. The next start waits for it, and creates no second one.
//!
//! The note is the last swarm file under another name, which earlier releases ignore. It counts only while the directory
//! is in no swarm. It stays until the next leave, because a node that stops just after it has joined is in none again.

use std::path::PathBuf;

use super::{HeldData, NodeDirectory, SwarmFile};
use crate::machine::reach::is_near;
use roundtable_core::access::{AccessList, Secret};
use roundtable_core::data_dir::{DataError, FileError};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_net::{Interfaces, canonical};
use roundtable_protocol::RememberedMember;
use roundtable_ring::Host;

/// The file of the [`FormerSwarm`].
pub(super) const LEFT_FILE: &str = "left";
/// The most members that the next start dials, and the most addresses of each.
const MAX_DIALLED: (usize, usize) = (8, 2);

/// A swarm that the node of a directory has left.
#[derive(Debug, Clone)]
pub(crate) struct FormerSwarm {
    pub(crate) name: String,
    pub(crate) secret: Option<Secret>,
    pub(crate) access: Option<AccessList>,
    /// Where its members were.
    pub(crate) addresses: Vec<String>,
}

impl NodeDirectory {
    /// From now on, a leave of this node is noted.
    pub(crate) fn note_leave_of(&mut self, me: NodeId) {
        self.noted_node = Some(me);
    }

    /// The note's path. To delete it lets the node create a swarm again.
    pub(crate) fn former_path(&self) -> PathBuf {
        let path = self.dir.path().join(LEFT_FILE);
        std::path::absolute(&path).unwrap_or(path)
    }

    /// The swarm that the node has left; `None` if it is in one.
    pub(crate) fn former_swarm(&self) -> Result<Option<FormerSwarm>, DataError> {
        if self.swarm.is_some() {
            return Ok(None);
        }
        let Some(bytes) = self.dir.load(LEFT_FILE)? else { return Ok(None) };
        let file = SwarmFile::decode(&bytes).ok().flatten().ok_or_else(|| self.odd(LEFT_FILE))?;
        let interfaces = Interfaces::read();
        let members = file.members.iter().take(MAX_DIALLED.0);
        let addresses =
            members.flat_map(|it| network_addresses(it, &interfaces).into_iter().take(MAX_DIALLED.1));
        Ok(Some(FormerSwarm {
            name: file.name,
            secret: file.secret.map(|Hidden(secret)| Secret::from_bytes(secret)),
            access: file.access,
            addresses: addresses.collect(),
        }))
    }

    /// Notes the swarm that the node leaves with these `holds`, or forgets an earlier one.
    pub(super) fn note_leave(&self, file: &SwarmFile, holds: HeldData) -> Result<(), FileError> {
        // The last node leaves with its empty replicas, perhaps before it hears that the others are gone.
        let Some(me) = self.noted_node.filter(|_| holds != HeldData::EmptyReplicas) else {
            return self.dir.forget(LEFT_FILE);
        };
        let interfaces = Interfaces::read();
        let is_elsewhere = |member: &RememberedMember| {
            // Containers share the boot of their host, but not its addresses.
            let addresses = network_addresses(member, &interfaces);
            self.hosts.get(&me).zip(self.hosts.get(&member.node)).is_some_and(are_apart)
                || !(addresses.is_empty() || addresses.iter().any(|it| interfaces.is_inward(it)))
        };
        if file.members.iter().any(is_elsewhere) {
            self.dir.save(LEFT_FILE, &file.encode())
        } else {
            self.dir.forget(LEFT_FILE)
        }
    }
}

/// The addresses of a member, without those that many machines have: loopback, and that of Docker's bridge.
fn network_addresses(member: &RememberedMember, interfaces: &Interfaces) -> Vec<String> {
    let addresses = member.addresses.iter().filter(|it| !is_near(it));
    interfaces.worth_dialling(addresses.filter_map(|it| canonical(it).ok()).collect())
}

/// Whether two hosts are known to be different machines. A member that is not back since a reboot has the previous name.
fn are_apart((ours, theirs): (&Host, &Host)) -> bool {
    ours.machine.is_some()
        && theirs.machine.is_some()
        && theirs.machine != ours.machine
        && theirs.machine != ours.previous_machine
}
