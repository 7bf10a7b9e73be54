//! Probes a disk that has no other work: see `node::pace`.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};

use super::Data;

impl Data {
    /// Starts a probe in the background, unless one is under way.
    pub(crate) fn probe(&mut self) {
        if self.probe.is_empty() {
            let path = self.dir.path().to_owned();
            // An error is an answer too. If it matters, the next write of the log meets it.
            self.probe.spawn_blocking(move || drop(touch(&path)));
        }
    }

    /// Whether a probe is under way.
    pub(crate) fn is_probing(&mut self) -> bool {
        !self.probe.is_empty() && self.probe.try_join_next().is_none()
    }
}

/// Updates the directory's modification time and syncs it: a write that needs neither a file nor free space.
fn touch(directory: &Path) -> io::Result<()> {
    let directory = File::open(directory)?;
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    futimens(&directory, &Timestamps { last_access: now, last_modification: now })?;
    directory.sync_all()
}
