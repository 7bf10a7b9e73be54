//! Describes where a member runs. Its machine and its zone are its *failure domains*: groups of members that may fail
//! together.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use sha1::{Digest, Sha1};

use roundtable_core::id::{NodeId, SwarmId};

/// Longest name of a zone, in bytes.
pub const MAX_ZONE_BYTES: usize = 64;

/// The machine and zone of each member, by node id.
pub type Hosts = BTreeMap<NodeId, Host>;

/// Where a member runs: its machine and zone, and whether it keeps its data on disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// The name of the member's machine, which changes at each reboot. `None`: the operating system provides no boot id
    /// to derive the name from.
    pub machine: Option<DomainName>,
    /// The name that the member's machine had before its last reboot.
    pub previous_machine: Option<DomainName>,
    /// The member's zone, if its operator has given it one.
    pub zone: Option<DomainName>,
    /// Whether the member keeps its data across a restart.
    pub durable: bool,
    /// The member's incarnation number in gossip, which shows which of two reports about its host is newer. It
    /// increases with each restart, and when the member refutes what other members say about it.
    pub start: u64,
}

/// A kind of failure domain, which is a group of members that may fail together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Domain {
    /// The members that were given the same zone.
    Zone,
    /// The members that run on one machine.
    Machine,
}

impl Domain {
    /// Both kinds of failure domain, the larger one first.
    pub const ALL: [Self; 2] = [Self::Zone, Self::Machine];

    /// The name of a member's zone or machine, depending on this kind, if it is known.
    pub fn of(self, node: NodeId, hosts: &Hosts) -> Option<&DomainName> {
        let host = hosts.get(&node)?;
        match self {
            Self::Zone => host.zone.as_ref(),
            Self::Machine => host.machine.as_ref(),
        }
    }

    /// The word for this kind of failure domain in messages.
    pub fn word(self) -> &'static str {
        match self {
            Self::Zone => "zone",
            Self::Machine => "machine",
        }
    }
}

/// The name of a machine or zone: 1 to [`MAX_ZONE_BYTES`] letters, digits and `-_./`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct DomainName(String);

impl DomainName {
    /// The name of the machine whose kernel has this boot id. It is a hash with the swarm's id, so it tells nothing
    /// outside the swarm.
    pub fn of_machine(swarm: SwarmId, boot: &str) -> Self {
        let hash = Sha1::new().chain_update(swarm.0.to_be_bytes()).chain_update(boot).finalize();
        let number = hash.iter().take(8).fold(0, |number: u64, byte| number << 8 | u64::from(*byte));
        Self(format!("{number:016x}"))
    }
}

impl TryFrom<String> for DomainName {
    type Error = ZoneError;

    fn try_from(name: String) -> Result<Self, ZoneError> {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte));
        if is_plain && (1..=MAX_ZONE_BYTES).contains(&name.len()) { Ok(Self(name)) } else { Err(ZoneError) }
    }
}

impl fmt::Display for DomainName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The error for a zone name that is empty, is too long, or has a character that is not allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the name of a zone has 1 to {MAX_ZONE_BYTES} letters, digits and `-_./`, for example eu-west-1a")]
#[non_exhaustive]
pub struct ZoneError;
