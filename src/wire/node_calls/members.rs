//! The members as other applications use them, and whether they can be dialled.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use sha1::{Digest, Sha1};

use super::{Labels, MAX_LABELS_BYTES, MAX_SHOWN_MEMBERS, Member, NodeCall, NodeName};
use crate::Refusal;
use roundtable_core::codec::{at_most, encode};
use roundtable_core::id::NodeId;
use roundtable_core::member::MAX_ADDRESSES;
use roundtable_core::time::Timestamp;

/// The most profiles in one message.
pub const MAX_PROFILES: usize = 256;

/// What a member has announced for one run of its process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Profile {
    /// The run, as in [`Host::start`](roundtable_ring::Host::start).
    pub start: u64,
    /// Its labels.
    pub labels: Labels,
    /// Whether the run ends with an orderly stop.
    pub stops: bool,
}

/// Ask for the members, as the node sees them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListMembers {
    /// The [checksum](MemberList::checksum) of the list that the caller has. The node answers when its own differs, or
    /// with `Response::Unchanged` after [`Self::WAIT`].
    pub known: Option<u64>,
}

impl ListMembers {
    /// How long a node waits for a change.
    pub const WAIT: Duration = Duration::from_secs(3);
}

impl NodeCall for ListMembers {
    type Output = MemberList;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<MemberList, Refusal> {
        member.members(now)
    }
}

/// Change the labels of the node. It responds with all that it has then.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLabels {
    /// The labels to add or replace.
    pub set: Labels,
    /// The names of those to remove first.
    #[serde(deserialize_with = "at_most::<_, _, MAX_LABELS_BYTES>")]
    pub unset: Vec<String>,
}

impl ChangeLabels {
    /// The labels after the change.
    ///
    /// # Errors
    /// If they are too long together.
    pub fn applied_to(&self, labels: &Labels) -> Result<Labels, Refusal> {
        let stays = |name: &str| self.set.get(name).is_none() && !self.unset.iter().any(|it| it == name);
        Labels::new(labels.iter().filter(|(name, _)| stays(name)).chain(self.set.iter()))
            .map_err(|error| Refusal::BadRequest(error.to_string()))
    }
}

impl NodeCall for ChangeLabels {
    type Output = Labels;
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<Labels, Refusal> {
        member.change_labels(&self, now)
    }
}

/// The members that a node knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberList {
    /// Including those that have died or left recently.
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
    pub members: Vec<MemberInfo>,
    /// `false`: the node is still learning of members, or is cut off. One that it doesn't list may be alive.
    pub is_complete: bool,
}

impl MemberList {
    /// A number that changes with the list.
    pub fn checksum(&self) -> u64 {
        Sha1::digest(encode(self)).first_chunk().copied().map_or(0, u64::from_le_bytes)
    }
}

/// A member, with its name and labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberInfo {
    /// Its id.
    pub node: NodeId,
    name: Option<NodeName>,
    /// The multiaddresses at which others reach it, the best first.
    #[serde(deserialize_with = "at_most::<_, _, MAX_ADDRESSES>")]
    pub addresses: Vec<String>,
    /// Its labels.
    pub labels: Labels,
    /// Whether it runs, or why not.
    pub presence: Presence,
}

impl MemberInfo {
    #[doc(hidden)]
    pub fn new(
        node: NodeId,
        name: Option<NodeName>,
        addresses: Vec<String>,
        labels: Labels,
        presence: Presence,
    ) -> Self {
        Self { node, name, addresses, labels, presence }
    }

    /// Its name for people.
    pub fn name(&self) -> Option<&str> {
        self.name.as_ref().map(NodeName::as_str)
    }

    /// The IP address or host name in its best address. It has only ASCII letters, digits and `.:-_`. `None` if it runs on
    /// another machine, and listens only on loopback.
    pub fn host(&self) -> Option<&str> {
        let host = self.addresses.first()?.split('/').nth(2)?;
        host.chars().all(|c| c.is_ascii_alphanumeric() || ".:-_".contains(c)).then_some(host)
    }
}

/// Whether a member runs, or why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Presence {
    /// It runs, or may still refute a suspicion.
    Alive,
    /// It has announced a stop, and may return.
    Stopped,
    /// It has crashed or is cut off, and may return.
    Dead,
    /// It has left for good.
    Left,
}

impl Presence {
    /// The variant's name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Stopped => "stopped",
            Self::Dead => "dead",
            Self::Left => "left",
        }
    }
}

/// Ask whether the node can open a new connection to a member, at the addresses that this member announces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DialBack {
    /// The member.
    pub node: NodeId,
}

impl NodeCall for DialBack {
    type Output = bool;

    /// The answer takes I/O, so a node's runtime gives it. A member without a network refuses.
    fn answer(self, _: &mut impl Member, _: Timestamp) -> Result<bool, Refusal> {
        Err(Refusal::NotServing)
    }
}
