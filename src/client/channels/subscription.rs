//! The subscription of a Rust program: a task that receives all messages, and queues those of its channels.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use futures::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::glob::{self, MAX_PATTERN_BYTES};
use super::{Topics, receive_all};
use crate::client::{Client, Error, KeyError, KeyErrorKind};
use roundtable_core::future::boxed;
use roundtable_core::state_machine::{LimitError, MAX_KEY_BYTES};
use roundtable_core::wire::{ChannelMessage, Rpc, Topic, TopicKind};

/// Messages that wait for one subscriber.
const MAX_UNREAD: usize = 16 * 1024;
/// Bytes of the messages that wait for one subscriber.
const MAX_UNREAD_BYTES: usize = 32 * 1024 * 1024;
/// Time between two checks whether the ticket is revoked.
const TICKET_CHECK: Duration = Duration::from_secs(1);

impl<R: Rpc> Client<R> {
    /// Receives what is [published](Client::publish) on a channel from now on. It needs the right to read all keys.
    ///
    /// Each subscription fetches all messages of the swarm, and a member serves 256 of them. So use one for all your
    /// channels.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// use futures::TryStreamExt as _;
    ///
    /// let mut news = client.subscribe("news").and("weather").await?;
    /// while let Some(message) = news.try_next().await? {
    ///     println!("{}", message.payload.escape_ascii());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe(&self, channel: impl AsRef<[u8]>) -> SubscriptionBuilder {
        SubscriptionBuilder { client: self.erased(), names: Vec::new(), kind: TopicKind::Channel }
            .and(channel)
    }
}

/// The options of [`Client::subscribe`]. Await it for a subscription that all living members know; that fails if one
/// doesn't answer within the client's deadline. Cancelling it has no effect.
#[derive(Debug)]
#[must_use = "nothing is received until this is awaited"]
pub struct SubscriptionBuilder {
    client: Client,
    /// At least one.
    names: Vec<Vec<u8>>,
    kind: TopicKind,
}

impl SubscriptionBuilder {
    /// Adds a channel.
    pub fn and(mut self, channel: impl AsRef<[u8]>) -> Self {
        self.names.push(channel.as_ref().to_vec());
        self
    }

    /// Takes all names as patterns, with `*`, `?` and `[a-z]` as in Redis.
    pub fn patterns(mut self) -> Self {
        self.kind = TopicKind::Pattern;
        self
    }

    fn wants(&self, ChannelMessage { channel, sharded, .. }: &ChannelMessage) -> bool {
        let is_pattern = self.kind == TopicKind::Pattern;
        !sharded
            && self.names.iter().any(|it| if is_pattern { glob::matches(it, channel) } else { it == channel })
    }

    async fn begin(self) -> Result<Subscription, KeyError> {
        let topics = Arc::new(Topics::new());
        let limit = if self.kind == TopicKind::Pattern { MAX_PATTERN_BYTES } else { MAX_KEY_BYTES };
        for name in &self.names {
            if name.len() > limit {
                let error = LimitError::TooLarge { what: "name", size: name.len(), limit };
                return Err(KeyError::new(name, Error::Limit(error)));
            }
            topics.set(self.kind, name, 1);
        }
        let (client, name) = (self.client.clone(), self.names[0].clone());
        let failed = |error: Error| KeyError::new(&name, error);
        client.link_with_member().await.map_err(failed)?;
        // Check the rights now, with a request that needs the same ones: the receiver would treat a denial as an
        // outage.
        let first = [Topic { kind: self.kind, name: name.clone().into() }];
        if let Err(denied @ Error::Denied(_)) = topics.listeners_elsewhere(&client, &first).await {
            return Err(failed(denied));
        }
        let ((sender, unread), (ready, mut is_ready)) = (mpsc::channel(MAX_UNREAD), watch::channel(false));
        let (missed, mut task) = (Arc::default(), JoinSet::new());
        task.spawn(boxed(self.receive(Arc::clone(&topics), ready, sender, Arc::clone(&missed))));
        let known = async {
            drop(is_ready.wait_for(|is_ready| *is_ready).await);
            topics.told().await;
        };
        timeout(client.deadline(), known).await.map_err(|_| failed(Error::TimedOut))?;
        Ok(Subscription { name, unread, missed, _task: task })
    }

    async fn receive(
        self,
        topics: Arc<Topics>,
        ready: watch::Sender<bool>,
        unread: mpsc::Sender<Unread>,
        missed: Arc<AtomicU64>,
    ) {
        let memory = Arc::new(Semaphore::new(MAX_UNREAD_BYTES));
        let queue = |ChannelMessage { channel, message, .. }| {
            let bytes = u32::try_from(channel.len() + message.len()).ok()?;
            let share = Arc::clone(&memory).try_acquire_many_owned(bytes).ok()?;
            unread.try_send(Ok((Message { channel: channel.into(), payload: message.into() }, share))).ok()
        };
        let deliver = |message| {
            if self.wants(&message) && queue(message).is_none() {
                missed.fetch_add(1, Ordering::Relaxed);
            }
        };
        let revoked = async {
            while !self.client.rpc().is_revoked() {
                sleep(TICKET_CHECK).await;
            }
        };
        tokio::select! {
            () = receive_all(&self.client, &ready, deliver) => {}
            () = topics.tell_all(&self.client) => {}
            () = revoked => drop(unread.send(Err(Error::Revoked)).await),
        }
    }
}

impl IntoFuture for SubscriptionBuilder {
    type Output = Result<Subscription, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.begin())
    }
}

/// A message with its share of the subscriber's memory, or why no more will come.
type Unread = Result<(Message, OwnedSemaphorePermit), Error>;

/// A message that was published.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Its channel.
    pub channel: Vec<u8>,
    /// What the publisher sent.
    pub payload: Vec<u8>,
}

/// The stream of messages from [`Client::subscribe`]. Dropping it unsubscribes; cancelling a wait for the next loses none.
///
/// It goes on after any outage, but messages of that time may be lost without notice. If more than 16,384 messages or
/// 32 MiB are unread, it reports [`KeyErrorKind::Missed`] and goes on. It ends with an error if the ticket is revoked.
#[derive(Debug)]
pub struct Subscription {
    name: Vec<u8>,
    unread: mpsc::Receiver<Unread>,
    missed: Arc<AtomicU64>,
    _task: JoinSet<()>,
}

impl Stream for Subscription {
    type Item = Result<Message, KeyError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let missed @ 1.. = self.missed.swap(0, Ordering::Relaxed) {
            return Poll::Ready(Some(Err(KeyError::new(&self.name, KeyErrorKind::Missed(missed)))));
        }
        let next = self.unread.poll_recv(context);
        next.map_ok(|(message, _)| message).map_err(|error| KeyError::new(&self.name, error))
    }
}
