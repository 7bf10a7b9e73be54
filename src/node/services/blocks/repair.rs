//! Keeps every block on the nodes where the ring places it, and nowhere else.
//!
//! Each node checks the blocks that it stores itself. The first holder, in the order of a block's replicas, copies it
//! to all replicas that lack it. A node that is not or no longer a replica copies it only if no replica has it, and
//! deletes its copy once all replicas confirm theirs. While missing members are awaited, it copies a block only for a
//! member that joins or leaves.
//!
//! The partition of a dataset's name tells whether the dataset still exists. So no node keeps
//! a list of all copies, and a node that gets no answer deletes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::Blocks;
use roundtable_client::Client;
use roundtable_client::blocks::{BLOCK_LIMIT, Placement, remove_abandoned};
use roundtable_client::health::layout::Layout;
use roundtable_core::batch::dataset::BlockId;
use roundtable_core::future::spawn_blocking;
use roundtable_core::gossip::SMALL_SWARM;
use roundtable_core::id::{DatasetId, NodeId, SwarmId};
use roundtable_core::ring::Ring;
use roundtable_core::storage::BlockStore;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{
    BlockRequest, BlockResponse, Describe, GetPolicy, Listed, MAX_ASKED_BLOCKS, Request, Response, Rpc,
    SwarmView, View,
};

/// Time between two checks of the ring.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks of all blocks while the ring does not change and nothing is missing. A check dials the
/// other replicas, so in a large swarm it grows with the members, unless blocks are new.
const ROUND_INTERVAL: Duration = Duration::from_secs(30);
/// Blocks of a dataset that is not sealed are deleted when none has been added for this long.
const UNSEALED_TTL: Duration = Duration::from_secs(900);
/// How long to look for blocks of a dataset that was given up: some may still have been on their way.
const GIVEN_UP_TTL: Duration = Duration::from_secs(10);
/// Timeout of a request about blocks.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// The task that repairs a node's blocks.
#[derive(Debug)]
pub(crate) struct Repair {
    pub(crate) me: NodeId,
    pub(crate) client: Client,
    pub(crate) blocks: Arc<Blocks>,
    pub(crate) stop: CancellationToken,
}

/// What the task knows of the datasets whose blocks it stores.
#[derive(Debug, Default)]
struct Known {
    datasets: BTreeMap<DatasetId, KnownDataset>,
    /// Datasets that were given up, and when.
    given_up: BTreeMap<DatasetId, Timestamp>,
    /// The ring of the last complete round, and its time.
    settled: Option<(Ring, Timestamp)>,
}

#[derive(Debug)]
struct KnownDataset {
    /// It was seen sealed: if it no longer exists, it was removed.
    sealed: bool,
    /// The number of stored blocks at the last check, and since when it is unchanged.
    count: usize,
    since: Timestamp,
}

impl Repair {
    pub(crate) async fn run(self) {
        let mut known = Known::default();
        let repairing = async {
            loop {
                tokio::select! {
                    () = self.blocks.check_requested() => known.settled = None,
                    () = tokio::time::sleep(LOOK_INTERVAL) => {}
                }
                self.look(&mut known).await;
            }
        };
        self.stop
            .run_until_cancelled(futures::future::join(repairing, remove_abandoned(&self.client, self.me)))
            .await;
    }

    async fn look(&self, known: &mut Known) {
        let Some(view) = self.view().await else { return };
        if self.blocks.store().swarm() != Some(view.swarm) {
            *known = Known::default();
            let blocks = Arc::clone(&self.blocks);
            let swarm = view.swarm;
            let entered = spawn_blocking(move || blocks.enter(swarm)).await;
            if let Ok(Err(error)) = entered {
                roundtable_core::log::warn!(%error, "cannot read the stored blocks");
                return;
            }
        }
        self.blocks.set_leaving(view.members.iter().any(|member| member.node == self.me && member.draining));
        let now = self.client.now();
        known.given_up.retain(|_, at| now.since(*at) < GIVEN_UP_TTL);
        known.given_up.extend(self.blocks.given_up().into_iter().map(|id| (id, now)));
        let damaged = self.blocks.damaged();
        if damaged.is_empty() && self.blocks.store().count() == 0 {
            // Nothing to repair, so don't build a ring.
            return;
        }
        let Some(placement) = self.placement(&view).await else { return };
        for (block, name) in damaged {
            self.heal(&placement, block, name).await;
        }
        if self.blocks.store().count() == 0 {
            return;
        }
        let counted = known.datasets.values().filter(|dataset| dataset.sealed).map(|dataset| dataset.count);
        let is_old = counted.sum::<usize>() == self.blocks.store().count();
        let rounds = if is_old { (placement.members().len() / SMALL_SWARM).max(1) } else { 1 };
        let interval = ROUND_INTERVAL * u32::try_from(rounds).unwrap_or(1);
        let is_settled = known.settled.as_ref().is_some_and(|(settled, at)| {
            settled == placement.ring()
                && now.since(*at) < interval
                && known.given_up.is_empty()
                && !placement.is_draining(self.me)
        });
        if !is_settled {
            let is_swept = self.sweep(known, now).await;
            if self.replicate(&placement, known).await && is_swept {
                known.settled = Some((placement.ring().clone(), now));
            }
        }
    }

