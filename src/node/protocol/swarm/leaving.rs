//! Hands over a node's data before it leaves its swarm.

use std::fmt;

use super::JoinedSwarm;
use super::room::is_stranded;
use crate::protocol::{NodeEvent, Output};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::state_machine::StateMachine;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::Leave;

/// What a leaving node does with data that no other node takes over. Of several requests to leave, the greatest
/// counts: a process that ends must not wait because a client asked as well.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LastCopies {
    /// Stay a member: a client requested the leave, and may not know what would be lost.
    Keep,
    /// Stop, because the process ends: a data directory stays as it is, data in memory is lost.
    End,
    /// Delete it: the client requested that.
    Discard,
}

/// The progress of a leaving node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaveProgress {
    /// It is still a member.
    Member,
    /// It has left, and keeps no data.
    Left,
    /// It stops, keeps its data directory, and can return.
    Ended,
}

/// What a node knows about the dataset blocks that it stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoredBlocks {
    /// It has not read their directory since its start, so there may be any number.
    Unread,
    /// Its last attempt to read their directory failed.
    Unreadable,
    /// It stores so many.
    Counted(usize),
}

/// Data that no other node can take over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StuckData {
    /// Partitions that hold data, or have no quorum.
    pub(crate) partitions: usize,
    /// Partitions without a quorum, which may need this replica for one.
    pub(crate) without_quorum: usize,
    /// Keys in all stuck partitions.
    pub(crate) keys: usize,
    /// Blocks of datasets.
    pub(crate) blocks: usize,
    /// Whether the directory of blocks can't be read. It may have last copies.
    pub(crate) has_unreadable_blocks: bool,
}

impl StuckData {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// What would be lost, as text.
    pub(crate) fn what(&self) -> String {
        let mut parts = Vec::new();
        if self.keys > 0 {
            parts.push(plural(self.keys, "key"));
        } else if self.partitions > 0 {
            // Locks, fencing tokens and datasets are not counted.
            parts.push(plural(self.partitions, "partition"));
        }
        if self.blocks > 0 {
            parts.push(format!("{} of datasets", plural(self.blocks, "block")));
        }
        if self.has_unreadable_blocks {
            parts.push("its unreadable blocks of datasets".to_owned());
        }
        parts.join(" and ")
    }
}

impl fmt::Display for StuckData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = self.what();
        match self.without_quorum {
            0 if self.has_unreadable_blocks && self.partitions == 0 => f.write_str(Leave::UNREADABLE_BLOCKS),
            0 => write!(f, "this node has the only copy of {what}"),
            some => {
                write!(f, "no quorum in {}, and this node has a copy of {what}", plural(some, "partition"))
            }
        }
    }
}

/// A node that hands over its data in order to leave.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaving {
    pub(super) last_copies: LastCopies,
    /// The last reported number of replicas and blocks.
    pub(super) reported: usize,
    /// Since when none of the remaining data can be handed over.
    pub(super) stuck_since: Option<Timestamp>,
    /// Pools of shards still use this node. They are drained last, when the leave can no longer fail.
    pub(crate) has_pools: bool,
    /// Only those pools hold the leave up.
    pub(crate) awaits_pools: bool,
}

impl JoinedSwarm {
    /// Starts to hand over everything. If the node is leaving already, this can only change what it does with
    /// last copies.
    pub(crate) fn leave(&mut self, last_copies: LastCopies, now: Timestamp) {
        if let Some(leaving) = &mut self.leaving {
            leaving.last_copies = leaving.last_copies.max(last_copies);
            return;
        }
        self.leaving = Some(Leaving {
            last_copies,
            reported: usize::MAX,
            stuck_since: None,
            has_pools: false,
            awaits_pools: false,
        });
        self.members.gossip_mut().update_me(self.addresses.clone(), true, now);
        self.place(now);
    }

