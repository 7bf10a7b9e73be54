//! Messages to those who listen to a channel now. A node keeps them in memory, outside its protocol task.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundtable_core::codec::{Retired, at_most};

/// Maximum number of messages in a [`ChannelResponse::Received`].
pub const MAX_RECEIVED: usize = 4096;
/// Maximum number of topics in a request or an answer.
pub const MAX_TOPICS: usize = 256;

/// A request about channels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChannelRequest {
    /// Put a message into the node's mailboxes that want it. Answered by [`ChannelResponse::Published`].
    Publish(ChannelMessage),
    /// A placeholder.
    Receive(Retired),
    /// A placeholder.
    Listen(Retired),
    /// Count the clients that listen to each of these topics. Answered by [`ChannelResponse::Counted`].
    Count {
        /// The server that asks. Its own clients are left out.
        server: u128,
        /// At most [`MAX_TOPICS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TOPICS>")]
        topics: Vec<Topic>,
    },
    /// Counts the subscribers of one topic, including those of patterns that match it.
    Receivers {
        /// The server that asks. Its own clients are left out.
        server: u128,
        /// The channel of a message.
        topic: Topic,
    },
    /// List the topics of one kind that clients listen to. Answered by [`ChannelResponse::Topics`].
    Topics {
        /// The server that asks. Its own clients are left out.
        server: u128,
        /// The kind of the topics, and the first name to list.
        from: Topic,
    },
    /// Change the topics of a mailbox, and fetch its messages. Answered by [`ChannelResponse::Fetched`].
    Fetch(Box<MailboxFetch>),
    /// A first [`ChannelRequest::Fetch`], whose mailbox begins with all messages that the node has taken since its start.
    /// If the node no longer has them, it opens no mailbox, and answers [`ChannelResponse::NoMailbox`].
    FetchFromStart {
        /// The request that opens the mailbox.
        fetch: Box<MailboxFetch>,
        /// The revision with which those messages are stamped.
        revision: u64,
    },
}

/// A [`ChannelRequest::Fetch`]. It may safely be cancelled or repeated under a new number: the node keeps the messages of
/// an answer until the next request says that they have arrived.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MailboxFetch {
    /// The random number of the mailbox. It also stands for the `server` of other requests.
    pub mailbox: u128,
    /// From 1, and higher with each request, so that a late one has no effect.
    pub number: u64,
    /// The number of the last request that was answered with `Fetched`. 0 opens an empty mailbox.
    pub received: u64,
    /// How many subscribers each of these topics has now; 0 removes it. At most [`MAX_TOPICS`].
    #[serde(deserialize_with = "at_most::<_, _, MAX_TOPICS>")]
    pub topics: Vec<(Topic, u32)>,
    /// The mailbox stamps further messages with this, so that the client can keep earlier ones from a new subscriber.
    pub revision: u64,
    /// How long to wait for a message, at most [`MAX_WAIT_MS`](super::MAX_WAIT_MS).
    pub timeout_ms: u32,
}

/// What a client can listen to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Topic {
    /// What the name means.
    pub kind: TopicKind,
    /// The name.
    pub name: Bytes,
}

/// A channel, or all channels that fit a pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TopicKind {
    /// One channel.
    Channel,
    /// A channel that a Redis Cluster would keep at some of its nodes.
    Shard,
    /// All channels that fit, except those of shards.
    Pattern,
}

/// A message that was published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelMessage {
    /// The name of the channel.
    pub channel: Bytes,
    /// The message itself.
    pub message: Bytes,
    /// Whether the channel is one of those that Redis calls sharded: they have names of their own, and no patterns.
    pub sharded: bool,
}

/// The answer to a [`ChannelRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChannelResponse {
    /// The node's mailboxes that want the message have it.
    Published,
    /// A placeholder.
    Received(Retired),
    /// A message exceeds its limit.
    TooLong,
    /// A placeholder.
    Noted(Retired),
    /// The number of clients for each topic.
    Counted(#[serde(deserialize_with = "at_most::<_, _, MAX_TOPICS>")] Vec<u32>),
    /// The names of the first topics, in order. More may follow if there are [`MAX_TOPICS`].
    Topics(#[serde(deserialize_with = "at_most::<_, _, MAX_TOPICS>")] Vec<Bytes>),
    /// The mailbox has the topics of the request.
    Fetched {
        /// In the order in which they were published here, each with its revision. At most [`MAX_RECEIVED`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RECEIVED>")]
        messages: Vec<(u64, ChannelMessage)>,
        /// How many messages of each topic the mailbox had no space for. At most [`MAX_TOPICS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_TOPICS>")]
        lost: Vec<(Topic, u64)>,
    },
    /// The mailbox is gone: it has no topic left, it has expired, or the node has restarted.
    NoMailbox,
    /// The node has reached its limit of mailboxes, and has opened none.
    TooManyMailboxes,
    /// The node has no memory for these topics, and has changed none.
    TooManyTopics,
}
