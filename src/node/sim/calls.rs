//! What a simulated client does with one operation, from the first attempt to the answer or the deadline: the rules
//! of `client::call`, without tasks. Every copy of a write carries the same number.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::invariants::Violation;
use super::world::{Alarm, CallId, World};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::ring::Span;
use roundtable_core::state_machine::{Answer, Operation, Origin, Query, Reply, Transacted, Watch};
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Consistency, Refusal, Request, Response};

/// The most time to wait for the answer to one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// A client gives up after this time without a quorum.
const NO_QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
/// The most time that a client tries.
const DEADLINE: Duration = Duration::from_secs(5);

/// What a client requests.
#[derive(Debug, Clone)]
pub(super) enum Ask {
    Write(Operation, Origin),
    Read(Query),
    Wait(Watch, Duration),
}

/// The result of a call.
#[derive(Debug)]
pub(super) enum Done {
    Reply(Reply),
    Answer(Answer),
    /// A wait ended without a change.
    Unchanged,
    /// The operation certainly did not happen.
    Failed,
    /// The operation may have happened, or may still happen.
    Unknown,
}

/// An open call.
#[derive(Debug)]
struct Call {
    ask: Ask,
    span: Span,
    anchor: Option<NodeId>,
    /// The node to try first, whichever node leads.
    first: Option<NodeId>,
    deadline: Timestamp,
    attempt: u32,
    asked: Option<NodeId>,
    /// As in [`Watch::Turn`].
    turn: u32,
    /// Whether an attempt was sent and not answered.
    maybe: bool,
    no_quorum_since: Option<Timestamp>,
    hops: u32,
}

/// All calls of all clients, and the leaders that the clients know.
#[derive(Debug, Default)]
pub(super) struct Calls {
    open: BTreeMap<u64, Call>,
    next: u64,
    leaders: BTreeMap<PartitionId, NodeId>,
}

impl Calls {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Starts a call of a client that runs beside `anchor`.
    pub(super) fn begin(
        &mut self,
        world: &mut World,
        partition: PartitionId,
        ask: Ask,
        anchor: Option<NodeId>,
    ) -> u64 {
        self.begin_in(world, world.span_with(partition), ask, anchor)
    }

    /// Starts a call to a partition at a given depth.
    pub(super) fn begin_in(
        &mut self,
        world: &mut World,
        span: Span,
        mut ask: Ask,
        anchor: Option<NodeId>,
    ) -> u64 {
        if let Ask::Write(_, origin) = &mut ask {
            origin.sequence += span.first_sequence();
            origin.settled_below += span.first_sequence();
        }
        self.begin_at(world, span, ask, anchor, None)
    }

    /// Starts a call of a client of level 1.
    pub(super) fn begin_older(
        &mut self,
        world: &mut World,
        span: Span,
        ask: Ask,
        anchor: Option<NodeId>,
    ) -> u64 {
        world.older_calls.insert(self.next);
        self.begin_at(world, span, ask, anchor, None)
    }

    /// Starts a call of a client that tries the node beside it first.
    pub(super) fn begin_beside(
        &mut self,
        world: &mut World,
        partition: PartitionId,
        ask: Ask,
        node: Option<NodeId>,
    ) -> u64 {
        self.begin_at(world, world.span_with(partition), ask, node, node)
    }

    fn begin_at(
        &mut self,
        world: &mut World,
        span: Span,
        ask: Ask,
        anchor: Option<NodeId>,
        first: Option<NodeId>,
    ) -> u64 {
        let call = self.next;
        self.next += 1;
        let extra = if let Ask::Wait(_, wait) = &ask { *wait } else { Duration::ZERO };
        let turn = if matches!(ask, Ask::Write(..)) { turn_of(call) } else { 0 };
        let open = Call {
            ask,
            span,
            anchor,
            first,
            deadline: world.now + DEADLINE + extra,
            attempt: 0,
            asked: None,
            turn,
            maybe: false,
            no_quorum_since: None,
            hops: 0,
        };
        self.open.insert(call, open);
        self.attempt(world, call);
        call
    }

    fn attempt(&mut self, world: &mut World, call: u64) {
        let Some(open) = self.open.get_mut(&call) else { return };
        open.attempt += 1;
        let id = CallId { call, attempt: open.attempt };
        let reached: Vec<NodeId> = world
            .up()
            .into_iter()
            .chain(world.visitors())
            .filter(|node| world.reaches(open.anchor, *node))
            .collect();
        let leader = self.leaders.get(&open.span.id()).copied();
        // Sometimes ignore the known leader, so that nodes have requests to forward.
        let known = leader.filter(|leader| reached.contains(leader) && world.rng.random_bool(0.9));
        let first = open.first.take().filter(|first| reached.contains(first));
        let Some(node) = first.or(known).or_else(|| reached.choose(&mut world.rng).copied()) else {
            return rest(world, call);
        };
        open.asked = Some(node);
        let swarm = world.swarm_of(node).at_depth(open.span.depth());
        let partition = if world.older_calls.contains(&call) { open.span.number() } else { open.span.id() };
        let mut timeout = ATTEMPT_TIMEOUT;
        let request = match open.ask.clone() {
            Ask::Write(operation, origin) => {
                // As in the client library.
                let turn = if open.maybe { 0 } else { open.turn };
                Request::Write { swarm, partition, origin, turn, operation, forwarded: false }
            }
            Ask::Read(query) => {
                let consistency = Consistency::Linearizable;
                Request::Read { swarm, partition, consistency, query, forwarded: false }
            }
            Ask::Wait(watch, wait) => {
                timeout += wait;
                let timeout_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
                Request::Wait { swarm, partition, watch, timeout_ms, forwarded: false }
            }
        };
        world.ask(node, id, request);
        world.alarm(timeout, Alarm::Attempt(id));
    }

