//! Fetches everything that is published from all members.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::client::{AnyRpc, Client};
use roundtable_core::id::NodeId;
use roundtable_core::membership::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{
    ChannelMessage, ChannelRequest, ChannelResponse, Request, Response, Rpc, RpcError, SwarmView,
};

/// A request waits this long for a message.
const WAIT: Duration = Duration::from_secs(10);
/// How long an answer may take beyond that.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before a node that did not answer is asked again.
const PAUSE: Duration = Duration::from_millis(100);
/// Time between two looks at the members: messages of a new one are lost until it is asked.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Calls `deliver` with every message that is published in the swarm, until it is dropped. `ready` becomes true when all
/// reachable members know of this receiver.
pub async fn receive_all(client: &Client, ready: &watch::Sender<bool>, deliver: impl Fn(ChannelMessage)) {
    let mailbox = rand::random();
    let mut looks = std::pin::pin!(looks(client));
    let mut members: VecMap<NodeId, Vec<String>> = VecMap::new();
    // Members that are being asked, and those that have answered.
    let (mut asked, mut known) = (BTreeSet::new(), BTreeSet::new());
    let mut polls = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(view) = looks.next() => {
                members = alive(&view);
                known.retain(|node| members.contains_key(node));
                for (node, addresses) in &members {
                    if asked.insert(*node) {
                        // At first without waiting: the answer says that the mailbox exists.
                        polls.push(poll(client.rpc().clone(), *node, addresses.clone(), mailbox, Duration::ZERO).boxed());
                    }
                }
            }
            Some((node, answer)) = polls.next() => {
                asked.remove(&node);
                let wait = if answer.is_some() { WAIT } else { Duration::ZERO };
                if let Some((messages, lost)) = answer {
                    if lost > 0 {
                        roundtable_core::log::warn!(lost, "messages were published faster than this process could receive them");
                    }
                    messages.into_iter().for_each(&deliver);
                    known.insert(node);
                } else {
                    known.remove(&node);
                }
                if let Some(addresses) = members.get(&node) {
                    asked.insert(node);
                    polls.push(poll(client.rpc().clone(), node, addresses.clone(), mailbox, wait).boxed());
                }
            }
        }
        if !members.is_empty() && known.len() == members.len() {
            ready.send_if_modified(|ready| !std::mem::replace(ready, true));
        }
    }
}

/// The members that can have publishers.
fn alive(view: &SwarmView) -> VecMap<NodeId, Vec<String>> {
    let alive = view.holders().filter(|member| member.state == MemberState::Alive);
    alive.map(|member| (member.node, member.addresses.clone())).collect()
}

/// An endless stream of views of the swarm, one for each `LOOK_INTERVAL`.
fn looks(client: &Client) -> impl futures::Stream<Item = SwarmView> {
    stream::unfold(Instant::now(), async move |next| {
        sleep_until(next).await;
        loop {
            match client.view().await {
                Ok(view) => return Some((view, Instant::now() + LOOK_INTERVAL)),
                Err(_) => tokio::time::sleep(PAUSE).await,
            }
        }
    })
}

/// Asks a node for messages once. Returns them, and how many were lost; `None`: it did not answer.
async fn poll(
    rpc: AnyRpc,
    node: NodeId,
    addresses: Vec<String>,
    mailbox: u128,
    wait: Duration,
) -> (NodeId, Option<(Vec<ChannelMessage>, u64)>) {
    let timeout_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
    let request = Request::Channels(ChannelRequest::Receive { mailbox, timeout_ms });
    match rpc.call(node, request, wait + ANSWER_TIMEOUT).await {
        Ok(Response::Channels(ChannelResponse::Received { messages, lost })) => {
            return (node, Some((messages, lost)));
        }
        Err(RpcError::NotSent(_)) => rpc.request_link(node, &addresses),
        _ => {}
    }
    tokio::time::sleep(PAUSE).await;
    (node, None)
}
