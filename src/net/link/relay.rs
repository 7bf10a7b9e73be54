//! A client asks a member that it can't reach through one that it can: behind a tunnel or a load balancer, it has only
//! one link.
//!
//! A small request tests the way first. So no block travels towards a dead member, and a request for such a member is
//! still known not to have been sent.

use std::time::Duration;

use rand::seq::IteratorRandom;
use tokio::time::Instant;

use super::{Link, exchange};
use crate::Net;
use roundtable_core::codec::encode;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{Names, Refusal, Request, Response, RpcError};

/// How long the test of a relay may take.
const TEST_LIMIT: Duration = Duration::from_secs(1);
/// How long a relay is used before the member is dialled again.
const RELAY_TTL: Duration = Duration::from_secs(30);
const NO_LINK: RpcError = RpcError::NotSent("no link");

/// For each member out of reach: the node that relays to it, and since when.
pub(crate) type Relays = VecMap<NodeId, (NodeId, Instant)>;

impl Net {
    /// Sends an encoded request to a member without a link, if dialling it has not helped.
    pub(crate) async fn ask_by_relay(
        &self,
        to: NodeId,
        request: Vec<u8>,
        (soft_timeout, limit): (Duration, Duration),
    ) -> Result<Response, RpcError> {
        let began = Instant::now();
        let relay = self.relay_to(to, soft_timeout.min(TEST_LIMIT)).await;
        let answer = match relay.and_then(|relay| self.member(relay)) {
            Some(link) => {
                relayed(&link, to, request, (soft_timeout, limit.saturating_sub(began.elapsed()))).await
            }
            None => Err(NO_LINK),
        };
        if answer.is_err() && relay.is_some() {
            lock(&self.shared.relays).remove(&to);
        }
        answer
    }

    async fn relay_to(&self, to: NodeId, limit: Duration) -> Option<NodeId> {
        lock(&self.shared.relays).retain(|_, (_, since)| since.elapsed() < RELAY_TTL);
        let known = lock(&self.shared.relays).get(&to).map(|(relay, _)| *relay);
        if known.is_some() || !lock(&self.shared.book).is_out_of_reach(to, Instant::now()) {
            return known;
        }
        let links = self.shared.registry.links().into_iter();
        let link = links.choose(&mut rand::rng())?;
        relayed(&link, to, encode(&Request::from(Names)), (limit, limit)).await.ok()?;
        lock(&self.shared.relays).insert(to, (link.node, Instant::now()));
        Some(link.node)
    }
}

async fn relayed(
    link: &Link,
    to: NodeId,
    request: Vec<u8>,
    (soft_timeout, limit): (Duration, Duration),
) -> Result<Response, RpcError> {
    let timeout_ms = u32::try_from(soft_timeout.as_millis()).unwrap_or(u32::MAX);
    let body = Request::Relay { to, timeout_ms, request }.encoded();
    match exchange(link, &body, (soft_timeout, limit), None).await? {
        Response::Refused(Refusal::NotLeader { .. }) => Err(NO_LINK),
        Response::Unknown => Err(RpcError::Lost("the relay got no response")),
        response => Ok(response),
    }
}
