//! The third step of a start: opens the ports, saves the options for the next start, and spawns the node's tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand::RngExt;
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::directory::Directory;
use super::plan::Plan;
use super::steps::{Resources, Start};
use crate::data::restoring::Restoring;
use crate::data::{LastStart, NodeDirectory, SavedLabels};
use crate::handle::Parts;
use crate::machine::reach::{Reach, listen};
use crate::runtime::inbox::{Inlet, inlet};
use crate::runtime::{NodeSignals, Runtime};
use crate::services::{Services, WorkerSetup};
use crate::start::local_nodes::LocalNodes;
use crate::{Node, machine};
use roundtable_client::StartError;
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::os::{self, Machine};
use roundtable_core::time::Clock;
use roundtable_net::rendezvous::RegisteredStage;
use roundtable_net::{
    DEFAULT_PORT, Guests, Identity, LinkBudget, Net, NetConfig, NetError, NetEvent, PortPolicy, Ticket,
    port_in,
};
use roundtable_protocol::{Creation, Protocol, ProtocolConfig};
use roundtable_replication::MultiRaftConfig;
use roundtable_ring::PartitionCount;
use roundtable_storage::{BLOCKS_DIRECTORY, BlockLocation, BlockStore, DEFAULT_BLOCK_BUDGET};

/// Events queued for a slow listener; it misses older ones.
const EVENT_QUEUE: usize = 1024;
/// Ports that a node tries in a row.
const PORTS_TO_TRY: u16 = 1000;

impl Start {
    pub(super) async fn launch(
        mut self,
        directory: Directory,
        plan: Plan,
        resources: &Resources,
    ) -> Result<Node, StartError> {
        // `data` stays in its parameter, which is dropped after `plan`. So a start that fails removes its registration
        // before it unlocks the directory for another process.
        let Directory { identity, swarm, .. } = directory;
        let me = identity.node_id();
        let (services, assignments) =
            Services::new(self.block_store(&resources.machine, resources.shares.blocks));
        let (inlet, inbox) = inlet(services, resources.memory_limit);
        inlet.services.invitations.set_swarm(&swarm, self.swarm_id());
        inlet
            .restoring
            .begin(self.history.missing_backup, directory.data.as_ref().map(NodeDirectory::directory));

        let twin = directory.data.as_ref().and_then(|data| data.twin_of(me));
        inlet.has_given_way.store(twin.is_some(), Ordering::Relaxed);

        let config = self.net_config(identity, &swarm, &plan, &inlet, resources.memory_limit);
        let (net, net_events) = self.start_net(config, &inlet).await?;
        self.reach_out(&net, &plan.reach, &plan.seeds)?;
        let listening = net.listen_addresses();
        let announced = net.announced_addresses();
        if let Some(data) = &directory.data {
            self.save_options(data, &plan.reach, &listening)?;
            data.keep_runtime_directory(plan.registration.as_ref().and_then(|(here, _)| here.apart()))?;
        }

        let mut config = self.core_config(&swarm, &plan, announced, resources)?;
        let labels = self.resume_labels(directory.data.as_ref(), me, &mut config);
        let resume = self.history.membership.take().map(|kept| kept.resume);
        let mut protocol = Protocol::new(me, config, resume, rand::rng().random(), Clock.now());
        protocol.set_namesake(plan.namesake);
        protocol.resume_twin(twin, Clock.now());
        let local_nodes = plan.registration.map(|(rendezvous, registered)| {
            protocol.set_may_create(registered.registration().stage == RegisteredStage::Creating);
            let local_nodes = LocalNodes {
                rendezvous,
                registered,
                net: net.clone(),
                creates: self.creates(),
                expects_others: matches!(self.creation(true), Creation::Expecting(_)),
                takes_later_secret: plan.takes_later_secret,
            };
            local_nodes.listening_at(listening)
        });
        let rpc = inlet.rpc(net);
        let signals = Arc::new(signals(&protocol));
        let runtime =
            Runtime::new(protocol, swarm.clone(), inbox, rpc.clone(), net_events, Arc::clone(&signals))
                .with_data(directory.data)
                .saving_labels(labels);
        let memory = self.options.job_memory.unwrap_or(resources.shares.jobs);
        let node = Node::assemble(Parts {
            rpc,
            signals,
            search: self.search(&swarm, &plan.seeds),
            departure_note: self.held_back_by().map(std::path::Path::to_owned),
            received_ticket: self.received_ticket.take(),
            swarm,
            has_mdns: self.has_mdns(&plan.reach),
            owns_process: self.options.owns_process,
            restoring: Arc::clone(&inlet.restoring),
            reach: plan.reach,
            runtime,
            worker: WorkerSetup { assignments, programs: plan.programs, memory },
        });
        if let Some(local_nodes) = local_nodes {
            node.keep_registered(local_nodes);
        }
        Ok(node)
    }

