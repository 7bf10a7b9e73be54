//! `up` on a machine that has a service.
//!
//! A node in a terminal soon ends. If it had become a voter beside the service's node on each machine, its end would take
//! the quorum away. So it holds no data, unless it is asked to or has some already.

use super::{StartPlan, Up};
use crate::output::exit::Failure;
use crate::systemd::Record;
use roundtable_core::id::SwarmId;
use roundtable_net::canonical;
use roundtable_node::Reach;

/// The service beside a node.
#[derive(Debug, Default)]
pub(crate) struct Neighbour {
    pub(crate) service: Record,
    /// The swarm whose data the node would continue with.
    pub(crate) own_swarm: Option<SwarmId>,
    /// Why the service's node doesn't run. It is looked for only if the node [needs it](StartPlan::needs_node_of).
    pub(crate) down: Option<Failure>,
    /// The service has a data directory, with which a node could start now.
    pub(crate) has_usable_data: bool,
}

impl StartPlan {
    /// Whether the node is a new one in the service's swarm.
    pub(crate) fn needs_node_of(&self, neighbour: &Neighbour) -> bool {
        let is_member = neighbour.own_swarm.is_some() && neighbour.own_swarm == neighbour.service.swarm;
        !is_member && !self.is_apart_from(neighbour)
    }

    fn is_apart_from(&self, Neighbour { service, own_swarm, .. }: &Neighbour) -> bool {
        let has_other_data = self.data_dir.is_some() && own_swarm.is_some() && *own_swarm != service.swarm;
        let is_for_other = self.meant.id.is_some_and(|id| service.swarm != Some(id));
        has_other_data || is_for_other || (self.new && self.join.is_empty()) || self.leads_away_from(service)
    }

    pub(super) fn beside(self, neighbour: &Neighbour, up: &Up) -> Result<Self, Failure> {
        if self.is_apart_from(neighbour) {
            let note = "WARNING: this node is not in the swarm of this machine's service, but has its name. \
                        Give it another with --swarm NAME.";
            return Ok(Self { note: Some(note.to_owned()), ..self });
        }
        let service = &neighbour.service;
        let plan = Self { only_joins: service.swarm.is_some(), ..self };
        if !plan.needs_node_of(neighbour) {
            return Ok(plan);
        }
        if let Some(failure) = &neighbour.down {
            let wants_directory = up.data_dir.is_none() && !up.in_memory && !up.new && up.weight != Some(0);
            if !wants_directory || !neighbour.has_usable_data {
                return Err(Failure::new(failure.code, format!("not started: {}", failure.message)));
            }
            let note = format!(
                "this machine's service doesn't run, so this node continues with its data. Afterwards, run `{}`.",
                service.command("restart")
            );
            return Ok(Self { data_dir: service.directory.clone(), note: Some(note), ..plan });
        }
        // The other members must reach this node as they reach the service.
        let plan = match &service.reach {
            _ if up.lan || !up.listen.is_empty() || !up.announce.is_empty() => plan,
            Reach::ThisMachine => plan,
            Reach::Lan => Self { lan: true, reach: Some(Reach::Lan), ..plan },
            Reach::Exact(addresses) => {
                let listen: Vec<String> = addresses.iter().filter_map(|it| host_of(it)).collect();
                Self { reach: Some(Reach::Exact(listen.clone())), listen, ..plan }
            }
        };
        if up.weight.is_some() || up.data_dir.is_some() {
            return Ok(plan);
        }
        let note = format!(
            "this machine already has a service, so this node holds no data unless you give --weight or \
             --data-dir.\nTo give your options to the service instead, {}.",
            service.how_to_set("OPTIONS")
        );
        Ok(Self { weight: Some(0), in_memory: true, new: false, note: Some(note), ..plan })
    }

    /// Whether a ticket, a secret or `--open` means another swarm than that of the service.
    pub(crate) fn leads_away_from(&self, service: &Record) -> bool {
        let Some(swarm) = service.swarm else { return false };
        let given = self.secret.as_ref().or(self.tickets.iter().find_map(|ticket| ticket.secret.as_ref()));
        let has_other_secret = match (given, service.secret()) {
            (Some(given), ours) => ours.is_none_or(|ours| ours.common_half() != given.common_half()),
            (None, ours) => self.open && ours.is_some(),
        };
        // An empty swarm dissolves into another with its secret, so an id decides only between open swarms.
        let has_other_id =
            self.tickets.iter().any(|it| it.secret.is_none() && it.swarm.is_some_and(|id| id != swarm));
        has_other_secret || has_other_id
    }
}

/// The IP address in a listen address.
fn host_of(address: &str) -> Option<String> {
    // `canonical` refuses `0.0.0.0`, which can't be dialled.
    let socket = address.parse::<std::net::SocketAddr>().map(|it| it.ip());
    if let Ok(ip) = socket.or_else(|_| address.parse()) {
        return Some(ip.to_string());
    }
    Some(canonical(address).as_deref().unwrap_or(address).split('/').nth(2)?.to_owned())
}

#[cfg(test)]
#[test]
fn a_node_takes_the_hosts_of_the_service_without_its_ports() {
    let hosts =
        ["10.0.0.5:7400", "0.0.0.0", "[::]:7400", "/ip4/0.0.0.0/tcp/1"].map(|it| host_of(it).unwrap());
    assert_eq!(hosts, ["10.0.0.5", "0.0.0.0", "::", "0.0.0.0"]);
}
