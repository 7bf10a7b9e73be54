//! Multicast DNS: finds the nodes of the local network. libp2p sends the first query, and this module decides when to
//! send more. Every libp2p process responds, so only authentication shows which processes belong to this swarm.
//!
//! **Cost.** libp2p has a socket for each of the machine's N addresses. On Linux, each socket receives from all
//! interfaces, and responds to every query. So a query that loops back to this machine costs N² deliveries, and
//! libp2p's round of one query on each interface costs N³. Our own queries loop back only a few times in a round.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use if_watch::tokio::IfWatcher;
use libp2p::identity::Keypair;
use libp2p::mdns;
use tokio::time::{Instant, timeout, timeout_at};

use super::address_book::PeerCounts;
use super::instance::Instance;
use crate::date::until_next;
use crate::identity::node;
use crate::interfaces::assignments;
use crate::{Interfaces, address};
use roundtable_core::id::NodeId;

/// Time between two queries of [`nearby`]. Once any node has responded, libp2p itself would wait five minutes.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for `if-watch` to list the addresses.
const LIST_LIMIT: Duration = Duration::from_secs(1);

/// The query that libp2p sends: a DNS header that counts one question, then the name `_p2p._udp.local`, type PTR and
/// class IN.
const QUERY: &[u8] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x04_p2p\x04_udp\x05local\0\0\x0c\0\x01";
pub(super) const PORT: u16 = 5353;
/// The bounds of the backoff between queries. Within them, a node that has lacked members for a time `t` waits `t / 4`.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// The least backoff for each discovered node of another swarm. All of those respond to every query, so a crowded
/// network gets fewer queries.
const BACKOFF_PER_STRANGER: Duration = Duration::from_millis(200);
/// The number of links that shows that a node's swarm is large enough to survive a failure.
const ENOUGH_LINKS: usize = 2;
/// Time between two queries of a complete swarm. A second swarm of the same name is then reported within a minute, with
/// 10 s for the dial.
const TURN: Duration = Duration::from_secs(50);

/// Decides when a node sends its next multicast DNS query.
///
/// Wi-Fi drops multicast packets, and libp2p stops its queries once any process has responded. So a node repeats the
/// query, with backoff, while it has lost contact with a member, or has too few members to survive a failure.
///
/// A swarm may be complete while a second swarm of the same name has formed behind a switch that was off. So its
/// members take turns to send a query: the wall clock numbers the turns, and the order of the members' ids says whose
/// turn it is. If the clocks disagree, there are as many queries, but at uneven intervals. A member whose multicast has
/// just stopped working keeps its turn, although its queries reach nobody. Two swarms may then take up to five minutes
/// to meet.
#[derive(Debug, Default)]
pub(crate) struct QuerySchedule {
    /// Whether the dials of any member were failing at the last check. A change restarts the backoff between queries.
    misses_member: bool,
    /// While this node misses a member or has too few links: since when that has been so, and when it sends its next
    /// multicast DNS query. `None`: it misses no member and has enough links.
    schedule: Option<(Instant, Instant)>,
    /// The number of the current *turn*, and the time at which it ends. The members of a swarm take turns to send a
    /// multicast DNS query, and the wall clock numbers the turns.
    turn: Option<(u128, Instant)>,
}

impl QuerySchedule {
    /// Whether to send a query now. `date` is `now` in Unix time.
    pub(crate) fn is_due(&mut self, peers: PeerCounts, now: Instant, date: Duration) -> bool {
        let is_our_turn = self.begins_our_turn(peers, now, date);
        self.is_due_for_shortage(peers, now) || is_our_turn
    }

    /// Whether a new turn has begun since the last call, and is this node's.
    fn begins_our_turn(&mut self, peers: PeerCounts, now: Instant, date: Duration) -> bool {
        let number = date.as_nanos() / TURN.as_nanos();
        let earlier = self.turn.replace((number, now + until_next(date, TURN)));
        earlier.is_some_and(|(earlier, _)| earlier != number)
            && peers.linked >= ENOUGH_LINKS
            && number % peers.nearby as u128 == peers.rank as u128
    }

    /// Whether the node lacks members, and its backoff is over.
    fn is_due_for_shortage(&mut self, peers: PeerCounts, now: Instant) -> bool {
        let PeerCounts { linked, strangers, misses_member, .. } = peers;
        if std::mem::replace(&mut self.misses_member, misses_member) != misses_member {
            self.schedule = None;
        }
        if linked >= ENOUGH_LINKS && !misses_member {
            self.schedule = None;
            return false;
        }
        // The linked members send queries too, and all of them receive every response.
        let senders = u32::try_from(linked + 1).unwrap_or(u32::MAX);
        let least = (BACKOFF_PER_STRANGER * u32::try_from(strangers).unwrap_or(u32::MAX))
            .clamp(MIN_BACKOFF, MAX_BACKOFF);
        let next = |since| now + (now.duration_since(since) / 4).clamp(least, MAX_BACKOFF) * senders;
        let (since, at) = self.schedule.unwrap_or((now, next(now)));
        self.schedule = Some((since, if at <= now { next(since) } else { at.min(next(since)) }));
        at <= now
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.schedule.map(|(_, at)| at).into_iter().chain(self.turn.map(|(_, end)| end)).min()
    }
}

