//! Moves Sentinel clients away from a node that is gone, or has lost its quorum.
//!
//! **Problem.** Most clients ask for the master only when their connection breaks, and Jedis moves only when a sentinel
//! publishes `+switch-master`.
//!
//! **Method.** A member that stays without a quorum closes its connections and calls itself a replica, as a demoted
//! master does. A member with a quorum publishes a switch to the [master](super::masters) when another's port is gone,
//! and when its own quorum is back.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::channels::{Channels, SWITCH_MASTER};
use super::masters::{self, Masters, Starts};
use roundtable_client::internal::PartitionRef;
use roundtable_client::{Client, Error};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc as _;
use roundtable_net::future::{boxed, finish_anyway, join_all};
use roundtable_state_machine::Query;
use roundtable_wire::{RedisPort, SwarmView, TopicKind};

/// Pause between two looks at the member.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Pause between two looks while the member has no swarm: short, so that others learn of its port soon.
const FIRST_INTERVAL: Duration = Duration::from_millis(200);
/// A member closes its connections after this time without a quorum. Elections take less.
const DEMOTE_AFTER: Duration = Duration::from_secs(3);
/// A member still without a quorum closes its connections at this interval: a client may just have got its address.
const DEMOTE_AGAIN: Duration = Duration::from_secs(10);
/// Partitions that are read to find out whether the swarm serves this process.
const PROBED_PARTITIONS: usize = 5;
/// What a member tells the others when its Redis port has closed.
const CLOSED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// Ports of other members that are remembered when they are gone.
const MAX_LOST_PORTS: usize = 8;

/// The state for Sentinel failover: whether this server acts as a master, and the Redis ports of other members.
#[derive(Debug, Default)]
pub(in crate::redis) struct Failover {
    /// Tells the server to close its connections.
    pub(in crate::redis) close_all: Notify,
    /// The server calls itself a replica. Some clients write to every master that they have ever been told.
    pub(in crate::redis) is_demoted: AtomicBool,
    demotion: Mutex<Demotion>,
    /// The server was found without a quorum since it has last published a switch.
    was_down: AtomicBool,
    /// The ports of the linked members, at the last look.
    linked: Mutex<Vec<(NodeId, SocketAddr)>>,
    /// The ports that it has lost since it last had a quorum.
    pub(in crate::redis) lost: Mutex<VecMap<NodeId, SocketAddr>>,
    masters: Masters,
    /// Whether this server's clients give a password.
    has_password: bool,
}

impl Failover {
    pub(super) fn new(has_password: bool) -> Self {
        Self { has_password, ..Self::default() }
    }

    /// The healthy members with a Redis port, among this one and those that it is linked with.
    pub(in crate::redis) async fn healthy(&self, client: &Client) -> Starts {
        let members =
            lock(&self.linked).iter().map(|(node, _)| *node).chain(client.internal().rpc().home()).collect();
        self.masters.healthy(client, members).await
    }

    /// The master for a client that has reached this server at `local`, while this server has a quorum.
    pub(in crate::redis) fn master(
        &self,
        view: &SwarmView,
        healthy: &Starts,
        local: SocketAddr,
    ) -> SocketAddr {
        let is_loopback = |at: SocketAddr| at.ip().to_canonical().is_loopback();
        let usable = |&(node, port): &(NodeId, SocketAddr)| {
            let at = reachable(view, node, port, local.ip())?;
            // A port that other machines reach wants a password. A client at a loopback address may come through a tunnel.
            let is_usable =
                (self.has_password || is_loopback(port)) && (is_loopback(at) || !is_loopback(local));
            is_usable.then_some((node, at))
        };
        let linked = lock(&self.linked);
        masters::oldest(healthy, linked.iter().filter_map(usable).chain([(view.node, local)]))
            .unwrap_or(local)
    }

    /// Tells the member its `own` port, and returns those of the linked members.
    pub(in crate::redis) async fn other_ports(
        &self,
        client: &Client,
        own: SocketAddr,
    ) -> Result<Vec<(NodeId, SocketAddr)>, Error> {
        let Some(local) = client.internal().rpc().home() else { return Ok(Vec::new()) };
        let mut ports = client.internal().ask(local, RedisPort(own)).await?.0;
        ports.retain(|(_, port)| *port != CLOSED);
        let before = std::mem::replace(&mut *lock(&self.linked), ports.clone());
        let mut lost = lock(&self.lost);
        let room = MAX_LOST_PORTS - lost.len();
        lost.extend(before.into_iter().filter(|port| !ports.contains(port)).take(room));
        Ok(ports)
    }

