//! Incoming connections whose other end has proved nothing yet.
//!
//! **Problem.** Any process that reaches the port can open connections. Before its proof, a member looks like any
//! stranger. If a node refused connections beyond a limit, a flood of strangers would keep members out.
//!
//! **Method.** A node refuses no connection, but keeps few of them without a proof. Beyond that number, a new one
//! replaces a random one from the address with the most. So a flood from one address ends only connections from there.
//! Among those, any handshake may survive, as with `MaxStartups` of OpenSSH. If the oldest went first, none could finish
//! once the flood fills the budget faster than a handshake takes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use libp2p::PeerId;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::{Multiaddr, Transport};
use libp2p::multiaddr::Protocol;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt as _, SeedableRng};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::cause::{OtherNode, SlowHandshake};
use roundtable_core::sync::lock;

/// Why a connection ended without an error of its own.
pub(crate) const REPLACED: &str = "too many connections without a proof";

/// The connections without a proof.
#[derive(Debug)]
pub(crate) struct Arrivals {
    limit: usize,
    waiting: Mutex<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    last: u64,
    rng: StdRng,
    /// The numbered connections of each address. No list is empty.
    by_source: BTreeMap<Option<IpAddr>, Vec<(u64, CancellationToken)>>,
}

/// One connection. Dropping it ends its part of the budget: the other end has proved itself, or the connection is gone.
#[derive(Debug)]
pub(crate) struct Arrival {
    arrivals: Arc<Arrivals>,
    source: Option<IpAddr>,
    number: u64,
    replaced: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Arrivals {
    pub(crate) fn new(limit: usize, seed: u64) -> Arc<Self> {
        let waiting = Waiting { last: 0, rng: StdRng::seed_from_u64(seed), by_source: BTreeMap::new() };
        Arc::new(Self { limit: limit.max(1), waiting: Mutex::new(waiting) })
    }

    /// Adds a connection from this address.
    pub(crate) fn enter(self: &Arc<Self>, from: &Multiaddr) -> Arrival {
        let mut waiting = lock(&self.waiting);
        if waiting.by_source.values().map(Vec::len).sum::<usize>() >= self.limit {
            waiting.replace_one();
        }
        waiting.last += 1;
        let source = source(from);
        let number = waiting.last;
        let replaced = CancellationToken::new();
        waiting.by_source.entry(source).or_default().push((number, replaced.clone()));
        Arrival { arrivals: Arc::clone(self), source, number, replaced: Box::pin(replaced.cancelled_owned()) }
    }
}

impl Waiting {
    /// Ends a random connection from an address with the most. The work grows only with the number of addresses.
    fn replace_one(&mut self) {
        let most = self.by_source.values().map(Vec::len).max();
        let of_most = self.by_source.values_mut().filter(|connections| Some(connections.len()) == most);
        if let Some(connections) = of_most.choose(&mut self.rng) {
            let (_, replaced) = connections.swap_remove(self.rng.random_range(0..connections.len()));
            replaced.cancel();
        }
        self.by_source.retain(|_, connections| !connections.is_empty());
    }
}

impl Arrival {
    /// Ready once a newer connection has replaced this one.
    pub(crate) fn poll_replaced(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.replaced.as_mut().poll(context)
    }

    /// Waits until a newer connection replaces this one.
    pub(crate) async fn replaced(&mut self) {
        self.replaced.as_mut().await;
    }
}

impl Drop for Arrival {
    fn drop(&mut self) {
        if let Entry::Occupied(mut connections) = lock(&self.arrivals.waiting).by_source.entry(self.source) {
            connections.get_mut().retain(|(number, _)| *number != self.number);
            if connections.get().is_empty() {
                connections.remove();
            }
        }
    }
}

/// The host of an address. All IPv6 addresses of one network count as one, because a host can use any of them.
pub(crate) fn source(address: &Multiaddr) -> Option<IpAddr> {
    address.iter().find_map(|part| match part {
        Protocol::Ip4(ip) => Some(IpAddr::V4(ip)),
        Protocol::Ip6(ip) => Some(IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() >> 64 << 64))),
        _ => None,
    })
}

/// A transport whose handshakes have a time limit, and whose incoming connections count as [`Arrivals`] meanwhile. A
/// dial that leads to another node fails here: libp2p would notice only after it has dropped the dials of all other
/// addresses.
pub(crate) struct Guarded {
    pub(crate) transport: Boxed<(PeerId, StreamMuxerBox)>,
    pub(crate) arrivals: Arc<Arrivals>,
    pub(crate) limit: Duration,
    /// The last event was an incoming connection.
    pub(crate) has_accepted: bool,
    pub(crate) on_dial_end: OnDialEnd,
}

/// Learns how the dial of one address of a peer has ended. libp2p reports only the end of all addresses together.
pub(crate) type OnDialEnd = Arc<dyn Fn(PeerId, &Multiaddr, Option<&io::Error>) + Send + Sync>;

