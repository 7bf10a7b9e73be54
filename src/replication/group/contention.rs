//! Turns of clients that want to change the same keys.
//!
//! **Problem.** Whoever changes a key depending on what it has read fails if somebody else was faster. Clients near the
//! leader always are, so the others would never succeed.
//!
//! **Method.** A client that has failed asks for a turn at its keys. It gets it when those who asked before it are done.
//! Meanwhile, such changes by others are refused before they reach the log. Plain writes would make the turn fail, so the
//! leader holds them back until it ends, and proposes them before the next one begins. Nothing but
//! fairness depends on turns: they end after [`TURN`] at the latest, and with the leadership.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{Group, Shared};
use crate::replication::{Outcome, Refusal};
use crate::state_machine::{Answer, Operation, Origin};
use crate::time::Timestamp;

/// Longest turn: its client may be gone.
const TURN: Duration = Duration::from_secs(1);
/// Longest time that a plain write is held back: half of that after which its client sends it again.
const HOLD: Duration = Duration::from_millis(500);
/// Most plain writes of one group that are held back, and most bytes of their keys and values. Others pass.
const MAX_HELD: (usize, usize) = (1024, 4 * 1024 * 1024);
/// Maximum number of keys of one group at which clients have turns. At others, nobody has to wait.
const MAX_KEYS: usize = 4096;
/// Maximum number of clients of one group that wait for a turn.
const MAX_WAITING: usize = 4096;

/// The keys of a partition at which clients take turns.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    keys: BTreeMap<Vec<u8>, Line>,
    // Invariant: the sum over all lines.
    waiting: usize,
    /// In the order in which they came.
    held: Vec<Held>,
    // Invariant: the sum over `held`.
    held_bytes: usize,
}

/// A plain write that waits for the end of a turn.
#[derive(Debug)]
struct Held {
    tag: u64,
    origin: Option<Origin>,
    operation: Operation,
    bytes: usize,
    until: Timestamp,
}

#[derive(Debug)]
struct Line {
    /// Whose turn it is, and until when.
    turn: u32,
    until: Timestamp,
    /// Those who wait, each with the tag of its request.
    waiting: VecDeque<(u64, u32)>,
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.held.is_empty()
    }

    /// Whether it is this client's turn at once. Otherwise it has to wait; `None`: too many do.
    pub(crate) fn ask(&mut self, tag: u64, key: Vec<u8>, turn: u32, now: Timestamp) -> Option<bool> {
        let until = now + TURN;
        let Some(line) = self.keys.get_mut(&key) else {
            if self.keys.len() < MAX_KEYS {
                self.keys.insert(key, Line { turn, until, waiting: VecDeque::new() });
            }
            return Some(true);
        };
        if line.turn == turn || (line.until <= now && line.waiting.is_empty()) {
            (line.turn, line.until) = (turn, until);
            return Some(true);
        }
        // It has lost its link, but not its place.
        if let Some((waiting, _)) = line.waiting.iter_mut().find(|(_, other)| *other == turn) {
            *waiting = tag;
            return Some(false);
        }
        if self.waiting >= MAX_WAITING {
            return None;
        }
        self.waiting += 1;
        line.waiting.push_back((tag, turn));
        Some(false)
    }

    /// Whether an operation has to wait because somebody else has a turn at one of its keys.
    pub(crate) fn refuse(&self, operation: &Operation, turn: u32, now: Timestamp) -> bool {
        let is_taken = |line: &Line| line.turn != turn && now < line.until;
        turn != 0
            && !self.keys.is_empty()
            && operation.keys().any(|key| self.keys.get(key).is_some_and(is_taken))
    }

    /// Takes the writes that need wait no longer: those of a key whose turn has ended, and those whose time is over.
    fn release(&mut self, key: Option<&[u8]>, now: Timestamp) -> Vec<Held> {
        let is_free = |held: &mut Held| held.until <= now || held.operation.key() == key;
        let free: Vec<_> = self.held.extract_if(.., is_free).collect();
        self.held_bytes -= free.iter().map(|held| held.bytes).sum::<usize>();
        free
    }

    /// Ends a client's turn. Returns the tag of the one whose turn it is now.
    pub(crate) fn end(&mut self, key: &[u8], turn: u32, now: Timestamp) -> Option<u64> {
        self.keys.get(key).filter(|line| line.turn == turn)?;
        self.next(key, now)
    }

    fn next(&mut self, key: &[u8], now: Timestamp) -> Option<u64> {
        let line = self.keys.get_mut(key)?;
        let Some((tag, turn)) = line.waiting.pop_front() else {
            self.keys.remove(key);
            return None;
        };
        self.waiting -= 1;
        (line.turn, line.until) = (turn, now + TURN);
        Some(tag)
    }

    /// Ends the turns that have lasted too long. Returns the tags of those whose turn it is now.
    pub(crate) fn expire(&mut self, now: Timestamp) -> Vec<u64> {
        let over = self.keys.iter().filter(|(_, line)| line.until <= now);
        let over: Vec<_> = over.map(|(key, _)| key.clone()).collect();
        over.iter().filter_map(|key| self.next(key, now)).collect()
    }

    pub(crate) fn cancel(&mut self, tag: u64) {
        if self.waiting == 0 {
            return;
        }
        for line in self.keys.values_mut() {
            let before = line.waiting.len();
            line.waiting.retain(|(waiting, _)| *waiting != tag);
            self.waiting -= before - line.waiting.len();
        }
    }

    /// Forgets all turns. Returns the tags of those who waited.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        let Self { keys, held, .. } = std::mem::take(self);
        let waiting = keys.into_values().flat_map(|line| line.waiting).map(|(tag, _)| tag);
        waiting.chain(held.into_iter().map(|held| held.tag))
    }
}

