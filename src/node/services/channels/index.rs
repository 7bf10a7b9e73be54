//! Who listens to which topic at a member.

use std::collections::BTreeMap;

use roundtable_client::channels::rules::MAX_TOPIC_BYTES;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::Topic;

/// Memory of a mailbox's topic beside its name.
const OVERHEAD_BYTES: usize = 256;

/// For each topic, its mailboxes with their numbers of subscribers.
#[derive(Debug, Default)]
pub(super) struct TopicIndex {
    // Invariant: no map is empty, and no count is 0.
    topics: BTreeMap<Topic, VecMap<u128, u32>>,
    // Invariant: the sum of cost() over each topic of each mailbox, at most MAX_TOPIC_BYTES.
    bytes: usize,
}

fn cost(topic: &Topic) -> usize {
    topic.name.len() + OVERHEAD_BYTES
}

impl TopicIndex {
    pub(super) fn topics(&self) -> &BTreeMap<Topic, VecMap<u128, u32>> {
        &self.topics
    }

    pub(super) fn has_room_for<'a>(&self, new: impl Iterator<Item = &'a Topic>) -> bool {
        self.bytes + new.map(cost).sum::<usize>() <= MAX_TOPIC_BYTES
    }

    pub(super) fn insert(&mut self, mailbox: u128, topic: Topic, count: u32) {
        let bytes = cost(&topic);
        if self.topics.entry(topic).or_default().insert(mailbox, count).is_none() {
            self.bytes += bytes;
        }
    }

    pub(super) fn remove(&mut self, mailbox: u128, topic: &Topic) {
        let Some(mailboxes) = self.topics.get_mut(topic) else { return };
        if mailboxes.remove(&mailbox).is_some() {
            self.bytes -= cost(topic);
        }
        if mailboxes.is_empty() {
            self.topics.remove(topic);
        }
    }
}
