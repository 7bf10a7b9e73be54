//! The state of a node's repair, without I/O: it takes the store's index, the swarm's situation and the outcomes of
//! tasks, and gives the next tasks (`schedule`) and the node's count (`count`).

mod count;
mod replaced;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::decide::Step;
use super::liveness::LATE_BLOCKS;
use super::peers::{Outdated, Peer, Peers, Polled, RepairContext};
use super::plan::{Followed, Plan};
use super::task::{CopyFailure, Lane, Outcome, Task};
use roundtable_core::backoff::Backoff;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_storage::BlockIndex;
use roundtable_wire::BlockRefusal;

/// The pause of a kind of work after it has failed.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(16));

/// What a node knows about its blocks in one swarm.
#[derive(Debug)]
pub(super) struct RepairState {
    situation: RepairContext,
    peers: Peers,
    datasets: BTreeMap<DatasetId, Followed>,
    /// The version of the index that `datasets` shows.
    version: Option<u64>,
    /// The datasets that were given up so recently that blocks may still arrive.
    given_up: BTreeMap<DatasetId, Timestamp>,
    checked_at: Timestamp,
    in_flight: BTreeSet<Lane>,
    /// The kinds of work that have failed: until when they rest.
    resting: BTreeMap<Lane, (Timestamp, Backoff)>,
    /// The task that ends a verification.
    pending_drop: Option<Task>,
    /// The members whose polls in flight a count waits for.
    awaited_polls: BTreeSet<NodeId>,
}

impl RepairState {
    pub(super) fn new(situation: RepairContext, now: Timestamp) -> Self {
        Self {
            peers: situation.present.iter().map(|node| (*node, Peer::new())).collect(),
            situation,
            datasets: BTreeMap::new(),
            version: None,
            given_up: BTreeMap::new(),
            checked_at: now,
            in_flight: BTreeSet::new(),
            resting: BTreeMap::new(),
            pending_drop: None,
            awaited_polls: BTreeSet::new(),
        }
    }

    pub(super) fn situation(&self) -> &RepairContext {
        &self.situation
    }

    pub(super) fn note_situation(&mut self, situation: RepairContext) {
        if !situation.is_like(&self.situation) {
            let absent = self.peers.extract_if(.., |node, _| !situation.present.contains(node));
            for node in absent.map(|(node, _)| node).collect::<Vec<_>>() {
                self.forget(node, Outdated::Everything);
            }
            for node in &situation.present {
                self.peers.entry(*node).or_insert_with(Peer::new);
            }
            self.resting.clear();
            self.outdate_plans();
        }
        self.situation = situation;
    }

    /// Notes what the store holds.
    pub(super) fn note_index(&mut self, index: &BlockIndex, now: Timestamp) {
        self.given_up.retain(|_, at| now.since(*at) <= LATE_BLOCKS);
        if self.version.replace(index.version()) == Some(index.version()) {
            return;
        }
        self.datasets.retain(|id, _| index.datasets().contains_key(id));
        for (id, stored) in index.datasets() {
            let dataset = self.datasets.entry(*id).or_insert_with(|| Followed::new(stored, now));
            if dataset.stored.version != stored.version {
                dataset.note_stored(stored, now);
                if let Some(at) = self.given_up.get(id).filter(|_| !dataset.existence.is_sealed()) {
                    dataset.existence.note_given_up(now.since(*at), now);
                }
            }
        }
    }

    /// Notes that a client gave a dataset up so long ago.
    pub(super) fn note_given_up(&mut self, id: DatasetId, age: Duration, now: Timestamp) {
        if age <= LATE_BLOCKS {
            self.given_up.insert(id, now - age);
        }
        if let Some(dataset) = self.datasets.get_mut(&id) {
            dataset.existence.note_given_up(age, now);
        }
    }

    /// Notes the outcome of a task. If that [changes the store](Outcome::changes_store), note the index first.
    pub(super) fn handle(&mut self, outcome: Outcome, now: Timestamp) {
        let lane = outcome.lane();
        self.in_flight.remove(&lane);
        match outcome {
            Outcome::LookedUp(results) => {
                for (id, found) in results {
                    let Some(dataset) = self.datasets.get_mut(&id) else { continue };
                    let before = std::mem::discriminant(&dataset.existence.fate);
                    dataset.existence.end(found, now);
                    dataset.plan.take_if(|_| std::mem::discriminant(&dataset.existence.fate) != before);
                }
            }
            Outcome::Polled { peer, polled } => self.note_poll(peer, &polled, now),
            Outcome::Asked { peer, held: None } => self.change_peer(peer, |peer| peer.note_silence(now)),
            // It has been absent meanwhile, so its stamp is gone.
            Outcome::Asked { peer, .. } if !self.peers.get(&peer).is_some_and(Peer::responds) => {}
            Outcome::Asked { peer, held: Some(held) } => {
                for (block, holds) in held {
                    self.note_response(block, peer, Some(holds));
                }
            }
            Outcome::Copied { peer, blocks, stop } => {
                self.rest(lane, stop.is_some() || blocks.is_empty(), now);
                // A poll may have overlapped with the copy, so only a new question tells what its stamp covers.
                for block in blocks {
                    self.note_response(block, peer, None);
                }
                let Some((block, failure)) = stop else { return };
                self.change_peer(peer, |peer| {
                    peer.stopped_at = Some(block.dataset);
                    if let CopyFailure::Refused(why @ (BlockRefusal::Full { .. } | BlockRefusal::Disk(_))) =
                        failure
                    {
                        peer.refusal = Some(why);
                    }
                });
            }
            Outcome::Repaired { is_complete } => {
                self.rest(lane, !is_complete, now);
                for dataset in self.datasets.values_mut().filter(|dataset| dataset.flawed_since.is_some()) {
                    dataset.plan = None;
                }
            }
            Outcome::Verified(checksums) => self.note_verified(&checksums, now),
            Outcome::Dropped => {}
            Outcome::Tidied(removed) => {
                for id in removed {
                    if let Some(dataset) = self.datasets.get_mut(&id) {
                        dataset.existence.revive(now);
                        dataset.plan = None;
                    }
                }
            }
        }
    }

