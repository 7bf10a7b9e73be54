//! What a leader knows about the other replicas, beside their progress in Raft.
//!
//! **Rule.** A replica is *live* if it has responded recently and its link is up, and *caught up* only if it is live.
//! Raft's last known progress alone could get a dead learner promoted, and a group of two voters with a dead one has no
//! quorum.

use std::collections::BTreeSet;
use std::time::Duration;

use raft::ProgressState;

use super::deletions::Deletion;
use super::replicas::Replicas;
use super::{GroupContext, RawRaft};
use crate::ReplicaProgress;
use crate::snapshot::ABANDON_AFTER;
use roundtable_core::id::ReplicaId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;

/// A learner that lacks at most this many entries has caught up.
const CAUGHT_UP_ENTRIES: u64 = 64;
/// A replica that was full receives no leadership before its disk has had free space for this long.
const SPACE_SETTLED: Duration = Duration::from_secs(10);
/// A node that had not enough memory for a state is asked again after this time.
const ASK_AGAIN: Duration = Duration::from_secs(10);

/// The reports of the followers to one leader, in one term.
#[derive(Debug, Default)]
pub(super) struct Followers {
    /// When each last responded.
    heard: VecMap<ReplicaId, Timestamp>,
    /// Replicas whose nodes report that they have lost persisted data.
    lost: BTreeSet<ReplicaId>,
    /// The disk status in the last heartbeat response of each.
    disks: VecMap<ReplicaId, FollowerDisk>,
    /// Replicas whose last response reported full memory.
    memory_full: BTreeSet<ReplicaId>,
    /// Replicas that have received a snapshot and lack the entries after it, each with its matched index and the time
    /// when that last rose.
    catching_up: VecMap<ReplicaId, (u64, Timestamp)>,
    /// Replicas that get the entries after a snapshot a part at a time, each with its smallest lag: see `backlog`.
    throttled: VecMap<ReplicaId, u64>,
    /// Replicas whose nodes can never hold the state, each with the time when its node last reported that.
    too_large_for: VecMap<ReplicaId, Timestamp>,
    /// The index of the last deletion of each kind that was proposed while the disks seemed to have free space, or 0: see
    /// `deletions`.
    unadmitted_deletions: [u64; Deletion::ALL.len()],
}

#[derive(Debug, Default)]
struct FollowerDisk {
    /// Whether it was full at the last heartbeat.
    full: bool,
    /// When it was last full.
    full_at: Option<Timestamp>,
    /// If it is full: what was left of its reserve at the last heartbeat.
    reserve_bytes: usize,
    /// The index of the last deletion that it is to store even if it is full: see `deletions`.
    last_deletion: u64,
}

impl Followers {
    /// What a replica knows while it doesn't lead.
    pub(super) const NONE: &Self = &Self {
        heard: VecMap::new(),
        lost: BTreeSet::new(),
        disks: VecMap::new(),
        memory_full: BTreeSet::new(),
        catching_up: VecMap::new(),
        throttled: VecMap::new(),
        too_large_for: VecMap::new(),
        unadmitted_deletions: [0; Deletion::ALL.len()],
    };

    /// Forgets a replica that has left the group.
    pub(super) fn forget(&mut self, id: ReplicaId) {
        let Self {
            heard,
            lost,
            disks,
            memory_full,
            catching_up,
            throttled,
            too_large_for,
            unadmitted_deletions: _,
        } = self;
        heard.remove(&id);
        lost.remove(&id);
        disks.remove(&id);
        memory_full.remove(&id);
        catching_up.remove(&id);
        throttled.remove(&id);
        too_large_for.remove(&id);
    }

    /// Records a response, and what it says about the follower's memory.
    pub(super) fn note_response(&mut self, id: ReplicaId, is_memory_full: Option<bool>, now: Timestamp) {
        self.heard.insert(id, now);
        match is_memory_full {
            Some(true) => drop(self.memory_full.insert(id)),
            Some(false) => drop(self.memory_full.remove(&id)),
            None => {}
        }
    }

    /// The replica may return with lost data, so its earlier responses no longer count.
    pub(super) fn note_link_change(&mut self, id: ReplicaId) {
        self.heard.remove(&id);
    }

    fn heard_at(&self, id: ReplicaId) -> Option<Timestamp> {
        self.heard.get(&id).copied()
    }

