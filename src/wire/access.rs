//! Requests about who may connect, and the rights that each request needs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{BlockRequest, Callers, ChannelRequest, NodeRequest, Request, WorkRequest};
use roundtable_core::access::{AccessList, CheckKey, Grant, Need, Rights, SavedTickets, TicketId};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_state_machine::{Key, Operation, Query, Sender, Target, Want, Watch};

/// A request about the [`AccessList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessRequest {
    /// Answered by [`AccessResponse::Tickets`].
    Tickets,
    /// Change the list, and tell all members. Answered by [`AccessResponse::Changed`].
    Change {
        /// The change.
        change: AccessChange,
        /// How long to wait for the members, in milliseconds; at most [`MAX_WAIT_MS`](super::MAX_WAIT_MS).
        timeout_ms: u32,
    },
    /// Another member's list. Answered by [`AccessResponse::Merged`].
    Merge(AccessList),
    /// Answered by [`AccessResponse::Saved`].
    Save,
}

/// A change of the [`AccessList`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessChange {
    /// Accept a new ticket. Its secret stays with the client that drew it.
    Issue(TicketId, CheckKey, Grant),
    /// Refuse a ticket from now on.
    Revoke(TicketId),
    /// Change the secret of the members.
    Rotate {
        /// A member that does not get the new one, and is refused from now on.
        expel: Option<NodeId>,
    },
    /// Accept the tickets of a backup, and refuse those that it has revoked.
    Restore(SavedTickets),
}

/// The answer to an [`AccessRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessResponse {
    /// The valid tickets of clients.
    Tickets(BTreeMap<TicketId, Grant>),
    /// The change is in effect at this node.
    Changed {
        /// The ticket of members, as it is now.
        ticket: Hidden<String>,
        /// Members that have not confirmed that they have saved the change.
        unconfirmed: BTreeSet<NodeId>,
    },
    /// The node has the list; on disk, if it is durable.
    Merged,
    /// What a backup keeps of the list.
    Saved(SavedTickets),
}

impl Request {
    /// Whether a caller with these rights may send this request.
    pub fn is_allowed(&self, rights: &Rights) -> bool {
        rights.cover(match self {
            _ if matches!(rights, Rights::Member) => return true,
            Request::Write { operation, .. } => return allows_operation(rights, operation),
            Request::Renew { renewals, .. } => {
                return renewals.iter().all(|renewal| rights.cover(Need::Write(&renewal.name)));
            }
            Request::Read { query: Query::Stamps { keys } | Query::GetMany { keys }, .. }
            | Request::ReadBatch { keys, .. } => {
                return keys.iter().all(|key| rights.cover(Need::Read(&key.name)));
            }
            Request::Read { query, .. } => need_of_query(query),
            Request::Wait { watch: Watch::Lease(lease), .. } if !lease.keys().is_empty() => {
                return lease.keys().iter().all(|(name, _)| rights.cover(Need::Read(name)));
            }
            Request::Wait { watch, .. } => need_of_watch(watch),
            // The node judges the request inside a relay before it passes that on. A cache has only keys that it
            // was allowed to read, and only it knows its number.
            Request::Relay { .. }
            | Request::RenewCache { .. }
            | Request::Node(
                NodeRequest::View(_)
                | NodeRequest::Routes(_)
                | NodeRequest::GetPolicy(_)
                | NodeRequest::GetStartPhase(_)
                | NodeRequest::GetVerification(_)
                | NodeRequest::GetLoad(_)
                | NodeRequest::GetReport(_)
                | NodeRequest::CountCacheHits(_)
                | NodeRequest::CountBlocks(_)
                | NodeRequest::GetLineage(_)
                | NodeRequest::Status(_)
                | NodeRequest::Metrics(_)
                | NodeRequest::ListPeers(_)
                | NodeRequest::Names(_)
                | NodeRequest::ListMembers(_)
                | NodeRequest::Diagnose(_)
                | NodeRequest::Describe(_),
            ) => Need::Nothing,
            Request::Blocks {
                request: BlockRequest::Get { .. } | BlockRequest::Held { .. } | BlockRequest::Verify { .. },
                ..
            }
            | Request::Channels(
                ChannelRequest::Receive(_)
                | ChannelRequest::Fetch(_)
                | ChannelRequest::FetchFromStart { .. }
                | ChannelRequest::Listen(_)
                | ChannelRequest::Count { .. }
                | ChannelRequest::Topics { .. },
            ) => Need::READ_ALL,
            Request::Channels(ChannelRequest::Receivers { topic, .. }) => Need::Write(&topic.name),
            Request::Channels(ChannelRequest::Publish(message)) => Need::Write(&message.channel),
            Request::Shards { pool, .. } => Need::Write(pool),
            Request::Work { request: WorkRequest::Execute(call), .. } if call.caller == Callers::Admins => {
                Need::Admin
            }
            Request::Blocks { .. } | Request::Work { .. } => Need::WRITE_ALL,
            Request::Access(request) if matches!(**request, AccessRequest::Merge(_)) => Need::Member,
            Request::Access(_)
            | Request::Node(_)
            | Request::Invite(_)
            | Request::Export(_)
            | Request::ExportAll { .. }
            | Request::Piece { .. } => Need::Admin,
        })
    }
}

