//! Linearizable reads and waits.
//!
//! **Rule.** The state that answers a read has every write that was acknowledged before the read began. There are two
//! ways. In a *round* (Ongaro 6.4), a quorum confirms *after* the read arrived that this replica still leads, and the
//! state has reached the index that was committed then. Or the *lease* of an earlier round is still valid: each
//! follower that responded supports no other node for a while after the leader asked, so no other node can have
//! acknowledged a write. In both cases the leader must first have applied an entry of its own term: before that it does
//! not know which entries its predecessors committed.
//!
//! A wait is a read that is answered at the next change; it ends with the leadership.
//!
//! A read of a key that a transaction is changing waits for the decision. The state that then answers it is later than
//! the one that it was allowed to see, so the rule holds.

use std::collections::VecDeque;
use std::time::Duration;

use rand::RngExt as _;

use super::recent::Wanted;
use super::{Group, Shared};
use crate::id::Version;
use crate::mutation::{Mutation, planted};
use crate::replication::{Outcome, Refusal};
use crate::state_machine::{Answer, Database, Query, Watch};
use crate::time::Timestamp;

/// Maximum number of reads of one group that wait for a round.
const MAX_READS: usize = 4096;
/// Maximum number of waits of one group.
pub(super) const MAX_WATCHERS: usize = 4096;
/// Maximum number of reads of one group that wait for transactions.
const MAX_BLOCKED: usize = 4096;
/// Longest wait of a read for a transaction. The client then knows why it waits, and asks again.
const BLOCKED_TIMEOUT: Duration = Duration::from_millis(500);
/// A round without a response is repeated after this time.
const ROUND_RETRY: Duration = Duration::from_millis(100);
/// Maximum number of attempts of one round that still count.
const MAX_ROUND_ATTEMPTS: usize = 32;
/// The share of the vote guard that a leader uses as its lease: the rest allows for clocks that run at different rates.
const LEASE_SHARE: f64 = 0.8;

/// A linearizable read that waits for a round, or a wait before its first check.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) tag: u64,
    pub(super) ask: Ask,
}

#[derive(Debug)]
pub(super) enum Ask {
    Query(Query),
    Wait(Watch),
    Export,
    /// An export that waits until no transaction holds a key by this lock or an older one: all that were acknowledged
    /// before the export began are then in the state.
    ExportAfter(Version),
    /// The same for a query about all keys.
    QueryAfter(Version, Query),
}

/// A `ReadIndex` round: its attempts with their times, and the reads that joined before the first one.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) attempts: VecDeque<(u64, Timestamp)>,
    pub(super) reads: VecDeque<Read>,
    /// A quorum has confirmed the round: the reads wait until this index is applied.
    pub(super) confirmed: Option<u64>,
}

impl Group {
    /// Reads a key, if that changes nothing in the group, which then needs no turn. So it is with most reads.
    pub(in crate::replication) fn get(&self, query: &Query, shared: &Shared) -> Option<Answer> {
        let is_plain =
            matches!(query, Query::Get { .. } | Query::GetIn { .. }) && !self.machine.shows_time(query);
        if is_plain && self.may_answer(shared) { self.machine.read(query, self.machine.time()) } else { None }
    }

    /// [`Group::get`] for any query about given keys.
    pub(in crate::replication) fn glance(&mut self, query: &Query, shared: &Shared) -> Option<Answer> {
        self.may_answer(shared).then(|| self.answer_now(query, shared))?
    }

    fn may_answer(&self, shared: &Shared) -> bool {
        self.holds_lease(shared.now) && self.quorum_linked && !self.lease_is_due(shared)
    }

    /// Answers from the current state. `None`: a transaction is changing a key.
    fn answer_now(&mut self, query: &Query, shared: &Shared) -> Option<Answer> {
        // Without new commands the state's own time stands still, and so would the times to live.
        let stamp = if self.machine.shows_time(query) { self.stamp(shared) } else { None };
        match self.machine.read(query, stamp.unwrap_or_else(|| self.machine.time()))? {
            Answer::Stamps { stamps, .. } => Some(Answer::Stamps { term: self.raw.raft.term, stamps }),
            answer => Some(answer),
        }
    }

    pub(in crate::replication) fn read(&mut self, tag: u64, query: Query, shared: &mut Shared) {
        self.ask(Read { tag, ask: Ask::Query(query) }, shared);
    }

    pub(in crate::replication) fn wait(&mut self, tag: u64, watch: Watch, shared: &mut Shared) {
        shared.waits.insert(tag, self.partition);
        self.ask(Read { tag, ask: Ask::Wait(watch) }, shared);
    }

    pub(in crate::replication) fn export(&mut self, tag: u64, shared: &mut Shared) {
        self.ask(Read { tag, ask: Ask::Export }, shared);
    }