    /// A pause is over: starts another attempt, or ends the call.
    pub(super) fn retry(&mut self, world: &mut World, call: u64) -> Option<Done> {
        let open = self.open.get_mut(&call)?;
        let hopeless = open.no_quorum_since.is_some_and(|since| world.now.since(since) >= NO_QUORUM_TIMEOUT);
        if world.now >= open.deadline || (hopeless && !open.maybe) {
            return self.end(call);
        }
        open.hops = 0;
        self.attempt(world, call);
        None
    }

    fn end(&mut self, call: u64) -> Option<Done> {
        let open = self.open.remove(&call)?;
        let is_write = matches!(open.ask, Ask::Write(..));
        Some(if open.maybe && is_write { Done::Unknown } else { Done::Failed })
    }

    /// An attempt has timed out.
    pub(super) fn timed_out(&mut self, world: &mut World, id: CallId) {
        if let Some(open) = self.open.get_mut(&id.call).filter(|open| open.attempt == id.attempt) {
            open.maybe = true;
            self.forget_leader(id.call);
            // Ignore a late answer to this attempt.
            if let Some(open) = self.open.get_mut(&id.call) {
                open.attempt += 1;
            }
            rest(world, id.call);
        }
    }

    fn forget_leader(&mut self, call: u64) {
        if let Some(open) = self.open.get(&call)
            && self.leaders.get(&open.span.id()) == open.asked.as_ref()
        {
            self.leaders.remove(&open.span.id());
        }
    }

    /// Handles a response. Returns the result of the call, if it is over.
    pub(super) fn answered(
        &mut self,
        world: &mut World,
        id: CallId,
        response: Option<Response>,
    ) -> Option<Done> {
        let open = self.open.get_mut(&id.call).filter(|open| open.attempt == id.attempt)?;
        if let (Some(anchor), Some(node)) = (open.anchor, open.asked)
            && !world.reaches(Some(anchor), node)
        {
            // The response does not reach the client.
            return None;
        }
        open.attempt += 1;
        let done = match response {
            // An earlier attempt may have committed it.
            // Or it may still come, after the transaction that is in its way now.
            Some(Response::Reply(Reply::Transaction(Transacted::Forgotten) | Reply::Locked))
                if open.maybe =>
            {
                Done::Unknown
            }
            Some(Response::Reply(reply)) => Done::Reply(reply),
            Some(Response::Answer { answer, stale: false }) => Done::Answer(answer),
            Some(Response::Unchanged) => Done::Unchanged,
            Some(Response::Refused(refusal)) => return self.refused(world, id.call, refusal),
            // Lost, or unknown.
            _ => {
                open.maybe = true;
                open.no_quorum_since = None;
                self.forget_leader(id.call);
                rest(world, id.call);
                return None;
            }
        };
        if let Some(node) = open.asked
            && world.core(node).is_some()
        {
            self.leaders.entry(open.span.id()).or_insert(node);
        }
        self.open.remove(&id.call);
        Some(done)
    }

    fn refused(&mut self, world: &mut World, call: u64, refusal: Refusal) -> Option<Done> {
        let open = self.open.get_mut(&call)?;
        match refusal {
            Refusal::NotLeader { leader: Some(leader) } if open.hops < 4 => {
                open.hops += 1;
                self.leaders.insert(open.span.id(), leader);
                self.attempt(world, call);
            }
            Refusal::MemoryFull => {
                if !may_need_memory(&open.ask) {
                    let what = format!("refused for lack of memory: {:?}", open.ask);
                    world.violate(Violation::new("full memory stops only what needs more", what));
                }
                return self.end(call);
            }
            Refusal::StorageFull | Refusal::BadRequest(_) | Refusal::Unfinished => return self.end(call),
            // No attempt was applied. A client of level 1 is not told that, and asks again.
            Refusal::Split if !world.older_calls.contains(&call) => {
                open.maybe = false;
                world.refused_as_split(open.span);
                return self.end(call);
            }
            Refusal::OtherSwarm if open.span.depth() < world.growth().depth() => return self.end(call),
            Refusal::OthersTurn if !open.maybe => return self.end(call),
            refusal => {
                if matches!(refusal, Refusal::NoQuorum | Refusal::NotLeader { .. }) {
                    open.no_quorum_since.get_or_insert(world.now);
                }
                self.forget_leader(call);
                rest(world, call);
            }
        }
        None
    }
}

/// Few clients have the same number, and some have none.
pub(super) fn turn_of(number: u64) -> u32 {
    u32::try_from(number % 4).unwrap_or_default()
}

/// Whether a node at its memory limit may refuse the request: never a read, a delete or a lock operation.
fn may_need_memory(ask: &Ask) -> bool {
    let Ask::Write(operation, _) = ask else { return false };
    match operation {
        Operation::Transact { part }
        | Operation::Prepare { part, .. }
        | Operation::Stage { part, .. }
        | Operation::Commit { part, .. } => !part.changes.is_empty(),
        Operation::Put { .. }
        | Operation::CompareAndSwap { .. }
        | Operation::CompareAndReplace { .. }
        | Operation::Increment { .. }
        | Operation::PutFenced { .. } => true,
        Operation::Edit { edits, .. } => edits.may_grow(),
        _ => false,
    }
}

/// Pauses before the next attempt.
fn rest(world: &mut World, call: u64) {
    let pause = world.ms(5, 100);
    world.alarm(pause, Alarm::Retry(call));
}