/// Sends a query on each interface. The responses come by multicast, so libp2p receives them. One query that loops back
/// is enough to make all processes of this machine respond on all interfaces. The query loops back on one interface of
/// each kind, because some kinds carry no multicast.
pub(crate) fn send_query(also_by_ipv6: bool) {
    // An interface may be down or lack multicast. That is like a lost query, and `doctor` reports it.
    let send = |socket: UdpSocket, group: IpAddr| {
        socket.set_nonblocking(true)?;
        socket.send_to(QUERY, (group, PORT))
    };
    for (from, is_first) in Interfaces::read().ipv4() {
        drop(UdpSocket::bind((from, 0)).and_then(|socket| {
            socket.set_multicast_loop_v4(is_first)?;
            send(socket, mdns::IPV4_MDNS_MULTICAST_ADDRESS.into())
        }));
    }
    if also_by_ipv6 {
        let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0));
        drop(socket.and_then(|socket| send(socket, mdns::IPV6_MDNS_MULTICAST_ADDRESS.into())));
    }
}

/// The addresses of nodes on the local network, as multicast DNS finds them. The stream doesn't end.
///
/// # Errors
/// If the thread of multicast DNS can't start, or can't watch the network interfaces.
pub fn nearby() -> io::Result<BoxStream<'static, String>> {
    Ok(discovered(QUERY_INTERVAL)?.map(|(_, address)| address).boxed())
}

/// As [`nearby`], with the node id that each response claims.
///
/// # Errors
/// If the thread of multicast DNS can't start, or can't watch the network interfaces.
pub fn discovered(query_interval: Duration) -> io::Result<BoxStream<'static, (Option<NodeId>, String)>> {
    // This instance gets no addresses, so it announces nothing.
    let start = || {
        let us = Keypair::generate_ed25519().public().to_peer_id();
        Instance::start(us, BTreeSet::new(), Interfaces::read().is_ipv6_only())
    };
    let found = stream::unfold(
        (start()?, Instant::now() + query_interval),
        move |(mut discovery, mut due)| async move {
            loop {
                match timeout_at(due, discovery.next()).await {
                    Ok(Some(mdns::Event::Discovered(found))) => {
                        return Some((stream::iter(found), (discovery, due)));
                    }
                    Ok(Some(mdns::Event::Expired(_))) => {}
                    Ok(None) => return None,
                    Err(_) => {
                        if discovery.is_broken() {
                            discovery = start().unwrap_or(discovery);
                        }
                        send_query(discovery.has_ipv6);
                        due = Instant::now() + query_interval;
                    }
                }
            }
        },
    );
    Ok(found
        .flatten()
        .map(|(peer, address)| (node(peer).ok(), address::without_peer(&address).to_string()))
        .boxed())
}

/// This machine's IPv4 addresses that have a peer, as in `10.8.0.2 peer 10.8.0.1`. libp2p's discovery takes the peer's
/// address for its own, and so can't use them.
pub async fn addresses_with_peer() -> BTreeSet<IpAddr> {
    let (Ok(own), Ok(mut watcher)) = (assignments(), IfWatcher::new()) else { return BTreeSet::new() };
    let own: BTreeSet<IpAddr> = own.iter().map(|it| it.ip).filter(IpAddr::is_ipv4).collect();
    let mut listed = BTreeSet::new();
    // Nothing marks the end of the list.
    let list = async {
        while listed.len() < own.len()
            && let Some(Ok(if_watch::IfEvent::Up(network))) = watcher.next().await
        {
            listed.extend(Some(network.addr()).filter(IpAddr::is_ipv4));
        }
    };
    let _ = timeout(LIST_LIMIT, list).await;
    if listed.is_subset(&own) { BTreeSet::new() } else { &own - &listed }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_asks_ever_more_rarely_while_it_is_short_of_members() {
        let (mut queries, mut now) = (QuerySchedule::default(), Instant::now());
        let mut asked = |linked, misses_member, seconds: u32| {
            let ticks = (0..seconds * 10).filter(|_| {
                now += Duration::from_millis(100);
                // The date stands still, so no turn begins.
                let peers = PeerCounts { linked, strangers: 0, misses_member, nearby: 1, rank: 0 };
                queries.is_due(peers, now, Duration::ZERO)
            });
            ticks.count()
        };
        assert_eq!(asked(0, false, 2), 3);
        assert!((120..150).contains(&asked(0, false, 3600)));
        assert_eq!(asked(2, false, 3600), 0);
        assert_eq!(asked(14, true, 10), 1);
        assert!(asked(0, true, 4) > 0, "it has lost the others, too");
    }

    const DAY: Duration = Duration::from_hours(24);

    /// When the members of a whole swarm ask in a day, if each wakes only at its deadlines. Each has a clock that is so far
    /// ahead.
    fn questions_of_a_day(clocks: &[Duration]) -> Vec<Duration> {
        let (start, mut asked) = (Instant::now(), Vec::new());
        for (rank, ahead) in clocks.iter().enumerate() {
            let peers =
                PeerCounts { linked: 2, strangers: 0, misses_member: false, nearby: clocks.len(), rank };
            let (mut queries, mut passed) = (QuerySchedule::default(), Duration::ZERO);
            while passed < DAY {
                asked.extend(queries.is_due(peers, start + passed, *ahead + passed).then_some(passed));
                passed = queries.next_deadline().expect("it asks again") - start;
            }
        }
        asked.sort();
        asked
    }

    #[test]
    fn a_whole_swarm_of_any_size_asks_about_once_a_minute() {
        for members in [1, 3, 16, 100] {
            let asked = questions_of_a_day(&vec![Duration::from_secs(1_800_000_007); members]);
            assert!(asked[0] <= TURN && asked[asked.len() - 1] + TURN >= DAY, "{members}");
            assert!(asked.windows(2).all(|pair| pair[0] + TURN == pair[1]), "{members}");

            let wrong_clocks: Vec<_> =
                (0..).take(members).map(|n| Duration::from_secs(n * n * 977)).collect();
            assert!(questions_of_a_day(&wrong_clocks).len().abs_diff(asked.len()) <= members, "{members}");
        }
    }
}
