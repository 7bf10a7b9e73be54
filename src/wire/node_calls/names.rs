//! The names that people gave to the members.

use serde::{Deserialize, Serialize};

use super::{MAX_SHOWN_MEMBERS, Member, NodeCall};
use crate::Refusal;
use roundtable_core::codec::at_most;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// Longest name, in bytes: that of a label in a host's name.
const MAX_NAME_BYTES: usize = 63;

/// A node's name. It is checked also when it comes from a peer, so it is safe to print. Several nodes may share one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct NodeName(String);

impl NodeName {
    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// The text is not allowed as a node's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[error(
    "a node's name is up to {MAX_NAME_BYTES} bytes of letters and digits, with `-`, `_` or `.` between them"
)]
pub struct NodeNameError;

impl TryFrom<String> for NodeName {
    type Error = NodeNameError;

    fn try_from(name: String) -> Result<Self, NodeNameError> {
        // Two dots stand between a name and an id, and a dash begins an option.
        let is_label = |label: &str| {
            label.starts_with(char::is_alphanumeric)
                && label.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_'))
        };
        if name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label) {
            return Ok(Self(name));
        }
        Err(NodeNameError)
    }
}

impl From<NodeName> for String {
    fn from(name: NodeName) -> Self {
        name.0
    }
}

/// Ask for the names of the members, as far as the node knows them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names;

impl NodeCall for Names {
    type Output = MemberNames;

    fn answer(self, member: &mut impl Member, _now: Timestamp) -> Result<MemberNames, Refusal> {
        let mut names = member.names();
        names.truncate(MAX_SHOWN_MEMBERS);
        Ok(MemberNames(names))
    }
}

/// The members that have a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberNames(
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")] pub Vec<(NodeId, NodeName)>,
);

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::codec::{decode, encode};

    #[test]
    fn a_name_is_checked_also_when_a_peer_sends_it() {
        for name in ["web-1", "db_2.example.org", "北京1"] {
            assert_eq!(decode::<NodeName>(&encode(&name)).ok().map(String::from).as_deref(), Some(name));
        }
        for name in ["", "a b", "a..b", "a.", "-a", "a\x1b[2J", "<b>", &"a".repeat(MAX_NAME_BYTES + 1)] {
            assert!(decode::<NodeName>(&encode(&name)).is_err(), "{name:?}");
        }
    }
}
