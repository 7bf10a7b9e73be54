//! What a node knows to be wrong, beyond its status.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{MAX_SHOWN_MEMBERS, Member, NodeCall};
use crate::Refusal;
use roundtable_core::codec::at_most;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;

/// The most rivals that a node remembers.
pub const MAX_RIVALS: usize = 64;

/// Ask for a node's [`Diagnosis`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnose;

impl NodeCall for Diagnose {
    type Output = Diagnosis;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<Diagnosis, Refusal> {
        Ok(member.diagnose(now))
    }
}

/// Let a node that has given way to a twin serve again. It responds whether it had given way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reinstate;

impl NodeCall for Reinstate {
    type Output = bool;
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<bool, Refusal> {
        Ok(member.reinstate())
    }
}

/// What a node knows to be wrong.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The rivals: one of each kind, those that prevail first.
    #[serde(deserialize_with = "at_most::<_, _, MAX_RIVALS>")]
    pub rivals: Vec<SwarmConflict>,
    /// Nodes that can't come back.
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
    pub expelled: Vec<NodeId>,
}

/// A second swarm, a restored copy, or a twin of a node: clients may take it for this swarm, though it has other keys and locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmConflict {
    /// What it is.
    pub kind: ConflictKind,
    /// Where it runs, if known.
    pub host: Option<IpAddr>,
    /// Whether clients should use it rather than the node that reports it.
    pub prevails: bool,
}

/// What a [`SwarmConflict`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConflictKind {
    /// A swarm with the same name and secret. Both hold data.
    Swarm(SwarmId),
    /// A swarm that refuses the node, because it has replaced the node's secret.
    NewerSecret,
    /// A second process with the id of this node.
    Twin(NodeId),
}

impl ConflictKind {
    /// A swarm that was restored from a backup of the node's own. No swarm has this id. It is no variant, because
    /// released clients must decode it: they show it as a second swarm.
    pub const COPY: Self = Self::Swarm(SwarmId(0));
}
