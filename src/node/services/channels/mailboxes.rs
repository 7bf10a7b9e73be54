//! What a member keeps for those who listen to channels, until they fetch it.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::TaskTracker;

use super::backlog::{Backlog, SharedMessage};
use super::history::History;
use super::index::TopicIndex;
use roundtable_client::channels::MAX_MESSAGE_BYTES;
use roundtable_client::channels::rules::{
    FAREWELL, MAILBOX_TTL, MAX_MAILBOXES, candidates, channel_of, check, length,
};
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::boxed;
use roundtable_wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, MAX_TOPICS, MAX_WAIT_MS, MailboxFetch, Refusal,
    Response, Topic,
};

/// Most weight of the messages that wait in one mailbox.
const MAX_MAILBOX_BYTES: usize = 16 * 1024 * 1024;
/// Memory for the messages of all mailboxes, per node.
const MAX_WAITING_BYTES: usize = 64 * 1024 * 1024;
/// The subscribers of a mailbox are counted for this long after the begin of a request.
const COUNTED_FOR: Duration = Duration::from_secs(5);
/// Least time between two searches for expired mailboxes.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member that ends waits for its last messages to be fetched, and the pause between its checks.
const LAST_FETCHES: (Duration, Duration) = (Duration::from_secs(2), Duration::from_millis(10));

/// The mailboxes of a member.
#[derive(Debug, Default)]
pub(crate) struct Mailboxes {
    table: Mutex<MailboxTable>,
    tasks: TaskTracker,
}

#[derive(Debug, Default)]
struct MailboxTable {
    by_id: BTreeMap<u128, Mailbox>,
    // Invariant: it has a mailbox under a topic exactly if the mailbox has that topic.
    index: TopicIndex,
    /// The memory of all messages.
    waiting_bytes: Arc<AtomicUsize>,
    swept: Option<Instant>,
    history: History,
    /// Since when the member is about to end, and takes no more messages.
    closed_at: Option<Instant>,
}

#[derive(Debug)]
struct Mailbox {
    topics: BTreeMap<Topic, u32>,
    revision: u64,
    waiting: Backlog,
    /// The last answer, until it is known to have arrived. It went to the request `number`.
    sent: Backlog,
    /// The number of the last request. An earlier one may wait for a caller that is gone, and must not take messages.
    number: u64,
    /// The request that has filled it from the history.
    filled_by: Option<u64>,
    /// Dropping it wakes the request that waits.
    waiter: Option<oneshot::Sender<()>>,
    /// It was in use when the member began to end, and its client has not got the [`FAREWELL`] yet.
    awaits_farewell: bool,
    /// When the last request came, and how long it may wait.
    asked: (Instant, Duration),
}

/// A request that waits for a message.
struct Waiting {
    id: u128,
    number: u64,
    woken: oneshot::Receiver<()>,
    limit: Duration,
}

impl Mailboxes {
    /// Answers a peer's request, at once or in the background.
    pub(crate) fn serve(
        self: &Arc<Self>,
        request: ChannelRequest,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        match self.begin(request) {
            Ok(response) => respond(response),
            Err(waiting) => {
                let mailboxes = Arc::clone(self);
                // At most one task for each mailbox: a new request ends the one before it.
                self.tasks.spawn(boxed(async move { respond(mailboxes.finish(waiting).await) }));
            }
        }
    }

    /// Answers a request.
    pub(crate) async fn ask(&self, request: ChannelRequest) -> Response {
        match self.begin(request) {
            Ok(response) => response,
            Err(waiting) => self.finish(waiting).await,
        }
    }

    /// Takes no more messages, and waits a moment until the subscribers have confirmed the last ones.
    pub(crate) async fn close(&self) {
        let until = lock(&self.table).close(Instant::now()) + LAST_FETCHES.0;
        while Instant::now() < until && lock(&self.table).is_awaited(Instant::now()) {
            sleep(LAST_FETCHES.1).await;
        }
    }

