//! A new connection: it is accepted and runs as a link until it ends, or it is refused with a reason.

use std::sync::Arc;
use std::time::Duration;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::ConnectionId;
use libp2p::{Multiaddr, PeerId, Stream};
use tokio::time::{Instant, timeout};

use super::{BLOCKED, HeartbeatConfig, Link};
use crate::address::ip_of;
use crate::auth::rejections::Objection;
use crate::auth::{self, AuthError, LocalNode, Verdict};
use crate::date::steady_date;
use crate::discovery::address_book::{DialFailure, DialTarget};
use crate::identity::NO_PEER;
use crate::transport::arrivals::{Arrival, REPLACED};
use crate::transport::behaviour::Opened;
use crate::transport::cause::Cause;
use crate::{NetEvent, NetState, Role, link};
use roundtable_core::access::{AccessList, Rights};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_wire::{ConflictKind, SwarmConflict};

/// Time limit for opening the substreams of a new connection, and another one for its authentication.
pub(crate) const AUTH_LIMIT: Duration = Duration::from_secs(10);
/// How long a refused connection stays open, so that the other end can read the reason.
const LINGER: Duration = Duration::from_millis(250);

/// A new connection before its authentication.
pub(crate) struct Connection {
    pub(crate) id: ConnectionId,
    pub(crate) peer: PeerId,
    pub(crate) address: Multiaddr,
    /// The target that we dialled; `None` if the other end dialled.
    pub(crate) target: Option<DialTarget>,
    pub(crate) inbound: bool,
}

/// Accepts or refuses a connection, and runs its link.
pub(crate) async fn serve(shared: Arc<NetState>, connection: Connection, opened: Opened) {
    let Opened { mut requests, messages, mut arrival } = opened;
    let Some(node) = NodeId::from_peer_id_bytes(&connection.peer.to_bytes()) else {
        shared.refuse(&connection, NO_PEER);
        return;
    };
    let accepted = tokio::select! {
        result = timeout(AUTH_LIMIT, authenticate(&shared, &connection, node, &mut requests)) => {
            result.unwrap_or_else(|_| Err(Denial::Broken("it did not finish the admission".to_owned())))
        }
        () = replaced(&mut arrival) => Err(Denial::Broken(REPLACED.to_owned())),
        () = shared.stop.cancelled() => return,
        () = shared.kill.cancelled() => return,
    };
    let (peer, rights, claim) = match accepted {
        Ok(accepted) => accepted,
        Err(denial) => {
            shared.denied(&connection, node, denial);
            // Closing immediately could discard data that the other end has not read yet.
            let heard = async {
                requests.close().await?;
                requests.read(&mut [0]).await
            };
            let _ = timeout(LINGER, heard).await;
            return;
        }
    };
    drop(arrival);
    let link =
        Link::new(peer, rights, connection.address.to_string(), connection.inbound, &shared.client_queues);
    claim.activate(&link).await;
    // The list may have changed during authentication, when there was no link to cut.
    if shared.us.role == Role::Member && peer.rights(&shared.access.list.borrow()).is_err() {
        let reason = "it was shut out while it connected";
        link.cut(reason);
        return shared.refuse(&connection, reason);
    }
    if lock(&shared.blocked).contains(&node) {
        link.cut(BLOCKED);
        return shared.not_linked(&connection, DialFailure::Unreachable, BLOCKED);
    }
    lock(&shared.book).link_up(node, peer.role == Role::Member, Instant::now());
    if peer.role == Role::Member && shared.us.role == Role::Member {
        shared.note_route(&connection.address);
        if let Some(host) = ip_of(&connection.address)
            && let Some(before) = lock(&shared.last_hosts).note(node, host, crate::Interfaces::read)
        {
            shared.emit(NetEvent::LinkMoved { node, host, before });
        }
    }
    shared.dial_succeeded(&connection, node);
    tracing::debug!(?node, "link up");
    shared.inbound.link_up(&link.info());
    shared.dial_ended.notify_waiters();
    let end = {
        let rhythm = HeartbeatConfig::new(shared.heartbeat, shared.us.role, peer.role, steady_date());
        let mut running = std::pin::pin!(link::run(&link, requests, messages, &shared.inbound, rhythm));
        tokio::select! {
            reason = &mut running => reason,
            () = shared.stop.cancelled() => { link.close("it is shutting down"); running.await }
            () = shared.kill.cancelled() => { link.abort("this process is stopping"); running.await }
        }
    };
    tracing::debug!(?node, end, "link down");
    lock(&shared.rejections).clear();
    claim.withdraw(&link);
    lock(&shared.book).link_down(node, Instant::now());
    shared.book_changed.notify_one();
    shared.inbound.link_down(node, &end);
    drop(claim);
}

/// Waits until a newer connection without a proof replaces this one.
async fn replaced(arrival: &mut Option<Arrival>) {
    match arrival {
        Some(arrival) => arrival.replaced().await,
        None => std::future::pending().await,
    }
}

/// Why a connection did not become a link.
enum Denial {
    Verdict { ours: Verdict, theirs: Verdict },
    Stranger(String),
    Broken(String),
}