    /// Answers from this replica's state, without asking others.
    pub(in crate::replication) fn read_stale(&self, tag: u64, query: &Query, shared: &mut Shared) {
        if self.machine().is_none() {
            return shared.refuse(tag, Refusal::NoReplica);
        }
        let answer = self.machine.query(query);
        shared.outcome(tag, Outcome::Answer { answer, stale: true });
    }

    /// Cancels a wait.
    pub(in crate::replication) fn cancel(&mut self, tag: u64) {
        let Some(lead) = &mut self.lead else {
            return;
        };
        lead.waiting.retain(|read| read.tag != tag);
        lead.blocked.retain(|(_, read)| read.tag != tag);
        lead.turns.cancel(tag);
        lead.takers.cancel(tag);
        if let Some(round) = &mut lead.round {
            round.reads.retain(|read| read.tag != tag);
        }
        let mut gone = 0;
        lead.watchers.retain(|_, waits| {
            let before = waits.len();
            waits.retain(|(wait, _)| *wait != tag);
            gone += before - waits.len();
            !waits.is_empty()
        });
        let before = lead.change_waits.len();
        lead.change_waits.retain(|wait| wait.tag != tag);
        lead.watcher_count -= gone + before - lead.change_waits.len();
    }

    fn ask(&mut self, read: Read, shared: &mut Shared) {
        if let Some(refusal) = self.refusal(shared) {
            return shared.refuse(read.tag, refusal);
        }
        self.observe(shared);
        if self.holds_lease(shared.now) {
            if self.lease_is_due(shared) {
                self.begin_round(shared);
            }
            return self.serve(read, shared);
        }
        let Some(lead) = &mut self.lead else {
            return shared.refuse(read.tag, Refusal::NotLeader { leader: None });
        };
        let queued = lead.waiting.len() + lead.round.as_ref().map_or(0, |round| round.reads.len());
        if queued >= MAX_READS {
            return shared.refuse(read.tag, Refusal::Overloaded);
        }
        lead.waiting.push_back(read);
        self.begin_round(shared);
    }

    /// Whether it is time to renew the lease.
    fn lease_is_due(&self, shared: &Shared) -> bool {
        self.lead.as_ref().is_some_and(|lead| {
            lead.round.is_none()
                && shared.now + shared.config.lease.mul_f64(LEASE_SHARE / 3.0) >= lead.lease_until
        })
    }

    /// Whether the current state can serve reads: no other node can lead, and the state has every acknowledged write.
    fn holds_lease(&self, now: Timestamp) -> bool {
        self.is_leader()
            && self.raw.store().applied().1 == self.raw.raft.term
            && !self.awaits_time_off(now)
            && (!self.is_splitting() || planted(Mutation::LeaseBehindSplit))
            && self.lead.as_ref().is_some_and(|lead| {
                let runs = now < lead.lease_until
                    || (lead.lease_until > Timestamp::ZERO && planted(Mutation::StaleLease));
                !lead.transferred && lead.term == self.raw.raft.term && runs
            })
    }

    /// Asks a quorum whether this replica still leads, unless a round is in progress (reads that arrived after it
    /// started wait for the next one) or cannot start yet.
    fn begin_round(&mut self, shared: &mut Shared) {
        if !self.is_leader() || !self.raw.raft.commit_to_current_term() {
            return;
        }
        let Some(lead) = &mut self.lead else {
            return;
        };
        if lead.round.is_some() {
            return;
        }
        let context = shared.next_id();
        lead.round = Some(Round {
            attempts: VecDeque::from([(context, shared.now)]),
            reads: std::mem::take(&mut lead.waiting),
            confirmed: None,
        });
        self.raw.read_index(context.to_be_bytes().to_vec());
    }

    /// Repeats the round if its messages may be lost.
    pub(super) fn retry_round(&mut self, shared: &mut Shared) {
        let Some(round) = self.lead.as_mut().and_then(|lead| lead.round.as_mut()) else {
            return;
        };
        let last = round.attempts.back().map_or(Timestamp::ZERO, |(_, asked)| *asked);
        if round.confirmed.is_some() || shared.now.since(last) < ROUND_RETRY {
            return;
        }
        if round.attempts.len() >= MAX_ROUND_ATTEMPTS {
            round.attempts.pop_front();
        }
        let context = shared.next_id();
        round.attempts.push_back((context, shared.now));
        self.raw.read_index(context.to_be_bytes().to_vec());
    }

    pub(super) fn confirm_round(&mut self, context: &[u8], index: u64, shared: &Shared) {
        let lease = shared.config.lease.mul_f64(LEASE_SHARE);
        let Ok(context) = context.try_into().map(u64::from_be_bytes) else {
            return;
        };
        let Some(lead) = &mut self.lead else {
            return;
        };
        let Some(round) = &mut lead.round else {
            return;
        };
        let Some((_, asked)) = round.attempts.iter().find(|(attempt, _)| *attempt == context) else {
            return;
        };
        lead.lease_until = lead.lease_until.max(*asked + lease);
        round.confirmed = Some(round.confirmed.map_or(index, |earlier| earlier.max(index)));
    }