    /// Whether most of this member's replicas have a quorum. A process without any tries the swarm.
    pub(in crate::redis) async fn has_quorum(&self, client: &Client) -> Result<bool, Error> {
        let own = match client.internal().rpc().home() {
            Some(local) => masters::has_quorum(&client.status(local).await?),
            None => None,
        };
        let has_quorum = match own {
            Some(has_quorum) => has_quorum,
            None => reads_most_partitions(client).await?,
        };
        self.was_down.fetch_or(!has_quorum, Ordering::Relaxed);
        Ok(has_quorum)
    }

    /// Tells the other members the port, and moves clients, if this process is a member.
    pub(super) async fn run(
        &self,
        client: &Client,
        own: SocketAddr,
        channels: &Channels,
        clients: &AtomicUsize,
    ) {
        let Some(local) = client.internal().rpc().home() else { return };
        // The member may outlive its server. This runs when the server ends.
        let closing = client.clone();
        let _closing =
            finish_anyway(boxed(async move { drop(closing.internal().ask(local, RedisPort(CLOSED)).await) }));
        loop {
            // Repeat this in each round, since the member forgets the port when it joins another swarm.
            if self.other_ports(client, own).await.is_err() {
                tokio::time::sleep(FIRST_INTERVAL).await;
                continue;
            }
            if let Err(error) = self.look(client, channels, clients.load(Ordering::Relaxed)).await {
                tracing::debug!(%error, "the Redis port cannot tell whether its node has a quorum");
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    async fn look(&self, client: &Client, channels: &Channels, clients: usize) -> Result<(), Error> {
        let has_news = self.was_down.load(Ordering::Relaxed) || !lock(&self.lost).is_empty();
        if clients == 0 && !has_news {
            return Ok(());
        }
        let has_quorum = self.has_quorum(client).await?;
        if lock(&self.demotion).is_due(has_quorum, client.internal().now()) {
            if !self.is_demoted.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    clients,
                    "no quorum: closing Redis connections, so that clients find another node"
                );
            }
            self.close_all.notify_one();
        } else if has_quorum && self.is_demoted.swap(false, Ordering::Relaxed) {
            // Clients ask for the role when they connect.
            self.close_all.notify_one();
            return Ok(());
        }
        if !has_quorum || !has_news {
            return Ok(());
        }
        // A member that is cut off loses the others one by one, and must not call clients to itself meanwhile. In a large
        // swarm, unused links end all the time, and reads would open new ones.
        let has_listeners =
            channels.listeners(TopicKind::Channel, SWITCH_MASTER) + channels.count(TopicKind::Pattern) > 0;
        if has_listeners && !reads_most_partitions(client).await? {
            return Ok(());
        }
        let view = client.view().await?;
        self.was_down.store(false, Ordering::Relaxed);
        let lost = std::mem::take(&mut *lock(&self.lost));
        if has_listeners {
            let healthy = self.healthy(client).await;
            channels.tell_by_address(SWITCH_MASTER, |local| {
                let new = self.master(&view, &healthy, local);
                let old = lost
                    .iter()
                    .find_map(|(node, port)| reachable(&view, *node, *port, local.ip()))
                    .unwrap_or(new);
                format!("{} {} {} {} {}", view.name, ip_of(old), old.port(), ip_of(new), new.port())
            });
        }
        Ok(())
    }
}

async fn reads_most_partitions(client: &Client) -> Result<bool, Error> {
    let partitions: Vec<_> = client.internal().known_view().await?.partitions().collect();
    let step = partitions.len().div_ceil(PROBED_PARTITIONS).max(1);
    let read = |partition: PartitionRef| {
        partition.in_parts(move |part| client.internal().read_at(part, Query::Contents))
    };
    let answers = join_all(PROBED_PARTITIONS, partitions.into_iter().step_by(step).map(read)).await;
    Ok(2 * answers.iter().flatten().count() >= answers.len())
}

/// When a member without a quorum closes its connections next.
#[derive(Debug, Default)]
struct Demotion(Option<Timestamp>);

impl Demotion {
    fn is_due(&mut self, has_quorum: bool, now: Timestamp) -> bool {
        let due = self.0.unwrap_or(now + DEMOTE_AFTER);
        self.0 = (!has_quorum).then_some(if now >= due { now + DEMOTE_AGAIN } else { due });
        !has_quorum && now >= due
    }
}

pub(in crate::redis) fn ip_of(address: SocketAddr) -> String {
    address.ip().to_canonical().to_string()
}

/// Where a client that has reached this server at `local` finds the port of a member. `None`: nowhere.
pub(in crate::redis) fn reachable(
    view: &SwarmView,
    node: NodeId,
    port: SocketAddr,
    local: IpAddr,
) -> Option<SocketAddr> {
    let ips = |node| -> Vec<IpAddr> {
        let addresses = view.members.iter().filter(|it| it.node == node).flat_map(|it| &it.addresses);
        let ips = addresses.filter_map(|address| address.split('/').nth(2)?.parse::<IpAddr>().ok());
        ips.filter(|ip| !ip.is_loopback()).collect()
    };
    let theirs = ips(node);
    let ours = ips(view.node);
    let local = local.to_canonical();
    let is_beside = local.is_loopback() && theirs.iter().all(|ip| ours.contains(ip));
    let ip = match port.ip() {
        ip if ip.is_loopback() => is_beside.then_some(ip)?,
        ip if !ip.is_unspecified() => ip,
        _ if is_beside => local,
        // Choose the member's address that is nearest to the client's network. Avoid one that this machine has too: it
        // belongs to a bridge for containers.
        any => {
            let usable = theirs.into_iter().filter(|ip| ip.is_ipv4() || any.is_ipv6());
            usable.min_by_key(|ip| (ours.contains(ip), distance(*ip, local)))?
        }
    };
    Some(SocketAddr::new(ip, port.port()))
}

/// The number of bits that follow the common prefix of two addresses.
fn distance(one: IpAddr, other: IpAddr) -> u32 {
    let bits = |ip| match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
        IpAddr::V6(ip) => ip.to_bits(),
    };
    (bits(one) ^ bits(other)).bit_width()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::internal::testing::{Net, node};