impl From<AuthError> for Denial {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::Broken(_) => Self::Broken(error.to_string()),
            AuthError::OtherVersion { .. }
            | AuthError::BelowFloor
            | AuthError::Finished { .. }
            | AuthError::NotRoundtable => Self::Stranger(error.to_string()),
        }
    }
}

async fn authenticate(
    shared: &NetState,
    connection: &Connection,
    node: NodeId,
    stream: &mut Stream,
) -> Result<(auth::Peer, Rights, super::registry::LinkClaim), Denial> {
    let list = shared.access.towards(node);
    let us = LocalNode { lowest: *lock(&shared.lowest), ..shared.us.clone() };
    let introduced = auth::introduce(stream, &us, &list, node).await?;
    let claimed = async {
        let peer = introduced?;
        // Before the rights: the backup may bring the peer's ticket.
        if shared.inbound.is_restoring() {
            return Err(Verdict::Restoring);
        }
        let rights = shared.rights_of(&peer, &list)?;
        if peer.role == Role::Member && shared.inbound.has_given_way() {
            return Err(Verdict::Superfluous);
        }
        Ok((peer, rights, shared.registry.claim(node, peer, connection.id, &connection.address).await?))
    };
    let claimed = claimed.await;
    let ours = claimed.as_ref().err().copied().unwrap_or(Verdict::Welcome);
    let theirs = auth::conclude(stream, ours).await?;
    // Judged again: a peer may hold its verdict back until it is expelled itself.
    if introduced.and_then(|peer| shared.rights_of(&peer, &list)) == Ok(Rights::Member) {
        let host = ip_of(&connection.address);
        let report_rival = |kind, host, prevails| {
            shared.emit(NetEvent::Rival { peer: node, rival: SwarmConflict { kind, host, prevails } });
        };
        match (ours, theirs) {
            (_, Verdict::Expelled) => shared.emit(NetEvent::Expelled),
            (_, Verdict::Outdated) => report_rival(ConflictKind::NewerSecret, host, true),
            (_, Verdict::Duplicate) => report_rival(ConflictKind::Twin(us.node), None, true),
            (Verdict::Duplicate, _) => report_rival(ConflictKind::Twin(node), host, false),
            _ => {}
        }
    }
    match (claimed, theirs) {
        (Ok(accepted), Verdict::Welcome) => Ok(accepted),
        _ => Err(Denial::Verdict { ours, theirs }),
    }
}

/// The handshake has succeeded, so the swarm has the ticket's first half.
const UNKNOWN_TICKET: &str =
    "it has another secret, or doesn't know this ticket. After a restore without --tickets, get a new one";

impl NetState {
    /// The current rights of a peer. A member goes by its present access list; a client by the one with which it has
    /// `introduced` itself.
    fn rights_of(&self, peer: &auth::Peer, introduced: &AccessList) -> Result<Rights, Verdict> {
        match self.us.role {
            Role::Member => peer.rights(&self.access.list.borrow()),
            Role::Client => peer.rights(introduced),
        }
    }

    fn dial_succeeded(&self, connection: &Connection, node: NodeId) {
        let Some(target) = &connection.target else { return };
        lock(&self.book).succeeded(target, node, Instant::now());
        if let DialTarget::Address(address) = target {
            let address = lock(&self.book).as_given(address).to_string();
            self.forget_report(&address);
            self.emit(NetEvent::Reached { address, node });
        }
    }

    pub(crate) fn dial_failed(&self, address: &Multiaddr, failure: DialFailure, reason: &str) {
        let typed = lock(&self.book).as_given(address).to_string();
        match failure {
            DialFailure::Stranger | DialFailure::Rejected => self.refused(&typed, reason),
            _ if !lock(&self.book).is_worth_reporting(address) => {}
            DialFailure::Unreachable | DialFailure::NoAnswer => {
                self.emit_once(&typed, reason, |address, reason| NetEvent::DialFailed { address, reason });
            }
        }
    }

    /// A node has accepted no connection at any of its addresses, such as this one.
    pub(crate) fn unreached(&self, node: NodeId, address: String, reason: &str) {
        let is_news = crate::has_usual_port(&address)
            && !crate::Interfaces::read().is_inward(&address)
            && lock(&self.book).take_unreached(node, Instant::now());
        if is_news {
            self.emit(NetEvent::Unreached { address, reason: reason.to_owned() });
        }
    }

    /// A dial did not lead to a link. The address book will retry.
    pub(crate) fn failed(&self, target: &DialTarget, failure: DialFailure) {
        if failure.is_stranger() {
            lock(&self.rejections).note_refusal(Instant::now());
        }
        lock(&self.book).failed(target, failure, Instant::now());
        self.book_changed.notify_one();
        self.dial_ended.notify_waiters();
        self.report_end(target);
    }

    /// A dial led to this process itself.
    pub(crate) fn dialled_ourselves(&self, target: &DialTarget) {
        lock(&self.book).reached_ourselves(target, Instant::now());
        // Elsewhere, a copy of this node may have answered.
        if matches!(target, DialTarget::Address(address) if self.is_own_port(address)) {
            self.emit(NetEvent::ReachedItself);
        }
        self.report_end(target);
    }

