//! The status of a replica.

use raft::StateRole;

use super::{Group, GroupContext};
use crate::{GroupStatus, Refusal, Role};

impl Group {
    pub(crate) fn status(&self, cx: &GroupContext) -> GroupStatus {
        let raft = &self.raw.raft;
        let role = match raft.state {
            StateRole::Leader => Role::Leader,
            _ if !self.replicas.voting().votes(self.id.0) => Role::Learner,
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
        };
        let hears_leader = self.leader(cx).is_some() && self.contact.silence(cx.now) < cx.config.election_max;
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
            progress: if role == Role::Leader {
                self.followers().progress(&self.raw, &self.replicas, cx)
            } else {
                Vec::new()
            },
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
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        self.raw.raft.raft_log.term(index).ok().filter(|term| *term > 0)
    }

    pub(super) fn is_changing(&self) -> bool {
        !self.replicas.voting().outgoing.is_empty() || (self.is_leader() && self.raw.raft.has_pending_conf())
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
