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
use roundtable_node::internal::account::nodes_in;
pub(crate) use roundtable_node::internal::account::{caller_of_sudo, state_directory as directory};

pub(crate) fn is_root() -> bool {
    os::user() == Some(0)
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
