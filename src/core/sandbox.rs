//! The *sandbox* that a process runs in: the private, temporary swarm of `roundtable sandbox`.
//!
//! One environment variable names the sandbox's directory. That directory replaces the account's runtime directory and
//! state directory, so a process inside finds no node, login or data of the account. The variable outlives the
//! directory, so a process that outlives the sandbox finds no swarm at all.

use std::io;
use std::path::{Path, PathBuf};

/// The environment variable with the sandbox's directory.
pub const VARIABLE: &str = "ROUNDTABLE_SANDBOX";
/// The name of the directory is this prefix and the name of the swarm.
const PREFIX: &str = "roundtable-";

/// The directory of a sandbox, which may have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sandbox {
    directory: PathBuf,
}

impl Sandbox {
    /// A sandbox with a directory below `parent`. Give each one another random `number`.
    pub fn below(parent: &Path, number: u64) -> Self {
        Self { directory: parent.join(format!("{PREFIX}sandbox-{number:016x}")) }
    }

    /// The sandbox of this process, if it runs in one.
    pub fn current() -> Option<Self> {
        let directory = std::env::var_os(VARIABLE).filter(|directory| !directory.is_empty())?;
        Some(Self { directory: directory.into() })
    }

    /// The directory with all its files.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The name of its swarm.
    pub fn swarm(&self) -> String {
        let name = self.directory.file_name().unwrap_or_default().to_string_lossy();
        name.strip_prefix(PREFIX).unwrap_or(&name).to_owned()
    }

    /// Where its nodes register.
    pub fn runtime_directory(&self) -> PathBuf {
        self.directory.join("run")
    }

    /// Where its data directories, logins and current swarm are.
    pub fn state_directory(&self) -> PathBuf {
        self.directory.join("state")
    }

    /// Checks that the sandbox still exists.
    ///
    /// # Errors
    /// If it has ended.
    pub fn check(&self) -> io::Result<()> {
        if self.directory.is_dir() {
            return Ok(());
        }
        let why = format!("the sandbox of this process has ended. To use other swarms, unset {VARIABLE}");
        Err(io::Error::new(io::ErrorKind::NotFound, why))
    }
}
