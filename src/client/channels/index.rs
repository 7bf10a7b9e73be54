//! Who listens to which topic at a member, and which topics a message has.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::glob::{self, MAX_PATTERN_BYTES};
use roundtable_core::state_machine::{LimitError, MAX_KEY_BYTES};
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{ChannelMessage, Topic, TopicKind};

/// Memory for the topics of all mailboxes, per node.
pub(super) const MAX_TOPIC_BYTES: usize = 64 * 1024 * 1024;
/// Memory of a mailbox's topic beside its name.
const OVERHEAD_BYTES: usize = 256;

pub(super) fn check(topic: &Topic) -> Result<(), LimitError> {
    let limit = if topic.kind == TopicKind::Pattern { MAX_PATTERN_BYTES } else { MAX_KEY_BYTES };
    let size = topic.name.len();
    if size > limit { Err(LimitError::TooLarge { what: "name", size, limit }) } else { Ok(()) }
}

pub(super) fn channel_of(message: &ChannelMessage) -> Topic {
    let kind = if message.sharded { TopicKind::Shard } else { TopicKind::Channel };
    Topic { kind, name: message.channel.clone() }
}

/// The entries of a channel, and of the patterns that may fit it. A name that is too long for a topic could take seconds
/// to match, so it passes all patterns here: a node leaves that work to its clients.
pub(super) fn candidates<'a, V>(
    topics: &'a BTreeMap<Topic, V>,
    channel: &'a Topic,
) -> impl Iterator<Item = (&'a Topic, &'a V)> {
    let first = Topic { kind: TopicKind::Pattern, name: Bytes::new() };
    let patterns = topics.range(first..).take_while(|_| channel.kind == TopicKind::Channel);
    let may_fit = |pattern: &Topic| check(channel).is_err() || glob::matches(&pattern.name, &channel.name);
    topics.get_key_value(channel).into_iter().chain(patterns.filter(move |(pattern, _)| may_fit(pattern)))
}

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
