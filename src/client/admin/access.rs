//! Lets others in, and shuts them out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::seq::IteratorRandom;
use tokio::sync::watch;

use crate::backup::RestoreSummary;
use crate::handle::{Client, Error, InternalClient};
use crate::routing::call::unexpected;
use roundtable_core::access::{AccessList, Grant, Need, Rights, SavedTickets, TicketId};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_net::Ticket;
use roundtable_wire::{AccessChange, AccessRequest, AccessResponse, Refusal, Request, Response, RpcError};

/// Pause before another node is asked.
const PAUSE: Duration = Duration::from_millis(50);
/// Longest ticket that a port takes for a password: strangers send them, and decoding takes quadratic time.
const MAX_PASSWORD_CHARS: usize = 2048;

/// A change of who may connect. It is in effect.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct AccessChanged {
    /// The ticket that was issued; after other changes, that of members.
    pub ticket: Ticket,
    /// Members that have not confirmed it. They learn of it when they reach one that has.
    pub unconfirmed: BTreeSet<NodeId>,
}

/// The tickets of a backup that are valid again.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RestoredTickets {
    /// All but those that this swarm has revoked.
    pub tickets: BTreeMap<TicketId, Grant>,
    /// `false`: the swarm has another secret than the lost one, so the tickets work only at its HTTP and Redis ports.
    pub has_same_secret: bool,
    /// As [`AccessChanged::unconfirmed`].
    pub unconfirmed: BTreeSet<NodeId>,
}

impl Client {
    /// Makes the tickets of a [restored](Self::restore) backup valid in this swarm. Check the result for tickets that were
    /// revoked after the backup, and revoke them again.
    ///
    /// # Errors
    /// Without admin rights, or if the swarm is open or would have too many tickets.
    pub async fn restore_tickets(&self, backup: &RestoreSummary) -> Result<RestoredTickets, Error> {
        let Some(saved) = backup.saved_tickets.as_ref().filter(|saved| !saved.is_empty()) else {
            return Ok(RestoredTickets {
                tickets: BTreeMap::new(),
                has_same_secret: true,
                unconfirmed: BTreeSet::new(),
            });
        };
        let client = self.clone();
        let AccessChanged { unconfirmed, .. } =
            client.change_access(AccessChange::Restore(saved.clone())).await?;
        let ours = client.saved_tickets().await?.ok_or_else(unexpected)?;
        let ids: BTreeSet<TicketId> = saved.grants().map(|(id, _)| id).collect();
        let tickets = ours.grants().filter(|(id, _)| ids.contains(id)).map(|(id, grant)| (id, grant.clone()));
        Ok(RestoredTickets {
            tickets: tickets.collect(),
            has_same_secret: ours.has_origin_of(saved),
            unconfirmed,
        })
    }

    /// Makes a ticket for clients. It is valid until it is [revoked](Self::revoke), also when the swarm's secret changes.
    /// The note says who has it.
    ///
    /// # Errors
    /// Without admin rights, or if the swarm is open or has too many tickets.
    pub async fn issue_ticket(
        &self,
        rights: Rights,
        note: impl Into<String>,
    ) -> Result<AccessChanged, Error> {
        let ours: Ticket = self.ticket().await?.parse().map_err(|_| unexpected())?;
        let Some(secret) = ours.secret.map(|secret| secret.sibling(rand::random())) else {
            return Err(Error::Refused("the swarm is open: everyone has all rights".to_owned()));
        };
        let grant = Grant { rights: rights.clone(), note: note.into() };
        let mut changed =
            self.change_access(AccessChange::Issue(secret.id(), secret.check_key(), grant)).await?;
        changed.ticket.secret = Some(secret);
        changed.ticket.rights = rights;
        Ok(changed)
    }

