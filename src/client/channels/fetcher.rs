//! Keeps a mailbox at every member, and fetches its messages.
//!
//! One request at a time is open at each member. It waits there for a message, and is cancelled when the topics change.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::pin::pin;
use std::time::Duration;

use futures::future::{AbortHandle, abortable};
use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::Topics;
use super::rules::{FAREWELL, LOOK_INTERVAL, MAILBOX_TTL, MAX_MAILBOXES, MAX_TOPIC_BYTES};
use super::topics::Changes;
use crate::handle::{Client, Error};
use crate::routing::call::unexpected;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_state_machine::MAX_DEADLINE;
use roundtable_wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, MailboxFetch, Refusal, Request, Response, RpcError,
    SwarmView, Topic,
};

/// A request waits this long for a message. The next one must come while the member still counts the subscribers.
const WAIT: Duration = Duration::from_secs(3);
/// How long an answer may take beyond that.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before a node that did not answer is asked again.
const PAUSE: Duration = Duration::from_millis(100);
/// After this time without an answer, a mailbox has expired, unless it has got a request whose answer was lost.
const GIVE_UP_AFTER: Duration = Duration::from_secs(2 * MAILBOX_TTL.as_secs());
/// No member of any release removes a mailbox sooner than this after a request.
const LEAST_TTL: Duration = Duration::from_secs(10);

/// What [`Topics::receive`] brings.
#[derive(Debug)]
pub enum Delivery {
    /// A message that was published while the member had this revision of the topics. It may be of any channel.
    Message { revision: u64, message: ChannelMessage },
    /// A mailbox has dropped so many messages of this topic; `None`: of any channel.
    Lost { topic: Option<Topic>, count: u64 },
    /// Until now, any number of messages may have been lost.
    Gap,
    /// A [`Delivery::Gap`] that may well be a loss: a mailbox has expired, or its member has ended while it was in use or
    /// out of reach. It concerns the subscribers of these revisions.
    Expired(RangeInclusive<u64>),
}

impl Topics {
    /// Tells all members the topics, and delivers their messages, until it is dropped.
    pub async fn receive(&self, client: &Client, deliver: &(dyn Fn(Delivery) + Sync)) {
        let _receiving = Receiving(self);
        let mut looks = pin!(self.looks(client));
        let mut fetchers = FuturesUnordered::new();
        let mut running = BTreeMap::<NodeId, AbortHandle>::new();
        loop {
            let (view, revision) = tokio::select! {
                Some(look) = looks.next() => look,
                Some(_) = fetchers.next() => continue,
            };
            if let Some(gap) = self.note_members(&view, revision) {
                deliver(gap);
            }
            for (_, gone) in running.extract_if(.., |node, _| !self.state().members.contains_key(node)) {
                gone.abort();
            }
            for node in view.holders().map(|member| member.node) {
                running.entry(node).or_insert_with(|| {
                    let (fetcher, handle) =
                        abortable(boxed(Fetcher { topics: self, client, node, deliver }.run()));
                    fetchers.push(fetcher);
                    handle
                });
            }
        }
    }

    /// An endless stream of views of the swarm, each with the revision before it was requested.
    fn looks(&self, client: &Client) -> impl Stream<Item = (SwarmView, u64)> {
        stream::unfold(Duration::ZERO, move |pause| async move {
            drop(timeout(pause, self.wants_look.notified()).await);
            loop {
                let revision = self.state().revision;
                match client.view().await {
                    Ok(view) => return Some(((view, revision), LOOK_INTERVAL)),
                    Err(_) => sleep(PAUSE).await,
                }
            }
        })
    }
}

/// Forgets the members when nothing keeps their mailboxes any more.
struct Receiving<'a>(&'a Topics);

impl Drop for Receiving<'_> {
    fn drop(&mut self) {
        self.0.state().members.clear();
    }
}

