//! Where members answer Redis clients.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::{MAX_SHOWN_MEMBERS, Member, NodeCall};
use crate::Refusal;
use roundtable_core::codec::at_most;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;

/// Tell a member where its process answers Redis clients, and ask where the others do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedisPort(pub SocketAddr);

/// The Redis ports of the members that a node is linked with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedisPorts(
    #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")] pub Vec<(NodeId, SocketAddr)>,
);

impl NodeCall for RedisPort {
    type Output = RedisPorts;

    fn answer(self, member: &mut impl Member, _now: Timestamp) -> Result<RedisPorts, Refusal> {
        member.redis_ports(self.0).map(RedisPorts)
    }
}
