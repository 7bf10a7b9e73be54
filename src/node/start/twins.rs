//! Finds *twins*: other processes with this node's id, such as those of a machine's cloned image.
//! `protocol/same_name` has the other kinds of rivals.
//!
//! A third node refuses the second twin that connects. But the twins of a swarm of one have no third node, and libp2p
//! hides a node's own id from its discovery. So a node without links overhears multicast DNS for its id.
//!
//! Anyone can claim an id there, and an address may lead back to this process. So the node connects as a client: the
//! handshake proves the id, and the node sees whether that client arrives at itself. The twin that started first prevails,
//! unless it has given way before.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use tokio::time::{sleep, timeout};

use crate::runtime::inbox::Input;
use crate::runtime::rpc::NodeRpc;
use roundtable_client::Connection;
use roundtable_client::connection::new_client;
use roundtable_core::multiaddr::ip_in;
use roundtable_net::Rpc;
use roundtable_net::{Ticket, claims_of};
use roundtable_wire::{ConflictKind, Diagnose, SwarmConflict};

/// Pause between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The most addresses to check.
const MAX_SUSPECTS: usize = 8;
/// After so many checks, the node forgets the addresses without a twin, and listens anew.
const CHECKS_PER_ROUND: usize = 30;

/// Reports twins to `Protocol`, for as long as they run.
pub(crate) async fn watch(rpc: NodeRpc, swarm: String, has_mdns: bool) {
    let mut twins = BTreeSet::new();
    sleep(CHECK_INTERVAL).await;
    loop {
        let mut suspects = std::mem::take(&mut twins);
        let mut discovery = None;
        for _ in 0..CHECKS_PER_ROUND {
            let is_alone = has_mdns && rpc.net.linked().is_empty();
            discovery = if is_alone { discovery.or_else(|| claims_of(rpc.me).ok()) } else { None };
            let _ = timeout(CHECK_INTERVAL, listen(&rpc, discovery.as_mut(), &mut suspects)).await;
            if suspects.len() < MAX_SUSPECTS {
                suspects.extend(rpc.net.take_suspected_twin());
            }
            let checks: Vec<_> = suspects.iter().map(|address| twin_at(&rpc, &swarm, address)).collect();
            for (found, address) in join_all(checks).await.into_iter().zip(&suspects) {
                if let Some(twin) = found {
                    twins.insert(address.clone());
                    // If the queue is full, the next check reports the twin again.
                    drop(rpc.inputs.try_send(Input::Twin(twin)));
                }
            }
        }
    }
}

/// Collects the other addresses that claim this node's id. Doesn't end.
async fn listen(
    rpc: &NodeRpc,
    mut discovery: Option<&mut BoxStream<'static, String>>,
    suspects: &mut BTreeSet<String>,
) {
    while let Some(discovery) = &mut discovery
        && let Some(address) = discovery.next().await
    {
        if suspects.len() < MAX_SUSPECTS && !rpc.net.listens_at(&address) {
            suspects.insert(address);
        }
    }
    std::future::pending::<()>().await;
}

async fn twin_at(rpc: &NodeRpc, swarm: &str, address: &str) -> Option<SwarmConflict> {
    let ticket = Ticket::of_node(swarm, None, rpc.net.secret().as_ref(), &[address.to_owned()]);
    let visit = Connection::builder().join([ticket.to_string()]).connect().await.ok()?;
    // In this order, twins that started together both give way, and never neither.
    let ours = new_client(rpc.clone()).status(rpc.me).await.ok()?;
    let theirs = visit.client().status(visit.linked_node().filter(|node| *node == rpc.me)?).await.ok()?;
    let diagnosis = visit.client().internal().ask(rpc.me, Diagnose).await.ok()?;
    let has_given_way =
        diagnosis.rivals.iter().any(|it| it.kind == ConflictKind::Twin(rpc.me) && it.prevails);
    let is_other = !rpc.net.is_linked(visit.id());
    visit.close().await;
    let prevails = theirs.uptime_ms >= ours.uptime_ms && !has_given_way;
    is_other.then(|| SwarmConflict { kind: ConflictKind::Twin(rpc.me), host: ip_in(address), prevails })
}
