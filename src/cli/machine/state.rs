//! The directory in which this program keeps a user's data.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The state directory of this user; `None` if there is no home directory.
///
/// `sudo -E` passes on the home of its user. Files of root would lock that user out, so root takes its own home, unless
/// it has a node there already.
pub(crate) fn directory() -> Option<PathBuf> {
    let named = of_environment()?;
    let owner = |path: &Path| Some(path.metadata().ok()?.uid());
    let caller = std::env::var("SUDO_UID").ok().and_then(|id| id.parse().ok()).filter(|id| *id != 0);
    let is_of_caller = rustix::process::geteuid().is_root()
        && caller.is_some()
        && named.ancestors().find_map(owner) == caller
        && nodes_in(&named).all(|node| owner(&node) != Some(0));
    if !is_of_caller {
        return Some(named);
    }
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let home = users.lines().find_map(|line| line.strip_prefix("root:")?.split(':').nth(4));
    Some(Path::new(home.unwrap_or("/root")).join(".local/state/roundtable"))
}

/// `$XDG_STATE_HOME/roundtable`, otherwise `~/.local/state/roundtable`, whoever owns it.
pub(crate) fn of_environment() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    Some(state.join("roundtable"))
}

/// Whether a node keeps its data there.
pub(crate) fn has_node() -> bool {
    directory().is_some_and(|path| nodes_in(&path).next().is_some())
}

/// The directories of nodes: their names are numbers.
fn nodes_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
        .map(|entry| entry.path())
}
