//! Linearizable reads and waits.
//!
//! **Rule.** The state that serves a read has every write that was acknowledged before the read began. There are two
//! ways. In a *round* (Ongaro 6.4), a quorum confirms *after* the read arrived that this replica still leads, and the
//! state has reached the index that was committed then. Or the *leader lease* of an earlier round is still valid: each
//! follower that responded supports no other node for a while after the leader asked, so no other node can have
//! acknowledged a write. In both cases the leader must first have applied an entry of its own term: before that it does
//! not know which entries its predecessors committed.
//!
//! A wait is a read that gets its response at the next change; it ends with the leadership.
//!
//! A read of a key that a transaction is changing waits for the decision. The state that then serves it is later than
//! the one that it was allowed to see, so the rule holds.

use std::collections::VecDeque;
use std::time::Duration;

use raft::StateRole;
use rand::RngExt as _;

use super::leader::{LeaderState, WaitingRequests};
use super::recent::EventInterest;
use super::{Group, GroupContext, RawRaft};
use crate::{Outcome, Refusal};
use roundtable_core::id::Version;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Database, MAX_WAITERS, Position, Query, QueryResult, StateMachine, Watch};

/// Maximum number of reads of one group that wait for a round.
const MAX_READS: usize = 4096;
/// Maximum number of waits of one group: for all waiters of a lock, and as many others.
pub(super) const MAX_WATCHERS: usize = 2 * MAX_WAITERS;
/// Maximum number of reads of one group that wait for transactions.
const MAX_LOCKED_READS: usize = 4096;
/// Longest wait of a read for a transaction. The client then knows why it waits, and asks again.
const LOCKED_READ_TIMEOUT: Duration = Duration::from_millis(500);
/// A round without a response is repeated after this time.
const ROUND_RETRY: Duration = Duration::from_millis(100);
/// Maximum number of attempts of one round that still count.
const MAX_ROUND_ATTEMPTS: usize = 32;

/// A linearizable read that waits for a round, or a wait before its first check.
#[derive(Debug)]
pub(super) struct PendingRead {
    pub(super) request: u64,
    pub(super) ask: ReadRequest,
}

#[derive(Debug)]
pub(super) enum ReadRequest {
    Query(Query),
    Wait(Watch),
    Export,
    /// An export that waits until no transaction holds a key by this lock or an older one: all that were acknowledged
    /// before the export began are then in the state.
    ExportAfter(Version),
    /// A query about all keys that waits as [`ReadRequest::ExportAfter`] does.
    QueryAfter(Version, Query),
}

/// A `ReadIndex` round: its attempts with their times, and the reads that joined before the first one.
#[derive(Debug)]
pub(super) struct ReadRound {
    attempts: VecDeque<(u64, Timestamp)>,
    pub(super) reads: VecDeque<PendingRead>,
    /// A quorum has confirmed the round: without a leader lease, the reads wait until this index is applied.
    confirmed: Option<u64>,
}

impl LeaderState {
    /// Whether it is time to renew the leader lease.
    fn needs_round(&self, cx: &GroupContext) -> bool {
        self.waits.round.is_none() && self.lease.is_due(cx)
    }

    /// Answers a wait, at once or at the next change.
    fn wait(
        &mut self,
        request: u64,
        watch: Watch,
        raw: &RawRaft,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let mut changes = |wanted, after| self.watch_changes(request, wanted, after, raw, machine, cx);
        match watch {
            Watch::Prefix { prefix, after } => changes(EventInterest::Keys(prefix), after),
            Watch::AllEvents { after } => changes(EventInterest::AllEvents, after),
            Watch::Lease(_) | Watch::EndLease { .. } => {
                self.ask_key_lease(request, &watch, raw, machine, cx);
            }
            Watch::Elements { key, want, place } => {
                self.waits.blocked.serve(request, (&key, place, want), machine, cx);
            }
            _ => match machine.look(&watch) {
                Some(answer) => cx.answer(request, answer),
                None if self.waits.watcher_count() < MAX_WATCHERS => self.waits.watchers.add(request, watch),
                None => cx.refuse(request, Refusal::Overloaded),
            },
        }
    }

