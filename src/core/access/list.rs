//! The list of who may connect.
//!
//! Each member has the *access list*: the members' secret, the public keys, check keys and rights of all tickets, and
//! what was revoked or expelled. It sends the other members what changes, and the whole list over each new link. Lists
//! merge in any order: revocations and expulsions add up, and the later secret wins. If two sides of a network
//! partition have each changed the secret, and each has expelled a node that may know the other's, a member draws a
//! third.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{CheckKey, Rights, Secret, TicketId};
use crate::id::NodeId;

/// How long a member that was away when the secret changed can come back by itself.
pub const RETURN_LIMIT: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// Maximum number of valid tickets of clients.
pub const MAX_TICKETS: usize = 1024;
/// Longest prefix in the rights of a ticket, in bytes.
pub const MAX_PREFIX_BYTES: usize = 256;
/// Longest note of a ticket, in bytes.
pub const MAX_NOTE_BYTES: usize = 100;
/// Maximum number of tickets and expelled nodes in the life of a swarm: neither is ever forgotten.
const MAX_ENTRIES: usize = 16 * 1024;
/// Earlier secrets that are recognised.
const MAX_RETIRED: usize = 4096;

/// The swarm's secret, the tickets of clients, and who was shut out.
///
/// Any member changes its copy, and copies merge in any order. It is not kept in a partition: members need it to connect
/// before there is a quorum, and a lost machine must be shut out when there is none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList {
    current: Epoch,
    /// Earlier secrets, with the numbers of their epochs.
    retired: BTreeMap<TicketId, (u64, CheckKey)>,
    // Invariant: none of them is revoked.
    tickets: BTreeMap<TicketId, (Grant, CheckKey)>,
    revoked: BTreeSet<TicketId>,
    // Invariant: the current secret was drawn by a member that knew of all of these.
    expelled: BTreeSet<NodeId>,
}

/// A secret of the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Epoch {
    number: u64,
    secret: Secret,
    /// The id of `secret`.
    id: TicketId,
    /// When it was drawn, in milliseconds since 1970.
    since_ms: u64,
    /// The members at that time. For [`RETURN_LIMIT`], their identity lets them in.
    members: BTreeSet<NodeId>,
}

/// What the swarm knows about the ticket of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// What its bearer may do; never [`Rights::Member`].
    pub rights: Rights,
    /// Who has it, in the words of its maker.
    pub note: String,
}

/// What a backup keeps of the list. It has no secret, so it lets nobody in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTickets {
    /// Equal for two lists if their secrets begin alike.
    origin: TicketId,
    tickets: BTreeMap<TicketId, (Grant, CheckKey)>,
    revoked: BTreeSet<TicketId>,
}

impl SavedTickets {
    /// Whether there is neither a ticket nor a revocation.
    pub fn is_empty(&self) -> bool {
        self.tickets.is_empty() && self.revoked.is_empty()
    }

    /// The valid tickets.
    pub fn grants(&self) -> impl ExactSizeIterator<Item = (TicketId, &Grant)> {
        self.tickets.iter().map(|(id, (grant, _))| (*id, grant))
    }

    /// The [fingerprint](Secret::fingerprint) of the swarm's secrets.
    pub fn fingerprint(&self) -> TicketId {
        self.origin
    }

    /// Whether the tickets of one swarm get through the handshake of the other.
    pub fn has_origin_of(&self, other: &Self) -> bool {
        self.origin == other.origin
    }
}

/// What the other end of a connection has proved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Credentials {
    /// The id of the peer.
    pub node: NodeId,
    /// The peer has the secret of this ticket.
    pub ticket: TicketId,
    /// The peer has the check key of this secret, which was ours.
    pub knows: Option<TicketId>,
    /// When it connected, in milliseconds since 1970.
    pub at_ms: u64,
}

/// Why a peer may not connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The list doesn't know its ticket.
    Unknown,
    /// Its ticket was revoked.
    Revoked,
    /// It has an earlier secret.
    Outdated,
    /// It is a node that was expelled.
    Expelled,
}

