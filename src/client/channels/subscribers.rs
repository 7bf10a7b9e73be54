//! All subscriptions of one client. One task fetches their messages, and queues each for those that want it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::rules::{candidates, channel_of, check, length};
use super::{Delivery, Topics, glob};
use crate::handle::{Client, Error, KeyErrorKind};
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_wire::{ChannelMessage, Topic};

/// Messages that wait for one subscriber.
const MAX_UNREAD: usize = 16 * 1024;
/// Bytes of the messages that wait for one subscriber.
const MAX_UNREAD_BYTES: usize = 32 * 1024 * 1024;
/// Time between two checks whether the ticket is revoked, or nothing is subscribed any more.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Subscribers {
    topics: Topics,
    table: Mutex<SubscriberTable>,
}

#[derive(Debug, Default)]
struct SubscriberTable {
    /// By the revision of the topics that has added each.
    queues: BTreeMap<u64, Unread>,
    // Invariant: no set is empty, and `topics` has the size of each.
    by_topic: BTreeMap<Topic, BTreeSet<u64>>,
    /// The task has ended, and takes no more subscribers.
    is_closed: bool,
}

/// What one subscriber has not read yet.
#[derive(Debug, Default)]
struct Unread {
    messages: VecDeque<ChannelMessage>,
    // Invariant: the sum of length() over messages.
    bytes: usize,
    missed: u64,
    /// `None`: the subscription has not begun, so it can miss nothing yet.
    wants_all_gaps: Option<bool>,
    has_gap: bool,
    /// Why no more will come, until the subscriber has read that.
    end: Option<Error>,
    reader: Option<Waker>,
}

/// One subscriber. Dropping it unsubscribes.
#[derive(Debug)]
pub(super) struct Subscriber {
    all: Arc<Subscribers>,
    revision: u64,
    topics: BTreeSet<Topic>,
}

impl Subscriber {
    /// Joins the client's subscribers. The first one starts their task.
    pub(super) fn join(client: &Client, topics: BTreeSet<Topic>) -> Self {
        let mut slot = lock(client.subscribers());
        if let Some(all) = slot.clone().and_then(|it| it.downcast::<Subscribers>().ok())
            && let Some(revision) = all.add(&topics)
        {
            return Self { all, revision, topics };
        }
        let all = Arc::new(Subscribers::default());
        let revision = all.add(&topics).unwrap_or_default();
        *slot = Some(Arc::clone(&all) as _);
        client.internal().spawn(Receiver(Arc::clone(&all)).run(client.with_defaults()));
        Self { all, revision, topics }
    }

    /// Waits until all living members know this subscriber.
    pub(super) async fn confirmed(&self, deadline: Duration) -> Result<(), Error> {
        let topics = &self.all.topics;
        timeout(deadline, topics.confirmed(self.revision, |_| false)).await.unwrap_or_else(|_| {
            let is_full = topics.state().members.values().any(|it| it.failure == Some(Error::Overloaded));
            Err(if is_full { Error::Overloaded } else { Error::TimedOut })
        })
    }

    pub(super) fn begin(&self, wants_all_gaps: bool) {
        lock(&self.all.table)
            .queues
            .entry(self.revision)
            .and_modify(|unread| unread.wants_all_gaps = Some(wants_all_gaps));
    }

    pub(super) fn poll_next(
        &self,
        context: &Context<'_>,
    ) -> Poll<Option<Result<ChannelMessage, KeyErrorKind>>> {
        let SubscriberTable { queues, is_closed, .. } = &mut *lock(&self.all.table);
        let Some(unread) = queues.get_mut(&self.revision) else { return Poll::Ready(None) };
        if unread.missed > 0 || std::mem::take(&mut unread.has_gap) {
            return Poll::Ready(Some(Err(KeyErrorKind::Missed(std::mem::take(&mut unread.missed)))));
        }
        if let Some(message) = unread.messages.pop_front() {
            unread.bytes -= length(&message);
            return Poll::Ready(Some(Ok(message)));
        }
        if *is_closed {
            return Poll::Ready(unread.end.take().map(|why| Err(why.into())));
        }
        unread.reader = Some(context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let mut table = lock(&self.all.table);
        table.queues.remove(&self.revision);
        for topic in &self.topics {
            let Some(listening) = table.by_topic.get_mut(topic) else { continue };
            listening.remove(&self.revision);
            self.all.topics.set(topic.kind, &topic.name, listening.len());
            if listening.is_empty() {
                table.by_topic.remove(topic);
            }
        }
    }
}

impl Subscribers {
    /// Returns the revision that has all these topics. `None`: the task has ended.
    fn add(&self, topics: &BTreeSet<Topic>) -> Option<u64> {
        let mut table = lock(&self.table);
        if table.is_closed {
            return None;
        }
        let count = |topic| table.by_topic.get(topic).map_or(0, BTreeSet::len) + 1;
        let revision =
            topics.iter().map(|topic| self.topics.set(topic.kind, &topic.name, count(topic))).max()?;
        for topic in topics {
            table.by_topic.entry(topic.clone()).or_default().insert(revision);
        }
        table.queues.insert(revision, Unread::default());
        Some(revision)
    }

