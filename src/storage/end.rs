//! Records outside the log how far it goes.
//!
//! **Problem.** A log that lacks its end, such as after an interrupted copy, looks like one whose last write was torn.
//! Its replicas would vote without entries that they have acknowledged.
//!
//! **Method.** Each start and each orderly stop saves the last summary in a file of its own. That is a lower bound, so it
//! stays true while the log grows, also under an older binary that ignores the file.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::dir;
use super::disk::Disk;
use super::format::{self, Summary};
use super::segment::WriteError;
use roundtable_core::data_dir::FileError;

pub(super) const END_FILE: &str = "end";

/// A point that the log has reached on disk.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LogEnd {
    /// Number of the next data record.
    pub(super) sequence: u64,
    pub(super) summary: Summary,
}

impl LogEnd {
    /// `None`: the file is missing, damaged, or belongs to another log.
    pub(super) fn load(disk: &dyn Disk, path: &Path, log: u64) -> Result<Option<Self>, FileError> {
        let bytes = match dir::load(disk, &path.join(END_FILE)) {
            Err(FileError::Damaged { .. }) => None,
            loaded => loaded?,
        };
        Ok(bytes
            .and_then(|bytes| roundtable_core::codec::decode::<Self>(&bytes).ok())
            .filter(|end| end.summary.log == log))
    }

    pub(super) fn save(&self, disk: &dyn Disk, path: &Path) -> Result<(), WriteError> {
        dir::replace(disk, path, END_FILE, &format::wrap(&roundtable_core::codec::encode(self)))
            .map_err(WriteError::of)
    }
}
