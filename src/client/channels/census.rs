//! What a member knows of those who listen: for each server, how many of its clients listen to which topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::glob::{self, MAX_PATTERN_BYTES};
use roundtable_core::state_machine::MAX_KEY_BYTES;
use roundtable_core::wire::{MAX_TOPICS, Topic, TopicKind};

/// Maximum number of servers, per node.
const MAX_SERVERS: usize = 256;
/// Memory for the topics of all of them.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// Memory of a topic beside its name.
const OVERHEAD_BYTES: usize = 128;
/// A server that has told nothing for this long is gone.
const SERVER_TTL: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Census(BTreeMap<u128, CountedServer>);

#[derive(Debug)]
struct CountedServer {
    /// The number of the server's last request.
    number: u64,
    until: Instant,
    // Invariant: no count is 0.
    topics: BTreeMap<Topic, u32>,
    // Invariant: the sum of cost() over topics.
    bytes: usize,
}

fn cost(topic: &Topic) -> usize {
    topic.name.len() + OVERHEAD_BYTES
}

fn is_valid(topic: &Topic) -> bool {
    topic.name.len() <= if topic.kind == TopicKind::Pattern { MAX_PATTERN_BYTES } else { MAX_KEY_BYTES }
}

impl Census {
    /// Notes what a server tells. `false`: nothing was noted.
    pub(super) fn note(
        &mut self,
        id: u128,
        number: u64,
        is_first: bool,
        topics: Vec<(Topic, u32)>,
        now: Instant,
    ) -> bool {
        self.0.retain(|_, server| server.until > now);
        let bytes = self.0.values().map(|server| server.bytes).chain(topics.iter().map(|(it, _)| cost(it)));
        let is_in_order =
            self.0.get(&id).map_or(is_first && self.0.len() < MAX_SERVERS, |it| it.number < number);
        if !is_in_order
            || bytes.sum::<usize>() > MAX_BYTES
            || !topics.iter().all(|(topic, _)| is_valid(topic))
        {
            return false;
        }
        if is_first {
            self.0.remove(&id);
        }
        let server = self.0.entry(id).or_insert(CountedServer {
            number,
            until: now,
            topics: BTreeMap::new(),
            bytes: 0,
        });
        (server.number, server.until) = (number, now + SERVER_TTL);
        for (topic, count) in topics {
            if server.topics.remove(&topic).is_some() {
                server.bytes -= cost(&topic);
            }
            if count > 0 {
                server.bytes += cost(&topic);
                server.topics.insert(topic, count);
            }
        }
        true
    }

    fn others(&self, asker: u128, now: Instant) -> impl Iterator<Item = &BTreeMap<Topic, u32>> {
        self.0
            .iter()
            .filter(move |(id, server)| **id != asker && server.until > now)
            .map(|(_, it)| &it.topics)
    }

    /// The clients of other servers that listen to this very topic.
    pub(super) fn count(&self, asker: u128, topic: &Topic, now: Instant) -> u32 {
        self.others(asker, now).filter_map(|topics| topics.get(topic).copied()).fold(0, u32::saturating_add)
    }

    /// The clients of other servers that get a message; those with several patterns count for each.
    pub(super) fn receivers(&self, asker: u128, topic: &Topic, now: Instant) -> u32 {
        let first = Topic { kind: TopicKind::Pattern, name: Bytes::new() };
        let has_patterns = topic.kind == TopicKind::Channel && is_valid(topic);
        let patterns =
            self.others(asker, now).filter(|_| has_patterns).flat_map(|topics| topics.range(&first..));
        let fitting = patterns.filter(|(pattern, _)| glob::matches(&pattern.name, &topic.name));
        fitting.map(|(_, count)| *count).fold(self.count(asker, topic, now), u32::saturating_add)
    }

    /// The first names of one kind that clients of other servers listen to.
    pub(super) fn names(&self, asker: u128, from: &Topic, now: Instant) -> Vec<Bytes> {
        let topics = self.others(asker, now).flat_map(|topics| topics.range(from..).take(MAX_TOPICS));
        let names: BTreeSet<_> =
            topics.filter(|(it, _)| it.kind == from.kind).map(|(it, _)| &it.name).collect();
        names.into_iter().take(MAX_TOPICS).cloned().collect()
    }
}
