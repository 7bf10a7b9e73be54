//! Remembers which writes a partition has applied, so that a retry changes nothing.
//!
//! **Problem.** A client that lost the answer to a write cannot know whether it was applied. Sending it again may apply
//! it twice: a counter counts twice, or an old value overwrites a newer one.
//!
//! **Method** (Ongaro, *Consensus: Bridging Theory and Practice*, section 6.3). Each client session numbers its writes
//! to the partition, and sends with each write the number below which all are settled. The partition remembers the
//! answer of every applied write that is not settled, answers a repeated number from memory, and refuses an
//! unremembered number below the settled ones: that write was applied and pruned, or abandoned.
//!
//! **Why forgetting is safe.** The partition forgets a session [`SESSION_TTL`] after its last write here, or, when it
//! is full of sessions, no earlier than [`SESSION_GUARD`]. A client never sends a write later than [`MAX_DEADLINE`]
//! after its first attempt, by a clock that counts suspend, so the session still exists for each retry: its last write
//! here is not older than the retried one. That leaves copies of a request that waited in a node's queue for longer. A
//! node must not propose a request that it has held for [`MAX_DEADLINE`], which leaves `SESSION_GUARD - MAX_DEADLINE`
//! for the copy to travel.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::command::{Origin, PartitionTime, Reply};
use roundtable_core::id::SessionId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};

/// A client may send a write, including retries, for this long after its first attempt.
pub const MAX_DEADLINE: Duration = Duration::from_secs(60);
/// A session without a write for this long is forgotten; in partition time. Far above [`MAX_DEADLINE`].
pub const SESSION_TTL: Duration = Duration::from_secs(15 * 60);
/// A partition full of sessions may forget one without a write for this long; in partition time.
pub const SESSION_GUARD: Duration = Duration::from_secs(3 * 60);
/// Maximum number of sessions that one partition remembers.
pub const MAX_SESSIONS: usize = 65_536;
/// Maximum number of answers that one partition remembers for one session: a client keeps the distance between its
/// oldest unsettled write to a partition and its newest below this.
pub const MAX_REMEMBERED: usize = 1024;
/// Maximum number of answers that one partition remembers for all its sessions. A transaction's answer counts once more
/// for every 16 results.
pub const MAX_REMEMBERED_IN_ALL: usize = 262_144;

/// A transaction's answer counts once more against [`MAX_REMEMBERED_IN_ALL`] for every so many of its results, which
/// take about as much memory as one plain answer.
const RESULTS_PER_ANSWER: usize = 16;

/// Forgetting sessions is not urgent: the leader wakes for it at multiples of this, in milliseconds, so that many
/// sessions cost one log entry.
const SWEEP_MS: u64 = 10_000;

/// A session may always keep space for this many answers.
const MIN_CAPACITY: usize = 16;

const _: () = assert!(MAX_DEADLINE.as_secs() * 3 <= SESSION_GUARD.as_secs());
const _: () = assert!(SESSION_GUARD.as_secs() < SESSION_TTL.as_secs());

/// What the partition remembers of one session.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Session {
    /// The highest `settled_below` received.
    pub(super) floor: u64,
    /// Time of its last write.
    pub(super) seen: PartitionTime,
    // Invariant: in the order of their numbers; every number is >= floor, and there are at most MAX_REMEMBERED.
    pub(super) answers: VecDeque<(u64, Reply)>,
}

impl Session {
    /// The position of an answer (`Ok`), or the one where it belongs (`Err`): nearly always at the end.
    fn find(&self, sequence: u64) -> Result<usize, usize> {
        if self.answers.back().is_none_or(|(last, _)| *last < sequence) {
            return Err(self.answers.len());
        }
        self.answers.binary_search_by_key(&sequence, |(number, _)| *number)
    }

    /// `false`: it has an answer with this number.
    fn add(&mut self, sequence: u64, reply: Reply) -> bool {
        let Err(at) = self.find(sequence) else { return false };
        self.answers.insert(at, (sequence, reply));
        true
    }

    /// Forgets the answers below the floor.
    fn forget_settled(&mut self, remembered: &mut AnswerTotals) {
        let settled = self.answers.iter().take_while(|(number, _)| *number < self.floor).count();
        self.answers.drain(..settled).for_each(|(_, reply)| remembered.remove(&reply));
        // Only answers are counted as memory, not the space that a burst has left.
        if self.answers.capacity() > MIN_CAPACITY + 4 * self.answers.len() {
            self.answers.shrink_to(MIN_CAPACITY);
        }
    }
}

/// The sessions of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Sessions {
    by_id: BTreeMap<SessionId, Session>,
    // Invariant: (t, s) is in `idle` exactly when by_id[s].seen == t.
    idle: BTreeSet<(PartitionTime, SessionId)>,
    remembered: AnswerTotals,
}

/// The sums over all answers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct AnswerTotals {
    weight: usize,
    /// Bytes of the elements that the answers have taken from collections.
    bytes: usize,
}

impl AnswerTotals {
    fn of(reply: &Reply) -> Self {
        match reply {
            Reply::Transaction(reply) => Self { weight: 1 + reply.results() / RESULTS_PER_ANSWER, bytes: 0 },
            Reply::Edited(edited) => Self { weight: 1, bytes: edited.bytes() },
            _ => Self { weight: 1, bytes: 0 },
        }
    }

