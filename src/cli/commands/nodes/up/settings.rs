//! A node keeps its settings from one start to the next: its weight, its zone and its ports.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::Up;
use super::as_service::OwnService;
use super::start::{NodeRun, start_in};
use crate::connect::ports::{KeptPorts, PortChoice, used_by};
use crate::connect::{Client, Target};
use crate::local::directories;
use crate::local::settings::{Protocol, SavedSettings};
use crate::output::exit::Failure;
use crate::output::render::note;
use roundtable_client::StartError;
use roundtable_net::{DEFAULT_PORT, port_in};
use roundtable_node::internal::DataDirInfo;
use roundtable_node::{Node, NodeBuilder, Reach};
use roundtable_ports::tls::Certificate;
use roundtable_ports::{http, redis};

/// The ports for Redis and HTTP clients, before it is certain which node gets them.
pub(super) struct Ports {
    redis: Option<redis::Listener>,
    http: Option<http::Listener>,
    tls: Option<Certificate>,
    /// The ports that were to be tried, for Redis and for HTTP.
    orders: [Vec<u16>; 2],
}

/// The ports of a node that has started. So far, they answer only health checks.
pub(super) struct SettledPorts {
    pub(super) client: Client,
    pub(super) redis: Option<redis::Listener>,
    pub(super) http: Option<http::Server>,
    pub(super) has_tls: bool,
}

/// What decides a node's share of the data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Share {
    pub(super) weight: Option<u32>,
    /// An empty name takes the last zone back.
    pub(super) zone: Option<String>,
}

impl Share {
    fn given_to(&self, node: NodeBuilder) -> NodeBuilder {
        let zone = self.zone.iter().filter(|zone| !zone.is_empty());
        zone.fold(self.weight.into_iter().fold(node, NodeBuilder::weight), NodeBuilder::zone)
    }

    /// What the options leave open is as at the node's last start.
    fn or_kept(&self, last: &SavedSettings) -> Self {
        Self { weight: self.weight.or(last.weight), zone: self.zone.clone().or(last.zone.clone()) }
    }
}

/// A node that has started.
pub(super) struct Started {
    pub(super) node: Node,
    pub(super) share: Share,
    /// The directory with its settings, and those of its last start.
    pub(super) home: Option<PathBuf>,
    pub(super) last: SavedSettings,
    pub(super) others: KeptPorts,
}

/// The directory with a node's settings, and those. A new node in an empty one has none yet.
fn last_settings<'a>(
    directory: Option<&'a Path>,
    service: Option<&'a OwnService>,
) -> (Option<&'a Path>, SavedSettings) {
    let home = directory.or(service.map(|service| service.directory.as_path()));
    let has_node = |home: &&Path| DataDirInfo::read(home).is_ok_and(|node| node.swarm.is_some());
    (home, home.filter(|home| service.is_some() || has_node(home)).map_or_default(SavedSettings::read))
}

/// The choices of the ports for Redis and for HTTP.
fn choices(others: &KeptPorts, last: &SavedSettings) -> [PortChoice; 2] {
    [(Protocol::Redis, redis::DEFAULT_PORT), (Protocol::Http, http::DEFAULT_PORT)]
        .map(|(protocol, usual)| others.choice(usual, last.chosen.get(&protocol).copied(), last))
}

impl Up {
    /// Opens the ports for clients, as far as the options say which node this is.
    pub(super) async fn open_ports(
        &self,
        service: Option<&OwnService>,
        target: &Target,
    ) -> Result<Ports, Failure> {
        let tls = self.tls.certificate(self.redis.is_wanted() || self.http.is_wanted())?;
        let (home, last) = last_settings(self.data_dir.as_deref(), service);
        self.listen_at(choices(&KeptPorts::read(home, &target.swarm), &last).map(|it| it.order), tls).await
    }

    async fn listen_at(&self, orders: [Vec<u16>; 2], tls: Option<Certificate>) -> Result<Ports, Failure> {
        let redis = self.redis.listen(tls.clone(), &orders[0]).await?;
        let http = self.http.listen(tls.clone(), &orders[1]).await?;
        Ok(Ports { redis, http, tls, orders })
    }
}

