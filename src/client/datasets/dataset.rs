//! A named dataset: create, replace, read, remove, list.

use std::fmt;
use std::time::Duration;

use futures::Stream;

use super::{BlockTransfer, DatasetReader, DatasetWriter};
use crate::handle::into_bytes::{IntoBytes, bytes_of};
use crate::handle::{Client, Error, Outcome, failure};
use crate::report::view::name;
use crate::routing::call::unexpected;
use roundtable_core::dataset::{CutError, Format, MAX_BLOCKS, MAX_DATASET_BYTES, Manifest};
use roundtable_core::id::{DatasetId, NodeId, Version};
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_state_machine::{
    KeyBytes, MAX_LISTED_DATASETS, Operation, Query, QueryResult, Replaces, Reply, SealedDataset,
};
use roundtable_wire::{BlockRefusal, BlockRequest, MemberView, Request, RpcError};

/// How long to wait for a node to note that a dataset is gone. Nodes that miss it find out by themselves.
pub(super) const NOTICE_LIMIT: Duration = Duration::from_millis(500);
/// How long to dial a member only to tell it something, and the pause between two looks at the link.
const DIAL_LIMIT: Duration = Duration::from_secs(5);
const DIAL_PAUSE: Duration = Duration::from_millis(5);

/// A dataset by its name, whether it exists or not; created by [`Client::dataset`].
pub struct Dataset {
    client: Client,
    name: Vec<u8>,
}

impl Client {
    /// The dataset of this name. Datasets and keys have separate namespaces: both may use the same name.
    pub fn dataset<N>(&self, name: impl IntoBytes<N>) -> Dataset {
        Dataset { client: self.clone(), name: bytes_of(name) }
    }

    /// Streams all datasets, partition by partition, in byte order of their names within each. This is not a snapshot.
    /// The stream ends after its first error.
    pub fn datasets(&self) -> impl Stream<Item = Result<(Vec<u8>, SealedDataset), Error>> + Send + 'static {
        self.list_named(|after| Query::Datasets { after, limit: MAX_LISTED_DATASETS }, page_of_datasets)
    }
}

/// The datasets whose names begin with `prefix`, in the partitions that a member leads.
///
/// # Errors
/// If a partition doesn't respond.
pub async fn datasets_led_by(
    client: &Client,
    leader: NodeId,
    prefix: &[u8],
) -> Result<Vec<(Vec<u8>, SealedDataset)>, Error> {
    let map = client.internal().map().await?;
    let mut datasets = Vec::new();
    for (partition, _) in map.partitions().zip(&map.leaders).filter(|(_, node)| **node == Some(leader)) {
        let mut next = Some(prefix.to_vec());
        while let Some(after) = next.filter(|after| after.starts_with(prefix)) {
            let query = Query::Datasets { after: after.clone(), limit: MAX_LISTED_DATASETS };
            let (page, more) = client.read_page(partition, &after, &query, page_of_datasets).await?;
            next = page.last().filter(|_| more).map(|(last, _)| last.clone());
            datasets.extend(page.into_iter().filter(|(name, _)| name.starts_with(prefix)));
        }
    }
    Ok(datasets)
}

fn page_of_datasets(answer: QueryResult) -> Option<(Vec<(KeyBytes, SealedDataset)>, bool)> {
    match answer {
        QueryResult::Datasets { datasets, more } => Some((datasets, more)),
        _ => None,
    }
}

impl Dataset {
    /// The dataset's name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// What the swarm knows of the dataset; `None` if it does not exist.
    ///
    /// # Errors
    /// If no answer came before the deadline.
    pub async fn info(&self) -> Result<Option<SealedDataset>, Error> {
        self.ask(false).await
    }

    /// The dataset's blocks; `None` if it does not exist.
    #[doc(hidden)]
    pub async fn manifest(&self) -> Result<Option<Manifest>, Error> {
        Ok(self.versioned_manifest().await?.map(|(_, manifest)| manifest))
    }

    async fn versioned_manifest(&self) -> Result<Option<(Version, Manifest)>, Error> {
        let Some(SealedDataset { version, summary, blocks }) = self.ask(true).await? else { return Ok(None) };
        let blocks = blocks.ok_or_else(unexpected)?;
        Ok(Some((version, Manifest { id: summary.id, format: summary.format, blocks })))
    }

    /// The dataset's blocks, as the input of a sort or a job.
    pub(crate) async fn input(&self) -> Result<Manifest, DatasetError> {
        let manifest = self.manifest().await?.ok_or(DatasetError::NotFound)?;
        if manifest.format == Format::Bytes { Err(DatasetError::NoRecords) } else { Ok(manifest) }
    }

    /// Whether the dataset with this id has been removed, or replaced by another.
    pub(super) async fn is_gone(&self, id: DatasetId) -> Result<bool, Error> {
        Ok(self.info().await?.is_none_or(|found| found.summary.id != id))
    }

