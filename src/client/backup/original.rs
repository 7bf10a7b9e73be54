//! What a backup says about the swarm that made it, its *original*, and whether a restore may imitate that swarm.
//!
//! **Problem.** Clients know a swarm by its name and secret. A copy with both gets the original's clients whenever they
//! lose the original for a moment. That is right after a disaster, and loses writes after a drill. A restore can't tell
//! the two apart.
//!
//! **Rule.** Such a restore is refused, unless the user says that the copy *takes over*. That is refused while the original
//! responds with a quorum.

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::RestoreError;
use super::file::Header;
use crate::handle::{Client, Error};
use crate::routing::call::unexpected;
use roundtable_core::access::{SavedTickets, Secret, TicketId};
use roundtable_core::codec::at_most;
use roundtable_core::id::SwarmId;
use roundtable_net::Ticket;
use roundtable_wire::{AddLineage, GetLineage, Lineage, SwarmView};

/// The most addresses of members in a backup.
pub(crate) const MAX_ADDRESSES: usize = 16;

/// Finds out whether an original serves those with the secret of a ticket. The flag allows a search by multicast.
pub type OriginalProbe = for<'a> fn(&'a Original, &'a Ticket, bool) -> BoxFuture<'a, bool>;

/// How a restore treats a swarm with the original's name and secret.
#[derive(Debug, Clone, Copy)]
pub enum RestoreMode {
    /// It refuses that swarm.
    Stranger {
        /// Whether the caller was given the swarm's secret. An older backup can't tell if that is the original's.
        is_secret_given: bool,
    },
    /// It accepts that swarm, unless the original serves: see [`RestoreMode::take_over`].
    TakeOver(OriginalProbe),
    /// The caller has checked this with [`Original::check`].
    Checked,
}

/// The part of a backup that precedes the partitions.
#[derive(Debug, Default)]
pub(crate) struct Preamble {
    /// It also has the fingerprint of the secret. `None`: the swarm is open, or an older backup has no tickets.
    pub(super) tickets: Option<SavedTickets>,
    /// `None`: the swarm was below level 7.
    pub(super) origin: Option<Origin>,
}

/// Where the original came from, and where it ran.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Origin {
    lineage: Lineage,
    #[serde(deserialize_with = "at_most::<_, _, MAX_ADDRESSES>")]
    addresses: Vec<String>,
}

impl Preamble {
    /// Asks a swarm for the preamble of its backup.
    pub(super) async fn fetch(client: &Client, view: &SwarmView) -> Result<Self, Error> {
        let tickets = client.saved_tickets().await?;
        let lineage = crate::routing::ask_node::ask(client, None, GetLineage).await?;
        let addresses = view.holders().filter_map(|member| member.addresses.first().cloned());
        let addresses = addresses.take(MAX_ADDRESSES).collect();
        Ok(Self { tickets, origin: lineage.map(|lineage| Origin { lineage, addresses }) })
    }

    /// The number of valid tickets.
    pub(super) fn ticket_count(&self) -> u64 {
        self.tickets.as_ref().map_or(0, |saved| saved.grants().len() as u64)
    }
}

/// The swarm that has made a backup.
#[derive(Debug, Clone)]
pub struct Original {
    pub swarm: SwarmId,
    name: String,
    secret: OriginalSecret,
    origin: Origin,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OriginalSecret {
    /// The backup is too old to tell.
    Unknown,
    /// The fingerprint; `None`: the swarm was open.
    Known(Option<TicketId>),
}

impl Original {
    pub(super) fn of(header: &Header, Preamble { tickets, origin }: &Preamble) -> Self {
        let secret = match (tickets, origin) {
            (None, None) => OriginalSecret::Unknown,
            _ => OriginalSecret::Known(tickets.as_ref().map(SavedTickets::fingerprint)),
        };
        Self {
            swarm: header.swarm,
            name: header.name.clone(),
            secret,
            origin: origin.clone().unwrap_or_default(),
        }
    }