    fn begin(&self, request: ChannelRequest) -> Result<Response, Waiting> {
        let mut table = lock(&self.table);
        let now = Instant::now();
        table.sweep(now);
        if let ChannelRequest::Fetch(fetch) | ChannelRequest::FetchFromStart { fetch, .. } = &request
            && let Some(error) = fetch.topics.iter().find_map(|(topic, _)| check(topic).err())
        {
            return Ok(Response::Refused(Refusal::BadRequest(error.to_string())));
        }
        Ok(Response::Channels(match request {
            // The publisher waits until its link ends, so its next message can't overtake those that are still here.
            ChannelRequest::Publish(_) if table.closed_at.is_some() => {
                return Ok(Response::Refused(Refusal::Overloaded));
            }
            ChannelRequest::Publish(message) => table.publish(message, now),
            ChannelRequest::Fetch(fetch) => table.fetch(*fetch, now)?,
            ChannelRequest::FetchFromStart { fetch, revision } => {
                table.fetch_from_start(*fetch, revision, now)?
            }
            ChannelRequest::Count { server, topics } => {
                let count =
                    |topic| table.index.topics().get(topic).map_or(0, |it| table.count(it, server, now));
                ChannelResponse::Counted(topics.iter().map(count).collect())
            }
            ChannelRequest::Receivers { server, topic } => {
                ChannelResponse::Counted(vec![table.receivers(&topic, server, now)])
            }
            ChannelRequest::Topics { server, from } => {
                ChannelResponse::Topics(table.names(&from, server, now))
            }
        }))
    }

    async fn finish(&self, Waiting { id, number, woken, limit }: Waiting) -> Response {
        // An answer without messages if the time is over.
        if lock(&self.table).closed_at.is_none() {
            drop(timeout(limit, woken).await);
        }
        let MailboxTable { by_id, closed_at, .. } = &mut *lock(&self.table);
        Response::Channels(match by_id.get_mut(&id) {
            Some(mailbox) if mailbox.number == number => {
                if closed_at.is_some() && mailbox.waiting.is_empty() {
                    mailbox.awaits_farewell = false;
                    return FAREWELL;
                }
                mailbox.answer()
            }
            Some(_) => fetched(&Backlog::default()),
            None => ChannelResponse::NoMailbox,
        })
    }

    #[cfg(test)]
    pub(super) fn restart(&self) {
        *lock(&self.table) = MailboxTable::default();
    }

    /// The number of mailboxes, and the memory of their messages.
    #[cfg(test)]
    pub(super) fn size(&self) -> (usize, usize) {
        let table = lock(&self.table);
        (table.by_id.len(), table.waiting_bytes.load(Ordering::Relaxed))
    }
}

impl MailboxTable {
    /// Returns the time of the first call.
    fn close(&mut self, now: Instant) -> Instant {
        for mailbox in self.by_id.values_mut() {
            let is_asking = mailbox.waiter.take().is_some_and(|waiter| !waiter.is_closed());
            mailbox.awaits_farewell |= is_asking || mailbox.has_messages();
        }
        *self.closed_at.get_or_insert(now)
    }

    fn is_awaited(&self, now: Instant) -> bool {
        self.history.is_awaited(now) || self.by_id.values().any(|it| it.awaits_farewell || it.has_messages())
    }

    fn publish(&mut self, message: ChannelMessage, now: Instant) -> ChannelResponse {
        if length(&message) > MAX_MESSAGE_BYTES {
            return ChannelResponse::TooLong;
        }
        let channel = channel_of(&message);
        let wanting = candidates(self.index.topics(), &channel).flat_map(|(_, mailboxes)| mailboxes.keys());
        let mut ids: Vec<u128> = wanting.copied().collect();
        ids.sort_unstable();
        ids.dedup();
        let shared = SharedMessage::new(message, ids.len(), &self.waiting_bytes);
        for id in ids {
            if let Some(mailbox) = self.by_id.get_mut(&id) {
                mailbox.put(Arc::clone(&shared));
            }
        }
        self.history.push(&shared, now);
        drop(shared);
        if self.waiting_bytes.load(Ordering::Relaxed) > MAX_WAITING_BYTES {
            self.make_room();
        }
        ChannelResponse::Published
    }

