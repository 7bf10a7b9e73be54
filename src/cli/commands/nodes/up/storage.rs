//! Where a running node keeps its data, and the advice that follows from that.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::quorum::Cure;
use crate::local::directories::LOCK_FILE;
use crate::local::settings::how_to_start;
use roundtable_client::report::plural::counted;
use roundtable_core::time::Clock;

/// Where a node keeps its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Storage {
    /// Nothing is kept.
    Memory,
    /// In the `--data-dir`.
    Directory(PathBuf),
    /// In the directory of a service, which the command `restart` starts.
    Service { path: PathBuf, restart: String },
    /// In its own directory below the user's state directory.
    Default {
        path: PathBuf,
        /// The command that starts a node there.
        up: String,
    },
}

impl Storage {
    pub(super) fn path(&self) -> Option<&Path> {
        match self {
            Self::Memory => None,
            Self::Directory(path) | Self::Service { path, .. } | Self::Default { path, .. } => Some(path),
        }
    }

    pub(super) fn how_to_continue(&self) -> String {
        match self {
            Self::Service { restart, .. } => format!("`{restart}` continues with it"),
            Self::Default { path, .. } => format!("{} continues with it", how_to_start(path)),
            _ => "Start the node again with the same --data-dir".to_owned(),
        }
    }

    /// How to let the node create a swarm, although this `note` says that it has left one.
    pub(super) fn how_to_forget(&self, note: &Path) -> String {
        match self {
            Self::Default { up, .. } => format!("run `{up} --new --expect 1`"),
            _ => format!("delete {}, and start it with --expect 1", note.display()),
        }
    }

    /// What to do without a quorum; `None` if no node is missing. The steps that lose nothing come first.
    pub(super) fn advice(&self, cure: &Cure) -> Option<String> {
        let to_start = cure.to_start;
        let which = cure.text.as_ref()?;
        if to_start == 0 || *self == Self::Memory {
            return Some(format!("no quorum: {which}"));
        }
        let up = if let Self::Default { up, .. } = self { Some(up) } else { None };
        let again = up.map_or_default(|up| format!(" (`{up}`)"));
        let anew = up.filter(|_| cure.has_met_none);
        let anew =
            anew.map(|up| format!("\nTo begin with nothing instead, stop this node and run `{up} --new`."));
        Some(format!(
            "no quorum: nodes are missing. Start {} where they ran before{again}, and the data is back.\n\
             If they run already, this node is cut off from them.\n{which}{}",
            counted(to_start, "more node"),
            anew.unwrap_or_default()
        ))
    }

    /// Records that the node has stopped, so that the next one takes this directory first.
    pub(super) fn note_stop(&self) {
        let now = UNIX_EPOCH + Duration::from_millis(Clock::unix_ms());
        let lock = self.path().map(|path| File::options().write(true).open(path.join(LOCK_FILE)));
        if let Some(Ok(lock)) = lock {
            // If this fails, the time of the last write counts.
            drop(lock.set_modified(now));
        }
    }
}
