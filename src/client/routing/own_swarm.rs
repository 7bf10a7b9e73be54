//! Which swarm a client belongs to, when another one answers in its place.
//!
//! **Problem.** After the loss of a durable swarm, an empty one starts at the same addresses, to take a backup. A client
//! that used it would find its keys absent, get lower fencing tokens, and make `restore` refuse the swarm.
//!
//! **Method.** A client follows only a swarm that *succeeds* its own:
//!
//! - a member with data has moved there, which it does only when its empty swarm dissolves;
//! - or the client's own node holds data there;
//! - or both swarms are in memory, so the loss of all keys is an ordinary restart;
//! - or a backup of its own swarm has been restored there, to the end.
//!
//! A restored swarm below level 6 has no lock delay. There the client notes when it has lost its swarm: see `locks::older`.
//!
//! The members' side is `protocol/same_name` of the crate `roundtable-node`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::any_rpc::AnyRpc;
use super::map::Map;
use roundtable_core::log::warn;
use roundtable_core::state_machine::{Answer, Query};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Consistency, Request, Response, Rpc};

/// Timeout of the question whether a swarm is restored.
const CONTENTS_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long a client remembers that its swarm has refused something of level 6.
const OLDER_FOR: Duration = Duration::from_secs(1);

/// The swarm of a client.
#[derive(Debug, Default)]
pub(crate) struct OwnSwarm(Mutex<LastSeen>);

#[derive(Debug, Default)]
struct LastSeen {
    view: Option<Arc<Map>>,
    /// Since when only a swarm answers that doesn't succeed this one.
    replaced_at: Option<Timestamp>,
    /// See [`OwnSwarm::lost_at`].
    lost_at: Option<Timestamp>,
    /// See [`OwnSwarm::is_older`].
    older_until: Timestamp,
}

impl OwnSwarm {
    /// Its last view; `None`: any swarm will do.
    pub(super) fn view(&self) -> Option<Arc<Map>> {
        lock(&self.0).view.clone()
    }

    pub(super) fn set(&self, view: Arc<Map>) {
        let mut seen = lock(&self.0);
        (seen.view, seen.replaced_at) = (Some(view), None);
    }

    /// Whether only a swarm answers that doesn't succeed this one.
    pub(crate) fn is_replaced(&self) -> bool {
        lock(&self.0).replaced_at.is_some()
    }

    /// Whether the swarm has just been found below level 6.
    pub(crate) fn is_older(&self, now: Timestamp) -> bool {
        now < lock(&self.0).older_until
    }

    pub(crate) fn note_older(&self, now: Timestamp) {
        lock(&self.0).older_until = now + OLDER_FOR;
    }

    /// If this swarm was restored without a lock delay from the client's earlier one: when it first answered in its place.
    pub(crate) fn lost_at(&self) -> Option<Timestamp> {
        lock(&self.0).lost_at
    }

    /// Decides whether to follow the swarm that answers in the place of this one.
    pub(super) async fn may_follow(&self, other: &Map, rpc: &AnyRpc, now: Timestamp) -> bool {
        let Some(own) = self.view() else { return true };
        if own.holders().any(|member| other.members.iter().any(|it| it.node == member.node))
            || other.holders().any(|member| rpc.home() == Some(member.node))
            || (own.swarm.seems_in_memory() && other.swarm.seems_in_memory())
        {
            return true;
        }
        let contents = ask_first(other, Query::Contents, rpc).await;
        let succeeds = matches!(contents, Some(Answer::Contents { import: Some(import), .. }) if import.continues(own.swarm));
        let has_delay = succeeds && ask_first(other, Query::LockDelay, rpc).await.is_some();
        let mut seen = lock(&self.0);
        if succeeds {
            seen.lost_at = seen.replaced_at.or(Some(now)).filter(|_| !has_delay);
        } else if seen.replaced_at.is_none() {
            seen.replaced_at = Some(now);
            warn!(own = %own.swarm, other = %other.swarm, "another swarm answers: this client waits until its backup is restored there");
        }
        succeeds
    }
}

/// Queries the first partition of a swarm.
async fn ask_first(other: &Map, query: Query, rpc: &AnyRpc) -> Option<Answer> {
    let ((swarm, partition), consistency) = (other.partitions().next()?.named(), Consistency::Linearizable);
    let request = Request::Read { swarm, partition, consistency, query, forwarded: false };
    match rpc.call(other.node, request, CONTENTS_TIMEOUT).await {
        Ok(Response::Answer { answer, .. }) => Some(answer),
        _ => None,
    }
}
