//! Turns of clients that want to change the same keys.
//!
//! **Problem.** A client that changes a key depending on what it has read fails if another client was faster. Clients
//! near the leader always are faster, so the others would never succeed.
//!
//! **Method.** A client that has failed asks for a turn at its keys. It gets it when the clients that asked before it
//! are done. Meanwhile, such changes by others are refused before they reach the log. Plain writes would make the turn
//! fail, so the leader holds them back until it ends, and proposes them before the next one begins. Nothing but
//! fairness depends on turns: they end after [`TURN`] at the latest, and with the leadership.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{Group, GroupContext};
use crate::invariant::{Checked, ensure};
use crate::replication::Refusal;
use crate::state_machine::{Operation, Origin};
use crate::time::Timestamp;

/// Longest turn: its client may be gone.
const TURN: Duration = Duration::from_secs(1);
/// Longest time that a plain write is held back: half of that after which its client sends it again.
const HOLD: Duration = Duration::from_millis(500);
/// Most plain writes of one group that are held back, and most bytes of their keys and values. Others pass.
const MAX_HELD: (usize, usize) = (1024, 4 * 1024 * 1024);
/// Maximum number of keys of one group at which clients have turns. At further keys, no client waits.
const MAX_KEYS: usize = 4096;
/// Maximum number of clients of one group that wait for a turn.
const MAX_WAITING: usize = 4096;

/// The keys of a partition at which clients take turns.
#[derive(Debug, Default)]
pub(crate) struct TurnQueues {
    keys: BTreeMap<Vec<u8>, TurnQueue>,
    // Invariant: waiting == sum over keys of queue.waiting.len().
    waiting: usize,
    /// In the order in which they came.
    held: Vec<HeldWrite>,
    // Invariant: held_bytes == sum over held of bytes.
    held_bytes: usize,
}

/// A plain write that waits for the end of a turn.
#[derive(Debug)]
struct HeldWrite {
    request: u64,
    origin: Option<Origin>,
    operation: Operation,
    bytes: usize,
    until: Timestamp,
}

/// The clients that take turns at one key. A client is known by the random number of its turn.
#[derive(Debug)]
struct TurnQueue {
    /// Whose turn it is, and until when.
    turn: u32,
    until: Timestamp,
    /// The clients that wait: the id of the request, and the number of the turn.
    waiting: VecDeque<(u64, u32)>,
}

impl TurnQueues {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.held.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len() + self.held.len()
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.waiting == self.keys.values().map(|queue| queue.waiting.len()).sum::<usize>());
        ensure!(self.held_bytes == self.held.iter().map(|held| held.bytes).sum::<usize>());
        Ok(())
    }

    /// Asks for a turn. Returns whether it begins at once; otherwise the client waits. `None`: too many clients wait.
    pub(crate) fn ask(&mut self, request: u64, key: Vec<u8>, turn: u32, now: Timestamp) -> Option<bool> {
        let until = now + TURN;
        let Some(queue) = self.keys.get_mut(&key) else {
            if self.keys.len() < MAX_KEYS {
                self.keys.insert(key, TurnQueue { turn, until, waiting: VecDeque::new() });
            }
            return Some(true);
        };
        if queue.turn == turn || (queue.until <= now && queue.waiting.is_empty()) {
            (queue.turn, queue.until) = (turn, until);
            return Some(true);
        }
        // A client that asks again after a broken link keeps its place.
        if let Some((waiting, _)) = queue.waiting.iter_mut().find(|(_, other)| *other == turn) {
            *waiting = request;
            return Some(false);
        }
        if self.waiting >= MAX_WAITING {
            return None;
        }
        self.waiting += 1;
        queue.waiting.push_back((request, turn));
        Some(false)
    }

    /// Whether an operation has to wait because another client has a turn at one of its keys.
    pub(crate) fn refuse(&self, operation: &Operation, turn: u32, now: Timestamp) -> bool {
        let is_taken = |queue: &TurnQueue| queue.turn != turn && now < queue.until;
        turn != 0
            && !self.keys.is_empty()
            && operation.keys().any(|key| self.keys.get(key).is_some_and(is_taken))
    }

    /// Takes the writes that need wait no longer: those of a key whose turn has ended, and those whose time is over.
    fn release(&mut self, key: Option<&[u8]>, now: Timestamp) -> Vec<HeldWrite> {
        let is_free = |held: &mut HeldWrite| held.until <= now || held.operation.key() == key;
        let free: Vec<_> = self.held.extract_if(.., is_free).collect();
        self.held_bytes -= free.iter().map(|held| held.bytes).sum::<usize>();
        free
    }

    /// Ends a client's turn. Returns the request id of the next client.
    pub(crate) fn end(&mut self, key: &[u8], turn: u32, now: Timestamp) -> Option<u64> {
        self.keys.get(key).filter(|queue| queue.turn == turn)?;
        self.next(key, now)
    }

    fn next(&mut self, key: &[u8], now: Timestamp) -> Option<u64> {
        let queue = self.keys.get_mut(key)?;
        let Some((request, turn)) = queue.waiting.pop_front() else {
            self.keys.remove(key);
            return None;
        };
        self.waiting -= 1;
        (queue.turn, queue.until) = (turn, now + TURN);
        Some(request)
    }

    /// Ends the turns that have lasted too long. Returns the request ids of the next clients.
    pub(crate) fn expire(&mut self, now: Timestamp) -> Vec<u64> {
        let over = self.keys.iter().filter(|(_, queue)| queue.until <= now);
        let over: Vec<_> = over.map(|(key, _)| key.clone()).collect();
        over.iter().filter_map(|key| self.next(key, now)).collect()
    }

    pub(crate) fn cancel(&mut self, request: u64) {
        if self.waiting == 0 {
            return;
        }
        for queue in self.keys.values_mut() {
            let before = queue.waiting.len();
            queue.waiting.retain(|(waiting, _)| *waiting != request);
            self.waiting -= before - queue.waiting.len();
        }
    }

    /// Forgets all turns. Returns the ids of the requests that waited.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        let Self { keys, held, .. } = std::mem::take(self);
        let waiting = keys.into_values().flat_map(|queue| queue.waiting).map(|(request, _)| request);
        waiting.chain(held.into_iter().map(|held| held.request))
    }
}

