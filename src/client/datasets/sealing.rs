//! Keeps the blocks of an unfinished dataset alive, and seals it only if they still exist.
//!
//! **Problem.** Nodes repair only sealed datasets, and delete the blocks of a writer that has been silent for
//! [`UNSEALED_TTL`]. So the first blocks of a long upload may be gone when the last one is stored.
//!
//! **Method.** A writer tells all members each minute that it is alive. Before it seals, it confirms that a majority of
//! each block's replicas has the block, which also restarts their timers. It copies a block that has too few, as after a
//! change of the ring, and fails if none is left.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt as _, TryStreamExt as _};

use super::dataset::{NOTICE_LIMIT, tell_members};
use super::{BlockTransfer, DatasetError, Placement};
use crate::handle::{Client, Error, failure};
use roundtable_core::dataset::{BlockId, BlockInfo, Manifest, UNSEALED_TTL};
use roundtable_core::id::{DatasetId, NodeId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{Operation, Replaces, Reply};
use roundtable_wire::{BlockRefusal, BlockRequest};

/// Time between two signs of life of a writer.
const KEEP_INTERVAL: Duration = Duration::from_secs(60);
/// Blocks that a writer copies in parallel before it seals.
const COPIED_AT_ONCE: usize = 4;

/// Keeps the blocks of an unfinished dataset alive until the future is dropped.
pub(crate) async fn keep_alive(client: Client, dataset: DatasetId) -> Infallible {
    loop {
        tokio::time::sleep(KEEP_INTERVAL).await;
        client.internal().update_view().await;
        tell_members(&client, BlockRequest::Keep { dataset, numbers: Vec::new() }, KEEP_INTERVAL).await;
    }
}

/// Runs work that writes the blocks of a dataset, and keeps them alive meanwhile.
pub(crate) async fn keeping_alive<T>(
    client: &Client,
    dataset: DatasetId,
    work: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        done = work => done,
        never = keep_alive(client.clone(), dataset) => match never {},
    }
}

/// Counts the responses of replicas until a majority has confirmed each block of a dataset.
#[derive(Debug)]
pub struct Confirmation {
    /// For each block that lacks a majority, how many more replicas must confirm it.
    needed: BTreeMap<BlockId, usize>,
}

impl Confirmation {
    /// Begins the count. Also returns the blocks to ask each replica for.
    pub fn begin(
        blocks: impl Iterator<Item = BlockId>,
        placement: &Placement,
    ) -> (Self, BTreeMap<NodeId, Vec<BlockId>>) {
        let mut needed = BTreeMap::new();
        let mut asked: BTreeMap<NodeId, Vec<BlockId>> = BTreeMap::new();
        for block in blocks.filter(|_| !planted(Mutation::SealedUnconfirmed)) {
            let replicas = placement.replicas(block);
            needed.insert(block, Placement::majority(replicas.len()));
            for node in replicas {
                asked.entry(*node).or_default().push(block);
            }
        }
        (Self { needed }, asked)
    }

    /// Notes the blocks that one replica has.
    pub fn note(&mut self, held: &[BlockId]) {
        for block in held {
            match self.needed.get_mut(block) {
                Some(needed @ 2..) => *needed -= 1,
                _ => {
                    self.needed.remove(block);
                }
            }
        }
    }

    /// Whether a majority has confirmed each block.
    pub fn is_complete(&self) -> bool {
        self.needed.is_empty()
    }
}

/// A manifest whose blocks a majority of their replicas had at one time.
#[derive(Debug)]
pub struct Confirmed {
    pub(super) manifest: Manifest,
    /// When the confirmation began.
    at: Timestamp,
}

impl BlockTransfer {
    /// Publishes a dataset under its name, if a majority of the replicas has each of its blocks.
    pub(crate) async fn seal(&self, name: &[u8], manifest: Manifest) -> Result<Version, DatasetError> {
        self.create(name, self.confirm(name, manifest).await?).await
    }

    /// Publishes a dataset under a name that is free.
    pub(super) async fn create(&self, name: &[u8], confirmed: Confirmed) -> Result<Version, DatasetError> {
        let Confirmed { manifest, at } = confirmed;
        let id = manifest.id;
        let version = publish(&self.client, name, manifest.clone()).await?;
        // If this process was suspended in between, the confirmation has expired.
        if self.client.internal().now().since(at) >= UNSEALED_TTL / 2
            && let Err(error) = self.confirm(name, manifest).await
        {
            let removal = Operation::RemoveDataset { name: name.to_vec(), id: Some(id) };
            self.client.internal().write(removal).await.map_err(|_| Error::Unknown)?;
            return Err(error);
        }
        Ok(version)
    }