    pub(super) fn confirm_round(&mut self, context: &[u8], index: u64, cx: &GroupContext) {
        let Ok(context) = context.try_into().map(u64::from_be_bytes) else { return };
        let Some(round) = &mut self.waits.round else { return };
        let Some((_, asked)) = round.attempts.iter().find(|(attempt, _)| *attempt == context) else { return };
        self.lease.confirm(*asked, cx);
        round.confirmed = Some(round.confirmed.map_or(index, |earlier| earlier.max(index)));
    }
}

impl WaitingRequests {
    /// Asks a quorum whether this replica still leads, unless a round is in progress (reads that arrived after it
    /// started wait for the next one) or cannot start yet.
    fn begin_round(&mut self, raw: &mut RawRaft, cx: &mut GroupContext) {
        if self.round.is_some() || raw.raft.state != StateRole::Leader || !raw.raft.commit_to_current_term() {
            return;
        }
        let context = cx.next_id();
        self.round = Some(ReadRound {
            attempts: VecDeque::from([(context, cx.now)]),
            reads: std::mem::take(&mut self.reads),
            confirmed: None,
        });
        raw.read_index(context.to_be_bytes().to_vec());
    }

    /// Repeats the round if its messages may be lost.
    pub(super) fn retry_round(&mut self, raw: &mut RawRaft, cx: &mut GroupContext) {
        let Some(round) = &mut self.round else { return };
        let last = round.attempts.back().map_or(Timestamp::ZERO, |(_, asked)| *asked);
        if round.confirmed.is_some() || cx.now.since(last) < ROUND_RETRY {
            return;
        }
        if round.attempts.len() >= MAX_ROUND_ATTEMPTS {
            round.attempts.pop_front();
        }
        let context = cx.next_id();
        round.attempts.push_back((context, cx.now));
        raw.read_index(context.to_be_bytes().to_vec());
    }

    /// Refuses the reads that have waited for too long.
    pub(super) fn refuse_locked_reads(&mut self, cx: &mut GroupContext) {
        while self.locked_reads.front().is_some_and(|(until, _)| *until <= cx.now)
            && let Some((_, read)) = self.locked_reads.pop_front()
        {
            cx.refuse(read.request, Refusal::Locked);
        }
    }
}

impl Group {
    /// Reads a key under the leader lease, if that changes nothing in the group. Most reads end here, and need no pass.
    pub(crate) fn get_at_once(&self, query: &Query, cx: &GroupContext) -> Option<QueryResult> {
        let is_plain = matches!(query, Query::Get { .. } | Query::GetIn { .. } | Query::Head { .. })
            && !self.machine.shows_time(query);
        if is_plain && self.may_answer(cx) { self.machine.read(query, self.machine.time()) } else { None }
    }

    /// Answers any query about given keys under the leader lease. `None`: it would have to wait.
    pub(crate) fn read_at_once(&mut self, query: &Query, cx: &GroupContext) -> Option<QueryResult> {
        let is_quick = !self.machine.is_slow(query, cx.slicer.config.slice_us);
        (is_quick && self.may_answer(cx)).then(|| self.answer_now(query, cx))?
    }

    fn may_answer(&self, cx: &GroupContext) -> bool {
        self.holds_leader_lease(cx.now)
            && self.replicas.quorum_linked()
            && !self.lead.as_ref().is_some_and(|lead| lead.needs_round(cx))
    }

