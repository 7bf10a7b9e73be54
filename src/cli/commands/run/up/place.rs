//! A node keeps its place from one start to the next: its weight, its zone and its ports.

use std::net::SocketAddr;
use std::path::Path;

use super::{Up, start_in};
use crate::machine::directories;
use crate::machine::place::{KeptPorts, Place, Protocol};
use crate::output::exit::Failure;
use crate::output::render::note;
use roundtable_client::net::DEFAULT_PORT;
use roundtable_node::{KeptNode, Node, NodeBuilder, Reach, StartError};
use roundtable_ports::tls::Certificate;
use roundtable_ports::{http, redis};

/// Ports for clients that a node tries, from the usual one on.
const PORTS_TO_TRY: usize = 100;

/// The ports for Redis and HTTP clients, before they serve.
pub(super) struct Ports {
    pub(super) redis: Option<redis::Listener>,
    pub(super) http: Option<http::Listener>,
    pub(super) tls: Option<Certificate>,
}

impl Up {
    /// The directory with the node's place, as far as the options say.
    pub(super) fn home(&self) -> Option<&Path> {
        self.data_dir.as_deref().or(self.service.as_ref().map(|service| service.directory.as_path()))
    }

    /// The place in a directory. A new node in an empty one has none yet.
    fn place_in(&self, home: Option<&Path>) -> Place {
        let has_node = |home: &&Path| KeptNode::read(home).is_ok_and(|node| node.swarm.is_some());
        home.filter(|home| self.service.is_some() || has_node(home)).map(Place::read).unwrap_or_default()
    }

    /// Opens the ports for clients, as far as the options say which node this is.
    pub(super) async fn open_ports(&self) -> Result<Ports, Failure> {
        let tls = self.tls.certificate(self.redis.is_wanted() || self.http.is_wanted())?;
        self.open_ports_of(self.home(), &self.place_in(self.home()), tls).await
    }

    /// Opens the ports again if the node has turned out to have a directory, and with it ports of its own.
    pub(super) async fn move_ports(
        &self,
        ports: Ports,
        home: &Path,
        place: &Place,
    ) -> Result<Ports, Failure> {
        if !self.redis.chooses_port() && !self.http.chooses_port() {
            return Ok(ports);
        }
        let tls = ports.tls.clone();
        drop(ports);
        self.open_ports_of(Some(home), place, tls).await
    }

    async fn open_ports_of(
        &self,
        home: Option<&Path>,
        place: &Place,
        tls: Option<Certificate>,
    ) -> Result<Ports, Failure> {
        let others = KeptPorts::beside(home);
        let ports = |protocol, usual: u16| -> Vec<u16> {
            let free = (usual..=u16::MAX).filter(|port| others.keeper(*port).is_none()).take(PORTS_TO_TRY);
            place.chosen.get(&protocol).copied().into_iter().chain(free).collect()
        };
        Ok(Ports {
            redis: self.redis.listen(tls.clone(), &ports(Protocol::Redis, redis::DEFAULT_PORT)).await?,
            http: self.http.listen(tls.clone(), &ports(Protocol::Http, http::DEFAULT_PORT)).await?,
            tls,
        })
    }

    /// Starts the node in its place, and returns that too. Without a `directory`, it runs in memory.
    pub(super) async fn start_at(
        &mut self,
        node: NodeBuilder,
        directory: Option<&Path>,
        reach: Option<&Reach>,
    ) -> Result<(Node, Place), StartError> {
        let home = directory.or(self.home());
        let place = self.place_in(home);
        let reach = reach.cloned().or_else(|| KeptNode::last_reach(home?)).unwrap_or_default();
        let of_others = KeptPorts::beside(home).of_nodes(reach != Reach::ThisMachine);
        let passes_usual =
            reach == Reach::Lan && self.port.or(place.port).is_none() && of_others.contains(&DEFAULT_PORT);
        let node = node.kept_ports(place.port, of_others);
        // A service has all its options in its unit.
        let is_bare = self.given.is_bare() && self.service.is_none();
        let started = match directory {
            None => node.start().await?,
            Some(directory) if is_bare && !place.options().is_empty() => {
                let kept = place.weight.into_iter().fold(node.clone(), NodeBuilder::weight);
                match start_in(place.zone.iter().fold(kept, NodeBuilder::zone), directory).await {
                    // A full disk has kept the node from saving its last weight.
                    Err(StartError::HoldsData) => start_in(node, directory).await?,
                    started => {
                        let started = started?;
                        note(&format!("the node continues with{}, as at its last start", place.options()));
                        (self.weight, self.zone) =
                            (place.weight, place.zone.clone().and_then(|it| it.try_into().ok()));
                        started
                    }
                }
            }
            Some(directory) => start_in(node, directory).await?,
        };
        if passes_usual {
            note(&format!(
                "another of your nodes keeps port {DEFAULT_PORT}; a firewall must also admit that of this node"
            ));
        }
        Ok((started, place))
    }

    /// Saves the place of a node that has started. `last` is the place that it had.
    pub(super) fn keep_place(
        &self,
        node: &Node,
        home: Option<&Path>,
        last: Place,
        serves: [Option<SocketAddr>; 2],
    ) {
        if last.weight == Some(0) && self.weight != Some(0) {
            note(&format!(
                "WARNING: this node had the weight 0, and now takes data and votes, so the swarm may need it; to undo \
                 that, run `roundtable leave {}`, and join again with --weight 0",
                node.id().short()
            ));
        }
        let port = node.addresses().iter().find_map(|address| address.rsplit_once("/tcp/")?.1.parse().ok());
        let port = home.and_then(KeptNode::last_port).or(port.filter(|_| self.announce.is_empty()));
        let zone = self.zone.as_ref().map(ToString::to_string);
        let mut place = Place { weight: self.weight, zone, port, chosen: last.chosen, ..Place::default() };
        let kinds = [
            (Protocol::Redis, "--redis", redis::DEFAULT_PORT, self.redis.chooses_port()),
            (Protocol::Http, "--http", http::DEFAULT_PORT, self.http.chooses_port()),
        ];
        for ((protocol, option, usual, is_chosen), address) in kinds.into_iter().zip(serves) {
            let Some(address) = address else { continue };
            place.serves.insert(protocol, address);
            match place.chosen.get(&protocol) {
                _ if !is_chosen => {}
                Some(kept) if *kept == address.port() => {}
                Some(kept) => note(&format!(
                    "WARNING: another program has port {kept}, which this node had for {option}: its clients reach that \
                     program; end it, and start this node again"
                )),
                None => {
                    place.chosen.insert(protocol, address.port());
                    if let Some(keeper) = KeptPorts::beside(home).keeper(usual) {
                        note(&format!(
                            "the node in {} keeps port {usual}; {option} {usual} takes it",
                            keeper.display()
                        ));
                    }
                }
            }
        }
        let Some(home) = home else { return };
        if place != Place::read(home)
            && let Err(error) = place.write(home)
        {
            note(&format!("WARNING: the next start won't know this node's weight, zone and ports: {error}"));
        }
        // A service has its directory in its record.
        if let Some(Err(error)) =
            self.data_dir.as_deref().filter(|_| self.service.is_none()).map(directories::remember)
        {
            roundtable_core::log::debug!(%error, "commands will know the node's swarm only while it runs");
        }
    }
}
