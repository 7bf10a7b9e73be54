//! The status of a replica.
//!
//! **Rule.** A replica is *live* if it has responded recently and its link is up, and *caught up* only if it is live.
//! An older record could make a dead learner a voter, and a group of two voters with a dead one has no quorum.

use raft::{ProgressState, StateRole};

use super::{Group, GroupContext};
use crate::id::ReplicaId;
use crate::replication::{GroupStatus, Refusal, ReplicaProgress, Role};

/// A learner that lacks at most this many entries has caught up.
const CAUGHT_UP_ENTRIES: u64 = 64;

impl Group {
    pub(in crate::replication) fn status(&self, cx: &GroupContext) -> GroupStatus {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            _ if !self.replicas.voting().votes(self.id.0) => Role::Learner,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        };
        let hears_leader = self.leader(cx).is_some() && cx.now.since(self.heard_at) < cx.config.election_max;
        GroupStatus {
            replica: self.id,
            role,
            term: raft.term,
            leader: self.leader(cx),
            config: self.replicas.roster().config,
            changing: self.is_changing(),
            voters: self.replicas.nodes_of(&self.replicas.voting().voters),
            outgoing: self.replicas.nodes_of(&self.replicas.voting().learners_next),
            learners: self.replicas.nodes_of(&self.replicas.voting().learners),
            progress: if role == Role::Leader { self.progress(cx) } else { Vec::new() },
            has_quorum: if role == Role::Leader { self.replicas.quorum_linked() } else { hears_leader },
            keys: self.machine.len(),
            bytes: self.machine.bytes(),
            applied: self.applied(),
            committed: raft.raft_log.committed,
            last: (self.last_index(), raft.raft_log.last_term()),
            log_entries: self.raw.store().len(),
            sealed: self.machine.sealed(),
            damaged: false,
        }
    }

    /// The term of an entry; `None`: the log doesn't have it.
    pub(in crate::replication) fn term_at(&self, index: u64) -> Option<u64> {
        self.raw.raft.raft_log.term(index).ok().filter(|term| *term > 0)
    }

    /// The progress of the other replicas; only on a leader.
    fn progress(&self, cx: &GroupContext) -> Vec<ReplicaProgress> {
        let others = self.replicas.roster().replicas.iter().filter(|(id, _)| **id != self.id);
        others
            .filter_map(|(id, node)| {
                let matched = self.raw.raft.prs().get(id.0)?.matched;
                Some(ReplicaProgress {
                    node: *node,
                    voter: self.replicas.voting().votes(id.0),
                    matched,
                    lag: self.last_index().saturating_sub(matched),
                    live: self.is_live(*id, cx),
                    caught_up: self.is_caught_up(*id, cx),
                    lost: self.followers().is_lost(*id),
                    full: self.followers().had_full_disk(*id, cx.now),
                    too_large: self.followers().is_too_large_for(*id),
                })
            })
            .collect()
    }

    pub(super) fn is_changing(&self) -> bool {
        !self.replicas.voting().outgoing.is_empty() || (self.is_leader() && self.raw.raft.has_pending_conf())
    }

    pub(super) fn is_live(&self, id: ReplicaId, cx: &GroupContext) -> bool {
        let heard = self.followers().heard_at(id);
        heard.is_some_and(|at| cx.now.since(at) < cx.config.election_min) && self.replicas.is_linked(id, cx)
    }

    pub(super) fn is_caught_up(&self, id: ReplicaId, cx: &GroupContext) -> bool {
        self.is_live(id, cx)
            && self.raw.raft.prs().get(id.0).is_some_and(|progress| {
                progress.state != ProgressState::Snapshot
                    // Even with a short log: a replica without the state could not vote.
                    && progress.matched > 0
                    && progress.matched + CAUGHT_UP_ENTRIES >= self.last_index()
            })
    }

    /// Why this replica does not serve requests now, if it does not.
    pub(super) fn refusal(&self, cx: &GroupContext) -> Option<Refusal> {
        if self.is_leader() {
            return (!self.replicas.quorum_linked()).then_some(Refusal::NoQuorum);
        }
        let leader = self.leader(cx);
        if leader.is_none() && self.initialised && !self.replicas.quorum_linked() {
            return Some(Refusal::NoQuorum);
        }
        Some(Refusal::NotLeader { leader })
    }
}