    pub(crate) fn leaving_mut(&mut self) -> Option<&mut Leaving> {
        self.leaving.as_mut()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    pub(crate) fn note_blocks(&mut self, blocks: StoredBlocks) {
        // A node in memory has no blocks from before its start.
        let is_known = matches!(blocks, StoredBlocks::Counted(_));
        self.blocks = if is_known || self.durable { blocks } else { StoredBlocks::Counted(0) };
    }

    fn counted_blocks(&self) -> usize {
        match self.blocks {
            StoredBlocks::Counted(count) => count,
            StoredBlocks::Unread | StoredBlocks::Unreadable => 0,
        }
    }

    /// What this node holds and no other node can currently take over.
    pub(crate) fn stuck(&self) -> StuckData {
        let has_successor = self.members.has_successor(&self.peers);
        let mut stuck = StuckData::default();
        let mut held = 0;
        for partition in self.leaders.partition_ids() {
            let Some(group) = self.driver.group(partition) else { continue };
            held += 1;
            let is_alone = group.voters == [self.me] && !group.damaged;
            // Entries that are not applied yet count as data.
            let is_empty = group.applied == group.last.0
                && self.driver.state(partition).is_some_and(StateMachine::is_empty);
            if group.has_quorum && has_successor && !is_stranded(&group) || is_alone && is_empty {
                continue;
            }
            stuck.partitions += 1;
            stuck.without_quorum += usize::from(!group.has_quorum);
            stuck.keys += group.keys;
        }
        // If all partitions are empty, no dataset is known, and its blocks are useless.
        if !has_successor && (stuck.partitions > 0 || held == 0) {
            stuck.blocks = self.counted_blocks();
        }
        stuck.has_unreadable_blocks = self.blocks == StoredBlocks::Unreadable;
        stuck
    }

    /// Reports progress. Ends the leave when there is nothing left to hand over, or no node takes it.
    pub(super) fn try_to_go(&mut self, leaving: Leaving, now: Timestamp) -> LeaveProgress {
        if self.blocks == StoredBlocks::Unread {
            return LeaveProgress::Member;
        }
        let held = self.replicas_held() + self.counted_blocks();
        let others = self.placement.ring().members().iter().any(|node| *node != self.me)
            || self.awaited_since_restart(now).next().is_some();
        // A removed node can't become a member again, so it waits for as long as it takes.
        let is_removed =
            self.members.policy().has_removed(self.me) && leaving.last_copies == LastCopies::Keep;
        if leaving.has_pools && held == 0 {
            self.leaving = Some(Leaving { awaits_pools: true, ..leaving });
            return LeaveProgress::Member;
        }
        if is_removed && (held == 0 || planted(Mutation::RemovedNodeEndsEarly)) {
            self.members.gossip_mut().leave(now);
            self.drain_membership(now);
            self.outputs.push_back(Output::Event(NodeEvent::Removed));
            return LeaveProgress::Ended;
        }
        if is_removed || held > 0 && others && !self.is_stuck_for_long(leaving, now) {
            if leaving.reported != held {
                self.leaving = self.leaving.map(|leaving| Leaving { reported: held, ..leaving });
                self.outputs.push_back(Output::Event(NodeEvent::Draining { remaining: held }));
            }
            return LeaveProgress::Member;
        }
        let stuck = self.stuck();
        if !stuck.is_empty() {
            let kept = leaving.last_copies == LastCopies::Keep
                || leaving.last_copies == LastCopies::End && self.durable;
            self.outputs.push_back(Output::Event(if kept {
                NodeEvent::NotLeft { reason: stuck.to_string() }
            } else {
                NodeEvent::Lost { what: stuck.what() }
            }));
            if leaving.last_copies == LastCopies::Keep {
                self.leaving = None;
                self.members.gossip_mut().update_me(self.addresses.clone(), false, now);
                self.drain_membership(now);
                return LeaveProgress::Member;
            }
            if kept {
                self.save_commits(now);
                return LeaveProgress::Ended;
            }
        }
        self.members.gossip_mut().leave(now);
        self.drain_membership(now);
        LeaveProgress::Left
    }

    /// Whether nothing could be handed over for as long as a dead member keeps its position on the ring.
    fn is_stuck_for_long(&mut self, leaving: Leaving, now: Timestamp) -> bool {
        let mut held = self.groups().peekable();
        let moves = self.members.has_successor(&self.peers)
            && (held.peek().is_none() || held.any(|group| group.has_quorum && !is_stranded(&group)));
        drop(held);
        let stuck_since = if moves { None } else { leaving.stuck_since.or(Some(now)) };
        self.leaving = self.leaving.map(|leaving| Leaving { stuck_since, ..leaving });
        stuck_since.is_some_and(|since| now.since(since) >= self.replace_after)
    }
}

fn plural(count: usize, one: &str) -> String {
    format!("{count} {one}{}", if count == 1 { "" } else { "s" })
}