    async fn ask(&self, with_blocks: bool) -> Result<Option<SealedDataset>, Error> {
        match self.client.internal().read(Query::Dataset { name: self.name.clone(), with_blocks }).await? {
            QueryResult::Dataset(found) => Ok(found),
            _ => Err(unexpected()),
        }
    }

    /// Starts to write the dataset. It becomes visible, complete and immutable, when [`DatasetWriter::finish`]
    /// succeeds. It fails if the nodes don't take a block for 30 s, or for the client's deadline if that is longer. A slow
    /// or busy link only makes it take longer.
    ///
    /// # Errors
    /// [`DatasetError::Exists`] if a dataset of this name exists; or if the swarm does not answer.
    pub async fn create(&self, format: Format) -> Result<DatasetWriter, DatasetError> {
        self.create_as(DatasetId(rand::random()), format).await
    }

    /// [`create`](Self::create) for a scratch dataset, which is lost with any member. Ask `InternalClient::allows_scratch` first.
    #[doc(hidden)]
    pub async fn create_scratch(&self, format: Format) -> Result<DatasetWriter, DatasetError> {
        self.create_as(DatasetId::scratch(rand::random()), format).await
    }

    async fn create_as(&self, id: DatasetId, format: Format) -> Result<DatasetWriter, DatasetError> {
        if self.info().await?.is_some() {
            return Err(DatasetError::Exists);
        }
        DatasetWriter::begin(self.client.clone(), self.name.clone(), id, format, None).await
    }

    /// [`create`](Self::create) for a dataset that may exist. [`DatasetWriter::finish`] replaces it at one moment, so a
    /// reader gets either the old bytes or the new ones. Reads that have begun can go on for ten minutes, unless the
    /// nodes need the room.
    ///
    /// # Errors
    /// If the swarm does not answer, or its upgrade is not finished.
    pub async fn replace(&self, format: Format) -> Result<DatasetWriter, DatasetError> {
        self.replacing(Replaces::Any, format).await
    }

    /// [`replace`](Self::replace), but only if the dataset is still at this version; `None`: if it doesn't exist.
    ///
    /// # Errors
    /// [`DatasetError::Conflict`] if it is at another one, either now or from [`DatasetWriter::finish`].
    pub async fn replace_if_version(
        &self,
        expected: Option<Version>,
        format: Format,
    ) -> Result<DatasetWriter, DatasetError> {
        let version = self.info().await?.map(|found| found.version);
        if version != expected {
            return Err(DatasetError::Conflict { version });
        }
        self.replacing(Replaces::Version(expected), format).await
    }

    /// Begins a replacement whose condition is checked only at its end.
    #[doc(hidden)]
    pub async fn replacing(&self, replaces: Replaces, format: Format) -> Result<DatasetWriter, DatasetError> {
        roundtable_state_machine::Key::from(&self.name[..]).check().map_err(Error::from)?;
        let id = DatasetId(rand::random());
        DatasetWriter::begin(self.client.clone(), self.name.clone(), id, format, Some(replaces)).await
    }

    /// Starts to read the dataset. It fails if the nodes lack a block, or send nothing of it, for the client's deadline. A
    /// slow or busy link only makes it take longer.
    ///
    /// # Errors
    /// [`DatasetError::NotFound`] if the dataset does not exist; or if the swarm does not answer.
    pub async fn read(&self) -> Result<DatasetReader, DatasetError> {
        let (found, transfer) =
            tokio::join!(biased; self.versioned_manifest(), BlockTransfer::new(self.client.clone()));
        let (version, manifest) = found?.ok_or(DatasetError::NotFound)?;
        Ok(DatasetReader::new(transfer?, self.name.clone(), version, &manifest))
    }

    /// Removes the dataset. Returns whether it existed. Each node deletes its blocks soon after; reads in progress may
    /// fail with [`DatasetError::Removed`].
    ///
    /// # Errors
    /// [`Error::outcome`] says whether the dataset may have been removed.
    pub async fn remove(&self) -> Result<bool, Error> {
        self.remove_if(None).await
    }

    /// [`remove`](Self::remove); with `id`, only if it is that dataset.
    #[doc(hidden)]
    pub async fn remove_if(&self, id: Option<DatasetId>) -> Result<bool, Error> {
        match self.client.internal().write(Operation::RemoveDataset { name: self.name.clone(), id }).await? {
            Reply::DatasetRemoved { id: None } => Ok(false),
            Reply::DatasetRemoved { id: Some(id) } => {
                give_up(&self.client, id).await;
                Ok(true)
            }
            other => Err(failure(&other)),
        }
    }
}

impl fmt::Debug for Dataset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dataset").field("name", &String::from_utf8_lossy(&self.name)).finish_non_exhaustive()
    }
}

