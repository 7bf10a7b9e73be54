//! The subscription of a Rust application.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::Stream;
use futures::future::BoxFuture;

use super::rules::check;
use super::subscribers::Subscriber;
use crate::handle::{Client, Error, KeyError};
use roundtable_wire::{ChannelMessage, ChannelRequest, Request, Topic, TopicKind};

/// # Channels and shards
impl Client {
    /// Receives what is [published](Client::publish) on a channel from now on. It needs the right to read all keys.
    ///
    /// Subscriptions are cheap: those of a client and its clones share one mailbox at each member, which gets only their
    /// channels.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::KeyError> {
    /// # use roundtable_client::{KeyError, KeyErrorKind};
    /// use futures::StreamExt as _;
    ///
    /// let mut news = client.subscribe("news").and("weather").await?;
    /// while let Some(next) = news.next().await {
    ///     match next {
    ///         Ok(message) => println!("{}", message.payload.escape_ascii()),
    ///         // The failure of any member can cause this, and the subscription goes on.
    ///         Err(KeyError { kind: KeyErrorKind::Missed(_), .. }) => println!("some news may be missing"),
    ///         Err(error) => return Err(error),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe(&self, channel: impl AsRef<[u8]>) -> SubscriptionBuilder {
        SubscriptionBuilder {
            client: self.clone(),
            names: Vec::new(),
            kind: TopicKind::Channel,
            reports_gaps: false,
        }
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
    reports_gaps: bool,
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

    /// Also reports [`Missed(0)`](crate::KeyErrorKind::Missed) whenever a member has come, gone or restarted. That covers
    /// a quiet member that crashes in the moment between taking a message and sending it on, which leaves no other sign.
    pub fn report_gaps(mut self) -> Self {
        self.reports_gaps = true;
        self
    }

    async fn begin(self) -> Result<Subscription, KeyError> {
        let Self { client, names, kind, reports_gaps } = self;
        let name = names[0].clone();
        let failed = |error: Error| KeyError::new(&name, error);
        let topics: BTreeSet<_> = names.into_iter().map(|name| Topic { kind, name: name.into() }).collect();
        for topic in &topics {
            check(topic).map_err(|error| KeyError::new(&topic.name, Error::Limit(error)))?;
        }
        // The task that fetches has all rights of the client, and this clone may have fewer.
        let fetching = Request::Channels(ChannelRequest::Count { server: 0, topics: Vec::new() });
        client.check_rights(&fetching).map_err(failed)?;
        client.link_with_member().await.map_err(failed)?;
        let subscriber = Subscriber::join(&client, topics);
        let confirmed = client
            .shared
            .ending
            .ended
            .run_until_cancelled(subscriber.confirmed(client.internal().deadline()));
        confirmed.await.unwrap_or(Err(Error::Closed)).map_err(failed)?;
        subscriber.begin(reports_gaps);
        Ok(Subscription { name, subscriber })
    }
}

impl IntoFuture for SubscriptionBuilder {
    type Output = Result<Subscription, KeyError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.begin())
    }
}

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
/// If messages come faster than they are fetched or read, it reports [`Missed`](crate::KeyErrorKind::Missed) and goes on.
/// Up to 16,384 messages or 32 MiB may be unread. A message that fits several of its patterns may count for each.
///
/// A join, an orderly stop or an outage of up to 10 s loses nothing. It reports `Missed(0)` after a longer outage, and
/// after the end of a member that was out of reach, or whose messages were flowing. Then reload what the messages were
/// about. See also [`SubscriptionBuilder::report_gaps`]. It ends with an error if the ticket is revoked, or the client ends.
#[derive(Debug)]
pub struct Subscription {
    name: Vec<u8>,
    subscriber: Subscriber,
}

impl Stream for Subscription {
    type Item = Result<Message, KeyError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.subscriber.poll_next(context).map_err(|kind| KeyError::new(&self.name, kind));
        next.map_ok(|ChannelMessage { channel, message, .. }| Message {
            channel: channel.into(),
            payload: message.into(),
        })
    }
}