/// Why the list was not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ListError {
    /// The ticket is that of the members, or would have their rights.
    #[error(
        "all members have the same ticket: `roundtable ticket` prints it, `roundtable secret rotate` replaces it"
    )]
    OfMembers,
    /// The ticket's prefix or note is too long.
    #[error("a prefix has at most {MAX_PREFIX_BYTES} bytes, a note at most {MAX_NOTE_BYTES}")]
    TooLong,
    /// The list has the most valid tickets that it takes.
    #[error("the swarm has {MAX_TICKETS} tickets: revoke some")]
    TooManyTickets,
    /// The list has the most entries of all kinds that it takes.
    #[error("the swarm has had {MAX_ENTRIES} tickets and expelled nodes, and can remember no more")]
    Full,
    /// The list has no such ticket.
    #[error("the swarm has no such ticket")]
    NoTicket,
    /// The other list can't be merged.
    #[error("the access list is of another swarm, or invalid")]
    Invalid,
}

impl AccessList {
    /// The list of a process that knows only its own secret.
    pub fn new(secret: Secret) -> Self {
        Self {
            current: Epoch { number: 0, id: secret.id(), secret, since_ms: 0, members: BTreeSet::new() },
            retired: BTreeMap::new(),
            tickets: BTreeMap::new(),
            revoked: BTreeSet::new(),
            expelled: BTreeSet::new(),
        }
    }

    /// The list of a member that starts with this secret. If it is a later one of the same swarm, what only this member
    /// knows about tickets remains.
    #[must_use]
    pub fn resume(self, secret: &Secret) -> Self {
        if self.secret() == secret {
            self
        } else if self.secret().common_half() == secret.common_half() {
            Self { tickets: self.tickets, revoked: self.revoked, ..Self::new(secret.clone()) }
        } else {
            Self::new(secret.clone())
        }
    }

    /// The swarm's current secret.
    pub fn secret(&self) -> &Secret {
        &self.current.secret
    }

    /// The id of the current secret.
    pub fn id(&self) -> TicketId {
        self.current.id
    }

    /// Whether it has nothing to tell a process with the same secret.
    pub fn is_blank(&self) -> bool {
        self.current.number == 0 && self.entries() == 0
    }

    /// Whether this is the secret of the members, or was.
    pub fn has_had(&self, secret: &Secret) -> bool {
        secret == self.secret() || self.retired.contains_key(&secret.id())
    }

    /// What a client's ticket allows. `None`: it is unknown or revoked.
    pub fn grant(&self, ticket: TicketId) -> Option<&Grant> {
        self.tickets.get(&ticket).map(|(grant, _)| grant)
    }

    /// A ticket that was admitted, for the log.
    pub fn describe(&self, ticket: TicketId) -> String {
        match self.grant(ticket) {
            Some(grant) => format!("the ticket {ticket} {:?}", grant.note),
            None if ticket == self.id() => "the swarm's secret".to_owned(),
            None => format!("the ticket {ticket}"),
        }
    }

    /// All valid tickets of clients.
    pub fn grants(&self) -> BTreeMap<TicketId, Grant> {
        self.tickets.iter().map(|(id, (grant, _))| (*id, grant.clone())).collect()
    }

    /// Whether this node was expelled.
    pub fn is_expelled(&self, node: NodeId) -> bool {
        self.expelled.contains(&node)
    }

    /// The nodes that were expelled.
    pub fn expelled(&self) -> &BTreeSet<NodeId> {
        &self.expelled
    }

    /// The key that convinces the bearer of a ticket; our own if we don't know that ticket.
    pub fn check_key(&self, ticket: TicketId) -> CheckKey {
        let of_client = self.tickets.get(&ticket).map(|(_, key)| *key);
        let retired = self.retired.get(&ticket).map(|(_, key)| *key);
        of_client.or(retired).unwrap_or_else(|| self.secret().check_key())
    }

