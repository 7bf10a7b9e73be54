//! Serves the requests that are addressed to a partition, or forwards them to a node that can serve them.

pub(crate) mod admission;
pub(crate) mod export;
pub(crate) mod leaders;
pub(crate) mod notices;
pub(crate) mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::JoinedMember;
use super::routing::transactions::Transactions;
use crate::Output;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_replication::Outcome;
use roundtable_ring::Span;
use roundtable_state_machine::{Decision, Key, Operation, Query, QueryResult, Reply, Sender, StateMachine};
use roundtable_wire::{Consistency, MAX_WAIT_MS, Recipient, Refusal, Request, Response};

/// The most requests per node that wait for a key to change.
const MAX_WAITS: usize = 16 * 1024;
/// The most bytes of values in one response to [`Request::ReadBatch`].
const MAX_BATCH_READ_BYTES: usize = 64 * 1024;

/// The deadlines of the requests that wait for a key to change. At its deadline, a request gets the response
/// `Unchanged`.
#[derive(Debug, Default)]
pub(super) struct WaitDeadlines {
    // Invariant: both hold the same requests.
    by_time: BTreeSet<(Timestamp, u64)>,
    by_request_id: BTreeMap<u64, Timestamp>,
}

impl WaitDeadlines {
    pub(super) fn insert(&mut self, due: Timestamp, request_id: u64) {
        self.by_time.insert((due, request_id));
        self.by_request_id.insert(request_id, due);
        debug_assert_eq!(self.by_time.len(), self.by_request_id.len());
    }

    pub(super) fn remove(&mut self, request_id: u64) {
        if let Some(due) = self.by_request_id.remove(&request_id) {
            self.by_time.remove(&(due, request_id));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_request_id.len()
    }

    pub(super) fn next_due(&self) -> Timestamp {
        self.by_time.first().map_or(Timestamp::NEVER, |(due, _)| *due)
    }

    pub(super) fn pop_due(&mut self, now: Timestamp) -> Option<u64> {
        let (_, request_id) = self.by_time.first().copied().filter(|(due, _)| *due <= now)?;
        self.remove(request_id);
        Some(request_id)
    }
}

/// Where a request to a partition is served: on this node, on another node, or nowhere, so that it is refused.
enum Route {
    Here,
    There(NodeId),
    Nowhere(Refusal),
}

impl JoinedMember {
    pub(crate) fn request(&mut self, request_id: u64, request: Box<Request>, now: Timestamp) {
        if let Request::ReadBatch { swarm, keys, with_values } = *request {
            let response = if self.id.depth_in(swarm).is_some() {
                Response::BatchResults(self.read_batch(keys, with_values, now))
            } else {
                Response::Refused(Refusal::OtherSwarm)
            };
            self.respond(request_id, response, now);
        } else if let Err(response) = self.dispatch(request_id, request, now) {
            self.respond(request_id, *response, now);
        }
    }

    fn read_batch(&mut self, keys: Vec<Key>, with_values: bool, now: Timestamp) -> Vec<Option<QueryResult>> {
        let mut left = Some(MAX_BATCH_READ_BYTES);
        let read = |key: Key| {
            let room = left?;
            let partition = self.layout.holder_of(&key.name, &self.metadata, &self.driver)?;
            let query = if with_values { Query::GetIn { key } } else { Query::Stamps { keys: vec![key] } };
            let answer = self.driver.read_at_once(partition, &query, now)?;
            if let QueryResult::Entry(Some(entry)) = &answer {
                left = room.checked_sub(entry.value.len());
            }
            left.map(|_| answer)
        };
        keys.into_iter().map(read).collect()
    }

