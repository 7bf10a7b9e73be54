//! The links of this process, and the decision which connection becomes one: one link per node, agreed by both ends.
//!
//! Two nodes that dial each other at the same time have two connections. Both ends must keep the same one, and neither
//! should see a link go down for it. So of every two nodes, **the smaller one decides**: if it calls a connection
//! superfluous, the larger one closes it; if it accepts a new connection, the larger one replaces its old one. Since
//! only one end decides, they cannot disagree.
//!
//! A second process with the id of a linked node has a copied identity, or is the same node after a restart so fast
//! that its old connection has not broken yet. To find out, the registry waits for two heartbeats on the old link. If
//! one arrives, it refuses the new process.
//!
//! A node that is full of clients must still answer `status`. So each client of its own machine may use a small *reserve*
//! once, until newer ones need it. Clients that stay can't keep a command out, however often they connect.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use libp2p::Multiaddr;
use libp2p::swarm::ConnectionId;
use tokio::sync::Notify;

use super::{Heartbeat, Link};
use crate::auth::budget::LinkBudget;
use crate::auth::{Peer, Verdict};
use crate::{ClientPort, Interfaces, Role};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;

/// Unused links that a client keeps: if one breaks, the next request needs no new one.
const UNUSED_LINKS: usize = 2;
/// Clients of which a node remembers that they have used the reserve.
const MAX_RESERVE_USERS: usize = 4096;

/// The links of a process.
#[derive(Debug)]
pub(crate) struct Registry {
    us: NodeId,
    heartbeat: Heartbeat,
    budget: LinkBudget,
    /// At most one connection per node, claimed or linked.
    slots: Mutex<HashMap<NodeId, Slot>>,
    /// The links that are up, for callers. Each request looks here, and comparing a few ids costs less than hashing one.
    links: RwLock<BTreeMap<NodeId, Arc<Link>>>,
    emptied: Notify,
    /// The clients that have used the reserve, the oldest first.
    reserve_users: Mutex<VecDeque<NodeId>>,
}

#[derive(Debug)]
struct Slot {
    connection: ConnectionId,
    peer: Peer,
    link: Option<Arc<Link>>,
}

impl Slot {
    /// Whether a client has missed a heartbeat. It gives a link up long before its node does, and then dials again.
    fn is_abandoned(&self) -> bool {
        self.peer.role == Role::Client
            && self.link.as_ref().is_some_and(|link| link.is_overdue.load(Ordering::Relaxed))
    }
}

/// The right of a connection to become the link with a node. Dropping it releases the right.
#[derive(Debug)]
pub(crate) struct LinkClaim {
    registry: Arc<Registry>,
    node: NodeId,
    connection: ConnectionId,
    peer: Peer,
}

impl Registry {
    pub(crate) fn new(us: NodeId, heartbeat: Heartbeat, budget: LinkBudget) -> Arc<Self> {
        Arc::new(Self {
            us,
            heartbeat,
            budget,
            slots: Mutex::default(),
            links: RwLock::default(),
            emptied: Notify::new(),
            reserve_users: Mutex::default(),
        })
    }

