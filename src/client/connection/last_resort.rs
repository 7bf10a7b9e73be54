//! Sends the releases of dropped guards while their runtime ends.
//!
//! The links end with that runtime. So a thread with a runtime of its own makes a new connection, and the end waits for it.
//! A runtime drops its tasks one by one, so the connection stays for further releases.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

use super::{ClientInbound, new_client};
use crate::handle::InternalClient;
use roundtable_net::future::{ALL_AT_ONCE, boxed, join_all};
use roundtable_net::{Identity, Net, NetConfig, Role};
use roundtable_state_machine::Operation;
use roundtable_wire::{MemberView, SwarmView};

/// The longest that all releases of one client delay the end of its runtime.
const LIMIT: Duration = Duration::from_secs(1);
/// The most members to dial.
const MAX_DIALLED: usize = 5;
/// The most threads that wait for their releases at once.
const MAX_WAITING: usize = 1024;

/// Releases that a thread waits for, until this is dropped.
struct Batch {
    releases: Vec<Operation>,
    _waiter: SyncSender<()>,
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Ends the client with the runtime of its `net`, and lets its releases outlive that. It also dials the addresses of
    /// its present links, which may be a tunnel.
    pub fn release_at_exit(self, net: Net) {
        let dialled = net.links().into_iter().filter(|link| !link.inbound);
        let addresses: Vec<_> = dialled.map(|link| link.address).collect();
        let queue = OnceLock::new();
        let last_resort = move |view: &SwarmView, releases| {
            let (waiter, done) = sync_channel(0);
            let queue = queue.get_or_init(|| start(&net, view, addresses.clone()));
            if queue.try_send(Batch { releases, _waiter: waiter }).is_ok() {
                let _ = done.recv_timeout(LIMIT);
            }
        };
        self.client.shared.ending.last_resort.get_or_init(|| Box::new(last_resort));
        self.client.end_with_runtime();
    }
}

/// Starts the thread. If that fails, the queue is closed, and the leases end by themselves.
fn start(net: &Net, view: &SwarmView, addresses: Vec<String>) -> mpsc::Sender<Batch> {
    let (queue, batches) = mpsc::channel(MAX_WAITING);
    let members: Vec<_> =
        view.holders().filter(|it| it.node != net.node_id()).take(MAX_DIALLED).cloned().collect();
    if members.is_empty() {
        return queue;
    }
    let config = NetConfig::new(Identity::generate(), &view.name);
    let config = NetConfig { role: Role::Client, secret: net.secret(), ..config };
    drop(std::thread::Builder::new().spawn(move || {
        if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
            let work = boxed(send(config, &members, &addresses, batches));
            runtime.block_on(async { timeout(LIMIT, work).await.unwrap_or_default() });
        }
    }));
    queue
}

async fn send(
    config: NetConfig,
    members: &[MemberView],
    addresses: &[String],
    mut batches: mpsc::Receiver<Batch>,
) {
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
    let client = new_client(net);
    while let Some(batch) = batches.recv().await {
        join_all(ALL_AT_ONCE, batch.releases.into_iter().map(|release| client.internal().write(release)))
            .await;
    }
}
