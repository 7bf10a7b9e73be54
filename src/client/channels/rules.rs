//! What subscribers and the members' mailboxes agree on: the limits, and which topics a message has.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::glob::{self, MAX_PATTERN_BYTES};
use roundtable_state_machine::{LimitError, MAX_KEY_BYTES};
use roundtable_wire::{ChannelMessage, Refusal, Response, Topic, TopicKind};

/// Maximum number of mailboxes, per node.
pub const MAX_MAILBOXES: usize = 16 * 1024;
/// A mailbox is removed when its client has not asked for this long after its last request was due to end. That covers an
/// outage of 10 s, and the time to connect again.
pub const MAILBOX_TTL: Duration = Duration::from_secs(20);
/// The answer of a member that ends, to a client that has confirmed all its messages.
pub const FAREWELL: Response = Response::Refused(Refusal::NotServing);
/// Memory for the topics of all mailboxes, per node.
pub const MAX_TOPIC_BYTES: usize = 64 * 1024 * 1024;
/// Longest time between two looks at the members: messages of a new one wait until it is asked.
pub const LOOK_INTERVAL: Duration = Duration::from_secs(1);

pub fn length(message: &ChannelMessage) -> usize {
    message.channel.len() + message.message.len()
}

pub fn check(topic: &Topic) -> Result<(), LimitError> {
    let limit = if topic.kind == TopicKind::Pattern { MAX_PATTERN_BYTES } else { MAX_KEY_BYTES };
    let size = topic.name.len();
    if size > limit { Err(LimitError::TooLarge { what: "name", size, limit }) } else { Ok(()) }
}

pub fn channel_of(message: &ChannelMessage) -> Topic {
    let kind = if message.sharded { TopicKind::Shard } else { TopicKind::Channel };
    Topic { kind, name: message.channel.clone() }
}

/// The entries of a channel, and of the patterns that may fit it. A name that is too long for a topic could take seconds
/// to match, so it passes all patterns here: a node leaves that work to its clients.
pub fn candidates<'a, V>(
    topics: &'a BTreeMap<Topic, V>,
    channel: &'a Topic,
) -> impl Iterator<Item = (&'a Topic, &'a V)> {
    let first = Topic { kind: TopicKind::Pattern, name: Bytes::new() };
    let patterns = topics.range(first..).take_while(|_| channel.kind == TopicKind::Channel);
    let may_fit = |pattern: &Topic| check(channel).is_err() || glob::matches(&pattern.name, &channel.name);
    topics.get_key_value(channel).into_iter().chain(patterns.filter(move |(pattern, _)| may_fit(pattern)))
}
