//! Keeps every block on the nodes where the ring places it, and nowhere else.
//!
//! **Guarantee.** No node drops the last intact copy of a block of a sealed dataset. Before a node drops a copy, it marks
//! it as *departing*, and then has other members read and verify theirs. A member doesn't vouch for a departing copy. So
//! each copy that is dropped rests on one that was marked later or never, even if the nodes disagree about the ring.
//!
//! **Method.** Each node looks after the blocks that it stores itself, so no node keeps a list of all copies. All
//! decisions are pure: `decide` has the rules for a block, `liveness` those for a dataset, and `peers` those for the
//! members. `state` combines them into tasks, which the `worker` carries out. This file feeds that `RepairState`, and
//! `model` tests it with seeded faults.

mod decide;
mod liveness;
#[cfg(test)]
mod model;
mod peers;
mod plan;
mod state;
mod task;
mod worker;

use std::sync::Arc;
use std::time::Duration;

use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::Blocks;
use super::service::CountRequest;
use peers::RepairContext;
use roundtable_client::Client;
use roundtable_client::datasets::Placement;
use roundtable_client::health::may_stop::blocks_text;
use roundtable_client::health::problems::refusal_text;
use roundtable_client::layout::Layout;
use roundtable_client::report::view::name;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_net::Rpc;
use roundtable_net::future::{boxed, spawn_blocking};
use roundtable_storage::BlockAccess;
use roundtable_wire::{Describe, GetPolicy, Listed, View};
use state::RepairState;
use task::Outcome;
use tracing::warn;
use worker::Worker;

/// Time between two looks at the ring and the store.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest that a request for the count waits for lookups and for other members.
const COUNT_LIMIT: Duration = Duration::from_secs(1);
/// Timeout of a request to the own node.
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
/// Decisions about more blocks than this are made on a blocking thread.
const MAX_INLINE_BLOCKS: usize = 256;
/// How long a handover takes before the log says what it waits for, and the time until the log says so again.
const FIRST_WAIT_NOTE: Duration = Duration::from_secs(5);
const WAIT_NOTE_INTERVAL: Duration = Duration::from_secs(60);

/// The task that repairs a node's blocks.
#[derive(Debug)]
pub(super) struct Repair {
    me: NodeId,
    client: Client,
    blocks: Arc<Blocks>,
    /// `None`: the node has had no blocks in its swarm.
    ledger: Option<RepairState>,
    in_flight: JoinSet<Outcome>,
    /// The requests that wait for the count, and until when.
    counting: Option<(Instant, Vec<CountRequest>)>,
    /// How far the repair state knows the datasets that this node was told to give up.
    cursor: Option<u64>,
    /// While the node is leaving: when the log next says what it waits for.
    wait_note_at: Option<Instant>,
}

impl Repair {
    pub(super) fn new(me: NodeId, client: Client, blocks: Arc<Blocks>) -> Self {
        let in_flight = JoinSet::new();
        Self { me, client, blocks, ledger: None, in_flight, counting: None, cursor: None, wait_note_at: None }
    }

    pub(super) async fn run(mut self) {
        let mut look_at = Instant::now();
        loop {
            let wake_at = self.counting.as_ref().map_or(look_at, |(until, _)| look_at.min(*until));
            tokio::select! {
                biased;
                () = self.blocks.changed() => look_at = Instant::now(),
                () = sleep_until(wake_at) => {}
                Some(joined) = self.in_flight.join_next() => {
                    if !self.join(joined) {
                        return;
                    }
                }
            }
            while let Some(joined) = self.in_flight.try_join_next() {
                if !self.join(joined) {
                    return;
                }
            }
            if look_at <= Instant::now() {
                look_at = Instant::now() + LOOK_INTERVAL;
                self.look().await;
            }
            self.begin_tasks().await;
            if self.end_count() {
                // Further requests may have come meanwhile.
                look_at = Instant::now();
            }
            if let Some(rest) = self.ledger.as_ref().and_then(RepairState::rest_after_pass)
                && self.counting.is_none()
            {
                tokio::time::sleep(rest).await;
            }
        }
    }

    /// Takes the outcome of a task. `false`: the runtime shuts down.
    fn join(&mut self, joined: Result<Outcome, JoinError>) -> bool {
        match joined {
            Ok(outcome) => self.handle(outcome),
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => return false,
        }
        true
    }

