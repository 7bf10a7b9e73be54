//! The directory in which this program keeps a user's data.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::os;
use crate::output::exit::Failure;
use crate::output::render::note;
use roundtable_core::hidden::Hidden;
use roundtable_core::os::{PATIENCE, rename};
use roundtable_core::private;

/// The id of the user who has run this process as root, by `sudo`.
pub(super) fn caller_of_sudo() -> Option<u32> {
    let caller = std::env::var("SUDO_UID").ok()?.parse().ok()?;
    (caller != 0 && is_root()).then_some(caller)
}

/// The state directory of this user; `None` if there is no home directory.
///
/// `sudo -E` passes on the home of its user. Files of root would lock that user out, so root takes its own home, unless
/// it has a node there already.
pub(crate) fn directory() -> Option<PathBuf> {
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

pub(crate) fn is_root() -> bool {
    os::user() == Some(0)
}

/// Whether a node keeps its data there.
pub(crate) fn has_node() -> bool {
    directory().is_some_and(|path| nodes_in(&path).next().is_some())
}

/// The directories of nodes: their names are numbers.
pub(super) fn nodes_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
        .map(|entry| entry.path())
}

/// Keeps root out of the data of another user, whose node could not read root's files. The system keeps other users out.
/// `None`: the default directories.
pub(crate) fn check_owner(data_dir: Option<&Path>) -> Result<(), Failure> {
    if !is_root() {
        return Ok(());
    }
    let paths: Vec<PathBuf> = match data_dir {
        Some(path) => vec![path.to_owned()],
        None => directory().iter().flat_map(|state| nodes_in(state)).collect(),
    };
    // Each start replaces this file. An empty directory, such as a volume, may belong to anyone.
    let owners =
        paths.iter().filter_map(|path| Some((os::owner(&path.join("swarm").metadata().ok()?)?, path)));
    match owners.min() {
        Some((user, path)) if user != 0 && owner_of_new_files(path).ok().flatten() != Some(user) => {
            Err(Failure::other(format!(
                "not started: {} has the data of the user {user}, who could no longer use it. Run this command as \
                 that user, or give another --data-dir.",
                path.display()
            )))
        }
        _ => Ok(()),
    }
}

/// Some file systems, such as NFS, show root's own files as those of another user.
fn owner_of_new_files(directory: &Path) -> io::Result<Option<u32>> {
    let path = directory.join(format!("owner-{:016x}", rand::random::<u64>()));
    let file = private::file().create_new(true).open(&path)?;
    fs::remove_file(path)?;
    Ok(os::owner(&file.metadata()?))
}

/// Writes a secret into a file that only its owner can read. Replaces the file if there is one.
pub(crate) fn write_private(path: &Path, secret: &Hidden<String>) -> io::Result<()> {
    keep_if_unreadable(path)?;
    // An existing file could be open in another program, so it must be new.
    replace(path, |new| writeln!(private::file().create_new(true).open(new)?, "{}", secret.0))
}

/// Renames a file that can't be read, and says so. The new content lacks what it has, such as the last copy of a ticket.
fn keep_if_unreadable(path: &Path) -> io::Result<()> {
    let Err(error) = PATIENCE.retry(path, || fs::read(path)) else { return Ok(()) };
    if error.kind() != io::ErrorKind::NotFound && path.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
        let kept = path.with_added_extension(format!("kept-{:08x}", rand::random::<u32>()));
        rename(path, &kept)?;
        note(&format!(
            "roundtable: cannot read {} ({error}), so it is kept as {}",
            path.display(),
            kept.display()
        ));
    }
    Ok(())
}

/// Whether `text` is a number of this many hexadecimal digits, as in the names that this program generates.
pub(crate) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// The name that a file gets in the end, if [`replace`] has not finished it. Any other name is returned as it is.
pub(crate) fn finished_name(name: &str) -> &str {
    name.rsplit_once('.').filter(|(_, suffix)| is_hex(suffix, 16)).map_or(name, |(name, _)| name)
}

/// Replaces a file of this program's own by the one that `create` makes, at once and durably.
pub(crate) fn replace(path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
    let new = path.with_added_extension(format!("{:016x}", rand::random::<u64>()));
    let replaced = create(&new).and_then(|()| os::sync_file(&new)).and_then(|()| rename(&new, path));
    // The name is left after a failure, and if both names were links to one file.
    drop(fs::remove_file(new));
    replaced.and_then(|()| os::sync_name(path))
}
