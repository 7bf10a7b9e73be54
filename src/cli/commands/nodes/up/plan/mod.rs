//! Turns the options of `up` and the facts of this machine into one plan. Pure.
//!
//! `up`, `up --background` and `service install` share it. Nothing changes a plan afterwards, so this folder alone decides
//! who may connect to a node.

mod beside;
mod in_memory;
mod swarm;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

pub(super) use beside::Neighbour;
pub(crate) use swarm::{MeantSwarm, Purpose};

use super::Up;
use crate::connect::code::mistyped;
use crate::output::exit::{Code, Failure};
use crate::systemd::Record;
use roundtable_client::connection::split;
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_net::Ticket;
use roundtable_node::Reach;
use roundtable_node::internal::reach_of;

const NEEDS_SECRET: &str = "joining by an address needs the swarm's secret. Also give the code that `roundtable invite` shows there, \
     or --secret-file. If the swarm has no secret, give --open.";
const OPEN_TO_NOBODY: &str =
    "--open needs --lan, --listen or --join. Without them, only this machine can connect.";

/// Who starts the node.
#[derive(Debug, Default)]
pub(crate) enum Starter {
    #[default]
    User,
    /// systemd, for the service with this record. `has_data`: its directory has a swarm.
    Service { record: Box<Record>, has_data: bool },
    /// `service install`. `is_new`: with `--new`, which is no option of the service.
    Install { is_new: bool, has_swarm: bool },
}

/// What a plan depends on beside the options.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    pub(crate) starter: Starter,
    pub(crate) meant: MeantSwarm,
    /// The addresses and tickets behind `--join`.
    pub(crate) join: Vec<Hidden<String>>,
    /// A code has brought one of the tickets.
    pub(crate) is_by_code: bool,
    /// That of `--secret-file`, or of its variable.
    pub(crate) secret: Option<Secret>,
    /// The node will draw a new secret, and has found no swarm nearby that the user wants to join.
    pub(crate) is_alone: bool,
    /// This machine's service for a swarm of the node's name.
    pub(crate) neighbour: Option<Neighbour>,
    /// The data directories of the services that run beside the node.
    pub(crate) reserved: Vec<PathBuf>,
}

/// How to start a node. The options that are missing here count as they were given.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent decisions")]
pub(crate) struct StartPlan {
    pub(super) meant: MeantSwarm,
    pub(crate) join: Vec<Hidden<String>>,
    /// The tickets among those.
    pub(super) tickets: Vec<Ticket>,
    pub(super) secret: Option<Secret>,
    pub(super) open: bool,
    pub(super) lan: bool,
    pub(super) listen: Vec<String>,
    /// Where the node listens; `None`: as at its last start.
    pub(super) reach: Option<Reach>,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) in_memory: bool,
    pub(super) new: bool,
    pub(super) reserved: Vec<PathBuf>,
    pub(super) weight: Option<u32>,
    /// This machine has a swarm already, so the node must not create one.
    pub(super) only_joins: bool,
    /// The user wants a new swarm, whichever swarms of its name may exist.
    pub(super) begins_anew: bool,
    /// No other node can have this one's secret.
    pub(super) is_alone: bool,
    /// What the user must know of the plan.
    pub(super) note: Option<String>,
}

impl StartPlan {
    pub(super) fn of(up: &Up, facts: &Facts) -> Result<Self, Failure> {
        let asked = Self::as_asked(up, facts)?;
        let plan = match (&facts.starter, &facts.neighbour) {
            (Starter::User, None) => asked,
            (Starter::User, Some(neighbour)) => asked.beside(neighbour, up)?,
            (Starter::Service { record, has_data }, _) => asked.of_service(record, *has_data, up),
            (Starter::Install { has_swarm, .. }, _) => Self { only_joins: *has_swarm, ..asked },
        };
        let is_on_network = plan.reach.as_ref().is_some_and(|reach| *reach != Reach::ThisMachine);
        let has_secret = facts.secret.is_some() || plan.tickets.iter().any(|it| it.secret.is_some());
        if is_on_network && !plan.join.is_empty() && !plan.open && !has_secret {
            return Err(mistyped(&plan.join).unwrap_or_else(|| Failure::new(Code::Usage, NEEDS_SECRET)));
        }
        if plan.open && !is_on_network {
            return Err(Failure::new(Code::Usage, OPEN_TO_NOBODY));
        }
        Ok(plan)
    }

    /// What the options say, unchecked and without regard to any service.
    pub(crate) fn as_asked(up: &Up, facts: &Facts) -> Result<Self, Failure> {
        let (tickets, mut addresses) = split(&facts.join)?;
        addresses.extend(tickets.iter().flat_map(|ticket| ticket.addresses.clone()));
        let reach = if !up.listen.is_empty() {
            Some(Reach::Exact(up.listen.clone()))
        } else if up.lan || !up.announce.is_empty() {
            Some(Reach::Lan)
        } else {
            (!addresses.is_empty()).then(|| reach_of(&addresses))
        };
        let new = up.new || matches!(facts.starter, Starter::Install { is_new: true, .. });
        Ok(Self {
            meant: facts.meant.clone(),
            join: facts.join.clone(),
            secret: facts.secret.clone(),
            // The other machine has shown the code of an open swarm: nobody has to confirm that.
            open: up.open || (facts.is_by_code && tickets.iter().all(|it| it.secret.is_none())),
            tickets,
            lan: up.lan && up.listen.is_empty(),
            listen: up.listen.clone(),
            reach,
            data_dir: up.data_dir.clone(),
            in_memory: up.in_memory,
            new,
            begins_anew: new || up.backup.takes_over(),
            reserved: facts.reserved.clone(),
            weight: up.weight,
            only_joins: false,
            is_alone: facts.is_alone,
            note: None,
        })
    }

    /// Keeps the node of a service from creating a swarm, if it has had one.
    fn of_service(self, record: &Record, has_data: bool, up: &Up) -> Self {
        // A swarm in memory ends with its nodes. `--expect`, or a swarm of one machine, can tell that none is left.
        let may_replace =
            record.directory.is_none() && (up.expect.is_some() || record.reach == Reach::ThisMachine);
        let awaited = record.swarm.filter(|_| !may_replace);
        let note = awaited.filter(|_| !has_data).map(|swarm| {
            format!(
                "waiting for a member of the swarm {swarm}. If none is left, {}.",
                record.how_to_begin("")
            )
        });
        // `service install --new` concerns only the first swarm of the service.
        let begins_anew = self.begins_anew || (record.is_new && record.swarm.is_none());
        Self { only_joins: awaited.is_some(), begins_anew, note, ..self }
    }

    /// The name of the swarm, unless the node's data has another.
    pub(crate) fn swarm_name(&self) -> &str {
        self.tickets.first().map_or(&self.meant.swarm.name, |ticket| &ticket.name)
    }
}