    pub(super) fn note_lost(&mut self, id: ReplicaId) {
        self.lost.insert(id);
        // It will not report free memory any more.
        self.memory_full.remove(&id);
    }

    pub(super) fn is_lost(&self, id: ReplicaId) -> bool {
        self.lost.contains(&id)
    }

    /// Records the disk status of a heartbeat response. Only a full disk reports its reserve.
    pub(super) fn note_disk(&mut self, id: ReplicaId, reserve_bytes: Option<usize>, now: Timestamp) {
        let disk = self.disks.entry(id).or_default();
        disk.full = reserve_bytes.is_some();
        disk.full_at = disk.full.then_some(now).or(disk.full_at);
        disk.reserve_bytes = reserve_bytes.unwrap_or(0);
    }

    pub(super) fn reserve_bytes(&self, id: ReplicaId) -> usize {
        self.disks.get(&id).map_or(0, |disk| disk.reserve_bytes)
    }

    pub(super) fn note_deletion(&mut self, followers: &[ReplicaId], index: u64) {
        for id in followers {
            if let Some(disk) = self.disks.get_mut(id) {
                disk.last_deletion = disk.last_deletion.max(index);
            }
        }
    }

    pub(super) fn unadmitted_deletion(&self, deletion: Deletion) -> u64 {
        self.unadmitted_deletions[deletion as usize]
    }

    pub(super) fn set_unadmitted_deletion(&mut self, deletion: Deletion, index: u64) {
        self.unadmitted_deletions[deletion as usize] = index;
    }

    pub(super) fn last_deletion(&self, id: ReplicaId) -> u64 {
        self.disks.get(&id).map_or(0, |disk| disk.last_deletion)
    }

    pub(super) fn has_full_disk(&self, id: ReplicaId) -> bool {
        self.disks.get(&id).is_some_and(|disk| disk.full)
    }

    /// Whether a follower's disk is full, or was recently.
    fn had_full_disk(&self, id: ReplicaId, now: Timestamp) -> bool {
        let is_recent = |at| now.since(at) < SPACE_SETTLED;
        self.disks.get(&id).is_some_and(|disk| disk.full || disk.full_at.is_some_and(is_recent))
    }

    /// Whether a follower's disk allows it to lead; false before its first response.
    pub(super) fn may_lead(&self, id: ReplicaId, now: Timestamp) -> bool {
        self.disks.contains_key(&id) && !self.had_full_disk(id, now)
    }

    pub(super) fn note_snapshot_begun(&mut self, id: ReplicaId) {
        self.throttled.insert(id, u64::MAX);
    }

    pub(super) fn note_snapshot_finished(&mut self, id: ReplicaId, now: Timestamp) {
        self.too_large_for.remove(&id);
        self.catching_up.insert(id, (0, now));
    }

    pub(super) fn any_throttled(&self) -> bool {
        !self.throttled.is_empty()
    }

    /// Passes each throttled replica and its smallest lag to `keep`, which returns whether it stays throttled.
    pub(super) fn retain_throttled(&mut self, keep: impl FnMut(&ReplicaId, &mut u64) -> bool) {
        self.throttled.retain(keep);
    }

    pub(super) fn catching_up(&self) -> impl Iterator<Item = ReplicaId> {
        self.catching_up.keys().copied()
    }

    /// Stops waiting for the replicas that have caught up after a snapshot, and for those that make no progress.
    pub(super) fn watch_catching_up(&mut self, raw: &RawRaft, replicas: &Replicas, cx: &GroupContext) {
        let caught_up: Vec<_> =
            self.catching_up().filter(|id| self.is_caught_up(*id, raw, replicas, cx)).collect();
        let progress = raw.raft.prs();
        let now = cx.now;
        self.catching_up.retain(|id, (before, rose_at)| {
            let matched = progress.get(id.0).map_or(0, |known| known.matched);
            if matched > *before {
                *before = matched;
                *rose_at = now;
            }
            !caught_up.contains(id) && now.since(*rose_at) < ABANDON_AFTER
        });
    }

    /// The replica's node has no room for the state. Returns whether that is news.
    pub(super) fn note_too_large(&mut self, id: ReplicaId, now: Timestamp) -> bool {
        self.too_large_for.insert(id, now).is_none()
    }

