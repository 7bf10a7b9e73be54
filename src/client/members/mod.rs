//! The swarm's members for applications: a list, and its changes as a stream.
//!
//! A watch leaves a request with one node, which answers when its list differs. The client computes the events from two
//! lists. So it can go on through any other node, and no node keeps anything for it.

mod events;
mod newest;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::stream::{self, BoxStream, Stream, StreamExt as _};

pub use events::MemberEvent;

use crate::handle::{Client, Error};
use events::KnownMembers;
use newest::NewestList;
use roundtable_core::id::NodeId;
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{
    ChangeLabels, Labels, ListMembers, Listed as _, MemberInfo, MemberList, NodeResponse, Presence, Refusal,
    Response, View,
};
use tracing::warn;

/// Time for a node to answer, beyond its wait for a change.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Pause before the next node is asked.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How many members are dialled when a node takes most for dead, and how long their links may take.
const SECOND_OPINIONS: (usize, Duration) = (3, Duration::from_millis(300));

impl Client {
    /// The swarm's members, to list or to watch. They come from gossip, so they need no quorum.
    ///
    /// ```no_run
    /// # async fn example(client: roundtable_client::Client) -> Result<(), roundtable_client::Error> {
    /// let mut events = client.members().label("role", "web").watch();
    /// while let Some(event) = events.next().await {
    ///     println!("{:?}", event?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn members(&self) -> Members {
        Members { client: self.clone(), labels: Vec::new() }
    }

    /// Gives a running member these labels, and keeps its others. Returns all that it has then. It needs admin rights. A
    /// node of `roundtable up` saves the change in its data directory. Any other node keeps it until it stops.
    ///
    /// # Errors
    /// [`Error::Refused`] if the labels would be too long together. [`Error::Unknown`]: they may have changed.
    pub async fn set_labels(&self, node: NodeId, labels: Labels) -> Result<Labels, Error> {
        self.change_labels(node, ChangeLabels { set: labels, unset: Vec::new() }).await
    }

    /// Takes a label from a running member, if it has it. Otherwise as [`set_labels`](Self::set_labels).
    ///
    /// # Errors
    /// [`Error::Unknown`]: the label may be gone.
    pub async fn remove_label(&self, node: NodeId, name: &str) -> Result<Labels, Error> {
        self.change_labels(node, ChangeLabels { set: Labels::default(), unset: vec![name.to_owned()] }).await
    }

    async fn change_labels(&self, node: NodeId, change: ChangeLabels) -> Result<Labels, Error> {
        Ok(self.internal().ask(node, change).await?.marked_if(false))
    }
}

/// A choice of members; see [`Client::members`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Members {
    client: Client,
    labels: Vec<(String, String)>,
}

impl Members {
    /// Only the members with this label. If repeated, only those with all.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.labels.push((name.into(), value.into()));
        self
    }

    /// The members as one node sees them, including those that have stopped, died or left recently.
    ///
    /// # Errors
    /// If no node answered before the deadline.
    pub async fn list(&self) -> Result<Vec<MemberInfo>, Error> {
        let list = unmarked(ListSource::default().next(&self.client).await?);
        Ok(list.members.into_iter().filter(|member| self.wants(member)).collect())
    }

    /// The list, then its changes. Changes between two reads of the stream may appear as one.
    ///
    /// The stream shows what one node sees: if that node is cut off, the others die. A connection goes on through another
    /// node when it loses its own, or when that is cut off and another sees more. The stream yields an error after
    /// each deadline without an answer, and ends only after [`Error::Closed`].
    pub fn watch(self) -> MemberEvents {
        let start = (self, ListSource::default(), KnownMembers::default());
        let batches = stream::unfold(Some(start), |state| async move {
            let (choice, mut source, mut known) = state?;
            let events = match source.next_newest(&choice.client).await {
                Ok(list) => known.update(unmarked(list), |it| choice.wants(it)).into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            };
            let goes_on = events != [Err(Error::Closed)];
            Some((stream::iter(events), goes_on.then_some((choice, source, known))))
        });
        MemberEvents(batches.flatten().boxed())
    }

    fn wants(&self, member: &MemberInfo) -> bool {
        self.labels.iter().all(|(name, value)| member.labels.get(name) == Some(value))
    }
}

/// The stream of [`Members::watch`].
#[must_use]
pub struct MemberEvents(BoxStream<'static, Result<MemberEvent, Error>>);

impl MemberEvents {
    /// Waits for the next event. Nothing is lost if this is cancelled.
    pub async fn next(&mut self) -> Option<Result<MemberEvent, Error>> {
        self.0.next().await
    }
}

impl Stream for MemberEvents {
    type Item = Result<MemberEvent, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

impl std::fmt::Debug for MemberEvents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemberEvents")
    }
}

/// Fetches lists from one node for as long as it answers: two nodes see a change at different times.
#[derive(Default)]
struct ListSource {
    /// The node that sent the last list, and that list.
    last: Option<(NodeId, MemberList)>,
    attempts: usize,
    newest: NewestList,
    /// Whether that node was cut off then.
    is_cut_off: bool,
}