impl NodeRun<'_> {
    /// Opens the ports again if the node's directory or swarm calls for others.
    pub(super) async fn settle_ports(
        &self,
        mut ports: Ports,
        started: &Started,
    ) -> Result<SettledPorts, Failure> {
        let orders = choices(&started.others, &started.last).map(|it| it.order);
        if orders != ports.orders && (self.up.redis.chooses_port() || self.up.http.chooses_port()) {
            let tls = ports.tls.clone();
            drop(ports);
            ports = self.up.listen_at(orders, tls).await?;
        }
        let client = self.up.cache.client(&started.node.client());
        let http = ports.http.map(|listener| listener.serve_health(&client));
        Ok(SettledPorts { client, redis: ports.redis, http, has_tls: ports.tls.is_some() })
    }

    /// Starts the node with its saved settings. Without a `directory`, it runs in memory.
    pub(super) async fn start_at(
        &self,
        builder: NodeBuilder,
        directory: Option<&Path>,
        mut share: Share,
    ) -> Result<Started, StartError> {
        let (home, last) = last_settings(directory, self.service.as_ref());
        let reach = self.plan.reach.clone().or_else(|| DataDirInfo::last_reach(home?)).unwrap_or_default();
        let others = KeptPorts::read(home, self.plan.swarm_name()).for_node(reach != Reach::ThisMachine);
        let best = others.choice(DEFAULT_PORT, last.port, &last).order.first().copied();
        let makes_way = share.weight == Some(0) && reach == Reach::ThisMachine && last.port.is_none();
        let left_free = if makes_way { others.left_by_weightless() } else { others.of_nodes() };
        let builder = builder.kept_ports(last.port.and(best), left_free);
        // A service has all its options in its unit.
        let kept = if self.service.is_none() { share.or_kept(&last) } else { share.clone() };
        let node = match directory {
            None => share.given_to(builder).start().await?,
            Some(directory) => match start_in(kept.given_to(builder.clone()), directory).await {
                // A full disk has kept the node from saving its last weight.
                Err(StartError::HoldsData) if share.weight.is_none() => {
                    share.zone = kept.zone;
                    start_in(share.given_to(builder), directory).await?
                }
                started => {
                    let node = started?;
                    if kept != share {
                        let unnamed = SavedSettings {
                            weight: kept.weight.filter(|_| share.weight.is_none()),
                            zone: kept.zone.clone().filter(|_| share.zone.is_none()),
                            ..SavedSettings::default()
                        };
                        note(&format!("the node continues with{}, as at its last start", unnamed.options()));
                    }
                    share = kept;
                    node
                }
            },
        };
        share.zone.take_if(|zone| zone.is_empty());
        if reach == Reach::Lan
            && self.up.port.or(last.port).is_none()
            && others.keeper(DEFAULT_PORT).is_some()
        {
            note(&format!(
                "another of your nodes keeps port {DEFAULT_PORT}. A firewall must also admit that of this node."
            ));
        }
        Ok(Started { node, share, home: home.map(Path::to_owned), last, others })
    }

    /// Saves the settings of a node that answers Redis and HTTP clients at these addresses.
    pub(super) fn save_settings(&self, started: &Started, serves: [Option<SocketAddr>; 2], target: &Target) {
        let Started { node, share, last, others, .. } = started;
        let home = started.home.as_deref();
        let port = node.addresses().iter().find_map(|address| port_in(address));
        let port = home.and_then(DataDirInfo::last_port).or(port.filter(|_| self.up.announce.is_empty()));
        let Share { weight, zone } = share.clone();
        let mut settings =
            SavedSettings { weight, zone, port, chosen: last.chosen.clone(), ..SavedSettings::default() };
        node.register_client_ports(serves.iter().flatten().map(SocketAddr::port).collect());
        let own_swarm = target.known().swarms.into_iter().find(|swarm| swarm.node_ids().contains(&node.id()));
        let in_own_swarm = used_by(&own_swarm.unwrap_or_default().nodes);
        let of_nodes = others.choice(DEFAULT_PORT, last.port, last);
        if let Some(port) = port.filter(|_| self.up.port.is_none()) {
            settings.made_way.extend(of_nodes.made_way(port, &in_own_swarm));
            if let Some(own) = of_nodes.own.filter(|own| *own != port && !in_own_swarm.contains(own))
                && home.and_then(DataDirInfo::last_reach) == Some(Reach::Lan)
            {
                note(&format!(
                    "WARNING: another program has port {own}, so this node keeps port {port} from now on. To move it \
                     back, start it once with --port {own}."
                ));
            }
        }
        let kinds = [
            (Protocol::Redis, "--redis", redis::DEFAULT_PORT, self.up.redis.chooses_port()),
            (Protocol::Http, "--http", http::DEFAULT_PORT, self.up.http.chooses_port()),
        ];
        for ((kind, address), choice) in kinds.into_iter().zip(serves).zip(choices(others, last)) {
            let (protocol, option, usual, is_chosen) = kind;
            settings.serves.extend(address.map(|address| (protocol, address)));
            match (address.filter(|_| is_chosen).map(|it| it.port()), choice.own) {
                (None, _) => {}
                (Some(port), Some(own)) if port != own && !others.is_of_same_swarm(own) => note(&format!(
                    "WARNING: another program has port {own}, which this node had for {option}, so its clients reach that \
                     program. End it, and start this node again."
                )),
                (Some(port), _) => {
                    if settings.chosen.insert(protocol, port).is_none()
                        && let Some(keeper) = others.keeper(usual)
                    {
                        let keeper = keeper.display();
                        note(&format!(
                            "the node in {keeper} keeps port {usual}. To take it, give {option} {usual}."
                        ));
                    }
                }
            }
            let chosen = settings.chosen.get(&protocol);
            settings.made_way.extend(chosen.and_then(|port| choice.made_way(*port, &in_own_swarm)));
        }
        let Some(home) = home else { return };
        if settings != SavedSettings::read(home)
            && let Err(error) = settings.write(home)
        {
            note(&format!("WARNING: the next start won't know this node's weight, zone and ports: {error}"));
        }
        if let Some(directory) = self.plan.data_dir.as_deref().filter(|_| self.has_account())
            && let Err(error) = directories::remember(directory)
        {
            tracing::debug!(%error, "commands will know the node's swarm only while it runs");
        }
    }
}