    /// Frees a quarter of the node's memory for messages, at the cost of the fullest mailboxes.
    fn make_room(&mut self) {
        let mut most = MAX_MAILBOX_BYTES;
        while most > 0 && self.waiting_bytes.load(Ordering::Relaxed) > eased(MAX_WAITING_BYTES) {
            most = eased(most);
            self.by_id.values_mut().for_each(|mailbox| mailbox.shed(most, most));
        }
    }

    fn fetch(&mut self, fetch: MailboxFetch, now: Instant) -> Result<ChannelResponse, Waiting> {
        let MailboxFetch { mailbox: id, number, received, topics, revision, timeout_ms } = fetch;
        if self.by_id.get(&id).is_some_and(|mailbox| mailbox.number >= number) {
            return Ok(fetched(&Backlog::default()));
        }
        if received == 0 && !self.open(id, now) {
            return Ok(ChannelResponse::TooManyMailboxes);
        }
        let Some(mailbox) = self.by_id.get_mut(&id) else {
            return Ok(ChannelResponse::NoMailbox);
        };
        let sent = take(&mut mailbox.sent);
        if received != mailbox.number {
            mailbox.waiting.put_back(sent);
        }
        mailbox.note_request(number, timeout_ms, now);
        let fits = self.set_topics(id, topics);
        match self.by_id.get_mut(&id).filter(|mailbox| !mailbox.topics.is_empty()) {
            Some(mailbox) if fits => {
                mailbox.revision = revision;
                mailbox.answer_or_wait(id)
            }
            Some(_) => Ok(ChannelResponse::TooManyTopics),
            None => {
                self.remove(id);
                Ok(if fits { ChannelResponse::NoMailbox } else { ChannelResponse::TooManyTopics })
            }
        }
    }

    /// Opens a mailbox, whose next request gets the history.
    fn fetch_from_start(
        &mut self,
        fetch: MailboxFetch,
        revision: u64,
        now: Instant,
    ) -> Result<ChannelResponse, Waiting> {
        let id = fetch.mailbox;
        // The answer to an earlier such request may have been lost.
        let is_new =
            self.by_id.get(&id).is_none_or(|it| it.filled_by == Some(it.number) && it.number < fetch.number);
        let Some(history) = self.history.read(is_new, now) else {
            return Ok(ChannelResponse::NoMailbox);
        };
        let answer = self.fetch(fetch, now);
        if let Some(mailbox) = self.by_id.get_mut(&id).filter(|_| is_new) {
            mailbox.filled_by = Some(mailbox.number);
            // Of all channels: the request may have had room for only some of the topics.
            for message in history {
                mailbox.waiting.push(revision, message);
            }
        }
        answer
    }

    /// Opens an empty mailbox, in place of any with this id. `false`: there are too many.
    fn open(&mut self, id: u128, now: Instant) -> bool {
        self.remove(id);
        if self.by_id.len() >= MAX_MAILBOXES {
            return false;
        }
        self.by_id.insert(id, Mailbox::new(now));
        true
    }

    fn remove(&mut self, id: u128) {
        for topic in self.by_id.remove(&id).into_iter().flat_map(|mailbox| mailbox.topics.into_keys()) {
            self.index.remove(id, &topic);
        }
    }

