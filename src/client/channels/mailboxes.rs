//! What a member keeps for those who listen to channels, until they fetch it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::MAX_MESSAGE_BYTES;
use super::census::Census;
use roundtable_core::future::boxed;
use roundtable_core::sync::lock;
use roundtable_core::wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, MAX_RECEIVED, MAX_WAIT_MS, Refusal, Response,
};

/// Maximum number of mailboxes, per node.
const MAX_MAILBOXES: usize = 256;
/// Most messages in a mailbox.
const MAX_MESSAGES: usize = 16 * 1024;
/// Most bytes in a mailbox. All mailboxes share their messages, so they need little more memory than one.
const MAX_MAILBOX_BYTES: usize = 16 * 1024 * 1024;
/// Memory of a message beside its text.
const OVERHEAD_BYTES: usize = size_of::<ChannelMessage>() + 64;
/// One answer ends with the message that brings it to this many bytes.
const MAX_ANSWER_BYTES: usize = 1024 * 1024;
/// A mailbox is removed when no client has asked for this long.
const MAILBOX_TTL: Duration = Duration::from_secs(10);

/// The mailboxes of a member.
#[derive(Debug, Default)]
pub struct Mailboxes {
    by_number: Mutex<BTreeMap<u128, Mailbox>>,
    census: Mutex<Census>,
    tasks: TaskTracker,
}

#[derive(Debug)]
struct Mailbox {
    messages: VecDeque<ChannelMessage>,
    // Invariant: the sum of cost() over messages, at most MAX_MAILBOX_BYTES.
    bytes: usize,
    /// Messages that were dropped since the last answer.
    lost: u64,
    /// Number of the last request. An earlier one may wait for a caller that is gone, and must not take messages.
    request: u64,
    news: Arc<Notify>,
    /// When it is removed.
    until: Instant,
}

fn cost(message: &ChannelMessage) -> usize {
    message.channel.len() + message.message.len() + OVERHEAD_BYTES
}

impl Mailboxes {
    /// Answers a peer's request, at once or in the background.
    pub fn serve(self: &Arc<Self>, request: ChannelRequest, respond: impl FnOnce(Response) + Send + 'static) {
        match self.answer_at_once(request) {
            Ok(response) => respond(response),
            Err((mailbox, limit)) => {
                let mailboxes = Arc::clone(self);
                // At most one task for each mailbox: a new request ends the one before it.
                self.tasks.spawn(boxed(async move { respond(mailboxes.receive(mailbox, limit).await) }));
            }
        }
    }

    /// Answers a request.
    pub async fn ask(&self, request: ChannelRequest) -> Response {
        match self.answer_at_once(request) {
            Ok(response) => response,
            Err((mailbox, limit)) => self.receive(mailbox, limit).await,
        }
    }

    /// `Err`: the request waits at this mailbox, at most so long.
    fn answer_at_once(&self, request: ChannelRequest) -> Result<Response, (u128, Duration)> {
        let (census, now) = (|| lock(&self.census), Instant::now());
        Ok(Response::Channels(match request {
            ChannelRequest::Publish(message) => return Ok(self.publish(&message)),
            ChannelRequest::Receive { mailbox, timeout_ms } => {
                return Err((mailbox, Duration::from_millis(u64::from(timeout_ms.min(MAX_WAIT_MS)))));
            }
            ChannelRequest::Listen { server, number, is_first, topics } => {
                ChannelResponse::Noted(census().note(server, number, is_first, topics, now))
            }
            ChannelRequest::Count { server, topics } => ChannelResponse::Counted(
                topics.iter().map(|topic| census().count(server, topic, now)).collect(),
            ),
            ChannelRequest::Receivers { server, topic } => {
                ChannelResponse::Counted(vec![census().receivers(server, &topic, now)])
            }
            ChannelRequest::Topics { server, from } => {
                ChannelResponse::Topics(census().names(server, &from, now))
            }
        }))
    }

    fn publish(&self, message: &ChannelMessage) -> Response {
        if message.channel.len() + message.message.len() > MAX_MESSAGE_BYTES {
            return Response::Channels(ChannelResponse::TooLong);
        }
        let now = Instant::now();
        let mut mailboxes = lock(&self.by_number);
        mailboxes.retain(|_, mailbox| mailbox.until > now);
        mailboxes.values_mut().for_each(|mailbox| mailbox.put(message.clone()));
        Response::Channels(ChannelResponse::Published)
    }

    async fn receive(&self, number: u128, limit: Duration) -> Response {
        let Some((request, news)) = self.open(number, limit) else {
            return Response::Refused(Refusal::Overloaded);
        };
        if let Some(answer) = self.take(number, request, false) {
            return answer;
        }
        // An answer without messages if the time is over.
        drop(timeout(limit, news.notified()).await);
        let nothing = ChannelResponse::Received { messages: Vec::new(), lost: 0 };
        self.take(number, request, true).unwrap_or(Response::Channels(nothing))
    }

    /// Begins a request. `None`: there are too many mailboxes.
    fn open(&self, number: u128, limit: Duration) -> Option<(u64, Arc<Notify>)> {
        let now = Instant::now();
        let mut mailboxes = lock(&self.by_number);
        if !mailboxes.contains_key(&number) {
            mailboxes.retain(|_, mailbox| mailbox.until > now);
            if mailboxes.len() >= MAX_MAILBOXES {
                return None;
            }
        }
        let mailbox = mailboxes.entry(number).or_insert_with(|| Mailbox::new(now));
        mailbox.request += 1;
        mailbox.until = now + limit + MAILBOX_TTL;
        mailbox.news.notify_waiters();
        Some((mailbox.request, Arc::clone(&mailbox.news)))
    }

    /// Answers a request with the mailbox's messages. `None`: a later request has begun, or the mailbox is empty and
    /// `anyway` is false.
    fn take(&self, number: u128, request: u64, anyway: bool) -> Option<Response> {
        let mut mailboxes = lock(&self.by_number);
        let mailbox = mailboxes.get_mut(&number).filter(|mailbox| mailbox.request == request)?;
        (anyway || !mailbox.messages.is_empty()).then(|| Response::Channels(mailbox.answer()))
    }
}

impl Mailbox {
    fn new(now: Instant) -> Self {
        let news = Arc::new(Notify::new());
        Self { messages: VecDeque::new(), bytes: 0, lost: 0, request: 0, news, until: now }
    }

    /// Adds a message; if there is no space, the oldest ones are lost.
    fn put(&mut self, message: ChannelMessage) {
        self.bytes += cost(&message);
        self.messages.push_back(message);
        while (self.bytes > MAX_MAILBOX_BYTES || self.messages.len() > MAX_MESSAGES)
            && let Some(oldest) = self.messages.pop_front()
        {
            self.bytes -= cost(&oldest);
            self.lost += 1;
        }
        self.news.notify_one();
    }

    fn answer(&mut self) -> ChannelResponse {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while messages.len() < MAX_RECEIVED
            && bytes < MAX_ANSWER_BYTES
            && let Some(message) = self.messages.pop_front()
        {
            bytes += cost(&message);
            messages.push(message);
        }
        self.bytes -= bytes;
        ChannelResponse::Received { messages, lost: std::mem::take(&mut self.lost) }
    }
}
