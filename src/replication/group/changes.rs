//! Configuration changes, leadership transfers, and removed replicas.
//!
//! **Rule.** A change is based on one configuration and refused under any other; only a live replica that has caught up
//! becomes a voter; the new configuration must be able to reach a quorum. Replica ids are never reused: a removed
//! replica never returns, and must learn of its removal, or it would keep its data and ask for votes forever. So the
//! leader tells it for a while, and a replica without a leader asks the others whether it is still a member.
//!
//! Removing a voter takes two changes: the first demotes it to a learner, the second removes the learner. A voter that
//! was removed in one step would delete itself while other voters may not know yet that the configuration with its vote
//! has ended; if the leader crashed at that point, they could need its vote forever. Every replica that takes part in
//! committing the second change knows that the first one is complete.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use super::clock::MAX_UNLOGGED_AT_STOP;
use super::{Group, GroupContext};
use crate::{Change, ChangeError, convert};
use roundtable_core::codec::{self, DecodeError};
use roundtable_core::id::{NodeId, ReplicaId};
use roundtable_core::time::Timestamp;
use roundtable_wire::raft::Body;
use roundtable_wire::raft::ConfigStep;

/// A leader repeats the notice to a removed replica for this long.
const RETIRED_NOTICES: Duration = Duration::from_secs(3);

impl Group {
    pub(crate) fn change(
        &mut self,
        based_on: u64,
        change: &Change,
        cx: &mut GroupContext,
    ) -> Result<(), ChangeError> {
        self.follow_role(cx);
        if !self.is_leader() {
            return Err(ChangeError::NotLeader);
        }
        if based_on != self.replicas.roster().config {
            return Err(ChangeError::Stale { current: self.replicas.roster().config });
        }
        // Before it applies the first entry of its term, a leader may not know its predecessor's changes.
        if self.is_changing()
            || self.is_founding()
            || self.raw.raft.lead_transferee.is_some()
            || self.raw.store().applied().1 != self.raw.raft.term
        {
            return Err(ChangeError::Pending);
        }
        if !self.replicas.quorum_linked() {
            return Err(ChangeError::NoQuorum);
        }
        let steps = match change {
            Change::AddLearners(nodes) => self.replicas.learner_steps(nodes)?,
            Change::Replace { promote, remove } => {
                let is_live = |id| self.followers().is_live(id, &self.replicas, cx);
                let is_caught_up = |id| self.followers().is_caught_up(id, &self.raw, &self.replicas, cx);
                let steps = self.replicas.replace_steps(promote, remove, is_live, is_caught_up)?;
                self.note_dates_of(promote, cx).ok_or(ChangeError::Pending)?;
                if !self.drain_caches(cx) {
                    return Err(ChangeError::Pending);
                }
                steps
            }
        };
        self.append_queued(cx);
        let context = codec::encode(&steps);
        self.raw.propose_conf_change(context, convert::conf_change(&steps)).map_err(|_| ChangeError::Pending)
    }

    /// An error means that the entry cannot be read; nothing was changed.
    pub(super) fn apply_config(
        &mut self,
        index: u64,
        context: &[u8],
        cx: &mut GroupContext,
    ) -> Result<(), DecodeError> {
        let steps = ConfigStep::decode_all(context)?;
        let Ok(state) = self.raw.apply_conf_change(&convert::conf_change(&steps)) else {
            // Every replica refuses the same changes: those that do not fit the configuration in force. One example is
            // leaving a joint configuration for the second time, after a change of leaders.
            return Ok(());
        };
        self.raw.mut_store().set_voting(state);
        for (id, node) in self.replicas.apply(index, steps, self.raw.store().voting(), cx) {
            self.retire(id, node, cx);
        }
        if let Some(lead) = &mut self.lead {
            // The leader lease was confirmed under the previous configuration; a new round is cheap.
            lead.lease.revoke();
        }
        if self.must_delete {
            // Raft's last messages.
            let messages = std::mem::take(&mut self.raw.raft.msgs);
            self.route(messages, cx);
        }
        Ok(())
    }

    /// A replica can be elected before it applies the change that takes its vote. Raft would let it lead on, and
    /// confirm its reads without asking, if one voter is left. But that voter can elect itself at any time.
    pub(super) fn resign_without_vote(&mut self) {
        if self.must_delete || !self.is_leader() || self.replicas.voting().votes(self.id.0) {
            return;
        }
        // The voters learn that the change is committed. They elect a leader when they no longer hear this one.
        self.raw.raft.bcast_append();
        let term = self.raw.raft.term;
        self.raw.raft.become_follower(term, raft::INVALID_ID);
    }

