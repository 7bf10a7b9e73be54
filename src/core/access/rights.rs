//! What the bearer of a ticket may do.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// What the bearer of a ticket may do. Each includes those after it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rights {
    /// Run a node. Members trust each other.
    Member,
    /// Stop and remove nodes, recover, back up, restore, and let others in or shut them out.
    Admin,
    /// Change the keys and take the locks with this prefix. With an empty one, also write datasets and run jobs.
    Write(Bytes),
    /// Read and watch the keys and locks with this prefix. With an empty one, also read datasets and channels.
    Read(Bytes),
}

/// What a request needs.
#[derive(Debug, Clone, Copy)]
pub enum Need<'a> {
    /// To be a member.
    Member,
    /// To administer the swarm.
    Admin,
    /// To change what begins with these bytes.
    Write(&'a [u8]),
    /// To read what begins with these bytes.
    Read(&'a [u8]),
    /// Any ticket will do.
    Nothing,
}

impl Need<'_> {
    /// To change anything.
    pub const WRITE_ALL: Self = Self::Write(&[]);
    /// To read everything.
    pub const READ_ALL: Self = Self::Read(&[]);
}

impl Rights {
    #[doc(hidden)]
    pub fn cover(&self, need: Need<'_>) -> bool {
        match (self, need) {
            (Self::Member, _) | (_, Need::Nothing) => true,
            (Self::Admin, need) => !matches!(need, Need::Member),
            (Self::Write(prefix), Need::Write(key) | Need::Read(key))
            | (Self::Read(prefix), Need::Read(key)) => key.starts_with(prefix),
            (Self::Write(_) | Self::Read(_), _) => false,
        }
    }

    /// `member`, `admin`, `write` or `read`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Admin => "admin",
            Self::Write(_) => "write",
            Self::Read(_) => "read",
        }
    }

    /// What the keys must begin with.
    pub fn prefix(&self) -> &[u8] {
        match self {
            Self::Member | Self::Admin => &[],
            Self::Write(prefix) | Self::Read(prefix) => prefix,
        }
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.prefix() {
            [] => write!(f, "{} rights", self.name()),
            prefix => {
                write!(f, "{} rights below `{}`", self.name(), String::from_utf8_lossy(prefix).escape_debug())
            }
        }
    }
}
