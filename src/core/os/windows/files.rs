//! Files and directories on Windows.
//!
//! A file has no mode here. It inherits the rights of its directory, which are the user's alone below the user's profile.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Once;

use crate::os::{DiskSpace, Patience};

/// Another program may keep a file from being opened, renamed or removed.
pub const PATIENCE: Patience = Patience::WINDOWS;
/// The variable that names the directory for temporary files.
pub const TEMPORARY_VARIABLE: &str = "TMP";
/// The error numbers for a bad medium: `ERROR_CRC` and `ERROR_IO_DEVICE`.
pub const BAD_MEDIUM: &[i32] = &[23, 1117];
/// The error number for too many open files: `ERROR_TOO_MANY_OPEN_FILES`.
pub const OUT_OF_FILES: &[i32] = &[4];

/// The right to add a directory to a directory.
const FILE_ADD_SUBDIRECTORY: u32 = 0x4;
/// Without this flag, a directory can't be opened.
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

/// Creates a directory, and those above it, unless they exist. See [`keeps_private`].
pub fn make_private_dir(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

/// To open or create a file for writing. See [`keeps_private`].
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    options
}

/// Whether private files are private at this existing path: below the user's profile. Elsewhere, the user must set the
/// rights.
pub fn keeps_private(path: &Path) -> bool {
    let profile = std::env::home_dir().and_then(|profile| profile.canonicalize().ok());
    profile.zip(path.canonicalize().ok()).is_some_and(|(profile, path)| path.starts_with(profile))
}

/// Fails if a sync would do nothing at this path, which need not exist. Other file systems than NTFS answer the sync of
/// a directory with success, and write nothing.
pub fn check_durable(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let existing = path.ancestors().find(|above| above.exists()).unwrap_or(&path);
    let volume = volume_of(existing)?;
    let mut kind = String::new();
    winsafe::GetVolumeInformation(Some(&volume), None, None, None, None, Some(&mut kind)).map_err(into_io)?;
    check_file_system(&volume, &kind)
}

/// The root directory of the volume that has this file, after any links.
fn volume_of(path: &Path) -> io::Result<String> {
    winsafe::GetVolumePathName(&path.canonicalize()?.to_string_lossy()).map_err(into_io)
}

fn into_io(error: winsafe::co::ERROR) -> io::Error {
    io::Error::from_raw_os_error(error.raw().cast_signed())
}

