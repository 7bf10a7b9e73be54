//! The channels that clients of this server listen to.
//!
//! One task receives the messages of their channels, while any client listens. Each client has a queue
//! of messages; one that does not read them is cut off, as in Redis. So is a client that has missed messages on their way
//! to this server: a Redis client takes an open connection as the promise that it gets all messages.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::notifications::{self, Selection};
use crate::redis::budget::{Budget, FREE_BYTES, Share, no_memory};
use crate::redis::reply::Reply;
use roundtable_client::channels::{self, Topics, glob};
use roundtable_client::{Client, Error};
use roundtable_core::sync::lock;
use roundtable_state_machine::{Key, KeyEvent};
use roundtable_wire::{ChannelMessage, Topic, TopicKind};

/// The channel on which sentinels name a new master.
pub(in crate::redis) const SWITCH_MASTER: &[u8] = b"+switch-master";
/// Maximum number of channels and patterns of one client.
const MAX_SUBSCRIPTIONS: usize = 10_000;
/// Messages that wait for one client.
const MAX_WAITING: usize = 16 * 1024;
/// Bytes of the messages that wait for one client, as in Redis.
const MAX_WAITING_BYTES: usize = 32 * 1024 * 1024;
/// How long messages are still received after the last client has stopped listening.
const LINGER: Duration = Duration::from_secs(30);
/// How long a new subscription may wait until all members know of it.
const READY_TIMEOUT: Duration = Duration::from_secs(1);

/// A message for a client, and the pattern by which it gets it.
#[derive(Debug)]
struct Delivery {
    pattern: Option<Vec<u8>>,
    message: ChannelMessage,
    /// All deliveries of a message share its memory.
    _memory: Arc<Share>,
}

impl Delivery {
    fn bytes(&self) -> usize {
        self.pattern.as_ref().map_or(0, Vec::len) + self.message.channel.len() + self.message.message.len()
    }
}

/// All clients of a server that listen to something.
#[derive(Debug, Default)]
pub(in crate::redis) struct Channels {
    listeners: Mutex<Listeners>,
    pub(in crate::redis) topics: Topics,
    budget: Budget,
    /// Whether any client listens.
    wants_messages: watch::Sender<bool>,
    /// Whether any client listens to what happens to keys.
    pub(in crate::redis) wants_events: watch::Sender<bool>,
    /// Whether key events arrive here from all partitions.
    has_events: watch::Sender<bool>,
}

/// The clients of one name, each with the revision of the topics at which it has subscribed.
type Subscribed = BTreeMap<u64, u64>;

#[derive(Debug, Default)]
struct Listeners {
    /// Which events clients want; `None`: those who name such a channel get all.
    selected: Option<Selection>,
    // Invariant: a name of a kind has a client exactly if the client's names of that kind contain it.
    by_name: [BTreeMap<Vec<u8>, Subscribed>; 3],
    clients: BTreeMap<u64, ChannelListener>,
}

#[derive(Debug)]
struct ChannelListener {
    /// The address at which it has reached this server.
    local: SocketAddr,
    /// What it listens to, by kind.
    names: [BTreeSet<Vec<u8>>; 3],
    /// The budget's share for the names.
    memory: Share,
    queue: mpsc::Sender<Delivery>,
    waiting_bytes: Arc<AtomicUsize>,
}

impl ChannelListener {
    /// Queues a message. `false`: the client reads too slowly. If the server `has_memory`, more can wait for it.
    fn send(&self, delivery: Delivery, has_memory: bool) -> bool {
        let bytes = delivery.bytes();
        let before = self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
        let fits = if has_memory { before + bytes <= MAX_WAITING_BYTES } else { before <= FREE_BYTES };
        fits && self.queue.try_send(delivery).is_ok()
    }
}

