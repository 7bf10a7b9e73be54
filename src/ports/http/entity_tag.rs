//! Entity tags, as in RFC 9110, section 8.8.3.
//!
//! The tag of a key is its version. That of a dataset also has its random id, because a swarm that is created again
//! repeats its versions, and a client that polls would keep the file of the earlier swarm.

use std::fmt;

use roundtable_core::id::{DatasetId, Version};

/// An entity tag, without its quotes: `9`, or `9-` and an id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntityTag {
    pub(super) version: Version,
    dataset: Option<DatasetId>,
}

impl EntityTag {
    pub(super) fn of_dataset(version: Version, id: DatasetId) -> Self {
        Self { version, dataset: Some(id) }
    }

    /// `None`: this server never sends such a tag. Tags are compared as text, so `09` is not `9`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let tag = match text.split_once('-') {
            Some((version, id)) => Self::of_dataset(Version(version.parse().ok()?), id.parse().ok()?),
            None => Version(text.parse().ok()?).into(),
        };
        (tag.to_string() == text).then_some(tag)
    }

    /// The version, if the tag has nothing else.
    pub(super) fn plain(self) -> Option<Version> {
        self.dataset.is_none().then_some(self.version)
    }

    /// Whether a client that sends this tag means the current one. A plain version stands for a dataset too.
    pub(super) fn names(self, current: Self) -> bool {
        self == current || self.plain() == Some(current.version)
    }
}

impl From<Version> for EntityTag {
    fn from(version: Version) -> Self {
        Self { version, dataset: None }
    }
}

impl fmt::Display for EntityTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.dataset {
            Some(id) => write!(f, "{}-{id}", self.version),
            None => self.version.fmt(f),
        }
    }
}