    /// Applies the saved changes of the labels, if the node saves them. A program decides on its labels at each start.
    fn resume_labels(
        &self,
        data: Option<&NodeDirectory>,
        me: NodeId,
        config: &mut ProtocolConfig,
    ) -> Option<SavedLabels> {
        let labels =
            data.filter(|_| self.options.owns_process)?.resume_labels(&config.labels.marked_if(false));
        config.labels = labels.announced();
        if labels.is_changed() {
            tracing::warn!(
                "a saved change of `roundtable label` applies, so this node has the labels `{}` instead of `{}`. To undo \
                 it, run `roundtable label {} --reset`.",
                labels.present,
                labels.given,
                me.with_name(self.options.name.as_deref().unwrap_or_default())
            );
        }
        Some(labels)
    }

    /// The store for the blocks of datasets. `in_memory_budget` limits it if its files are in memory.
    fn block_store(&self, machine: &Machine, in_memory_budget: u64) -> BlockStore {
        let (location, in_memory) = if let Some(directory) = &self.options.data_dir {
            (BlockLocation::Kept(directory.join(BLOCKS_DIRECTORY)), false)
        } else {
            let (directory, in_memory) = machine.temporary_directory();
            (BlockLocation::Temporary(directory), in_memory)
        };
        let most = if in_memory { in_memory_budget } else { u64::MAX };
        BlockStore::new(location, self.options.block_budget.unwrap_or(DEFAULT_BLOCK_BUDGET.min(most)))
    }

    fn net_config(
        &self,
        identity: Identity,
        swarm: &str,
        plan: &Plan,
        inlet: &Inlet,
        memory_limit: u64,
    ) -> NetConfig {
        let membership = self.history.membership.as_ref();
        NetConfig {
            secret: plan.secret.clone(),
            access: membership.and_then(|kept| Some(kept.access.clone()?.resume(plan.secret.as_ref()?))),
            guests: Some(Arc::clone(&inlet.services.invitations) as Arc<dyn Guests>),
            listen: listen(&plan.reach, &plan.seeds),
            budget: LinkBudget::of_this_process(),
            client_queues: machine::client_queues(memory_limit),
            mdns: self.has_mdns(&plan.reach),
            ..NetConfig::new(identity, swarm)
        }
    }

    /// Listens on the configured port, else on the usual or the last one if it is free, else on the first one that no other
    /// node keeps.
    async fn start_net(
        &self,
        mut config: NetConfig,
        inlet: &Inlet,
    ) -> Result<(Net, mpsc::Receiver<NetEvent>), NetError> {
        let start = |config| Net::start(config, Arc::new(inlet.clone()));
        let last_port = self.history.last_start.as_ref().and_then(|start| start.port);
        for port in [self.options.port, self.options.usual_port, last_port].into_iter().flatten() {
            config.port = PortPolicy::Exact(port);
            match machine::ending::outlasting_copies(port, || start(config.clone())).await {
                Err(NetError::PortInUse { .. }) if self.options.port.is_none() => {}
                started => return started,
            }
        }
        let mut base = DEFAULT_PORT;
        for &kept in self.options.ports_of_others.range(DEFAULT_PORT..DEFAULT_PORT + PORTS_TO_TRY) {
            if kept > base {
                config.port = PortPolicy::CountUp { base, tries: kept - base };
                match start(config.clone()).await {
                    Err(NetError::PortInUse { .. } | NetError::AllPortsInUse { .. }) => {}
                    started => return started,
                }
            }
            base = kept + 1;
        }
        config.port = PortPolicy::CountUp { base, tries: PORTS_TO_TRY };
        start(config).await
    }

