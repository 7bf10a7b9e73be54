//! Finds out what a plan depends on: it reads this machine's directories and services, redeems a code, and may ask the user.

use std::path::Path;

use super::Up;
use super::nearby::{IfNearby, OtherSwarms, look_for};
use super::plan::{Facts, MeantSwarm, Neighbour, StartPlan, Starter};
use crate::connect::code::{has_code, redeemed};
use crate::connect::search::Guest;
use crate::connect::{Target, secret};
use crate::local::directories::{Candidates, DirectoryRequest};
use crate::local::settings::how_to_start;
use crate::options::given::given;
use crate::options::variables::is_in_background;
use crate::output::advice::SwarmOptions;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use crate::systemd::Record;
use roundtable_client::StartError;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_core::data_dir::DataError;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::rendezvous::{Rendezvous, running_here, swarms_here};
use roundtable_node::internal::{DataDirInfo, machine_id};
use roundtable_storage::DataDir;

const CODE_HAS_SECRET: &str = "a code brings the swarm's secret with it. Leave --secret-file and ROUNDTABLE_SECRET out, or join by an \
     address instead.";
const EXPECTS_STRANGERS: &str =
    "--expect waits for nodes with the same secret. Give all of them --secret-file.";

impl Up {
    /// Gathers the facts, and makes the plan. A code is used up afterwards.
    pub(super) async fn plan(
        &self,
        starter: Starter,
        meant: MeantSwarm,
        others: &mut OtherSwarms,
        target: &Target,
        output: Output,
    ) -> Result<StartPlan, Failure> {
        let join = given(&self.join)?;
        let secret = secret(target)?;
        let mut facts = Facts { starter, meant, join, secret, ..Facts::default() };
        self.check_before_code(&StartPlan::as_asked(self, &facts)?, target)?;
        facts.is_by_code = has_code(&facts.join);
        facts.join = redeemed(facts.join, Guest::Node).await?;
        if matches!(facts.starter, Starter::User) {
            if self.in_memory && !is_checked_already() {
                StartPlan::as_asked(self, &facts)?.check_in_memory(&target.known())?;
            }
            let is_beside = |service: &Record| service.end.is_none() && !service.is_run_by_older_unit();
            let service = Record::find(&target.swarm, target.runtime_dir.as_deref())?.filter(is_beside);
            // `--new` must not set the data of any service aside.
            let all = Record::of_this_machine().0.into_iter().filter(|it| self.new && is_beside(it));
            facts.reserved = all.chain(service.clone()).filter_map(|it| it.directory).collect();
            if let Some(service) = service {
                facts.neighbour = Some(StartPlan::as_asked(self, &facts)?.look_at(service, target).await?);
            }
        }
        if facts.secret.is_none() && self.begins_alone(&StartPlan::of(self, &facts)?, target)? {
            if self.expect.is_some_and(|nodes| nodes.get() > 1) {
                return Err(Failure::new(Code::Usage, EXPECTS_STRANGERS));
            }
            let found = look_for(&target.swarm).await;
            // Another node of this account may have started meanwhile. This one joins it, as a later one would.
            if self.begins_alone(&StartPlan::of(self, &facts)?, target)? {
                let join =
                    others.choose(&target.swarm, found, self.if_nearby(&facts.starter), output).await?;
                facts.is_by_code = !join.is_empty();
                facts.is_alone = join.is_empty();
                facts.join.extend(join);
            }
        }
        StartPlan::of(self, &facts)
    }

    /// Finds what would keep the node from starting, while a code is still good.
    fn check_before_code(&self, asked: &StartPlan, target: &Target) -> Result<(), Failure> {
        self.check_backup(asked, target)?;
        // No offer keeps a node from serving its data.
        if let Err(refusal) = self.offers.check()
            && asked.is_new(target)?
        {
            return Err(refusal);
        }
        self.offers.warn();
        if !has_code(&asked.join) {
            return Ok(());
        }
        if asked.secret.is_some() {
            return Err(Failure::new(Code::Usage, CODE_HAS_SECRET));
        }
        if !asked.new && !asked.in_memory {
            note_earlier_joins(target);
        }
        let Some(path) = &self.data_dir else { return Ok(()) };
        check_original(path, target)?;
        check_directory(path)
    }

    /// What the node does if it finds a swarm of its name with another secret.
    fn if_nearby(&self, starter: &Starter) -> IfNearby {
        match starter {
            _ if self.expect.is_some() || is_checked_already() => IfNearby::Create,
            // `service install` has decided that.
            Starter::Service { record, .. } if record.unit.is_some() => IfNearby::Create,
            Starter::Install { is_new: true, .. } => IfNearby::AskOrCreate,
            _ => IfNearby::AskOrFail,
        }
    }

