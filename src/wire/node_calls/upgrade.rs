//! What members tell about themselves, and the end of an upgrade.

use serde::{Deserialize, Serialize};

use super::{MAX_SHOWN_MEMBERS, Member, NodeCall, NodeName};
use crate::Refusal;
use roundtable_core::codec::at_most;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_ring::{Growth, Host, MAX_PARTITIONS};

/// What a member tells the others about itself, beside what gossip carries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberMetadata {
    /// The level of its swarm, as it is on its disk.
    pub level: Level,
    /// Its name for people.
    pub name: Option<NodeName>,
    /// Where it answers Redis clients.
    pub redis: Option<std::net::SocketAddr>,
    /// Where it runs.
    pub host: Host,
    /// How far it knows the swarm to have grown.
    pub growth: Growth,
}

/// Ask for a member's levels and metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Describe;

impl NodeCall for Describe {
    type Output = Description;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<Description, Refusal> {
        member.describe()
    }
}

/// A member as it describes itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The level of its binary.
    pub program: Level,
    /// What it tells other members.
    pub metadata: MemberMetadata,
    /// The level of each partition that it has a replica of.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub partitions: Vec<(PartitionId, Level)>,
    /// Where the members run, as far as it knows. From level 2 on, its ring follows from that.
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
    pub hosts: Vec<(NodeId, Host)>,
    /// Whether its disk finishes no writes. Its status then calls the disk full.
    pub disk_hangs: bool,
    /// Always false. The last release expects the field.
    pub has_older_clients: bool,
}

/// Raise the level of the swarm, for good. The node answers at once; it and the other members do the rest by themselves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finish {
    /// The swarm.
    pub swarm: SwarmId,
    /// The level, which the binary of every member must know.
    pub level: Level,
}

impl NodeCall for Finish {
    type Output = ();
    const CHANGES: bool = true;

    fn answer(self, member: &mut impl Member, _now: Timestamp) -> Result<(), Refusal> {
        member.finish(self.swarm, self.level)
    }
}