    /// `false`: the new topics don't fit, and nothing has changed.
    fn set_topics(&mut self, id: u128, topics: Vec<(Topic, u32)>) -> bool {
        let Some(mailbox) = self.by_id.get_mut(&id) else { return false };
        let new = topics.iter().filter(|(topic, count)| *count > 0 && !mailbox.topics.contains_key(topic));
        if !self.index.has_room_for(new.map(|(topic, _)| topic)) {
            return false;
        }
        for (topic, count) in topics {
            if count > 0 {
                mailbox.topics.insert(topic.clone(), count);
                self.index.insert(id, topic, count);
            } else {
                mailbox.topics.remove(&topic);
                mailbox.waiting.lost.remove(&topic);
                self.index.remove(id, &topic);
            }
        }
        true
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept.is_none_or(|swept| swept + SWEEP_INTERVAL <= now) {
            self.swept = Some(now);
            self.history.check_limits(now);
            let expired = self.by_id.iter().filter(|(_, it)| it.asked.0 + it.asked.1 + MAILBOX_TTL <= now);
            for id in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.remove(id);
            }
        }
    }

    /// The subscribers of these mailboxes, except for the asker's own, and for those that have fallen silent.
    fn count(&self, mailboxes: &VecMap<u128, u32>, asker: u128, now: Instant) -> u32 {
        let is_heard = |id| self.by_id.get(id).is_some_and(|mailbox| now < mailbox.asked.0 + COUNTED_FOR);
        let others = mailboxes.iter().filter(|(id, _)| **id != asker && is_heard(*id));
        others.map(|(_, count)| *count).fold(0, u32::saturating_add)
    }

    /// The subscribers that get a message; those with several patterns count for each.
    fn receivers(&self, channel: &Topic, asker: u128, now: Instant) -> u32 {
        let fitting = candidates(self.index.topics(), channel).filter(|_| check(channel).is_ok());
        fitting.map(|(_, mailboxes)| self.count(mailboxes, asker, now)).fold(0, u32::saturating_add)
    }

    /// The first names of one kind that others listen to.
    fn names(&self, from: &Topic, asker: u128, now: Instant) -> Vec<Bytes> {
        let topics = self.index.topics().range(from..).take_while(|(topic, _)| topic.kind == from.kind);
        let wanted = topics.filter(|(_, mailboxes)| self.count(mailboxes, asker, now) > 0);
        wanted.take(MAX_TOPICS).map(|(topic, _)| topic.name.clone()).collect()
    }
}

/// What is left of a limit after making room. That looks at all messages, so it must be rare.
const fn eased(limit: usize) -> usize {
    limit / 4 * 3
}

impl Mailbox {
    fn new(now: Instant) -> Self {
        Self {
            topics: BTreeMap::new(),
            revision: 0,
            waiting: Backlog::default(),
            sent: Backlog::default(),
            number: 0,
            filled_by: None,
            waiter: None,
            awaits_farewell: false,
            asked: (now, Duration::ZERO),
        }
    }

    fn has_messages(&self) -> bool {
        !self.waiting.is_empty() || !self.sent.is_empty()
    }

    fn note_request(&mut self, number: u64, timeout_ms: u32, now: Instant) {
        let wait = Duration::from_millis(timeout_ms.min(MAX_WAIT_MS).into());
        self.number = number;
        self.asked = (now, wait);
        self.waiter = None;
    }

    fn put(&mut self, message: Arc<SharedMessage>) {
        self.waiting.push(self.revision, message);
        if self.waiting.weight() > MAX_MAILBOX_BYTES {
            self.shed(eased(MAX_MAILBOX_BYTES), usize::MAX);
        }
        self.waiter = None;
    }

    /// Drops messages down to these weights, and counts them for their topics. Those of the last answer are reported only
    /// if it has not arrived.
    fn shed(&mut self, waiting: usize, sent: usize) {
        for (backlog, weight) in [(&mut self.waiting, waiting), (&mut self.sent, sent)] {
            for (channel, count) in backlog.shed(weight) {
                for topic in candidates(&self.topics, &channel).map(|(topic, _)| topic) {
                    *backlog.lost.entry(topic.clone()).or_default() += count;
                }
            }
        }
    }

    fn answer_or_wait(&mut self, id: u128) -> Result<ChannelResponse, Waiting> {
        let (_, limit) = self.asked;
        if limit.is_zero() || !self.waiting.is_empty() {
            return Ok(self.answer());
        }
        let (waiter, woken) = oneshot::channel();
        self.waiter = Some(waiter);
        Err(Waiting { id, number: self.number, woken, limit })
    }

    fn answer(&mut self) -> ChannelResponse {
        self.sent = self.waiting.take_answer();
        fetched(&self.sent)
    }
}

fn fetched(backlog: &Backlog) -> ChannelResponse {
    let lost = backlog.lost.iter().map(|(topic, count)| (topic.clone(), *count)).collect();
    ChannelResponse::Fetched { messages: backlog.messages().collect(), lost }
}
