//! What callers learn about a node's data directory: why it can't be used, and how much of it has been read.
//!
//! The crate `roundtable-storage` reads and writes the directory. These types are here because the errors of a client
//! include them.

use std::io;
use std::path::{Path, PathBuf};

/// The file with the format of a data directory.
pub const FORMAT_FILE: &str = "format";
/// The small file with the node's identity: 32 secret bytes, or empty if the next start must create a new one.
pub const IDENTITY_FILE: &str = "node";
/// The small file that says which swarm the node is in.
pub const SWARM_FILE: &str = "swarm";

/// Progress of opening a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Progress {
    /// Bytes read.
    pub read: u64,
    /// Upper limit of the bytes to read.
    pub total: u64,
}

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

/// Why a data directory could not be opened. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Another process uses the directory.
    #[error("the data directory {} is in use by another process", path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// The path, or a parent of it, is a file.
    #[error("{} cannot be a data directory: it or a parent of it is a file", path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// The directory is not empty and is no data directory.
    #[error(
        "{} is not a data directory, so nothing was changed. It has other files, but no `{FORMAT_FILE}`. Choose \
         an empty directory",
        path.display()
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
    },
    /// A newer version of Roundtable wrote it.
    #[error(
        "the data directory {} has format {found}, this version of Roundtable knows {known}. Use a newer version",
        path.display()
    )]
    Newer {
        /// The directory.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest format that this version reads.
        known: u32,
    },
    /// The file `format` is damaged.
    #[error("{} is damaged: the format of the data directory is unknown", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
    },
    /// The disk cannot be read or written.
    #[error("cannot open {}: {source}", path.display())]
    Io {
        /// The directory or file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl OpenError {
    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }
}

/// Why a small file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The name is invalid.
    #[error("{0:?} is not a valid file name in a data directory")]
    Name(String),
    /// The file is damaged.
    #[error("{} is damaged{}", path.display(), advice_for(path))]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The disk cannot be read or written.
    #[error("cannot read or write {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// The next step after a damaged file, as the end of a message. Without these two files, a node can't go on as the member
/// that it was.
fn advice_for(damaged: &Path) -> &'static str {
    if damaged.ends_with(IDENTITY_FILE) || damaged.ends_with(SWARM_FILE) {
        ", and nothing was changed. Move that directory aside, and keep it: it may have the last copy of some keys. \
         Then start a new node with an empty directory, and let it join the other members"
    } else {
        ""
    }
}

impl FileError {
    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }
}

/// Why a store could not be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The log is so damaged that the store doesn't know which replicas it held. Their votes are lost, so this node
    /// must not continue under its old identity: remove the swarm's data *and* the identity, and join as a new node.
    #[error(
        "{} is damaged, and its list of replicas is lost, but nothing was deleted. Start a new node with another, \
         empty data directory. Keep this one if no other node has its data",
        path.display()
    )]
    Forgotten {
        /// The swarm's directory.
        path: PathBuf,
    },
    /// A small file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The disk cannot be read or written. Existing data was not harmed.
    #[error("cannot read or write {}: {source}", path.display())]
    Io {
        /// The swarm's directory.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
}

impl StoreError {
    /// Whether the disk is full.
    pub fn is_full(&self) -> bool {
        match self {
            Self::Forgotten { .. } => false,
            Self::File(error) => error.is_full(),
            Self::Io { source, .. } => is_full(source),
        }
    }
}

/// Whether an error says that the disk is full. Such an error loses no other data.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
