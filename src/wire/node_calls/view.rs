//! The members of the swarm, and the leaders of its partitions.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::codec::at_most;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::member::{MAX_ADDRESSES, MAX_MEMBERS, MemberState};
use roundtable_core::time::Timestamp;
use roundtable_ring::MAX_PARTITIONS;

/// Maximum number of members in a view: those that gossip has named, and those that are remembered from before a
/// restart.
pub const MAX_SHOWN_MEMBERS: usize = 2 * MAX_MEMBERS;

/// Ask for the members of the swarm and the leaders of its partitions, as the node sees them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct View;

impl NodeCall for View {
    type Output = SwarmView;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<SwarmView, Refusal> {
        member.view(now)
    }
}

/// The swarm as one node sees it, with all that a client needs to compute the ring and to route requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmView {
    /// The swarm.
    pub swarm: SwarmId,
    /// Its name.
    pub name: String,
    /// Number of partitions.
    pub partitions: u32,
    /// The node that answers.
    pub node: NodeId,
    /// All members that count for placement, and those that left or died recently. At most [`MAX_SHOWN_MEMBERS`].
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
    pub members: Vec<MemberView>,
    /// For each partition, its leader if the node knows it.
    #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
    pub leaders: Vec<Option<NodeId>>,
}

/// A member as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// The member.
    pub node: NodeId,
    /// The multiaddresses on which it listens. At most [`MAX_ADDRESSES`].
    #[serde(deserialize_with = "at_most::<_, _, MAX_ADDRESSES>")]
    pub addresses: Vec<String>,
    /// Its share of the ring, relative to the others. With 0, it holds no data.
    pub weight: u32,
    /// `alive`, `suspect`, `dead` or `left`.
    pub state: MemberState,
    /// Time in this state, in milliseconds on the answering node's clock. `None`: that node has restarted, and has not
    /// heard from the member since.
    pub since_ms: Option<u64>,
    /// Whether it is moving its replicas to other nodes in order to leave.
    pub draining: bool,
    /// Whether it counts for placement now.
    pub on_ring: bool,
}

impl MemberView {
    /// Whether it takes a share of the data. No key and no quorum depends on a member that doesn't.
    pub fn holds_data(&self) -> bool {
        self.weight > 0
    }

    /// Whether it is dead, and takes a share of the data.
    #[doc(hidden)]
    pub fn is_dead_with_data(&self) -> bool {
        self.state == MemberState::Dead && self.holds_data()
    }
}

impl SwarmView {
    /// Whether the node is cut off, or most others are down: it can't tell which. It misses at least half of the members with
    /// data, apart from those that `has_stopped` names. And a quarter of the partitions lack a leader, so those members were
    /// not simply replaced.
    #[doc(hidden)]
    pub fn is_cut_off(&self, has_stopped: impl Fn(NodeId) -> bool) -> bool {
        let holders = self.members.iter().filter(|it| it.holds_data() && it.state != MemberState::Left);
        let (alive, mut missing): (Vec<_>, Vec<_>) = holders.partition(|it| it.state == MemberState::Alive);
        missing.retain(|member| !has_stopped(member.node));
        if missing.len() < alive.len().max(1) {
            return false;
        }
        4 * self.led_partitions() <= 3 * self.leaders.len()
    }

    /// Whether the node knows that its swarm serves: it is not cut off, and most partitions have a leader.
    #[doc(hidden)]
    pub fn has_quorum(&self) -> bool {
        2 * self.led_partitions() > self.leaders.len() && !self.is_cut_off(|_| false)
    }

    /// The number of partitions whose leader is alive.
    fn led_partitions(&self) -> usize {
        let alive = self.holders().filter(|member| member.state == MemberState::Alive);
        let alive: BTreeSet<NodeId> = alive.map(|member| member.node).collect();
        self.leaders.iter().flatten().filter(|leader| alive.contains(leader)).count()
    }

    /// The members that hold data, and are alive or suspect.
    #[doc(hidden)]
    pub fn holders(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|member| member.holds_data() && member.state.is_present())
    }
}
