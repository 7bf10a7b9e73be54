//! The free space that the blocks of datasets leave on a disk, so that keys can still be written.
//!
//! **Rule.** The *margin* is a quarter of the disk, but at most [`MAX_MARGIN_BYTES`]. The cap keeps a large disk useful
//! although other files take nearly all of it. On a small disk the log has shorter segments, so that it fits into the
//! margin.

use std::path::Path;

use super::StoreConfig;
use roundtable_core::os::{self, DiskSpace};

/// The margin of a disk of 1 GiB or more.
pub(super) const MAX_MARGIN_BYTES: u64 = 256 * 1024 * 1024;
/// The margin of a smaller disk is its size divided by this.
const DISK_PER_MARGIN: u64 = 4;
/// The log of a few keys takes up to three segments. The fourth is for snapshots.
const SEGMENTS_PER_MARGIN: u64 = 4;

/// The space of the disk on which a path is, or would be created. `None`: the file system doesn't report it.
pub(super) fn space_at(path: &Path) -> Option<DiskSpace> {
    path.ancestors().find_map(|path| os::disk_space(path).ok()).filter(|space| space.total_bytes > 0)
}

/// The margin of a disk of this size.
pub(super) fn margin_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / DISK_PER_MARGIN).min(MAX_MARGIN_BYTES)
}

impl StoreConfig {
    /// Shortens the log if the disk of this directory is small.
    #[must_use]
    pub fn for_disk_of(self, directory: &Path) -> Self {
        match space_at(directory) {
            Some(space) => self.within(margin_bytes(space.total_bytes)),
            None => self,
        }
    }

    fn within(self, margin_bytes: u64) -> Self {
        // A power of two, because some file systems report a size that varies, and only whole segments are reused.
        let most = 1 << (margin_bytes / SEGMENTS_PER_MARGIN).max(self.reserve_bytes).max(1).ilog2();
        Self { segment_bytes: self.segment_bytes.min(most), log_bytes: self.log_bytes.min(most), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_and_the_log_are_smaller_only_on_a_small_disk() {
        let in_mebibytes = |disk: u64| {
            let margin = margin_bytes(disk << 20);
            let config = StoreConfig::default().within(margin);
            [margin, config.segment_bytes, config.log_bytes].map(|bytes| bytes >> 20)
        };
        assert_eq!(in_mebibytes(20), [5, 4, 4]);
        assert_eq!(in_mebibytes(64), [16, 4, 4]);
        assert_eq!(in_mebibytes(300), [75, 16, 16]);
        assert_eq!(in_mebibytes(1024), [256, 64, 64]);
        assert_eq!(in_mebibytes(4_000_000), [256, 64, 64]);
    }

    #[test]
    fn a_directory_that_does_not_exist_yet_has_the_disk_of_its_parent() {
        let home = tempfile::tempdir().unwrap();
        assert!(space_at(&home.path().join("data/blocks")).is_some());
    }
}
