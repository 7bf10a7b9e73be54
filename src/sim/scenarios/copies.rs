//! A restored copy runs beside its original, while the nodes of both crash, hang and are cut off.
//!
//! Each swarm has members with and without data. A real client runs within each member, and one more without a node.
//! The clients write, and contend for one lock.
//!
//! **Properties**, for each of the two swarms. Its members and its clients stay with it. Among its clients, the lock has
//! one holder. It has every write that was acknowledged to them.
//!
//! A client without a node knows an address of the other swarm, which answers faster than its own. Its links break again and
//! again. It may follow the copy once no member of the original answers: see `own_swarm.rs` of the client. So here it reaches
//! the other swarm only while it could also reach a member with data of its own, until the original is lost for good.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::generations::{back_up, restore};
use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::library::{Seen, TICK};
use crate::world::rpc::SimulatedRpc;
use roundtable_client::Client;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_protocol::HELLO_INTERVAL;
use roundtable_state_machine::MAX_DEADLINE;
use roundtable_wire::{Request, Response, RpcError};

const PARTITIONS: u32 = 2;
const DISTURBANCES: usize = 6;
/// Longer than a node needs to notice an outage, and to ask the other swarm several times whether it is a copy.
const LONGEST_OUTAGE_MS: u64 = 45_000;
/// Longer than all replicas need to store a write, and a new member to store its swarm.
const STORED: Duration = Duration::from_secs(2);
const LEASE: Duration = Duration::from_secs(3);
/// The longest backoff before a dial, as in the real network.
const LONGEST_DIAL_MS: u64 = 2_000;
/// A member that has been in reach for this long has answered a client that dials it all the time.
const IN_REACH: Duration = Duration::from_secs(3);
/// A client without a node loses all links this often, as after a pause.
const LINKS_LAST: Duration = Duration::from_secs(15);
/// One of the two swarms refuses writes until it hasn't heard from the other for three hellos.
const RIVAL_FORGOTTEN: Duration = HELLO_INTERVAL.saturating_mul(4);

const MEMBERS_STAY: &str = "members stay with their swarm";
const CLIENTS_STAY: &str = "clients stay with their swarm";
const ONE_HOLDER: &str = "a lock has one holder among the clients of a swarm";
const WRITES_STAY: &str = "a swarm has every write of its clients";

/// The original or the copy.
#[derive(Debug, Clone)]
struct Side {
    swarm: SwarmId,
    /// The last one has no data and no directory.
    members: Vec<NodeId>,
    /// How many of them, from the first on, have data.
    with_data: usize,
    results: Arc<Mutex<Results>>,
}

/// What the clients of one swarm saw.
#[derive(Debug, Default)]
struct Results {
    acknowledged: BTreeSet<Vec<u8>>,
    /// The client that last believed to hold the lock, and since when.
    holder: Option<(usize, Timestamp)>,
    /// The first violation of each property. The run goes on, so that it shows what else a fault breaks.
    violations: BTreeMap<&'static str, String>,
}

impl Side {
    fn violate(&self, property: &'static str, what: String) {
        lock(&self.results).violations.entry(property).or_insert(what);
    }

    /// A client that has got the lock at `granted` believes that it still holds it.
    fn note_holder(&self, client: usize, granted: Timestamp, now: Timestamp) {
        let before = lock(&self.results).holder.replace((client, granted));
        if let Some((other, since)) = before.filter(|(other, since)| *other != client && granted <= *since) {
            self.violate(
                ONE_HOLDER,
                format!("at {now:?}, client {client} holds it, and {other} since {since:?}"),
            );
        }
    }
}

/// The dials of a client without a node.
struct Dials {
    rng: StdRng,
    /// Since when each node has been in reach.
    in_reach: BTreeMap<NodeId, Timestamp>,
    /// When the link with each node is up, if the node stays in reach.
    up_at: BTreeMap<NodeId, Timestamp>,
    break_at: Timestamp,
}

impl Dials {
    fn request(&mut self, node: NodeId, now: Timestamp) {
        let backoff = Duration::from_millis(self.rng.random_range(100..LONGEST_DIAL_MS));
        self.up_at.entry(node).or_insert(now + backoff);
    }

