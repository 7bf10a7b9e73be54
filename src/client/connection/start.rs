//! What a connection and a node share at their start: the swarm's name, the addresses to join, and the errors.

use std::collections::BTreeSet;
use std::path::PathBuf;

use roundtable_core::access::Rights;
use roundtable_core::data_dir::DataError;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_ring::{MAX_WEIGHT, PartitionCountError, ZoneError};

use crate::invite::{CodeError, RedeemError};
use crate::jobs::ProgramsError;
use roundtable_net::{Interfaces, NetError, Ticket, TicketError};

/// The default name of a swarm.
pub const DEFAULT_SWARM: &str = "default";
/// Longest name of a swarm, in bytes.
pub const MAX_SWARM_NAME_BYTES: usize = 64;

/// The addresses of tickets that are worth dialling from this machine.
pub fn addresses_in(tickets: &[Ticket]) -> impl Iterator<Item = String> {
    tickets.iter().flat_map(|ticket| Interfaces::read().worth_dialling(ticket.addresses.clone()))
}

/// The swarms to which these tickets bind their bearer. The ticket of a swarm in memory binds to none, because such a swarm
/// has a new id whenever all its nodes have restarted.
pub fn bound_to(tickets: &[Ticket]) -> BTreeSet<SwarmId> {
    tickets.iter().filter_map(|ticket| ticket.swarm).filter(|swarm| !swarm.seems_in_memory()).collect()
}

/// Separates tickets from addresses.
pub fn split(join: &[Hidden<String>]) -> Result<(Vec<Ticket>, Vec<String>), StartError> {
    let mut tickets = Vec::new();
    let mut addresses = Vec::new();
    for Hidden(text) in join {
        if Ticket::looks_like(text) {
            tickets.push(text.parse()?);
        } else {
            addresses.push(text.clone());
        }
    }
    Ok((tickets, addresses))
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The swarm's name is empty or too long.
    #[error("the swarm's name is {0} bytes long, 1 to {MAX_SWARM_NAME_BYTES} are allowed")]
    SwarmName(usize),
    /// The name of the node or of its swarm is not allowed.
    #[error("{0}")]
    Name(String),
    /// A secret for an open swarm.
    #[error("an open swarm has no secret")]
    OpenWithSecret,
    /// A weight out of range.
    #[error("a weight of {0} is out of range: 0 to {MAX_WEIGHT} are allowed")]
    Weight(u32),
    /// A number of partitions out of range.
    #[error(transparent)]
    Partitions(#[from] PartitionCountError),
    /// Programs that cannot be registered.
    #[error(transparent)]
    Programs(#[from] ProgramsError),
    /// An invalid ticket.
    #[error("bad ticket: {0}")]
    Ticket(#[from] TicketError),
    /// The ticket is that of a client.
    #[error("this ticket has {0}, and is for clients. For a node, use one that was made without --rights.")]
    ClientTicket(Rights),
    /// The ticket is for a swarm of another name.
    #[error("the ticket is for the swarm `{ticket}`, not `{swarm}`")]
    OtherSwarm {
        /// The name in the ticket.
        ticket: String,
        /// The requested name.
        swarm: String,
    },
    /// The data directory belongs to a swarm of another name.
    #[error("the data directory belongs to the swarm `{kept}`, not `{swarm}`")]
    OtherSwarmKept {
        /// The name in the directory.
        kept: String,
        /// The requested name.
        swarm: String,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Data(#[from] DataError),
    /// An invalid address.
    #[error("bad address: {0}")]
    Address(String),
    /// A network error.
    #[error(transparent)]
    Net(#[from] NetError),
    /// An invalid name of a zone.
    #[error(transparent)]
    Zone(#[from] ZoneError),
    /// The weight is 0, but the data directory has replicas.
    #[error(
        "the weight 0 is for a node without data, but this directory holds replicas. Start it with another weight \
         and let it leave first, or use another directory."
    )]
    HoldsData,
    /// The data directory holds a part of a backup.
    #[error(
        "{path} holds only a part of a backup. Repeat `roundtable up --restore FILE` with the same file, or start \
         again with an empty --data-dir, or with --new instead of --data-dir."
    )]
    HalfRestored {
        /// The directory.
        path: String,
    },
    /// A backup is to be restored, but the data directory has a swarm.
    #[error(
        "not restored: {path} has the data of another swarm, and was not touched. Give an empty --data-dir, or \
         --new instead of --data-dir. Leave --new out of later starts, because it sets the usual directory aside \
         each time."
    )]
    OtherData {
        /// The directory.
        path: String,
    },
    /// The node would create a swarm, but a stopped node of this user has the data of a swarm with that name.
    #[error(
        "not started: {} has the data of a swarm `{swarm}`, and this node would create a second one, with its own keys \
         and locks. Start the node of that directory first, wait for it with `NodeBuilder::only_joining`, or give \
         `NodeBuilder::swarm` another name.",
        directory.display()
    )]
    #[non_exhaustive]
    NameTaken {
        /// The name.
        swarm: String,
        /// The data directory of the stopped node.
        directory: PathBuf,
    },
    /// The data directory is a copy of another one, or the reverse, and the node runs with the other directory.
    #[error(
        "not started: the node {node} of {} already runs on this machine, with another data directory. One directory \
         is a copy of the other, and writes would be lost if both ran. To add a node, give it an empty directory. To \
         use this directory instead, stop that node first.",
        directory.display()
    )]
    #[non_exhaustive]
    AlreadyRuns {
        /// The id that both directories have.
        node: NodeId,
        /// The data directory whose node was not started.
        directory: PathBuf,
    },
    /// Labels that are not allowed.
    #[error(transparent)]
    Label(#[from] roundtable_wire::LabelError),
    /// A mistyped code of an invitation.
    #[error("bad code: {0}")]
    Code(#[from] CodeError),
    /// A code was not exchanged for a ticket.
    #[error("not let in: {0}")]
    NotLetIn(#[from] RedeemError),
}

impl StartError {
    #[doc(hidden)]
    pub fn already_runs(node: NodeId, directory: PathBuf) -> Self {
        Self::AlreadyRuns { node, directory }
    }

    #[doc(hidden)]
    pub fn name_taken(swarm: &str, directory: PathBuf) -> Self {
        Self::NameTaken { swarm: swarm.to_owned(), directory }
    }
}