impl Group {
    /// Answers when it is the client's turn.
    pub(super) fn wait_for_turn(&mut self, tag: u64, key: Vec<u8>, turn: u32, shared: &mut Shared) {
        let Some(lead) = &mut self.lead else {
            return shared.refuse(tag, Refusal::NotLeader { leader: None });
        };
        match lead.turns.ask(tag, key, turn, shared.now) {
            Some(true) => begin_turns([tag], shared),
            Some(false) => {}
            None => shared.refuse(tag, Refusal::Overloaded),
        }
    }

    pub(super) fn end_turn(&mut self, tag: u64, key: &[u8], turn: u32, shared: &mut Shared) {
        let has_turn = |line: &Line| line.turn == turn;
        if self.lead.as_ref().is_some_and(|lead| lead.turns.keys.get(key).is_some_and(has_turn)) {
            self.propose_held(Some(key), shared);
        }
        let next = self.lead.as_mut().and_then(|lead| lead.turns.end(key, turn, shared.now));
        begin_turns(next.into_iter().chain([tag]), shared);
    }

    /// Proposes a client's operation, or holds it back.
    pub(in crate::replication) fn propose(
        &mut self,
        tag: u64,
        origin: Option<Origin>,
        turn: u32,
        operation: Operation,
        shared: &mut Shared,
    ) {
        if let Some(lead) = &mut self.lead
            && !lead.turns.keys.is_empty()
            && let Some((key, bytes)) = plain_write(&operation).filter(|_| turn == 0)
            && let Some(line) = lead.turns.keys.get(key)
            // A write that has met the lock of a transaction goes first.
            && !lead.wanted.contains_key(key)
            && lead.turns.held.len() < MAX_HELD.0
            && lead.turns.held_bytes + bytes <= MAX_HELD.1
        {
            let until = line.until.min(shared.now + HOLD);
            lead.turns.held_bytes += bytes;
            return lead.turns.held.push(Held { tag, origin, operation, bytes, until });
        }
        self.propose_now(tag, origin, turn, operation, shared);
    }

    /// Proposes the writes that were held back for a turn at this key, or for too long.
    pub(super) fn propose_held(&mut self, key: Option<&[u8]>, shared: &mut Shared) {
        let free = self.lead.as_mut().map(|lead| lead.turns.release(key, shared.now));
        for Held { tag, origin, operation, .. } in free.unwrap_or_default() {
            self.propose_now(tag, origin, 0, operation, shared);
        }
    }

    /// Whether somebody else has a turn at a key. Or whether a transaction wants to lock a key that a write has found
    /// locked, and waits for: one transaction after the other could keep it from ever being written.
    pub(super) fn must_give_way(&mut self, operation: &Operation, turn: u32, shared: &Shared) -> bool {
        let Some(lead) = &mut self.lead else { return false };
        if lead.turns.refuse(operation, turn, shared.now) {
            return true;
        }
        if lead.wanted.is_empty() {
            return false;
        }
        lead.wanted.retain(|_, until| shared.now < *until);
        if let Operation::Prepare { part, .. } = operation {
            return part.keys().chain([ALL_KEYS]).any(|key| lead.wanted.contains_key(key));
        }
        if let Some(key) = wanted_by(operation).filter(|_| !self.machine.is_locked_for(operation)) {
            // It comes before every later lock.
            lead.wanted.remove(key);
        }
        false
    }
}

/// Stands for all keys among those that writes wait for. No key is empty.
const ALL_KEYS: &[u8] = &[];

/// The key that an operation waits for if it finds a lock.
pub(super) fn wanted_by(operation: &Operation) -> Option<&[u8]> {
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

pub(super) fn begin_turns(tags: impl IntoIterator<Item = u64>, shared: &mut Shared) {
    for tag in tags {
        shared.outcome(tag, Outcome::Answer { answer: Answer::Turn, stale: false });
    }
}
