//! Counts the copies of datasets, by asking the members for each block. The cost grows with the blocks.
//!
//! `doctor`, `verify`, `dataset list` and `remove` use it, and so does each leader for its own partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;

use super::temporary::is_temporary;
use super::transfer::BlockTransfer;
use super::{DatasetError, Placement};
use crate::handle::{Client, Error};
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId};
use roundtable_net::future::{ALL_AT_ONCE, join_all, try_join_all};
use roundtable_state_machine::SealedDataset;
use roundtable_wire::DatasetTally;

/// The manifests that are read at once. Their blocks are counted together.
const MANIFESTS_AT_ONCE: usize = 64;

/// What a member does to tell whether it holds a block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evidence {
    /// It looks into its index.
    Index,
    /// It reads the block, and checks it.
    Read,
}

/// The copies of some datasets on some members. Temporary datasets don't count.
#[derive(Debug, Clone, Default)]
pub struct Census {
    /// The datasets that lack copies, or can't be read.
    pub flawed: Vec<FlawedDataset>,
    /// For each dataset that was counted, the fewest copies of any block. `None`: it is empty.
    pub copies: BTreeMap<DatasetId, Option<usize>>,
    /// How many blocks each set of members holds. A block with enough copies on its replicas may have more.
    pub holders: BTreeMap<Vec<NodeId>, u64>,
    /// The members that have not responded, and so count as holding nothing.
    pub silent: BTreeSet<NodeId>,
}

/// A dataset with too few copies of some blocks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FlawedDataset {
    /// Its name.
    pub name: Vec<u8>,
    /// Its id.
    pub id: DatasetId,
    /// The number of its blocks.
    pub blocks: u32,
    /// Blocks without any copy. With one of these, the dataset can't be read.
    pub missing: u32,
    /// Blocks with fewer copies than the swarm keeps, or than there are members.
    pub lacking_copies: u32,
}

impl Census {
    /// Counts the copies of all datasets on these members. Each has `limit` for each response.
    ///
    /// # Errors
    /// If the datasets can't be listed, or the client lacks the right to read them.
    pub async fn of_all(
        client: &Client,
        nodes: &[NodeId],
        evidence: Evidence,
        limit: Duration,
    ) -> Result<Self, DatasetError> {
        let datasets: Vec<_> = client.datasets().try_collect().await?;
        Self::of(client, &datasets, nodes, evidence, limit).await
    }

    /// [`of_all`](Self::of_all), for these datasets.
    ///
    /// # Errors
    /// If a manifest can't be read.
    pub async fn of(
        client: &Client,
        datasets: &[(Vec<u8>, SealedDataset)],
        nodes: &[NodeId],
        evidence: Evidence,
        limit: Duration,
    ) -> Result<Self, DatasetError> {
        let counted = datasets.iter().filter(|(name, sealed)| !is_temporary(name, sealed.summary.id));
        let names: Vec<&Vec<u8>> = counted.map(|(name, _)| name).collect();
        if names.is_empty() {
            return Ok(Self::default());
        }
        let transfer = BlockTransfer::new(client.clone()).await?;
        let placement = transfer.placement(false).await?;
        let mut counter = Counter { transfer, placement, nodes, evidence, limit, census: Self::default() };
        for names in names.chunks(MANIFESTS_AT_ONCE) {
            counter.count(names).await?;
        }
        Ok(counter.census)
    }

    /// How many datasets are in trouble.
    pub fn tally(&self) -> DatasetTally {
        let unreadable = self.flawed.iter().filter(|dataset| dataset.missing > 0).count() as u64;
        DatasetTally { unreadable, lacking_copies: self.flawed.len() as u64 - unreadable }
    }
}

struct Counter<'a> {
    transfer: Arc<BlockTransfer>,
    placement: Arc<Placement>,
    nodes: &'a [NodeId],
    evidence: Evidence,
    limit: Duration,
    census: Census,
}