    /// The links of a client of `side` that could reach these nodes now.
    fn linked(&mut self, side: &Side, reached: &[NodeId], now: Timestamp) -> Vec<NodeId> {
        self.in_reach.retain(|node, _| reached.contains(node));
        for node in reached {
            self.in_reach.entry(*node).or_insert(now);
        }
        if now >= self.break_at {
            self.up_at.clear();
            self.break_at = now + LINKS_LAST;
        }
        let has_answered = |node| self.in_reach.get(node).is_some_and(|since| now.since(*since) >= IN_REACH);
        let sees_other = side.members[..side.with_data].iter().any(has_answered);
        let is_visible =
            |node: &NodeId| reached.contains(node) && (sees_other || side.members.contains(node));
        self.up_at.retain(|node, at| *at > now || is_visible(node));
        if self.up_at.values().all(|at| *at > now) {
            // Its given addresses: one of the other swarm, which answers at once, and one of its own.
            let other = reached.iter().find(|node| !side.members.contains(node) && is_visible(node));
            self.up_at.extend(other.map(|node| (*node, now)));
            self.request(side.members[0], now);
        }
        self.up_at.iter().filter(|(_, at)| **at <= now).map(|(node, _)| *node).collect()
    }
}

/// The links of a client. They note a write that goes to another swarm than the client's own.
#[derive(Clone)]
struct SideLinks {
    rpc: SimulatedRpc,
    side: Side,
    /// The member within which the client runs.
    home: Option<NodeId>,
    /// Only a client without a `home` dials.
    dials: Arc<Mutex<Dials>>,
}

impl Rpc for SideLinks {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if !self.is_linked(to) {
            return Err(RpcError::NotSent("no link"));
        }
        if let Request::Write { swarm, .. } = &request
            && *swarm != self.side.swarm
        {
            self.side.violate(CLIENTS_STAY, format!("the client within {:?} writes to {swarm}", self.home));
        }
        self.rpc.call(to, request, limit).await
    }

    fn linked(&self) -> Vec<NodeId> {
        let reached = self.rpc.linked();
        match self.home {
            Some(home) if reached.contains(&home) => reached,
            Some(_) => Vec::new(),
            None => lock(&self.dials).linked(&self.side, &reached, self.rpc.now()),
        }
    }

    fn home(&self) -> Option<NodeId> {
        self.home
    }

    fn request_link(&self, node: NodeId, _: &[String]) {
        lock(&self.dials).request(node, self.rpc.now());
    }
}

/// Takes the lock, writes a new key and holds on for a while, again and again. Returns how often it held the lock.
async fn contend(
    client: Client,
    number: usize,
    side: Side,
    mut rng: StdRng,
    closing: CancellationToken,
) -> Seen {
    let mut sections = 0;
    let rounds = async {
        for round in 0..u64::MAX {
            let key = format!("written/{number}/{round}").into_bytes();
            if client.put(key.clone(), "value").await.is_ok() {
                lock(&side.results).acknowledged.insert(key);
            }
            if let Ok(guard) = client.lock("invoices").lease(LEASE).try_acquire().await {
                let granted = client.internal().now();
                let until = granted + LEASE.mul_f64(2.0 * rng.random::<f64>());
                while guard.is_held() && client.internal().now() < until {
                    side.note_holder(number, granted, client.internal().now());
                    sleep(5 * TICK).await;
                }
                // If the release fails, the lease ends.
                drop(guard.release().await);
                sections += 1;
            }
            sleep(Duration::from_millis(rng.random_range(100..3_000))).await;
        }
    };
    closing.run_until_cancelled(rounds).await;
    Ok(sections)
}

fn failed(error: impl std::fmt::Debug) -> Violation {
    Violation::new("a swarm serves beside its copy", format!("{error:?}"))
}

impl Simulation {
    pub(crate) fn copies(&mut self) -> Result<(), Failure> {
        let violations = self.run_beside_copy()?;
        violations.into_iter().next().map_or(Ok(()), |violation| Err(violation.into()))
    }

