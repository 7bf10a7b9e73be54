//! Keeps the backup of another swarm that a new backup replaces.
//!
//! After a machine was set up anew, its nightly job would replace the only copy of the lost swarm with that of an empty one.
//! Two such files stay beside the backup: the latest, and the largest of the earlier ones. Their names are hidden, so
//! that no loop over the directory takes them for backups of the present swarm.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::local::user_file::{followed, hidden_beside, or_stdout};
use crate::os::sync_name;
use crate::output::advice::followed_by;
use crate::output::exit::Failure;
use crate::output::render::{note, visible};
use roundtable_client::backup::{BackupReader, FileError, Header};
use roundtable_client::report::units;
use roundtable_core::id::SwarmId;
use roundtable_core::os::rename;

const LATEST: &str = ".roundtable.latest";
const LARGEST: &str = ".roundtable.largest";
/// Maximum number of hidden copies that an error names.
const MAX_NAMED: usize = 16;

/// Keeps the file at `path` if it is or may be a backup of another swarm than `ours`, and says so.
pub(super) async fn keep_if_of_other_swarm(path: &Path, ours: SwarmId) -> Result<(), Failure> {
    let theirs = match header_of(path).await {
        Ok(Some(header)) if header.swarm != ours => {
            format!("a backup of another swarm, `{}` {}", visible(header.name.as_bytes()), header.swarm)
        }
        Ok(_) | Err(FileError::NotABackup | FileError::Damaged(_)) => return Ok(()),
        Err(FileError::Format(_)) => "a backup of a later version".to_owned(),
        Err(error) => format!("possibly a backup of another swarm ({error})"),
    };
    let shown = path.display();
    let kept = keep(path).map_err(|error| {
        Failure::other(format!(
            "no backup was written: {shown} is {theirs}, which cannot be kept under another name ({error}). Give \
             another file."
        ))
        .caused_by(&error)
    })?;
    note(&format!("roundtable: {shown} was {theirs}. That one is kept as {}", kept.display()));
    Ok(())
}

/// `None`: there is no ordinary file.
async fn header_of(path: &Path) -> Result<Option<Header>, FileError> {
    if !found(path)?.is_some_and(|file| file.is_file()) {
        return Ok(None);
    }
    let mut file = tokio::fs::File::open(path).await?;
    Ok(Some(BackupReader::begin(&mut file).await?.header().clone()))
}

/// `None`: nothing has this name.
fn found(path: &Path) -> io::Result<Option<fs::Metadata>> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// If a backup to `file` has failed for lack of room, names the hidden copies that take some.
pub(super) fn explain(mut failure: Failure, file: &Path) -> Failure {
    let file = followed(or_stdout(file)).filter(|_| failure.lacks_room);
    let copies = file.as_deref().and_then(Path::parent).map_or_default(hidden_copies);
    if copies.is_empty() {
        return failure;
    }
    let name = |(bytes, path): &(u64, PathBuf)| format!("{} ({})", path.display(), units::bytes(*bytes));
    let mut names = copies.iter().take(MAX_NAMED).map(name).collect::<Vec<_>>().join(", ");
    if copies.len() > MAX_NAMED {
        names = format!("{names}, and {} smaller ones", copies.len() - MAX_NAMED);
    }
    let advice = format!(
        "Hidden backups of other swarms take room there: {names}. Each may be a last copy. Look at one with \
         `roundtable export --from FILE --summary`, and move or delete those that you don't need."
    );
    failure.message = followed_by(&failure.message, &advice);
    failure
}

/// The sizes and paths of the files that were kept in a directory, the largest first.
fn hidden_copies(directory: &Path) -> Vec<(u64, PathBuf)> {
    // The parent of a bare name is empty.
    let entries = fs::read_dir(directory.join(".")).into_iter().flatten().flatten();
    let copy = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let text = name.to_string_lossy();
        let is_kept = text.starts_with('.') && (text.ends_with(LATEST) || text.ends_with(LARGEST));
        is_kept.then(|| Some((entry.metadata().ok()?.len(), directory.join(&name))))?
    };
    let mut copies: Vec<_> = entries.filter_map(copy).collect();
    copies.sort_by(|one, other| other.cmp(one));
    copies
}

/// Gives the file a hidden name, and returns that. It needs no room on the disk.
fn keep(path: &Path) -> io::Result<PathBuf> {
    let latest = hidden_beside(path, LATEST);
    let largest = hidden_beside(path, LARGEST);
    let length = |path| found(path).map(|file| file.map(|file| file.len()));
    if length(&latest)? > length(&largest)? {
        rename(&latest, &largest)?;
    } else if length(&latest)?.is_some() {
        fs::remove_file(&latest)?;
    }
    // With a link, the file keeps its own name until the new backup replaces it. FAT has no links.
    fs::hard_link(path, &latest).or_else(|_| rename(path, &latest))?;
    sync_name(&latest)?;
    Ok(latest)
}

#[cfg(test)]
#[test]
fn the_latest_and_the_largest_stay() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shop.rtb");
    let read = |suffix| fs::read_to_string(hidden_beside(&path, suffix)).unwrap_or_default();
    for (replaced, earlier) in
        [("lost", ""), ("a", "lost"), ("b", "lost"), ("larger", "lost"), ("c", "larger")]
    {
        fs::write(&path, replaced).unwrap();
        keep(&path).unwrap();
        fs::remove_file(&path).unwrap();
        assert_eq!([read(LATEST), read(LARGEST)], [replaced, earlier]);
    }
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 2);
}
