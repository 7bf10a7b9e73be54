//! Tickets: everything that a machine needs to join a swarm, in one string.
//!
//! `rt1`, followed by base58 with a checksum, so that a missing or mistyped character is detected and not taken for a
//! wrong secret. The digit is the version of the format. A ticket contains a secret: anyone who has it has its
//! rights.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::address::{self, AddressError};
use roundtable_core::access::{Rights, Secret};
use roundtable_core::codec;
use roundtable_core::id::SwarmId;
use roundtable_core::multiaddr::is_loopback;

/// Prefix of a ticket of any version.
const MARK: &str = "rt";
/// Prefix of a ticket of this version.
const PREFIX: &str = "rt1";
/// Maximum length of a ticket: decoding base58 takes quadratic time.
const MAX_TICKET_CHARS: usize = 4096;
/// Maximum number of addresses in a ticket.
const MAX_TICKET_ADDRESSES: usize = 16;

/// Name, secret and addresses of a swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ticket {
    /// The swarm's name.
    pub name: String,
    /// The swarm's id; `None` if the node that made the ticket had no swarm yet.
    pub swarm: Option<SwarmId>,
    /// The secret; `None` if the swarm is open.
    pub secret: Option<Secret>,
    /// The multiaddresses on which members listen.
    pub addresses: Vec<String>,
    /// What its bearer may do. This only informs: members go by their own list.
    pub rights: Rights,
}

/// The encoded content.
#[derive(Serialize, Deserialize)]
struct Content {
    name: String,
    swarm: Option<SwarmId>,
    secret: Option<[u8; 32]>,
    addresses: Vec<String>,
    rights: Rights,
}

impl Content {
    /// Reads today's layout, or else that of the preview, whose tickets were all for members.
    fn decode(bytes: &[u8]) -> Result<Self, codec::DecodeError> {
        codec::decode(bytes).or_else(|_| {
            let (name, secret, addresses) = codec::decode(bytes)?;
            Ok(Self { name, swarm: None, secret, addresses, rights: Rights::Member })
        })
    }
}

impl Ticket {
    /// The ticket of a node that listens on these multiaddresses. It has the addresses that other machines can reach,
    /// or else the loopback addresses.
    pub fn of_node(
        name: &str,
        swarm: Option<SwarmId>,
        secret: Option<&Secret>,
        listening: &[String],
    ) -> Self {
        let remote: Vec<String> = listening.iter().filter(|address| !is_loopback(address)).cloned().collect();
        let addresses = if remote.is_empty() { listening.to_vec() } else { remote };
        Self { name: name.to_owned(), swarm, secret: secret.cloned(), addresses, rights: Rights::Member }
    }

    /// Whether it has an address that other machines can reach.
    #[doc(hidden)]
    pub fn leads_to_network(&self) -> bool {
        !self.addresses.iter().all(|address| is_loopback(address))
    }

    /// Whether a text looks like a ticket, and not like an address.
    pub fn looks_like(text: &str) -> bool {
        let text = text.trim();
        text.strip_prefix(MARK).is_some_and(|rest| {
            rest.starts_with(|c: char| c.is_ascii_digit()) && rest.chars().all(|c| c.is_ascii_alphanumeric())
        })
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let content = Content {
            name: self.name.clone(),
            swarm: self.swarm,
            secret: self.secret.as_ref().map(|secret| *secret.as_bytes()),
            addresses: self.addresses.iter().take(MAX_TICKET_ADDRESSES).cloned().collect(),
            rights: self.rights.clone(),
        };
        let bytes = codec::encode(&content);
        write!(f, "{PREFIX}{}", bs58::encode(bytes).with_check().into_string())
    }
}

impl FromStr for Ticket {
    type Err = TicketError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if !text.starts_with(MARK) {
            return Err(TicketError::NotATicket);
        }
        let Some(body) = text.strip_prefix(PREFIX) else {
            return Err(match text.chars().nth(MARK.len()) {
                Some(digit) if digit.is_ascii_digit() => TicketError::OtherVersion(digit),
                _ => TicketError::NotATicket,
            });
        };
        if text.len() > MAX_TICKET_CHARS {
            return Err(TicketError::TooLong);
        }
        let bytes = bs58::decode(body).with_check(None).into_vec().map_err(|_| TicketError::Damaged)?;
        let content = Content::decode(&bytes).map_err(|_| TicketError::Damaged)?;
        for address in &content.addresses {
            address::parse(address)?;
        }
        Ok(Self {
            name: content.name,
            swarm: content.swarm,
            secret: content.secret.map(Secret::from_bytes),
            addresses: content.addresses,
            rights: content.rights,
        })
    }
}

