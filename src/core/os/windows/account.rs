//! This user, and the directory in which Roundtable keeps the user's state.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// Users have no numbers here, and none is root.
pub fn user() -> Option<u32> {
    None
}

/// `%LOCALAPPDATA%\roundtable`, which is below the user's profile.
pub fn state_directory() -> Option<PathBuf> {
    let given = std::env::var_os("LOCALAPPDATA").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(given.or_else(|| Some(std::env::home_dir()?.join(r"AppData\Local")))?.join("roundtable"))
}

/// Windows has no root.
pub fn state_directory_of_root() -> Option<PathBuf> {
    None
}

/// Users have no numbers here.
pub fn owner(_: &fs::Metadata) -> Option<u32> {
    None
}

/// Makes a link to a directory, for [`linked`]: a file with its path, because a symbolic link takes a privilege. Fails if
/// `link` exists.
pub fn link(directory: &Path, link: &Path) -> io::Result<()> {
    let path = directory.to_str().ok_or(io::ErrorKind::InvalidFilename)?;
    // Advice shows the path as users type it.
    let plain = path.strip_prefix(r"\\?\").filter(|rest| Path::new(rest).is_absolute());
    File::create_new(link)?.write_all(plain.unwrap_or(path).as_bytes())
}

/// Where a [`link`] leads.
pub fn linked(link: &Path) -> Option<PathBuf> {
    Some(fs::read_to_string(link).ok()?.into())
}
