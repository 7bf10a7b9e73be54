//! The inviter's part: it keeps an invitation open at a member, and learns what becomes of it.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::MAX_INVITATIONS;
use crate::handle::{Client, Error};
use crate::report::view::plain_address;
use crate::routing::call::unexpected;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_core::multiaddr::is_loopback;
use roundtable_net::{Interfaces, Rpc, Ticket};
use roundtable_wire::{InvitationState, InviteRequest, Refusal, Request, Response};

/// A request waits this long for news.
const WAIT_MS: u32 = 5_000;
/// How long a request may take. The invitation stays open meanwhile.
const ANSWER_LIMIT: Duration = Duration::from_secs(7);
/// The node may be away for this long.
const AWAY_LIMIT: Duration = Duration::from_secs(12);
/// Pause before it is asked again.
const PAUSE: Duration = Duration::from_millis(200);
/// Addresses that are shown beside a code.
const MAX_SHOWN: usize = 3;

/// The first addresses in a ticket that other machines can reach.
pub fn remote_addresses(ticket: &str) -> Vec<String> {
    let mut addresses = ticket.parse().map_or_else(|_| Vec::new(), |ticket: Ticket| ticket.addresses);
    addresses.retain(|address| !is_loopback(address));
    // Another machine may well have a bridge for containers at the same address.
    let likely = Interfaces::read().worth_dialling(addresses);
    likely.iter().take(MAX_SHOWN).map(|address| plain_address(address)).collect()
}

/// An open invitation. It closes when it is dropped, after some seconds.
#[derive(Debug)]
pub struct Invitation {
    client: Client,
    node: NodeId,
    id: u128,
    ticket: Hidden<String>,
    known: u64,
}

impl Client {
    /// Lets one guest have this ticket for a short code. The node at `node` keeps the code, and the guest must reach it.
    pub fn invite(&self, node: NodeId, ticket: impl Into<String>) -> Invitation {
        let ticket = Hidden(ticket.into());
        Invitation { client: self.clone(), node, id: rand::random(), ticket, known: 0 }
    }
}

impl Invitation {
    /// The ticket's likeliest addresses for other machines. If it is the ticket of the node that keeps the code, then
    /// `CODE@ADDRESS` works without multicast.
    pub fn addresses(&self) -> Vec<String> {
        remote_addresses(&self.ticket.0)
    }

    /// Waits for news: at first the code, then a new one or the end. Nothing is lost if this is dropped.
    ///
    /// # Errors
    /// If the node doesn't answer any more, or has too many invitations. No guest gets in then.
    pub async fn next(&mut self) -> Result<InvitationState, Error> {
        let mut last_answer = Instant::now();
        loop {
            let request = InviteRequest {
                id: self.id,
                ticket: self.ticket.clone(),
                known: self.known,
                timeout_ms: WAIT_MS,
            };
            self.client.check_open()?;
            match self.client.internal().rpc().call(self.node, Request::Invite(request), ANSWER_LIMIT).await {
                Ok(Response::Invitation(view)) if view.step == self.known => last_answer = Instant::now(),
                Ok(Response::Invitation(view)) => {
                    self.known = view.step;
                    return Ok(view.state);
                }
                Ok(Response::Refused(Refusal::Overloaded)) => {
                    return Err(Error::Refused(format!(
                        "a node has at most {MAX_INVITATIONS} open invitations. End one, or ask another node."
                    )));
                }
                Ok(Response::Refused(Refusal::Denied(rights))) => return Err(Error::Denied(rights)),
                Ok(_) => return Err(unexpected()),
                Err(_) if last_answer.elapsed() > AWAY_LIMIT => return Err(Error::Unreachable),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }
}
