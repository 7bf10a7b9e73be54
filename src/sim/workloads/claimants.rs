//! Holders with named claims, as the ports' clients are. Each sends its request over a slow link, repeats it over another
//! one, and counts up a key under the lock when its section begins and ends. Some sleep beyond their lease in between.
//!
//! **Properties.** By that counter, no two sections overlap. A holder keeps its lock for its lease, whatever becomes of its
//! first request.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::checks::checker::locks::{LockRequest, Section, violations};
use crate::checks::invariants::Violation;
use crate::world::library::Seen;
use crate::world::rpc::SimulatedRpc;
use roundtable_client::internal::{ClaimTerms, claim_of};
use roundtable_client::{Client, Error};
use roundtable_core::id::{NodeId, Version};
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_state_machine::LockMode;
use roundtable_wire::{Request, Response, RpcError};

const CLAIMANTS: u32 = 2;
const LOCK: &[u8] = b"{claimed}";
const LEASE: Duration = Duration::from_millis(1500);
/// The part of a lease that a holder relies on: clocks run at different rates.
const TRUSTED: Duration = Duration::from_millis(1350);
/// How long the slow link holds each write back.
const LAG: Duration = Duration::from_millis(150);

/// Runs the claimants. Returns the number of their sections.
pub(crate) async fn run(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let counter = if rng.random() { "{claimed}/sections" } else { "claimed/sections" };
    let claimant = |process| {
        let slow = roundtable_client::internal::client_over(
            SlowLink(rpc.beside(None)),
            rpc.clock(0),
            StdRng::from_rng(&mut rng),
        );
        Claimant { slow, client: rpc.client(&mut rng).0, counter }.run(
            process,
            StdRng::from_rng(&mut rng),
            closing.clone(),
        )
    };
    let sections = join_all(ALL_AT_ONCE, (0..CLAIMANTS).map(claimant)).await.concat();
    match &violations(&sections)[..] {
        [] => Ok(sections.len() as u64),
        wrong => Err(Violation::new("named claims are exclusive", wrong.join("\n"))),
    }
}

struct Claimant {
    slow: Client,
    client: Client,
    counter: &'static str,
}

impl Claimant {
    async fn run(self, process: u32, mut rng: StdRng, closing: CancellationToken) -> Vec<Section> {
        let mut sections = Vec::new();
        for number in (0..).take_while(|_| !closing.is_cancelled()) {
            let request = LockRequest { process, lane: 0, number };
            let claim = claim_of(LOCK, &request.note());
            let (name, mode, note) = (LOCK.to_vec(), LockMode::Exclusive, Vec::new());
            let terms = ClaimTerms { name, claim, mode, lease: LEASE, wait: 2 * LEASE, note, is_own: false };
            let first = self.slow.internal().claim(ClaimTerms { wait: LAG / 3, ..terms.clone() });
            let stay =
                if rng.random_bool(0.15) { LEASE + 2 * LAG } else { rng.random_range(2 * LAG..4 * LAG) };
            sections.extend(tokio::join!(biased; first, self.section(request, terms, stay)).1);
            drop(self.client.internal().release_claim(LOCK.to_vec(), claim).await);
            sleep(rng.random_range(Duration::ZERO..LAG)).await;
        }
        sections
    }

    async fn section(&self, request: LockRequest, terms: ClaimTerms, stay: Duration) -> Option<Section> {
        let now = || self.client.internal().now().since(Timestamp::ZERO);
        let asked = now();
        let token = self.client.internal().claim(terms).await.ok()??;
        let (granted, held) = (now(), self.client.holding(LOCK, token));
        let entered = held.increment(self.counter, 1).await;
        sleep(stay).await;
        let left = held.increment(self.counter, 1).await;
        let position = |count: i64| Version(count.unsigned_abs());
        Some(Section {
            request,
            token,
            asked,
            granted,
            released: now(),
            fenced: [&entered, &left].contains(&&Err(Error::NotHeld)),
            lost: now() >= asked + TRUSTED,
            entered: entered.ok().map(position),
            left: left.ok().map(position),
            wrote_within: Duration::ZERO,
            queue: None,
        })
    }
}

#[derive(Clone)]
struct SlowLink(SimulatedRpc);

impl Rpc for SlowLink {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if matches!(request, Request::Write { .. }) {
            sleep(LAG).await;
        }
        self.0.call(to, request, limit).await
    }

    fn linked(&self) -> Vec<NodeId> {
        self.0.linked()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}