    /// What a peer may do.
    ///
    /// # Errors
    /// If it may not connect at all.
    pub fn judge(&self, peer: &Credentials) -> Result<Rights, Rejection> {
        let Epoch { id, since_ms, members, .. } = &self.current;
        let away = Duration::from_millis(peer.at_ms.saturating_sub(*since_ms));
        if self.is_expelled(peer.node) {
            Err(Rejection::Expelled)
        } else if peer.ticket == *id {
            Ok(Rights::Member)
        } else if let Some(grant) = self.grant(peer.ticket) {
            Ok(grant.rights.clone())
        } else if self.revoked.contains(&peer.ticket) {
            Err(Rejection::Revoked)
        } else if members.contains(&peer.node) && away <= RETURN_LIMIT {
            // The peer was away, or has changed the secret on the other side of a network partition.
            Ok(Rights::Member)
        } else if self.retired.contains_key(&peer.ticket) {
            Err(Rejection::Outdated)
        } else if peer.knows == Some(*id) {
            // The peer's list has our secret: we are a client, or were away.
            Ok(Rights::Member)
        } else {
            Err(Rejection::Unknown)
        }
    }

    /// Adds the ticket of a client, unless the list knows it.
    ///
    /// # Errors
    /// If the grant is invalid, the id is that of the members, or the list is full.
    pub fn issue(&mut self, id: TicketId, key: CheckKey, grant: Grant) -> Result<(), ListError> {
        grant.check()?;
        if id == self.id() || self.retired.contains_key(&id) {
            return Err(ListError::OfMembers);
        }
        if self.tickets.contains_key(&id) || self.revoked.contains(&id) {
            return Ok(());
        }
        if self.tickets.len() >= MAX_TICKETS {
            return Err(ListError::TooManyTickets);
        }
        if self.entries() >= MAX_ENTRIES {
            return Err(ListError::Full);
        }
        self.tickets.insert(id, (grant, key));
        Ok(())
    }

    /// Revokes the ticket of a client. To revoke it again changes nothing.
    ///
    /// # Errors
    /// If the ticket is that of the members, or unknown.
    pub fn revoke(&mut self, id: TicketId) -> Result<(), ListError> {
        if id == self.id() {
            return Err(ListError::OfMembers);
        }
        if self.tickets.remove(&id).is_none() && !self.revoked.contains(&id) {
            return Err(ListError::NoTicket);
        }
        self.revoked.insert(id);
        Ok(())
    }

    /// What a backup keeps of it.
    pub fn saved(&self) -> SavedTickets {
        let origin = self.secret().fingerprint();
        SavedTickets { origin, tickets: self.tickets.clone(), revoked: self.revoked.clone() }
    }

    /// Adds the tickets and revocations of a backup. After an error, the list has some of them.
    ///
    /// # Errors
    /// If the list is full, or a ticket can't be [issued](Self::issue).
    pub fn restore(&mut self, mut saved: SavedTickets) -> Result<(), ListError> {
        self.revoked.append(&mut saved.revoked);
        self.tickets.retain(|id, _| !self.revoked.contains(id));
        if self.entries() > MAX_ENTRIES {
            return Err(ListError::Full);
        }
        saved.tickets.into_iter().try_for_each(|(id, (grant, key))| self.issue(id, key, grant))
    }

    /// Draws a new secret for these members. An expelled node knows the old one, so it goes with an expulsion, too.
    ///
    /// # Errors
    /// If the list has no room for the expelled node.
    pub fn rotate(
        &mut self,
        members: BTreeSet<NodeId>,
        expel: Option<NodeId>,
        now_ms: u64,
        random: [u8; 16],
    ) -> Result<(), ListError> {
        if expel.is_some() && self.entries() >= MAX_ENTRIES {
            return Err(ListError::Full);
        }
        self.expelled.extend(expel);
        self.draw(random);
        self.current.members = members;
        self.current.since_ms = now_ms;
        Ok(())
    }

