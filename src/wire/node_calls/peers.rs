//! How well the links between members work.

use serde::{Deserialize, Serialize};

use super::{MAX_SHOWN_MEMBERS, Member, NodeCall};
use crate::Refusal;
use roundtable_core::codec::at_most;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// The most links that a [`Ping`] names.
pub const MAX_POOR_LINKS: usize = 256;

/// Measures a round trip, and tells which of the sender's links are poor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ping {
    /// When the round trip began, in microseconds on the clock of the node that measures it.
    pub sent_us: u64,
    /// Whether this is the way back.
    pub is_answer: bool,
    /// Whether the sender replicates so much that delays are to be expected.
    pub is_busy: bool,
    /// The sender's links with the other replicas of its partitions, except the flawless ones. From level 6, its
    /// link with itself stands for its disk: the distance is the time of a sync, and the faults are the seconds measured.
    #[serde(deserialize_with = "at_most::<_, _, MAX_POOR_LINKS>")]
    pub poor_links: Vec<(NodeId, LinkQuality)>,
}

/// How well a link works. The default is flawless, and a greater value is worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LinkQuality {
    /// Whether the link is down, or has stalled or broken too often.
    pub is_unsteady: bool,
    /// The number of its recent stalls and breaks.
    pub faults: u8,
    /// Its shortest recent round trip, in milliseconds; 0 within a LAN.
    pub distance_ms: u16,
}

/// Ask for a node's [`PeerReport`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPeers;

impl NodeCall for ListPeers {
    type Output = PeerReport;

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<PeerReport, Refusal> {
        let mut peers = member.peers(now);
        peers.truncate(MAX_SHOWN_MEMBERS);
        Ok(PeerReport(peers))
    }
}

/// The members that a node is linked with, or was lately, and the replaced ones that it still dials.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerReport(#[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")] pub Vec<PeerView>);

/// What a node has seen of another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerView {
    /// The other member.
    pub node: NodeId,
    /// The shortest recent round trip, in microseconds. `None`: there is no link, or the member's binary is older.
    pub round_trip_us: Option<u32>,
    /// Whether the link has stalled or broken too often. `None`: the two share no partition, so neither keeps count.
    pub is_unsteady: Option<bool>,
    /// Whether the member answered when the node dialled it back. `None`: the node has not tried that lately.
    pub can_be_dialled: Option<bool>,
    /// Why the node keeps the lead of partitions that the member owns.
    pub passed_over: Option<LeaderPenalty>,
}

impl PeerView {
    /// A member of which the node has no measurement.
    pub fn unlinked(node: NodeId) -> Self {
        Self { node, round_trip_us: None, is_unsteady: None, can_be_dialled: None, passed_over: None }
    }
}

/// Why a voter should not lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LeaderPenalty {
    /// Its links stall or break, or its disk is slow.
    Unsteady,
    /// It is much farther from a majority than another voter.
    Far,
}
