//! The addresses of a listener on all interfaces.
//!
//! **Problem.** libp2p takes them from `if-watch`. On an interface like `10.8.0.2 peer 10.8.0.1`, that reports the peer's
//! address, which libp2p then refuses to dial. It also loses an address that moves to another interface or netmask.
//!
//! **Method.** Its events only say when to look: the addresses come from the system. It misses some changes, so the
//! transport also looks at an interval.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::transport::{Boxed, DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::{Multiaddr, Transport};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use crate::address::{ip_of, port_of, tcp};
use crate::interfaces::{Assignment, assignments};

/// The longest time between two looks at the system's addresses.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

type Event<T> = TransportEvent<<Boxed<T> as Transport>::ListenerUpgrade, io::Error>;

/// A transport whose listeners on all interfaces report the addresses that this machine has.
pub(crate) struct Wildcards<T> {
    transport: Boxed<T>,
    listeners: Listeners,
    /// What the last look has found, and the swarm doesn't know yet.
    changes: VecDeque<Change>,
    /// `None` until there is such a listener.
    looks: Option<Interval>,
    /// Set when an address has moved.
    has_moved: Arc<AtomicBool>,
}

impl<T> Wildcards<T> {
    pub(crate) fn new(transport: Boxed<T>, has_moved: Arc<AtomicBool>) -> Self {
        Self { transport, listeners: Listeners::default(), changes: VecDeque::new(), looks: None, has_moved }
    }

    /// The transport's next event, except those of `if-watch`.
    fn poll_transport(&mut self, context: &mut Context<'_>) -> Poll<Event<T>> {
        loop {
            let event = std::task::ready!(Pin::new(&mut self.transport).poll(context));
            match &event {
                TransportEvent::NewAddress { listener_id, listen_addr }
                    if self.listeners.hear(*listener_id, listen_addr, false) => {}
                TransportEvent::AddressExpired { listener_id, listen_addr }
                    if self.listeners.hear(*listener_id, listen_addr, true) => {}
                TransportEvent::ListenerClosed { listener_id, .. } => {
                    self.listeners.by_id.remove(listener_id);
                    return Poll::Ready(event);
                }
                _ => return Poll::Ready(event),
            }
        }
    }
}

