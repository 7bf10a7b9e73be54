//! Counts a node's requests.
//!
//! The node's task counts them when it answers, so nothing is shared and no request waits for a lock.

use roundtable_core::time::Timestamp;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{KeyWrite, Query, Reply, Target};
use roundtable_wire::{Consistency, Latency, Request, RequestKind, RequestMetrics, RequestOutcome, Response};

/// A request about a partition that is not answered yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counted {
    kind: RequestKind,
    arrived: Timestamp,
}

impl Counted {
    /// `None`: the request is about the node, and not counted.
    pub(crate) fn new(request: &Request, arrived: Timestamp) -> Option<Self> {
        kind(request).map(|kind| Self { kind, arrived })
    }
}

/// The requests that a node has answered since its start.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    // Indexed by `RequestKind`, then by `RequestOutcome`.
    outcomes: [[u64; RequestOutcome::ALL.len()]; RequestKind::ALL.len()],
    latencies: [Latency; RequestKind::ALL.len()],
}

impl Counters {
    /// The node has answered a request.
    pub(crate) fn answered(&mut self, request: Counted, response: &Response, now: Timestamp) {
        let Counted { kind, arrived } = request;
        self.outcomes[kind as usize][outcome(response) as usize] += 1;
        self.latencies[kind as usize].add(now.since(arrived));
    }

    /// Another node answers a request.
    pub(crate) fn forwarded(&mut self, request: Counted) {
        self.outcomes[request.kind as usize][RequestOutcome::Forwarded as usize] += 1;
    }

    /// All counts.
    pub(crate) fn report(&self) -> Vec<RequestMetrics> {
        let metrics = |kind: RequestKind| RequestMetrics {
            kind,
            outcomes: self.outcomes[kind as usize],
            latency: self.latencies[kind as usize].clone(),
        };
        RequestKind::ALL.into_iter().map(metrics).collect()
    }
}

fn kind(request: &Request) -> Option<RequestKind> {
    Some(match request {
        Request::Write { operation, .. } => match operation.effect().target {
            Target::Key { write: KeyWrite::Delete, .. } | Target::AllKeys(_) => RequestKind::Delete,
            Target::Part(part, _) if part.changes.is_empty() => RequestKind::Get,
            Target::Part(part, _)
                if part.changes.iter().all(|(_, to)| matches!(to, Change::Delete { .. })) =>
            {
                RequestKind::Delete
            }
            Target::Key { .. } | Target::Collection(..) | Target::Part(..) => RequestKind::Put,
            Target::Lock(_) => RequestKind::Lock,
            Target::Held(_) | Target::Imported(_) | Target::Dataset { .. } | Target::Records => {
                RequestKind::Other
            }
        },
        // A node's audit of its datasets, which would show as load in an idle swarm.
        Request::Read {
            query: Query::Datasets { .. } | Query::Dataset { .. },
            consistency: Consistency::Stale,
            ..
        } => {
            return None;
        }
        Request::Read { query, .. } => match query {
            Query::Get { .. }
            | Query::GetIn { .. }
            | Query::Head { .. }
            | Query::GetCached { .. }
            | Query::GetMany { .. }
            | Query::Try { .. } => RequestKind::Get,
            Query::Scan { .. }
            | Query::List { .. }
            | Query::Names { .. }
            | Query::Locks { .. }
            | Query::Datasets { .. } => RequestKind::List,
            Query::Lock { .. } | Query::Claim(_) => RequestKind::Lock,
            _ => RequestKind::Other,
        },
        Request::ReadBatch { with_values, .. } => {
            if *with_values {
                RequestKind::Get
            } else {
                RequestKind::Other
            }
        }
        Request::Renew { .. } => RequestKind::Lock,
        Request::Wait { .. } | Request::RenewCache { .. } => RequestKind::Watch,
        Request::Export(_) | Request::ExportAll { .. } | Request::Piece { .. } => RequestKind::Other,
        Request::Node(_)
        | Request::Blocks { .. }
        | Request::Work { .. }
        | Request::Channels(_)
        | Request::Shards { .. }
        | Request::Invite(_)
        | Request::Relay { .. }
        | Request::Access(_) => return None,
    })
}

fn outcome(response: &Response) -> RequestOutcome {
    match response {
        Response::Reply(
            Reply::Conflict { .. }
            | Reply::NotFound
            | Reply::NotAnInteger
            | Reply::Fenced { .. }
            | Reply::NotAcquired { .. }
            | Reply::NotHeld,
        ) => RequestOutcome::Conflict,
        Response::Refused(_) => RequestOutcome::Refused,
        Response::Unknown => RequestOutcome::Unknown,
        _ => RequestOutcome::Ok,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::{PartitionId, SessionId, SwarmId, Version};
    use roundtable_state_machine::{Operation, Origin, Part};
    use roundtable_wire::Refusal;

    #[test]
    fn a_request_is_counted_by_its_kind_its_outcome_and_its_time() {
        let get = Request::Read {
            swarm: SwarmId(1),
            partition: PartitionId(0),
            consistency: Consistency::Linearizable,
            query: Query::Get { key: b"k".to_vec() },
            forwarded: false,
        };
        let mut counters = Counters::default();
        let asked = Counted::new(&get, Timestamp::ZERO).unwrap();
        let at = Timestamp::from_micros;
        counters.answered(asked, &Response::Unchanged, at(100));
        counters.answered(asked, &Response::Refused(Refusal::NoQuorum), at(101));
        counters.answered(
            asked,
            &Response::Reply(Reply::Conflict { version: Some(Version(1)) }),
            at(u64::MAX),
        );
        counters.forwarded(asked);
        let report = counters.report();
        let gets = &report[0];
        assert_eq!((gets.kind, gets.outcomes), (RequestKind::Get, [1, 1, 1, 0, 1]));
        assert_eq!(gets.latency.buckets[..3], [1, 1, 0]);
        assert_eq!(gets.latency.buckets.last(), Some(&1));
        assert!(report[1..].iter().all(|metrics| metrics.outcomes == [0; 5]));
    }

    #[test]
    fn a_transaction_counts_as_what_it_does_to_its_keys() {
        let counted = |operation| {
            let origin = Origin { session: SessionId(1), sequence: 0, settled_below: 0 };
            let (swarm, partition) = (SwarmId(1), PartitionId(0));
            kind(&Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false }).unwrap()
        };
        let changing = |changes: Vec<Change>| {
            let changes = changes.into_iter().map(|change| (b"k".to_vec().into(), change)).collect();
            counted(Operation::Transact { part: Part { conditions: Vec::new(), changes } })
        };
        let (delete, splice) =
            (Change::Delete { token: None }, Change::Splice { at: 0, removed: 0, inserted: vec![1] });
        assert_eq!(changing(vec![]), RequestKind::Get);
        assert_eq!(changing(vec![delete.clone()]), RequestKind::Delete);
        assert_eq!(changing(vec![delete, splice]), RequestKind::Put);
        let append = Operation::CompareAndReplace { key: vec![1], expected: Version(1), value: vec![1] };
        assert_eq!(counted(append), RequestKind::Put);
    }

    #[test]
    fn kinds_and_outcomes_are_listed_in_the_order_of_their_indexes() {
        assert!(RequestKind::ALL.iter().enumerate().all(|(index, kind)| *kind as usize == index));
        assert!(RequestOutcome::ALL.iter().enumerate().all(|(index, outcome)| *outcome as usize == index));
    }
}