    /// Tells the repair state what has changed, and begins a count if one is requested.
    async fn look(&mut self) {
        let requests = if self.counting.is_none() { self.blocks.take_count_requests() } else { Vec::new() };
        let store = Arc::clone(self.blocks.store());
        let swarm = store.swarm().filter(|_| store.status().0 != BlockAccess::Unread);
        if self.ledger.take_if(|ledger| Some(ledger.situation().placement.swarm()) != swarm).is_some() {
            self.in_flight = JoinSet::new();
            self.cursor = None;
        }
        let is_empty = store.with_index(|index| index.datasets().is_empty());
        // Without blocks, don't build a ring.
        if let Some(swarm) = swarm.filter(|_| !is_empty) {
            let Some(situation) = self.situation(swarm).await else { return };
            match &mut self.ledger {
                Some(ledger) => ledger.note_situation(situation),
                none => *none = Some(RepairState::new(situation, self.client.internal().now())),
            }
        }
        let now = self.client.internal().now();
        if let Some(ledger) = &mut self.ledger {
            store.with_index(|index| ledger.note_index(index, now));
            for (id, age) in self.blocks.given_up_since(&mut self.cursor) {
                ledger.note_given_up(id, age, now);
            }
            for id in self.blocks.take_retired() {
                ledger.note_retired(id, now);
            }
        }
        if !requests.is_empty() && swarm.is_some() {
            self.plan().await;
            if let Some(ledger) = &mut self.ledger {
                ledger.begin_count(requests.iter().any(|request| request.afresh), now);
            }
            self.counting = Some((Instant::now() + COUNT_LIMIT, requests));
        }
        self.note_wait();
    }

    /// `None` if the node doesn't tell where the members run: a guess would move blocks back and forth.
    async fn situation(&self, swarm: SwarmId) -> Option<RepairContext> {
        let view = self.ask_own_node(View).await.filter(|view| view.swarm == swarm)?;
        let layout =
            Layout::of(self.ask_own_node(Describe).await?, self.ask_own_node(GetPolicy).await?.replicas());
        let (handover, braked) = self.blocks.duties();
        Some(RepairContext {
            me: self.me,
            placement: Placement::on(&view, &layout)?,
            partitions: view.partitions as usize,
            present: view.holders().map(|member| member.node).filter(|node| *node != self.me).collect(),
            braked,
            handover,
        })
    }

    async fn ask_own_node<A: Listed>(&self, request: A) -> Option<A::Output> {
        A::answer_in(self.client.internal().rpc().call(self.me, request.into(), RESPONSE_LIMIT).await.ok()?)
    }

    fn handle(&mut self, outcome: Outcome) {
        let Some(ledger) = &mut self.ledger else { return };
        let now = self.client.internal().now();
        if outcome.changes_store() {
            self.blocks.store().with_index(|index| ledger.note_index(index, now));
        }
        ledger.handle(outcome, now);
    }

    /// Lets the repair state make its decisions, without holding up the runtime.
    async fn plan(&mut self) {
        let now = self.client.internal().now();
        if let Some(mut ledger) = self.ledger.take_if(|ledger| ledger.unplanned() > MAX_INLINE_BLOCKS) {
            let planned = spawn_blocking(move || {
                ledger.plan(now);
                ledger
            });
            self.ledger = planned.await.ok();
        }
    }

    async fn begin_tasks(&mut self) {
        self.plan().await;
        let Some(ledger) = &mut self.ledger else { return };
        for task in ledger.tasks(self.client.internal().now()) {
            let placement = ledger.situation().placement.clone();
            let worker = Worker { client: self.client.clone(), blocks: Arc::clone(&self.blocks), placement };
            self.in_flight.spawn(boxed(worker.run(task)));
        }
        self.blocks.store().set_spare(&ledger.replaced());
        self.blocks.set_stranded(ledger.situation().placement.swarm(), ledger.stranded());
    }

    /// Responds to the requests for the count if it is up to date, or their time is over. Returns whether it has.
    fn end_count(&mut self) -> bool {
        let now = self.client.internal().now();
        let is_counted =
            self.counting.is_some() && self.ledger.as_ref().is_none_or(|ledger| ledger.is_counted(now));
        let Some((_, requests)) = self.counting.take_if(|(until, _)| is_counted || *until <= Instant::now())
        else {
            return false;
        };
        let mut count = self.blocks.own_count();
        if let Some((count, ledger)) = count.as_mut().zip(self.ledger.as_mut()) {
            ledger.end_count(now);
            (count.peers, count.groups) = ledger.count();
        }
        for request in requests {
            // The caller may have given up.
            let _ = request.respond.send(count.clone());
        }
        true
    }

    /// Logs what a handover that takes long waits for.
    fn note_wait(&mut self) {
        let count = self.blocks.store().status().1;
        let Some(ledger) = self.ledger.as_ref().filter(|it| it.situation().handover.is_some() && count > 0)
        else {
            self.wait_note_at = None;
            return;
        };
        if Instant::now() < *self.wait_note_at.get_or_insert(Instant::now() + FIRST_WAIT_NOTE) {
            return;
        }
        self.wait_note_at = Some(Instant::now() + WAIT_NOTE_INTERVAL);
        let mut waits = format!("this node still has {} to hand over", blocks_text(count as u64));
        let RepairContext { placement, present, .. } = ledger.situation();
        for (node, refusal) in ledger.lacking() {
            let why = refusal
                .map_or_else(|| format!("{} lacks some of them", name(node)), |why| refusal_text(node, why));
            waits = format!("{waits}; {why}");
        }
        for node in placement.members().iter().filter(|node| **node != self.me && !present.contains(node)) {
            waits = format!("{waits}; {} is missing", name(*node));
        }
        warn!("{waits}");
    }
}