    /// Whether the replica's node cannot hold the state: no log brings it up to date.
    pub(super) fn is_too_large_for(&self, id: ReplicaId) -> bool {
        self.too_large_for.contains_key(&id)
    }

    /// Whether the replica's node has a full disk, or has lately reported that it has no room for the state.
    pub(super) fn refuses_snapshot(&self, id: ReplicaId, now: Timestamp) -> bool {
        self.has_full_disk(id) || self.too_large_for.get(&id).is_some_and(|at| now.since(*at) < ASK_AGAIN)
    }

    pub(super) fn is_live(&self, id: ReplicaId, replicas: &Replicas, cx: &GroupContext) -> bool {
        let heard = self.heard_at(id);
        heard.is_some_and(|at| cx.now.since(at) < cx.config.election_min) && replicas.is_linked(id, cx)
    }

    pub(super) fn is_caught_up(
        &self,
        id: ReplicaId,
        raw: &RawRaft,
        replicas: &Replicas,
        cx: &GroupContext,
    ) -> bool {
        self.is_live(id, replicas, cx)
            && raw.raft.prs().get(id.0).is_some_and(|progress| {
                progress.state != ProgressState::Snapshot
                    // Even with a short log: a replica without the state could not vote.
                    && progress.matched > 0
                    && progress.matched + CAUGHT_UP_ENTRIES >= raw.raft.raft_log.last_index()
            })
    }

    /// The progress of the other replicas; only on a leader.
    pub(super) fn progress(
        &self,
        raw: &RawRaft,
        replicas: &Replicas,
        cx: &GroupContext,
    ) -> Vec<ReplicaProgress> {
        let others = replicas.roster().replicas.iter().filter(|(id, _)| **id != replicas.id());
        others
            .filter_map(|(id, node)| {
                let matched = raw.raft.prs().get(id.0)?.matched;
                Some(ReplicaProgress {
                    node: *node,
                    voter: replicas.voting().votes(id.0),
                    matched,
                    lag: raw.raft.raft_log.last_index().saturating_sub(matched),
                    live: self.is_live(*id, replicas, cx),
                    caught_up: self.is_caught_up(*id, raw, replicas, cx),
                    lost: self.is_lost(*id),
                    full: self.had_full_disk(*id, cx.now),
                    too_large: self.is_too_large_for(*id),
                })
            })
            .collect()
    }

    /// Whether a majority, without this replica, is live and has free space.
    pub(super) fn others_have_space(&self, replicas: &Replicas, cx: &GroupContext) -> bool {
        replicas.voting().has_quorum(|id| {
            let id = ReplicaId(id);
            id != replicas.id() && self.is_live(id, replicas, cx) && !self.has_full_disk(id)
        })
    }

    /// Whether any replica of the group is on a node at its memory limit; only on a leader.
    pub(super) fn lacks_memory(&self, replicas: &Replicas, cx: &GroupContext) -> bool {
        cx.memory.is_full() || self.memory_full.iter().any(|id| replicas.is_linked(*id, cx))
    }

    /// Whether a new proposal could not reach a majority of disks, because those of other replicas are full.
    pub(super) fn others_lack_space(&self, replicas: &Replicas, cx: &GroupContext) -> bool {
        // A quick check first: this runs for every proposal, and disks are rarely full.
        self.disks.values().any(|disk| disk.full)
            && !replicas.voting().has_quorum(|id| {
                let id = ReplicaId(id);
                id == replicas.id() || (replicas.is_linked(id, cx) && !self.has_full_disk(id))
            })
    }

    /// The latest time since which a quorum has responded, but at most `until`.
    pub(super) fn heard_by_quorum(
        &self,
        elected: Timestamp,
        until: Timestamp,
        replicas: &Replicas,
    ) -> Option<Timestamp> {
        let heard = |id: u64| match self.heard_at(ReplicaId(id)) {
            _ if id == replicas.id().0 => Timestamp::NEVER,
            // No response yet, but it voted for this leader.
            heard => heard.unwrap_or(elected),
        };
        if replicas.voting().has_quorum(|id| heard(id) >= until) {
            return Some(until);
        }
        let voters = replicas.voting().voters.iter().chain(&replicas.voting().outgoing);
        voters
            .map(|id| heard(*id))
            .filter(|moment| replicas.voting().has_quorum(|id| heard(id) >= *moment))
            .max()
    }
}
