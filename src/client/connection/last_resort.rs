//! Sends the releases of dropped guards while their runtime ends.
//!
//! The links end with that runtime. So a thread with a runtime of its own makes a new connection, and the end waits for it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use super::{ClientInbound, new_client};
use crate::client::Client;
use crate::net::{Identity, Net, NetConfig, Role};
use roundtable_core::future::{ALL_AT_ONCE, boxed, join_all};
use roundtable_core::state_machine::Operation;
use roundtable_core::time::Clock;
use roundtable_core::wire::{MemberView, Rpc, SwarmView};

/// The longest that all releases of one client delay the end of its runtime.
const LIMIT: Duration = Duration::from_secs(1);
/// The most members to dial.
const MAX_DIALLED: usize = 5;

impl<R: Rpc> Client<R> {
    /// Lets the client's releases outlive the runtime of its `net`. It also dials the addresses of its present links, which
    /// may be a tunnel.
    #[doc(hidden)]
    pub fn release_at_exit(&self, net: Net) {
        let dialled = net.links().into_iter().filter(|link| !link.inbound);
        let (addresses, until): (Vec<_>, _) = (dialled.map(|link| link.address).collect(), OnceLock::new());
        let last_resort = move |view: &SwarmView, releases| {
            let left = until.get_or_init(|| Clock.now() + LIMIT).since(Clock.now());
            let members: Vec<_> =
                view.holders().filter(|it| it.node != net.node_id()).take(MAX_DIALLED).collect();
            if !left.is_zero() && !members.is_empty() {
                let config = NetConfig::new(Identity::generate(), &view.name);
                let config = NetConfig { role: Role::Client, secret: net.secret(), ..config };
                block_on(left, boxed(send(config, &members, &addresses, releases)));
            }
        };
        self.shared.ending.last_resort.get_or_init(|| Box::new(last_resort));
    }
}

/// Runs work on a new thread, since the caller's may be within a runtime. If that fails, the leases end by themselves.
fn block_on(limit: Duration, work: impl Future<Output = ()> + Send) {
    let run = || {
        if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
            runtime.block_on(async { timeout(limit, work).await.unwrap_or_default() });
        }
    };
    std::thread::scope(|scope| drop(std::thread::Builder::new().spawn_scoped(scope, run)));
}

async fn send(config: NetConfig, members: &[&MemberView], addresses: &[String], releases: Vec<Operation>) {
    let linked = Arc::new(Notify::new());
    let inbound = Arc::new(ClientInbound { linked: Arc::clone(&linked) });
    let Ok((net, _events)) = Net::start(config, inbound).await else { return };
    for address in addresses {
        // A link has had this address, so it is valid.
        drop(net.dial(address));
    }
    for member in members {
        net.request_link(member.node, member.addresses.clone());
    }
    linked.notified().await;
    let client = new_client(net).erased();
    join_all(ALL_AT_ONCE, releases.into_iter().map(|release| client.write(release))).await;
}