/// For each block, the members that are known to hold it.
type Holders = BTreeMap<BlockId, BTreeSet<NodeId>>;

impl Counter<'_> {
    async fn count(&mut self, names: &[&Vec<u8>]) -> Result<(), DatasetError> {
        let client = self.transfer.client.clone();
        let datasets: Vec<_> = names.iter().map(|name| client.dataset((*name).clone())).collect();
        let manifests = try_join_all(ALL_AT_ONCE, datasets.iter().map(super::Dataset::manifest)).await?;
        let mut holders = Holders::new();
        for manifest in manifests.iter().flatten() {
            holders.extend(manifest.block_ids().map(|block| (block, BTreeSet::new())));
        }
        let placement = Arc::clone(&self.placement);
        let running = self.nodes.iter().filter(|node| placement.members().contains(node)).count();
        let wanted = |block| placement.replicas(block).len().min(running).max(1);
        self.ask(&mut holders, |block, _, node| placement.replicas(block).contains(&node)).await?;
        self.ask(&mut holders, |block, found, node| {
            found < wanted(block) && !placement.replicas(block).contains(&node)
        })
        .await?;
        // A block that has moved meanwhile may have been missed both where it was and where it is.
        self.ask(&mut holders, |_, found, _| found == 0).await?;

        for (dataset, manifest) in datasets.iter().zip(manifests) {
            let Some(manifest) = manifest else { continue };
            let (name, id, blocks) = (dataset.name().to_vec(), manifest.id, manifest.summary().blocks);
            let mut flawed = FlawedDataset { name, id, blocks, missing: 0, lacking_copies: 0 };
            for block in manifest.block_ids() {
                match holders[&block].len() {
                    0 => flawed.missing += 1,
                    found => flawed.lacking_copies += u32::from(found < wanted(block)),
                }
            }
            if flawed.missing + flawed.lacking_copies > 0 {
                if dataset.is_gone(id).await? {
                    continue;
                }
                self.census.flawed.push(flawed);
            }
            self.census.copies.insert(id, manifest.block_ids().map(|block| holders[&block].len()).min());
            for block in manifest.block_ids() {
                *self.census.holders.entry(holders[&block].iter().copied().collect()).or_default() += 1;
            }
        }
        Ok(())
    }

    /// Asks each member for the blocks that `is_asked` chooses, given the number of copies found so far.
    async fn ask(
        &mut self,
        holders: &mut Holders,
        is_asked: impl Fn(BlockId, usize, NodeId) -> bool,
    ) -> Result<(), DatasetError> {
        let Self { transfer, evidence, limit, .. } = &*self;
        let asks = self.nodes.iter().filter(|node| !self.census.silent.contains(node)).map(|node| {
            let asked = holders.iter().filter(|(block, found)| is_asked(**block, found.len(), *node));
            let blocks: Vec<BlockId> = asked.map(|(block, _)| *block).collect();
            async move { (*node, transfer.held_by(*node, &blocks, *evidence, *limit).await) }
        });
        for (node, held) in join_all(ALL_AT_ONCE, asks.collect::<Vec<_>>()).await {
            match held {
                Ok(blocks) => {
                    for block in blocks {
                        holders.entry(block).or_default().insert(node);
                    }
                }
                Err(DatasetError::Store(Error::TimedOut)) => self.census.silent.extend([node]),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// The name of a dataset with a block that none of these nodes has, if there is one.
///
/// # Errors
/// If the datasets can't be listed, or a node that may have such a block can't be asked.
pub async fn incomplete_on(client: &Client, nodes: &[NodeId]) -> Result<Option<Vec<u8>>, DatasetError> {
    let census = Census::of_all(client, nodes, Evidence::Index, client.internal().deadline()).await?;
    match census.flawed.into_iter().find(|dataset| dataset.missing > 0) {
        Some(_) if !census.silent.is_empty() => Err(Error::TimedOut.into()),
        incomplete => Ok(incomplete.map(|dataset| dataset.name)),
    }
}