    /// Hands the request to the driver or forwards it. `Err`: an immediate response.
    fn dispatch(
        &mut self,
        request_id: u64,
        mut request: Box<Request>,
        now: Timestamp,
    ) -> Result<(), Box<Response>> {
        let refused = |refusal| Err(Box::new(Response::Refused(refusal)));
        let recipient = request.recipient();
        let may_forward = request.mark_forwarded();
        let (swarm, partition) = match recipient {
            Recipient::Leader(swarm, partition) | Recipient::Replica(swarm, partition) => (swarm, partition),
            Recipient::Exporter(node)
                if node != self.me && may_forward && self.links.reaches(node, &self.members, &self.peers) =>
            {
                self.outputs.push_back(Output::Forward { request_id, to: node, request });
                return Ok(());
            }
            Recipient::Exporter(node) => match *request {
                Request::RenewCache { renewal, .. } if node == self.me => {
                    self.driver.renew_cache(request_id, *renewal, now);
                    return Ok(());
                }
                Request::RenewCache { .. } => return refused(Refusal::NotLeader { leader: None }),
                _ => return Err(Box::new(self.piece(&request, now))),
            },
            // Batches of renewals are split before they get here; the other requests are answered elsewhere.
            Recipient::ThisNode => return refused(Refusal::BadRequest("not about one partition".to_owned())),
        };
        let Some(division) = self.id.depth_in(swarm).and_then(|depth| self.layout.division().at(depth))
        else {
            return refused(Refusal::OtherSwarm);
        };
        if division.depth() > self.growth().target() {
            // The client has heard of the growth first.
            return refused(Refusal::NotLeader { leader: None });
        }
        let Some(span) = division.with_id(partition) else {
            let why = format!("there is no partition {partition}, only {}", division.count());
            return refused(Refusal::BadRequest(why));
        };
        if let Err(why) = self.layout.check(span, &request, &self.metadata) {
            return refused(Refusal::BadRequest(why.to_string()));
        }
        if self.layout.awaits_split_for(span, &self.driver) {
            // Any other leader of this partition is of an earlier generation.
            return refused(Refusal::NotLeader { leader: None });
        }
        let stale = matches!(recipient, Recipient::Replica(..));
        match self.route(partition, stale, may_forward) {
            Route::Here => {
                let holds_keys = |holder| self.driver.has_key_lease(partition, holder);
                let admitted = self.admission.enter(request_id, span, request, holds_keys, now);
                admitted.map_or(Ok(()), |request| self.serve_at(span, request_id, request, now))
            }
            // A damaged replica's answer is better than none.
            Route::Nowhere(_) if stale && self.driver.reads_damaged(partition) => {
                self.serve_at(span, request_id, request, now)
            }
            Route::There(to) => {
                self.outputs.push_back(Output::Forward { request_id, to, request });
                Ok(())
            }
            Route::Nowhere(refusal) => refused(refusal),
        }
    }

    /// The next bytes of an export that this node keeps.
    fn piece(&mut self, request: &Request, now: Timestamp) -> Response {
        let piece = match request {
            Request::Piece { node, export, offset, .. } if *node == self.me => {
                self.exports.piece(*export, *offset, now)
            }
            _ => None,
        };
        piece.map_or(Response::Refused(Refusal::NoExport), Response::Piece)
    }

    /// Serves a request if the partition has the depth that it names. The driver keeps that so until it is answered.
    fn serve_at(
        &mut self,
        span: Span,
        request_id: u64,
        request: Box<Request>,
        now: Timestamp,
    ) -> Result<(), Box<Response>> {
        let refused = |refusal| Err(Box::new(Response::Refused(refusal)));
        let depth = self.driver.stale_state(span.id()).map_or(span.depth(), StateMachine::depth);
        if depth < span.depth() {
            return refused(Refusal::NotLeader { leader: None });
        }
        if depth > span.depth() {
            let Request::Write { origin, operation, .. } = &*request else { return refused(Refusal::Split) };
            // An earlier attempt may have been applied before the split.
            let (origin, transaction) = match (operation.effect().sender, operation) {
                (Sender::Member, _) | (_, Operation::Abandon { .. }) => {
                    return self.serve(request_id, request, now);
                }
                // The answer that is remembered may be that of the lower half alone, and another renewal does no harm.
                (_, Operation::Renew { .. }) => return refused(Refusal::Split),
                (Sender::Client, _) if !planted(Mutation::RetryNotRecalled) => (Some(*origin), None),
                (
                    _,
                    Operation::Commit { id, .. } | Operation::CommitStaged { own: Decision { id, .. }, .. },
                ) => (None, Some(*id)),
                _ => return refused(Refusal::Split),
            };
            self.driver.propose(span.id(), request_id, origin, Operation::Recall { transaction }, now);
            return Ok(());
        }
        self.serve(request_id, request, now)
    }

