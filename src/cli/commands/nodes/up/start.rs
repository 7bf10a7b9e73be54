//! Carries out a plan: starts the node where it keeps its data.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::as_service::OwnService;
use super::nearby::OtherSwarms;
use super::plan::{MeantSwarm, StartPlan, Starter};
use super::serve::Ending;
use super::settings::{Share, Started};
use super::storage::Storage;
use super::{Up, background, notify};
use crate::connect::Target;
use crate::local::directories::{self, Candidates, DirectoryRequest};
use crate::local::host_name;
use crate::local::settings::SavedSettings;
use crate::local::signals::Signals;
use crate::output::exit::{Code, Failure};
use crate::output::progress::bar;
use crate::output::queue::{Stream, draw};
use crate::output::render::{Output, note};
use crate::systemd::Record;
use roundtable_client::StartError;
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_net::Interfaces;
use roundtable_net::rendezvous::running_here;
use roundtable_node::internal::DataDirInfo;
use roundtable_node::{Node, NodeBuilder};
use roundtable_wire::Labels;

/// How long to wait for another node that is starting or stopping.
const CHANGING_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two attempts to open its directory.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Pause between two checks whether this machine has an address.
const ADDRESS_INTERVAL: Duration = Duration::from_millis(500);

pub(super) const NO_DIRECTORY: &str = "not started: no directory is free";
const REMOVED: &str = "this node was removed, and has stopped. Start it again to join as a new one.";

/// One run of `up`.
pub(super) struct NodeRun<'a> {
    pub(super) up: &'a Up,
    pub(super) plan: &'a StartPlan,
    /// The service whose node this is.
    pub(super) service: Option<OwnService>,
    /// The swarm that the node has entered last.
    pub(super) entered: Cell<Option<SwarmId>>,
}

pub(super) async fn run_node(
    up: &Up,
    meant: MeantSwarm,
    target: &Target,
    output: Output,
) -> Result<(), Failure> {
    background::leave_terminal()?;
    let service = OwnService::wait(up.data_dir.as_deref()).await?;
    wait_for_addresses(&up.listen).await;
    // Open the ports first: that may fail, and an invitation's code can be used only once.
    let ports = up.open_ports(service.as_ref(), target).await?;
    let starter = service.as_ref().map_or(Starter::User, OwnService::starter);
    let mut others = OtherSwarms::new(service.is_some());
    let plan = &up.plan(starter, meant, &mut others, target, output).await?;
    plan.note.as_deref().inspect(|text| note(text));
    let backup = up.backup.id(plan, target).await?;
    let restores_anew = backup.is_some() && plan.is_new(target)?;
    if restores_anew {
        up.backup.check_original(plan, target).await?;
    }
    output.detach()?;
    let mut signals = Signals::new()?;
    if service.is_some() {
        // A service has no terminal to lose, and systemd would not start it again.
        signals.ignore_hangup();
    }

    let run = NodeRun { up, plan, service, entered: Cell::new(None) };
    let builder = backup.into_iter().fold(run.builder(target), NodeBuilder::restoring);
    let (mut started, storage) = match run.start(builder, target, &mut signals).await {
        Ok(started) => started,
        Err(failure) => return Err(up.backup.explain(failure).await),
    };
    // Clients wait at the ports during a restore, so those must not move afterwards.
    let mut ports = run.settle_ports(ports, &started).await?;
    up.backup.restore(&started.node, restores_anew, &run, target, &mut signals, output).await?;
    loop {
        let id = started.node.id();
        let share = started.share.clone();
        if run.serve((started, storage.clone()), ports, &mut others, &mut signals, target, output).await?
            == Ending::Asked
        {
            return Ok(());
        }
        let directory = storage.path().ok_or_else(|| Failure::other(REMOVED))?;
        note("joining as a new node");
        let last = SavedSettings::read(directory);
        let opened = up.open_ports(run.service.as_ref(), target).await?;
        started = Started { last, ..run.start_at(run.builder(target), Some(directory), share).await? };
        if started.node.id() == id {
            return Err(Failure::other(
                "not joined: the disk did not take the node's last writes. Check it, then start the node again.",
            ));
        }
        ports = run.settle_ports(opened, &started).await?;
    }
}