    /// The swarm as this node sees it.
    async fn view(&self) -> Option<SwarmView> {
        let response = self.client.rpc().call(self.me, View.into(), ANSWER_LIMIT).await;
        response.ok().and_then(View::answer_in)
    }

    /// `None` also if the node doesn't tell where the members run: a guess would move blocks back and forth.
    async fn placement(&self, view: &SwarmView) -> Option<Placement> {
        let response = self.client.rpc().call(self.me, Describe.into(), ANSWER_LIMIT).await;
        let description = response.ok().and_then(Describe::answer_in)?;
        let response = self.client.rpc().call(self.me, GetPolicy.into(), ANSWER_LIMIT).await;
        let policy = response.ok().and_then(GetPolicy::answer_in)?;
        Placement::on(view, &Layout::of(description, policy.replicas()))
    }

    async fn is_current(&self, placement: &Placement) -> bool {
        let Some(view) = self.view().await else { return false };
        self.placement(&view).await.is_some_and(|current| current.ring() == placement.ring())
    }

    /// Deletes blocks that no longer belong to a dataset. Returns whether all datasets could be looked up.
    async fn sweep(&self, known: &mut Known, now: Timestamp) -> bool {
        let mut is_complete = true;
        let store = self.blocks.store();
        let kept = store.datasets();
        known.datasets.retain(|id, _| kept.iter().any(|(kept, _)| kept == id));
        for (id, name) in kept {
            let numbers = store.numbers(id);
            let fresh = KnownDataset { sealed: false, count: 0, since: now };
            let dataset = known.datasets.entry(id).or_insert(fresh);
            let is_new = dataset.count != numbers.len();
            if is_new {
                dataset.count = numbers.len();
                dataset.since = now;
            }
            let Ok(found) = self.client.dataset(name.clone()).info().await else {
                is_complete = false;
                continue;
            };
            match found.filter(|found| found.summary.id == id) {
                // Its manifest was already checked, and no block was added since.
                Some(_) if dataset.sealed && !is_new => {}
                Some(_) => {
                    let Ok(Some(manifest)) = self.client.dataset(name).manifest().await else { continue };
                    if manifest.id != id {
                        continue;
                    }
                    dataset.sealed = true;
                    let named: BTreeSet<u32> = manifest.blocks.iter().map(|block| block.number).collect();
                    // Left over from a failed attempt, or written twice.
                    let unnamed: Vec<u32> =
                        numbers.into_iter().filter(|number| !named.contains(number)).collect();
                    let drop_them = move |store: &BlockStore| {
                        for number in unnamed {
                            store.remove(BlockId { dataset: id, number });
                        }
                    };
                    self.in_store(drop_them).await;
                }
                None if dataset.sealed
                    || known.given_up.contains_key(&id)
                    || now.since(dataset.since) >= UNSEALED_TTL =>
                {
                    roundtable_core::log::debug!(dataset = %id, "deleting the blocks of a dataset that no longer exists");
                    self.in_store(move |store| store.remove_dataset(id)).await;
                }
                None => {}
            }
        }
        is_complete
    }

    /// Copies blocks to where they belong. Returns whether all that this node is responsible for are there.
    async fn replicate(&self, placement: &Placement, known: &Known) -> bool {
        let mut settled = true;
        for (dataset, name) in self.blocks.store().datasets() {
            // While it is being written, its writer sends the blocks.
            let is_sealed = known.datasets.get(&dataset).is_some_and(|dataset| dataset.sealed);
            if !is_sealed && !placement.is_draining(self.me) {
                continue;
            }
            let numbers = self.blocks.store().numbers(dataset);
            for numbers in numbers.chunks(MAX_ASKED_BLOCKS) {
                let blocks: Vec<BlockId> =
                    numbers.iter().map(|number| BlockId { dataset, number: *number }).collect();
                let held = self.held_by_replicas(placement, &blocks).await;
                // Two nodes with different rings could each delete its copy because the other has one.
                if !self.is_current(placement).await {
                    return false;
                }
                for block in &blocks {
                    settled &= self.replicate_block(placement, *block, &name, is_sealed, &held).await;
                }
            }
        }
        settled
    }

