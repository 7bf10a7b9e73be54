//! Commands that are not about the keys that they name.

use std::collections::BTreeSet;

use tokio::time::timeout;

use super::keyspace::{KeysWanted, PARALLEL_PARTITIONS, total};
use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::ServerCommand;
use crate::redis::reply::Reply;
use roundtable_client::Error;
use roundtable_client::channels::glob;
use roundtable_client::health::is_small;
use roundtable_client::internal::unexpected;
use roundtable_client::location::KeyLocation;
use roundtable_core::id::NodeId;
use roundtable_core::os::resident_bytes;
use roundtable_net::Rpc as _;
use roundtable_net::future::join_all;
use roundtable_state_machine::Database;
use roundtable_wire::{ChannelMessage, MemoryStatus, NodeStatus, Topic, TopicKind};

impl PipelineStore<'_> {
    pub(super) async fn server_command(&self, command: ServerCommand) -> Result<Reply, ExecFailure> {
        let names = |names: Vec<Vec<u8>>| Reply::Array(names.into_iter().map(Reply::Bulk).collect());
        let channels = &self.shared.channels;
        Ok(match command {
            ServerCommand::Scan { database, cursor, count, pattern, kind } => {
                let (mut keys, next) = self
                    .scan(
                        KeysWanted { database, prefix: glob::literal_prefix(&pattern), kind },
                        cursor,
                        count,
                    )
                    .await?;
                keys.retain(|key| glob::matches(&pattern, key));
                Reply::Array(vec![Reply::bulk(next.to_string()), names(keys)])
            }
            ServerCommand::Keys { database, pattern } => {
                match timeout(self.client.internal().deadline(), self.keys(database, &pattern)).await {
                    Ok(keys) => names(keys?),
                    Err(_) => {
                        return Err(ExecFailure::Refused(Reply::error("too many keys for KEYS: use SCAN")));
                    }
                }
            }
            ServerCommand::RandomKey(database) => {
                self.random_key(database).await?.map_or(Reply::Nil, Reply::Bulk)
            }
            ServerCommand::Size(database) => Reply::count(total(&self.sizes().await?, database).0),
            ServerCommand::Flush(database) => self.flush(database).await?,
            ServerCommand::Info { text, memory, keyspace } => {
                Reply::Text(self.info(text, memory, keyspace).await)
            }
            ServerCommand::Settings(mut settings) => {
                let limit = self.data_memory().await.map(|memory| memory.limit.to_string());
                settings.extend(limit.map(|limit| (Reply::bulk("maxmemory"), Reply::bulk(limit))));
                Reply::Map(settings)
            }
            ServerCommand::Replicas => Reply::count(self.replicas().await?),
            ServerCommand::Where { key } => self.location(&key).await?,
            ServerCommand::Publish(message) => {
                // Count before publishing, as a subscriber may leave as soon as it has the message.
                let receivers = self.receivers(&message).await?;
                self.client()?.internal().publish_message(message).await?;
                Reply::count(receivers)
            }
            ServerCommand::Receivers(message) => Reply::count(self.receivers(&message).await?),
            ServerCommand::Subscribers(topics) => {
                let others = channels.topics.listeners_elsewhere(&self.client()?, &topics).await?;
                let counts = topics.into_iter().enumerate().flat_map(|(at, Topic { kind, name })| {
                    let count = channels.listeners(kind, &name) + others.get(at).unwrap_or(&0);
                    [Reply::bulk(name), Reply::count(count)]
                });
                Reply::Array(counts.collect())
            }
            ServerCommand::Channels(kind, pattern) => {
                let fits = |name: &Vec<u8>| pattern.as_ref().is_none_or(|it| glob::matches(it, name));
                let names = names(self.topics(kind).await?.into_iter().filter(fits).collect());
                self.count(names.memory()).map(|()| names)?
            }
            ServerCommand::Patterns => Reply::count(self.topics(TopicKind::Pattern).await?.len()),
            ServerCommand::Sentinel(question) => self.sentinel(question).await?,
        })
    }

    /// Adds sections to the answer of `INFO`. Clients begin with it, so it leaves out what no node can tell now.
    async fn info(&self, text: String, memory: bool, keyspace: bool) -> String {
        let data = async { if memory { self.data_memory().await } else { None } };
        let sizes = async { if keyspace { self.sizes().await.ok() } else { None } };
        let (data, sizes) = tokio::join!(data, sizes);
        let mut lines = vec![text];
        if memory {
            lines.push("# Memory\r\n".to_owned());
            for (name, bytes) in
                data.iter().flat_map(|it| [("used_memory", it.used), ("maxmemory", it.limit)])
            {
                lines.push(format!("{name}:{bytes}\r\n{name}_human:{}\r\n", human(bytes)));
            }
            lines.extend(resident_bytes().map(|bytes| format!("used_memory_rss:{bytes}\r\n")));
            lines.push("maxmemory_policy:noeviction\r\n\r\n".to_owned());
        }
        // Without its lines, this section would say that there are no keys.
        let Some(sizes) = sizes else { return lines.concat() };
        lines.push("# Keyspace\r\n".to_owned());
        for database in Database::all() {
            if let (keys @ 1.., expiring) = total(&sizes, database) {
                lines.push(format!("db{database}:keys={keys},expires={expiring},avg_ttl=0\r\n"));
            }
        }
        lines.concat()
    }

    /// A write is answered when a majority of its partition's voters has it: with two or more, another member.
    async fn replicas(&self) -> Result<usize, Error> {
        let client = self.client()?;
        let view = client.view().await?;
        let mut present: Vec<_> = view.holders().map(|member| member.node).collect();
        if !is_small(&view) {
            present.retain(|node| view.leaders.contains(&Some(*node)));
        }
        let statuses =
            join_all(PARALLEL_PARTITIONS, present.into_iter().map(|node| client.status(node))).await;
        Ok(usize::from(has_copies(view.partitions, statuses.iter().flatten())))
    }

    async fn location(&self, key: &[u8]) -> Result<Reply, Error> {
        let view = self.client()?.view().await?;
        let location = KeyLocation::look(&self.client()?, key, &view).await.ok_or_else(unexpected)?;
        let name = |node: &NodeId| Reply::bulk(node.to_string());
        Ok(Reply::fields([
            ("partition", Reply::count(location.partition.0)),
            ("partitions", Reply::count(location.partitions)),
            ("leader", location.leader.as_ref().map_or(Reply::Nil, name)),
            ("replicas", Reply::Array(location.replicas.iter().map(name).collect())),
        ]))
    }

    /// The memory for data of this node. A process without data tells that of the fullest among some linked nodes.
    async fn data_memory(&self) -> Option<MemoryStatus> {
        let client = self.client().ok()?;
        if let Some(local) = client.internal().rpc().home() {
            let status = client.status(local).await.ok()?;
            if !status.replicas.is_empty() {
                return Some(status.memory);
            }
        }
        let linked = client.internal().rpc().linked().into_iter().take(PARALLEL_PARTITIONS);
        let statuses = join_all(PARALLEL_PARTITIONS, linked.map(|node| client.status(node))).await;
        let memories = statuses.into_iter().flatten().map(|status| status.memory);
        memories.max_by_key(|memory| (u128::from(memory.used) << 64).checked_div(memory.limit.into()))
    }

    async fn receivers(&self, message: &ChannelMessage) -> Result<usize, Error> {
        let channels = &self.shared.channels;
        let kind = if message.sharded { TopicKind::Shard } else { TopicKind::Channel };
        let topic = Topic { kind, name: message.channel.clone() };
        Ok(channels.receivers(message) + channels.topics.receivers_elsewhere(&self.client()?, topic).await?)
    }

    async fn topics(&self, kind: TopicKind) -> Result<BTreeSet<Vec<u8>>, Error> {
        let channels = &self.shared.channels;
        let others = channels.topics.names_elsewhere(&self.client()?, kind).await?;
        Ok(others.into_iter().map(Vec::from).chain(channels.names(kind)).collect())
    }
}

