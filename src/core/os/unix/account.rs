//! This user, and the directory in which Roundtable keeps the user's state.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::process::geteuid;

/// The id of this user; root has 0.
pub fn user() -> Option<u32> {
    Some(geteuid().as_raw())
}

/// `$XDG_STATE_HOME/roundtable`, otherwise `~/.local/state/roundtable`, whoever owns it.
pub fn state_directory() -> Option<PathBuf> {
    let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")))?;
    Some(state.join("roundtable"))
}

/// The state directory below root's own home.
pub fn state_directory_of_root() -> Option<PathBuf> {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let home = users.lines().find_map(|line| line.strip_prefix("root:")?.split(':').nth(4));
    Some(Path::new(home.unwrap_or("/root")).join(".local/state/roundtable"))
}

/// The id of the user who owns a file.
pub fn owner(file: &fs::Metadata) -> Option<u32> {
    Some(file.uid())
}

/// Makes a link to a directory, for [`linked`]. Fails if `link` exists.
pub fn link(directory: &Path, link: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(directory, link)
}

/// Where a [`link`] leads.
pub fn linked(link: &Path) -> Option<PathBuf> {
    fs::read_link(link).ok()
}
