//! `up --in-memory` next to a swarm on disk.
//!
//! Such a node may be meant as a local port of that swarm, or as an empty store for a test. A test that took the real
//! swarm for its own would delete the real keys, so the user must say which is meant.

use super::StartPlan;
use crate::connect::known::{Known, Swarm};
use crate::output::exit::{Code, Failure};
use roundtable_node::Reach;

impl StartPlan {
    /// Fails if nothing says that a node in memory should join a swarm that has a data directory on this account.
    pub(crate) fn check_in_memory(&self, known: &Known) -> Result<(), Failure> {
        if !self.in_memory || self.data_dir.is_some() || self.weight.is_some() || !self.join.is_empty() {
            return Ok(());
        }
        let Some(swarm) = known.swarms.iter().find(|swarm| self.would_join_on_disk(swarm)) else {
            return Ok(());
        };
        let message = format!(
            "not started: this node would join the swarm {}, which has a data directory on this account, and would \
             share its keys.\nTo use that swarm, add --weight 0. For an empty swarm, as in a test, run \
             `roundtable sandbox -- COMMAND`.",
            swarm.described()
        );
        Err(Failure::new(Code::Usage, message))
    }

    fn would_join_on_disk(&self, swarm: &Swarm) -> bool {
        let service = swarm.live_service();
        let is_here = swarm.is_on_disk || service.is_some_and(|service| service.directory.is_some());
        // Over the network, the node also finds the nodes of another runtime directory.
        let is_on_network = self.reach.as_ref().is_some_and(|reach| *reach != Reach::ThisMachine);
        let is_found = if self.secret.is_some() || self.open {
            let secret = self.secret.as_ref().filter(|_| !self.open);
            swarm.has_secret(secret) && (is_here || (is_on_network && !swarm.directories.is_empty()))
        } else {
            is_here && (service.is_some() || !swarm.nodes.is_empty())
        };
        swarm.name == self.swarm_name() && is_found
    }
}
