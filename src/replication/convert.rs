//! The only code that accesses the fields of Raft's protobuf types, in the style that both of its codecs
//! support.

#![allow(clippy::field_reassign_with_default, reason = "the two codecs share no other way to fill a message")]

use bytes::Bytes;
use raft::eraftpb;
use raft::eraftpb::{ConfChangeTransition, ConfChangeType, EntryType, MessageType};

use super::config::VoterConfig;
use super::durable::HardState;
use roundtable_core::id::ReplicaId;
use roundtable_wire::raft::ConfigStep;
use roundtable_wire::raft::{LogEntry, RaftKind, RaftMessage};

/// Converts the bytes of an entry: they are `Bytes` with one codec, and `Vec<u8>` with the other.
pub(super) fn field<T: From<U>, U>(bytes: U) -> T {
    bytes.into()
}

/// Converts a message from Raft; `None` if its kind is not sent between nodes.
pub(super) fn from_proto(message: &mut eraftpb::Message) -> Option<RaftMessage> {
    let kind = match message.get_msg_type() {
        MessageType::MsgAppend => RaftKind::Append,
        MessageType::MsgAppendResponse => RaftKind::AppendResponse,
        MessageType::MsgRequestVote => RaftKind::Vote,
        MessageType::MsgRequestVoteResponse => RaftKind::VoteResponse,
        MessageType::MsgRequestPreVote => RaftKind::PreVote,
        MessageType::MsgRequestPreVoteResponse => RaftKind::PreVoteResponse,
        MessageType::MsgHeartbeat => RaftKind::Heartbeat,
        MessageType::MsgHeartbeatResponse => RaftKind::HeartbeatResponse,
        MessageType::MsgTimeoutNow => RaftKind::TimeoutNow,
        _ => return None,
    };
    // By reference: `collect` would otherwise reuse the list, and then reallocate it for the smaller entries.
    let entries = message.entries.iter_mut().map(take_proto_entry).collect();
    Some(RaftMessage {
        kind,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        commit: message.commit,
        commit_term: message.commit_term,
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: message.context.to_vec(),
        entries,
    })
}

/// Converts a checked message for Raft.
pub(super) fn to_proto(from: ReplicaId, to: ReplicaId, message: RaftMessage) -> eraftpb::Message {
    let mut proto = eraftpb::Message::default();
    proto.set_msg_type(match message.kind {
        RaftKind::Append => MessageType::MsgAppend,
        RaftKind::AppendResponse => MessageType::MsgAppendResponse,
        RaftKind::Vote => MessageType::MsgRequestVote,
        RaftKind::VoteResponse => MessageType::MsgRequestVoteResponse,
        RaftKind::PreVote => MessageType::MsgRequestPreVote,
        RaftKind::PreVoteResponse => MessageType::MsgRequestPreVoteResponse,
        RaftKind::Heartbeat => MessageType::MsgHeartbeat,
        RaftKind::HeartbeatResponse => MessageType::MsgHeartbeatResponse,
        RaftKind::TimeoutNow => MessageType::MsgTimeoutNow,
    });
    proto.from = from.0;
    proto.to = to.0;
    proto.term = message.term;
    proto.log_term = message.log_term;
    proto.index = message.index;
    proto.commit = message.commit;
    proto.commit_term = message.commit_term;
    proto.reject = message.reject;
    proto.reject_hint = message.reject_hint;
    // Most messages have neither.
    if !message.context.is_empty() {
        proto.context = message.context.into();
    }
    if !message.entries.is_empty() {
        let entries: Vec<_> = to_proto_entries(message.index + 1, message.entries).collect();
        proto.set_entries(entries.into());
    }
    proto
}

/// Converts an entry from Raft.
pub(super) fn from_proto_entry(entry: &eraftpb::Entry) -> LogEntry {
    take_proto_entry(&mut entry.clone())
}

fn take_proto_entry(entry: &mut eraftpb::Entry) -> LogEntry {
    let config = entry.get_entry_type() != EntryType::EntryNormal;
    LogEntry {
        term: entry.term,
        config,
        // Drop Raft's own encoding of a configuration change: `context` has all of it.
        data: if config { Bytes::new() } else { field(std::mem::take(&mut entry.data)) },
        context: field(std::mem::take(&mut entry.context)),
    }
}