/// The list without the label that only says that a change is saved.
fn unmarked(mut list: MemberList) -> MemberList {
    for member in list.members.iter_mut().filter(|member| member.labels.is_marked()) {
        member.labels = member.labels.marked_if(false);
    }
    list
}

fn count_of(list: &MemberList, presence: Presence) -> usize {
    list.members.iter().filter(|it| it.presence == presence).count()
}

/// Asks the node that has sent a list whether it is cut off.
async fn is_cut_off(client: &Client, node: Option<NodeId>, list: &MemberList) -> bool {
    let Some(node) = node.filter(|_| count_of(list, Presence::Dead) > 0) else { return false };
    let response = client.shared.router.rpc.call(node, View.into(), ANSWER_LIMIT).await;
    let has_stopped =
        |node| list.members.iter().any(|it| it.node == node && it.presence == Presence::Stopped);
    response.ok().and_then(View::answer_in).is_some_and(|view| view.is_cut_off(has_stopped))
}

impl ListSource {
    /// The next list, without what it undoes only because its node lags.
    async fn next_newest(&mut self, client: &Client) -> Result<MemberList, Error> {
        if self.newest.has_doubts() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        let was_cut_off = self.is_cut_off;
        let list = self.next(client).await?;
        if self.is_cut_off && !was_cut_off {
            warn!("the node that answers is cut off, or the members that it misses are down");
        }
        Ok(self.newest.take(self.last.as_ref().map(|(node, _)| *node), list, client.internal().now()))
    }

    /// Waits for a change at the same node, or else takes the list of another.
    async fn next(&mut self, client: &Client) -> Result<MemberList, Error> {
        let router = &client.shared.router;
        let mut failing_since = None;
        loop {
            client.check_open()?;
            let (node, known) = match self.last.take() {
                // A doubt ends without a change.
                Some((node, list)) => (Some(node), (!self.newest.has_doubts()).then_some(list)),
                None => (router.node_for(None, self.attempts).await, None),
            };
            let limit = ANSWER_LIMIT + known.as_ref().map_or(Duration::ZERO, |_| ListMembers::WAIT);
            let request = ListMembers { known: known.as_ref().map(MemberList::checksum) };
            let response = match node {
                Some(node) => router.rpc.call(node, request.into(), limit).await.ok(),
                None => None,
            };
            let error = match response {
                Some(Response::Node(NodeResponse::ListMembers(list))) => {
                    self.is_cut_off = is_cut_off(client, node, &list).await;
                    let (node, list) = match self.second_opinion(client, &list).await {
                        Some((other, list)) => (Some(other), list),
                        None => (node, list),
                    };
                    self.last = node.map(|node| (node, list.clone()));
                    // The router needs the new addresses, to find another node when this one is gone.
                    router.fetch().await;
                    return Ok(list);
                }
                Some(Response::Unchanged) if let Some(known) = known => {
                    if let Some((other, list)) = self.second_opinion(client, &known).await {
                        self.last = Some((other, list.clone()));
                        return Ok(list);
                    }
                    self.last = node.map(|node| (node, known));
                    continue;
                }
                Some(Response::Refused(Refusal::Overloaded)) => Error::Overloaded,
                Some(_) => Error::NotServing,
                None => client.unreachable(),
            };
            self.attempts += 1;
            router.dial_more();
            tokio::time::sleep(RETRY_PAUSE).await;
            if client.internal().now().since(*failing_since.get_or_insert(client.internal().now()))
                >= client.internal().deadline()
            {
                return Err(error);
            }
        }
    }

    /// A node that is cut off, or doubts its list, may be wrong. Returns a member that it takes for
    /// dead, with the list of that member, if that is better. A node's own client reaches no more than the node does.
    async fn second_opinion(&mut self, client: &Client, list: &MemberList) -> Option<(NodeId, MemberList)> {
        let living = |list: &MemberList| count_of(list, Presence::Alive);
        let dead: Vec<_> = list.members.iter().filter(|it| it.presence == Presence::Dead).collect();
        let rpc = &client.shared.router.rpc;
        let (count, link_limit) = SECOND_OPINIONS;
        let is_trusted = list.is_complete && !self.is_cut_off;
        if dead.is_empty() || is_trusted || rpc.home().is_some() {
            return None;
        }
        self.attempts += count;
        let ask = |at: usize| {
            let member = dead[(self.attempts + at) % dead.len()];
            async move {
                if !rpc.is_linked(member.node) {
                    rpc.request_link(member.node, &member.addresses);
                    tokio::time::sleep(link_limit).await;
                }
                let node = rpc.is_linked(member.node).then_some(member.node)?;
                match rpc.call(node, ListMembers { known: None }.into(), ANSWER_LIMIT).await {
                    Ok(Response::Node(NodeResponse::ListMembers(list))) => Some((node, list)),
                    _ => None,
                }
            }
        };
        let lists = join_all(ALL_AT_ONCE, (0..count.min(dead.len())).map(ask)).await.into_iter().flatten();
        let rank = |list: &MemberList| (list.is_complete, living(list));
        let (node, better) =
            lists.max_by_key(|(_, other)| rank(other)).filter(|(_, other)| rank(other) > rank(list))?;
        self.is_cut_off = is_cut_off(client, Some(node), &better).await;
        Some((node, better))
    }
}
