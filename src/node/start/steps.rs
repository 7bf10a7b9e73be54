//! Starts a node, in three steps: it reads the data directory (`directory`), decides what the options leave open (`plan`),
//! and opens the ports (`launch`). Before that, it checks that the node doesn't run already (`copies`).
//!
//! A start changes the user's options only to replace a code by its ticket. Where the directory fills an option in, a
//! method of [`Start`] combines the two.

use super::NodeBuilder;
use super::directory::History;
use crate::Node;
use crate::machine::Shares;
use roundtable_client::StartError;
use roundtable_client::connection::{DEFAULT_SWARM, addresses_in, split};
use roundtable_client::invite::{Code, GivenCode};
use roundtable_core::access::Rights;
use roundtable_core::hidden::Hidden;
use roundtable_core::os::Machine;
use roundtable_net::Ticket;
use roundtable_storage::StoreConfig;

/// One start of a node.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) options: NodeBuilder,
    /// The code from the option `join`, until it is used.
    code: Option<GivenCode>,
    pub(super) received_ticket: Option<Hidden<String>>,
    /// The tickets among the option `join`.
    pub(super) tickets: Vec<Ticket>,
    /// All addresses of the option `join`, including those in its tickets.
    pub(super) join_addresses: Vec<String>,
    /// What the data directory says about earlier runs. It is empty until the first step.
    pub(super) history: History,
    /// Whether other machines may have the secret of this new node. The second step decides that.
    pub(super) shares_secret: bool,
}

/// The machine of a node, and the node's part of its memory.
pub(super) struct Resources {
    pub(super) machine: Machine,
    pub(super) shares: Shares,
    /// The limit for keys and values, in bytes.
    pub(super) memory_limit: u64,
}

impl Start {
    /// Checks the options, and parses the option `join`.
    pub(super) fn new(mut options: NodeBuilder) -> Result<Self, StartError> {
        options.check()?;
        let code = GivenCode::take(&mut options.join, Code::is_certain)?;
        // This may be the name of a host, so it is no error. The warning doesn't repeat it: a code is a secret.
        if options.join.iter().any(|address| Code::looks_like(&address.0)) {
            tracing::warn!(
                "`NodeBuilder::join` got what looks like a mistyped invitation code, and takes it for the name of a host. \
                 If it is a code, read it again where `roundtable invite` shows it."
            );
        }
        let mut start = Self {
            options,
            code,
            received_ticket: None,
            tickets: Vec::new(),
            join_addresses: Vec::new(),
            history: History::default(),
            shares_secret: false,
        };
        start.parse_join()?;
        Ok(start)
    }

    fn parse_join(&mut self) -> Result<(), StartError> {
        (self.tickets, self.join_addresses) = split(&self.options.join)?;
        check_tickets(&self.tickets, &self.options.swarm)?;
        self.join_addresses.extend(addresses_in(&self.tickets));
        Ok(())
    }

    /// Joins with the ticket for the code, if there is one. A member needs neither, and may have used the code already.
    pub(super) async fn redeem_code(&mut self) -> Result<(), StartError> {
        let Some(code) = self.code.take().filter(|_| self.history.membership.is_none()) else {
            return Ok(());
        };
        let ticket = code.ticket().await?;
        self.options.join.insert(0, ticket.clone());
        self.received_ticket = Some(ticket);
        self.parse_join()
    }

    pub(super) async fn run(mut self) -> Result<Node, StartError> {
        let machine = Machine::this();
        let shares = Shares::of(&machine);
        let (memory_limit, store) = self.memory(shares);
        let resources = Resources { machine, shares, memory_limit };

        // A node that this process has dropped may still have the directory or the port.
        crate::machine::ending::released(self.options.data_dir.as_deref(), self.options.port).await;
        let claim = self.claim_id().await?;
        let directory = self.read_directory(store).await?;
        let plan = self.decide(&directory).await?;
        drop(claim);
        self.launch(directory, plan, &resources).await
    }

    /// The memory limit, and a store that can be read within the memory that is left.
    fn memory(&self, Shares { kept, kept_alone, .. }: Shares) -> (u64, StoreConfig) {
        match self.options.memory_limit {
            None if self.options.owns_process && kept_alone > kept => {
                (kept_alone, StoreConfig::for_reading_with(kept_alone / 3 * 2))
            }
            limit => (limit.unwrap_or(kept), StoreConfig::default()),
        }
    }
}

/// Checks that the tickets are for members, and that their swarm is not another one than the option `swarm` names.
fn check_tickets(tickets: &[Ticket], swarm: &str) -> Result<(), StartError> {
    if let Some(ticket) = tickets.iter().find(|ticket| ticket.rights != Rights::Member) {
        return Err(StartError::ClientTicket(ticket.rights.clone()));
    }
    match tickets.iter().find(|ticket| ticket.name != swarm) {
        Some(other) if swarm != DEFAULT_SWARM => {
            Err(StartError::OtherSwarm { ticket: other.name.clone(), swarm: swarm.to_owned() })
        }
        _ => Ok(()),
    }
}
