//! Carries out the tasks of repair. It decides nothing.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;

use super::super::Blocks;
use super::liveness::{Found, Lookup};
use super::peers::Polled;
use super::task::{CopyFailure, DiskTask, Outcome, Task};
use roundtable_client::Client;
use roundtable_client::datasets::{BLOCK_LIMIT, Placement, verify_on};
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, join_all, spawn_blocking};
use roundtable_storage::{BlockIndex, BlockStore};
use roundtable_wire::{BlockRequest, BlockResponse, MAX_ASKED_BLOCKS, Request, Response};
use tracing::{debug, info};

/// Timeout of a request about blocks, unless a block is on its way.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);
/// After this time, a task sends no further block, so that the next one can follow newer decisions.
const COPY_TIME: Duration = Duration::from_secs(1);
/// The most lookups in flight.
const LOOKUPS_AT_ONCE: usize = 64;
/// Timeout of a lookup.
const LOOKUP_LIMIT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Worker {
    pub(super) client: Client,
    pub(super) blocks: Arc<Blocks>,
    pub(super) placement: Placement,
}

impl Worker {
    pub(super) async fn run(self, task: Task) -> Outcome {
        match task {
            Task::LookUp(lookups) => {
                let each = lookups.into_iter().map(|(id, name, lookup)| self.look_up(id, name, lookup));
                Outcome::LookedUp(join_all(LOOKUPS_AT_ONCE, each).await)
            }
            Task::List(ids) => Outcome::LookedUp(self.list(ids).await),
            Task::Poll { peer, cursor } => {
                let polled = match self.call(peer, BlockRequest::Poll { cursor }).await {
                    Some(Response::Blocks(BlockResponse::State(state))) => Polled::State(*state),
                    _ => Polled::Silent,
                };
                Outcome::Polled { peer, polled }
            }
            Task::Ask { peer, blocks } => {
                let held = self.held(peer, &blocks).await;
                Outcome::Asked { peer, held: held.map(|held| blocks.into_iter().zip(held).collect()) }
            }
            Task::Copy { peer, blocks, names } => self.copy(peer, blocks, &names).await,
            Task::Repair { blocks, names } => {
                let mut is_complete = true;
                for (block, sources) in blocks {
                    is_complete &= self.repair(block, &sources, names.get(&block.dataset)).await;
                }
                Outcome::Repaired { is_complete }
            }
            Task::Verify(asked) => self.verify(asked).await,
            Task::Drop { dropped, kept } => {
                self.mark(kept, false);
                self.in_store(|store| {
                    for block in dropped {
                        store.remove(block, BlockIndex::remove);
                    }
                })
                .await;
                Outcome::Dropped
            }
            Task::Tidy(chores) => {
                let removed = chores.iter().filter_map(DiskTask::removed_dataset).collect();
                self.in_store(|store| chores.into_iter().for_each(|chore| tidy(store, chore))).await;
                Outcome::Tidied(removed)
            }
        }
    }

    async fn look_up(&self, id: DatasetId, name: Vec<u8>, lookup: Lookup) -> (DatasetId, Found) {
        let dataset = self.client.with_deadline(LOOKUP_LIMIT).dataset(name.clone());
        let found = if lookup == Lookup::Manifest {
            dataset.manifest().await.map(|found| {
                let manifest = found?;
                let mut numbers: Vec<u32> = manifest.blocks.iter().map(|block| block.number).collect();
                numbers.sort_unstable();
                Some((manifest.id, Found::Manifest(numbers)))
            })
        } else {
            dataset.info().await.map(|found| Some((found?.summary.id, Found::Name(name))))
        };
        match found {
            Ok(Some((named, found))) if named == id => (id, found),
            Ok(Some(_)) => (id, Found::Other),
            Ok(None) => (id, Found::Absent),
            Err(_) => (id, Found::Failed),
        }
    }

    async fn list(&self, ids: Vec<DatasetId>) -> Vec<(DatasetId, Found)> {
        let mut names = BTreeMap::new();
        let mut otherwise = Found::Absent;
        let mut datasets = pin!(self.client.with_deadline(LOOKUP_LIMIT).datasets());
        while let Some(listed) = datasets.next().await {
            let Ok((name, sealed)) = listed else {
                otherwise = Found::Failed;
                break;
            };
            names.insert(sealed.summary.id, name);
        }
        ids.into_iter()
            .map(|id| (id, names.remove(&id).map_or_else(|| otherwise.clone(), Found::Name)))
            .collect()
    }

    async fn held(&self, peer: NodeId, blocks: &[BlockId]) -> Option<Vec<bool>> {
        let mut all = Vec::new();
        for blocks in blocks.chunks(MAX_ASKED_BLOCKS) {
            match self.ask(peer, BlockRequest::Held { blocks: blocks.to_vec() }).await? {
                BlockResponse::Held(held) if held.len() == blocks.len() => all.extend(held),
                _ => return None,
            }
        }
        Some(all)
    }

