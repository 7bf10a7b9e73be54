//! Asks a member who else listens, for `PUBLISH` and `PUBSUB`.

use bytes::Bytes;

use super::Topics;
use crate::handle::{Client, Error};
use crate::routing::call::unexpected;
use roundtable_wire::{ChannelRequest, ChannelResponse, MAX_TOPICS, Topic, TopicKind};

impl Topics {
    /// How many clients of other servers get a message to this channel.
    pub async fn receivers_elsewhere(&self, client: &Client, topic: Topic) -> Result<usize, Error> {
        let counts = counts(client, ChannelRequest::Receivers { server: self.mailbox, topic }).await?;
        Ok(counts.into_iter().sum())
    }

    /// How many clients of other servers listen to each of these topics. May leave out those at the end that have none.
    pub async fn listeners_elsewhere(&self, client: &Client, topics: &[Topic]) -> Result<Vec<usize>, Error> {
        let mut all = Vec::new();
        for topics in topics.chunks(MAX_TOPICS) {
            all.extend(
                counts(client, ChannelRequest::Count { server: self.mailbox, topics: topics.to_vec() })
                    .await?,
            );
        }
        Ok(all)
    }

    /// The names of one kind that clients of other servers listen to.
    pub async fn names_elsewhere(&self, client: &Client, kind: TopicKind) -> Result<Vec<Bytes>, Error> {
        let mut all: Vec<Bytes> = Vec::new();
        loop {
            let name = all.last().map_or_else(Bytes::new, |last| [last, &[0][..]].concat().into());
            let ChannelResponse::Topics(page) =
                ask(client, ChannelRequest::Topics { server: self.mailbox, from: Topic { kind, name } })
                    .await?
            else {
                return Err(unexpected());
            };
            let is_last = page.len() < MAX_TOPICS;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }
}

async fn counts(client: &Client, request: ChannelRequest) -> Result<Vec<usize>, Error> {
    match ask(client, request).await? {
        ChannelResponse::Counted(counts) => Ok(counts.into_iter().map(|count| count as usize).collect()),
        _ => Err(unexpected()),
    }
}

async fn ask(client: &Client, request: ChannelRequest) -> Result<ChannelResponse, Error> {
    match client.ask_about_channels(request).await {
        Err(Error::Unknown) => Err(Error::TimedOut),
        answer => answer,
    }
}
