//! Adds proposals to the log, applies entries, and responds to the proposers.
//!
//! **Rule.** A proposal gets exactly one response, which never says more than is known. It is the reply when the
//! proposal's own entry (same index *and* term) is applied. It is *not leader* when the proposal was never in the log,
//! or another entry has replaced it. It is *unknown* when this node lost its leadership before either was known.
//!
//! The proposals of one pass go to Raft as one message, so that they reach the followers as one.
//!
//! **No entry is skipped.** A newer version may have written entries that this binary cannot read. A replica that
//! skipped one would differ from the others without any sign of it. So it *halts*: it applies nothing from that entry
//! on, serves nothing, does not lead, and accepts no more entries (as if its disk were full), until a binary that can
//! read the entry continues with its log.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::{self, EntryType};

use super::deletions::Deletion;
use super::disk_full::ProposalsPaused;
use super::leader::LeaderState;
use super::leases::{ClientWrite, awaited_key};
use super::replicas::Replicas;
use super::{Group, GroupContext, RawRaft};
use crate::{HolderId, NO_HOLDER, Outcome, Output, Refusal, convert};
use roundtable_core::codec;
use roundtable_core::id::PartitionId;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{
    Abort, Command, KeyFilter, KeyFingerprint, MAX_PART_BYTES, Operation, Origin, PartitionTime, Reply,
    StateMachine, Step, Target, Transacted,
};

/// Maximum number of proposals of one group that are not applied yet.
const MAX_PROPOSALS: usize = 4096;
/// Maximum bytes of entries of one group that are not committed yet, or wait for a time slice.
pub(super) const MAX_UNCOMMITTED_BYTES: usize = 16 * 1024 * 1024;
/// Longest encoded command: a transaction with the most keys and bytes, and space for the other fields.
const MAX_COMMAND_BYTES: usize = MAX_PART_BYTES + 512 * 1024;
/// For this long after this node lost its leadership, proposals may still be applied or replaced.
const PENDING_GRACE: Duration = Duration::from_millis(300);

/// For this long after a transaction kept a key from being written, other transactions may not lock it.
const WRITE_PRIORITY: Duration = Duration::from_millis(250);
/// Maximum number of keys of one group at which a write has that priority.
const MAX_PRIORITY_KEYS: usize = 1024;

/// The proposals that are not answered yet. The leader's own have no request id.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    /// The commands that the next pass appends to the log.
    queued: Vec<QueuedProposal>,
    // Invariant: queued_bytes == sum over queued of command.len().
    queued_bytes: usize,
    // Invariant: the indexes ascend.
    pending: VecDeque<PendingProposal>,
    /// When to stop waiting for the pending proposals of a leadership that has ended.
    give_up_at: Option<Timestamp>,
}

#[derive(Debug)]
struct QueuedProposal {
    request: Option<u64>,
    command: Bytes,
    changes: KeyFilter,
}

/// A proposal in the log that is not applied yet.
#[derive(Debug)]
struct PendingProposal {
    index: u64,
    term: u64,
    request: Option<u64>,
    changes: KeyFilter,
}

impl Proposals {
    pub(super) fn len(&self) -> usize {
        self.queued.len() + self.pending.len()
    }

    /// Number of proposals that are not in the log yet.
    pub(super) fn queued(&self) -> usize {
        self.queued.len()
    }

    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Whether a queued or pending proposal may change this key.
    pub(super) fn may_change(&self, key: KeyFingerprint) -> bool {
        self.queued.iter().any(|queued| queued.changes.may_have(key))
            || self.pending.iter().any(|pending| pending.changes.may_have(key))
    }

    pub(super) fn end_leadership(&mut self, now: Timestamp) {
        self.give_up_at = Some(now + PENDING_GRACE);
    }

    pub(super) fn needs_tick(&self) -> bool {
        self.give_up_at.is_some()
    }

    /// Answers *unknown* to the proposals up to an index, whose entries this replica will never apply.
    pub(super) fn give_up_to(&mut self, index: u64, cx: &mut GroupContext) {
        let count = self.pending.partition_point(|pending| pending.index <= index);
        for request in self.pending.drain(..count).filter_map(|pending| pending.request) {
            cx.outcome(request, Outcome::Unknown);
        }
    }

