//! Why a node cannot start on its data directory.

use std::path::PathBuf;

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
    /// The file with the node's identity or its swarm is damaged, so the node can't go on as the member that it was.
    #[error(
        "{} is damaged, and nothing was changed. Move that directory aside, and keep it: it may have the last copy of \
         some keys. Then start a new node with an empty directory, and let it join the other members",
        path.display()
    )]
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
