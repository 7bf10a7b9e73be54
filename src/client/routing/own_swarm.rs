//! Decides whether a client follows another swarm of the same name that responds in the place of its own.
//!
//! **Problem.** After the loss of a durable swarm, an empty one starts at the same addresses, so that a backup can be
//! restored into it. A client that used it would find its keys absent, get lower fencing tokens, and make `restore`
//! refuse the swarm. The swarm of a rehearsed restore, of a test or of another user may respond there too, while the
//! client's own swarm only restarts.
//!
//! **Rules.** A client's *own* swarm is that of its latest view. A running process changes its swarm or its secret only
//! in the cases below. The table also has the rules of other files, so that they stand in one place. Each move of a
//! client is logged as a warning.
//!
//! | process | what it does | when | file |
//! |---|---|---|---|
//! | a new client or a new node with a ticket or login | enters another swarm than the ticket's | that swarm has the ticket's swarm among its ancestors, or can't tell, or the ticket's swarm was in memory | this one, `protocol/same_name/seeds.rs` |
//! | any client | follows another swarm | a member with data has moved there, which it does only when its own swarm is empty, and so dissolves | this one |
//! | any client | follows another swarm | both swarms are in memory, so the loss of all keys is an ordinary restart | this one |
//! | a client within a node | follows its node | the node holds data in the other swarm, or that is a restored copy | this one |
//! | a client without a node | follows a restored copy | the copy responds at an address that the client knew, its restore has ended, and no member with data has responded to a new dial for 5 s | this one, `silence_check.rs` |
//! | a client that found its node on this machine | dials that node's new port | the runtime directory shows a member of its own swarm there | `connection/follow.rs` |
//! | a client with a login | dials an address from multicast | the node there names the id of the login's swarm | `connection/follow.rs` |
//! | a client with the secret of this machine | takes the rotated secret | a node of this machine has it | `net/discovery/rendezvous.rs` |
//! | a node that waits and was given no secret, and its clients | take another secret | a member of a swarm on disk has started on this machine | `node/start/local_nodes.rs`, `connection/follow.rs` |
//! | a member | takes the rotated secret | a member of its swarm sends it | `node/runtime/access.rs` |
//! | a member | joins another swarm | its own is empty and dissolves, or all other members have left | `protocol/same_name/mod.rs` |
//! | a watch, a waiter for a lock, `register` without a command, `serve` | exits, to be started with a new secret | nodes that pass the handshake refuse its secret for a whole `--timeout` | `cli/connect/void_secret.rs` |
//!
//! A copy has the name and the secret of its original only if it has taken over: see `backup/original.rs`. A command
//! chooses its swarm by the rules of `cli/connect/choice.rs`.
//!
//! A restored swarm grants no lock at first, so that earlier leases can end: its *lock delay*.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::any_rpc::AnyRpc;
use super::map::Map;
use super::silence_check::SilenceCheck;
use crate::handle::{Clock, Error};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_state_machine::{Query, QueryResult};
use roundtable_wire::{Ancestry, Consistency, GetLineage, Listed as _, MemberView, Request, Response};
use tracing::warn;

/// The timeout of the request that asks another swarm whether it is a successor of the client's own.
const CONTENTS_TIMEOUT: Duration = Duration::from_secs(1);

/// Tracks which swarm the client belongs to, and decides whether it may move to another swarm with the same name.
#[derive(Debug, Default)]
pub(crate) struct OwnSwarm(Mutex<LastSeen>);

/// What a client last knew about its own swarm, and about other swarms that have responded in its place.
#[derive(Debug, Default)]
struct LastSeen {
    view: Option<Arc<Map>>,
    /// The swarms that the client's tickets name. Until the client has its first view, it may use only these swarms,
    /// their restored copies, or swarms that they have dissolved into.
    wanted: BTreeSet<SwarmId>,
    /// The last swarm that responded to this new client, but that its tickets don't allow: it is not a swarm that the
    /// tickets name, nor a restored copy of one, nor a swarm that one has dissolved into.
    stranger: Option<SwarmId>,
    /// Since when only a different swarm with the same name has been responding, instead of the client's own swarm.
    /// `None`: that is not the case, or the client has moved to that swarm.
    replaced_at: Option<Timestamp>,
    /// The check whether all members of the client's own swarm are unreachable. It runs while a restored copy of that
    /// swarm responds.
    silence_check: Option<SilenceCheck>,
}

impl OwnSwarm {
    /// Lets a new client enter only these swarms and their successors.
    pub(crate) fn bind(&self, wanted: BTreeSet<SwarmId>) {
        lock(&self.0).wanted = wanted;
    }

    /// The unrelated swarm that has responded instead of the tickets' swarms, if any.
    pub(crate) fn stranger(&self) -> Option<SwarmId> {
        lock(&self.0).stranger
    }