    /// Answers the reads whose round is confirmed and whose index is applied. Returns whether it started a new round.
    pub(super) fn finish_round(&mut self, shared: &mut Shared) -> bool {
        let (applied, waits) = (self.applied(), self.awaits_time_off(shared.now));
        let Some(lead) = self.lead.as_mut().filter(|_| !waits) else {
            return false;
        };
        let confirmed = lead.round.as_ref().and_then(|round| round.confirmed);
        if confirmed.is_some_and(|index| index <= applied) {
            let reads = lead.round.take().map(|round| round.reads).unwrap_or_default();
            for read in reads {
                self.serve(read, shared);
            }
        }
        if self.holds_lease(shared.now) {
            let waiting = self.lead.as_mut().map(|lead| std::mem::take(&mut lead.waiting));
            for read in waiting.unwrap_or_default() {
                self.serve(read, shared);
            }
        }
        let idle = self.lead.as_ref().is_some_and(|lead| lead.round.is_none() && !lead.waiting.is_empty());
        if idle && self.raw.raft.commit_to_current_term() {
            self.begin_round(shared);
            return true;
        }
        false
    }

    /// Answers from the current state.
    pub(super) fn serve(&mut self, read: Read, shared: &mut Shared) {
        let tag = read.tag;
        match read.ask {
            Ask::Query(Query::Names { prefix, after, listing: Some(number), .. }) => {
                let answer = shared.listings.page(number, &prefix, &after, shared.now);
                shared.outcome(tag, Outcome::Answer { answer, stale: false });
            }
            Ask::Query(
                query @ (Query::Keys { .. }
                | Query::KeysIn { .. }
                | Query::Names { .. }
                | Query::Contents
                | Query::Sizes),
            ) => {
                let newest = self.machine.latest();
                self.serve(Read { tag, ask: Ask::QueryAfter(newest, query) }, shared);
            }
            Ask::Query(Query::Log { reader, after, keep }) => self.read_log(tag, reader, after, keep, shared),
            Ask::QueryAfter(newest, query) if self.holds_since(newest) => {
                self.block(Read { tag, ask: Ask::QueryAfter(newest, query) }, shared);
            }
            Ask::QueryAfter(_, Query::Names { database, prefix, after, .. }) => {
                self.begin_listing(tag, database, &prefix, &after, shared);
            }
            Ask::Query(query) | Ask::QueryAfter(_, query) => {
                let answer = self.answer_now(&query, shared);
                if let Some(Answer::HomeClock(clock)) = &answer {
                    self.log_time(clock.time, shared);
                }
                match answer {
                    Some(answer) => shared.outcome(tag, Outcome::Answer { answer, stale: false }),
                    None => self.block(Read { tag, ask: Ask::Query(query) }, shared),
                }
            }
            Ask::Export => {
                let newest = self.machine.latest();
                self.serve(Read { tag, ask: Ask::ExportAfter(newest) }, shared);
            }
            Ask::ExportAfter(newest) if self.holds_since(newest) => {
                self.block(Read { tag, ask: Ask::ExportAfter(newest) }, shared);
            }
            Ask::ExportAfter(_) => {
                shared.outcome(tag, Outcome::Export(self.machine.export()));
            }
            Ask::Wait(Watch::Prefix { prefix, after }) => {
                self.watch_changes(tag, Wanted::Keys(prefix), after, shared);
            }
            Ask::Wait(Watch::Events { after }) => self.watch_changes(tag, Wanted::Events, after, shared),
            Ask::Wait(Watch::AllEvents { after }) => {
                self.watch_changes(tag, Wanted::AllEvents, after, shared);
            }
            Ask::Wait(Watch::Turn { key, turn, is_over: false }) => {
                self.wait_for_turn(tag, key, turn, shared);
            }
            Ask::Wait(Watch::Turn { key, turn, is_over: true }) => {
                self.end_turn(tag, &key, turn, shared);
            }
            Ask::Wait(Watch::Elements { key, want, place }) => {
                self.wait_for_elements(tag, (&key, place, want), shared);
            }
            Ask::Wait(watch) => {
                if let Some(answer) = self.machine.look(&watch) {
                    return shared.outcome(tag, Outcome::Answer { answer, stale: false });
                }
                match &mut self.lead {
                    Some(lead) if lead.watcher_count < MAX_WATCHERS => {
                        lead.watcher_count += 1;
                        let key = watch.key().unwrap_or_default().to_vec();
                        lead.watchers.entry(key).or_default().push((tag, watch));
                    }
                    Some(_) => shared.refuse(tag, Refusal::Overloaded),
                    None => shared.refuse(tag, Refusal::NotLeader { leader: None }),
                }
            }
        }
    }

