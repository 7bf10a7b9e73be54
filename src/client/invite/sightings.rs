//! What a search has learned of each address, and which of that is worth telling.
//!
//! Every libp2p program answers by multicast, and a node may have addresses that lead nowhere from here. So a found
//! address counts as unreached only if it has a usual port, and its node has answered at no other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, ErrorKind};
use std::time::Duration;

use tokio::time::Instant;

use roundtable_core::id::NodeId;
use roundtable_net::{AddressError, Interfaces, UnknownHost, has_usual_port};

/// The most addresses to ask.
const MAX_ADDRESSES: usize = 256;
/// An address counts as silent when its first visit has lasted this long.
const SILENT_AFTER: Duration = Duration::from_secs(1);

/// The addresses of one search.
#[derive(Debug, Default)]
pub struct Sightings(BTreeMap<String, Sighting>);

#[derive(Debug)]
struct Sighting {
    /// Multicast DNS has found it. Otherwise the user gave it.
    is_found: bool,
    /// The id that it has claimed there.
    claimed: Option<NodeId>,
    outcome: Outcome,
}

/// How the last visit of an address has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The first one has lasted since this time.
    Pending(Instant),
    /// A node has responded.
    Reached,
    /// A node has said that it has no invitation with the code's number.
    NoInvitation,
    /// No node has responded.
    Failed(Fault),
}

/// Why no node answers at an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A lack of a route counts too: for a machine that is off, the system reports either in turn.
    Silent,
    /// The machine refuses the connection.
    Refused,
    /// Something has accepted the connection, but no node has answered.
    Garbled,
    /// The text is no address, or names no host.
    NoHost(String),
}

/// An address at which no node answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreached {
    /// As the user gave it, or a multiaddress.
    pub address: String,
    /// The id that it has claimed by multicast.
    pub claimed: Option<NodeId>,
    /// Why not.
    pub fault: Fault,
}

impl From<&io::Error> for Fault {
    fn from(error: &io::Error) -> Self {
        if error.get_ref().is_some_and(|inner| inner.is::<UnknownHost>() || inner.is::<AddressError>()) {
            return Self::NoHost(error.to_string());
        }
        match error.kind() {
            ErrorKind::ConnectionRefused => Self::Refused,
            ErrorKind::Other | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => Self::Garbled,
            _ => Self::Silent,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "it doesn't answer",
            Self::Refused => "it refuses the connection",
            Self::Garbled => "another program listens there, or the node is too busy",
            Self::NoHost(why) => why,
        })
    }
}

impl Sightings {
    /// Adds an address from the user. Returns whether it is new, and there is room.
    pub fn given(&mut self, address: &str, now: Instant) -> bool {
        self.add(address, Sighting { is_found: false, claimed: None, outcome: Outcome::Pending(now) })
    }

    /// The same for an address from multicast DNS.
    pub fn found(&mut self, address: &str, claimed: Option<NodeId>, now: Instant) -> bool {
        self.add(address, Sighting { is_found: true, claimed, outcome: Outcome::Pending(now) })
    }

    fn add(&mut self, address: &str, sighting: Sighting) -> bool {
        let is_new = self.0.len() < MAX_ADDRESSES && !self.0.contains_key(address);
        if is_new {
            self.0.insert(address.to_owned(), sighting);
        }
        is_new
    }

    /// Notes how a visit has ended.
    pub fn note(&mut self, address: &str, outcome: Outcome) {
        // A node with several addresses gets one question at a time, so a visit may bring no news.
        if let Some(sighting) = self.0.get_mut(address)
            && (&sighting.outcome, &outcome) != (&Outcome::NoInvitation, &Outcome::Reached)
        {
            sighting.outcome = outcome;
        }
    }

    /// Whether there are addresses, and none names a host.
    pub(super) fn is_hopeless(&self) -> bool {
        let names_no_host =
            |it: &Sighting| !it.is_found && matches!(it.outcome, Outcome::Failed(Fault::NoHost(_)));
        !self.0.is_empty() && self.0.values().all(names_no_host)
    }

    /// An address of each node that has no such invitation.
    pub fn without_invitation(&self) -> Vec<String> {
        let mut named = BTreeSet::new();
        let answered = self.0.iter().filter(|(_, sighting)| sighting.outcome == Outcome::NoInvitation);
        let first = answered.filter(|(_, sighting)| sighting.claimed.is_none_or(|node| named.insert(node)));
        first.map(|(address, _)| address.clone()).collect()
    }

    /// The given addresses at which no node answers, and one address of each found node that answers at none.
    pub fn unreached(&self, now: Instant) -> Vec<Unreached> {
        let interfaces = Interfaces::read();
        let fault = |sighting: &Sighting| match &sighting.outcome {
            Outcome::Pending(since) => (*since + SILENT_AFTER <= now).then_some(Fault::Silent),
            Outcome::Failed(Fault::Garbled) if sighting.is_found => None,
            Outcome::Failed(fault) => Some(fault.clone()),
            Outcome::Reached | Outcome::NoInvitation => None,
        };
        let without_fault = self.0.values().filter(|sighting| fault(sighting).is_none());
        let mut settled: BTreeSet<NodeId> = without_fault.filter_map(|sighting| sighting.claimed).collect();
        let unreached = self.0.iter().filter_map(|(address, sighting)| {
            let fault = fault(sighting)?;
            let claimed = sighting.claimed;
            let counts = !sighting.is_found
                || (has_usual_port(address)
                    && !interfaces.is_inward(address)
                    && claimed.is_some_and(|node| settled.insert(node)));
            counts.then(|| Unreached { address: address.clone(), claimed, fault })
        });
        unreached.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::node;

    #[test]
    fn only_a_node_at_a_usual_port_that_answers_nowhere_is_unreached() {
        let (now, mut sightings) = (Instant::now(), Sightings::default());
        let address = |host: &str, port: u16| format!("/ip4/{host}/tcp/{port}");
        for (host, port, claimed, outcome) in [
            ("198.51.100.1", 7400, Some(1), Outcome::Failed(Fault::Silent)),
            ("198.51.100.11", 7400, Some(1), Outcome::Failed(Fault::Refused)),
            ("198.51.100.2", 7400, Some(2), Outcome::Failed(Fault::Silent)),
            ("198.51.100.22", 7400, Some(2), Outcome::NoInvitation),
            ("198.51.100.23", 7400, Some(2), Outcome::NoInvitation),
            ("198.51.100.3", 4001, Some(3), Outcome::Failed(Fault::Silent)),
            ("198.51.100.4", 7400, Some(4), Outcome::Failed(Fault::Garbled)),
            ("198.51.100.5", 7400, None, Outcome::Failed(Fault::Silent)),
            ("127.0.0.1", 7400, Some(6), Outcome::Failed(Fault::Refused)),
            ("198.51.100.7", 7401, Some(7), Outcome::Pending(now)),
        ] {
            assert!(sightings.found(&address(host, port), claimed.map(node), now));
            sightings.note(&address(host, port), outcome);
        }
        sightings.note(&address("198.51.100.22", 7400), Outcome::Reached);
        let unreached = |at| sightings.unreached(at).into_iter().map(|it| it.address).collect::<Vec<_>>();
        assert_eq!(unreached(now), [address("198.51.100.1", 7400)]);
        assert_eq!(
            unreached(now + SILENT_AFTER),
            [address("198.51.100.1", 7400), address("198.51.100.7", 7401)]
        );
        assert_eq!(sightings.without_invitation(), [address("198.51.100.22", 7400)]);
    }
}
