//! Key leases: for a moment, the leader proposes no other client's write to some keys.
//!
//! **Problem.** A transaction fails if a key changes after it was read. Clients near the leader are always faster than
//! others, and some key of a large read or a backup always changes. So the transactions of far clients, large reads and
//! backups would never succeed.
//!
//! **Method.** Such a client asks for a key lease. While that runs, the leader refuses other transactions at its keys,
//! so their clients ask for leases, too. It holds plain writes back, and proposes them before the next lease begins.
//! The client gets its response when earlier writes are applied and prepared transactions have released the keys.
//!
//! A plain write is held back for half a second. Then it passes, unless the key lease is *long*: such a one refuses it,
//! and its client sends it again until its deadline. Each piece of the holder's transaction renews a long key lease.
//!
//! A transaction has the same *rank* in all partitions and attempts. It waits for older leases, and takes younger ones
//! away (wound-wait: Rosenkrantz, Stearns and Lewis, 1978). So no clients wait in a circle, and the oldest succeeds.
//!
//! **Only progress depends on key leases**: a commit, or the check after a read, still compares versions. A lease ends
//! with its holder's write, on request, after its duration, and with the leadership.

mod table;

pub use table::{ClientWrite, LeaseTable, TableFull};

use super::leader::LeaderState;
use super::{Group, GroupContext, RawRaft};
use crate::{HolderId, Refusal};
use roundtable_state_machine::{Operation, PartitionMark, QueryResult, StateMachine, Step, Target, Watch};

impl LeaderState {
    fn mark(&self, raw: &RawRaft, machine: &StateMachine) -> PartitionMark {
        machine.mark(self.term, raw.store().applied().0, self.changed)
    }

    /// Begins or ends a key lease.
    pub(super) fn ask_key_lease(
        &mut self,
        request: u64,
        watch: &Watch,
        raw: &RawRaft,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let mark = self.mark(raw, machine);
        let unix_us = cx.wall_clocks.get(&cx.me).map_or(0, |own| own.shows(cx.now)).saturating_mul(1000);
        let leases = &mut self.waits.leases;
        let replaced = match watch {
            Watch::Lease(asked) => leases.ask(request, asked, unix_us, cx.now),
            Watch::EndLease { holder } => {
                cx.answer(request, QueryResult::Lease { rank: 0, mark });
                Ok(leases.end(*holder))
            }
            _ => unreachable!("the caller passes only watches about leases"),
        };
        match replaced {
            Ok(Some(earlier)) => cx.refuse(earlier, Refusal::Locked),
            Ok(None) => {}
            Err(TableFull) => cx.refuse(request, Refusal::Overloaded),
        }
    }

    /// Whether an operation must yield: another client has a key lease on one of its keys, or it would lock a key at
    /// which a plain write has priority. Without that priority, successive transactions could starve the write.
    pub(super) fn must_give_way(
        &mut self,
        operation: &Operation,
        holder: HolderId,
        machine: &StateMachine,
        cx: &GroupContext,
    ) -> bool {
        if !self.waits.leases.admit(operation, holder) {
            return true;
        }
        // A long key lease refuses the writes that have priority, so giving way would not help them.
        if self.waits.leases.renew_long(holder, cx.now) || self.priority_keys.is_empty() {
            return false;
        }
        self.priority_keys.retain(|_, until| cx.now < *until);
        if let Target::Part(part, Step::Prepare) = operation.effect().target {
            let has_priority = |key: &[u8]| self.priority_keys.contains_key(key);
            if let Operation::Stage { after: Some(_), .. } = operation {
                // A write of a key that is locked already may be waiting for this very transaction.
                return part.whole_keys().any(|key| has_priority(&key.name) && !machine.is_locked(key));
            }
            return part.keys().chain([ALL_KEYS]).any(has_priority);
        }
        if let Some(key) = awaited_key(operation).filter(|_| !machine.is_locked_for(operation)) {
            // The write now precedes every later lock in the log.
            self.priority_keys.remove(key);
        }
        false
    }
}

impl Group {
    pub(crate) fn has_key_lease(&self, holder: HolderId) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.waits.leases.has_running(holder))
    }

    /// Proposes the writes that need wait no longer, and grants the key leases that are next.
    pub(super) fn serve_leases(&mut self, cx: &mut GroupContext) {
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.waits.leases.is_empty()) else { return };
        for write in lead.waits.leases.freed_writes(cx.now) {
            self.propose_now(write, cx);
        }
        let proposed = self.last_index() + self.proposals.queued() as u64;
        // A write that waits for a cache would land under the new key lease.
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.waits.writes.is_empty()) else { return };
        let mark = lead.mark(&self.raw, &self.machine);
        for (request, answer) in lead.waits.leases.grants(&self.machine, mark, proposed, cx.now) {
            cx.answer(request, answer);
        }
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