    /// Whether the client takes a view of this swarm without asking where the swarm comes from.
    pub(super) fn takes(&self, swarm: SwarmId) -> bool {
        let seen = lock(&self.0);
        seen.view
            .as_ref()
            .map_or(seen.wanted.is_empty() || swarm.is_among(&seen.wanted), |own| own.swarm == swarm)
    }

    pub(crate) fn swarm(&self) -> Option<SwarmId> {
        lock(&self.0).view.as_ref().map(|view| view.swarm)
    }

    /// Makes the swarm of this view the client's own.
    pub(super) fn set(&self, view: Arc<Map>) {
        let mut seen = lock(&self.0);
        if let Some(old) = seen.view.as_ref().filter(|old| old.swarm.depth_in(view.swarm).is_none()) {
            warn!(from = %old.swarm, to = %view.swarm, "this client has moved to another swarm, and has lost any locks that it held");
        }
        seen.view = Some(view);
        seen.replaced_at = None;
        seen.silence_check = None;
    }

    /// The error for a failed request, if the only swarm that responds is one that the client doesn't follow.
    pub(crate) fn replacement_error(&self) -> Option<Error> {
        let seen = lock(&self.0);
        // If that swarm is a restored copy, the user doesn't have to act: the client is still looking for its own
        // swarm.
        seen.replaced_at
            .map(|_| if seen.silence_check.is_some() { Error::Unreachable } else { Error::OtherSwarm })
    }

    /// Decides whether to follow the swarm that responds in the place of this one.
    pub(super) async fn may_follow(&self, other: &Map, rpc: &AnyRpc, clock: &Clock) -> bool {
        let now = clock();
        let own = lock(&self.0).view.clone();
        let Some(own) = own else { return self.may_enter(other, rpc, now).await };
        if own.holders().any(|member| other.members.iter().any(|it| it.node == member.node))
            || other.holders().any(|member| rpc.home() == Some(member.node))
            || (own.swarm.seems_in_memory() && other.swarm.seems_in_memory())
        {
            return true;
        }
        let contents = query_first_partition(other, Query::Contents, rpc).await;
        let succeeds = matches!(contents, Some(QueryResult::Contents { import: Some(import), .. }) if import.continues(own.swarm));
        let mut seen = lock(&self.0);
        if seen.view.as_ref().is_some_and(|latest| !Arc::ptr_eq(latest, &own)) {
            // Another call has got a view meanwhile.
            return false;
        }
        if !succeeds {
            seen.silence_check = None;
            if seen.replaced_at.is_none() {
                seen.replaced_at = Some(now);
                warn!(own = %own.swarm, other = %other.swarm, "another swarm answers: this client waits until its backup is restored there");
            }
            return false;
        }
        seen.replaced_at.get_or_insert(now);
        rpc.home().is_some()
            || planted(Mutation::ClientFollowsCopyAtOnce)
            || seen.silence_check.get_or_insert_default().is_silent(
                possible_survivors(&own, other),
                rpc,
                clock,
            )
    }

    /// Decides whether a new client enters a swarm that its tickets don't name.
    async fn may_enter(&self, other: &Map, rpc: &AnyRpc, now: Timestamp) -> bool {
        let wanted = lock(&self.0).wanted.clone();
        let descent = descent_at(rpc, other.node, other.swarm, &wanted).await;
        let mut seen = lock(&self.0);
        if seen.view.is_some() {
            // Another call has got a view meanwhile.
            return false;
        }
        if descent == Some(Ancestry::Stranger) {
            seen.stranger = Some(other.swarm);
            seen.replaced_at.get_or_insert(now);
        }
        descent.is_some_and(|descent| descent != Ancestry::Stranger)
    }
}

/// Asks a node whether its swarm continues one of the `wanted` swarms. `None`: the node doesn't respond.
pub async fn descent_at(
    rpc: &impl Rpc,
    node: NodeId,
    swarm: SwarmId,
    wanted: &BTreeSet<SwarmId>,
) -> Option<Ancestry> {
    let lineage = GetLineage::answer_in(rpc.call(node, GetLineage.into(), CONTENTS_TIMEOUT).await.ok()?)?;
    Some(lineage.unwrap_or_default().descent(swarm, wanted))
}

/// The members with data that may still serve the client's `own` swarm, also those that its view calls dead.
fn possible_survivors(own: &Map, copy: &Map) -> Vec<MemberView> {
    let may_serve = |member: &&MemberView| {
        member.holds_data()
            && member.state != MemberState::Left
            && copy.members.iter().all(|it| it.node != member.node)
    };
    own.members.iter().filter(may_serve).cloned().collect()
}

/// Queries the first partition of a swarm.
async fn query_first_partition(other: &Map, query: Query, rpc: &AnyRpc) -> Option<QueryResult> {
    let (swarm, partition) = other.partitions().next()?.named();
    let consistency = Consistency::Linearizable;
    let request = Request::Read { swarm, partition, consistency, query, forwarded: false };
    match rpc.call(other.node, request, CONTENTS_TIMEOUT).await {
        Ok(Response::Answer { answer, .. }) => Some(answer),
        _ => None,
    }
}
