//! The names of nodes that this process has learnt, for all texts that mention a node.
//!
//! A node's id is unique in the world, so one table serves all swarms and clients of a process.

use std::sync::Mutex;
use std::time::Duration;

use crate::handle::{Client, Error};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{MAX_SHOWN_MEMBERS, Names, SwarmView};

/// Longest wait for names: a text is useful without them.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

static KNOWN: Mutex<VecMap<NodeId, String>> = Mutex::new(VecMap::new());

/// The name of a node, if it has one and this process has learnt it.
pub fn of(node: NodeId) -> Option<String> {
    lock(&KNOWN).get(&node).cloned()
}

/// Asks the swarm for its members' names.
pub async fn learn(client: &Client) {
    let Ok(names) = client.with_deadline(client.internal().deadline().min(ANSWER_LIMIT)).node_names().await
    else {
        return;
    };
    note(names);
}

/// Asks one member for the names that it knows: only some may remember a node that was replaced.
pub async fn learn_from(client: &Client, node: NodeId) {
    if let Ok(names) =
        client.with_deadline(client.internal().deadline().min(ANSWER_LIMIT)).internal().ask(node, Names).await
    {
        note(names.0.into_iter().map(|(node, name)| (node, name.into())));
    }
}

fn note(names: impl IntoIterator<Item = (NodeId, String)>) {
    let mut known = lock(&KNOWN);
    if known.len() > MAX_SHOWN_MEMBERS {
        known.clear();
    }
    known.extend(names);
}

/// [`Client::view`], for a text that mentions the members.
pub async fn named_view(client: &Client) -> Result<SwarmView, Error> {
    let view = client.view().await?;
    learn(client).await;
    Ok(view)
}