/// Whether each partition has more than one voter.
fn has_copies<'a>(partitions: u32, statuses: impl Iterator<Item = &'a NodeStatus> + Clone) -> bool {
    let copied = statuses
        .clone()
        .flat_map(|status| &status.replicas)
        .filter(|replica| replica.has_quorum && replica.voters.len() > 1)
        .map(|replica| replica.partition);
    copied.collect::<BTreeSet<_>>() == NodeStatus::partitions(partitions, statuses)
}

/// A size as Redis writes it: `1.50M`.
fn human(bytes: u64) -> String {
    let unit = [(30, 'G'), (20, 'M'), (10, 'K')].into_iter().find(|(bits, _)| bytes >> bits > 0);
    unit.map_or(format!("{bytes}B"), |(bits, letter)| {
        format!("{}.{:02}{letter}", bytes >> bits, (bytes.saturating_mul(100) >> bits) % 100)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{replica, status};
    use roundtable_wire::PartitionStatus;

    #[test]
    fn a_node_that_has_joined_but_copied_nothing_yet_confirms_nothing() {
        let replica = |partition, voters: &[u8]| PartitionStatus {
            has_quorum: true,
            ..replica(partition, voters, (9, 1))
        };
        let alone = status(1, vec![replica(0, &[1, 2]), replica(1, &[1])]);
        assert!(!has_copies(2, [&alone, &status(2, vec![replica(0, &[1, 2])])].into_iter()));
        let copied = status(2, vec![replica(1, &[1, 2])]);
        assert!(has_copies(2, [&alone, &copied].into_iter()));
    }
}