impl<T> Transport for Wildcards<T> {
    type Output = T;
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<T> as Transport>::ListenerUpgrade;
    type Dial = <Boxed<T> as Transport>::Dial;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.transport.listen_on(id, address.clone())?;
        if let Some(ip) = ip_of(&address).filter(IpAddr::is_unspecified) {
            self.listeners.by_id.insert(id, Listener { is_ipv4: ip.is_ipv4(), ..Listener::default() });
            let mut looks = interval_at(Instant::now() + LOOK_INTERVAL, LOOK_INTERVAL);
            looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            self.looks = Some(looks);
        }
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transport.remove_listener(id)
    }

    fn dial(
        &mut self,
        address: Multiaddr,
        options: DialOpts,
    ) -> Result<Self::Dial, TransportError<io::Error>> {
        self.transport.dial(address, options)
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Event<T>> {
        let this = &mut *self;
        if this.changes.is_empty() {
            let event = this.poll_transport(context);
            while this.looks.as_mut().is_some_and(|looks| looks.poll_tick(context).is_ready()) {
                this.listeners.is_stale = true;
            }
            if std::mem::take(&mut this.listeners.is_stale) {
                let (changes, has_moved) = this.listeners.update(assignments());
                this.changes.extend(changes);
                this.has_moved.fetch_or(has_moved, Ordering::Relaxed);
            }
            if event.is_ready() {
                return event;
            }
        }
        Poll::Ready(match this.changes.pop_front() {
            Some(Change::New(listener_id, listen_addr)) => {
                TransportEvent::NewAddress { listener_id, listen_addr }
            }
            Some(Change::Gone(listener_id, listen_addr)) => {
                TransportEvent::AddressExpired { listener_id, listen_addr }
            }
            None => return Poll::Pending,
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Change {
    New(ListenerId, Multiaddr),
    Gone(ListenerId, Multiaddr),
}

/// The listeners on all interfaces, without any I/O.
#[derive(Debug, Default)]
struct Listeners {
    by_id: HashMap<ListenerId, Listener>,
    /// What the system had at the last look.
    known: BTreeSet<Assignment>,
    /// Those of its addresses that `if-watch` has called gone since.
    expired: BTreeSet<IpAddr>,
    /// It is time to look again.
    is_stale: bool,
}

#[derive(Debug, Default)]
struct Listener {
    is_ipv4: bool,
    /// The system may choose it, so it is unknown until the first event.
    port: Option<u16>,
    reported: BTreeSet<Multiaddr>,
}

impl Listeners {
    /// Notes an event about an address. Returns whether it is from `if-watch`.
    fn hear(&mut self, id: ListenerId, address: &Multiaddr, is_expired: bool) -> bool {
        let Some(listener) = self.by_id.get_mut(&id) else { return false };
        listener.port = port_of(address);
        let is_known = |ip: &IpAddr| self.known.iter().any(|known| known.ip == *ip);
        self.expired.extend(ip_of(address).filter(|ip| is_expired && is_known(ip)));
        self.is_stale = true;
        true
    }

    /// Takes what the system has now. Returns the changes, and whether an address that stays has left some place.
    fn update(&mut self, read: io::Result<BTreeSet<Assignment>>) -> (Vec<Change>, bool) {
        let Ok(now) = read else { return (Vec::new(), false) };
        let ips: BTreeSet<IpAddr> = now.iter().map(|assignment| assignment.ip).collect();
        let displaced = self.known.difference(&now).map(|assignment| assignment.ip);
        let has_moved = displaced.chain(std::mem::take(&mut self.expired)).any(|ip| ips.contains(&ip));
        self.known = now;
        let mut changes = Vec::new();
        for (id, listener) in &mut self.by_id {
            let Some(port) = listener.port else { continue };
            let ours = ips.iter().filter(|ip| ip.is_ipv4() == listener.is_ipv4);
            let ours: BTreeSet<Multiaddr> = ours.map(|ip| tcp(*ip, port)).collect();
            changes.extend(ours.difference(&listener.reported).map(|new| Change::New(*id, new.clone())));
            changes.extend(listener.reported.difference(&ours).map(|gone| Change::Gone(*id, gone.clone())));
            listener.reported = ours;
        }
        (changes, has_moved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ip: &str) -> Multiaddr {
        tcp(ip.parse().unwrap(), 7400)
    }

    fn system(addresses: &[(&str, u32, u8)]) -> BTreeSet<Assignment> {
        let assigned = |&(ip, interface, prefix_bits): &(&str, u32, u8)| Assignment {
            ip: ip.parse().unwrap(),
            interface: Some(interface),
            prefix_bits,
        };
        addresses.iter().map(assigned).collect()
    }

    /// A listener on IPv4 whose machine has `10.8.0.2 peer 10.8.0.1` on interface 2.
    fn listening() -> (Listeners, ListenerId) {
        let (mut listeners, id) = (Listeners::default(), ListenerId::next());
        listeners.by_id.insert(id, Listener { is_ipv4: true, ..Listener::default() });
        assert!(listeners.hear(id, &at("10.8.0.1"), false));
        let first = listeners.update(Ok(system(&[("10.8.0.2", 2, 32), ("fd00::2", 2, 64)])));
        assert_eq!(first, (vec![Change::New(id, at("10.8.0.2"))], false));
        (listeners, id)
    }

    #[test]
    fn only_the_system_changes_the_addresses() {
        let (mut listeners, id) = listening();
        assert!(!listeners.hear(ListenerId::next(), &at("10.9.0.1"), false), "it has its own address");
        listeners.hear(id, &at("10.8.0.2"), true);
        assert_eq!(listeners.update(Err(io::ErrorKind::Other.into())), (Vec::new(), false));
        let changes = vec![Change::New(id, at("10.8.0.6")), Change::Gone(id, at("10.8.0.2"))];
        assert_eq!(listeners.update(Ok(system(&[("10.8.0.6", 2, 32)]))), (changes, false));
    }

    #[test]
    fn an_address_that_moves_stays() {
        for (interface, prefix_bits, expired, has_moved) in [
            (3, 32, None, true),
            (2, 24, None, true),
            // It was on a second interface between two looks.
            (2, 32, Some("10.8.0.2"), true),
            (2, 32, Some("10.8.0.1"), false),
            (2, 32, None, false),
        ] {
            let (mut listeners, id) = listening();
            if let Some(ip) = expired {
                listeners.hear(id, &at(ip), true);
            }
            let now = || Ok(system(&[("10.8.0.2", interface, prefix_bits)]));
            assert_eq!(listeners.update(now()), (Vec::new(), has_moved));
            assert_eq!(listeners.update(now()), (Vec::new(), false));
        }
    }
}