/// Why a ticket could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TicketError {
    /// The text does not begin like a ticket.
    #[error("not a ticket: a ticket begins with \"{PREFIX}\"")]
    NotATicket,
    /// The ticket has another version.
    #[error("the ticket has version {0}, this program reads version 1")]
    OtherVersion(char),
    /// The checksum is wrong.
    #[error("the ticket is damaged (its checksum is wrong). Copy it again, all of it")]
    Damaged,
    /// The text is too long for a ticket.
    #[error("too long for a ticket: more than {MAX_TICKET_CHARS} characters")]
    TooLong,
    /// One of its addresses is invalid.
    #[error("the ticket contains an invalid address: {0}")]
    Address(#[from] AddressError),
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn tickets() -> impl Strategy<Value = Ticket> {
        let address = (any::<[u8; 4]>(), 1..u16::MAX)
            .prop_map(|([a, b, c, d], port)| format!("/ip4/{a}.{b}.{c}.{d}/tcp/{port}"));
        let secret = prop::option::of(any::<[u8; 32]>());
        let swarm = prop::option::of(any::<u128>());
        ("[a-z0-9 -]{1,40}", swarm, secret, prop::collection::vec(address, 0..8)).prop_map(
            |(name, swarm, secret, addresses)| Ticket {
                name,
                swarm: swarm.map(SwarmId),
                secret: secret.map(Secret::from_bytes),
                addresses,
                rights: Rights::Read("a/".into()),
            },
        )
    }

    proptest! {
        #[test]
        fn a_ticket_survives_its_text(ticket in tickets()) {
            let text = ticket.to_string();
            prop_assert!(Ticket::looks_like(&text));
            prop_assert_eq!(format!(" {text}\n").parse::<Ticket>(), Ok(ticket));
        }

        #[test]
        fn a_missing_or_mistyped_character_is_detected(ticket in tickets(), at in any::<prop::sample::Index>()) {
            let text = ticket.to_string();
            let at = PREFIX.len() + at.index(text.len() - PREFIX.len());
            prop_assert_eq!(text[..at].parse::<Ticket>(), Err(TicketError::Damaged));
            let mut typo = text.clone();
            typo.replace_range(at..=at, if &text[at..=at] == "a" { "b" } else { "a" });
            prop_assert_eq!(typo.parse::<Ticket>(), Err(TicketError::Damaged));
        }

        #[test]
        fn a_ticket_of_the_first_release_is_read(ticket in tickets()) {
            let secret = ticket.secret.as_ref().map(|secret| *secret.as_bytes());
            let bytes = codec::encode(&(&ticket.name, secret, &ticket.addresses));
            let text = format!("{PREFIX}{}", bs58::encode(bytes).with_check().into_string());
            prop_assert_eq!(text.parse(), Ok(Ticket { swarm: None, rights: Rights::Member, ..ticket }));
        }

        #[test]
        fn no_text_panics(text in ".{0,100}") {
            let _ = text.parse::<Ticket>();
            let _ = format!("{PREFIX}{text}").parse::<Ticket>();
        }
    }

    #[test]
    fn each_error_has_its_cause() {
        assert_eq!("/ip4/1.2.3.4/tcp/1".parse::<Ticket>(), Err(TicketError::NotATicket));
        assert_eq!("rt2abc".parse::<Ticket>(), Err(TicketError::OtherVersion('2')));
        assert_eq!("rthost:7400".parse::<Ticket>(), Err(TicketError::NotATicket));
        assert!(!Ticket::looks_like("rt1.example.org:7400"));
        assert_eq!(format!("rt1{}", "a".repeat(5000)).parse::<Ticket>(), Err(TicketError::TooLong));
    }

    #[test]
    fn debug_hides_the_secret_of_a_ticket() {
        let ticket = Ticket {
            name: "default".into(),
            swarm: None,
            secret: Some(Secret::from_bytes([7; 32])),
            addresses: Vec::new(),
            rights: Rights::Member,
        };
        assert!(format!("{ticket:?}").contains("Secret(..)"));
    }
}