    /// Answers with the first page of a listing, and keeps the rest.
    fn begin_listing(
        &mut self,
        tag: u64,
        database: Database,
        prefix: &[u8],
        after: &[u8],
        shared: &mut Shared,
    ) {
        let now = self.stamp(shared).unwrap_or_else(|| self.machine.time());
        let mut rest = self.machine.listing(database, prefix, now);
        let (names, more) = rest.page(prefix, after);
        let listing = more.then(|| shared.rng.random());
        if let Some(number) = listing
            && !shared.listings.keep(number, rest, shared.memory.limit_for_copies(), shared.now)
        {
            return shared.refuse(tag, Refusal::Overloaded);
        }
        shared.outcome(tag, Outcome::Answer { answer: Answer::Names { names, listing }, stale: false });
    }

    /// Whether a transaction holds a key by this lock or an older one.
    fn holds_since(&self, newest: Version) -> bool {
        self.machine.undecided().next().is_some_and(|(lock, _)| lock <= newest)
    }

    /// Lets a read wait for a transaction.
    fn block(&mut self, read: Read, shared: &mut Shared) {
        match &mut self.lead {
            Some(lead) if lead.blocked.len() < MAX_BLOCKED => {
                lead.blocked.push_back((shared.now + BLOCKED_TIMEOUT, read));
            }
            Some(_) => shared.refuse(read.tag, Refusal::Overloaded),
            None => shared.refuse(read.tag, Refusal::NotLeader { leader: None }),
        }
    }

    /// A transaction has released its keys: answers the reads that waited for them.
    pub(super) fn serve_blocked(&mut self, shared: &mut Shared) {
        let blocked = self.lead.as_mut().map(|lead| std::mem::take(&mut lead.blocked));
        for (until, read) in blocked.unwrap_or_default() {
            let before = self.lead.as_ref().map_or(0, |lead| lead.blocked.len());
            self.serve(read, shared);
            // It waits for another one, but not for longer.
            if let Some(lead) = &mut self.lead
                && lead.blocked.len() > before
                && let Some((newest, _)) = lead.blocked.back_mut()
            {
                *newest = until;
            }
        }
    }

    /// Refuses the reads that have waited for too long.
    pub(super) fn refuse_blocked(&mut self, shared: &mut Shared) {
        let Some(lead) = &mut self.lead else { return };
        while lead.blocked.front().is_some_and(|(until, _)| *until <= shared.now)
            && let Some((_, read)) = lead.blocked.pop_front()
        {
            shared.refuse(read.tag, Refusal::Locked);
        }
    }

    /// Answers the waits whose condition now holds, among those for this key or lock (`None`: among all).
    pub(super) fn notify(&mut self, key: Option<&[u8]>, shared: &mut Shared) {
        let Some(lead) = &mut self.lead else {
            return;
        };
        let keys: Vec<Vec<u8>> = match key {
            Some(key) if lead.watchers.contains_key(key) => vec![key.to_vec()],
            Some(_) => return,
            None => lead.watchers.keys().cloned().collect(),
        };
        for key in keys {
            let Some(waits) = lead.watchers.get_mut(&key) else {
                continue;
            };
            let before = waits.len();
            waits.retain(|(tag, watch)| match self.machine.look(watch) {
                Some(answer) => {
                    shared.outcome(*tag, Outcome::Answer { answer, stale: false });
                    false
                }
                None => true,
            });
            lead.watcher_count -= before - waits.len();
            if waits.is_empty() {
                lead.watchers.remove(&key);
            }
        }
    }

    pub(super) fn refuse_reads(&mut self, refusal: Refusal, shared: &mut Shared) {
        let Some(lead) = &mut self.lead else {
            return;
        };
        let round = lead.round.take().map(|round| round.reads).unwrap_or_default();
        let waiting = std::mem::take(&mut lead.waiting);
        let blocked = std::mem::take(&mut lead.blocked).into_iter().map(|(_, read)| read);
        let watchers = std::mem::take(&mut lead.watchers);
        let change_waits = std::mem::take(&mut lead.change_waits);
        let turns = lead.turns.close().chain(lead.takers.close());
        lead.watcher_count = 0;
        for read in round.into_iter().chain(waiting).chain(blocked) {
            shared.refuse(read.tag, refusal);
        }
        let watchers = watchers.into_values().flatten().map(|(tag, _)| tag);
        for tag in watchers.chain(change_waits.into_iter().map(|wait| wait.tag)).chain(turns) {
            shared.refuse(tag, refusal);
        }
    }
}
