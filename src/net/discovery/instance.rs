//! Runs libp2p's multicast DNS on a thread with a runtime of its own.
//!
//! libp2p spawns a task for each address of the machine, and doesn't end those tasks when it is dropped. They would go
//! on sending queries, and responses with outdated addresses. On a separate runtime, the tasks end when that runtime is
//! dropped. The thread also keeps their work, which grows with the cube of the number of addresses, from delaying other
//! tasks.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use libp2p::core::transport::ListenerId;
use libp2p::mdns::tokio::Behaviour;
use libp2p::mdns::{Config, Event};
use libp2p::swarm::{ExpiredListenAddr, FromSwarm, NetworkBehaviour as _, NewListenAddr, ToSwarm};
use libp2p::{Multiaddr, PeerId};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};

use super::listener::long_datagram;

/// The maximum number of unread events of multicast DNS. Further events wait in libp2p.
const MAX_WAITING: usize = 16;

/// A handle to the thread that runs libp2p's multicast DNS. Dropping the handle ends the thread.
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) has_ipv6: bool,
    addresses: watch::Sender<BTreeSet<Multiaddr>>,
    events: mpsc::Receiver<Event>,
    is_broken: Arc<AtomicBool>,
}

impl Instance {
    /// Starts to send queries, and to respond with these addresses. It always uses IPv4, because the machine may get
    /// such an address later.
    pub(crate) fn start(us: PeerId, addresses: BTreeSet<Multiaddr>, has_ipv6: bool) -> io::Result<Self> {
        let (addresses, to_announce) = watch::channel(addresses);
        let (found, events) = mpsc::channel(MAX_WAITING);
        let (tell, has_started) = std::sync::mpsc::sync_channel(1);
        let is_broken = Arc::new(AtomicBool::new(false));
        let breakage = watch_for_breakage(has_ipv6, Arc::clone(&is_broken));
        std::thread::Builder::new().name("mdns".to_owned()).spawn(move || match prepare(us, has_ipv6) {
            Ok((runtime, behaviours)) => {
                drop(tell.send(Ok(())));
                runtime.spawn(breakage);
                runtime.block_on(run(behaviours, to_announce, found));
            }
            Err(error) => drop(tell.send(Err(error))),
        })?;
        // This blocks only for a moment: the thread's start takes a few system calls, none of which waits.
        has_started.recv().map_err(io::Error::other)??;
        Ok(Self { has_ipv6, addresses, events, is_broken })
    }

    /// Whether libp2p has stopped listening on an interface. Only a new instance fixes that.
    pub(crate) fn is_broken(&self) -> bool {
        self.is_broken.load(Ordering::Relaxed)
    }

    /// Responds with these addresses from now on.
    pub(crate) fn announce(&self, addresses: BTreeSet<Multiaddr>) {
        self.addresses.send_replace(addresses);
    }

    pub(crate) async fn next(&mut self) -> Option<Event> {
        self.events.recv().await
    }
}

/// Sets the flag when libp2p stops listening on an interface.
async fn watch_for_breakage(has_ipv6: bool, is_broken: Arc<AtomicBool>) {
    match long_datagram(has_ipv6).await {
        Ok(()) => is_broken.store(true, Ordering::Relaxed),
        Err(error) => tracing::debug!(%error, "a long datagram may end discovery unnoticed"),
    }
}

/// Builds the thread's runtime, and a libp2p behaviour for each version of IP.
fn prepare(us: PeerId, has_ipv6: bool) -> io::Result<(Runtime, Vec<Behaviour>)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let by = |enable_ipv6| {
        let _context = runtime.enter();
        Behaviour::new(Config { enable_ipv6, ..Config::default() }, us)
    };
    let behaviours =
        [false].into_iter().chain(has_ipv6.then_some(true)).map(by).collect::<io::Result<_>>()?;
    Ok((runtime, behaviours))
}

/// Passes changed addresses to libp2p and its events to `found`, until the [`Instance`] is dropped.
async fn run(
    mut behaviours: Vec<Behaviour>,
    mut to_announce: watch::Receiver<BTreeSet<Multiaddr>>,
    found: mpsc::Sender<Event>,
) {
    let listener_id = ListenerId::next();
    let mut announced = BTreeSet::new();
    to_announce.mark_changed();
    loop {
        tokio::select! {
            // New addresses go first, so that even the first response has them.
            biased;
            changed = to_announce.changed() => {
                let Ok(()) = changed else { return };
                let now = to_announce.borrow_and_update().clone();
                for behaviour in &mut behaviours {
                    for addr in announced.difference(&now) {
                        behaviour.on_swarm_event(FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }));
                    }
                    for addr in now.difference(&announced) {
                        behaviour.on_swarm_event(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
                    }
                }
                announced = now;
            }
            event = poll_fn(|context| poll_all(&mut behaviours, context)) => {
                let Ok(()) = found.send(event).await else { return };
            }
        }
    }
}

fn poll_all(behaviours: &mut [Behaviour], context: &mut Context<'_>) -> Poll<Event> {
    for behaviour in behaviours {
        while let Poll::Ready(request) = behaviour.poll(context) {
            if let ToSwarm::GenerateEvent(event) = request {
                return Poll::Ready(event);
            }
        }
    }
    Poll::Pending
}
