//! The user's state directory, and the data directories that it knows.
//!
//! `up` keeps its data directories there, each with a number as its name, and a link to each directory elsewhere. A node
//! only reads them, so that it doesn't create a swarm of which a stopped node has the data.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::data::DataDirInfo;
use crate::machine;
use roundtable_core::os;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::rendezvous::Registration;

/// The folder with the links.
pub const LINKS: &str = "elsewhere";
/// The most links that are read.
const MAX_LINKS: usize = 256;

/// The id of the user who has run this process as root, by `sudo`.
pub fn caller_of_sudo() -> Option<u32> {
    let caller = std::env::var("SUDO_UID").ok()?.parse().ok()?;
    (caller != 0 && os::user() == Some(0)).then_some(caller)
}

/// The state directory of this user; `None` if there is no home directory.
///
/// `sudo -E` passes on the home of its user. Files of root would lock that user out, so root takes its own home, unless
/// it has a node there already. A [`Sandbox`] has its own directory.
pub fn state_directory() -> Option<PathBuf> {
    if let Some(sandbox) = Sandbox::current() {
        return Some(sandbox.state_directory());
    }
    let named = os::state_directory()?;
    let owner = |path: &Path| os::owner(&path.metadata().ok()?);
    let caller = caller_of_sudo();
    let is_of_caller = caller.is_some()
        && named.ancestors().find_map(owner) == caller
        && nodes_in(&named).all(|node| owner(&node) != Some(0));
    if !is_of_caller {
        return Some(named);
    }
    os::state_directory_of_root()
}

/// The directories of nodes: their names are numbers.
pub fn nodes_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
        .map(|entry| entry.path())
}

/// The links to data directories that are elsewhere.
pub fn links(state: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(state.join(LINKS)).into_iter().flatten().flatten().take(MAX_LINKS).map(|link| link.path())
}

/// The paths of this user's data directories, which may no longer exist.
fn known_paths() -> BTreeSet<PathBuf> {
    let Some(state) = state_directory() else { return BTreeSet::new() };
    nodes_in(&state).chain(links(&state).filter_map(|link| os::linked(&link))).collect()
}

/// Whether a data directory of this user can't be read, so that it may be of any swarm.
pub fn has_unreadable_directory() -> bool {
    known_paths().iter().any(|path| path.try_exists().unwrap_or(true) && DataDirInfo::read(path).is_err())
}

/// The directories of this user's nodes on this machine that are in a swarm. What can't be read is left out.
pub fn data_directories() -> Vec<(PathBuf, DataDirInfo)> {
    let machine = machine::id();
    let is_here =
        |node: &DataDirInfo| node.machine.as_ref().zip(machine.as_ref()).is_none_or(|(a, b)| a == b);
    let nodes =
        known_paths().into_iter().filter_map(|path| DataDirInfo::read(&path).ok().map(|node| (path, node)));
    nodes.filter(|(_, node)| node.swarm.is_some() && is_here(node)).collect()
}

/// Leaves out the running nodes that may be a test beside this user's swarm, so that no new node takes their secret. A
/// directory then has the data of an earlier swarm with their name and another secret. `apart` is the runtime directory, if
/// that is a separate one.
pub(crate) fn without_tests(mut nodes: Vec<Registration>, apart: Option<&Path>) -> Vec<Registration> {
    if !nodes.is_empty() {
        let directories = data_directories();
        nodes.retain(|node| !directories.iter().any(|(_, kept)| kept.ran_in(apart) && precedes(kept, node)));
    }
    nodes
}

/// Whether a directory has the data of an earlier swarm with the same name as the swarm that this node has begun here.
fn precedes(kept: &DataDirInfo, node: &Registration) -> bool {
    let on_disk = node.member_of().filter(|swarm| !swarm.seems_in_memory());
    let is_earlier = kept.swarm.is_some_and(|kept| on_disk.is_none_or(|swarm| kept.date() < swarm.date()));
    let is_namesake = kept.swarm_name == node.swarm && !node.is_of(kept.secret.as_ref());
    is_namesake && is_earlier && !node.is_invited && kept.is_weightless != Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::access::Secret;
    use roundtable_core::id::SwarmId;
    use roundtable_net::rendezvous::RegisteredStage;

    #[test]
    fn only_a_later_namesake_that_began_here_may_be_a_test() {
        let born = |second: u64| SwarmId::new(1 << 100).dated(second * 1000);
        let kept = DataDirInfo {
            swarm: Some(born(5)),
            swarm_name: "shop".to_owned(),
            secret: Some(Secret::random()),
            ..DataDirInfo::default()
        };
        let node = |name: &str, swarm, is_invited| {
            let fields = serde_json::json!({"swarm": name, "node": "", "addresses": []});
            let stage = RegisteredStage::Member(swarm);
            Registration { stage, is_invited, ..serde_json::from_value(fields).unwrap() }
        };
        assert!(precedes(&kept, &node("shop", born(6), false)));
        assert!(precedes(&kept, &node("shop", SwarmId::in_memory(1).dated(4000), false)));
        assert!(!precedes(&kept, &node("shop", born(4), false)));
        assert!(!precedes(&kept, &node("shop", born(6), true)));
        assert!(!precedes(&kept, &node("staging", born(6), false)));
        assert!(!precedes(&DataDirInfo { secret: None, ..kept }, &node("shop", born(6), false)));
    }
}
