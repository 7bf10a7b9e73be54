//! Logs who has asked this node for an administrative act. To add an act, add a line to `act`.

use std::time::Duration;

use super::Runtime;
use crate::runtime::inbox::Respond;
use roundtable_client::report::view::plain_address;
use roundtable_core::access::{AUDIT, Rights};
use roundtable_core::id::{NodeId, PartitionId, Version};
use roundtable_core::time::Timestamp;
use roundtable_ring::PolicyChange;
use roundtable_state_machine::{Imported, Operation};
use roundtable_wire::{AccessChange, AccessRequest, NodeRequest, Request};

/// Within this time, the same act over the same link is a retry, or its request for another partition.
const SAME_ACT: Duration = Duration::from_secs(10);

impl Runtime {
    /// `relayed_to`: the request is for this member, which will see only the relay.
    pub(super) fn audit(
        &mut self,
        request: &Request,
        relayed_to: Option<NodeId>,
        respond: &Respond,
        now: Timestamp,
    ) {
        let link = if let Respond::There(link) = respond { Some(link) } else { None };
        // A node that was started to restore a backup reports that itself.
        if link.is_none() && self.inbox.restoring.is_under_way() {
            return;
        }
        let is_member = link.is_none_or(|link| matches!(link.rights(), Rights::Member));
        let Some(act) = act(request, is_member) else { return };
        let who = link.map_or("this process".to_owned(), |link| {
            let (address, ticket) = link.origin();
            let bearer = self.net.access_list().map(|list| format!(" with {}", list.describe(ticket)));
            plain_address(address) + &bearer.unwrap_or_default()
        });
        let line = match relayed_to {
            Some(node) => format!("{who} asked {node} to {}", act.replace("this node", "itself")),
            None => format!("{who} asked to {act}"),
        };
        if self.last_act.as_ref().is_none_or(|(last, at)| *last != line || now.since(*at) >= SAME_ACT) {
            tracing::warn!(target: AUDIT, "{line}");
            self.last_act = Some((line, now));
        }
    }
}

/// What a request asks for, if it is an administrative act.
fn act(request: &Request, is_from_member: bool) -> Option<String> {
    Some(match request {
        Request::Access(request) => match &**request {
            AccessRequest::Change { change, .. } => match change {
                AccessChange::Issue(ticket, ..) => format!("issue the ticket {ticket}"),
                AccessChange::Revoke(ticket) => format!("revoke the ticket {ticket}"),
                AccessChange::Restore(_) => "restore the tickets of a backup".to_owned(),
                AccessChange::Rotate { expel: Some(node) } => format!("expel {node}"),
                AccessChange::Rotate { expel: None } => "rotate the secret".to_owned(),
            },
            _ => return None,
        },
        Request::Node(NodeRequest::Leave(_)) => "let this node leave".to_owned(),
        Request::Node(NodeRequest::Discard(_)) => "let this node leave, even if data is lost".to_owned(),
        Request::Node(NodeRequest::Stop(_)) => "stop this node".to_owned(),
        Request::Node(NodeRequest::ChangeLabels(_)) => "change the labels of this node".to_owned(),
        Request::Node(NodeRequest::Reinstate(_)) => {
            "serve again, after this node gave way to a twin".to_owned()
        }
        Request::Node(NodeRequest::Recover(_)) => "recover partitions without their majority".to_owned(),
        Request::Node(NodeRequest::Grow(grow)) => format!("grow the swarm (doubling {})", grow.depth),
        Request::Node(NodeRequest::ChangePolicy(request)) => match request.change {
            PolicyChange::Remove(node) => format!("remove {node}"),
            PolicyChange::Replicas(count) => format!("keep {} replicas", count.get()),
        },
        Request::Node(NodeRequest::Finish(finish)) => format!("finish the upgrade to level {}", finish.level),
        // The node that has forwarded it knows the client.
        Request::Write { forwarded: true, .. } if is_from_member => return None,
        Request::Write { partition: PartitionId(0), operation: Operation::EndLockDelay, .. } => {
            "skip the lock delay".to_owned()
        }
        // A restore begins with one of these two. A backup raises to 0.
        Request::Write { partition: PartitionId(0), operation: Operation::Import { items, .. }, .. }
            if matches!(items.last(), Some(Imported::Generation { .. })) =>
        {
            "restore a backup".to_owned()
        }
        Request::Write {
            partition: PartitionId(0),
            operation: Operation::RaiseVersions { above: Version(1..) },
            ..
        } => "restore a backup".to_owned(),
        // A member flushes for its Redis port, which logs the client.
        Request::Write { operation: Operation::Clear { .. } | Operation::Flush { .. }, .. }
            if !is_from_member =>
        {
            "flush keys".to_owned()
        }
        _ => return None,
    })
}
