//! The link of a cached reader, which is slow at the worst moments.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;

use crate::world::MAX_GAIN_PPM;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::Client;
use roundtable_core::access::Rights;
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_net::future::{boxed, finish_anyway};
use roundtable_state_machine::{MAX_DEADLINE, Operation, QueryResult};
use roundtable_wire::{Refusal, Request, Response, RpcError};

/// The chances that an answer takes longer than any lease.
#[derive(Clone, Copy, Default)]
pub(super) struct Delays {
    pub(super) grants: f64,
    pub(super) renewals: f64,
    pub(super) invalidations: f64,
    /// For the put of a cached key. Its request is as often late, and arrives even if its sender has given up.
    pub(super) puts: f64,
}

#[derive(Default)]
pub(super) struct LinkState {
    pub(super) delays: Delays,
    pub(super) is_revoked: bool,
    /// The number of requests so far.
    pub(super) sent: u64,
}

#[derive(Clone)]
pub(super) struct ReaderLink {
    rpc: SimulatedRpc,
    rng: Arc<Mutex<StdRng>>,
    pub(super) state: Arc<Mutex<LinkState>>,
}

impl ReaderLink {
    pub(super) fn new(rpc: &SimulatedRpc, rng: &mut StdRng, delays: Delays) -> Self {
        let state = Arc::new(Mutex::new(LinkState { delays, ..LinkState::default() }));
        Self { rpc: rpc.clone(), rng: Arc::new(Mutex::new(StdRng::from_rng(rng))), state }
    }

    /// A client with a cache, on a machine whose clock drifts.
    pub(super) fn client(&self, bytes: usize) -> Client {
        let mut rng = StdRng::from_rng(&mut *lock(&self.rng));
        let clock = self.rpc.clock(rng.random_range(-MAX_GAIN_PPM..=MAX_GAIN_PPM));
        roundtable_client::internal::client_over(self.clone(), clock, rng).cached(bytes)
    }

    async fn delay(&self, chance: f64) {
        if lock(&self.rng).random_bool(chance) {
            let ms = lock(&self.rng).random_range(150..400);
            sleep(Duration::from_millis(ms)).await;
        }
    }
}

impl Rpc for ReaderLink {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        lock(&self.state).sent += 1;
        if lock(&self.state).is_revoked {
            return Ok(Response::Refused(Refusal::Denied(Rights::Member)));
        }
        if matches!(request, Request::Write { operation: Operation::PutCached { .. }, .. }) {
            let (link, chance) = (self.clone(), lock(&self.state).delays.puts);
            let put = async move {
                let sent = link.rpc.now();
                link.delay(chance).await;
                // A rest of the clients stops this timer too. No real link outlives that, or delivers so late.
                if link.rpc.now().since(sent) > MAX_DEADLINE {
                    return Err(RpcError::Lost("the link has broken"));
                }
                let response = link.rpc.call(to, request, limit).await;
                link.delay(chance).await;
                response
            };
            return finish_anyway(boxed(put)).await;
        }
        let response = self.rpc.call(to, request, limit).await?;
        if let Response::Answer { answer, .. } = &response {
            let delays = lock(&self.state).delays;
            match answer {
                QueryResult::Granted(_) => self.delay(delays.grants).await,
                QueryResult::CacheRenewed(renewed) if renewed.recalls.is_empty() => {
                    self.delay(delays.renewals).await;
                }
                QueryResult::CacheRenewed(_) => self.delay(delays.invalidations).await,
                _ => {}
            }
        }
        Ok(response)
    }

    fn linked(&self) -> Vec<NodeId> {
        self.rpc.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}
