//! A temporary file, for output that is of no use until it is complete.

use std::fs::File;
use std::io;

use super::exit::Failure;
use roundtable_core::os::TEMPORARY_VARIABLE;

/// An empty, private file, which goes when it is closed.
pub(crate) fn spool() -> Result<File, Failure> {
    tempfile::tempfile().map_err(|error| unwritten(&error))
}

/// The failure to write such a file.
pub(crate) fn unwritten(error: &io::Error) -> Failure {
    let directory = std::env::temp_dir();
    Failure::other(format!(
        "cannot write a file in {}: {error}. {TEMPORARY_VARIABLE} chooses another directory.",
        directory.display()
    ))
}
