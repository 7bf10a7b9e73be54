//! A service registry in the middle of the storm: servers register keys and die, while mirrors follow them.
//!
//! **Properties.** A key stays for its lease. It is gone once its partition has served for that long and a failover more.
//! In the end, each mirror is current and equal to the swarm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::TryStreamExt as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::checks::invariants::Violation;
use crate::world::library::Seen;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::{Client, Error, Mirror};
use roundtable_core::id::Version;
use roundtable_net::future::{ALL_AT_ONCE, try_join_all};

const SERVERS: usize = 4;
const LEASE: Duration = Duration::from_secs(2);
/// What changes of leaders and slow clocks may add to a lease, beside the time without a leader.
const FAILOVER: Duration = Duration::from_secs(1);
/// Pause between two looks at the key of a dead server.
const LOOK: Duration = Duration::from_millis(100);

/// Returns how many leases it saw end.
pub(crate) async fn run(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let (client, _) = rpc.client(&mut rng);
    let mut mirrors = Vec::new();
    // For the second one, most faults are outages.
    for client in [client.clone(), client.with_deadline(Duration::from_secs(1))] {
        mirrors.push(loop {
            match client.mirror("web/").await {
                Ok(mirror) => break mirror,
                Err(_) => sleep(LOOK).await,
            }
        });
    }
    let servers = (0..SERVERS).map(|_| serve(&rpc, StdRng::from_rng(&mut rng), &closing));
    let lapsed = try_join_all(ALL_AT_ONCE, servers).await?.into_iter().sum();
    // Longer than any wait and any lease.
    sleep(Duration::from_secs(8)).await;
    for mirror in &mirrors {
        compare(&client, mirror).await?;
    }
    Ok(lapsed)
}

/// Starts one server after the other. Returns how many have died.
async fn serve(rpc: &SimulatedRpc, mut rng: StdRng, closing: &CancellationToken) -> Seen {
    let mut lapsed = 0;
    while !closing.is_cancelled() {
        let ((client, drops_renewals), key) = (rpc.client(&mut rng), format!("web/{}", rng.random::<u64>()));
        let registration = client.register(&key, "up").lease(LEASE).healing(false).await;
        sleep(Duration::from_millis(rng.random_range(100..3000))).await;
        let Ok(mut registration) = registration else { continue };
        match rng.random_range(0..4) {
            0 => drop(registration),
            1 => drop(client.put(key, "replaced").await),
            _ => {
                // The registration's last write begins a lease, and settles all renewals in flight.
                drops_renewals.store(true, Ordering::Relaxed);
                sleep(LEASE / 3).await;
                let sent = Instant::now();
                if registration.set("dying").await.is_ok() {
                    see_lapse(&client, &key, sent).await?;
                    lapsed += 1;
                }
            }
        }
    }
    Ok(lapsed)
}

/// Waits until a key is gone whose lease began after `sent`.
async fn see_lapse(client: &Client, key: &str, sent: Instant) -> Result<(), Violation> {
    let mut served = Duration::ZERO;
    while served <= LEASE + FAILOVER {
        let asked = Instant::now();
        sleep(LOOK).await;
        // A write that changes nothing: a partition with full disks answers reads, but can't remove a key.
        match client.compare_and_delete(key, Version(0)).await {
            Err(Error::Conflict { version: None }) if sent.elapsed() < LEASE * 9 / 10 => {
                let what = format!("{key} is gone after {:?}", sent.elapsed());
                return Err(Violation::new("a registered key stays for its lease", what));
            }
            Err(Error::Conflict { version: None }) => return Ok(()),
            Err(Error::Conflict { .. }) if asked.elapsed() < 2 * LOOK => served += asked.elapsed(),
            _ => {}
        }
    }
    Err(Violation::new("no key outlives its lease", format!("{key} was served for {served:?}")))
}

async fn compare(client: &Client, mirror: &Mirror) -> Result<(), Violation> {
    let keys = client.values().scan("web/").map_ok(|(key, value)| (key, Ok(Arc::new(value))));
    let (swarm, mirrored) = (keys.try_collect::<BTreeMap<_, _>>().await, mirror.entries());
    if !mirror.is_current() || swarm.as_ref() != Ok(&mirrored) {
        let what = format!("{mirror:?} has {mirrored:?}, and the swarm {swarm:?}");
        return Err(Violation::new("a mirror ends equal to the swarm", what));
    }
    if mirror.values().iter().any(|value| value.as_str() != Some("replaced")) {
        return Err(Violation::new("no key outlives its lease", format!("in the end: {mirrored:?}")));
    }
    Ok(())
}