    /// Where its members were when it made the backup.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.origin.addresses.clone()
    }

    /// Checks whether the backup may be restored into the swarm of this member's ticket. If that swarm is `on_network`,
    /// this also looks for the original by multicast.
    ///
    /// # Errors
    /// If clients could take that swarm for the original, and the mode doesn't allow that now.
    pub async fn check(
        &self,
        target: &Ticket,
        on_network: bool,
        mode: RestoreMode,
    ) -> Result<(), RestoreError> {
        match mode {
            RestoreMode::Stranger { is_secret_given } if self.resembles(target, is_secret_given) => {
                Err(RestoreError::SameNameAndSecret)
            }
            RestoreMode::TakeOver(serves)
                if self.resembles(target, true) && serves(self, target, on_network).await =>
            {
                Err(RestoreError::OriginalServes)
            }
            _ => Ok(()),
        }
    }

    /// [`Original::check`] for the swarm of a client.
    pub(super) async fn check_swarm_of(
        &self,
        client: &Client,
        view: &SwarmView,
        mode: RestoreMode,
    ) -> Result<(), RestoreError> {
        let may_resemble = match mode {
            RestoreMode::Stranger { is_secret_given } => {
                is_secret_given || self.secret != OriginalSecret::Unknown
            }
            RestoreMode::TakeOver(_) => true,
            RestoreMode::Checked => false,
        };
        // A swarm is no copy of itself.
        if !may_resemble || view.swarm.is_among([&self.swarm]) {
            return Ok(());
        }
        let target: Ticket = client.ticket().await?.parse().map_err(|_| unexpected())?;
        self.check(&target, target.leads_to_network(), mode).await
    }

    /// Whether a swarm has the name and the secret of the original, as far as the backup tells.
    fn resembles(&self, target: &Ticket, is_secret_given: bool) -> bool {
        target.name == self.name
            && match self.secret {
                OriginalSecret::Known(fingerprint) => {
                    fingerprint == target.secret.as_ref().map(Secret::fingerprint)
                }
                OriginalSecret::Unknown => is_secret_given,
            }
    }

    /// Tells the swarm of a client that it continues the original, so that it admits the original's tickets.
    pub(crate) async fn pass_lineage_to(&self, client: &Client) -> Result<(), Error> {
        let request = AddLineage {
            swarm: client.view().await?.swarm,
            lineage: self.origin.lineage.passed_on(self.swarm).into(),
        };
        crate::routing::ask_node::ask(client, None, request).await
    }
}

#[cfg(test)]
#[test]
fn only_a_swarm_with_the_name_and_the_secret_resembles_the_original() {
    let secret = Secret::random();
    let (rotated, other) = (secret.sibling([7; 16]), Secret::random());
    let of_secret = OriginalSecret::Known(Some(secret.fingerprint()));
    for (original, name, secret, is_given, resembles) in [
        (of_secret, "shop", Some(&secret), false, true),
        (of_secret, "shop", Some(&rotated), true, true),
        (of_secret, "drill", Some(&secret), true, false),
        (of_secret, "shop", Some(&other), true, false),
        (of_secret, "shop", None, false, false),
        (OriginalSecret::Known(None), "shop", None, false, true),
        (OriginalSecret::Known(None), "shop", Some(&other), true, false),
        (OriginalSecret::Unknown, "shop", Some(&other), true, true),
        (OriginalSecret::Unknown, "shop", Some(&other), false, false),
        (OriginalSecret::Unknown, "drill", Some(&other), true, false),
    ] {
        let shop =
            Original { swarm: SwarmId(1), name: "shop".into(), secret: original, origin: Origin::default() };
        let target = Ticket::of_node(name, None, secret, &[]);
        assert_eq!(shop.resembles(&target, is_given), resembles, "{original:?}, {name}, {is_given}");
    }
}