    async fn copy(
        &self,
        peer: NodeId,
        blocks: Vec<BlockId>,
        names: &BTreeMap<DatasetId, Vec<u8>>,
    ) -> Outcome {
        let until = self.client.internal().now() + COPY_TIME;
        let (mut copied, mut stop) = (Vec::new(), None);
        for block in blocks {
            match self.send(peer, block, names.get(&block.dataset)).await {
                Ok(is_there) => copied.extend(is_there.then_some(block)),
                Err(failure) => stop = Some((block, failure)),
            }
            if stop.is_some() || self.client.internal().now() >= until {
                break;
            }
        }
        Outcome::Copied { peer, blocks: copied, stop }
    }

    /// `Ok(false)`: the own copy can't be read, or was deleted meanwhile.
    async fn send(&self, peer: NodeId, block: BlockId, name: Option<&Vec<u8>>) -> Result<bool, CopyFailure> {
        // Another node may have sent it by now.
        if self.held(peer, &[block]).await.ok_or(CopyFailure::Silent)? == [true] {
            return Ok(true);
        }
        let (Some(name), Some((checksum, bytes))) = (name.cloned(), self.read(block).await) else {
            return Ok(false);
        };
        match self.ask(peer, BlockRequest::Put { block, name, checksum, bytes }).await {
            Some(BlockResponse::Stored) => Ok(true),
            Some(BlockResponse::Refused(refusal)) => {
                debug!(%peer, %refusal, "cannot copy a block to its replica");
                Err(CopyFailure::Refused(refusal))
            }
            _ => Err(CopyFailure::Silent),
        }
    }

    /// Returns whether the own copy is intact now.
    async fn repair(&self, block: BlockId, sources: &[NodeId], name: Option<&Vec<u8>>) -> bool {
        if self.read(block).await.is_some() {
            return true;
        }
        for (node, name) in sources.iter().filter_map(|node| Some((*node, name?.clone()))) {
            let Some(BlockResponse::Block { checksum, bytes }) =
                self.ask(node, BlockRequest::Get { block }).await
            else {
                continue;
            };
            let stored = self
                .blocks
                .ask(self.placement.swarm(), BlockRequest::Put { block, name, checksum, bytes })
                .await;
            let is_stored = stored == Response::Blocks(BlockResponse::Stored);
            if is_stored {
                info!(dataset = %block.dataset, number = block.number, "repaired a damaged block");
            }
            return is_stored;
        }
        false
    }

    async fn verify(&self, asked: BTreeMap<NodeId, Vec<BlockId>>) -> Outcome {
        self.mark(asked.values().flatten().copied(), true);
        let each = asked.iter().map(|(node, blocks)| verify_on(&self.client, &self.placement, *node, blocks));
        let responses = join_all(ALL_AT_ONCE, each.collect::<Vec<_>>()).await;
        let mut checksums = BTreeMap::new();
        for ((node, blocks), response) in asked.iter().zip(responses) {
            let each = response.unwrap_or_else(|_| vec![None; blocks.len()]);
            checksums.extend(blocks.iter().map(|block| (*block, *node)).zip(each));
        }
        Outcome::Verified(checksums)
    }

    fn mark(&self, blocks: impl IntoIterator<Item = BlockId>, is_departing: bool) {
        let mark = |index: &mut BlockIndex| {
            for block in blocks {
                index.set_departing(block, is_departing);
            }
        };
        self.blocks.store().with_index(mark);
    }

    async fn read(&self, block: BlockId) -> Option<(u32, bytes::Bytes)> {
        let blocks = Arc::clone(&self.blocks);
        spawn_blocking(move || blocks.get(block).ok()).await.ok()?
    }

    async fn in_store(&self, work: impl FnOnce(&BlockStore) + Send + 'static) {
        let store = Arc::clone(self.blocks.store());
        // This only fails when the node stops; the next start repeats it.
        drop(spawn_blocking(move || work(&store)).await);
    }

    async fn ask(&self, node: NodeId, request: BlockRequest) -> Option<BlockResponse> {
        if let Response::Blocks(response) = self.call(node, request).await? { Some(response) } else { None }
    }

    async fn call(&self, node: NodeId, request: BlockRequest) -> Option<Response> {
        let request = Request::Blocks { swarm: self.placement.swarm(), request };
        self.client
            .internal()
            .rpc()
            .call_with_soft_timeout(node, request, RESPONSE_LIMIT, BLOCK_LIMIT)
            .await
            .ok()
    }
}

fn tidy(store: &BlockStore, chore: DiskTask) {
    if let Some(dataset) = chore.removed_dataset() {
        debug!(%dataset, "deleting the blocks of a dataset that no longer exists");
    }
    match chore {
        DiskTask::NoteSealed(id, name) => store.note_sealed(id, &name),
        DiskTask::RemoveUnused(block) => store.remove(block, BlockIndex::remove_unused),
        DiskTask::RemoveDataset(id) => store.remove_dataset(id, |index| index.remove_dataset(id)),
        DiskTask::Expire(id, uses) => store.remove_dataset(id, |index| index.expire(id, uses)),
    }
}
