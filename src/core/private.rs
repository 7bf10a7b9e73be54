//! Files and directories that only the user can read.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::path::Path;

/// Creates a directory, and those above it, unless they exist.
pub fn make_directory(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.create(path)
}

/// To open or create a file for writing. A file that exists keeps its permissions.
pub fn file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// A temporary file without a name, to write and read. The system deletes it when it is closed.
#[doc(hidden)]
pub fn unnamed_file() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("roundtable-{:032x}", rand::random::<u128>()));
    let file = file().read(true).create_new(true).open(&path)?;
    std::fs::remove_file(path)?;
    Ok(file)
}