    pub(crate) fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.get(&node).cloned()
    }

    /// The role of a linked node.
    pub(crate) fn role_of(&self, node: NodeId) -> Option<Role> {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.get(&node).map(|link| link.role)
    }

    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        let links = self.links.read().unwrap_or_else(PoisonError::into_inner);
        links.values().cloned().collect()
    }

    /// Waits until no link and no claim is left.
    pub(crate) async fn emptied(&self) {
        loop {
            let emptied = self.emptied.notified();
            if lock(&self.slots).is_empty() {
                return;
            }
            emptied.await;
        }
    }

    /// Closes the links that a client has not used for `limit`, except some that it used last.
    pub(crate) fn close_unused(&self, limit: Duration) {
        let mut links = self.links();
        links.sort_by_key(|link| Reverse(link.last_used()));
        for link in links.into_iter().skip(UNUSED_LINKS) {
            self.close_if_unused(&link, limit);
        }
    }

    /// Closes a link unless this process has used it within `limit`.
    pub(crate) fn close_if_unused(&self, link: &Link, limit: Duration) {
        if link.close_unused(limit) {
            self.withdraw(link);
        }
    }

    /// Decides whether a connection may become the link with `node`.
    pub(crate) async fn claim(
        self: &Arc<Self>,
        node: NodeId,
        peer: Peer,
        connection: ConnectionId,
        from: &Multiaddr,
    ) -> Result<LinkClaim, Verdict> {
        let claim = || LinkClaim { registry: Arc::clone(self), node, connection, peer };
        loop {
            let old = {
                let mut slots = lock(&self.slots);
                if let Some(Slot { link: Some(old), .. }) = slots.get(&node) {
                    // The old link may be dead. Only one that is in use is sure to be watched.
                    old.note_use();
                }
                match slots.get(&node) {
                    None if !self.make_room(&slots, node, peer.role, from) => {
                        ClientPort::Swarm.note_refusal();
                        return Err(Verdict::Full);
                    }
                    None => {
                        let slot = Slot { connection, peer, link: None };
                        slots.insert(node, slot);
                        return Ok(claim());
                    }
                    Some(slot) if slot.peer.instance == peer.instance && node < self.us => return Ok(claim()),
                    Some(slot) if slot.peer.instance == peer.instance && slot.is_abandoned() => {
                        return Ok(claim());
                    }
                    Some(slot) if slot.peer.instance == peer.instance => return Err(Verdict::Superfluous),
                    Some(Slot { link: Some(link), .. }) => Arc::clone(link),
                    // Two processes with the same id connect at the same time: accept one after the other.
                    Some(Slot { link: None, .. }) => return Err(Verdict::Superfluous),
                }
            };
            let reads = old.reads();
            tokio::select! {
                () = tokio::time::sleep(self.heartbeat.interval * 5 / 2) => {}
                () = old.ended.cancelled() => continue,
            }
            if old.reads() != reads {
                return Err(Verdict::Duplicate);
            }
            old.abort("silent, and replaced by a new process of the same node");
            old.ended.cancelled().await;
        }
    }

    /// Whether a new link fits into the budget of its role, or into the reserve.
    fn make_room(&self, slots: &HashMap<NodeId, Slot>, node: NodeId, role: Role, from: &Multiaddr) -> bool {
        let budget = self.budget.links_with(role);
        let has = |most| {
            slots.len() >= most && slots.values().filter(|slot| slot.peer.role == role).count() >= most
        };
        if !has(budget) {
            return true;
        }
        let mut users = lock(&self.reserve_users);
        if role != Role::Client || users.contains(&node) || !Interfaces::read().is_own(from) {
            return false;
        }
        if has(budget + self.budget.reserve()) {
            let Some(oldest) = users.iter().find_map(|user| self.link(*user)) else { return false };
            oldest.close("it has too many clients");
            self.withdraw(&oldest);
        }
        if users.len() == MAX_RESERVE_USERS {
            users.pop_front();
        }
        users.push_back(node);
        true
    }

    fn publish(&self, link: &Arc<Link>) {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        links.insert(link.node, Arc::clone(link));
    }

    fn withdraw(&self, link: &Link) {
        let mut links = self.links.write().unwrap_or_else(PoisonError::into_inner);
        links.remove(&link.node);
    }
}

impl LinkClaim {
    /// Makes `link` the link with the node, after closing an older one.
    pub(crate) async fn activate(&self, link: &Arc<Link>) {
        loop {
            let old = {
                let mut slots = lock(&self.registry.slots);
                match slots.get(&self.node) {
                    Some(Slot { connection, link: Some(old), .. }) if *connection != self.connection => {
                        Arc::clone(old)
                    }
                    _ => {
                        let slot = Slot {
                            connection: self.connection,
                            peer: self.peer,
                            link: Some(Arc::clone(link)),
                        };
                        slots.insert(self.node, slot);
                        break;
                    }
                }
            };
            old.abort("replaced by a newer connection");
            old.ended.cancelled().await;
        }
        self.registry.publish(link);
    }

    /// Hides the link from callers. No other link replaces it before it has ended.
    pub(crate) fn withdraw(&self, link: &Link) {
        self.registry.withdraw(link);
    }
}

impl Drop for LinkClaim {
    fn drop(&mut self) {
        let mut slots = lock(&self.registry.slots);
        let is_ours = |slot: &Slot| slot.connection == self.connection;
        if slots.get(&self.node).is_some_and(is_ours)
            && let Some(Slot { link: Some(link), .. }) = slots.remove(&self.node)
        {
            // Already done, unless the handler panicked.
            self.registry.withdraw(&link);
            link.ended.cancel();
        }
        if slots.is_empty() {
            self.registry.emptied.notify_waiters();
        }
    }
}
