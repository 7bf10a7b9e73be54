//! Comparing the replicas of partitions by their digests.

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use crate::raft::{MAX_REPLICAS, StateDigest};
use roundtable_core::codec::at_most;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::time::Timestamp;
use roundtable_ring::MAX_PARTITIONS;

/// Start to compare the replicas of the partitions that the node leads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verify;

impl NodeCall for Verify {
    type Output = ();

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.verify(now)
    }
}

/// Ask for a node's [`Verification`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetVerification;

impl NodeCall for GetVerification {
    type Output = Verification;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<Verification, Refusal> {
        Ok(member.verification())
    }
}

/// What a node knows from comparisons of replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// Whether the node still has partitions to compare.
    pub is_running: bool,
    /// The partitions in which its last round found all voters equal.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub equal: Vec<PartitionId>,
    /// The partitions on this node whose replicas differ.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub differing: Vec<(PartitionId, ReplicaDigests)>,
}

/// The digests of a partition's replicas at one index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaDigests(
    #[serde(deserialize_with = "at_most::<_, _, MAX_REPLICAS>")] pub Vec<(NodeId, StateDigest)>,
);

impl ReplicaDigests {
    /// Whether any two differ.
    pub fn differ(&self) -> bool {
        self.0.windows(2).any(|pair| pair[0].1 != pair[1].1)
    }
}

/// One step of a comparison, between a leader and a voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum VerifyStep {
    /// The leader wants the digest at this index.
    Ask(u64),
    /// The voter's first reply: the index and the term of its last applied entry.
    Applied(u64, u64),
    /// The voter's digest at this index; `None`: it can't compute that.
    Answer(u64, Option<StateDigest>),
    /// The leader has these digests: those of all voters, or some that differ.
    Result(ReplicaDigests),
}