fn check_file_system(volume: &str, kind: &str) -> io::Result<()> {
    // Samba calls any file system NTFS.
    let kind = if volume.starts_with(r"\\?\UNC\") { "a network share" } else { kind };
    if kind == "NTFS" {
        return Ok(());
    }
    let message = format!(
        "it is on {kind}, where a power cut could lose acknowledged writes, so nothing was changed. Choose a directory \
         on a local drive with NTFS."
    );
    Err(io::Error::new(io::ErrorKind::Unsupported, message))
}

/// Opens a directory, so that it can be synced.
pub fn open_dir(path: &Path) -> io::Result<File> {
    PATIENCE.retry(path, || open_dir_now(path))
}

/// A sync takes the right to add either files or directories. At the root of a drive, users have only the second.
fn open_dir_now(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    options.open(path).or_else(|_| options.access_mode(FILE_ADD_SUBDIRECTORY).open(path))
}

/// Makes the names in a directory durable, which [`open_dir`] has opened at `path`.
///
/// By Microsoft's specification of NTFS, the first sync does that. A public measurement on Windows 10 saw the names reach
/// the drive only with a sync of the volume's root. So that one follows, unless the system refuses it to this user.
pub fn sync_open_dir(dir: &File, path: &Path) -> io::Result<()> {
    static WARNING: Once = Once::new();
    dir.sync_all()?;
    match volume_of(path).and_then(|root| open_dir_now(Path::new(&root))?.sync_all()) {
        Err(error) if error.raw_os_error().is_some_and(|code| BAD_MEDIUM.contains(&code)) => Err(error),
        Err(error) => {
            WARNING.call_once(|| {
                tracing::warn!(
                    "Windows refuses to flush the volume of {}: {error}. Files and directories are still synced, but \
                     a power cut may lose the newest files. Allow this user to create folders at the volume's root.",
                    path.display()
                );
            });
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

/// Takes the result of a sync of a user's file. Windows has only one kind of sync.
pub fn or_plain_sync(_file: &File, synced: io::Result<()>) -> io::Result<()> {
    synced
}

/// To open a file for writes past the page cache, which are durable when they return. On Windows, a sync follows each
/// write instead.
pub fn durable_writes() -> Option<OpenOptions> {
    None
}

/// Reads at this offset.
pub fn read_at(file: &File, buffer: &mut [u8], at: u64) -> io::Result<usize> {
    file.seek_read(buffer, at)
}

/// Writes at this offset.
pub fn write_at(file: &File, bytes: &[u8], at: u64) -> io::Result<usize> {
    file.seek_write(bytes, at)
}

/// Removes a file at once. To shorten it bit by bit, it would have to stay open, and its directory could not be renamed.
pub fn remove_large_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

/// Removes a directory, and releases the lock of a file in it. That file may keep its name until it is closed.
pub fn remove_locked_dir(path: &Path, lock: File) -> io::Result<()> {
    let removed = fs::remove_dir_all(path);
    drop(lock);
    removed.or_else(|_| PATIENCE.brief().retry(path, || fs::remove_dir_all(path)))
}

/// Advises the system that the synced contents of a file are not read soon. Windows takes no such advice.
pub fn evict(_file: &File) {}

/// Whether an open file is no longer at `path`. Another error than a missing file is no evidence of that.
pub fn is_displaced(_file: &File, path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

/// The space of a directory's file system.
pub fn disk_space(directory: &Path) -> io::Result<DiskSpace> {
    let (directory, mut free_bytes, mut total_bytes) = (directory.to_string_lossy(), 0, 0);
    winsafe::GetDiskFreeSpaceEx(Some(&directory), Some(&mut free_bytes), Some(&mut total_bytes), None)
        .map_err(into_io)?;
    Ok(DiskSpace { free_bytes, total_bytes })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;

    #[test]
    fn only_ntfs_syncs_a_directory() {
        let (drive, share) = (r"\\?\C:\", r"\\?\UNC\nas\data\");
        check_file_system(drive, "NTFS").unwrap();
        for (volume, kind) in [(drive, "FAT32"), (drive, "exFAT"), (drive, "ReFS"), (share, "NTFS")] {
            assert_eq!(check_file_system(volume, kind).unwrap_err().kind(), io::ErrorKind::Unsupported);
        }
    }

    #[test]
    fn the_volume_of_a_directory_is_its_drive() {
        let directory = std::env::temp_dir().canonicalize().unwrap();
        assert_eq!(Path::new(&volume_of(&directory).unwrap()), directory.ancestors().last().unwrap());
    }

    #[test]
    fn only_the_profile_keeps_files_private() {
        let profile = std::env::home_dir().unwrap();
        assert!(keeps_private(tempfile::tempdir_in(&profile).unwrap().path()));
        assert!(!keeps_private(&profile.join("..")));
    }

    #[test]
    fn a_rename_waits_for_a_program_that_shares_nothing() {
        let home = tempfile::tempdir().unwrap();
        let [new, old] = ["new", "old"].map(|name| home.path().join(name));
        fs::write(&new, "new").unwrap();
        let scanner = private_file().create(true).share_mode(0).open(&old).unwrap();
        let (refused, refusals) = sync_channel(0);
        std::thread::scope(|threads| {
            threads.spawn(move || {
                refusals.recv().unwrap();
                drop(scanner);
            });
            let rename = || fs::rename(&new, &old).inspect_err(|_| _ = refused.send(()));
            assert!(PATIENCE.is_held(&File::open(&old).unwrap_err()));
            PATIENCE.retry(&new, rename).unwrap();
        });
        assert_eq!(fs::read_to_string(old).unwrap(), "new");
    }
}