    fn add(&mut self, Self { weight, bytes }: Self) {
        self.weight += weight;
        self.bytes += bytes;
    }

    fn remove(&mut self, reply: &Reply) {
        let Self { weight, bytes } = Self::of(reply);
        self.weight -= weight;
        self.bytes -= bytes;
    }
}

impl Sessions {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&SessionId, &Session)> {
        self.by_id.iter()
    }

    pub(super) fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(&id)
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn check_invariants(&self) -> Checked {
        let mut totals = AnswerTotals::default();
        ensure!(self.idle.len() == self.by_id.len());
        for (id, Session { floor, seen, answers }) in &self.by_id {
            ensure!(self.idle.contains(&(*seen, *id)), answers.len() <= MAX_REMEMBERED);
            ensure!(answers.iter().is_sorted_by(|(one, _), (next, _)| one < next));
            ensure!(answers.front().is_none_or(|(first, _)| first >= floor));
            for (_, reply) in answers {
                totals.add(AnswerTotals::of(reply));
            }
        }
        ensure!(self.remembered == totals);
        Ok(())
    }

    /// Number of remembered answers of all sessions.
    pub(super) fn remembered(&self) -> usize {
        self.remembered.weight
    }

    /// Bytes of the elements in all remembered answers.
    pub(super) fn elements_bytes(&self) -> usize {
        self.remembered.bytes
    }

    /// Registers a write that arrived. `Err`: the write must not be applied; this is its reply. After `Ok` the caller
    /// applies it and calls [`Sessions::remember`].
    pub(super) fn admit(&mut self, origin: Origin, now: PartitionTime) -> Result<(), Reply> {
        self.evict_idle(now);
        let is_full = self.by_id.len() >= MAX_SESSIONS;
        let session = match self.by_id.entry(origin.session) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(_) if is_full => return Err(Reply::TooManySessions),
            Entry::Vacant(new) => {
                self.idle.insert((now, origin.session));
                new.insert(Session { seen: now, ..Session::default() })
            }
        };
        if session.seen != now {
            if !planted(Mutation::IdleSessionIndexedTwice) {
                self.idle.remove(&(session.seen, origin.session));
            }
            self.idle.insert((now, origin.session));
            session.seen = now;
        }
        session.floor = session.floor.max(origin.settled_below);
        // Before pruning: a client that contradicts itself still gets the true answer.
        let answer = session.find(origin.sequence).ok().map(|at| session.answers[at].1.clone());
        session.forget_settled(&mut self.remembered);
        if let Some(answer) = answer {
            return Err(answer);
        }
        if origin.sequence < session.floor {
            return Err(Reply::Settled);
        }
        if session.answers.len() >= MAX_REMEMBERED || self.remembered.weight >= MAX_REMEMBERED_IN_ALL {
            return Err(Reply::TooManySessions);
        }
        Ok(())
    }

    /// Remembers the answer of an admitted write that was applied.
    pub(super) fn remember(&mut self, origin: Origin, reply: Reply) {
        let size = AnswerTotals::of(&reply);
        if let Some(session) = self.by_id.get_mut(&origin.session)
            && session.add(origin.sequence, reply)
        {
            self.remembered.add(size);
        }
    }

    /// Forgets the sessions that have been idle for [`SESSION_TTL`].
    pub(super) fn expire(&mut self, now: PartitionTime) {
        while let Some((seen, _)) = self.idle.first()
            && seen.plus(SESSION_TTL) <= now
        {
            self.forget_idlest();
        }
    }

    /// When the leader should next propose a command, so that [`Sessions::expire`] runs.
    pub(super) fn next_due(&self) -> Option<PartitionTime> {
        let (seen, _) = self.idle.first()?;
        let due = seen.plus(SESSION_TTL).0;
        Some(PartitionTime(due.checked_next_multiple_of(SWEEP_MS).unwrap_or(due)))
    }

    /// Restores a session from a snapshot. `false`: it exists already.
    pub(super) fn restore(&mut self, id: SessionId, floor: u64, seen: PartitionTime) -> bool {
        let session = Session { floor, seen, answers: VecDeque::new() };
        self.idle.insert((seen, id));
        self.by_id.insert(id, session).is_none()
    }

    /// Restores an answer from a snapshot. `false`: it contradicts the rest.
    pub(super) fn restore_answer(&mut self, id: SessionId, sequence: u64, reply: Reply) -> bool {
        let Some(session) = self.by_id.get_mut(&id) else { return false };
        if sequence < session.floor || session.answers.len() >= MAX_REMEMBERED {
            return false;
        }
        self.remembered.add(AnswerTotals::of(&reply));
        session.add(sequence, reply)
    }

    fn evict_idle(&mut self, now: PartitionTime) {
        while (self.by_id.len() >= MAX_SESSIONS || self.remembered.weight >= MAX_REMEMBERED_IN_ALL)
            && let Some((seen, _)) = self.idle.first()
            && seen.plus(SESSION_GUARD) <= now
        {
            self.forget_idlest();
        }
    }

    fn forget_idlest(&mut self) {
        if let Some((_, id)) = self.idle.pop_first()
            && let Some(session) = self.by_id.remove(&id)
        {
            session.answers.iter().for_each(|(_, reply)| self.remembered.remove(reply));
        }
    }
}
