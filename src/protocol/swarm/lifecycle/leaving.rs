//! Hands over a node's data before it leaves its swarm.

use std::fmt;

use crate::swarm::JoinedMember;
use crate::swarm::placement::room::is_stranded;
use crate::{NodeEvent, Output};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::StateMachine;
use roundtable_wire::Leave;

/// What a leaving node does with data that no other node takes over. If there are several requests to leave, the
/// greatest variant counts, so that a process that is exiting doesn't wait just because a client also asked it to
/// leave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LastCopies {
    /// The leaving node keeps the data that no other node takes over, and stays a member, because the client that
    /// requested the leave may not know what would be lost.
    Keep,
    /// The leaving node stops even though no other node has taken over some of its data, because its process is
    /// exiting. A data directory stays as it is, and data in memory is lost.
    End,
    /// The leaving node deletes the data that no other node takes over, and leaves, because the client has explicitly
    /// requested that.
    Discard,
}

/// The progress of a leaving node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaveProgress {
    /// The node is still a member.
    Member,
    /// The node has left, and keeps no data.
    Left,
    /// The node stops without leaving. It keeps its data directory, and can return.
    Ended,
}

/// What a node knows about the dataset blocks that it stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredBlocks {
    /// The node has not read the directory of blocks since it started, so it may store any number of blocks.
    Unread,
    /// The node's last attempt to read the directory of blocks failed.
    Unreadable,
    /// The node stores `count` blocks. `stranded` counts those that it cannot hand over to another member.
    Counted {
        /// The number of dataset blocks on this node.
        count: usize,
        /// Counts of the dataset blocks that this node cannot hand over to another member.
        stranded: StrandedBlocks,
    },
}

impl StoredBlocks {
    /// The state of a node that is known to store no dataset blocks.
    pub const NONE: Self =
        Self::Counted { count: 0, stranded: StrandedBlocks { all: 0, unreadable: 0, unlisted: 0 } };
}

/// Counts of a node's dataset blocks that no other member has or can get.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StrandedBlocks {
    /// The number of this node's blocks that no other member has or can get, including the unreadable ones.
    pub all: usize,
    /// Of this node's dataset blocks that no other member has or can get, the number that this node can't read. The
    /// rest are readable, but the other members refuse them.
    pub unreadable: usize,
    /// The number of datasets whose directories on this node's disk can't be listed. Each counts as one block that the
    /// node can't read, and so can't hand over.
    pub unlisted: usize,
}

/// When a leaving node may delete its copy of a dataset block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// The leaving node may delete a dataset block once all members that should store the block have it.
    Complete,
    /// The leaving node may delete a dataset block once at least one other member has it, and so does every member that
    /// should store it and is able to. This rule applies if the node can't stay a member.
    Partial,
}

/// The data of a leaving node that no other node can take over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StuckData {
    /// The number of partitions that cannot be handed over, and that hold data or have no quorum.
    pub(crate) partitions: usize,
    /// Of the partitions that this leaving node cannot hand over, the number that have no quorum. They may need this
    /// node's replica to regain one.
    pub(crate) without_quorum: usize,
    /// The total number of keys in the partitions that this leaving node cannot hand over.
    pub(crate) keys: usize,
    /// The number of dataset blocks that cannot be handed over.
    pub(crate) blocks: usize,
    /// Whether the node can't read its directory of dataset blocks, or can't read some blocks that no other member has.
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

/// The state of this node while it hands over its data in order to leave.
#[derive(Debug, Clone, Copy)]
pub struct Leaving {
    pub(crate) last_copies: LastCopies,
    /// The number of replicas and dataset blocks that this leaving node still held when it last reported its progress,
    /// in a `Draining` event.
    pub(crate) reported: usize,
    /// The time since which no other member has been able to take any of this node's remaining data.
    pub(crate) stuck_since: Option<Timestamp>,
    /// Whether any pool of shards still uses this node. Pools are moved away last, when the leave can no longer fail.
    pub has_pools: bool,
    /// Whether all data is handed over, so that the leave waits only for pools of shards to move away.
    pub awaits_pools: bool,
}