    /// Announces the node's addresses, and dials the seeds.
    fn reach_out(&self, net: &Net, reach: &Reach, seeds: &[String]) -> Result<(), StartError> {
        if *reach == Reach::Lan {
            net.allow_ipv6();
        }
        let reached =
            net.announce(self.announced()).and_then(|()| seeds.iter().try_for_each(|it| net.dial(it)));
        reached.map_err(|error| StartError::Address(error.to_string()))
    }

    /// Saves what the next start needs to know of this one.
    fn save_options(
        &self,
        data: &NodeDirectory,
        reach: &Reach,
        listening: &[String],
    ) -> Result<(), StartError> {
        let start = self.this_start(reach, listening);
        if self.history.membership.is_none() {
            Restoring::record(data.directory(), self.history.missing_backup)?;
        }
        data.keep_start(&start)?;
        data.keep_announced(self.announced())?;
        Ok(data.keep_weightless(self.options.weight == Some(0))?)
    }

    /// This start, as the directory keeps it. Without the option `join`, that of the last start stays.
    pub(super) fn this_start(&self, reach: &Reach, listening: &[String]) -> LastStart {
        let join = match &self.history.last_start {
            Some(last) if self.options.join.is_empty() => &last.join,
            _ => &self.options.join,
        };
        LastStart {
            swarm: self.options.swarm.clone(),
            join: join.clone(),
            reach: reach.clone(),
            mdns: self.mdns(),
            port: listening
                .iter()
                .find_map(|address| port_in(address))
                .filter(|_| !matches!(reach, Reach::Exact(_))),
            machine: machine::id(),
        }
    }

    /// The configuration of the protocols, for a node that announces these `addresses`.
    fn core_config(
        &self,
        swarm: &str,
        plan: &Plan,
        addresses: Vec<String>,
        resources: &Resources,
    ) -> Result<ProtocolConfig, StartError> {
        let options = &self.options;
        let is_registered = plan.registration.is_some();
        // The weight ignores what else runs in the control group now, so that a restart moves no replicas.
        let weight_by_memory = || machine::weight(options.memory_limit.unwrap_or(resources.shares.kept));
        Ok(ProtocolConfig {
            name: swarm.to_owned(),
            node_name: options.node_name()?,
            labels: options.checked_labels()?,
            seeds: self.meant_swarms(plan.secret.is_some()),
            partitions: PartitionCount::new(options.partitions)?,
            replicas: options.replicas,
            weight: options.weight.unwrap_or_else(weight_by_memory),
            takes_data: self.takes_data(),
            memory_limit: resources.memory_limit,
            container_limit: resources.shares.container,
            creation: self.creation(is_registered),
            discovery_window: self.discovery_window(&plan.reach, is_registered),
            replace_after: options.replace_after,
            ignores_time_off: options.ignores_time_off,
            slice_config: crate::runtime::background::slice_config(),
            ticket: Ticket::of_node(swarm, self.swarm_id(), plan.secret.as_ref(), &addresses)
                .to_string()
                .into(),
            addresses,
            durable: options.data_dir.is_some(),
            batch_snapshot_bytes: MultiRaftConfig::default().batch_snapshot_bytes,
            incarnation: 1,
            binary: Level::LATEST,
            floor: Level::FLOOR,
            founding_level: Level::LATEST,
            boot: os::boot_id(),
            zone: options.zone_name()?,
        })
    }
}

fn signals(protocol: &Protocol) -> NodeSignals {
    NodeSignals {
        events: broadcast::channel(EVENT_QUEUE).0,
        swarm: watch::channel(protocol.swarm_id()).0,
        entered: watch::channel(protocol.swarm_id()).0,
        without_data: false.into(),
        client_ports: watch::Sender::default(),
        asked_to_stop: CancellationToken::new(),
        expelled: CancellationToken::new(),
        is_locked_out: false.into(),
        left: CancellationToken::new(),
        stop: CancellationToken::new(),
    }
}