    /// Returns one violation for each property that a swarm has broken.
    fn run_beside_copy(&mut self) -> Result<Vec<Violation>, Failure> {
        self.world.setting.partitions = PARTITIONS;
        let original = self.found_apart(3, &[])?;
        self.start_clients(&original)?;
        let backup = self.with_client(back_up)?;
        // The copy may be a drill, or the answer to an outage.
        self.disturb(&[&original])?;
        let size = self.world.rng.random_range(1..=4);
        let copy = self.found_apart(size, &original.members)?;
        let restoring = self.client_of(&copy, Some(copy.members[0]));
        self.run_task(boxed(restore(restoring, backup)))?;
        self.world.originals.insert(copy.swarm, original.swarm);
        self.start_clients(&copy)?;
        self.world.heal();
        for _ in 0..DISTURBANCES {
            self.disturb(&[&original, &copy])?;
        }

        self.world.heal();
        for node in original.members.iter().chain(&copy.members) {
            self.world.wake_now(*node);
            self.world.restart_in(*node, Duration::ZERO);
        }
        self.run_beside(&[&original, &copy], 4 * LEASE)?;
        self.end_applications()?;
        let mut violations = Vec::new();
        for side in [&original, &copy] {
            self.check_writes(side)?;
            let found = std::mem::take(&mut lock(&side.results).violations);
            violations.extend(found.into_iter().map(|(property, what)| Violation::new(property, what)));
        }
        if violations.is_empty() {
            self.lose_original(&original, &copy)?;
        }
        Ok(violations)
    }

    /// Founds a swarm that doesn't reach `others`: so many durable members with data, and two without data.
    fn found_apart(&mut self, size: usize, others: &[NodeId]) -> Result<Side, Failure> {
        let mut members = Vec::new();
        for number in 0..size + 2 {
            let (node, mut machine) = self.world.new_machine(None, number <= size);
            machine.size.weight = u32::from(number < size);
            members.push(self.world.add(node, machine, number > 0));
        }
        self.cut(&members, others);
        let until = self.world.now + CONVERGED;
        while members
            .iter()
            .any(|node| self.world.protocol(*node).is_none_or(|protocol| protocol.swarm_id().is_none()))
        {
            if self.world.now >= until {
                return Err(failed("a new node has found no swarm").into());
            }
            self.run_for(STORED)?;
        }
        self.run_for(STORED)?;
        // A member without data that has stored no other member starts as a new node.
        for node in &members {
            self.world.sync_members(*node);
        }
        Ok(Side { swarm: self.world.swarm_of(members[0]), members, with_data: size, results: Arc::default() })
    }

    fn client_of(&mut self, side: &Side, home: Option<NodeId>) -> Client {
        let rpc = self.library.rpc();
        let now = self.world.now;
        let dials = Dials {
            rng: StdRng::from_rng(&mut self.world.rng),
            in_reach: BTreeMap::new(),
            // Its first link is with its own swarm.
            up_at: BTreeMap::from([(side.members[0], now)]),
            break_at: now + LINKS_LAST,
        };
        let links = SideLinks {
            rpc: rpc.beside(home.or(side.members.last().copied())),
            side: side.clone(),
            home,
            dials: Arc::new(Mutex::new(dials)),
        };
        roundtable_client::internal::client_over(links, rpc.clock(0), StdRng::from_rng(&mut self.world.rng))
    }

    /// Starts a client within each member and one without a node, and lets them get to know their swarm.
    fn start_clients(&mut self, side: &Side) -> Result<(), Failure> {
        for (number, home) in side.members.iter().copied().map(Some).chain([None]).enumerate() {
            let (client, side) = (self.client_of(side, home), side.clone());
            self.start_application("copies: sections under the lock", |_, rng, closing| {
                contend(client, number, side, rng, closing)
            });
        }
        self.run_for(STORED)
    }

    /// Crashes, pauses, restarts or cuts off any of these members, or heals the network. Then lets time pass.
    fn disturb(&mut self, sides: &[&Side]) -> Result<(), Failure> {
        let members = sides.iter().flat_map(|side| side.members.iter().copied());
        let (chosen, others): (Vec<NodeId>, Vec<NodeId>) = members.partition(|_| self.world.rng.random());
        let lasts = self.world.ms(100, LONGEST_OUTAGE_MS);
        match self.world.rng.random_range(0..6) {
            0 | 1 => {
                for node in chosen {
                    // A member without a directory would return as a new node, which may join either swarm.
                    if self.world.machines[&node].is_durable() {
                        let is_power_cut = self.world.rng.random();
                        self.world.crash(node, is_power_cut);
                    }
                }
            }
            2 => chosen.iter().for_each(|node| self.world.pause(*node, lasts)),
            3 => chosen.iter().for_each(|node| self.world.restart_in(*node, Duration::ZERO)),
            4 => self.cut(&chosen, &others),
            _ => self.world.heal(),
        }
        self.run_beside(sides, lasts)
    }