    /// The valid tickets of clients.
    ///
    /// # Errors
    /// Without admin rights, or if the swarm is open.
    pub async fn tickets(&self) -> Result<BTreeMap<TicketId, Grant>, Error> {
        match self.ask_access(None, |_| AccessRequest::Tickets).await {
            Ok(AccessResponse::Tickets(tickets)) => Ok(tickets),
            Ok(_) => Err(unexpected()),
            Err(Error::Unknown) => Err(Error::TimedOut),
            Err(error) => Err(error),
        }
    }

    /// Makes a ticket void, and closes the connections that use it.
    ///
    /// # Errors
    /// Without admin rights, or if the swarm has no such ticket.
    pub async fn revoke(&self, ticket: TicketId) -> Result<AccessChanged, Error> {
        self.change_access(AccessChange::Revoke(ticket)).await
    }

    /// Changes the secret of the members. Clients that were given the old one are shut out, this one too: the answer has
    /// the new ticket.
    ///
    /// # Errors
    /// Without admin rights, or if the swarm is open.
    pub async fn rotate_secret(&self) -> Result<AccessChanged, Error> {
        self.change_access(AccessChange::Rotate { expel: None }).await
    }

    /// Shuts a member out for good, and [changes the secret](Self::rotate_secret). For its partitions this is a crash:
    /// check first that they keep a quorum.
    ///
    /// # Errors
    /// Without admin rights, if the swarm is open, or if no other member answers.
    pub async fn expel(&self, node: NodeId) -> Result<AccessChanged, Error> {
        self.change_access(AccessChange::Rotate { expel: Some(node) }).await
    }
}

impl Client {
    /// What a backup keeps of the access list. `None`: the swarm is open.
    pub(crate) async fn saved_tickets(&self) -> Result<Option<SavedTickets>, Error> {
        let until = self.internal().now() + self.internal().deadline();
        loop {
            match self.ask_access(None, |_| AccessRequest::Save).await {
                Ok(AccessResponse::Saved(saved)) => return Ok(Some(saved)),
                Ok(_) => return Err(unexpected()),
                Err(Error::Refused(_)) => return Ok(None),
                Err(Error::Unknown) if self.internal().now() < until => tokio::time::sleep(PAUSE).await,
                Err(Error::Unknown) => return Err(Error::TimedOut),
                Err(error) => return Err(error),
            }
        }
    }

    async fn change_access(&self, change: AccessChange) -> Result<AccessChanged, Error> {
        let avoid = if let AccessChange::Rotate { expel } = change { expel } else { None };
        let request = |left: Duration| {
            let timeout_ms = u32::try_from(left.as_millis() / 2).unwrap_or(u32::MAX);
            AccessRequest::Change { change: change.clone(), timeout_ms }
        };
        match self.ask_access(avoid, request).await? {
            AccessResponse::Changed { ticket, unconfirmed } => {
                Ok(AccessChanged { ticket: ticket.0.parse().map_err(|_| unexpected())?, unconfirmed })
            }
            _ => Err(unexpected()),
        }
    }

    /// Asks any member but `avoid`. A request that may have arrived is not repeated: it may have shut this client out.
    async fn ask_access(
        &self,
        avoid: Option<NodeId>,
        request: impl Fn(Duration) -> AccessRequest,
    ) -> Result<AccessResponse, Error> {
        let rpc = self.internal().rpc();
        let until = self.internal().now() + self.internal().deadline();
        let mut view = self.internal().known_view().await?;
        let mut last = Error::Unreachable;
        while self.internal().now() + PAUSE < until {
            // A client may also be linked with a copy of its swarm.
            let is_member = |node: &NodeId| view.members.iter().any(|member| member.node == *node);
            let others = rpc.linked().into_iter().filter(|node| Some(*node) != avoid && is_member(node));
            let chosen = rpc.home().or_else(|| others.choose(&mut *lock(&self.shared.router.rng)));
            if let Some(node) = chosen {
                let left = until.since(self.internal().now());
                last = match rpc.call(node, Request::Access(Box::new(request(left))), left).await {
                    Ok(Response::Access(response)) => return Ok(response),
                    Ok(Response::Refused(Refusal::Denied(rights))) => return Err(Error::Denied(rights)),
                    Ok(Response::Refused(Refusal::BadRequest(why))) => return Err(Error::Refused(why)),
                    Ok(Response::Refused(Refusal::Overloaded)) => Error::Overloaded,
                    Ok(Response::Refused(_)) => Error::NotServing,
                    Ok(_) => return Err(unexpected()),
                    Err(RpcError::NotSent(_)) => Error::Unreachable,
                    Err(RpcError::Lost(_)) => return Err(Error::Unknown),
                };
            }
            self.shared.router.dial_members();
            tokio::time::sleep(PAUSE).await;
            self.internal().update_view().await;
            view = self.shared.router.cached().unwrap_or(view);
        }
        Err(if last == Error::Unreachable { self.unreachable() } else { last })
    }