impl Channels {
    pub(super) fn new(budget: Budget) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Waits briefly until messages from all members arrive here, and for at most `events` until those about keys do.
    /// Fails if a member has reached a limit.
    pub(in crate::redis) async fn ready(&self, events: Option<Duration>) -> Result<(), Error> {
        if let Ok(Err(limit @ Error::Refused(_))) = timeout(READY_TIMEOUT, self.topics.told()).await {
            return Err(limit);
        }
        if let Some(limit) = events.filter(|_| *self.wants_events.borrow()) {
            drop(timeout(limit, self.has_events.subscribe().wait_for(|ready| *ready)).await);
        }
        Ok(())
    }

    /// The events that `CONFIG SET` has selected.
    pub(in crate::redis) fn selected(&self) -> Option<Selection> {
        lock(&self.listeners).selected.clone()
    }

    /// Selects the events that clients of this server are told.
    pub(in crate::redis) fn select(&self, selection: Selection) {
        let mut listeners = lock(&self.listeners);
        listeners.selected = Some(selection);
        self.changed(&listeners);
    }

    /// Whether a client that listens to this can be told what happens to keys.
    pub(in crate::redis) fn may_have_events(&self, kind: TopicKind, name: &[u8]) -> bool {
        match kind {
            TopicKind::Channel => notifications::is_named(name),
            TopicKind::Pattern => notifications::is_named(name) || self.selected().is_some(),
            TopicKind::Shard => false,
        }
    }

    /// Updates whether messages and key events are wanted. Call it after the subscriptions have changed.
    fn changed(&self, listeners: &Listeners) {
        self.wants_messages.send_replace(!listeners.clients.is_empty());
        self.wants_events.send_replace(listeners.want_events());
    }

    /// Tells clients what happened to a key.
    fn tell(&self, key: &Key, event: KeyEvent) {
        let selected = self.selected();
        for message in notifications::messages(key, event, selected.as_ref()) {
            // Unless the events are configured, only subscriptions that name their channels get them.
            self.deliver(&message, u64::MAX, |name, _| selected.is_some() || notifications::is_named(name));
        }
    }

    /// Ends the connections of the clients that may have missed an event. Redis has no other way to tell them.
    fn cut_off_event_listeners(&self) {
        let mut listeners = lock(&self.listeners);
        let affected: Vec<u64> = listeners.of_events().collect();
        for id in affected {
            tracing::info!(client = id, "cut off a Redis client that may have missed keyspace events");
            self.remove(&mut listeners, id);
        }
    }

    /// Ends the connections of the clients that subscribed to a topic at one of these revisions; `None`: to any topic.
    fn cut_off_subscribers(&self, topic: Option<&Topic>, revisions: &RangeInclusive<u64>) {
        let mut listeners = lock(&self.listeners);
        let names: Vec<_> = match topic {
            Some(Topic { kind, name }) => {
                listeners.by_name[*kind as usize].get_key_value(&name[..]).into_iter().collect()
            }
            None => listeners.by_name.iter().flatten().collect(),
        };
        // The messages of sentinels come from this server itself.
        let subscribed = names.into_iter().filter(|(name, _)| *name != SWITCH_MASTER).flat_map(|(_, it)| it);
        let affected: BTreeSet<u64> =
            subscribed.filter(|(_, since)| revisions.contains(since)).map(|(id, _)| *id).collect();
        for id in affected {
            tracing::warn!(client = id, "cut off a Redis client that may have missed messages");
            self.remove(&mut listeners, id);
        }
    }

    /// Tells clients of this server something that depends on the address at which they have reached it.
    pub(in crate::redis) fn tell_by_address(
        &self,
        channel: &'static [u8],
        text: impl Fn(SocketAddr) -> String,
    ) {
        let addresses: BTreeSet<_> =
            lock(&self.listeners).clients.values().map(|client| client.local).collect();
        for local in addresses {
            let message =
                ChannelMessage { channel: channel.into(), message: text(local).into(), sharded: false };
            self.deliver(&message, u64::MAX, |_, client| client.local == local);
        }
    }

