//! Applications start beside a single node, and stay quiet while the swarm grows. Then that node fails for good.
//!
//! **Properties.** A holder keeps its lock, and a client that has sent nothing finds the other members. Pops and requests
//! for a lock that are cancelled at random points lose no job, and keep no claim alive.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::library::Seen;
use crate::world::rpc::SimulatedRpc;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_state_machine::MAX_DEADLINE;
use roundtable_wire::{Request, Response, RpcError};

/// Longer than a failover and the clean-ups after it.
const SETTLED: Duration = Duration::from_secs(12);

impl Simulation {
    pub(crate) fn early_clients(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = 2;
        let first = self.world.start(true, false);
        self.settle(CONVERGED)?;
        self.start_application("early clients: locks kept", |rpc, rng, closing| {
            hold(first, rpc, rng, closing)
        });
        let (alone, quiet) = (self.world.ms(100, 10_000), self.world.ms(3_000, 30_000));
        self.run_for(alone)?;
        for _ in 0..2 {
            self.world.start(true, true);
        }
        self.settle(CONVERGED)?;
        self.run_for(quiet)?;
        self.start_application("early clients: calls cancelled", cancel);
        let busy = self.world.ms(500, 2_000);
        self.run_for(busy)?;
        self.world.crash(first, true);
        self.run_for(busy)?;
        self.end_applications()
    }
}

fn unserved(error: impl std::fmt::Display) -> Violation {
    Violation::new("a client keeps up with its swarm", error.to_string())
}

async fn hold(first: NodeId, rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let [holder, silent] = [(); 2].map(|()| {
        let links = DialledLinks { rpc: rpc.clone(), dialled: Arc::new(Mutex::new([first].into())) };
        let client =
            roundtable_client::internal::client_over(links, rpc.clock(0), StdRng::from_rng(&mut rng));
        client.internal().keep_view_current();
        client
    });
    let guard = holder.lock("leader").acquire().await.map_err(unserved)?;
    closing.cancelled().await;
    sleep(SETTLED).await;
    guard.release().await.map_err(unserved)?;
    silent.put("key", "value").await.map(|_| 1).map_err(unserved)
}

/// Returns how many calls it has cancelled.
async fn cancel(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let client = rpc.client(&mut rng).0.with_deadline(MAX_DEADLINE).with_quorum_wait(MAX_DEADLINE);
    let (jobs, mut pushed, mut found, mut cancelled) = (client.list("jobs"), Vec::new(), Vec::new(), 0);
    while !closing.is_cancelled() {
        let job = pushed.len().to_be_bytes().to_vec();
        jobs.push_back(&job).await.map_err(unserved)?;
        pushed.push(job);
        let pop = jobs.pop_front().wait(if rng.random() { Duration::MAX } else { Duration::ZERO });
        match cancel_after(rng.random_range(1..4), pop.into_future()).await {
            Some(job) => found.extend(job.map_err(unserved)?),
            None => cancelled += 1,
        }
        let door = client.lock("door").lease(SETTLED / 4);
        cancelled += u64::from(cancel_after(rng.random_range(1..3), door.acquire()).await.is_none());
        sleep(Duration::from_millis(rng.random_range(0..200))).await;
    }
    sleep(SETTLED).await;
    found.extend(jobs.range(..).await.map_err(unserved)?);
    found.sort();
    let door = client.lock_state("door").await.map_err(unserved)?;
    if found != pushed || door.is_some() {
        let what = format!("{} of {} jobs are found, and the lock is {door:?}", found.len(), pushed.len());
        return Err(Violation::new("cancelling loses nothing", what));
    }
    Ok(cancelled)
}

/// Polls a call so often, and drops it when it next wakes: its answer may have arrived by then.
async fn cancel_after<T>(polls: u32, call: impl Future<Output = T>) -> Option<T> {
    let (mut call, mut left) = (pin!(call), 0..polls);
    poll_fn(|context| left.next().map_or(Poll::Ready(None), |_| call.as_mut().poll(context).map(Some))).await
}

/// The links of a client that reaches only the nodes that it has dialled.
#[derive(Clone)]
struct DialledLinks {
    rpc: SimulatedRpc,
    dialled: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl Rpc for DialledLinks {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if self.is_linked(to) {
            self.rpc.call(to, request, limit).await
        } else {
            Err(RpcError::NotSent("no link"))
        }
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked().into_iter().filter(|node| lock(&self.dialled).contains(node)).collect()
    }

    fn request_link(&self, node: NodeId, _: &[String]) {
        lock(&self.dialled).insert(node);
    }
}