    #[tokio::test(start_paused = true)]
    async fn a_client_is_told_addresses_that_it_can_reach() {
        let mut view = Net::new().client().view().await.unwrap();
        view.node = node(1);
        for (member, host) in view.members.iter_mut().zip([1, 1, 3]) {
            let ips = ["127.0.0.1".to_owned(), "172.17.0.1".to_owned(), format!("192.168.0.{host}")];
            member.addresses = ips.map(|ip| format!("/ip4/{ip}/tcp/7000")).into();
        }
        for (member, port, local, expected) in [
            (2, "127.0.0.1:6380", "127.0.0.1", Some("127.0.0.1:6380")),
            (2, "127.0.0.1:6380", "192.168.0.1", None),
            (3, "127.0.0.1:6379", "127.0.0.1", None),
            (2, "0.0.0.0:6380", "127.0.0.1", Some("127.0.0.1:6380")),
            (3, "0.0.0.0:6379", "192.168.0.1", Some("192.168.0.3:6379")),
            (3, "0.0.0.0:6379", "127.0.0.1", Some("192.168.0.3:6379")),
            (3, "10.0.0.3:6379", "192.168.0.1", Some("10.0.0.3:6379")),
        ] {
            let found = reachable(&view, node(member), port.parse().unwrap(), local.parse().unwrap());
            assert_eq!(found.map(|it| it.to_string()).as_deref(), expected, "{member} {port} {local}");
        }
    }

    #[test]
    fn an_election_closes_no_connection_and_a_network_partition_closes_them_repeatedly() {
        let mut demotion = Demotion::default();
        let due = (0..40).filter(|second| {
            let has_quorum = !matches!(second, 1..=3 | 10..=30);
            demotion.is_due(has_quorum, Timestamp::ZERO + Duration::from_secs(*second))
        });
        assert_eq!(due.collect::<Vec<_>>(), [13, 23]);
    }
}
