//! Sends a lagging replica each entry that it lacks only once, and throttles that after a snapshot.
//!
//! **Problem.** Raft's usual limit of appends in flight, its *window*, is meant for many short appends. With appends of
//! the maximum size, all that was written during a long transfer would arrive at once, and hold up both nodes.
//!
//! **Rule.** The window is narrow from a snapshot on until the backlog fits into it. If the replica falls further
//! behind that way, it gets the usual window: a complete replica matters more than a short stall.
//!
//! **Probes.** While Raft doesn't know where a log ends, it repeats its append with every heartbeat. So a probe goes
//! without its entries if they are large, and they follow when it is accepted.

use raft::ProgressState;
use raft::eraftpb::MessageType;

use super::followers::Followers;
use super::{Group, MAX_APPEND_BYTES, MAX_INFLIGHT_APPENDS, RawRaft, SnapshotTransfers};
use roundtable_core::congestion::SMALL_BYTES;
use roundtable_core::id::ReplicaId;
use roundtable_wire::raft::RaftMessage;

/// The narrow window has about this many entries, or this many bytes if that is less. A node handles either in some
/// 10 ms.
const WINDOW_ENTRIES: u64 = 4 * 1024;
const WINDOW_BYTES: u64 = 4 * 1024 * 1024;
/// If a replica's backlog grows by more than this many windows, it is falling behind, and gets the usual window again.
const LOST_WINDOWS: u64 = 8;

impl Followers {
    /// Ends the probing of a replica that has accepted an append up to `index`. Raft does that by itself only
    /// if the index is higher than the one it knew.
    pub(super) fn end_probing(&self, from: ReplicaId, index: u64, raw: &mut RawRaft) {
        let lacks = index < raw.raft.raft_log.last_index();
        let is_full = self.has_full_disk(from);
        let Some(progress) = raw.raft.mut_prs().get_mut(from.0) else { return };
        if progress.state != ProgressState::Probe || progress.next_idx != index + 1 || !lacks || is_full {
            return;
        }
        let is_news = progress.matched < index;
        if !is_news {
            progress.become_replicate();
        }
        // Drop the probes that are still queued: they would now be sent with their entries.
        raw.raft.msgs.retain(|sent| sent.to != from.0 || sent.get_msg_type() != MessageType::MsgAppend);
        if !is_news {
            raw.raft.send_append(from.0);
        }
    }

    /// Sets the windows of the replicas that were sent a snapshot.
    pub(super) fn throttle_backlogs(&mut self, raw: &mut RawRaft, snapshots: &SnapshotTransfers) {
        if !self.any_throttled() {
            return;
        }
        let log = raw.store();
        let committed = raw.raft.raft_log.committed;
        let entry_bytes = log.bytes().checked_div(log.len()).unwrap_or(1) as u64;
        let window = (WINDOW_BYTES / entry_bytes).clamp(1, WINDOW_ENTRIES);
        let appends = usize::try_from(window * entry_bytes / MAX_APPEND_BYTES).unwrap_or(1).max(1);
        self.retain_throttled(|id, least| {
            let Some(progress) = raw.raft.mut_prs().get_mut(id.0) else { return false };
            let backlog = committed.saturating_sub(progress.matched);
            let is_sending = snapshots.is_sending(*id);
            *least = if is_sending { backlog } else { backlog.min(*least) };
            let is_narrow = backlog > window && backlog - *least <= LOST_WINDOWS * window;
            progress.ins.set_cap(if is_narrow { appends } else { MAX_INFLIGHT_APPENDS });
            is_sending || is_narrow
        });
    }
}

/// Whether an append is a probe with too many bytes to repeat.
pub(super) fn is_large_probe(message: &RaftMessage, to: ReplicaId, raw: &RawRaft) -> bool {
    raw.raft.prs().get(to.0).is_some_and(|progress| progress.state == ProgressState::Probe)
        && message.data_bytes() > SMALL_BYTES
}

impl Group {
    /// Raft would keep a narrow window until this replica leads again, and beyond.
    pub(super) fn stop_throttling(&mut self) {
        for (_, progress) in self.raw.raft.mut_prs().iter_mut() {
            progress.ins.set_cap(MAX_INFLIGHT_APPENDS);
        }
    }
}