    /// Answers from the current state. `None`: a transaction is changing a key.
    fn answer_now(&mut self, query: &Query, cx: &GroupContext) -> Option<QueryResult> {
        // Without new commands the state's own time stands still, and so would the times to live.
        let stamp = if self.machine.shows_time(query) { self.stamp(cx) } else { None };
        match self.machine.read(query, stamp.unwrap_or_else(|| self.machine.time()))? {
            QueryResult::Stamps { stamps, .. } => {
                Some(QueryResult::Stamps { term: self.raw.raft.term, stamps })
            }
            QueryResult::LockDelay { left_ms } => {
                Some(QueryResult::LockDelay { left_ms: left_ms.max(self.lease_wait_ms(cx.now)) })
            }
            answer => Some(answer),
        }
    }

    pub(crate) fn read(&mut self, request: u64, query: Query, cx: &mut GroupContext) {
        self.ask(PendingRead { request, ask: ReadRequest::Query(query) }, cx);
    }

    pub(crate) fn wait(&mut self, request: u64, watch: Watch, cx: &mut GroupContext) {
        cx.waits.insert(request, self.partition);
        self.ask(PendingRead { request, ask: ReadRequest::Wait(watch) }, cx);
    }

    pub(crate) fn export(&mut self, request: u64, cx: &mut GroupContext) {
        self.ask(PendingRead { request, ask: ReadRequest::Export }, cx);
    }

    /// Answers from this replica's state, without asking others.
    pub(crate) fn read_stale(&self, request: u64, query: &Query, cx: &mut GroupContext) {
        if self.machine().is_none() {
            return cx.refuse(request, Refusal::NoReplica);
        }
        cx.answer_stale(request, self.machine.read_stale(query));
    }

    /// Cancels a wait. If it was for the keys of a prefix, returns the answer that says how far none has changed.
    pub(crate) fn cancel(&mut self, request: u64) -> Option<QueryResult> {
        let index = self.applied();
        let lead = self.lead.as_mut()?;
        let is_quiet =
            lead.waits.change_waits.iter().any(|wait| wait.request == request && wait.is_quiet_prefix());
        lead.waits.cancel(request);
        is_quiet.then(|| QueryResult::Changes {
            position: Position { term: lead.term, index },
            changes: Some(Vec::new()),
        })
    }

    fn ask(&mut self, read: PendingRead, cx: &mut GroupContext) {
        if let Some(refusal) = self.refusal(cx) {
            return cx.refuse(read.request, refusal);
        }
        self.follow_role(cx);
        if self.holds_leader_lease(cx.now) {
            self.renew_leader_lease(cx);
            return self.serve(read, cx);
        }
        let Some(lead) = &mut self.lead else {
            return cx.refuse(read.request, Refusal::NotLeader { leader: None });
        };
        let queued = lead.waits.reads.len() + lead.waits.round.as_ref().map_or(0, |round| round.reads.len());
        if queued >= MAX_READS {
            return cx.refuse(read.request, Refusal::Overloaded);
        }
        lead.waits.reads.push_back(read);
        lead.waits.begin_round(&mut self.raw, cx);
    }

    /// Renews the leader lease if it still runs, but not for long. Returns whether a pass is due.
    pub(crate) fn renew_leader_lease(&mut self, cx: &mut GroupContext) -> bool {
        let is_due =
            self.lead.as_ref().is_some_and(|lead| lead.needs_round(cx)) && self.holds_leader_lease(cx.now);
        if is_due && let Some(lead) = &mut self.lead {
            lead.waits.begin_round(&mut self.raw, cx);
        }
        is_due
    }

    /// Renews the leader lease while most of it is left, as cache leases end with it. Returns whether a pass is due.
    pub(crate) fn renew_leader_lease_early(&mut self, cx: &mut GroupContext) -> bool {
        let is_due = self
            .lead
            .as_ref()
            .is_some_and(|lead| lead.waits.round.is_none() && lead.lease.is_due_for_caches(cx));
        if is_due {
            self.follow_role(cx);
            if let Some(lead) = &mut self.lead {
                lead.waits.begin_round(&mut self.raw, cx);
            }
        }
        is_due
    }