/// Tells the members that a dataset is removed or will never be sealed. Those that miss it learn it from the others.
pub(crate) async fn give_up(client: &Client, dataset: DatasetId) {
    tell_members(client, BlockRequest::GiveUp { dataset }, NOTICE_LIMIT).await;
}

/// Sends a request to each running member with data, and waits at most for `limit`.
pub(super) async fn tell_members(client: &Client, request: BlockRequest, limit: Duration) {
    let tell_all = async {
        let Ok(view) = client.internal().known_view().await else { return };
        let request = &Request::Blocks { swarm: view.swarm, request };
        let rpc = client.internal().rpc();
        let tell = async |member: &MemberView| {
            let until = client.internal().now() + DIAL_LIMIT;
            while let Err(RpcError::NotSent(_)) = rpc.call(member.node, request.clone(), limit).await
                && client.internal().now() < until
            {
                rpc.request_link(member.node, &member.addresses);
                tokio::time::sleep(DIAL_PAUSE).await;
            }
        };
        join_all(ALL_AT_ONCE, view.holders().map(tell).collect::<Vec<_>>()).await;
    };
    drop(tokio::time::timeout(limit, tell_all).await);
}

/// Why a dataset could not be written or read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DatasetError {
    /// A dataset of this name exists. Nothing was changed.
    #[error("a dataset of this name already exists")]
    Exists,
    /// No dataset of this name exists.
    #[error("there is no dataset of this name")]
    NotFound,
    /// The data does not match its format. No dataset was created.
    #[error(transparent)]
    Data(#[from] CutError),
    /// A record is not valid in this format: it contains a line end, or is too long. No dataset was created.
    #[error("the record is not valid in the format {0}")]
    Record(Format),
    /// The data is longer than a dataset can be. No dataset was created.
    #[error("the data is too long: a dataset has at most {} GiB, in {MAX_BLOCKS} blocks", MAX_DATASET_BYTES >> 30)]
    TooLong,
    /// The partition of the name has reached its limit of datasets. No dataset was created.
    #[error(
        "too many datasets: a partition has at most {}, and fewer if they are very large; delete some",
        roundtable_state_machine::MAX_DATASETS
    )]
    TooMany,
    /// Fewer than a majority of its replicas stored a block before the deadline, or a block was lost before the dataset
    /// was complete. No dataset was created.
    #[error("too few nodes stored a block, {stored} instead of {needed}{}", because(reason.as_ref()))]
    NotKept {
        /// The number of nodes that stored it.
        stored: usize,
        /// The majority of its replicas.
        needed: usize,
        /// Why a node refused it.
        reason: Option<BlockRefusal>,
    },
    /// For the deadline, the nodes have lacked a block or have been unreachable.
    #[error("block {number} was not found on any reachable node")]
    BlockMissing {
        /// The block's number in the dataset.
        number: u32,
    },
    /// The swarm dissolved into another during the operation.
    #[error("the swarm dissolved into another during the operation")]
    Dissolved,
    /// A request to the partition of the name failed. If it was to seal the dataset, [`Error::outcome`] says whether
    /// that may have happened.
    #[error(transparent)]
    Store(#[from] Error),
    /// The dataset was removed while it was being read.
    #[error("the dataset was deleted while it was being read")]
    Removed,
    /// Another dataset has taken the name while this one was being read, and the nodes no longer have the old blocks.
    #[error("the dataset was replaced while it was being read, and its old blocks are deleted by now")]
    Replaced,
    /// The dataset is not at the expected version. Nothing was changed.
    #[error("conflict: the dataset {}", version.map_or("does not exist".to_owned(), |it| format!("is at version {it}")))]
    Conflict {
        /// Its version; `None` if it doesn't exist.
        version: Option<Version>,
    },
    /// A sort or a job was given a dataset in [`Format::Bytes`]. Nothing was done.
    #[error(
        "the dataset is stored as bytes, without records: it has a line above 1 MiB, or was written as bytes"
    )]
    NoRecords,
    /// A node that may have a block is reachable, but has sent nothing of it for the deadline. No other node has sent it.
    #[error("block {number} did not arrive: the node {} is reachable, but doesn't send it", name(*node))]
    #[non_exhaustive]
    BlockStalled {
        /// The block's number in the dataset.
        number: u32,
        /// One such node.
        node: NodeId,
    },
}

impl DatasetError {
    /// Whether the failed operation may have been applied.
    pub fn outcome(&self) -> Outcome {
        if let Self::Store(error) = self { error.outcome() } else { Outcome::NotApplied }
    }

    /// As [`Error::is_retryable`].
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Store(error) => error.is_retryable(),
            other => matches!(
                other,
                Self::NotKept { .. }
                    | Self::BlockMissing { .. }
                    | Self::BlockStalled { .. }
                    | Self::Dissolved
                    | Self::Removed
                    | Self::Replaced
            ),
        }
    }
}

fn because(reason: Option<&BlockRefusal>) -> String {
    reason.map_or_else(String::new, |reason| format!(": {reason}"))
}