    fn report_end(&self, target: &DialTarget) {
        if let DialTarget::Node(node) = target {
            self.emit(NetEvent::NotLinked { node: *node });
        }
    }

    /// A connection did not become a link.
    fn not_linked(&self, connection: &Connection, failure: DialFailure, reason: &str) {
        let Some(target) = &connection.target else { return };
        self.failed(target, failure);
        if let DialTarget::Address(typed) = target {
            self.dial_failed(typed, failure, reason);
        }
    }

    /// The other end has our swarm's name and secret, but didn't let us in, or we don't let it in.
    pub(crate) fn busy(&self, connection: &Connection, reason: &str) {
        let Some(target) = &connection.target else { return };
        if let Some(node) = NodeId::from_peer_id_bytes(&connection.peer.to_bytes()) {
            let address = connection.address.to_string();
            let reason = reason.to_owned();
            self.emit(NetEvent::Busy { node, address, reason, is_proven: true });
        }
        self.failed(target, DialFailure::Unreachable);
    }

    /// Reports that the other end doesn't belong to our swarm.
    pub(crate) fn refuse(&self, connection: &Connection, reason: &str) {
        self.refuse_as(connection, DialFailure::Stranger, reason);
    }

    fn refuse_as(&self, connection: &Connection, failure: DialFailure, reason: &str) {
        self.not_linked(connection, failure, reason);
        match &connection.target {
            Some(DialTarget::Address(_)) => {}
            Some(DialTarget::Node(_)) => self.refused(&connection.address.to_string(), reason),
            None => self.refused(&host(&connection.address), reason),
        }
    }

    fn denied(&self, connection: &Connection, node: NodeId, denial: Denial) {
        if let Denial::Verdict { ours, theirs } = denial
            && theirs != Verdict::Restoring
            && [ours, theirs]
                .iter()
                .any(|it| matches!(it, Verdict::WrongSecret | Verdict::Outdated | Verdict::Revoked))
        {
            self.note_cause(Cause::Stranger);
        }
        match denial {
            Denial::Stranger(reason) => self.refuse(connection, &reason),
            Denial::Broken(reason) => {
                tracing::debug!(?node, reason, "admission failed");
                self.busy(connection, &reason);
            }
            Denial::Verdict { ours, theirs } => match (ours, theirs) {
                (_, Verdict::Restoring) => self.busy(connection, "it restores a backup"),
                (Verdict::Expelled, _) => self.refuse(connection, "it was expelled"),
                (Verdict::Revoked, _) => self.refuse(connection, "its ticket was revoked"),
                (Verdict::Outdated, _) => self.refuse(connection, "it has an earlier secret of the swarm"),
                (Verdict::OnlyClient, _) => {
                    self.refuse(connection, "it is a node with the ticket of a client");
                }
                (_, Verdict::Expelled) => self.refuse(connection, "it says that this node was expelled"),
                (_, Verdict::Revoked) => {
                    self.revoked.get_or_init(|| ());
                    self.refuse(connection, "this ticket was revoked");
                }
                (_, Verdict::Outdated) => {
                    lock(&self.rejections).note_objection(node, Objection::Outdated, Instant::now());
                    let reason = "the swarm's secret has changed. Get a new ticket or code";
                    self.refuse_as(connection, DialFailure::Rejected, reason);
                }
                (_, Verdict::OnlyClient) => {
                    self.refuse(connection, "this ticket is for clients, not for nodes");
                }
                (_, Verdict::WrongSecret) if self.us.role == Role::Client => {
                    lock(&self.rejections).note_objection(node, Objection::Unknown, Instant::now());
                    self.refuse_as(connection, DialFailure::Rejected, UNKNOWN_TICKET);
                }
                (Verdict::WrongSecret, _) | (_, Verdict::WrongSecret) => {
                    self.refuse(connection, "it has another secret");
                }
                (Verdict::Duplicate, _) => {
                    let reason = format!(
                        "a second process presents the identity of {node}, which is linked and alive: was a data directory copied?"
                    );
                    self.refuse(connection, &reason);
                }
                (_, Verdict::Duplicate) => self.refuse(
                    connection,
                    "another process runs with this node's identity: was its data directory copied?",
                ),
                (_, Verdict::Full) => self.busy(connection, "it has as many links as it may have"),
                (Verdict::Full, _) => self.busy(connection, "this process has as many links as it may have"),
                // Two dials crossed: the other connection is the link, or will be.
                _ if self.registry.link(node).is_some() => self.dial_succeeded(connection, node),
                _ => {
                    if let Some(target) = &connection.target {
                        self.failed(target, DialFailure::Unreachable);
                    }
                }
            },
        }
    }
}

/// The host of an address, without the dialler's port.
pub(crate) fn host(address: &Multiaddr) -> String {
    let host: Multiaddr = address.iter().take_while(|part| !matches!(part, Protocol::Tcp(_))).collect();
    host.to_string()
}
