//! Files and directories that only the user can read. On Windows, that holds below the user's profile.

use std::fs::File;
use std::io;

use crate::os;
pub use crate::os::{make_private_dir as make_directory, private_file as file};

/// A temporary file without a name, to write and read. The system deletes it when it is closed.
///
/// # Errors
/// If the file can't be created.
pub fn unnamed_file() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("roundtable-{:032x}", rand::random::<u128>()));
    os::create_unnamed(&mut file(), &path)
}