    /// Which of the blocks each other replica has, and each leaving member. Nodes that do not answer are left out.
    async fn held_by_replicas(
        &self,
        placement: &Placement,
        blocks: &[BlockId],
    ) -> BTreeMap<NodeId, BTreeSet<BlockId>> {
        let mut asked: BTreeMap<NodeId, Vec<BlockId>> = BTreeMap::new();
        for block in blocks {
            for node in
                placement.replicas(*block).iter().chain(placement.draining()).filter(|node| **node != self.me)
            {
                asked.entry(*node).or_default().push(*block);
            }
        }
        let mut held = BTreeMap::new();
        for (node, blocks) in asked {
            let request = BlockRequest::Held { blocks: blocks.clone() };
            if let Some(BlockResponse::Held(answers)) = self.ask(placement.swarm(), node, request).await
                && answers.len() == blocks.len()
            {
                let blocks = blocks.into_iter().zip(answers).filter(|(_, is_held)| *is_held);
                held.insert(node, blocks.map(|(block, _)| block).collect());
            }
        }
        held
    }

    /// Copies one block to the replicas that lack it. Returns whether it is complete, as far as this node is
    /// responsible.
    async fn replicate_block(
        &self,
        placement: &Placement,
        block: BlockId,
        name: &[u8],
        is_sealed: bool,
        held: &BTreeMap<NodeId, BTreeSet<BlockId>>,
    ) -> bool {
        let swarm = placement.swarm();
        let replicas = placement.replicas(block);
        let has = |node: &NodeId| held.get(node).is_some_and(|blocks| blocks.contains(&block));
        let is_replica = replicas.contains(&self.me);
        let is_handed_over = placement.draining().iter().any(|node| *node == self.me || has(node));
        let is_held_back = |node: &&NodeId| !has(node) && !is_handed_over && self.blocks.is_braked(**node);
        // Decided once: if the brake went off meanwhile, this node would delete a copy that it has not sent.
        let held_back: Vec<_> = replicas.iter().filter(is_held_back).collect();
        let before_me = replicas.iter().take_while(|node| **node != self.me);
        if is_sealed && before_me.clone().any(has) && (is_replica || !replicas.iter().all(has)) {
            // The first holder copies it.
            return is_replica || !held_back.is_empty();
        }
        let mut complete = true;
        for node in
            replicas.iter().filter(|node| **node != self.me && !has(node) && !held_back.contains(node))
        {
            // Send nothing to a node that did not answer before.
            complete &= held.contains_key(node) && self.send(swarm, *node, block, name).await;
        }
        if complete && !is_replica && !replicas.is_empty() && held_back.is_empty() {
            self.in_store(move |store| store.remove(block)).await;
        }
        complete
    }

    async fn send(&self, swarm: SwarmId, to: NodeId, block: BlockId, name: &[u8]) -> bool {
        // A round through a slow link is long: another node may have sent it by now.
        let asked = self.ask(swarm, to, BlockRequest::Held { blocks: vec![block] }).await;
        if asked == Some(BlockResponse::Held(vec![true])) {
            return true;
        }
        let blocks = Arc::clone(&self.blocks);
        let Ok(Ok((checksum, bytes))) = spawn_blocking(move || blocks.get(block)).await else {
            // Damaged, and noted by `get`; or deleted meanwhile.
            return false;
        };
        let request = BlockRequest::Put { block, name: name.to_vec(), checksum, bytes };
        let answer = self.ask(swarm, to, request).await;
        if let Some(BlockResponse::Refused(refusal)) = &answer {
            roundtable_core::log::warn!(peer = %to, %refusal, "cannot copy a block to its replica");
        }
        answer == Some(BlockResponse::Stored)
    }

    /// Fetches a block that was damaged here from another replica.
    async fn heal(&self, placement: &Placement, block: BlockId, name: Vec<u8>) {
        let swarm = placement.swarm();
        for node in placement.replicas(block).iter().filter(|node| **node != self.me) {
            let answer = self.ask(swarm, *node, BlockRequest::Get { block }).await;
            let Some(BlockResponse::Block { checksum, bytes }) = answer else { continue };
            let request = BlockRequest::Put { block, name: name.clone(), checksum, bytes };
            if let Response::Blocks(BlockResponse::Stored) = self.blocks.ask(swarm, request).await {
                roundtable_core::log::info!(dataset = %block.dataset, number = block.number, "repaired a damaged block");
                return;
            }
        }
    }

    async fn in_store(&self, work: impl FnOnce(&BlockStore) + Send + 'static) {
        let store = Arc::clone(self.blocks.store());
        // This only fails when the node stops; the next start repeats it.
        drop(spawn_blocking(move || work(&store)).await);
    }

    async fn ask(&self, swarm: SwarmId, node: NodeId, request: BlockRequest) -> Option<BlockResponse> {
        let request = Request::Blocks { swarm, request };
        match self.client.rpc().call_with_soft_timeout(node, request, ANSWER_LIMIT, BLOCK_LIMIT).await {
            Ok(Response::Blocks(response)) => Some(response),
            _ => None,
        }
    }
}
