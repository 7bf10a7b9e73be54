//! What `service install` does once for the node that its service will run.

use std::path::PathBuf;

use super::Up;
use super::facts::check_directory;
use super::nearby::OtherSwarms;
use super::plan::{MeantSwarm, StartPlan, Starter};
use super::start::NO_DIRECTORY;
use crate::connect::Target;
use crate::connect::known::Swarm;
use crate::local::directories::LOCK_FILE;
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_net::rendezvous::running_here;

impl Up {
    /// Does what needs the user, for a node that a service will run.
    pub(crate) async fn plan_for_service(
        &self,
        starter: Starter,
        target: &Target,
        output: Output,
    ) -> Result<StartPlan, Failure> {
        self.offers.check_for_service()?;
        if self.backup.restore.is_some() {
            let message = "not installed: a service can't restore a backup. First run \
                `roundtable up --restore FILE`, and stop that node. The service then continues with its data.";
            return Err(Failure::new(Code::Usage, message));
        }
        let meant = MeantSwarm { swarm: Swarm::named(&target.swarm), ..MeantSwarm::default() };
        self.plan(starter, meant, &mut OtherSwarms::new(true), target, output).await
    }

    /// Refuses to make a service of a node that runs: the service would be a second node beside it.
    pub(crate) async fn check_for_service(&self, target: &Target) -> Result<(), Failure> {
        drop(self.open_ports(None, target).await?);
        if let Some(path) = &self.data_dir {
            return check_directory(path);
        }
        if running_here(target.runtime_dir.as_deref(), &target.swarm).is_empty() {
            return Ok(());
        }
        Err(Failure::other(format!(
            "not installed: a node of the swarm `{}` runs on this machine. Stop it first (`roundtable stop`). \
             Without --new, the service continues with its data. For a second node, give --data-dir.",
            target.swarm
        )))
    }

    /// Chooses the data directory of a service, and creates it; `None`: the node runs in memory.
    pub(crate) fn reserve_directory(
        &self,
        plan: &StartPlan,
        target: &Target,
    ) -> Result<Option<PathBuf>, Failure> {
        if self.data_dir.is_some() || self.in_memory {
            self.data_dir
                .as_deref()
                .filter(|path| !path.join(LOCK_FILE).exists())
                .map(check_directory)
                .transpose()?;
            return Ok(self.data_dir.as_deref().map(std::path::absolute).transpose()?);
        }
        let request = plan.request(target);
        let (mut candidates, _) =
            plan.candidates(&request, !request.join.is_empty() && self.expect.is_none())?;
        let path = candidates.next().ok_or_else(|| Failure::other(NO_DIRECTORY))?;
        if candidates.missing_nodes(&request).is_some() {
            return Err(Failure::other(
                "not installed: the swarm here had several nodes on this machine, and one of them can't serve \
                 alone. To keep their data, start them all, and let all but one `roundtable leave`. To set it \
                 aside, give --new.",
            ));
        }
        check_directory(&path).map(|()| Some(path))
    }
}
