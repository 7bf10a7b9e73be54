//! Clients of level 1 in a swarm that grows. They know no splits, and take a partition's number for its id.
//!
//! Their view names the swarm at the depth that all partitions have reached. So their requests say which partitions they
//! mean, and when the swarm has grown, they take it for another one: they look at it again, and end their scans and
//! watches with an error. Until then, this node sends what is about single keys on to the half that has them. The rest
//! waits, and `grow` asks first whether there is any.

use std::time::Duration;

use super::JoinedSwarm;
use roundtable_core::id::{PartitionId, SessionId, SwarmId};
use roundtable_core::ring::{Growth, Span};
use roundtable_core::state_machine::{Abort, Operation, Origin, Reply, Transacted};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Refusal, Request, Response};

/// For this long, a client that cannot follow a split counts as present. It may be idle between two requests.
const SEEN_FOR: Duration = Duration::from_secs(60);

/// What to do with the request of such a client.
#[derive(Debug)]
pub(crate) enum Translation {
    /// Go on as with any other client.
    Ask,
    Answer(Response),
    /// The claims of this renewal may be in several parts of this partition.
    Renew(Span),
}

impl JoinedSwarm {
    /// Notes that a client of level 1 has asked for something that cannot follow a split.
    pub(crate) fn note_older_client(&mut self, at: Timestamp) {
        self.older_clients_until = self.older_clients_until.max(at + SEEN_FOR);
    }

    /// The id by which such clients know the swarm.
    pub(crate) fn older_id(&self) -> SwarmId {
        self.id.at_depth(self.layout.division().depth())
    }

    /// Rewrites the request of a client of level 1, which knows nothing of splits, as a newer client would send it.
    pub(crate) fn translate(&mut self, request: &mut Request, now: Timestamp) -> Translation {
        let names = follows(request).then(|| self.layout.positions(request, &self.facts));
        let (Request::Write { swarm, partition, .. }
        | Request::Read { swarm, partition, .. }
        | Request::Wait { swarm, partition, .. }
        | Request::Export { swarm, partition, .. }) = request
        else {
            return Translation::Ask;
        };
        if names.is_none() {
            self.note_older_client(now);
        }
        let depth = self.id.depth_in(*swarm).filter(|_| self.growth() > Growth::default());
        let Some(named) = depth.and_then(|depth| self.layout.division().at(depth)?.numbered(*partition))
        else {
            return Translation::Ask;
        };
        if named.depth() < self.layout.division().depth() {
            return Translation::Answer(Response::Refused(Refusal::OtherSwarm));
        }
        let positions = names.unwrap_or_default();
        let holds_all =
            |span: &Span| !positions.is_empty() && positions.iter().all(|position| span.holds(*position));
        let is_split = self.driver.span_of(named.id()).is_some_and(|known| known.depth() > named.depth());
        let half = named.halves().into_iter().flatten().find(holds_all).filter(|_| is_split);
        let span = half.unwrap_or(named);
        *swarm = self.id.at_depth(span.depth());
        *partition = span.id();
        let Request::Write { origin, operation, .. } = request else { return Translation::Ask };
        *origin = apart(*origin, named);
        let id_of =
            |number: &mut PartitionId| *number = named.division().numbered(*number).map_or(*number, Span::id);
        match operation {
            Operation::Renew { .. } => return Translation::Renew(named),
            // The client has grouped these keys by the partitions before a split. After this reply, it groups them
            // again.
            Operation::Transact { part }
                if part.keys().any(|key| !named.holds(self.layout.position_of(key))) =>
            {
                let reply = Reply::Transaction(Transacted::Aborted(Abort::Locked));
                return Translation::Answer(Response::Reply(reply));
            }
            // After a split, a retry would clear only one half of the partition.
            Operation::Clear { .. } if self.growth().is_under_way() => {
                let why = "the swarm is growing: delete all keys afterwards".to_owned();
                return Translation::Answer(Response::Refused(Refusal::BadRequest(why)));
            }
            Operation::Prepare { id, .. } | Operation::Abandon { id } => id_of(&mut id.home),
            Operation::Commit { id, participants, .. } => {
                participants.iter_mut().map(|(number, _)| number).chain([&mut id.home]).for_each(id_of);
            }
            _ => {}
        }
        Translation::Ask
    }
}

/// Whether a request concerns a single key, lock or dataset, so that the node can route it by that name after a split.
fn follows(request: &Request) -> bool {
    match request {
        Request::Write { operation: Operation::Clear { .. }, .. } => false,
        Request::Write { operation, .. } => {
            !operation.is_idempotent() && operation.keys().all(|key| Some(key) == operation.key())
        }
        Request::Read { query, .. } => query.key().is_some(),
        Request::Wait { watch, .. } => watch.key().is_some(),
        _ => false,
    }
}

/// Derives a separate session for each partition and depth. The client numbers its writes by partition number, and the
/// same number means another partition at each depth.
fn apart(origin: Origin, named: Span) -> Origin {
    let mark = u128::from(named.depth()) << u32::BITS | u128::from(named.number().0);
    Origin { session: SessionId(origin.session.0 ^ if named.depth() > 0 { mark } else { 0 }), ..origin }
}
