//! Chooses the next record for a command, and the member that runs it. Pure: the caller reports what happens, and when.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::jobs::coordinator::REST;
use crate::jobs::worker::MAX_SLOTS;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{Callers, Capacity};

/// Time between two questions to a member that offers no such command: it may restart with one.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
/// While so many records wait for another attempt, no new one begins.
const MAX_WAITING_AGAIN: usize = 256;

/// A record, and what has happened to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Task {
    /// Its place in the input.
    pub(super) number: usize,
    pub(super) record: Bytes,
    /// One member for each attempt without a result.
    pub(super) lost_on: Vec<NodeId>,
}

#[derive(Debug, Default)]
struct Member {
    /// Its slots and callers. `None`: it gets no records, and is asked again.
    offer: Option<(u32, Callers)>,
    running: u32,
    ask_at: Timestamp,
}

/// The records that wait, and the members.
#[derive(Debug, Default)]
pub(super) struct Queue {
    members: VecMap<NodeId, Member>,
    new: VecDeque<Task>,
    again: VecDeque<Task>,
    added: usize,
}

impl Queue {
    /// Adds the next record of the input.
    pub(super) fn add(&mut self, record: Bytes) {
        self.new.push_back(Task { number: self.added, record, lost_on: Vec::new() });
        self.added += 1;
    }

    pub(super) fn needs_records(&self) -> bool {
        self.new.is_empty()
    }

    /// Whether to ask a member for its capacity now.
    pub(super) fn should_ask(&mut self, node: NodeId, now: Timestamp) -> bool {
        let member = self.members.entry(node).or_default();
        let is_due = member.offer.is_none() && now >= member.ask_at;
        if is_due {
            member.ask_at = now + ASK_INTERVAL;
        }
        is_due
    }

    pub(super) fn told(&mut self, node: NodeId, Capacity { slots, offered_to }: Capacity) {
        self.members.entry(node).or_default().offer =
            offered_to.map(|callers| (slots.clamp(1, MAX_SLOTS), callers));
    }

    /// Whether one of these members gets records.
    pub(super) fn has_offer(&self, linked: &[NodeId]) -> bool {
        linked.iter().any(|node| self.members.get(node).is_some_and(|member| member.offer.is_some()))
    }

    /// The next attempt, on the least busy of these members that has a free slot.
    pub(super) fn next(&mut self, linked: &[NodeId]) -> Option<(NodeId, Callers, Task)> {
        let offering = |node: &NodeId| {
            let member = self.members.get(node)?;
            Some((*node, member.running, member.offer?))
        };
        let mut offers: Vec<_> = linked.iter().filter_map(offering).collect();
        offers.sort_by_key(|(_, running, _)| *running);
        for &(node, _, (_, callers)) in offers.iter().filter(|(_, running, (slots, _))| running < slots) {
            // A broken member is always free, and must not use up the attempts of a record.
            let fits = |task: &Task| {
                !task.lost_on.contains(&node) || offers.iter().all(|(other, ..)| task.lost_on.contains(other))
            };
            let task = match self.again.iter().position(fits) {
                Some(at) => self.again.remove(at),
                None if self.again.len() < MAX_WAITING_AGAIN => self.new.pop_front(),
                None => None,
            };
            if let Some(task) = task {
                self.members.entry(node).or_default().running += 1;
                return Some((node, callers, task));
            }
        }
        None
    }

    /// Frees the slot of an attempt.
    pub(super) fn ended(&mut self, node: NodeId) {
        self.members.entry(node).or_default().running -= 1;
    }

    /// Gives a member no records for a moment. It may come back with another offer.
    pub(super) fn rest(&mut self, node: NodeId, now: Timestamp) {
        let member = self.members.entry(node).or_default();
        (member.offer, member.ask_at) = (None, now + REST);
    }

    /// Gives a member no more records.
    pub(super) fn exclude(&mut self, node: NodeId) {
        let member = self.members.entry(node).or_default();
        (member.offer, member.ask_at) = (None, Timestamp::NEVER);
    }

    pub(super) fn repeat(&mut self, task: Task) {
        self.again.push_back(task);
    }

    /// Takes a waiting record, which will not run.
    pub(super) fn give_up(&mut self) -> Option<Task> {
        self.again.pop_front().or_else(|| self.new.pop_front())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::node;

    /// Members 1 and 2 with these slots, and ten records.
    fn queue(slots: [u32; 2]) -> (Queue, [NodeId; 2]) {
        let (mut queue, nodes) = (Queue::default(), [node(1), node(2)]);
        for (node, slots) in nodes.into_iter().zip(slots) {
            queue.told(node, Capacity { slots, offered_to: Some(Callers::Admins) });
        }
        (0..10).for_each(|_| queue.add(Bytes::new()));
        (queue, nodes)
    }

    fn begun(queue: &mut Queue, linked: &[NodeId]) -> Vec<(NodeId, usize)> {
        std::iter::from_fn(|| queue.next(linked)).map(|(node, _, task)| (node, task.number)).collect()
    }

    #[test]
    fn every_slot_gets_a_record_and_a_quick_member_gets_more() {
        let (mut queue, nodes @ [quick, slow]) = queue([1, 3]);
        assert_eq!(begun(&mut queue, &nodes), [(quick, 0), (slow, 1), (slow, 2), (slow, 3)]);
        for number in 4..10 {
            queue.ended(quick);
            assert_eq!(begun(&mut queue, &nodes), [(quick, number)]);
        }
    }

    #[test]
    fn a_lost_record_waits_for_another_member_while_there_is_one() {
        let (mut queue, nodes @ [broken, sound]) = queue([1, 1]);
        let (_, _, task) = queue.next(&nodes).unwrap();
        assert_eq!(begun(&mut queue, &nodes), [(sound, 1)]);
        queue.ended(broken);
        queue.repeat(Task { lost_on: vec![broken], ..task });
        assert_eq!(begun(&mut queue, &nodes), [(broken, 2)]);
        queue.ended(broken);
        assert_eq!(begun(&mut queue, &[broken]), [(broken, 0)]);
    }
}