    /// Adds what another member knows. If that takes a new secret, these `members` get it, too.
    ///
    /// # Errors
    /// If the other list is invalid or of another swarm, or both together are too long.
    pub fn merge(
        &mut self,
        mut other: Self,
        members: &BTreeSet<NodeId>,
        random: [u8; 16],
    ) -> Result<(), ListError> {
        other.tickets.values().try_for_each(|(grant, _)| grant.check())?;
        if other.secret().common_half() != self.secret().common_half() || other.secret().id() != other.id() {
            return Err(ListError::Invalid);
        }
        let mut merged = self.clone();
        if other.rank() > merged.rank() {
            std::mem::swap(&mut merged, &mut other);
        }
        // A later rotation in the losing list may have been made to end the secret that would remain.
        let was_later = other.current.since_ms > merged.current.since_ms && !merged.has_had(other.secret());
        // Ours last: if two members differ about an entry, they don't correct each other for ever.
        merged.retired.extend(other.retired.into_iter().chain(self.retired.clone()));
        merged.retire(&other.current);
        merged.revoked.append(&mut other.revoked);
        merged.tickets.extend(other.tickets.into_iter().chain(self.tickets.clone()));
        merged.tickets.retain(|id, _| !merged.revoked.contains(id));
        // If each side has expelled a node, that node may know the secret of the other side.
        if was_later || !other.expelled.is_subset(&merged.expelled) {
            merged.current.members.extend(other.current.members.iter().chain(members));
            merged.current.since_ms = merged.current.since_ms.max(other.current.since_ms);
            merged.expelled.append(&mut other.expelled);
            merged.draw(random);
        }
        // Both sides of a network partition may have reached the limits.
        if merged.tickets.len() > 2 * MAX_TICKETS || merged.entries() > 2 * MAX_ENTRIES {
            return Err(ListError::Full);
        }
        *self = merged;
        Ok(())
    }

    /// All that a member needs to merge if it has merged `known`.
    #[must_use]
    pub fn beyond(&self, known: &Self) -> Self {
        let tickets = self.tickets.iter().filter(|(id, _)| !known.tickets.contains_key(id));
        Self {
            current: self.current.clone(),
            retired: self.retired.clone(),
            tickets: tickets.map(|(id, ticket)| (*id, ticket.clone())).collect(),
            revoked: self.revoked.difference(&known.revoked).copied().collect(),
            expelled: self.expelled.clone(),
        }
    }

    /// Of two lists, the secret of the higher one remains.
    fn rank(&self) -> (usize, u64, u64, TicketId) {
        (self.expelled.len(), self.current.number, self.current.since_ms, self.id())
    }

    fn entries(&self) -> usize {
        self.tickets.len() + self.revoked.len() + self.expelled.len()
    }

    fn draw(&mut self, random: [u8; 16]) {
        let old = self.current.clone();
        let secret = old.secret.sibling(random);
        self.current = Epoch { number: old.number.saturating_add(1), id: secret.id(), secret, ..old.clone() };
        self.retire(&old);
    }

    fn retire(&mut self, epoch: &Epoch) {
        self.retired.entry(epoch.id).or_insert((epoch.number, epoch.secret.check_key()));
        self.retired.remove(&self.current.id);
        if self.retired.len() > MAX_RETIRED {
            let mut all: Vec<_> = std::mem::take(&mut self.retired).into_iter().collect();
            all.sort_by_key(|(_, (number, _))| *number);
            self.retired = all.into_iter().rev().take(MAX_RETIRED).collect();
        }
    }
}

impl Grant {
    fn check(&self) -> Result<(), ListError> {
        if self.rights == Rights::Member {
            return Err(ListError::OfMembers);
        }
        if self.rights.prefix().len() > MAX_PREFIX_BYTES || self.note.len() > MAX_NOTE_BYTES {
            return Err(ListError::TooLong);
        }
        Ok(())
    }
}