    /// Why no node could be asked.
    pub(crate) fn unreachable(&self) -> Error {
        match self.check_open() {
            Err(closed) => closed,
            Ok(()) if self.internal().rpc().is_revoked() => Error::Revoked,
            Ok(()) => Error::Unreachable,
        }
    }

    pub(crate) fn check_rights(&self, request: &Request) -> Result<(), Error> {
        self.options.check_rights(request)
    }
}

#[doc(hidden)]
impl<'a> InternalClient<'a> {
    /// A client that sends only what the bearer may request; `None`: all that this process may.
    #[must_use]
    pub fn on_behalf_of(self, bearer: Option<&Bearer>) -> Client {
        self.client
            .with(|options| options.rights = bearer.map_or(Rights::Member, |bearer| bearer.rights.clone()))
    }

    pub fn rights(self) -> &'a Rights {
        &self.client.options.rights
    }

    pub fn only_reads(self) -> bool {
        matches!(self.client.options.rights, Rights::Read(_))
    }
}

/// A Redis or HTTP client that has given a ticket as its password.
#[derive(Debug, Clone)]
pub struct Bearer {
    /// The id of its ticket.
    pub id: TicketId,
    rights: Rights,
    list: watch::Receiver<Arc<AccessList>>,
}

impl Bearer {
    /// Whether a password has the form of a ticket.
    pub fn may_be(password: &[u8]) -> bool {
        str::from_utf8(password).is_ok_and(Ticket::looks_like)
    }

    /// Checks a password as a client's ticket; `None`: it is not valid. The members' ticket is refused, because these
    /// ports may lack TLS.
    pub fn of(password: &[u8], list: watch::Receiver<Arc<AccessList>>) -> Option<Self> {
        let text = str::from_utf8(password).ok().filter(|text| text.len() <= MAX_PASSWORD_CHARS)?;
        let id = text.parse::<Ticket>().ok()?.secret?.id();
        let rights = list.borrow().grant(id)?.rights.clone();
        Some(Self { id, rights, list })
    }

    /// Checks the bearer's rights, for requests that a port answers without asking the swarm.
    ///
    /// # Errors
    /// [`Error::Denied`] if its rights don't cover the need.
    pub fn check(&self, need: Need<'_>) -> Result<(), Error> {
        if self.rights.cover(need) { Ok(()) } else { Err(Error::Denied(self.rights.clone())) }
    }

    /// Describes the ticket, for the log.
    pub fn describe(&self) -> String {
        self.list.borrow().describe(self.id)
    }

    /// Whether its ticket is no longer valid.
    pub fn is_revoked(&self) -> bool {
        self.list.borrow().grant(self.id).is_none()
    }

    /// Waits until the ticket is revoked; without one, for ever.
    pub async fn revoked(bearer: Option<Self>) {
        match bearer {
            Some(Self { id, mut list, .. }) => drop(list.wait_for(|list| list.grant(id).is_none()).await),
            None => std::future::pending().await,
        }
    }
}