    /// How many clients of this server listen to this very channel or pattern.
    pub(in crate::redis) fn listeners(&self, kind: TopicKind, name: &[u8]) -> usize {
        lock(&self.listeners).by_name[kind as usize].get(name).map_or(0, BTreeMap::len)
    }

    /// The number of channels or patterns that clients of this server listen to.
    pub(in crate::redis) fn count(&self, kind: TopicKind) -> usize {
        lock(&self.listeners).by_name[kind as usize].len()
    }

    /// All channels or patterns that clients of this server listen to.
    pub(in crate::redis) fn names(&self, kind: TopicKind) -> Vec<Vec<u8>> {
        lock(&self.listeners).by_name[kind as usize].keys().cloned().collect()
    }

    /// How many clients of this server get a message; those with several patterns count for each.
    pub(in crate::redis) fn receivers(&self, message: &ChannelMessage) -> usize {
        lock(&self.listeners).fitting(message).map(|(_, clients)| clients.len()).sum()
    }

    /// Delivers a message to the channels and patterns that may have it, and were subscribed by this revision.
    fn deliver(
        &self,
        message: &ChannelMessage,
        revision: u64,
        may: impl Fn(&[u8], &ChannelListener) -> bool,
    ) {
        let mut listeners = lock(&self.listeners);
        let mut slow = Vec::new();
        // Add `FREE_BYTES`, so that the whole message is charged: thousands may wait for one client.
        let memory = Arc::new(self.budget.share());
        let bytes = FREE_BYTES + message.channel.len() + message.message.len();
        let has_memory = memory.try_resize(bytes);
        memory.resize(bytes);
        for (pattern, clients) in listeners.fitting(message) {
            let clients = clients.iter().filter(|(_, since)| **since <= revision);
            let clients = clients.filter_map(|(id, _)| Some((id, listeners.clients.get(id)?)));
            for (id, client) in
                clients.filter(|(_, client)| may(pattern.map_or(&message.channel, |it| it), client))
            {
                let pattern = pattern.cloned();
                let message = message.clone();
                if !client.send(Delivery { pattern, message, _memory: Arc::clone(&memory) }, has_memory) {
                    slow.push(*id);
                }
            }
        }
        for id in slow {
            tracing::warn!(client = id, "cut off a Redis client that does not read its messages");
            self.remove(&mut listeners, id);
        }
    }

    fn remove(&self, listeners: &mut Listeners, id: u64) {
        let Some(client) = listeners.clients.remove(&id) else { return };
        for kind in [TopicKind::Channel, TopicKind::Shard, TopicKind::Pattern] {
            client.names[kind as usize].iter().for_each(|name| self.index(listeners, id, kind, name, false));
        }
        self.changed(listeners);
    }

    /// Notes whether a client listens to a name, also for other servers.
    fn index(&self, listeners: &mut Listeners, id: u64, kind: TopicKind, name: &[u8], listens: bool) {
        let clients = listeners.by_name[kind as usize].entry(name.to_vec()).or_default();
        let since = clients.remove(&id);
        let revision = self.topics.set(kind, name, clients.len() + usize::from(listens));
        clients.extend(listens.then_some((id, since.unwrap_or(revision))));
        if clients.is_empty() {
            listeners.by_name[kind as usize].remove(name);
        }
        self.changed(listeners);
    }

    /// Receives messages while any client listens.
    pub(super) async fn receive_messages(&self, client: &Client) {
        let deliver = |delivery| match delivery {
            // Sentinel clients would take their password to any address that a writer names.
            channels::Delivery::Message { message, revision } => {
                self.deliver(&message, revision, |_, _| message.channel != SWITCH_MASTER);
            }
            channels::Delivery::Lost { topic, count: lost } => {
                tracing::warn!(lost, "messages were published faster than this process could receive them");
                self.cut_off_subscribers(topic.as_ref(), &(0..=u64::MAX));
            }
            channels::Delivery::Expired(revisions) => self.cut_off_subscribers(None, &revisions),
            // A member has come, gone or restarted, and nothing shows a loss.
            channels::Delivery::Gap => {}
        };
        while_wanted(self.wants_messages.subscribe(), None, || self.topics.receive(client, &deliver)).await;
    }

