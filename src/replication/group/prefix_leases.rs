//! Prefix leases: for a moment, the leader lets no key of a listing change.
//!
//! **Problem.** A listing of one moment ends with a round in which none of its keys has changed. On a busy prefix, there
//! is no such round.
//!
//! **Method.** The reader asks every leader for a short lease. While that runs, the leader holds plain writes of the
//! listed keys back. It aborts the transactions that would lock or commit such keys, and their clients try again: to hold
//! one back would keep its keys locked in other partitions. Transactions that have already locked their keys here get
//! their decisions. The reader gets its response when those have released the keys and earlier writes are applied.
//! Any number of readers can have a lease on the same keys.
//!
//! **Limit.** Leases run for at most a tenth of the time, which the readers share as [`LeaseTurns`] decides.
//!
//! **Only progress depends on these leases**: the reader's last round still checks that nothing has changed.

use std::time::Duration;

use super::lease_turns::LeaseTurns;
use super::leases::ClientWrite;
use super::reads::{PendingRead, ReadRequest};
use super::{Group, GroupContext};
use crate::Refusal;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{
    ChangesPage, ChangesQuery, Database, Key, Operation, PrefixLease, Query, QueryResult, Selection, Step,
    Target,
};

/// The most leases of one group. Further readers get none.
const MAX_LEASES: usize = 256;
/// The most writes of one group that are held back, and the most bytes of them. Further writes pass.
const MAX_HELD: (usize, usize) = (4096, 4 * 1024 * 1024);

#[derive(Debug)]
struct Lease {
    reader: u64,
    selection: Selection,
    until: Timestamp,
    /// The index of the last entry that was proposed before the lease began.
    after: u64,
    /// The request for the lease, until it gets its response.
    read: Option<PendingRead>,
}

/// The prefix leases of a partition, and the writes that wait for them.
#[derive(Debug, Default)]
pub(super) struct PrefixLeases {
    leases: Vec<Lease>,
    held: Vec<ClientWrite>,
    // Invariant: held_bytes == sum over held of bytes().
    held_bytes: usize,
    /// A lease has ended since the held writes were last proposed.
    has_ended: bool,
    turns: LeaseTurns,
}

impl PrefixLeases {
    pub(super) fn is_empty(&self) -> bool {
        self.leases.is_empty() && self.held.is_empty()
    }

    /// Call this before a lease begins or ends.
    fn count_time(&mut self, now: Timestamp) {
        self.turns.count(!self.is_empty(), now);
    }

    /// Ends some leases. Returns their requests that still wait.
    fn end(&mut self, is_over: impl Fn(&Lease) -> bool, now: Timestamp) -> Vec<PendingRead> {
        self.count_time(now);
        let ended: Vec<_> = self.leases.extract_if(.., |lease| is_over(lease)).collect();
        self.has_ended |= !ended.is_empty();
        ended.into_iter().filter_map(|lease| lease.read).collect()
    }

    /// Whether an operation changes a key that is leased.
    fn covers(&self, operation: &Operation) -> bool {
        let has =
            |database, name: &[u8]| self.leases.iter().any(|lease| lease.selection.contains(database, name));
        let has_key = |key: &Key| has(key.database, &key.name);
        match operation.effect().target {
            Target::Key { key, .. } => has(Database::FIRST, key),
            Target::Collection(key, _) => has_key(key),
            Target::Part(part, _) => part.changes.iter().any(|(key, _)| has_key(key)),
            // A flush and a restore end the record of changes, so the reader begins again in any case.
            Target::AllKeys(_)
            | Target::Imported(_)
            | Target::Held(_)
            | Target::Lock(_)
            | Target::Dataset { .. }
            | Target::Records => false,
        }
    }

    /// Holds a write back if it must wait, or else returns it.
    pub(super) fn hold(&mut self, write: ClientWrite) -> Option<ClientWrite> {
        let may_wait =
            || !matches!(write.operation.effect().target, Target::Part(_, Step::Prepare | Step::Commit(_)));
        if self.leases.is_empty() || !may_wait() || !self.covers(&write.operation) {
            return Some(write);
        }
        let bytes = self.held_bytes + write.bytes();
        if self.held.len() >= MAX_HELD.0 || bytes > MAX_HELD.1 {
            return Some(write);
        }
        self.held_bytes = bytes;
        self.held.push(write);
        None
    }

    /// Whether an operation is a step of a transaction that must abort.
    pub(super) fn aborts(&self, operation: &Operation) -> bool {
        matches!(
            operation,
            Operation::Prepare { .. } | Operation::Stage { after: None, .. } | Operation::Commit { .. }
        ) && self.covers(operation)
    }

    fn take_held(&mut self) -> Vec<ClientWrite> {
        self.held_bytes = 0;
        std::mem::take(&mut self.held)
    }

    /// Forgets all leases and writes. Returns their open requests.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        let reads = std::mem::take(&mut self.leases).into_iter().filter_map(|lease| lease.read);
        reads.map(|read| read.request).chain(self.take_held().into_iter().map(|write| write.request))
    }
}

impl Group {
    /// Answers [`Query::Changed`], at once or when its lease has taken effect.
    pub(super) fn read_changes(&mut self, request: u64, mut query: Box<ChangesQuery>, cx: &mut GroupContext) {
        let applied = self.applied();
        let proposed = self.last_index() + self.proposals.queued() as u64;
        let time = self.stamp(cx).unwrap_or_else(|| self.machine.time());
        let Some(lead) = &mut self.lead else {
            return cx.refuse(request, Refusal::NotLeader { leader: None });
        };
        let table = &mut lead.waits.prefix_leases;
        table.count_time(cx.now);
        if let Some(PrefixLease { reader, duration_ms }) = query.lease.take() {
            for earlier in table.end(|lease| lease.reader == reader, cx.now) {
                cx.refuse(earlier.request, Refusal::Locked);
            }
            let duration = table.turns.grant(Duration::from_millis(duration_ms.into()));
            if !duration.is_zero() && table.leases.len() < MAX_LEASES {
                let selection = query.selection.clone();
                let read = Some(PendingRead { request, ask: ReadRequest::Query(Query::Changed(query)) });
                return table.leases.push(Lease {
                    reader,
                    selection,
                    until: cx.now + duration,
                    after: proposed,
                    read,
                });
            }
        }
        let lease_ms = u32::try_from(table.turns.offer().as_millis()).unwrap_or(u32::MAX);
        let page =
            ChangesPage { lease_ms, ..lead.changes_page(&query, applied, &self.machine, time, cx.now) };
        cx.answer(request, QueryResult::Changed(page.into()));
    }

    /// Responds to the readers whose leases have taken effect or ended, and proposes the writes that may pass now.
    pub(super) fn serve_prefix_leases(&mut self, cx: &mut GroupContext) {
        let applied = self.applied();
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.waits.prefix_leases.is_empty()) else {
            return;
        };
        let table = &mut lead.waits.prefix_leases;
        let now = cx.now;
        let mut reads = table.end(|lease| lease.until <= now, now);
        for lease in table.leases.iter_mut().filter(|lease| lease.read.is_some()) {
            if lease.after <= applied && !self.machine.has_prepared(&lease.selection) {
                reads.extend(lease.read.take());
            }
        }
        // The remaining leases hold some of them back again.
        let writes = if std::mem::take(&mut table.has_ended) { table.take_held() } else { Vec::new() };
        for read in reads {
            self.serve(read, cx);
        }
        for write in writes {
            self.propose_now(write, cx);
        }
    }
}