/// Keeps the mailbox at one member.
struct Fetcher<'a> {
    topics: &'a Topics,
    client: &'a Client,
    node: NodeId,
    deliver: &'a (dyn Fn(Delivery) + Sync),
}

impl Fetcher<'_> {
    async fn run(self) {
        let mut in_touch = None;
        loop {
            if self.topics.tell_anew(self.node) {
                self.keep_mailbox(&mut in_touch).await;
            } else {
                // Without topics, no mailbox is the right one.
                in_touch = None;
                self.topics.note_mailbox_end(self.node);
                match self.topics.take_changes(self.node, true) {
                    Some(none) if none.is_complete => self.topics.note_told(self.node, &none),
                    Some(_) => continue,
                    None => return,
                }
                self.topics.news_for(self.node).await;
            }
        }
    }

    /// Opens a mailbox, and fetches from it until it is gone. `in_touch` is when the last answered request was sent.
    async fn keep_mailbox(&self, in_touch: &mut Option<Timestamp>) {
        let mut received = 0;
        let mut answered = Instant::now();
        let mut is_new = true;
        let mut is_full = false;
        let mut is_whole = None;
        while let Some(changes) = self.topics.take_changes(self.node, is_full) {
            let number = self.topics.next_request();
            let sent = self.client.internal().now();
            let answer = match received {
                0 => Some(self.open(number, &changes, &mut is_whole).await),
                _ => self.fetch(number, received, &changes).await,
            };
            let Some(answer) = answer else { continue };
            is_full = answer == Ok(ChannelResponse::TooManyTopics);
            let error = match answer {
                Ok(ChannelResponse::Fetched { messages, lost }) => {
                    received = number;
                    answered = Instant::now();
                    // A client that was paused reads an old answer.
                    let is_empty_and_fresh = messages.is_empty()
                        && self.client.internal().now().since(sent) < WAIT + ANSWER_TIMEOUT;
                    for (topic, count) in lost {
                        (self.deliver)(Delivery::Lost { topic: Some(topic), count });
                    }
                    for (revision, message) in messages {
                        (self.deliver)(Delivery::Message { revision, message });
                    }
                    if changes.is_complete {
                        if std::mem::take(&mut is_new) {
                            self.report_gap(is_whole, *in_touch);
                        } else if let Some(revisions) = self.topics.unknown_to(self.node) {
                            (self.deliver)(Delivery::Expired(revisions));
                        }
                        self.topics.note_answer(self.node, &changes, is_empty_and_fresh);
                        *in_touch = Some(sent);
                    }
                    self.topics.note_told(self.node, &changes);
                    continue;
                }
                Ok(ChannelResponse::NoMailbox) => break,
                Ok(ChannelResponse::TooManyMailboxes) => too_many(MAX_MAILBOXES),
                Ok(ChannelResponse::TooManyTopics) => Error::Refused(format!(
                    "a member keeps at most {} MiB of channels and patterns: subscribe to fewer, or to a pattern",
                    MAX_TOPIC_BYTES >> 20
                )),
                Ok(_) => unexpected(),
                Err(error) => error,
            };
            let is_silent = error.is_outage();
            self.fail(changes.topics, error).await;
            if received == 0 || (is_silent && answered.elapsed() > GIVE_UP_AFTER) {
                break;
            }
        }
    }

    /// Tells the subscribers that the mailbox is a new one. It `is_whole` if it has all messages since the member's start.
    fn report_gap(&self, is_whole: Option<bool>, in_touch: Option<Timestamp>) {
        let is_recent = in_touch.is_none_or(|last| self.client.internal().now().since(last) < LEAST_TTL);
        // Otherwise the member has run without this client, and may have dropped messages before it restarted.
        let was_down = self.topics.state().members.get(&self.node).is_some_and(|member| member.was_absent);
        let was_in_use = self.topics.note_mailbox_end(self.node);
        let is_harmless = is_whole != Some(false) && !was_in_use && (is_recent || was_down);
        (self.deliver)(if is_harmless { Delivery::Gap } else { Delivery::Expired(0..=u64::MAX) });
    }

    /// Opens a mailbox. If subscribers are owed the member's earlier messages, notes whether it has got them all.
    async fn open(
        &self,
        number: u64,
        changes: &Changes,
        is_whole: &mut Option<bool>,
    ) -> Result<ChannelResponse, Error> {
        let fetch = Box::new(self.request(number, 0, changes, Duration::ZERO));
        if let Some(revision) = self.topics.owed_by(self.node) {
            match self
                .ask(ChannelRequest::FetchFromStart { fetch: fetch.clone(), revision }, Duration::ZERO)
                .await
            {
                Ok(ChannelResponse::NoMailbox) => *is_whole = Some(false),
                answer => {
                    *is_whole = Some(true);
                    return answer;
                }
            }
        }
        self.ask(ChannelRequest::Fetch(fetch), Duration::ZERO).await
    }

    /// `None`: it was waiting for a message, and the topics have changed.
    async fn fetch(
        &self,
        number: u64,
        received: u64,
        changes: &Changes,
    ) -> Option<Result<ChannelResponse, Error>> {
        let waits = changes.may_wait();
        let wait = if waits { WAIT } else { Duration::ZERO };
        let fetch = self.request(number, received, changes, wait);
        tokio::select! {
            biased;
            answer = self.ask(ChannelRequest::Fetch(Box::new(fetch)), wait) => Some(answer),
            () = self.topics.news_for(self.node), if waits => None,
        }
    }

    fn request(&self, number: u64, received: u64, changes: &Changes, wait: Duration) -> MailboxFetch {
        MailboxFetch {
            mailbox: self.topics.mailbox,
            number,
            received,
            topics: changes.topics.clone(),
            revision: changes.revision,
            timeout_ms: millis(wait),
        }
    }

    /// Sends a request that may `wait` at the member.
    async fn ask(&self, request: ChannelRequest, wait: Duration) -> Result<ChannelResponse, Error> {
        // This process's own node may always have an answer at once.
        tokio::task::coop::consume_budget().await;
        let rpc = self.client.internal().rpc();
        let request = Request::Channels(request);
        match rpc.call_with_soft_timeout(self.node, request, wait + ANSWER_TIMEOUT, MAX_DEADLINE).await {
            Ok(Response::Channels(response)) => Ok(response),
            Ok(Response::Refused(Refusal::BadRequest(why))) => Err(Error::Refused(why)),
            Ok(Response::Refused(Refusal::Denied(rights))) => Err(Error::Denied(rights)),
            Ok(Response::Refused(Refusal::Overloaded)) => Err(Error::Overloaded),
            Ok(response) if response == FAREWELL => {
                self.topics.note_mailbox_end(self.node);
                Err(self.client.unreachable())
            }
            Err(RpcError::Lost(RpcError::HUNG_UP)) => {
                self.topics.note_hang_up(self.node);
                Err(Error::TimedOut)
            }
            Ok(_) | Err(RpcError::Lost(_)) => Err(Error::TimedOut),
            Err(RpcError::NotSent(_)) => {
                let addresses = self.topics.state().members.get(&self.node).map(|it| it.addresses.clone());
                rpc.request_link(self.node, &addresses.unwrap_or_default());
                Err(self.client.unreachable())
            }
        }
    }

    /// Notes that a request with these changes has failed, and pauses.
    async fn fail(&self, changes: Vec<(Topic, u32)>, why: Error) {
        self.topics.note_failed(self.node, changes, why);
        sleep(PAUSE).await;
    }
}

fn millis(wait: Duration) -> u32 {
    u32::try_from(wait.as_millis()).unwrap_or(u32::MAX)
}

fn too_many(limit: usize) -> Error {
    Error::Refused(format!(
        "a member serves at most {limit} clients that listen to channels: share one client among subscriptions"
    ))
}
