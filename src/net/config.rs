//! The configuration of a process's network.

use std::sync::Arc;

use crate::{DEFAULT_PORT, Guests, Heartbeat, Identity, LinkBudget, SecretSource};
use roundtable_core::access::{AccessList, Secret};
use roundtable_core::level::Level;
use roundtable_wire::PROTOCOL_VERSION;

/// The usual limit of open files, assumed unless the caller has looked it up.
const DEFAULT_OPEN_FILES: u64 = 1024;
/// The default of [`NetConfig::client_queues`].
const DEFAULT_CLIENT_QUEUES: usize = 64 << 20;

/// Whether a process is a member of the swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    /// It serves requests.
    Member = 1,
    /// It only sends requests, and doesn't listen.
    Client = 2,
}

impl Role {
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Member),
            2 => Some(Self::Client),
            _ => None,
        }
    }
}

/// The port of a listen address without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortPolicy {
    /// This port; 0 lets the system choose.
    Exact(u16),
    /// The first free port from `base` on, so that several nodes can start on one machine without options.
    CountUp {
        /// The first port.
        base: u16,
        /// Number of ports to try. At least 1.
        tries: u16,
    },
}

impl Default for PortPolicy {
    fn default() -> Self {
        Self::CountUp { base: DEFAULT_PORT, tries: 1000 }
    }
}

/// Configuration of a [`Net`](crate::Net).
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// The identity of this process. No other running process may have the same.
    pub identity: Identity,
    /// The swarm's name. Processes with another name are refused.
    pub swarm_name: String,
    /// The swarm's secret. Processes with another secret are refused. `None`: any process with the name may join.
    pub secret: Option<Secret>,
    /// Who else may connect, if a member knows that from its last run. Its secret must be `secret`.
    pub access: Option<AccessList>,
    /// Where a client finds later secrets of the swarm.
    pub secret_source: Option<Arc<dyn SecretSource>>,
    /// Whether this process is a member.
    pub role: Role,
    /// IP addresses to listen on, as `ip`, `ip:port` or multiaddress. `0.0.0.0`: all interfaces. Empty for a client.
    pub listen: Vec<String>,
    /// The port of listen addresses without one. All of them get the same.
    pub port: PortPolicy,
    /// Find other nodes on the local network, and be found by them. Needs a listen address that is not loopback.
    pub mdns: bool,
    /// Detection of silent links. Must be the same in the whole swarm.
    pub heartbeat: Heartbeat,
    /// The most links and connections.
    pub budget: LinkBudget,
    /// The most memory, in bytes, for what clients have requested and not read yet, all together.
    pub client_queues: usize,
    /// Talks to processes that don't know the secret yet. `None`: they are refused.
    pub guests: Option<Arc<dyn Guests>>,
    /// The highest protocol version. Differs from [`PROTOCOL_VERSION`] only in tests.
    pub protocol_version: u8,
    /// The highest level. Differs from [`Level::LATEST`] only in tests.
    pub level: Level,
}

impl NetConfig {
    /// The configuration of a member of an open swarm, still without listen addresses.
    pub fn new(identity: Identity, swarm_name: impl Into<String>) -> Self {
        Self {
            identity,
            swarm_name: swarm_name.into(),
            secret: None,
            access: None,
            secret_source: None,
            role: Role::Member,
            listen: Vec::new(),
            port: PortPolicy::default(),
            mdns: false,
            heartbeat: Heartbeat::default(),
            budget: LinkBudget::of(DEFAULT_OPEN_FILES),
            client_queues: DEFAULT_CLIENT_QUEUES,
            guests: None,
            protocol_version: PROTOCOL_VERSION,
            level: Level::LATEST,
        }
    }
}