    /// Answers all proposals, because the replica is gone.
    pub(super) fn close(&mut self, cx: &mut GroupContext) {
        self.queued_bytes = 0;
        for request in self.queued.drain(..).filter_map(|queued| queued.request) {
            cx.refuse(request, Refusal::NoReplica);
        }
        self.give_up_to(u64::MAX, cx);
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.queued_bytes == self.queued.iter().map(|queued| queued.command.len()).sum::<usize>());
        ensure!(self.pending.iter().is_sorted_by(|one, next| one.index < next.index));
        Ok(())
    }

    /// After this node lost its leadership: answers the proposals that are neither applied nor replaced by now.
    /// Keeps those of `term`, in which it leads again.
    pub(super) fn give_up_pending(&mut self, term: u64, cx: &mut GroupContext) {
        if self.give_up_at.is_none_or(|until| cx.now < until) {
            return;
        }
        self.give_up_at = None;
        for pending in std::mem::take(&mut self.pending) {
            if pending.term == term {
                self.pending.push_back(pending);
            } else if let Some(request) = pending.request {
                cx.outcome(request, Outcome::Unknown);
            }
        }
    }

    /// Answers the proposal of the entry that was just applied, and those that it replaced. Returns whether one of them
    /// was the leader's own.
    fn answer(
        &mut self,
        index: u64,
        term: u64,
        reply: Option<&Reply>,
        raw: &RawRaft,
        replicas: &Replicas,
        cx: &mut GroupContext,
    ) -> bool {
        let mut has_own = false;
        while let Some(pending) = self.pending.front()
            && pending.index <= index
            && let Some(PendingProposal { index: pending_index, term: pending_term, request, .. }) =
                self.pending.pop_front()
        {
            let ours = (pending_index, pending_term) == (index, term);
            let Some(request) = request else {
                has_own = true;
                continue;
            };
            match reply {
                Some(reply) if ours => cx.outcome(request, Outcome::Reply(reply.clone())),
                _ if pending_index < index => cx.outcome(request, Outcome::Unknown),
                // Another leader's entry has replaced it: the proposal had no effect.
                _ => {
                    let leader = replicas.leader(raw, cx);
                    cx.refuse(request, Refusal::NotLeader { leader });
                }
            }
        }
        has_own
    }

    /// The planted fault: answers proposals as if they were committed.
    fn answer_early(&mut self, raw: &RawRaft, machine: &StateMachine, cx: &mut GroupContext) {
        let mut machine = machine.clone();
        for (queued, index) in self.queued.iter_mut().zip(raw.raft.raft_log.last_index() + 1..) {
            if let (Some(request), Ok(command)) = (queued.request.take(), codec::decode(&queued.command)) {
                cx.outcome(request, Outcome::Reply(machine.apply(index, command)));
            }
        }
    }
}

/// How much of the log this binary can decode.
#[derive(Debug, Default)]
pub(super) struct Readability {
    /// All entries up to this one can be read.
    readable: u64,
    /// The first entry that cannot be read, if the replica has found one.
    unreadable: Option<u64>,
}

impl Readability {
    /// The entries from `first` on are about to be replaced.
    pub(super) fn forget_from(&mut self, first: u64) {
        self.readable = self.readable.min(first - 1);
        self.unreadable = self.unreadable.filter(|index| *index < first);
    }

    /// This binary cannot read the entry at `index`.
    fn halt_before(&mut self, index: u64, partition: PartitionId, cx: &mut GroupContext) {
        self.unreadable = Some(index);
        cx.outputs.push_back(Output::Unreadable { partition, index });
    }

    /// Whether an entry is committed that this binary cannot read.
    pub(super) fn is_halted(&self, raw: &RawRaft) -> bool {
        self.unreadable.is_some_and(|index| index <= raw.raft.raft_log.committed)
    }

    /// Whether this binary can read the whole log: a leader has to apply it.
    pub(super) fn can_read_log(
        &mut self,
        partition: PartitionId,
        raw: &RawRaft,
        cx: &mut GroupContext,
    ) -> bool {
        if self.unreadable.is_none() {
            let unreadable = raw
                .store()
                .unapplied()
                .filter(|entry| entry.index > self.readable)
                .find(|entry| !convert::from_proto_entry(entry).is_readable())
                .map(|entry| entry.index);
            match unreadable {
                Some(index) => self.halt_before(index, partition, cx),
                None => self.readable = raw.raft.raft_log.last_index(),
            }
        }
        self.unreadable.is_none()
    }
}