impl StartPlan {
    /// The default directories, after `--new` has had its effect, and whether the node may create a swarm beside them.
    /// `can_join`: it could find a swarm elsewhere instead.
    pub(super) fn candidates(
        &self,
        request: &DirectoryRequest,
        can_join: bool,
    ) -> Result<(Candidates, bool), Failure> {
        let runs_here = !(request.running.is_empty() && request.running_in.is_empty());
        if self.new && runs_here {
            return Err(Failure::other(format!(
                "not started: a node of the swarm `{}` runs on this machine. To begin with nothing, stop it first \
                 (`roundtable stop`). To add a node, leave --new out.",
                request.swarm
            )));
        }
        let mut candidates = Candidates::open(request)?;
        if self.new {
            for path in candidates.set_aside()? {
                note(&format!("set aside: {}\nDelete it when you no longer need its data.", path.display()));
            }
        }
        let Some(passed_over) = candidates.passed_over() else { return Ok((candidates, true)) };
        if self.new || runs_here {
            note(&passed_over);
        } else if can_join {
            note(&format!(
                "{passed_over}\nThis is a new node. It joins a swarm, and creates none without --new."
            ));
        } else {
            let new = request.command() + " --new";
            return Err(Failure::other(format!(
                "not started: {passed_over}\n--join adds a new node to that swarm, and `{new}` begins another \
                 swarm."
            )));
        }
        Ok((candidates, self.new))
    }
}