    /// Whether the current state can serve reads: no other node can lead, and the state has every acknowledged write.
    pub(super) fn holds_leader_lease(&self, now: Timestamp) -> bool {
        self.is_leader()
            && self.raw.store().applied().1 == self.raw.raft.term
            && !self.awaits_time_off(now)
            && (!self.is_splitting() || planted(Mutation::LeaseBehindSplit))
            && self.lead.as_ref().is_some_and(|lead| lead.term == self.raw.raft.term && lead.lease.runs(now))
    }

    /// Answers the reads of a confirmed round once its index is applied. Under the leader lease the round ends at once,
    /// so that an entry that waits for a time slice doesn't block the next renewal. Returns whether it started a new
    /// round.
    pub(super) fn finish_round(&mut self, cx: &mut GroupContext) -> bool {
        let applied = self.applied();
        let waits = self.awaits_time_off(cx.now);
        let has_lease = self.holds_leader_lease(cx.now);
        let Some(lead) = self.lead.as_mut().filter(|_| !waits) else { return false };
        let confirmed = lead.waits.round.as_ref().and_then(|round| round.confirmed);
        if confirmed.is_some_and(|index| index <= applied || has_lease) {
            for read in lead.waits.round.take().map_or_default(|round| round.reads) {
                self.serve(read, cx);
            }
        }
        if has_lease && let Some(lead) = &mut self.lead {
            for read in std::mem::take(&mut lead.waits.reads) {
                self.serve(read, cx);
            }
        }
        let idle =
            self.lead.as_ref().is_some_and(|lead| lead.waits.round.is_none() && !lead.waits.reads.is_empty());
        if idle
            && self.raw.raft.commit_to_current_term()
            && let Some(lead) = &mut self.lead
        {
            lead.waits.begin_round(&mut self.raw, cx);
            return true;
        }
        false
    }

    /// Answers from the current state.
    pub(super) fn serve(&mut self, read: PendingRead, cx: &mut GroupContext) {
        let request = read.request;
        match read.ask {
            ReadRequest::Query(Query::Names { prefix, after, listing: Some(number), .. }) => {
                let answer = cx.listings.page(number, &prefix, &after, cx.now);
                cx.answer(request, answer);
            }
            ReadRequest::Query(
                query @ (Query::Keys { .. }
                | Query::KeysIn { .. }
                | Query::KeysWith { .. }
                | Query::Names { .. }
                | Query::Contents
                | Query::Sizes),
            ) => {
                let newest = self.machine.latest();
                self.serve(PendingRead { request, ask: ReadRequest::QueryAfter(newest, query) }, cx);
            }
            ReadRequest::Query(Query::Log { reader, after, keep }) => {
                let Some(lead) = &mut self.lead else {
                    return cx.refuse(request, Refusal::NotLeader { leader: None });
                };
                lead.log_readers.read(request, (reader, after, keep), &self.raw, &self.machine, cx);
            }
            ReadRequest::Query(Query::Changed(query)) if !self.machine.is_between_pieces() => {
                self.read_changes(request, query, cx);
            }
            ReadRequest::QueryAfter(newest, query)
                if self.holds_since(newest) || self.machine.hides(&query) =>
            {
                self.wait_for_transaction(
                    PendingRead { request, ask: ReadRequest::QueryAfter(newest, query) },
                    cx,
                );
            }
            ReadRequest::QueryAfter(_, Query::Names { database, prefix, after, .. }) => {
                self.begin_listing(request, database, &prefix, &after, cx);
            }
            ReadRequest::Query(query) if self.machine.is_slow(&query, cx.slicer.config.slice_us) => {
                let now = self.stamp(cx).unwrap_or_else(|| self.machine.time());
                if let Err(refusal) =
                    cx.slicer.spawn_query(request, self.machine.answer_later(query, now), cx.now)
                {
                    cx.refuse(request, refusal);
                }
            }
            ReadRequest::Query(query) | ReadRequest::QueryAfter(_, query) => {
                let answer = self.answer_now(&query, cx).map(|answer| self.with_grant(&query, answer, cx));
                if let Some(QueryResult::HomeClock(clock)) = &answer {
                    self.log_time(clock.time, cx);
                }
                match answer {
                    Some(answer) => cx.answer(request, answer),
                    None => {
                        self.wait_for_transaction(
                            PendingRead { request, ask: ReadRequest::Query(query) },
                            cx,
                        );
                    }
                }
            }
            ReadRequest::Export => {
                let newest = self.machine.latest();
                self.serve(PendingRead { request, ask: ReadRequest::ExportAfter(newest) }, cx);
            }
            ReadRequest::ExportAfter(newest) if self.holds_since(newest) => {
                self.wait_for_transaction(PendingRead { request, ask: ReadRequest::ExportAfter(newest) }, cx);
            }
            ReadRequest::ExportAfter(_) => {
                cx.outcome(request, Outcome::Export(self.machine.export()));
            }
            ReadRequest::Wait(watch) if self.is_deferred(&watch, cx.now) => {
                self.wait_for_transaction(PendingRead { request, ask: ReadRequest::Wait(watch) }, cx);
            }
            ReadRequest::Wait(watch) => match &mut self.lead {
                Some(lead) => lead.wait(request, watch, &self.raw, &self.machine, cx),
                None => cx.refuse(request, Refusal::NotLeader { leader: None }),
            },
        }
    }

