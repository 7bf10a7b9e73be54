//! Checks the messages of other replicas before Raft sees them.
//!
//! **Rule.** Raft trusts its peers: it panics on messages that no correct replica sends. So every message is
//! checked here, against the roster (a replica sends only from its own node) and against Raft's assertions; invalid
//! messages are dropped and reported. No message, however malformed, may make the driver panic.

use raft::StateRole;

use super::clock::ReportedTime;
use super::replicas::Replicas;
use super::{Group, GroupContext, RawRaft, WallClock};
use crate::{InvalidMessage, convert};
use roundtable_core::id::{NodeId, ReplicaId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_wire::raft::{Body, GroupMessage, RaftKind, RaftMessage};

/// Longest context of a message, in bytes.
const MAX_CONTEXT_BYTES: usize = 64;
/// Terms and indices above this are invalid: far below the point where arithmetic overflows.
pub(super) const MAX_NUMBER: u64 = 1 << 60;
/// Marks a vote that overrides vote guards; defined by Raft.
pub(super) const TRANSFER_CONTEXT: &[u8] = raft::CAMPAIGN_TRANSFER;

/// Whether the terms of an append are in order.
fn is_ordered(append: &RaftMessage) -> bool {
    let terms = append.entries.iter().map(|entry| entry.term);
    let all = [append.log_term.max(1)].into_iter().chain(terms).chain([append.term]);
    all.is_sorted() && (append.log_term == 0) == (append.index == 0)
}

/// Whether the fields of a message are in range, and agree with each other.
fn is_well_formed(message: &RaftMessage) -> bool {
    let numbers = [
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.reject_hint,
    ];
    message.term > 0
        && numbers.iter().all(|number| *number <= MAX_NUMBER)
        && message.context.len() <= MAX_CONTEXT_BYTES
        && match message.kind {
            RaftKind::Append => is_ordered(message),
            RaftKind::Vote | RaftKind::PreVote => {
                message.entries.is_empty() && message.log_term <= message.term
            }
            _ => message.entries.is_empty(),
        }
}

/// Checks that Raft can handle the message: it panics on messages that no correct replica sends.
fn check(message: &RaftMessage, raw: &RawRaft, replicas: &Replicas) -> Result<(), InvalidMessage> {
    let raft = &raw.raft;
    let last = raft.raft_log.last_index();
    // Raft ignores messages of earlier terms, whatever they contain.
    let old = message.term < raft.term;
    let leads = raft.state == StateRole::Leader;
    let kind = message.kind;
    let refuse_if = |is_invalid, reason| if is_invalid { Err(reason) } else { Ok(()) };
    refuse_if(!is_well_formed(message), InvalidMessage::Malformed(kind))?;
    match kind {
        RaftKind::Append | RaftKind::Heartbeat if leads && message.term == raft.term => {
            Err(InvalidMessage::SecondLeader)
        }
        // A replica without state starts from a snapshot, never from the beginning of the log.
        RaftKind::Append => {
            refuse_if(!replicas.are_known() && message.index == 0, InvalidMessage::BeforeState(kind))
        }
        RaftKind::Heartbeat => refuse_if(!old && message.commit > last, InvalidMessage::Forgotten),
        // A former leader that returned with less of its log than it had sent ignores this response.
        RaftKind::AppendResponse => {
            refuse_if(!old && leads && !message.reject && message.index > last, InvalidMessage::BeyondLog)
        }
        RaftKind::Vote | RaftKind::PreVote => refuse_if(
            !replicas.are_known() && !planted(Mutation::WipedNodeVotes),
            InvalidMessage::BeforeState(kind),
        ),
        RaftKind::HeartbeatResponse
        | RaftKind::VoteResponse
        | RaftKind::PreVoteResponse
        | RaftKind::TimeoutNow => Ok(()),
    }
}

impl Group {
    /// Receives a message for this replica. Invalid messages are dropped and reported.
    pub(crate) fn receive(&mut self, node: NodeId, message: GroupMessage, cx: &mut GroupContext) {
        let from = message.from;
        if from.0 == 0 || from == self.id || from.0 > MAX_NUMBER {
            cx.invalid = Some(InvalidMessage::WrongSender);
            return;
        }
        match self.replicas.roster().replicas.get(&from) {
            Some(known) if *known != node => {
                cx.invalid = Some(InvalidMessage::WrongSender);
                return;
            }
            Some(_) => {}
            None if self.replicas.has_removed(from) => {
                if message.body != Body::Retired {
                    self.replicas.send(node, from, Body::Retired, cx);
                }
                return;
            }
            None => {
                self.replicas.note_hint(from, node);
            }
        }
        match message.body {
            Body::Raft(_) if self.persistence.waits_for_disk(cx) => {}
            Body::Raft(raft) => {
                if let Err(invalid) = self.step(from, raft, cx) {
                    // Raft never goes back on an acknowledgement, so the leader must replace this replica.
                    if invalid == InvalidMessage::Forgotten {
                        self.replicas.send(node, from, Body::Lost, cx);
                    }
                    cx.invalid = Some(invalid);
                }
            }
            Body::SnapshotChunk(chunk) => self.take_chunk(from, node, &chunk, cx),
            Body::SnapshotAck(ack) => {
                let followers = self.lead.as_mut().map(|lead| &mut lead.followers);
                self.snapshots.take_ack(
                    (from, &ack),
                    followers,
                    &mut self.raw,
                    &self.replicas,
                    &self.machine,
                    cx,
                );
            }
            // Only a replica with a later configuration sends this. A leader learns of configurations from its own log,
            // but not that a later generation of its group exists, whose replicas it never created.
            Body::Retired => {
                self.must_delete = !self.is_leader() || from.0 > self.replicas.roster().last_replica;
            }
            Body::Lost => {
                if let Some(lead) = &mut self.lead {
                    lead.followers.note_lost(from);
                }
            }
            Body::Grown(growth) => {
                if let Some(lead) = self.lead.as_mut().filter(|_| self.replicas.voting().votes(from.0)) {
                    lead.splitting.grown.insert(from, growth);
                }
            }
            Body::Inquiry => {}
        }
    }

    /// Whether a follower acknowledges entries that a faster one has already committed. Half of all acknowledgements do.
    pub(crate) fn is_late_ack(&self, message: &GroupMessage) -> bool {
        let (Body::Raft(ack), raft) = (&message.body, &self.raw.raft) else { return false };
        ack.kind == RaftKind::AppendResponse
            && !ack.reject
            && ack.term == raft.term
            && ack.index <= raft.raft_log.committed
            && self.lead.as_ref().is_some_and(|lead| lead.notices.is_untold(ack.index))
    }

    /// Receives a [late acknowledgement](Self::is_late_ack). Returns whether the group needs a pass: only if Raft
    /// has more to send. All else waits for the tick that tells the follower of the commit.
    pub(crate) fn receive_late_ack(
        &mut self,
        node: NodeId,
        message: GroupMessage,
        cx: &mut GroupContext,
    ) -> bool {
        self.receive(node, message, cx);
        !self.raw.raft.msgs.is_empty()
    }

    fn step(
        &mut self,
        from: ReplicaId,
        mut message: RaftMessage,
        cx: &mut GroupContext,
    ) -> Result<(), InvalidMessage> {
        check(&message, &self.raw, &self.replicas)?;
        let kind = message.kind;
        match kind {
            RaftKind::Vote | RaftKind::PreVote => {
                let transfer = message.kind == RaftKind::Vote && message.context == TRANSFER_CONTEXT;
                if self.election.in_vote_guard(cx.now) && !transfer {
                    // Refused because of the vote guard. The message is valid, so it is not reported.
                    return Ok(());
                }
                self.election.postpone_campaign(&self.raw, &self.replicas, cx);
                self.write_unstable(cx);
            }
            RaftKind::TimeoutNow => {
                // Only the leader of the current term can transfer its leadership.
                if self.raw.raft.leader_id != from.0 || message.term != self.raw.raft.term {
                    return Ok(());
                }
                self.write_unstable(cx);
                if !self.may_campaign(cx) {
                    return Ok(());
                }
            }
            RaftKind::VoteResponse => {
                self.election.note_vote_response(message.term, cx.now);
                self.write_unstable(cx);
            }
            RaftKind::PreVoteResponse => self.write_unstable(cx),
            RaftKind::Append | RaftKind::Heartbeat => {
                if message.term >= self.raw.raft.term {
                    self.hear(cx);
                }
            }
            RaftKind::AppendResponse | RaftKind::HeartbeatResponse => {
                let leads_term = self.is_leader() && self.raw.raft.term == message.term;
                if let Some(lead) = &mut self.lead
                    && lead.term == message.term
                    && self.raw.raft.prs().get(from.0).is_some()
                {
                    lead.followers.note_response(from, message.take_memory_full(), cx.now);
                    if message.kind == RaftKind::HeartbeatResponse {
                        lead.followers.note_disk(from, message.take_full_disk(), cx.now);
                        self.admit_overtaken_deletions(cx);
                    } else if !message.reject && leads_term {
                        lead.followers.end_probing(from, message.index, &mut self.raw);
                    }
                }
            }
        }
        WallClock::learn(from, &mut message, &self.replicas, cx);
        let reported = ReportedTime::take(&mut message);
        // Before a vote makes this replica the leader, and after an append has extended its log.
        self.reported_time.learn(reported, &self.raw);
        let stepped = self.raw.step(convert::to_proto(from, self.id, message));
        self.reported_time.learn(reported, &self.raw);
        stepped.map_err(|_| InvalidMessage::Stranger(kind))
    }
}