fn allows_operation(rights: &Rights, operation: &Operation) -> bool {
    let effect = operation.effect();
    rights.cover(match (effect.sender, effect.target) {
        (Sender::Member | Sender::Leader, _) => Need::Member,
        (Sender::Admin, _) | (_, Target::Imported(_) | Target::Records) => Need::Admin,
        (_, Target::Key { key, .. } | Target::Lock(key)) => Need::Write(key),
        (_, Target::Collection(key, _)) => Need::Write(&key.name),
        // Reading several keys at one moment is a transaction, too.
        (_, Target::Part(part, _)) => {
            return part.conditions.iter().all(|(key, _)| rights.cover(Need::Read(&key.name)))
                && part.changes.iter().all(|(key, _)| rights.cover(Need::Write(&key.name)));
        }
        // Only its client knows the id of a transaction.
        (_, Target::Held(_)) => Need::Nothing,
        (_, Target::AllKeys(_) | Target::Dataset { .. }) => Need::WRITE_ALL,
    })
}

fn need_of_query(query: &Query) -> Need<'_> {
    match query {
        Query::Get { key }
        | Query::GetIn { key: Key { name: key, .. } }
        | Query::Head { key: Key { name: key, .. } }
        | Query::GetCached { key: Key { name: key, .. }, .. }
        | Query::Try { key: Key { name: key, .. }, .. }
        | Query::Scan { prefix: key, .. }
        | Query::List { prefix: key, .. }
        | Query::KeysWith { prefix: key, .. }
        | Query::Names { prefix: key, .. }
        | Query::Lock { name: key } => Need::Read(key),
        Query::Changed(query) => Need::Read(&query.selection.prefix),
        Query::Stamps { .. }
        | Query::GetMany { .. }
        | Query::Keys { .. }
        | Query::KeysIn { .. }
        | Query::Locks { .. }
        | Query::Dataset { .. }
        | Query::Datasets { .. } => Need::READ_ALL,
        Query::Contents | Query::Sizes | Query::HomeClock | Query::LockDelay => Need::Nothing,
        Query::Log { .. } | Query::Claim(_) => Need::Admin,
    }
}

fn need_of_watch(watch: &Watch) -> Need<'_> {
    match watch {
        // Waiting to take an element counts as a write: the leader withholds that element from other clients.
        Watch::Elements { key, want: Some(Want::Element(_)), .. } => Need::Write(&key.name),
        Watch::Key { key, .. }
        | Watch::Elements { key: Key { name: key, .. }, .. }
        | Watch::Prefix { prefix: key, .. }
        | Watch::Claim { name: key, .. }
        | Watch::Lock { name: key, .. } => Need::Read(key),
        Watch::AllEvents { .. } => Need::READ_ALL,
        Watch::Lease(_) | Watch::Events(_) | Watch::Turn(_) => Need::Admin,
        // Only its client knows the number of a holder.
        Watch::EndLease { .. } => Need::Nothing,
    }
}