    /// Answers with the first page of a listing, and keeps the rest.
    fn begin_listing(
        &mut self,
        request: u64,
        database: Database,
        prefix: &[u8],
        after: &[u8],
        cx: &mut GroupContext,
    ) {
        let now = self.stamp(cx).unwrap_or_else(|| self.machine.time());
        let mut rest = self.machine.listing(database, prefix, now);
        let (names, more) = rest.page(prefix, after);
        let listing = more.then(|| cx.rng.random());
        if let Some(number) = listing
            && !cx.listings.keep(number, rest, cx.memory.limit_for_copies(), cx.now)
        {
            return cx.refuse(request, Refusal::Overloaded);
        }
        cx.answer(request, QueryResult::Names { names, listing });
    }

    /// Whether a transaction holds a key by this lock or an older one.
    fn holds_since(&self, newest: Version) -> bool {
        self.machine.undecided().next().is_some_and(|(lock, _)| lock <= newest)
    }

    /// Lets a read wait for a transaction.
    fn wait_for_transaction(&mut self, read: PendingRead, cx: &mut GroupContext) {
        match &mut self.lead {
            Some(lead) if lead.waits.locked_reads.len() < MAX_LOCKED_READS => {
                lead.waits.locked_reads.push_back((cx.now + LOCKED_READ_TIMEOUT, read));
            }
            Some(_) => cx.refuse(read.request, Refusal::Overloaded),
            None => cx.refuse(read.request, Refusal::NotLeader { leader: None }),
        }
    }

    /// A transaction has released its keys: answers the reads that waited for them.
    pub(super) fn serve_locked_reads(&mut self, cx: &mut GroupContext) {
        let locked_reads = self.lead.as_mut().map(|lead| std::mem::take(&mut lead.waits.locked_reads));
        for (until, read) in locked_reads.unwrap_or_default() {
            let before = self.lead.as_ref().map_or(0, |lead| lead.waits.locked_reads.len());
            self.serve(read, cx);
            // The read now waits for another transaction, and keeps its deadline.
            if let Some(lead) = &mut self.lead
                && lead.waits.locked_reads.len() > before
                && let Some((newest, _)) = lead.waits.locked_reads.back_mut()
            {
                *newest = until;
            }
        }
    }

    /// Refuses all waiting requests and ends the leases of caches: this replica can no longer answer for its keys.
    pub(super) fn refuse_waiting(&mut self, refusal: Refusal, cx: &mut GroupContext) {
        let Some(lead) = &mut self.lead else { return };
        cx.caches.invalidate_all(self.partition, cx.now);
        lead.waits.close().for_each(|request| cx.refuse(request, refusal));
    }
}