impl NodeRun<'_> {
    /// Starts the node where it keeps its data.
    async fn start(
        &self,
        node: NodeBuilder,
        target: &Target,
        signals: &mut Signals,
    ) -> Result<(Started, Storage), Failure> {
        let storage = match (self.plan.data_dir.clone(), &self.service) {
            (Some(path), Some(service)) => {
                Storage::Service { path, restart: service.record.command("restart") }
            }
            (Some(path), None) => Storage::Directory(path),
            (None, _) if self.plan.in_memory => Storage::Memory,
            (None, _) => return self.start_in_default_directory(node, target, signals).await,
        };
        if let Some(directory) = storage.path() {
            self.wait_for_kept_addresses(directory, signals).await?;
        }
        Ok((self.start_at(node, storage.path(), self.share()).await?, storage))
    }

    fn share(&self) -> Share {
        Share { weight: self.plan.weight, zone: self.up.zone.clone() }
    }

    /// The secret that the node is given. Its service's record has the latest, for a node that has it on no disk.
    fn secret(&self) -> Option<Secret> {
        let record = self.service.as_ref().map(|service| &service.record);
        let record = record.filter(|it| it.swarm_on_disk().is_none() && !self.plan.leads_away_from(it));
        record.and_then(Record::secret).or(self.plan.secret.clone()).or(self.plan.meant.secret.clone())
    }

    /// Waits for the addresses of the last start, if the node listens as it did then.
    async fn wait_for_kept_addresses(&self, directory: &Path, signals: &mut Signals) -> Result<(), Failure> {
        let kept = DataDirInfo::read(directory).ok().filter(|_| self.plan.reach.is_none());
        let listen = kept.map_or_default(|node| node.listen);
        tokio::select! {
            biased;
            () = wait_for_addresses(&listen) => Ok(()),
            _ = signals.next() => Err(Failure::new(Code::Interrupted, "not started")),
        }
    }

    /// Starts the node in the first of its own directories that no other node uses.
    async fn start_in_default_directory(
        &self,
        node: NodeBuilder,
        target: &Target,
        signals: &mut Signals,
    ) -> Result<(Started, Storage), Failure> {
        let request = self.plan.request(target);
        let has_secret = self.plan.open || !request.join.is_empty() || self.plan.secret.is_some();
        let (mut candidates, may_create) =
            self.plan.candidates(&request, has_secret && (self.plan.lan || !request.join.is_empty()))?;
        let node = if may_create { node } else { node.only_joining() };
        let running = |swarm: &str| !running_here(target.runtime_dir.as_deref(), swarm).is_empty();
        let until = Instant::now() + CHANGING_LIMIT;
        let mut waits = false;
        let mut next = candidates.next();
        loop {
            let directory = next.clone().ok_or_else(|| Failure::other(NO_DIRECTORY))?;
            let node = if has_secret || running(&target.swarm) {
                node.clone()
            } else {
                candidates.share_secret(node.clone(), &target.swarm)
            };
            self.wait_for_kept_addresses(&directory, signals).await?;
            match self.start_at(node, Some(&directory), self.share()).await {
                // An older version has left no sign whether its node had the weight 0.
                Err(StartError::HoldsData) => next = candidates.next(),
                Err(error) if directories::is_in_use(&error) => {
                    // The node has locked the directory but is not registered: it is starting or stopping. If this
                    // node did not wait, it would create another swarm.
                    let is_changing = candidates.swarm_in_last().is_some_and(|swarm| !running(swarm));
                    if !is_changing || !request.join.is_empty() || Instant::now() >= until {
                        next = candidates.next();
                        continue;
                    }
                    if !std::mem::replace(&mut waits, true) {
                        note(&format!(
                            "waiting for the node that uses {}: it is starting or stopping",
                            directory.display()
                        ));
                    }
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(directories::failure(error, &request)),
                Ok(started) => {
                    if let Some(advice) = candidates.missing_nodes(&request) {
                        note(&advice);
                    }
                    return Ok((started, Storage::Default { path: directory, up: request.command() }));
                }
            }
        }
    }

    fn builder(&self, target: &Target) -> NodeBuilder {
        let join = self.plan.join.iter().map(|Hidden(text)| text);
        let mut node =
            Node::builder().owning_the_process().swarm(&target.swarm).open(self.plan.open).join(join);
        if let Some(reach) = self.plan.reach.clone() {
            node = node.reach(reach);
        }
        node = node.announce(&self.up.announce).replicas(self.up.replicas.unwrap_or_default());
        if let Some(nodes) = self.up.expect {
            node = node.expect(nodes);
        }
        if self.up.no_mdns {
            node = node.mdns(false);
        }
        if self.plan.is_alone {
            node = node.discovery_window(Duration::ZERO);
        }
        if self.plan.only_joins {
            node = node.only_joining();
        }
        if self.plan.begins_anew {
            node = node.beginning_anew();
        }
        if let Some(secret) = self.secret() {
            node = node.secret(secret);
        }
        if let Some(port) = self.up.port {
            node = node.port(port);
        }
        if let Some(partitions) = self.up.partitions {
            node = node.partitions(partitions.get());
        }
        if let Some(name) = self.up.name.clone().or_else(host_name) {
            node = node.name(name);
        }
        node = self
            .up
            .label
            .iter()
            .flat_map(Labels::iter)
            .fold(node, |node, (name, value)| node.label(name, value));
        if let Some(limit) = self.up.data_limit {
            node = node.block_budget(limit);
        }
        if let Some(limit) = self.up.memory_limit {
            node = node.memory_limit(limit);
        }
        if let Some(limit) = self.up.job_memory {
            node = node.job_memory(limit);
        }
        node = node.offering(self.up.offers.offers());
        if self.up.ignore_time_off {
            node = node.ignore_time_off();
        }
        if let Some(grace) = self.up.replace_after {
            node = node.replace_after(grace);
        }
        if let Some(directory) = &target.runtime_dir {
            node = node.runtime_directory(directory);
        }
        node
    }
}

/// Waits until this machine has all these listen addresses: a tunnel may come up later.
async fn wait_for_addresses(listen: &[String]) {
    let mut told = None;
    while let Some(ip) = Interfaces::lacking(listen) {
        if told.replace(ip) != Some(ip) {
            let text = format!(
                "waiting for the address {ip}, which no interface of this machine has yet. To use another, give \
                 --listen."
            );
            note(&text);
            notify::waiting(&text);
        }
        sleep(ADDRESS_INTERVAL).await;
    }
}

/// Starts a node with this data directory, and shows how far the reading is.
pub(super) async fn start_in(node: NodeBuilder, directory: &Path) -> Result<Node, StartError> {
    let bar = bar("reading the data directory {wide_bar} {bytes}/{total_bytes}, {eta} left");
    let shown = bar.clone();
    let started = node
        .data_dir(directory)
        .on_loading(move |progress| {
            let shown = shown.clone();
            draw(Stream::Err, move || {
                shown.set_length(progress.total);
                shown.set_position(progress.read);
            });
        })
        .start()
        .await;
    draw(Stream::Err, move || bar.finish_and_clear());
    started
}