    fn serve(&mut self, request_id: u64, request: Box<Request>, now: Timestamp) -> Result<(), Box<Response>> {
        match *request {
            Request::Write { partition, origin, turn, operation, .. } => {
                // Nodes may repeat administrative operations at will: they need no session.
                let origin = (!operation.is_idempotent()).then_some(origin);
                self.driver.propose_in_turn(partition, request_id, origin, turn, operation, now);
            }
            Request::Read { partition, consistency, query, .. } => {
                if consistency == Consistency::Stale {
                    self.driver.read_stale(partition, request_id, &query);
                } else {
                    self.driver.read(partition, request_id, query, now);
                }
            }
            Request::Wait { partition, watch, timeout_ms, .. } => {
                if self.waits.len() >= MAX_WAITS {
                    return Err(Box::new(Response::Refused(Refusal::Overloaded)));
                }
                let timeout = Duration::from_millis(u64::from(timeout_ms.min(MAX_WAIT_MS)));
                self.waits.insert(now + timeout, request_id);
                self.driver.wait(partition, request_id, watch, now);
            }
            Request::ExportAll { partition, .. } => {
                let bytes = self.driver.state(partition).map_or(0, StateMachine::bytes);
                if !self.exports.reserve(request_id, bytes, now) {
                    return Err(Box::new(Response::Refused(Refusal::Overloaded)));
                }
                self.driver.export(partition, request_id, now);
            }
            // These are not sent to a partition.
            Request::Renew { .. }
            | Request::Export(_)
            | Request::ReadBatch { .. }
            | Request::Piece { .. }
            | Request::Node(_)
            | Request::Blocks { .. }
            | Request::Work { .. }
            | Request::Channels(_)
            | Request::Shards { .. }
            | Request::Invite(_)
            | Request::Relay { .. }
            | Request::RenewCache { .. }
            | Request::Access(_) => {}
        }
        Ok(())
    }

    fn route(&self, partition: PartitionId, stale: bool, may_forward: bool) -> Route {
        let holds = self.driver.state(partition).is_some();
        let leader = match self.driver.leader(partition) {
            None if !holds => self.leaders.of(partition),
            known => known,
        };
        if holds && (stale || leader == Some(self.me)) {
            return Route::Here;
        }
        let has_quorum = || self.driver.group(partition).is_some_and(|group| group.has_quorum);
        if !may_forward {
            return Route::Nowhere(if holds && leader.is_none() && !has_quorum() {
                Refusal::NoQuorum
            } else {
                Refusal::NotLeader { leader }
            });
        }
        if let Some(leader) = leader.filter(|leader| self.links.reaches(*leader, &self.members, &self.peers))
        {
            return Route::There(leader);
        }
        if holds {
            return Route::Nowhere(if has_quorum() {
                Refusal::NotLeader { leader: None }
            } else {
                Refusal::NoQuorum
            });
        }
        let replicas = self
            .placement
            .placed_for(partition, &self.layout)
            .iter()
            .copied()
            .filter(|node| self.links.reaches(*node, &self.members, &self.peers));
        let replica = replicas.min_by_key(|node| !self.peers.is_linked(*node));
        replica.map_or(Route::Nowhere(Refusal::NoQuorum), Route::There)
    }

    pub(super) fn outcome(&mut self, request_id: u64, outcome: Outcome, now: Timestamp) {
        if Transactions::owns(request_id) {
            let notices = self.transactions.outcome(request_id, outcome);
            return self.send_notices(notices, false, now);
        }
        self.waits.remove(request_id);
        let exported = self.exports.forget(request_id);
        let response = match outcome {
            Outcome::Reply(Reply::Split) => Response::Refused(Refusal::Split),
            Outcome::Reply(reply) => Response::Reply(reply),
            Outcome::Answer { answer, stale } => Response::Answer { answer, stale },
            Outcome::Refused(refusal) => Response::Refused(match refusal {
                roundtable_replication::Refusal::NotLeader { leader } => Refusal::NotLeader { leader },
                roundtable_replication::Refusal::NoQuorum => Refusal::NoQuorum,
                roundtable_replication::Refusal::Overloaded => Refusal::Overloaded,
                roundtable_replication::Refusal::NoReplica => Refusal::NotLeader { leader: None },
                roundtable_replication::Refusal::TooLarge | roundtable_replication::Refusal::TooFarAhead => {
                    Refusal::BadRequest(refusal.to_string())
                }
                roundtable_replication::Refusal::Unfinished => Refusal::Unfinished,
                roundtable_replication::Refusal::UnknownToken => Refusal::UnknownToken,
                roundtable_replication::Refusal::StorageFull => self.disk.refusal(now),
                roundtable_replication::Refusal::MemoryFull => Refusal::MemoryFull,
                roundtable_replication::Refusal::Locked => Refusal::Locked,
                roundtable_replication::Refusal::OthersTurn => Refusal::OthersTurn,
            }),
            Outcome::Export(state) => {
                let export = self.exports.keep(state, exported, now);
                Response::Exported { node: self.me, export }
            }
            Outcome::Unknown => Response::Unknown,
        };
        self.respond(request_id, response, now);
    }

    pub(super) fn respond(&mut self, request_id: u64, response: Response, now: Timestamp) {
        for retry in self.admission.answered(request_id, &response, now) {
            self.outputs.push_back(Output::Respond { request_id: retry, response: response.clone() });
        }
        self.outputs.push_back(Output::Respond { request_id, response });
    }
}