impl JoinedMember {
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

    /// The state of this node's leave. `None`: the node is not leaving.
    pub fn leaving_mut(&mut self) -> Option<&mut Leaving> {
        self.leaving.as_mut()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving.is_some()
    }

    /// How the node hands its blocks over; `None`: it is not leaving.
    pub fn handover(&self) -> Option<Handover> {
        let may_stay =
            self.leaving?.last_copies == LastCopies::Keep && !self.members.policy().has_removed(self.me);
        Some(if may_stay { Handover::Complete } else { Handover::Partial })
    }

    /// Records how many dataset blocks this node stores. A leaving node waits until they are handed over.
    pub fn note_blocks(&mut self, blocks: StoredBlocks) {
        self.blocks = blocks;
    }

    /// The number of dataset blocks on this node, and the counts of those that can't be handed over.
    fn counted_blocks(&self) -> (usize, StrandedBlocks) {
        match self.blocks {
            StoredBlocks::Counted { count, stranded } => (count + stranded.unlisted, stranded),
            StoredBlocks::Unread | StoredBlocks::Unreadable => (0, StrandedBlocks::default()),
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
        let (count, stranded) = self.counted_blocks();
        // If all partitions are here and empty, no dataset exists, and the blocks are useless.
        let may_have_datasets =
            has_successor || stuck.partitions > 0 || held < self.leaders.partition_ids().count();
        if may_have_datasets {
            stuck.blocks =
                if has_successor { stranded.all } else { count }.saturating_sub(stranded.unreadable);
        }
        stuck.has_unreadable_blocks =
            self.blocks == StoredBlocks::Unreadable || may_have_datasets && stranded.unreadable > 0;
        stuck
    }

    /// Reports the progress of the leave. Ends the leave when there is nothing left to hand over, or when no node takes
    /// the remaining data.
    pub(crate) fn try_to_go(&mut self, leaving: Leaving, now: Timestamp) -> LeaveProgress {
        if self.blocks == StoredBlocks::Unread {
            return LeaveProgress::Member;
        }
        let others = self.placement.ring().members().iter().any(|node| *node != self.me)
            || self.awaited_since_restart(now).next().is_some();
        // A removed node can't become a member again, so it waits for as long as it takes.
        let is_removed =
            self.members.policy().has_removed(self.me) && leaving.last_copies == LastCopies::Keep;
        let (blocks, stranded) = self.counted_blocks();
        let given_up = match leaving.last_copies {
            LastCopies::Keep if !is_removed => 0,
            // A removed node with a disk keeps its stranded blocks there, and has them when it joins again.
            LastCopies::Keep if self.durable => stranded.all,
            LastCopies::Keep | LastCopies::End => stranded.unreadable,
            LastCopies::Discard => stranded.all,
        };
        let held = self.replicas_held() + blocks.saturating_sub(given_up);
        let is_refused = !is_removed && leaving.last_copies == LastCopies::Keep && stranded.unreadable > 0;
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
        if is_removed || held > 0 && others && !is_refused && !self.is_stuck_for_long(leaving, now) {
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
        let (blocks, stranded) = self.counted_blocks();
        let blocks_move = stranded.all == 0 || stranded.all < blocks;
        let mut held = self.groups().peekable();
        let moves = self.members.has_successor(&self.peers)
            && (held.peek().is_none() && blocks_move
                || held.any(|group| group.has_quorum && !is_stranded(&group)));
        drop(held);
        let stuck_since = if moves { None } else { leaving.stuck_since.or(Some(now)) };
        self.leaving = self.leaving.map(|leaving| Leaving { stuck_since, ..leaving });
        stuck_since.is_some_and(|since| now.since(since) >= self.replace_after)
    }
}

fn plural(count: usize, one: &str) -> String {
    format!("{count} {one}{}", if count == 1 { "" } else { "s" })
}
