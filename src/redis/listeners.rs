//! Counts the clients that listen to channels: those of this server, and those of others as a member knows them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::channels::Kind;
use super::glob;
use super::reply::Reply;
use super::store::Store;
use crate::client::Error;
use crate::wire::{ChannelMessage, Topic};

/// A question about those who listen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Listeners {
    /// How many would get this message.
    Receivers(ChannelMessage),
    /// How many listen to each of these.
    Of(Vec<Topic>),
    /// The channels of this kind that fit the pattern.
    Names(Kind, Option<Vec<u8>>),
    /// The number of different patterns.
    Patterns,
}

impl Store<'_> {
    pub(super) async fn listeners(&self, question: Listeners) -> Result<Reply, Error> {
        let channels = &self.shared.channels;
        Ok(match question {
            Listeners::Receivers(message) => Reply::count(self.receivers(&message).await?),
            Listeners::Of(topics) => {
                let mut others =
                    channels.topics.listeners_elsewhere(&self.client()?, &topics).await?.into_iter();
                let counts = topics.into_iter().flat_map(|Topic { kind, name }| {
                    let count = channels.listeners(kind, &name) + others.next().unwrap_or(0);
                    [Reply::bulk(name), Reply::count(count)]
                });
                Reply::Array(counts.collect())
            }
            Listeners::Names(kind, pattern) => {
                let fits = |name: &Bytes| pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name));
                let names = Reply::Array(
                    self.topics(kind).await?.into_iter().filter(fits).map(Reply::bulk).collect(),
                );
                self.count(names.memory())?;
                names
            }
            Listeners::Patterns => Reply::count(self.topics(Kind::Pattern).await?.len()),
        })
    }

    pub(super) async fn receivers(&self, message: &ChannelMessage) -> Result<usize, Error> {
        let channels = &self.shared.channels;
        let kind = if message.sharded { Kind::Shard } else { Kind::Channel };
        let topic = Topic { kind, name: message.channel.clone() };
        Ok(channels.receivers(message) + channels.topics.receivers_elsewhere(&self.client()?, topic).await?)
    }

    async fn topics(&self, kind: Kind) -> Result<BTreeSet<Bytes>, Error> {
        let channels = &self.shared.channels;
        let others = channels.topics.names_elsewhere(&self.client()?, kind).await?;
        Ok(others.into_iter().chain(channels.names(kind).into_iter().map(Bytes::from)).collect())
    }
}