impl Group {
    /// Proposes a client's operation, or holds it back.
    pub(crate) fn propose(
        &mut self,
        request: u64,
        origin: Option<Origin>,
        holder: HolderId,
        operation: Operation,
        cx: &mut GroupContext,
    ) {
        let write = ClientWrite { request, origin, holder, operation };
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.waits.leases.is_empty()) else {
            return self.propose_now(write, cx);
        };
        // A write that has met the lock of a transaction goes first.
        let is_urgent = write.operation.written_key().is_some_and(|key| lead.priority_keys.contains_key(key));
        if let Some(write) = lead.waits.leases.hold(write, is_urgent, cx.now) {
            self.propose_now(write, cx);
        }
    }

    pub(super) fn propose_now(&mut self, write: ClientWrite, cx: &mut GroupContext) {
        let request = write.request;
        if let Some(refusal) = self.refusal(cx) {
            return cx.refuse(request, refusal);
        }
        // This node may have become the leader after its last pass.
        self.follow_role(cx);
        let is_splitting = |lead: &mut LeaderState| lead.splitting.holds_up(&write.operation, &self.raw, cx);
        if self.raw.raft.lead_transferee.is_some() || self.lead.as_mut().is_some_and(is_splitting) {
            return cx.refuse(request, Refusal::NotLeader { leader: None });
        }
        let deletion_on_full_disks = match self.proposals_paused(cx) {
            None => None,
            Some(ProposalsPaused::AskAgain) => {
                return cx.refuse(request, Refusal::NotLeader { leader: None });
            }
            Some(ProposalsPaused::Full) => match Deletion::of(&write.operation) {
                None => return cx.refuse(request, Refusal::StorageFull),
                deletion => deletion,
            },
        };
        let write = match &mut self.lead {
            Some(lead) => lead.waits.prefix_leases.hold(write),
            None => Some(write),
        };
        let Some(ClientWrite { origin, holder, mut operation, .. }) =
            write.and_then(|write| self.pass_caches(write, cx))
        else {
            return;
        };
        operation.make_plain_put();
        let is_drained =
            matches!(operation, Operation::Prepare { .. } | Operation::Stage { after: None, .. })
                && self.is_draining(cx);
        let gives_way = |lead: &mut LeaderState| {
            lead.waits.prefix_leases.aborts(&operation)
                || lead.must_give_way(&operation, holder, &self.machine, cx)
        };
        if is_drained || self.lead.as_mut().is_some_and(gives_way) {
            match operation {
                Operation::Prepare { .. } | Operation::Stage { .. } => {
                    let reply = Reply::Transaction(Transacted::Aborted(Abort::Locked));
                    return cx.outcome(request, Outcome::Reply(reply));
                }
                // Without a record, a late copy of the request could still commit.
                Operation::Commit { id, .. } => operation = Operation::Refuse { id },
                _ if holder == NO_HOLDER => return cx.refuse(request, Refusal::Locked),
                _ => return cx.refuse(request, Refusal::OthersTurn),
            }
        }
        if let Err(refusal) = self.settle_numbers(&mut operation, cx) {
            return cx.refuse(request, refusal);
        }
        if self.followers().lacks_memory(&self.replicas, cx) && self.machine.needs_memory(&operation) {
            return cx.refuse(request, Refusal::MemoryFull);
        }
        if let Some(reply) = self.defer_for_lease(&operation, cx) {
            return cx.outcome(request, Outcome::Reply(reply));
        }
        if matches!(operation, Operation::EndLockDelay) && !self.skip_lease_wait(cx) {
            return cx.refuse(request, Refusal::Overloaded);
        }
        self.raise_before_grant(&operation, cx);
        let enqueued = match deletion_on_full_disks {
            None => {
                let deletion = Deletion::of(&operation);
                let enqueued = self.enqueue(Some(request), origin, operation, cx);
                if let Some(deletion) = deletion.filter(|_| enqueued.is_ok()) {
                    self.note_unadmitted_deletion(deletion);
                }
                enqueued
            }
            Some(deletion) => self.admit_deletion(deletion, &operation, cx).and_then(|followers| {
                self.enqueue(Some(request), origin, operation, cx)?;
                self.send_deletion_to(&followers);
                Ok(())
            }),
        };
        if let Err(refusal) = enqueued {
            cx.refuse(request, refusal);
        }
    }

    /// Proposes a level. The caller knows that every replica is on a member of that level.
    pub(crate) fn raise_level(&mut self, to: Level, cx: &mut GroupContext) {
        let is_free = self.lead.as_ref().is_some_and(|lead| !lead.advancing)
            && self.raw.raft.lead_transferee.is_none()
            && self.proposals_paused(cx).is_none();
        if is_free
            && self.append(None, None, Operation::RaiseLevel { to }, cx).is_ok()
            && let Some(lead) = &mut self.lead
        {
            lead.advancing = true;
        }
    }

    /// Adds a command to this pass's proposals, unless it is above the partition's level.
    pub(super) fn enqueue(
        &mut self,
        request: Option<u64>,
        origin: Option<Origin>,
        operation: Operation,
        cx: &mut GroupContext,
    ) -> Result<(), Refusal> {
        if operation.level() > self.machine.level() {
            return Err(Refusal::Unfinished);
        }
        self.append(request, origin, operation, cx)
    }

    fn append(
        &mut self,
        request: Option<u64>,
        origin: Option<Origin>,
        operation: Operation,
        cx: &mut GroupContext,
    ) -> Result<(), Refusal> {
        // This node may have become the leader after its last pass.
        self.follow_role(cx);
        let Some(time) = self.stamp(cx) else { return Err(Refusal::NotLeader { leader: None }) };
        if !matches!(operation, Operation::SetDate { .. }) {
            self.note_standstill(cx);
        }
        let changes = KeyFilter::of(&operation);
        let data = codec::encode(&Command { time, origin, operation });
        // A command that cannot be decoded would halt every replica for good.
        if data.len() > MAX_COMMAND_BYTES || codec::decode::<Command>(&data).is_err() {
            return Err(Refusal::TooLarge);
        }
        let uncommitted =
            self.raw.raft.uncommitted_size() + self.proposals.queued_bytes + self.committed.bytes();
        if self.proposals.len() >= MAX_PROPOSALS || uncommitted + data.len() > MAX_UNCOMMITTED_BYTES {
            return Err(Refusal::Overloaded);
        }
        self.proposals.queued_bytes += data.len();
        // Without the encoder's unused capacity, because entries are kept for long.
        self.proposals.queued.push(QueuedProposal {
            request,
            command: Bytes::copy_from_slice(&data),
            changes,
        });
        Ok(())
    }

    pub(super) fn append_queued(&mut self, cx: &mut GroupContext) {
        if self.proposals.queued.is_empty() {
            return;
        }
        if planted(Mutation::AckBeforeMajority) {
            self.proposals.answer_early(&self.raw, &self.machine, cx);
        }
        let mut queued = std::mem::take(&mut self.proposals.queued);
        self.proposals.queued_bytes = 0;
        let term = self.raw.raft.term;
        let first = self.last_index() + 1;
        let proposals =
            convert::proposals(self.id, queued.iter_mut().map(|queued| std::mem::take(&mut queued.command)));
        if self.is_leader() && self.raw.step(proposals).is_ok() {
            // Proposals of an earlier term that are no longer in this log; they may still be in another.
            while self.proposals.pending.back().is_some_and(|pending| pending.index >= first) {
                if let Some(request) = self.proposals.pending.pop_back().and_then(|pending| pending.request) {
                    cx.outcome(request, Outcome::Unknown);
                }
            }
            let pending =
                queued.into_iter().zip(first..).map(|(QueuedProposal { request, changes, .. }, index)| {
                    PendingProposal { index, term, request, changes }
                });
            self.proposals.pending.extend(pending);
            return;
        }
        // The proposals never entered the log.
        if let Some(lead) = &mut self.lead {
            lead.advancing = false;
        }
        let leader = self.leader(cx);
        for request in queued.into_iter().filter_map(|queued| queued.request) {
            cx.refuse(request, Refusal::NotLeader { leader });
        }
    }

    pub(super) fn apply(&mut self, entries: Vec<eraftpb::Entry>, cx: &mut GroupContext) {
        self.committed.extend(entries);
        while let Some(entry) = self.committed.take_next(self.partition, cx) {
            let index = entry.index;
            let term = entry.term;
            if self.readability.unreadable.is_some_and(|unreadable| index >= unreadable) {
                continue;
            }
            let reply = if entry.get_entry_type() != EntryType::EntryNormal {
                if self.apply_config(index, &entry.context, cx).is_err() {
                    return self.readability.halt_before(index, self.partition, cx);
                }
                // Otherwise, in a group without writes, a restart would forget that the change is complete, and the
                // replica could ask for the vote of one that is gone for good.
                self.persistence.persist_commit(&self.raw, cx);
                None
            } else if entry.data.is_empty() {
                None
            } else {
                let Ok(command) = codec::decode(&entry.data) else {
                    return self.readability.halt_before(index, self.partition, cx);
                };
                if !self.committed.prepare_for(&command, self.partition, &mut self.machine, cx) {
                    return self.committed.put_back(entry);
                }
                let reply = self.apply_command(index, command, &entry.data, cx);
                self.end_preparation(index, cx);
                Some(reply)
            };
            #[cfg(any(test, feature = "testing"))]
            self.replicas.report_to_simulator(&entry, cx);
            self.raw.mut_store().set_applied(index, term);
            cx.digests.note_applied(self.partition, index, &self.machine);
            if self.proposals.answer(index, term, reply.as_ref(), &self.raw, &self.replicas, cx)
                && let Some(lead) = &mut self.lead
            {
                lead.advancing = false;
            }
            if self.must_delete {
                return;
            }
        }
    }

    /// `data` is the encoded command.
    fn apply_command(
        &mut self,
        index: u64,
        mut command: Command,
        data: &[u8],
        cx: &mut GroupContext,
    ) -> Reply {
        if planted(Mutation::ExpiryByOwnClock) {
            command.time = command.time.max(PartitionTime(cx.now.as_millis()));
        }
        if let Some(lead) = &self.lead {
            lead.dates.report_time_off(self.partition, index, command.time, &self.committed, &self.machine);
        }
        let watched = self.lead.as_ref().is_some_and(|lead| lead.waits.watcher_count() > 0);
        let has_blocked = self.lead.as_ref().is_some_and(|lead| !lead.waits.blocked.is_empty());
        let keys =
            if watched || has_blocked { self.machine.changed_by(&command.operation) } else { Vec::new() };
        let expired = if watched { self.machine.names_due(command.time) } else { BTreeSet::new() };
        let last_token = self.machine.last_token();
        let released =
            if let Operation::Release { claim, .. } = command.operation { Some(claim) } else { None };
        let target = command.operation.effect().target;
        let releases = matches!(target, Target::Held(_));
        let locks = matches!(target, Target::Part(_, Step::Prepare | Step::Commit(_)))
            || matches!(command.operation, Operation::CommitStaged { .. });
        let clears = matches!(target, Target::AllKeys(_));
        if let Some(lead) = &mut self.lead
            && command.operation.changes_contents()
        {
            lead.changed = index;
        }
        let depth = self.machine.depth();
        #[cfg(any(test, feature = "testing"))]
        let releasing = {
            cx.observed.write(self.partition, depth, &command.operation);
            cx.observed.releasing(&self.machine, &command.operation)
        };
        let reply = if let Some(lead) = self.lead.as_mut().filter(|lead| lead.recent.is_some()) {
            lead.apply_recorded(index, command, &mut self.machine, cx)
        } else {
            self.machine.apply(index, command)
        };
        #[cfg(any(test, feature = "testing"))]
        cx.observed.released(&self.machine, releasing);
        if self.machine.depth() > depth {
            self.has_split(cx);
        }
        if let (Reply::Locked, Some(lead)) = (&reply, &mut self.lead)
            && lead.priority_keys.len() < MAX_PRIORITY_KEYS
            // This is rare, so decoding again costs less than a copy of the key of every command.
            && let Ok(Command { operation, .. }) = codec::decode(data)
            && let Some(key) = awaited_key(&operation)
        {
            lead.priority_keys.insert(key.to_vec(), cx.now + WRITE_PRIORITY);
        }
        if let Some(lead) = &mut self.lead {
            if clears {
                lead.waits.watchers.notify_all(&self.machine, cx);
            }
            for name in expired {
                lead.waits.watchers.notify(&name, &self.machine, cx);
            }
            for (key, _) in &keys {
                let claims = self.machine.granted_after(&key.name, last_token).chain(released);
                lead.waits.watchers.notify_claims(&key.name, claims, &self.machine, cx);
                lead.waits.blocked.notify(key, &self.machine, cx);
            }
        }
        if releases {
            self.serve_locked_reads(cx);
        }
        if locks && self.lead.is_some() {
            cx.outputs.push_back(Output::Transactions { partition: self.partition });
        }
        reply
    }
}
