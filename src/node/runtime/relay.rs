//! Passes a client's request on to a member that the client can't reach: see [`Request::Relay`].

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::inbox::{Respond, take_share};
use roundtable_core::access::Rights;
use roundtable_core::codec::decode;
use roundtable_core::id::NodeId;
use roundtable_net::Net;
use roundtable_wire::{BlockRequest, Refusal, Request, Response, RpcError};

/// What a request counts at least in the budget of relays.
const MIN_BYTES: usize = 8 << 10;
/// What a request counts whose response is a block.
const BLOCK_BYTES: usize = 1 << 20;
/// The longest that a request stays, also on a slow link.
const RELAY_LIMIT: Duration = Duration::from_secs(120);

/// A request that its sender may send, with its share of the budget.
#[derive(Debug)]
pub(crate) struct RelayedRequest {
    pub(crate) to: NodeId,
    pub(crate) request: Request,
    timeout: Duration,
    _share: OwnedSemaphorePermit,
}

impl RelayedRequest {
    /// Checks an encoded request. The member that gets it sees only the rights of this node.
    pub(crate) fn admit(
        to: NodeId,
        timeout_ms: u32,
        body: &[u8],
        rights: &Rights,
        budget: &Arc<Semaphore>,
    ) -> Result<Box<Self>, Refusal> {
        let request = decode(body).ok().filter(Request::may_be_relayed);
        let request = request.ok_or_else(|| Refusal::BadRequest("this cannot be relayed".to_owned()))?;
        if !request.is_allowed(rights) {
            return Err(Refusal::Denied(rights.clone()));
        }
        let bytes = match request {
            Request::Blocks { request: BlockRequest::Get { .. }, .. } => BLOCK_BYTES,
            _ => body.len().max(MIN_BYTES),
        };
        let share = take_share(budget, bytes).ok_or(Refusal::Overloaded)?;
        Ok(Box::new(Self { to, request, timeout: Duration::from_millis(timeout_ms.into()), _share: share }))
    }

    pub(crate) async fn pass_on(self: Box<Self>, net: Net, respond: Respond) {
        let client = if let Respond::There(responder) = &respond { Some(responder) } else { None };
        let answer = net.ask(self.to, &self.request, (self.timeout, RELAY_LIMIT), client);
        drop(self.request);
        let response = match answer.await {
            Ok(response) => response,
            Err(RpcError::NotSent(_)) => Response::Refused(Refusal::NotLeader { leader: None }),
            Err(RpcError::Lost(_)) => Response::Unknown,
        };
        respond.send(response);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::node;
    use roundtable_core::codec::encode;
    use roundtable_wire::{AccessRequest, JoinTicket, Status};

    #[test]
    fn a_relay_adds_no_rights_and_has_a_budget() {
        let (budget, reader) = (Arc::new(Semaphore::new(MIN_BYTES)), Rights::Read(bytes::Bytes::new()));
        let admit = |request: Request| RelayedRequest::admit(node(1), 1, &encode(&request), &reader, &budget);
        assert_eq!(admit(JoinTicket.into()).unwrap_err(), Refusal::Denied(reader.clone()));
        let nested =
            Request::Relay { to: node(2), timeout_ms: 1, request: encode(&Request::from(JoinTicket)) };
        for request in [nested, Request::Access(Box::new(AccessRequest::Tickets))] {
            assert!(matches!(admit(request), Err(Refusal::BadRequest(_))));
        }
        let first = admit(Status.into()).unwrap();
        assert_eq!(admit(Status.into()).unwrap_err(), Refusal::Overloaded);
        drop(first);
        admit(Status.into()).unwrap();
    }
}