    /// Whether the node will be the first one of a new swarm with a secret that no other machine knows.
    fn begins_alone(&self, plan: &StartPlan, target: &Target) -> Result<bool, Failure> {
        let may_create = !plan.only_joins && plan.join.is_empty() && self.backup.restore.is_none();
        let directory = target.runtime_dir.as_deref();
        let swarm = &target.swarm;
        Ok(may_create
            && plan.lan
            && !plan.open
            && !self.no_mdns
            && plan.is_new(target)?
            && !plan.has_left(target)?
            && running_here(directory, swarm).is_empty()
            && swarms_here(directory, swarm).is_empty())
    }
}

/// Whether the user has made all decisions for this process before: in `up --background`, or by installing a unit that
/// doesn't name its record.
fn is_checked_already() -> bool {
    is_in_background() || Record::of_this_machine().0.iter().any(Record::is_run_by_older_unit)
}

/// The user may repeat yesterday's command, and the search for its code would take long.
fn note_earlier_joins(target: &Target) {
    let known = target.known();
    let stopped =
        known.swarms.iter().filter(|it| it.is_joined && it.nodes.is_empty() && it.service.is_none());
    for swarm in stopped {
        let Some(directory) = swarm.directories.first() else { continue };
        let aim = SwarmOptions {
            swarm: (known.swarms.len() > 1).then(|| known.option_for(swarm)),
            ..SwarmOptions::default()
        };
        note(&format!(
            "a node of this machine is a member of the swarm {} already, and needs no code. To continue with it, press \
             Ctrl-C and run {}.",
            swarm.described(),
            aim.applied(&how_to_start(directory))
        ));
    }
}

impl StartPlan {
    async fn look_at(&self, service: Record, target: &Target) -> Result<Neighbour, Failure> {
        let own_swarm = self.swarm_of_own_data(target)?;
        let has_usable_data = service.directory.is_some() && service.obstacle().is_none();
        let mut neighbour = Neighbour { service, own_swarm, has_usable_data, down: None };
        if self.needs_node_of(&neighbour) {
            neighbour.down = neighbour.service.wait_for_node(target.timeout).await.err();
        }
        Ok(neighbour)
    }

    /// The swarm whose data this node would continue with.
    fn swarm_of_own_data(&self, target: &Target) -> Result<Option<SwarmId>, Failure> {
        Ok(match &self.data_dir {
            Some(path) => DataDirInfo::read(path).ok().and_then(|node| node.swarm),
            None if self.in_memory || self.new => None,
            None => Candidates::open(&self.request(target))?.swarm_of_unused_data(),
        })
    }

    /// Whether the node begins without data.
    pub(super) fn is_new(&self, target: &Target) -> Result<bool, Failure> {
        let has_nothing = |path: &Path| DataDirInfo::read(path).is_ok_and(|node| node.swarm.is_none());
        Ok(match &self.data_dir {
            Some(path) => !path.exists() || has_nothing(path),
            None if self.in_memory || self.new => true,
            None => Candidates::open(&self.request(target))?.is_new(),
        })
    }

    /// Whether the node's directory has left the swarm that the options mean, so that the node waits for that swarm.
    fn has_left(&self, target: &Target) -> Result<bool, Failure> {
        let is_meant =
            |node: DataDirInfo| [DEFAULT_SWARM, &node.swarm_name].contains(&&*target.swarm) && node.has_left;
        Ok(match &self.data_dir {
            _ if self.begins_anew => false,
            Some(path) => DataDirInfo::read(path).is_ok_and(is_meant),
            None => !self.in_memory && Candidates::open(&self.request(target))?.has_left(),
        })
    }

    /// Which of the default directories the node may use.
    pub(super) fn request(&self, target: &Target) -> DirectoryRequest {
        let join = self.join.clone();
        let tickets = &self.tickets;
        let directory = target.runtime_dir.as_deref();
        let swarm = &target.swarm;
        let (running, running_in) = if join.is_empty() {
            (running_here(directory, swarm), swarms_here(directory, swarm))
        } else {
            (Vec::new(), Vec::new())
        };
        DirectoryRequest {
            swarm: target.swarm.clone(),
            id: self.meant.id,
            invited_to: tickets.iter().filter_map(|ticket| ticket.swarm).collect(),
            join,
            running,
            running_in,
            open: self.open,
            lan: self.lan,
            is_weightless: self.weight == Some(0),
            machine: machine_id(),
            reserved: self.reserved.clone(),
            replaces: self.new.then(|| self.swarm_name().to_owned()),
        }
    }
}

/// Fails if this is the copy of a data directory whose node runs on this machine.
fn check_original(path: &Path, target: &Target) -> Result<(), StartError> {
    let runs =
        |node: &NodeId| Rendezvous::open(target.runtime_dir.clone()).is_ok_and(|it| it.is_registered(*node));
    match DataDirInfo::id(path).filter(runs) {
        Some(node) if !DataDir::is_locked(path) => Err(StartError::already_runs(node, path.to_owned())),
        _ => Ok(()),
    }
}

/// Checks that a node can have this data directory, and creates it if it is missing.
pub(super) fn check_directory(path: &Path) -> Result<(), Failure> {
    Ok(DataDir::open(path).map(drop).map_err(|error| StartError::from(DataError::from(error)))?)
}