    fn deliver(&self, delivery: Delivery) {
        let SubscriberTable { queues, by_topic, .. } = &mut *lock(&self.table);
        match delivery {
            Delivery::Message { revision, message } => {
                let channel = channel_of(&message);
                let fits =
                    |topic: &Topic| check(&channel).is_ok() || glob::matches(&topic.name, &channel.name);
                let fitting = candidates(by_topic, &channel).filter(|(topic, _)| fits(topic));
                let subscribers: BTreeSet<_> = fitting.flat_map(|(_, all)| all.range(..=revision)).collect();
                for subscriber in subscribers {
                    queues.entry(*subscriber).and_modify(|unread| unread.push(message.clone()));
                }
            }
            Delivery::Lost { topic: Some(topic), count } => {
                for subscriber in by_topic.get(&topic).into_iter().flatten() {
                    queues.entry(*subscriber).and_modify(|unread| unread.miss(count));
                }
            }
            Delivery::Lost { topic: None, count } => {
                for unread in queues.values_mut() {
                    unread.miss(count);
                }
            }
            Delivery::Gap | Delivery::Expired(_) => {
                for (revision, unread) in queues {
                    let is_concerned =
                        matches!(&delivery, Delivery::Expired(those) if those.contains(revision));
                    if unread.wants_all_gaps.is_some_and(|wants_all| wants_all || is_concerned) {
                        unread.has_gap = true;
                        unread.wake();
                    }
                }
            }
        }
    }

    /// Ends all subscriptions, unless that has happened.
    fn close(&self, why: &Error) {
        let mut table = lock(&self.table);
        if !std::mem::replace(&mut table.is_closed, true) {
            for unread in table.queues.values_mut() {
                unread.end = Some(why.clone());
                unread.wake();
            }
        }
    }

    /// Closes if there has been no subscriber since the last call: the members have had time to free the mailboxes.
    fn close_if_unused(&self, last_revision: &mut u64) -> bool {
        let mut table = lock(&self.table);
        let revision = self.topics.state().revision;
        table.is_closed |= std::mem::replace(last_revision, revision) == revision && table.queues.is_empty();
        table.is_closed
    }
}

/// The task of the subscribers. If it ends with its runtime, they learn that.
struct Receiver(Arc<Subscribers>);

impl Receiver {
    async fn run(self, client: Client) {
        let all = &self.0;
        let mut revision = 0;
        let deliver = |delivery| all.deliver(delivery);
        let checks = async {
            while !all.close_if_unused(&mut revision) {
                sleep(CHECK_INTERVAL).await;
                if client.internal().rpc().is_revoked() {
                    all.close(&Error::Revoked);
                }
            }
        };
        tokio::select! {
            () = all.topics.receive(&client, &deliver) => {}
            () = checks => {}
            () = client.shared.ending.ended.cancelled() => all.close(&Error::Closed),
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.0.close(&Error::Unreachable);
    }
}

impl Unread {
    fn push(&mut self, message: ChannelMessage) {
        if self.messages.len() >= MAX_UNREAD || self.bytes + length(&message) > MAX_UNREAD_BYTES {
            return self.miss(1);
        }
        self.bytes += length(&message);
        self.messages.push_back(message);
        self.wake();
    }

    fn miss(&mut self, count: u64) {
        self.missed = self.missed.saturating_add(count);
        self.wake();
    }

    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}
