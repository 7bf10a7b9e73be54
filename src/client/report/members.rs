//! Members with their labels, and their changes, as the command line and the HTTP port show them.

use std::time::Duration;

use serde_json::{Value, json};

use super::view::standing;
use crate::handle::Client;
use crate::members::MemberEvent;
use roundtable_core::id::NodeId;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{Labels, ListMembers, MemberInfo, MemberView, Presence};

/// Longest wait for labels: a report is useful without them.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// The labels and stops of the members, which a view lacks.
#[derive(Debug, Default)]
pub struct MemberDetails(VecMap<NodeId, MemberInfo>);

impl MemberDetails {
    /// Asks a node.
    pub async fn look(client: &Client, node: NodeId) -> Self {
        let client = client.with_deadline(client.internal().deadline().min(ANSWER_LIMIT));
        let list = client.internal().ask(node, ListMembers { known: None }).await;
        Self::of(list.map_or_default(|list| list.members))
    }

    pub fn of(members: Vec<MemberInfo>) -> Self {
        Self(members.into_iter().map(|member| (member.node, member)).collect())
    }

    pub fn labels(&self, node: NodeId) -> Labels {
        self.0.get(&node).map_or_default(|member| member.labels.marked_if(false))
    }

    /// Whether a member's labels differ from its options, because it has saved a change.
    pub fn has_saved_labels(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|member| member.labels.is_marked())
    }

    /// The word for a member's state, for people. Released JSON calls a stopped member dead.
    pub fn standing(&self, member: &MemberView) -> &'static str {
        if self.has_stopped(member.node) { Presence::Stopped.name() } else { standing(member) }
    }

    pub fn has_stopped(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|member| member.presence == Presence::Stopped)
    }
}

pub fn labels_json(labels: &Labels) -> Value {
    labels.iter().collect()
}

pub fn member_json(member: &MemberInfo) -> Value {
    json!({
        "node": member.node.to_string(),
        "name": member.name(),
        "state": member.presence.name(),
        "host": member.host(),
        "addresses": member.addresses,
        "labels": labels_json(&member.labels),
    })
}

pub fn event_json(event: &MemberEvent) -> Value {
    let mut members = event.members().iter().map(member_json);
    match event {
        MemberEvent::Listed(_) => json!({"event": event.name(), "members": members.collect::<Value>()}),
        _ => json!({"event": event.name(), "member": members.next()}),
    }
}