    fn note_poll(&mut self, node: NodeId, polled: &Polled, now: Timestamp) {
        self.awaited_polls.remove(&node);
        let mut outdated = Outdated::Nothing;
        self.change_peer(node, |peer| outdated = peer.note_poll(polled, now));
        self.forget(node, outdated);
        if let Polled::State(state) = polled {
            for (id, age_ms) in &state.given_up {
                self.note_given_up(*id, Duration::from_millis(*age_ms), now);
            }
        }
    }

    /// Drops each block whose witnesses have all verified it, if the `RepairContext` still asks for that.
    fn note_verified(&mut self, checksums: &BTreeMap<(BlockId, NodeId), Option<u32>>, now: Timestamp) {
        let (mut dropped, mut kept) = (Vec::new(), Vec::new());
        for block in checksums.keys().map(|(block, _)| *block).collect::<BTreeSet<_>>() {
            let Some(dataset) = self.datasets.get(&block.dataset) else { continue };
            let Some(stored) = dataset.stored.blocks.get(&block.number).copied() else { continue };
            let own = stored.header.filter(|_| stored.flaw.is_none()).map(|header| header.checksum);
            let has_verified = |node: &NodeId| {
                let checksum = checksums.get(&(block, *node)).copied().flatten();
                checksum.is_some_and(|checksum| own.is_none_or(|own| own == checksum))
                    || planted(Mutation::DroppedOnIndex)
            };
            match dataset.decide(block, stored, &self.situation, &self.peers).step {
                Step::Drop(witnesses) if witnesses.iter().all(has_verified) => dropped.push(block),
                Step::Drop(witnesses) => {
                    for node in witnesses.into_iter().filter(|node| !has_verified(node)) {
                        // The request may only have been lost, so it is asked again.
                        self.note_response(block, node, None);
                    }
                    kept.push(block);
                }
                _ => kept.push(block),
            }
        }
        self.rest(Lane::Drops, dropped.is_empty(), now);
        self.in_flight.insert(Lane::Drops);
        self.pending_drop = Some(Task::Drop { dropped, kept });
    }

    fn note_response(&mut self, block: BlockId, node: NodeId, holds: Option<bool>) {
        let Some(dataset) = self.datasets.get_mut(&block.dataset) else { return };
        let responses = dataset.responses.entry(block.number).or_default();
        match holds {
            Some(holds) => responses.insert(node, holds),
            None => responses.remove(&node),
        };
        dataset.plan = None;
    }

    fn change_peer(&mut self, node: NodeId, change: impl FnOnce(&mut Peer)) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let before = peer.standing();
        change(peer);
        if peer.standing() != before {
            self.outdate_plans();
        }
    }

    /// Discards the responses of a member that are outdated.
    fn forget(&mut self, node: NodeId, outdated: Outdated) {
        if outdated == Outdated::Nothing {
            return;
        }
        for dataset in self.datasets.values_mut() {
            for responses in dataset.responses.values_mut() {
                if responses.get(&node).is_some_and(|holds| !holds || outdated == Outdated::Everything) {
                    responses.remove(&node);
                    dataset.plan = None;
                }
            }
        }
    }

    fn outdate_plans(&mut self) {
        for dataset in self.datasets.values_mut() {
            dataset.plan = None;
        }
    }

    fn rest(&mut self, lane: Lane, has_failed: bool, now: Timestamp) {
        if has_failed {
            let (until, backoff) = self.resting.entry(lane).or_insert((now, FAILURE_BACKOFF));
            *until = now + backoff.advance();
        } else {
            self.resting.remove(&lane);
        }
    }

    /// The number of blocks that [`plan`](Self::plan) would decide about.
    pub(super) fn unplanned(&self) -> usize {
        let unplanned = self.datasets.values().filter(|dataset| dataset.plan.is_none());
        unplanned.map(|dataset| dataset.stored.blocks.len()).sum()
    }

    /// Decides about all blocks whose facts have changed.
    pub(super) fn plan(&mut self, now: Timestamp) {
        for (id, dataset) in self.datasets.iter_mut().filter(|(_, dataset)| dataset.plan.is_none()) {
            dataset.plan = Some(dataset.make_plan(*id, &self.situation, &self.peers, now));
        }
    }

    fn plans(&self) -> impl Iterator<Item = &Plan> {
        self.datasets.values().filter_map(|dataset| dataset.plan.as_ref())
    }

    /// The members that the blocks concern, and whether each lacks some.
    fn concerned(&self) -> BTreeMap<NodeId, bool> {
        let mut concerned = BTreeMap::new();
        for plan in self.plans() {
            for (node, lack) in &plan.peers {
                *concerned.entry(*node).or_default() |= lack.blocks > 0;
            }
            for node in plan.asks.keys() {
                concerned.entry(*node).or_default();
            }
        }
        concerned
    }
}