/// Converts entries for Raft; the first has the index `first`.
pub(super) fn to_proto_entries(
    first: u64,
    entries: impl IntoIterator<Item = LogEntry>,
) -> impl Iterator<Item = eraftpb::Entry> {
    entries.into_iter().zip(first..).map(|(entry, index)| {
        let mut proto = eraftpb::Entry::default();
        proto.set_entry_type(if entry.config {
            EntryType::EntryConfChangeV2
        } else {
            EntryType::EntryNormal
        });
        proto.term = entry.term;
        proto.index = index;
        proto.data = field(entry.data);
        proto.context = field(entry.context);
        proto
    })
}

/// Converts the term, vote and commit index from Raft.
pub(super) fn from_proto_hard_state(state: &eraftpb::HardState) -> HardState {
    HardState { term: state.term, vote: state.vote, commit: state.commit }
}

/// Converts term, vote and commit index for Raft.
pub(super) fn to_proto_hard_state(state: HardState) -> eraftpb::HardState {
    let mut proto = eraftpb::HardState::default();
    proto.term = state.term;
    proto.vote = state.vote;
    proto.commit = state.commit;
    proto
}

/// One message with all proposals of a pass, so that they are sent together.
pub(super) fn proposals(me: ReplicaId, commands: impl Iterator<Item = Bytes>) -> eraftpb::Message {
    let entries: Vec<_> = commands
        .map(|data| {
            let mut entry = eraftpb::Entry::default();
            entry.data = field(data);
            entry
        })
        .collect();
    let mut message = eraftpb::Message::default();
    message.set_msg_type(MessageType::MsgPropose);
    message.from = me.0;
    message.set_entries(entries.into());
    message
}

/// Converts a configuration change for Raft; no steps: leave the joint configuration.
pub(super) fn conf_change(steps: &[ConfigStep]) -> eraftpb::ConfChangeV2 {
    let mut change = eraftpb::ConfChangeV2::default();
    let single = |id: &ReplicaId, kind: ConfChangeType| {
        let mut single = eraftpb::ConfChangeSingle::default();
        single.node_id = id.0;
        single.set_change_type(kind);
        single
    };
    let singles: Vec<_> = steps
        .iter()
        .map(|step| match step {
            ConfigStep::AddLearner(id, _) | ConfigStep::Demote(id) => {
                single(id, ConfChangeType::AddLearnerNode)
            }
            ConfigStep::Promote(id) => single(id, ConfChangeType::AddNode),
            ConfigStep::Remove(id) => single(id, ConfChangeType::RemoveNode),
        })
        .collect();
    // Adding one learner changes no quorum, so a simple change is enough. Everything else uses joint consensus, which
    // Raft leaves by itself.
    let simple = matches!(steps, [] | [ConfigStep::AddLearner(..)]);
    change.set_transition(if simple { ConfChangeTransition::Auto } else { ConfChangeTransition::Implicit });
    change.set_changes(singles.into());
    change
}

/// Converts a configuration for Raft.
pub(super) fn to_conf_state(voting: &VoterConfig) -> eraftpb::ConfState {
    let mut state = eraftpb::ConfState::default();
    state.set_voters(voting.voters.clone());
    state.set_learners(voting.learners.clone());
    state.set_voters_outgoing(voting.outgoing.clone());
    state.set_learners_next(voting.learners_next.clone());
    state.auto_leave = voting.auto_leave;
    state
}

/// Converts a configuration from Raft, ids in ascending order.
pub(super) fn from_conf_state(state: &eraftpb::ConfState) -> VoterConfig {
    let sorted = |ids: &[u64]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    VoterConfig {
        voters: sorted(state.get_voters()),
        learners: sorted(state.get_learners()),
        outgoing: sorted(state.get_voters_outgoing()),
        learners_next: sorted(state.get_learners_next()),
        auto_leave: state.auto_leave,
    }
}

/// The metadata of a snapshot, without its data.
pub(super) fn snapshot(index: u64, term: u64, voting: &VoterConfig) -> eraftpb::Snapshot {
    let mut snapshot = eraftpb::Snapshot::default();
    let metadata = snapshot.mut_metadata();
    metadata.index = index;
    metadata.term = term;
    metadata.set_conf_state(to_conf_state(voting));
    snapshot
}

/// The message that offers Raft a snapshot whose data has arrived and been checked.
pub(super) fn snapshot_message(
    from: ReplicaId,
    to: ReplicaId,
    term: u64,
    snapshot: eraftpb::Snapshot,
) -> eraftpb::Message {
    let mut message = eraftpb::Message::default();
    message.set_msg_type(MessageType::MsgSnapshot);
    message.from = from.0;
    message.to = to.0;
    message.term = term;
    message.set_snapshot(snapshot);
    message
}
