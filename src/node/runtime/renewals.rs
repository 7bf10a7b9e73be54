//! Renews the claims of a client of level 1 in a swarm that has grown.
//!
//! Such a client renews all its claims of a partition at once, and takes those for lost that the answer lacks. But some
//! may have moved with a split, and it may have grouped them before an earlier one.

use super::forwards::FORWARD_TIMEOUT;
use roundtable_core::id::SwarmId;
use roundtable_core::ring::Span;
use roundtable_core::state_machine::{Operation, Reply};
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{Refusal, Request, Response, Rpc};

/// Sends the renewal to all parts of `named`; if claims are missing then, to all parts of its first ancestor.
pub(super) async fn renew(rpc: impl Rpc, id: SwarmId, named: Span, mut request: Request) -> Response {
    let (Request::Write { operation: Operation::Renew { numbers, .. }, .. }, Some(local)) =
        (&request, rpc.home())
    else {
        return Response::Refused(Refusal::NotServing);
    };
    let claims = numbers.len();
    let mut alive = VecMap::new();
    let mut open = vec![named.before(0), named];
    open.dedup();
    while let Some(span) = open.pop().filter(|_| alive.len() < claims) {
        if let Request::Write { swarm, partition, .. } = &mut request {
            *swarm = id.at_depth(span.depth());
            *partition = span.id();
        }
        match rpc.call(local, request.clone(), FORWARD_TIMEOUT).await {
            Ok(Response::Reply(Reply::Renewed { alive: found })) => alive.extend(found),
            Ok(Response::Refused(Refusal::Split)) => open.extend(span.halves().into_iter().flatten()),
            Ok(other) => return other,
            Err(_) => return Response::Unknown,
        }
    }
    Response::Reply(Reply::Renewed { alive: alive.into_iter().collect() })
}
