//! Sends a replica the entries after its snapshot, a part at a time.
//!
//! **Problem.** The usual window is meant for many short appends. With full ones, all that was written during a long
//! transfer would arrive at once, and hold up both nodes.
//!
//! **Rule.** The window is narrow from a snapshot on until the backlog fits into it. If the replica loses ground that
//! way, it gets the usual window: a copy matters more than a pause.

use super::{Group, MAX_APPEND_BYTES, MAX_INFLIGHT_APPENDS};

/// The narrow window has about this many entries, or this many bytes if that is less. A node handles either in some
/// 10 ms.
const WINDOW_ENTRIES: u64 = 4 * 1024;
const WINDOW_BYTES: u64 = 4 * 1024 * 1024;
/// A replica whose backlog has grown by this many windows loses ground.
const LOST_WINDOWS: u64 = 8;

impl Group {
    /// Sets the windows of the replicas that were sent a snapshot.
    pub(super) fn pace_backlogs(&mut self) {
        let Some(lead) = self.lead.as_mut().filter(|lead| !lead.paced.is_empty()) else { return };
        let (log, committed) = (self.raw.store(), self.raw.raft.raft_log.committed);
        let entry_bytes = log.bytes().checked_div(log.len()).unwrap_or(1) as u64;
        let window = (WINDOW_BYTES / entry_bytes).clamp(1, WINDOW_ENTRIES);
        let appends = usize::try_from(window * entry_bytes / MAX_APPEND_BYTES).unwrap_or(1).max(1);
        lead.paced.retain(|id, least| {
            let Some(progress) = self.raw.raft.mut_prs().get_mut(id.0) else { return false };
            let backlog = committed.saturating_sub(progress.matched);
            let is_sending = self.outgoing.contains_key(id);
            *least = if is_sending { backlog } else { backlog.min(*least) };
            let is_narrow = backlog > window && backlog - *least <= LOST_WINDOWS * window;
            progress.ins.set_cap(if is_narrow { appends } else { MAX_INFLIGHT_APPENDS });
            is_sending || is_narrow
        });
    }

    /// The core would keep a narrow window until this replica leads again, and beyond.
    pub(super) fn stop_pacing(&mut self) {
        for (_, progress) in self.raw.raft.mut_prs().iter_mut() {
            progress.ins.set_cap(MAX_INFLIGHT_APPENDS);
        }
    }
}