    fn cut(&mut self, left: &[NodeId], right: &[NodeId]) {
        for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (*a, *b))) {
            self.world.block(a, b);
            self.world.block(b, a);
        }
    }

    /// Lets time pass, and checks that each member is still in its swarm.
    fn run_beside(&mut self, sides: &[&Side], lasts: Duration) -> Result<(), Failure> {
        self.run_for(lasts)?;
        for side in sides {
            for node in &side.members {
                if self.world.protocol(*node).is_some_and(|protocol| protocol.swarm_id() != Some(side.swarm))
                {
                    side.violate(MEMBERS_STAY, format!("{node} is in {}", self.world.swarm_of(*node)));
                }
            }
        }
        Ok(())
    }

    fn check_writes(&mut self, side: &Side) -> Result<(), Failure> {
        let client = patient(&self.client_of(side, Some(side.members[0])));
        let acknowledged = std::mem::take(&mut lock(&side.results).acknowledged);
        *self.world.counts.entry("copies: writes checked").or_default() += acknowledged.len() as u64;
        let side = side.clone();
        self.run_task(boxed(async move {
            for key in acknowledged {
                if client.get(key.clone()).await.map_err(failed)?.is_none() {
                    side.violate(WRITES_STAY, format!("{} is missing", key.escape_ascii()));
                }
            }
            Ok(())
        }))
    }

    /// Destroys the original. A client of it that now reaches only the copy must go on there.
    fn lose_original(&mut self, original: &Side, copy: &Side) -> Result<(), Failure> {
        let (rpc, at) = (self.library.rpc(), original.members[0]);
        self.cut(&original.members, &copy.members);
        self.run_for(RIVAL_FORGOTTEN)?;
        let client = patient(&rpc.beside(Some(at)).client(&mut self.world.rng).0);
        let put = |client: Client| boxed(async move { client.put("last", "value").await.map_err(failed) });
        self.run_task(put(client.clone()))?;
        original.members.iter().for_each(|node| self.world.crash(*node, true));
        self.world.heal();
        self.run_for(RIVAL_FORGOTTEN)?;
        self.run_task(put(client)).map(drop)
    }
}

/// A clone that waits through an election.
fn patient(client: &Client) -> Client {
    client.with_deadline(MAX_DEADLINE).with_quorum_wait(CONVERGED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Scenario};
    use roundtable_core::mutation::{Mutation, search};
    use roundtable_core::seeds::seeds;

    fn simulation(seed: u64) -> Simulation {
        Simulation::new(Scenario::of(seed), &Options::default())
    }

    #[test]
    #[ignore = "slow"]
    fn members_and_clients_stay_with_their_swarm_beside_its_copy() {
        let mut counts = BTreeMap::<_, u64>::new();
        for seed in seeds(4) {
            let mut run = simulation(seed);
            assert_eq!(run.copies(), Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
            run.world.counts.into_iter().for_each(|(what, count)| *counts.entry(what).or_default() += count);
        }
        assert!(counts["copies: sections under the lock"] > 0 && counts["copies: writes checked"] > 0);
    }

    #[test]
    #[ignore = "slow"]
    fn a_member_that_moves_to_the_copy_breaks_every_property() {
        let all = BTreeSet::from([MEMBERS_STAY, CLIENTS_STAY, ONE_HOLDER, WRITES_STAY]);
        let broken = |seed| -> BTreeSet<_> {
            simulation(seed).run_beside_copy().unwrap().into_iter().map(|it| it.property).collect()
        };
        let finder = search(Mutation::MemberMovesToCopy, 0..20, |seed| broken(seed) == all);
        assert_eq!(broken(finder), BTreeSet::new(), "nothing but the fault may have broken them");
    }

    #[test]
    #[ignore = "slow"]
    fn a_client_that_follows_the_first_answer_leaves_a_swarm_that_serves() {
        let leaves =
            |seed| simulation(seed).run_beside_copy().unwrap().iter().any(|it| it.property == CLIENTS_STAY);
        let finder = search(Mutation::ClientFollowsCopyAtOnce, 0..20, leaves);
        assert!(!leaves(finder), "nothing but the fault may have moved it");
    }
}