async fn in_time<T>(handshake: impl Future<Output = io::Result<T>>, limit: Duration) -> io::Result<T> {
    let done = tokio::time::timeout(limit, handshake).await;
    done.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, SlowHandshake)))
}

impl Transport for Guarded {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<Self::Output>>;
    type Dial = BoxFuture<'static, io::Result<Self::Output>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.transport.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transport.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        let limit = self.limit;
        let meant = address.iter().last().and_then(|last| match last {
            Protocol::P2p(peer) => Some(peer),
            _ => None,
        });
        let handshake = self.transport.dial(address.clone(), options)?;
        let on_dial_end = Arc::clone(&self.on_dial_end);
        Ok(Box::pin(async move {
            let result = match in_time(handshake, limit).await {
                Ok((peer, _)) if meant.is_some_and(|meant| meant != peer) => {
                    Err(io::Error::other(OtherNode(peer)))
                }
                result => result,
            };
            if let Some(meant) = meant {
                on_dial_end(meant, &address, result.as_ref().err());
            }
            result
        }))
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        // All other tasks run between two connections. Otherwise a flood could keep the links silent until they close.
        if std::mem::take(&mut self.has_accepted) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let limit = self.limit;
        Pin::new(&mut self.transport).poll(context).map(|event| {
            let arrival = match &event {
                TransportEvent::Incoming { send_back_addr, .. } => Some(self.arrivals.enter(send_back_addr)),
                _ => None,
            };
            self.has_accepted = arrival.is_some();
            event.map_upgrade(|handshake| -> Self::ListenerUpgrade {
                Box::pin(async move {
                    let handshake = in_time(handshake, limit);
                    let Some(mut arrival) = arrival else { return handshake.await };
                    tokio::select! {
                        done = handshake => done,
                        () = arrival.replaced() => Err(io::Error::other(REPLACED)),
                    }
                })
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn from(host: u8) -> Multiaddr {
        format!("/ip4/10.0.0.{host}/tcp/1").parse().unwrap()
    }

    fn is_replaced(arrival: &mut Arrival) -> bool {
        arrival.replaced().now_or_never().is_some()
    }

    #[test]
    fn a_flood_from_one_address_ends_only_its_own_connections() {
        let arrivals = Arrivals::new(8, 1);
        let mut member = arrivals.enter(&from(1));
        let mut flood: Vec<Arrival> = (0..1000).map(|_| arrivals.enter(&from(2))).collect();
        assert!(!is_replaced(&mut member));
        assert_eq!(flood.iter_mut().filter_map(|one| is_replaced(one).then_some(())).count(), 1000 - 7);
        assert!(!is_replaced(flood.last_mut().unwrap()));
    }

    /// The clients of a restarted node behind one address connect again faster than it can finish handshakes.
    #[test]
    fn some_handshakes_finish_even_if_connections_arrive_faster() {
        let (limit, handshake) = (64, 128);
        let arrivals = Arrivals::new(limit, 1);
        let mut waiting = std::collections::VecDeque::new();
        let mut finished = 0;
        for _ in 0..1000 {
            waiting.push_back(arrivals.enter(&from(1)));
            if waiting.len() > handshake {
                let mut oldest = waiting.pop_front().unwrap();
                finished += u32::from(!is_replaced(&mut oldest));
            }
        }
        assert!(finished > 50, "{finished}");
    }

    #[test]
    fn of_equal_addresses_none_is_preferred() {
        let arrivals = Arrivals::new(4, 1);
        let mut ended = [false; 4];
        for _ in 0..100 {
            let mut hosts = [0, 1, 2, 3].map(|host| arrivals.enter(&from(host)));
            let _newcomer = arrivals.enter(&from(9));
            for (host, ended) in hosts.iter_mut().zip(&mut ended) {
                *ended |= is_replaced(host);
            }
        }
        assert_eq!(ended, [true; 4]);
    }

    #[test]
    fn a_proof_frees_its_slot() {
        let arrivals = Arrivals::new(2, 1);
        let [mut first, second] = [1, 1].map(|host| arrivals.enter(&from(host)));
        drop(second);
        let mut third = arrivals.enter(&from(1));
        assert!(!is_replaced(&mut first) && !is_replaced(&mut third));
        let mut fourth = arrivals.enter(&from(3));
        assert!(is_replaced(&mut first) != is_replaced(&mut third));
        assert!(!is_replaced(&mut fourth));
        drop((first, third, fourth));
        assert!(lock(&arrivals.waiting).by_source.is_empty());
    }

    #[test]
    fn a_host_with_many_ipv6_addresses_counts_as_one() {
        let [one, other, elsewhere] = ["2001:db8::1", "2001:db8::2:0:0:1", "2001:db8:1::1"]
            .map(|ip| format!("/ip6/{ip}/tcp/1").parse().unwrap());
        assert_eq!(source(&one), source(&other));
        assert_ne!(source(&one), source(&elsewhere));
    }
}
