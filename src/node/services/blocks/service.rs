//! Serves a node's blocks, outside the core task, which must not wait for files or move bulk data.
//!
//! Each request uses a task and a blocking thread. The number of concurrent requests and their bytes are bounded;
//! further ones are refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::TaskTracker;

use super::older::Wanted;
use crate::protocol::StoredBlocks;
use roundtable_core::batch::dataset::BlockId;
use roundtable_core::future::{boxed, spawn_blocking};
use roundtable_core::id::{DatasetId, NodeId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::storage::{BlockError, BlockStore};
use roundtable_core::sync::lock;
use roundtable_core::wire::{BlockRefusal, BlockRequest, BlockResponse, MAX_ASKED_BLOCKS, Refusal, Response};

/// Most requests about blocks that a node serves in parallel.
const MAX_REQUESTS: usize = 64;
/// Most encoded bytes of the requests about blocks that a node serves in parallel.
const MAX_REQUEST_BYTES: usize = 64 << 20;
/// Most damaged blocks that wait to be fetched from other replicas. The other replicas find further ones missing.
const MAX_TO_HEAL: usize = 1024;
/// Most given-up datasets that wait to be checked. Further ones are checked when their TTL is over.
const MAX_GIVEN_UP: usize = 1024;

/// The blocks that a node stores, and the service that answers requests for them.
#[derive(Debug)]
pub(crate) struct Blocks {
    store: Arc<BlockStore>,
    /// Whether the last attempt to enter a swarm could read the store's directory; `None` until the first has ended.
    was_readable: Mutex<Option<bool>>,
    requests: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    tasks: TaskTracker,
    /// Damaged blocks, with the names of their datasets.
    to_heal: Mutex<BTreeMap<BlockId, Vec<u8>>>,
    /// Datasets that were reported as removed or never to be sealed.
    given_up: Mutex<BTreeSet<DatasetId>>,
    /// Notified when the repair task should check the blocks.
    look: Notify,
    leaving: AtomicBool,
    braked: Mutex<Option<Arc<BTreeSet<NodeId>>>>,
    /// The queue of the task that fetches blocks which older clients ask for here, though other nodes store them.
    fetcher: OnceLock<mpsc::Sender<Wanted>>,
}

impl Blocks {
    pub(crate) fn new(store: BlockStore) -> Arc<Self> {
        Arc::new(Self {
            store: Arc::new(store),
            was_readable: Mutex::default(),
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
            bytes: Arc::new(Semaphore::new(MAX_REQUEST_BYTES)),
            tasks: TaskTracker::new(),
            to_heal: Mutex::default(),
            given_up: Mutex::default(),
            look: Notify::new(),
            leaving: AtomicBool::new(false),
            braked: Mutex::default(),
            fetcher: OnceLock::new(),
        })
    }

    /// Why this node refuses requests for a swarm; `None` if it serves that swarm.
    pub(crate) fn refusal_of(&self, swarm: SwarmId) -> Option<Refusal> {
        match self.store.swarm() {
            Some(ours) if ours.depth_in(swarm).is_some() => None,
            Some(_) => Some(Refusal::OtherSwarm),
            None => Some(Refusal::NotServing),
        }
    }

    pub(crate) fn store(&self) -> &Arc<BlockStore> {
        &self.store
    }

    /// Lets the store enter a swarm, and find its blocks. Blocks the thread.
    pub(super) fn enter(&self, swarm: SwarmId) -> Result<(), BlockError> {
        let entered = self.store.enter(swarm);
        *lock(&self.was_readable) = Some(entered.is_ok());
        entered
    }

    /// What the node must hand over before it leaves. Doesn't wait for the disk.
    pub(crate) fn stored(&self) -> StoredBlocks {
        match *lock(&self.was_readable) {
            None => StoredBlocks::Unread,
            Some(false) => StoredBlocks::Unreadable,
            Some(true) => StoredBlocks::Counted(self.store.count()),
        }
    }

    /// Sets whether the node is leaving and so accepts no more blocks.
    pub(crate) fn set_leaving(&self, leaving: bool) {
        self.leaving.store(leaving, Ordering::Relaxed);
    }

    /// Sets the members that get no copies for now, because the ring lacks others that are likely to return.
    pub(crate) fn set_braked(&self, members: Option<Arc<BTreeSet<NodeId>>>) {
        let is_off = members.is_none();
        if std::mem::replace(&mut *lock(&self.braked), members).is_some() && is_off {
            self.look.notify_one();
        }
    }

    pub(super) fn is_braked(&self, node: NodeId) -> bool {
        lock(&self.braked).as_ref().is_some_and(|members| members.contains(&node))
    }

    /// Waits until a check of the blocks is requested.
    pub(crate) async fn check_requested(&self) {
        self.look.notified().await;
    }

    /// Takes the damaged blocks found since the last call.
    pub(crate) fn damaged(&self) -> BTreeMap<BlockId, Vec<u8>> {
        std::mem::take(&mut *lock(&self.to_heal))
    }

    /// Takes the datasets given up since the last call.
    pub(crate) fn given_up(&self) -> BTreeSet<DatasetId> {
        std::mem::take(&mut *lock(&self.given_up))
    }

    /// From now on, this task fetches blocks for older clients.
    pub(super) fn fetch_by(&self, fetcher: mpsc::Sender<Wanted>) {
        self.fetcher.get_or_init(|| fetcher);
    }

    /// Answers the request of a peer of this level, which has `request_bytes` encoded bytes, in the background.
    pub(crate) fn serve(
        self: &Arc<Self>,
        swarm: SwarmId,
        request: BlockRequest,
        request_bytes: usize,
        level: Level,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        let request_bytes = u32::try_from(request_bytes).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.requests).try_acquire_owned();
        let held = Arc::clone(&self.bytes).try_acquire_many_owned(request_bytes);
        let (Ok(permit), Ok(held)) = (permit, held) else {
            return respond(Response::Refused(Refusal::Overloaded));
        };
        let blocks = Arc::clone(self);
        self.tasks.spawn(boxed(async move {
            let wanted = match request {
                // Such a client looks for blocks on the ring of partitions.
                BlockRequest::Get { block } if !level.spreads_replicas() => {
                    blocks.fetcher.get().map(|to| (to, block))
                }
                _ => None,
            };
            let response = blocks.answer(swarm, request, permit).await;
            drop(held);
            match (wanted, response) {
                (Some((fetcher, block)), Response::Blocks(BlockResponse::Refused(BlockRefusal::NoBlock))) => {
                    match fetcher.try_reserve() {
                        Ok(permit) => permit.send(Wanted { block, respond: Box::new(respond) }),
                        Err(_) => respond(Response::Refused(Refusal::Overloaded)),
                    }
                }
                (_, response) => respond(response),
            }
        }));
    }

    /// Answers a request from within this process.
    pub(crate) async fn ask(self: &Arc<Self>, swarm: SwarmId, request: BlockRequest) -> Response {
        match Arc::clone(&self.requests).acquire_owned().await {
            Ok(permit) => self.answer(swarm, request, permit).await,
            Err(_) => Response::Refused(Refusal::NotServing),
        }
    }

    async fn answer(
        self: &Arc<Self>,
        swarm: SwarmId,
        request: BlockRequest,
        permit: OwnedSemaphorePermit,
    ) -> Response {
        if let Some(refusal) = self.refusal_of(swarm) {
            return Response::Refused(refusal);
        }
        let blocks = Arc::clone(self);
        let work = move || {
            let response = blocks.work(request);
            // Held until the work ends, even if the caller no longer waits.
            drop(permit);
            response
        };
        match spawn_blocking(work).await {
            Ok(response) => Response::Blocks(response),
            Err(_) => Response::Refused(Refusal::NotServing),
        }
    }

    fn work(&self, request: BlockRequest) -> BlockResponse {
        match request {
            BlockRequest::Put { .. } if self.leaving.load(Ordering::Relaxed) => {
                BlockResponse::Refused(BlockRefusal::Leaving)
            }
            BlockRequest::Put { block, name, checksum, bytes } => {
                if name.is_empty() || name.len() > roundtable_core::state_machine::MAX_KEY_BYTES {
                    return BlockResponse::Refused(BlockRefusal::Limit);
                }
                match self.store.put(block, &name, checksum, &bytes) {
                    Ok(()) => BlockResponse::Stored,
                    Err(error) => BlockResponse::Refused(self.refusal(&error)),
                }
            }
            BlockRequest::Get { block } => match self.get(block) {
                Ok((checksum, bytes)) => BlockResponse::Block { checksum, bytes },
                Err(error) => BlockResponse::Refused(self.refusal(&error)),
            },
            BlockRequest::Held { blocks } if blocks.len() > MAX_ASKED_BLOCKS => {
                BlockResponse::Refused(BlockRefusal::Limit)
            }
            BlockRequest::Held { blocks } => BlockResponse::Held(self.store.held(&blocks)),
            BlockRequest::GiveUp { dataset } => {
                let mut given_up = lock(&self.given_up);
                if given_up.len() < MAX_GIVEN_UP {
                    given_up.insert(dataset);
                }
                drop(given_up);
                self.look.notify_one();
                BlockResponse::Noted
            }
        }
    }

    /// Reads a block. Notes a damaged one, to be fetched from another replica. Blocks the thread.
    pub(crate) fn get(&self, block: BlockId) -> Result<(u32, Bytes), BlockError> {
        let result = self.store.get(block);
        if let Err(BlockError::Damaged { why, name }) = &result {
            roundtable_core::log::warn!(dataset = %block.dataset, number = block.number, why, "a block is damaged");
            let mut to_heal = lock(&self.to_heal);
            if to_heal.len() < MAX_TO_HEAL {
                to_heal.insert(block, name.clone());
            }
            drop(to_heal);
            self.look.notify_one();
        }
        result
    }

    fn refusal(&self, error: &BlockError) -> BlockRefusal {
        match error {
            BlockError::NotHeld | BlockError::Damaged { .. } | BlockError::NoSwarm => BlockRefusal::NoBlock,
            BlockError::Full => BlockRefusal::Full { limit: self.store.budget() },
            BlockError::Mismatch => BlockRefusal::Mismatch,
            error => BlockRefusal::Disk(error.to_string()),
        }
    }
}
