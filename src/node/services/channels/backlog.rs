//! The messages that wait in one mailbox. When it is full, the busiest channels lose their oldest messages.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use roundtable_client::channels::rules::{channel_of, length};
use roundtable_wire::{ChannelMessage, MAX_RECEIVED, MAX_TOPICS, Topic};

/// A message weighs at least this much in a mailbox, which limits their number too.
const MIN_WEIGHT: usize = 1024;
/// Memory of a message beside its text.
const OVERHEAD_BYTES: usize = size_of::<SharedMessage>() + 64;
/// One answer ends with the message that brings it to this many bytes.
const MAX_ANSWER_BYTES: usize = 1024 * 1024;

/// A message that all its mailboxes share. It counts in the node's memory for messages until the last has dropped it.
#[derive(Debug)]
pub(super) struct SharedMessage {
    message: ChannelMessage,
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl SharedMessage {
    pub(super) fn new(message: ChannelMessage, mailboxes: usize, total: &Arc<AtomicUsize>) -> Arc<Self> {
        let bytes = length(&message) + OVERHEAD_BYTES + mailboxes * size_of::<Stamped>();
        total.fetch_add(bytes, Ordering::Relaxed);
        Arc::new(Self { message, bytes, total: Arc::clone(total) })
    }

    fn weight(&self) -> usize {
        length(&self.message).max(MIN_WEIGHT)
    }
}

impl Drop for SharedMessage {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// A message with the revision of the mailbox's topics at which it came.
type Stamped = (u64, Arc<SharedMessage>);

#[derive(Debug, Default)]
pub(super) struct Backlog {
    messages: VecDeque<Stamped>,
    // Invariant: the sum of weight() over messages.
    weight: usize,
    /// How many messages of each topic were dropped.
    pub(super) lost: BTreeMap<Topic, u64>,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.lost.is_empty()
    }

    pub(super) fn weight(&self) -> usize {
        self.weight
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = (u64, ChannelMessage)> {
        self.messages.iter().map(|(revision, shared)| (*revision, shared.message.clone()))
    }

    pub(super) fn shared(&self) -> impl Iterator<Item = Arc<SharedMessage>> {
        self.messages.iter().map(|(_, shared)| Arc::clone(shared))
    }

    pub(super) fn push(&mut self, revision: u64, message: Arc<SharedMessage>) {
        self.weight += message.weight();
        self.messages.push_back((revision, message));
    }

    /// Removes as much as fits one answer.
    pub(super) fn take_answer(&mut self) -> Self {
        let lost = std::iter::from_fn(|| self.lost.pop_first()).take(MAX_TOPICS).collect();
        let mut answer = Self { lost, ..Self::default() };
        let mut bytes = 0;
        while answer.messages.len() < MAX_RECEIVED
            && bytes < MAX_ANSWER_BYTES
            && let Some((revision, shared)) = self.messages.pop_front()
        {
            bytes += length(&shared.message);
            answer.push(revision, shared);
        }
        self.weight -= answer.weight;
        self.messages.shrink_to(2 * self.messages.len());
        answer
    }

    /// Takes back an answer that has not arrived.
    pub(super) fn put_back(&mut self, answer: Self) {
        self.weight += answer.weight;
        answer.messages.into_iter().rev().for_each(|message| self.messages.push_front(message));
        for (topic, count) in answer.lost {
            *self.lost.entry(topic).or_default() += count;
        }
    }

    /// Drops messages until at most this weight is left: each time the oldest of the channel that weighs most. Returns how
    /// many each channel has lost.
    pub(super) fn shed(&mut self, weight: usize) -> BTreeMap<Topic, u64> {
        let mut dropped = BTreeMap::new();
        if self.weight <= weight {
            return dropped;
        }
        // For each channel, its weight and the positions of its messages, the oldest last.
        let mut channels = BTreeMap::<Topic, (usize, Vec<usize>)>::new();
        for (at, (_, shared)) in self.messages.iter().enumerate().rev() {
            let (weight, positions) = channels.entry(channel_of(&shared.message)).or_default();
            *weight += shared.weight();
            positions.push(at);
        }
        let mut heaviest: BinaryHeap<_> = channels.into_values().collect();
        let mut stays = vec![true; self.messages.len()];
        while self.weight > weight
            && let Some((of_channel, mut positions)) = heaviest.pop()
            && let Some(at) = positions.pop()
        {
            let (_, shared) = &self.messages[at];
            stays[at] = false;
            self.weight -= shared.weight();
            *dropped.entry(channel_of(&shared.message)).or_default() += 1;
            heaviest.push((of_channel - shared.weight(), positions));
        }
        let mut stays = stays.into_iter();
        self.messages.retain(|_| stays.next() == Some(true));
        self.messages.shrink_to(2 * self.messages.len());
        dropped
    }
}