impl Group {
    /// Answers when it is the client's turn.
    pub(super) fn wait_for_turn(&mut self, request: u64, key: Vec<u8>, turn: u32, cx: &mut GroupContext) {
        let Some(lead) = &mut self.lead else {
            return cx.refuse(request, Refusal::NotLeader { leader: None });
        };
        match lead.turns.ask(request, key, turn, cx.now) {
            Some(true) => cx.wake([request]),
            Some(false) => {}
            None => cx.refuse(request, Refusal::Overloaded),
        }
    }

    pub(super) fn end_turn(&mut self, request: u64, key: &[u8], turn: u32, cx: &mut GroupContext) {
        let has_turn = |queue: &TurnQueue| queue.turn == turn;
        if self.lead.as_ref().is_some_and(|lead| lead.turns.keys.get(key).is_some_and(has_turn)) {
            self.propose_held(Some(key), cx);
        }
        let next = self.lead.as_mut().and_then(|lead| lead.turns.end(key, turn, cx.now));
        cx.wake(next.into_iter().chain([request]));
    }

    /// Proposes a client's operation, or holds it back.
    pub(in crate::replication) fn propose(
        &mut self,
        request: u64,
        origin: Option<Origin>,
        turn: u32,
        operation: Operation,
        cx: &mut GroupContext,
    ) {
        if let Some(lead) = &mut self.lead
            && !lead.turns.keys.is_empty()
            && let Some((key, bytes)) = plain_write(&operation).filter(|_| turn == 0)
            && let Some(queue) = lead.turns.keys.get(key)
            // A write that has met the lock of a transaction goes first.
            && !lead.priority_keys.contains_key(key)
            && lead.turns.held.len() < MAX_HELD.0
            && lead.turns.held_bytes + bytes <= MAX_HELD.1
        {
            let until = queue.until.min(cx.now + HOLD);
            lead.turns.held_bytes += bytes;
            return lead.turns.held.push(HeldWrite { request, origin, operation, bytes, until });
        }
        self.propose_now(request, origin, turn, operation, cx);
    }

    /// Proposes the writes that were held back for a turn at this key, or for too long.
    pub(super) fn propose_held(&mut self, key: Option<&[u8]>, cx: &mut GroupContext) {
        let free = self.lead.as_mut().map(|lead| lead.turns.release(key, cx.now));
        for HeldWrite { request, origin, operation, .. } in free.unwrap_or_default() {
            self.propose_now(request, origin, 0, operation, cx);
        }
    }

    /// Whether an operation must yield: another client has a turn at one of its keys, or it would lock a key at which a
    /// plain write has priority. Without that priority, successive transactions could starve the write.
    pub(super) fn must_give_way(&mut self, operation: &Operation, turn: u32, cx: &GroupContext) -> bool {
        let Some(lead) = &mut self.lead else { return false };
        if lead.turns.refuse(operation, turn, cx.now) {
            return true;
        }
        if lead.priority_keys.is_empty() {
            return false;
        }
        lead.priority_keys.retain(|_, until| cx.now < *until);
        if let Operation::Prepare { part, .. } = operation {
            return part.keys().chain([ALL_KEYS]).any(|key| lead.priority_keys.contains_key(key));
        }
        if let Some(key) = awaited_key(operation).filter(|_| !self.machine.is_locked_for(operation)) {
            // The write now precedes every later lock in the log.
            lead.priority_keys.remove(key);
        }
        false
    }
}

/// Stands for all keys among those that writes wait for. No key is empty.
const ALL_KEYS: &[u8] = &[];

/// The key that an operation waits for if it finds a lock.
pub(super) fn awaited_key(operation: &Operation) -> Option<&[u8]> {
    if matches!(operation, Operation::Clear { .. } | Operation::Flush { .. }) {
        Some(ALL_KEYS)
    } else {
        operation.written_key()
    }
}

/// The key and the size of a write that has no condition.
fn plain_write(operation: &Operation) -> Option<(&[u8], usize)> {
    match operation {
        Operation::Put { key, value, .. } | Operation::PutFenced { key, value, .. } => {
            Some((key, key.len() + value.len()))
        }
        Operation::Delete { key }
        | Operation::DeleteFenced { key, .. }
        | Operation::Increment { key, .. }
        | Operation::Expire { key, .. } => Some((key, key.len())),
        Operation::Edit { key, edits } => Some((&key.name, key.name.len() + edits.bytes())),
        // The other databases have no operations of their own.
        Operation::Transact { part } => match (&part.conditions[..], &part.changes[..]) {
            ([], [(key, _)]) if !key.is_plain() => Some((&key.name, part.bytes())),
            _ => None,
        },
        _ => None,
    }
}
