//! Sends and receives the *notices* by which the leaders of partitions complete
//! [`Transactions`](super::transactions::Transactions): decisions, confirmations, and requests for a decision.

use rand::seq::IteratorRandom;

use crate::swarm::JoinedMember;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{MAX_NOTICES, Message, TransactionNotice};

impl JoinedMember {
    /// Handles notices about transactions from another member. Notices for another leader are passed on, once.
    pub(crate) fn transaction_notices(
        &mut self,
        notices: Vec<TransactionNotice>,
        forwarded: bool,
        now: Timestamp,
    ) {
        let (ours, others): (Vec<_>, Vec<_>) =
            notices.into_iter().partition(|notice| self.driver.leader(notice.to()) == Some(self.me));
        for notice in ours {
            self.transactions.note(notice, now);
        }
        if !forwarded {
            self.send_notices(others, true, now);
        }
    }

    /// Sends the notices and makes the proposals for transactions that are due. Returns whether it proposed anything.
    pub(crate) fn advance_transactions(&mut self, now: Timestamp) -> bool {
        if self.transactions.is_idle() {
            return false;
        }
        let before = self.transactions.proposals();
        let notices = self.transactions.due_notices(&mut self.driver, self.me, now);
        self.send_notices(notices, false, now);
        self.transactions.propose_noted(&mut self.driver, now);
        self.transactions.proposals() > before
    }

    /// Sends each notice to the leader of its partition, as far as that is known. Without a link to it, another member
    /// passes the notice on. What gets lost is repeated.
    pub(crate) fn send_notices(&mut self, notices: Vec<TransactionNotice>, forwarded: bool, now: Timestamp) {
        let mut by_node: VecMap<NodeId, Vec<TransactionNotice>> = VecMap::new();
        for notice in notices {
            let known = self.leaders.of(notice.to());
            let Some(leader) = self.driver.leader(notice.to()).or(known) else { continue };
            if leader == self.me {
                if self.driver.leader(notice.to()).is_some() {
                    self.transactions.note(notice, now);
                }
                continue;
            }
            if self.links.reaches(leader, &self.members, &self.peers) {
                by_node.entry(leader).or_default().push(notice);
            }
            let is_stuck =
                !self.links.reaches(leader, &self.members, &self.peers) || self.links.has_unsent(leader);
            if is_stuck
                && !forwarded
                && let Some(between) = self.peers.linked().choose(&mut self.rng)
            {
                by_node.entry(between).or_default().push(notice);
            }
        }
        for (to, notices) in by_node {
            for notices in notices.chunks(MAX_NOTICES) {
                let message = Message::Transactions { swarm: self.id, notices: notices.to_vec(), forwarded };
                self.links.send_or_dial(to, message, &self.members, &self.peers, &mut self.outputs);
            }
        }
    }
}