    /// Tells clients what happens to keys, while any of them listens to it.
    pub(super) async fn receive_events(&self, client: &Client) {
        let tell = |key: &Key, event| self.tell(key, event);
        let gap = || self.cut_off_event_listeners();
        let listen = || notifications::listen(client, &self.has_events, &tell, &gap);
        while_wanted(self.wants_events.subscribe(), Some(&self.has_events), listen).await;
    }
}

impl Listeners {
    /// The channel of a message and the patterns that fit it, each with its clients.
    fn fitting(&self, message: &ChannelMessage) -> impl Iterator<Item = (Option<&Vec<u8>>, &Subscribed)> {
        let ChannelMessage { channel, sharded, .. } = message;
        let kind = if *sharded { TopicKind::Shard } else { TopicKind::Channel };
        let exact = self.by_name[kind as usize].get(&channel[..]).map(|clients| (None, clients));
        let patterns = self.by_name[TopicKind::Pattern as usize].iter();
        let fitting = patterns.filter(move |(pattern, _)| !sharded && glob::matches(pattern, channel));
        exact.into_iter().chain(fitting.map(|(pattern, clients)| (Some(pattern), clients)))
    }

    /// The clients with a channel or pattern that events may fit.
    fn of_events(&self) -> impl Iterator<Item = u64> {
        let listens = |client: &ChannelListener| {
            let any = |kind: TopicKind, fits: fn(&[u8]) -> bool| {
                client.names[kind as usize].iter().any(|it| fits(it))
            };
            let fits =
                if self.selected.is_some() { notifications::may_match } else { notifications::is_named };
            self.want_events()
                && (any(TopicKind::Channel, notifications::is_named) || any(TopicKind::Pattern, fits))
        };
        self.clients.iter().filter(move |(_, client)| listens(client)).map(|(id, _)| *id)
    }

    /// Whether anybody listens to what happens to keys.
    fn want_events(&self) -> bool {
        let from = |kind: TopicKind, name: &[u8]| self.by_name[kind as usize].range(name.to_vec()..).next();
        let names = |kind| from(kind, notifications::PREFIX).is_some_and(|it| notifications::is_named(it.0));
        match &self.selected {
            Some(selected) if selected.is_empty() => false,
            Some(_) => names(TopicKind::Channel) || from(TopicKind::Pattern, b"").is_some(),
            None => names(TopicKind::Channel) || names(TopicKind::Pattern),
        }
    }
}

/// Memory of a channel or pattern, which stands in two tables.
fn name_bytes(name: &[u8]) -> usize {
    2 * name.len() + 256
}

/// A client that listens. It stops when this is dropped.
#[derive(Debug)]
pub(in crate::redis) struct Subscriber {
    id: u64,
    channels: Arc<Channels>,
    queue: mpsc::Receiver<Delivery>,
    waiting_bytes: Arc<AtomicUsize>,
}

impl Subscriber {
    pub(in crate::redis) fn new(id: u64, local: SocketAddr, channels: &Arc<Channels>) -> Self {
        let (sender, queue) = mpsc::channel(MAX_WAITING);
        let waiting_bytes = Arc::<AtomicUsize>::default();
        let listener = ChannelListener {
            local,
            names: Default::default(),
            memory: channels.budget.share(),
            queue: sender,
            waiting_bytes: Arc::clone(&waiting_bytes),
        };
        lock(&channels.listeners).clients.insert(id, listener);
        Self { id, channels: Arc::clone(channels), queue, waiting_bytes }
    }

