//! `up` on a machine that has a service.
//!
//! A node in a terminal soon ends. If it had become a voter beside the service's node on each machine, its end would take
//! the quorum away. So it holds no data, unless it is asked to or has some already.

use super::Up;
use crate::connect::Target;
use crate::machine::directories::Candidates;
use crate::machine::service::Record;
use crate::output::exit::Failure;
use roundtable_client::net::canonical;
use roundtable_core::id::SwarmId;
use roundtable_node::{KeptNode, Reach};

impl Up {
    /// Changes the options to suit this machine's service, and returns what the user must know.
    pub(super) async fn fit_in(&mut self, target: &Target) -> Result<Option<String>, Failure> {
        match Record::find(&target.swarm, target.runtime_dir.as_deref())?
            .filter(|service| service.end.is_none())
        {
            Some(service) if service.is_run_by_older_unit() => Ok(None),
            Some(service) => self.beside_service(&service, target).await,
            None => Ok(None),
        }
    }

    async fn beside_service(&mut self, service: &Record, target: &Target) -> Result<Option<String>, Failure> {
        self.directory_of_service.clone_from(&service.directory);
        let own = self.swarm_of_own_data(target)?;
        let has_other_data = self.data_dir.is_some() && own.is_some() && own != service.swarm;
        let is_for_other = self.meant.id.is_some_and(|id| service.swarm != Some(id));
        if has_other_data
            || is_for_other
            || (self.new && self.join.is_empty())
            || self.leads_away_from(service, target)?
        {
            return Ok(Some(
                "WARNING: this node is not in the swarm of this machine's service, but has its name; --swarm NAME gives it \
                 another"
                    .to_owned(),
            ));
        }
        self.only_joins = service.swarm.is_some();
        if own.is_some() && own == service.swarm {
            return Ok(None);
        }
        if let Err(failure) = service.wait_for_node(target.timeout).await {
            let wants_directory =
                self.data_dir.is_none() && !self.in_memory && !self.new && self.weight != Some(0);
            if !wants_directory || service.directory.is_none() || service.obstacle().is_some() {
                return Err(Failure::new(failure.code, format!("not started: {}", failure.message)));
            }
            self.data_dir.clone_from(&service.directory);
            return Ok(Some(format!(
                "this machine's service doesn't run, so this node continues with its data; afterwards, run `{}`",
                service.command("restart")
            )));
        }
        // The other members must reach this node as they reach the service.
        match &service.reach {
            _ if self.reach(&[]).is_some() => {}
            Reach::ThisMachine => {}
            Reach::Lan => self.lan = true,
            Reach::Exact(addresses) => self.listen = addresses.iter().filter_map(|it| host_of(it)).collect(),
        }
        if self.weight.is_some() || self.data_dir.is_some() {
            return Ok(None);
        }
        (self.weight, self.in_memory, self.new) = (Some(0), true, false);
        Ok(Some(format!(
            "this node joins beside this machine's service, and holds no data unless you give --weight or --data-dir\n\
             to give your options to the service instead, {}",
            service.how_to_set("OPTIONS")
        )))
    }

    /// Whether a ticket, a secret or `--open` means another swarm than that of the service.
    pub(crate) fn leads_away_from(&self, service: &Record, target: &Target) -> Result<bool, Failure> {
        let Some(swarm) = service.swarm else { return Ok(false) };
        let has_other_secret = match (self.given_secret(target)?, service.secret()) {
            (Some(given), ours) => ours.is_none_or(|ours| ours.common_half() != given.common_half()),
            (None, ours) => self.open && ours.is_some(),
        };
        // An empty swarm dissolves into another with its secret, so an id decides only between open swarms.
        let has_other_id =
            self.tickets()?.iter().any(|it| it.secret.is_none() && it.swarm.is_some_and(|id| id != swarm));
        Ok(has_other_secret || has_other_id)
    }

    /// The swarm whose data this node would continue with.
    fn swarm_of_own_data(&self, target: &Target) -> Result<Option<SwarmId>, Failure> {
        Ok(match &self.data_dir {
            Some(path) => KeptNode::read(path).ok().and_then(|node| node.swarm),
            None if self.in_memory || self.new => None,
            None => Candidates::open(&self.request(target)?)?.swarm_of_unused_data(),
        })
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