    /// Publishes a dataset in place of another.
    pub(super) async fn replace(
        &self,
        name: &[u8],
        confirmed: &mut Confirmed,
        replaces: Replaces,
    ) -> Result<Version, DatasetError> {
        // A replacement can't be taken back, so it must arrive while its confirmation is valid.
        let limit = UNSEALED_TTL / 4;
        while self.client.internal().now().since(confirmed.at) >= limit {
            *confirmed = self.confirm(name, confirmed.manifest.clone()).await?;
        }
        let manifest = confirmed.manifest.clone();
        let client = self.client.with_deadline(self.client.internal().deadline().min(limit));
        match client
            .internal()
            .write(Operation::ReplaceDataset { name: name.to_vec(), manifest, replaces })
            .await?
        {
            Reply::DatasetReplaced { version, earlier } => {
                if let Some(dataset) = earlier {
                    tell_members(&client, BlockRequest::Retire { dataset }, NOTICE_LIMIT).await;
                }
                Ok(version)
            }
            Reply::Conflict { version } => Err(DatasetError::Conflict { version }),
            Reply::TooManyDatasets => Err(DatasetError::TooMany),
            other => Err(failure(&other).into()),
        }
    }

    /// Confirms that a majority of the replicas has each block, and copies the blocks that have too few.
    pub(super) async fn confirm(&self, name: &[u8], manifest: Manifest) -> Result<Confirmed, DatasetError> {
        let at = self.client.internal().now();
        let placement = self.placement(false).await?;
        let (mut confirmation, asked) = Confirmation::begin(manifest.block_ids(), &placement);
        let mut responses: FuturesUnordered<_> =
            asked.iter().map(|(node, blocks)| self.kept_by(&placement, *node, blocks)).collect();
        while !confirmation.is_complete()
            && let Some(held) = responses.next().await
        {
            confirmation.note(&held);
        }
        drop(responses);
        let blocks = manifest.block_ids().zip(manifest.blocks.iter().copied());
        let unconfirmed: Vec<_> =
            blocks.filter(|(block, _)| confirmation.needed.contains_key(block)).collect();
        let copies = stream::iter(unconfirmed).map(|(block, info)| self.copy(&placement, name, block, info));
        copies.buffer_unordered(COPIED_AT_ONCE).try_collect::<()>().await?;
        Ok(Confirmed { manifest, at })
    }

    /// Fetches a block from any member, and sends it to its replicas.
    async fn copy(
        &self,
        placement: &Placement,
        name: &[u8],
        block: BlockId,
        info: BlockInfo,
    ) -> Result<(), DatasetError> {
        let needed = Placement::majority(placement.replicas(block).len());
        let not_kept = |reason| DatasetError::NotKept { stored: 0, needed, reason };
        match self.get(block, info).await {
            Ok(bytes) => self.put(block, name, info.checksum, &bytes).await,
            Err(DatasetError::BlockMissing { .. }) => Err(not_kept(Some(BlockRefusal::NoBlock))),
            Err(DatasetError::BlockStalled { .. }) => Err(not_kept(None)),
            Err(error) => Err(error),
        }
    }
}

/// Stores a manifest under its name.
pub(crate) async fn publish(
    client: &Client,
    name: &[u8],
    manifest: Manifest,
) -> Result<Version, DatasetError> {
    let operation = Operation::SealDataset { name: name.to_vec(), manifest };
    match client.internal().write(operation).await? {
        Reply::DatasetSealed { version } => Ok(version),
        Reply::DatasetExists { .. } => Err(DatasetError::Exists),
        Reply::TooManyDatasets => Err(DatasetError::TooMany),
        other => Err(failure(&other).into()),
    }
}

/// The id of the dataset that the latest run of a sort or a job writes. Each run gets a new one, because nodes delete the
/// blocks of an id that was given up.
#[derive(Debug)]
pub(crate) struct LatestOutput(Mutex<DatasetId>);

impl LatestOutput {
    pub(crate) fn new(id: DatasetId) -> Self {
        Self(Mutex::new(id))
    }

    pub(crate) fn get(&self) -> DatasetId {
        *lock(&self.0)
    }

    pub(crate) fn renew(&self) -> DatasetId {
        let id = DatasetId(rand::random());
        *lock(&self.0) = id;
        id
    }
}