    /// Begins to listen. The error is the answer if the client listens to as much as it may.
    pub(in crate::redis) fn add(&self, kind: TopicKind, name: &[u8]) -> Result<(), Reply> {
        let mut listeners = lock(&self.channels.listeners);
        // Without an entry, the client has been cut off, and its connection is about to end.
        let Some(client) = listeners.clients.get_mut(&self.id) else { return Ok(()) };
        if client.names[kind as usize].contains(name) {
            return Ok(());
        }
        if client.names.iter().map(BTreeSet::len).sum::<usize>() >= MAX_SUBSCRIPTIONS {
            return Err(Reply::error(format!(
                "a client can listen to {MAX_SUBSCRIPTIONS} channels and patterns"
            )));
        }
        if !client.memory.try_resize(client.memory.bytes() + name_bytes(name)) {
            return Err(no_memory());
        }
        client.names[kind as usize].insert(name.to_vec());
        self.channels.index(&mut listeners, self.id, kind, name, true);
        Ok(())
    }

    pub(in crate::redis) fn remove(&self, kind: TopicKind, name: &[u8]) {
        let mut listeners = lock(&self.channels.listeners);
        if let Some(client) = listeners.clients.get_mut(&self.id)
            && client.names[kind as usize].remove(name)
        {
            client.memory.resize(client.memory.bytes() - name_bytes(name));
            self.channels.index(&mut listeners, self.id, kind, name, false);
        }
    }

    /// What the client listens to.
    pub(in crate::redis) fn names(&self, kind: TopicKind) -> Vec<Vec<u8>> {
        let listeners = lock(&self.channels.listeners);
        listeners.clients.get(&self.id).into_iter().flat_map(|it| it.names[kind as usize].clone()).collect()
    }

    /// The numbers of its channels, of its channels of shards, and of its patterns.
    pub(in crate::redis) fn counts(&self) -> [usize; 3] {
        let listeners = lock(&self.channels.listeners);
        listeners.clients.get(&self.id).map_or([0; 3], |client| client.names.each_ref().map(BTreeSet::len))
    }

    /// The next message. `None`: the client has been cut off.
    pub(in crate::redis) async fn next(&mut self) -> Option<Reply> {
        self.queue.recv().await.map(|delivery| self.taken(delivery))
    }

    /// The next message, if it is there already.
    pub(in crate::redis) fn try_next(&mut self) -> Option<Reply> {
        self.queue.try_recv().ok().map(|delivery| self.taken(delivery))
    }

    fn taken(&self, delivery: Delivery) -> Reply {
        self.waiting_bytes.fetch_sub(delivery.bytes(), Ordering::Relaxed);
        let Delivery { pattern, message: ChannelMessage { channel, message, sharded }, .. } = delivery;
        let kind = match pattern {
            Some(_) => "pmessage",
            None if sharded => "smessage",
            None => "message",
        };
        let pattern = pattern.map(Reply::Bulk);
        let rest = [Reply::bulk(channel.to_vec()), Reply::bulk(message.to_vec())];
        Reply::Push(std::iter::once(Reply::bulk(kind)).chain(pattern).chain(rest).collect())
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.channels.remove(&mut lock(&self.channels.listeners), self.id);
    }
}

/// Does some work while it is wanted, and a little longer: many applications listen for one answer, again and again.
async fn while_wanted<F: Future>(
    mut wanted: watch::Receiver<bool>,
    ready: Option<&watch::Sender<bool>>,
    work: impl Fn() -> F,
) {
    while wanted.wait_for(|wanted| *wanted).await.is_ok() {
        let unwanted = async {
            while wanted.wait_for(|wanted| !wanted).await.is_ok()
                && timeout(LINGER, wanted.wait_for(|wanted| *wanted)).await.is_ok()
            {}
        };
        futures::future::select(pin!(work()), pin!(unwanted)).await;
        if let Some(ready) = ready {
            ready.send_replace(false);
        }
    }
}