    /// Forgets a replica that is in no configuration any more, and tells it.
    fn retire(&mut self, id: ReplicaId, node: NodeId, cx: &mut GroupContext) {
        if let Some(lead) = &mut self.lead {
            lead.followers.forget(id);
        }
        self.snapshots.drop_outgoing(id, cx);
        if id == self.id {
            self.must_delete = true;
        } else if self.is_leader() {
            self.replicas.send(node, id, Body::Retired, cx);
            if let Some(lead) = &mut self.lead {
                lead.retired.insert(id, (node, cx.now + RETIRED_NOTICES));
            }
        }
    }

    /// Transfers leadership to the replica on `to`, unless its disk is full or was recently. Returns whether the
    /// transfer started.
    pub(crate) fn transfer(&mut self, to: NodeId, cx: &mut GroupContext) -> bool {
        self.follow_role(cx);
        let Some(id) = self.replicas.roster().replica_on(to) else {
            return false;
        };
        self.followers().may_lead(id, cx.now) && self.start_transfer(id, cx)
    }

    /// Transfers leadership to a voter that has caught up. Returns whether the transfer started.
    pub(super) fn start_transfer(&mut self, id: ReplicaId, cx: &mut GroupContext) -> bool {
        self.follow_role(cx);
        if !self.is_leader()
            || id == self.id
            || self.raw.raft.lead_transferee.is_some()
            || !self.replicas.voting().voters.contains(&id.0)
            || !self.followers().is_caught_up(id, &self.raw, &self.replicas, cx)
            || !self.drain_caches(cx)
        {
            return false;
        }
        self.append_queued(cx);
        // The successor continues from this time.
        self.stamp(cx);
        let Some(lead) = &mut self.lead else {
            return false;
        };
        lead.lease.begin_transfer(cx.now);
        self.raw.transfer_leader(id.0);
        true
    }

    /// The leader continues. It may already have told the other replica to campaign.
    pub(super) fn cancel_transfer(&mut self) {
        if let Some(lead) = &mut self.lead {
            lead.lease.cancel_transfer();
        }
        self.raw.raft.abort_leader_transfer();
    }

    /// Transfers leadership to the best candidate that is not in `stopping`; if all have full disks, to one of those,
    /// which can still serve reads. Returns whether the transfer started.
    pub(crate) fn hand_over(&mut self, stopping: &BTreeSet<NodeId>, cx: &mut GroupContext) -> bool {
        if self.prolong_transfer(stopping, cx) {
            return false;
        }
        if self.log_running_time(MAX_UNLOGGED_AT_STOP, cx) {
            // A transfer would refuse that entry. The node calls again.
            return false;
        }
        let mut candidates: Vec<(bool, Reverse<u64>, ReplicaId)> = self
            .replicas
            .roster()
            .replicas
            .iter()
            .filter(|(id, node)| self.replicas.voting().voters.contains(&id.0) && !stopping.contains(node))
            .filter_map(|(id, _)| {
                let matched = self.raw.raft.prs().get(id.0)?.matched;
                Some((self.followers().has_full_disk(*id), Reverse(matched), *id))
            })
            .collect();
        candidates.sort_unstable();
        candidates.into_iter().any(|(_, _, id)| self.start_transfer(id, cx))
    }

    /// Keeps a transfer to the only other voter from timing out. Returns whether there is one.
    ///
    /// That voter asks for the leader's vote only when its own is on its disk, which may take longer than a transfer.
    /// An entry that the leader appended meanwhile would make the voter lose, and could not be committed without it.
    fn prolong_transfer(&mut self, stopping: &BTreeSet<NodeId>, cx: &GroupContext) -> bool {
        let voting = self.replicas.voting();
        let is_pair = voting.voters.len() == 2 && voting.outgoing.is_empty();
        let stays = |id: &u64| {
            self.replicas.roster().replicas.iter().any(|(it, node)| it.0 == *id && !stopping.contains(node))
        };
        let successor = self.raw.raft.lead_transferee.filter(|id| is_pair && stays(id));
        let Some((successor, lead)) = successor.zip(self.lead.as_mut()) else { return false };
        lead.lease.begin_transfer(cx.now);
        // This restarts Raft's own timeout, and repeats the order to campaign in case it was lost.
        self.raw.raft.abort_leader_transfer();
        self.raw.transfer_leader(successor);
        true
    }

    pub(crate) fn ask_membership(&mut self, cx: &mut GroupContext) {
        self.contact.inquire(&self.replicas, cx);
    }

    pub(crate) fn inquired_lately(&self, now: Timestamp) -> bool {
        self.contact.inquired_lately(now)
    }
}
