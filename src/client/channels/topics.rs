//! What the clients of one server listen to. The server tells every member, so that each can count for the whole swarm.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::client::{AnyRpc, Client, Error, unexpected};
use roundtable_core::future::{ALL_AT_ONCE, join_all};
use roundtable_core::id::NodeId;
use roundtable_core::membership::MemberState;
use roundtable_core::sync::lock;
use roundtable_core::wire::{
    ChannelRequest, ChannelResponse, MAX_TOPICS, Request, Response, Rpc, Topic, TopicKind,
};

/// A server tells members at least this often that it is still there. They have as long to answer.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause before the topics are sent again to a member that didn't accept them.
const PAUSE: Duration = Duration::from_millis(100);

/// The topics of a server.
#[derive(Debug)]
pub struct Topics {
    server: u128,
    state: Mutex<TopicCounts>,
    changed: Notify,
    /// The revision that the members were told last.
    told: watch::Sender<u64>,
    requests: AtomicU64,
}

#[derive(Debug, Default)]
struct TopicCounts {
    // Invariant: no count is 0.
    counts: BTreeMap<Topic, u32>,
    /// What members were not told yet.
    changes: BTreeMap<Topic, u32>,
    revision: u64,
}

impl Default for Topics {
    fn default() -> Self {
        Self::new()
    }
}

impl Topics {
    pub(crate) fn new() -> Self {
        let (state, changed, told) = (Mutex::default(), Notify::new(), watch::Sender::new(0));
        Self { server: rand::random(), state, changed, told, requests: AtomicU64::new(0) }
    }

    /// Records how many clients listen to a topic.
    pub fn set(&self, kind: TopicKind, name: &[u8], clients: usize) {
        let (topic, count) =
            (Topic { kind, name: Bytes::copy_from_slice(name) }, u32::try_from(clients).unwrap_or(u32::MAX));
        let mut state = lock(&self.state);
        if count > 0 {
            state.counts.insert(topic.clone(), count);
        } else {
            state.counts.remove(&topic);
        }
        state.changes.insert(topic, count);
        state.revision += 1;
        self.changed.notify_one();
    }

    /// Waits until the members that answer know all changes so far.
    pub async fn told(&self) {
        let revision = lock(&self.state).revision;
        drop(self.told.subscribe().wait_for(|told| *told >= revision).await);
    }

    /// Tells all members, until it is dropped.
    pub async fn tell_all(&self, client: &Client) {
        // The members that know all but the last changes.
        let mut in_step = BTreeSet::new();
        loop {
            let view = client.known_view().await;
            let (revision, changes) = {
                let mut state = lock(&self.state);
                (state.revision, Vec::from_iter(std::mem::take(&mut state.changes)))
            };
            let members =
                view.iter().flat_map(|view| view.holders()).filter(|it| it.state == MemberState::Alive);
            let nodes: Vec<_> = members.map(|member| member.node).collect();
            let told =
                nodes.iter().map(|node| self.tell(client.rpc(), *node, in_step.contains(node), &changes));
            let told = join_all(ALL_AT_ONCE, told).await;
            let pause = if told.contains(&false) { PAUSE } else { INTERVAL };
            in_step =
                nodes.into_iter().zip(told).filter_map(|(node, is_told)| is_told.then_some(node)).collect();
            self.told.send_replace(revision);
            drop(timeout(pause, self.changed.notified()).await);
        }
    }

    /// Tells a member the changes, or else everything. Returns whether it is in step.
    async fn tell(&self, rpc: &AnyRpc, node: NodeId, is_in_step: bool, changes: &[(Topic, u32)]) -> bool {
        if is_in_step {
            return self.send(rpc, node, false, changes).await;
        }
        // Send an empty list first, so that the topics are copied only for a member that understands the request.
        if !self.send(rpc, node, true, &[]).await {
            return false;
        }
        let all = Vec::from_iter(lock(&self.state).counts.clone());
        self.send(rpc, node, false, &all).await
    }

    async fn send(&self, rpc: &AnyRpc, node: NodeId, is_first: bool, mut rest: &[(Topic, u32)]) -> bool {
        loop {
            let (topics, later) = rest.split_at(rest.len().min(MAX_TOPICS));
            let number = self.requests.fetch_add(1, Ordering::Relaxed);
            let request =
                ChannelRequest::Listen { server: self.server, number, is_first, topics: topics.to_vec() };
            let answer = rpc.call(node, Request::Channels(request), INTERVAL).await;
            let is_noted = matches!(answer, Ok(Response::Channels(ChannelResponse::Noted(true))));
            if !is_noted || later.is_empty() {
                return is_noted;
            }
            rest = later;
        }
    }

    /// How many clients of other servers get a message to this channel.
    pub async fn receivers_elsewhere(&self, client: &Client, topic: Topic) -> Result<usize, Error> {
        let counts = counts(client, ChannelRequest::Receivers { server: self.server, topic }).await?;
        Ok(counts.into_iter().sum())
    }

    /// How many clients of other servers listen to each of these topics. May leave out those at the end that have none.
    pub async fn listeners_elsewhere(&self, client: &Client, topics: &[Topic]) -> Result<Vec<usize>, Error> {
        let mut all = Vec::new();
        for topics in topics.chunks(MAX_TOPICS) {
            all.extend(
                counts(client, ChannelRequest::Count { server: self.server, topics: topics.to_vec() })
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
            let page =
                match ask(client, ChannelRequest::Topics { server: self.server, from: Topic { kind, name } })
                    .await?
                {
                    Some(ChannelResponse::Topics(page)) => page,
                    Some(_) => return Err(unexpected()),
                    None => Vec::new(),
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
        Some(ChannelResponse::Counted(counts)) => {
            Ok(counts.into_iter().map(|count| count as usize).collect())
        }
        Some(_) => Err(unexpected()),
        None => Ok(Vec::new()),
    }
}

/// `None`: the member runs a program that does not count subscribers.
async fn ask(client: &Client, request: ChannelRequest) -> Result<Option<ChannelResponse>, Error> {
    match client.ask_about_channels(request).await {
        Err(Error::Unfinished | Error::Refused(_)) => Ok(None),
        Err(Error::Unknown) => Err(Error::TimedOut),
        answer => answer.map(Some),
    }
}
