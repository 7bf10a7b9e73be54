//! Why a node cannot start on its data directory.

use std::path::PathBuf;

use super::dir::advice_for;
use super::{FileError, OpenError, StoreError};

/// Why a data directory cannot be used. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataError {
    /// The directory cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A small file in it cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The swarm's store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The disk has too little space for the first files of a node.
    #[error(
        "the disk of {} is full, and nothing was changed. Free at least {} MiB and start again",
        path.display(),
        bytes / (1024 * 1024)
    )]
    Full {
        /// The directory.
        path: PathBuf,
        /// The free space that the node needs, in bytes.
        bytes: u64,
    },
    /// A part of the directory is missing, and with it votes or acknowledged writes.
    #[error(
        "{} is missing, but other files of this node exist, so nothing was changed. Restore the file. If it is \
         lost, start a new node with an empty data directory",
        path.display()
    )]
    Missing {
        /// The missing file or directory.
        path: PathBuf,
    },
    /// No longer returned: a damaged file is [`File`](Self::File) with [`FileError::Damaged`].
    #[deprecated = "never returned: match `DataError::File(DataFileError::Damaged { .. })`"]
    #[error("{} is damaged{}", path.display(), advice_for(path))]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// A file with unexpected contents.
    #[error("{path} has unexpected contents. The file is damaged, or from another version")]
    Contents {
        /// The file.
        path: String,
    },
}
