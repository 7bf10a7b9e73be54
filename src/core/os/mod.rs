//! What differs between operating systems: files, the machine and this process.
//!
//! `unix` and `windows` have the same functions. No other module asks which system it is on, except `os` of the crate
//! `net`, which has the sockets and the runtime directory, and that of `cli`.
//!
//! **Guarantees.** A sync makes its data durable or fails. The clock counts the time that the machine sleeps. A program
//! that has a file open for a moment, such as a virus scanner, only delays an operation.

#![expect(clippy::missing_errors_doc, reason = "each function returns the errors of the system")]

mod patience;
#[cfg(test)]
mod tests;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::fs::{self, File};
use std::io;
use std::path::Path;

pub use patience::Patience;
#[cfg(unix)]
pub use unix::{account::*, files::*, machine::*, process::*};
#[cfg(windows)]
pub use windows::{account::*, files::*, machine::*, process::*};

/// The name of this system, such as `linux`.
pub const NAME: &str = std::env::consts::OS;

/// A limit on the memory of a group of processes that this one is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The limit, in bytes.
    pub bytes: u64,
    /// Whether it is for other processes as well.
    pub is_shared: bool,
}

/// The space of a file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// The bytes that this user may still write.
    pub free_bytes: u64,
    /// Its size.
    pub total_bytes: u64,
}

/// Makes the names in a directory durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    sync_open_dir(&open_dir(path)?, path)
}

/// Renames a file or a directory, and replaces a file of the new name. Close the files in a directory first.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    PATIENCE.retry(from, || fs::rename(from, to))
}

/// Removes a file.
pub fn remove_file(path: &Path) -> io::Result<()> {
    PATIENCE.retry(path, || fs::remove_file(path))
}

/// Removes a directory and its contents. Close its files first.
pub fn remove_dir_all(path: &Path) -> io::Result<()> {
    PATIENCE.retry(path, || fs::remove_dir_all(path))
}

/// Opens an existing file for reading.
pub fn open(path: &Path) -> io::Result<File> {
    PATIENCE.retry(path, || File::open(path))
}

/// Reads or writes a file from an offset on, while other threads do so elsewhere. On Windows, that moves the file's own
/// cursor too.
#[derive(Debug)]
pub struct FileAt<'a>(pub &'a File, pub u64);

impl io::Read for FileAt<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_at(self.0, buffer, self.1).inspect(|read| self.1 += *read as u64)
    }
}

impl io::Write for FileAt<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write_at(self.0, bytes, self.1).inspect(|written| self.1 += *written as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
