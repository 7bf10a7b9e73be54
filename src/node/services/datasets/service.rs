//! Serves a node's blocks, outside the protocol task, which must not wait for files or move bulk data.
//!
//! Each request uses a task and a blocking thread. The number of concurrent requests and their bytes are bounded;
//! further ones are refused.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::forwarder::ChainForwarder;
use super::given_up::GivenUp;
use roundtable_client::datasets::{BLOCK_LIMIT, LAGGARD_GRACE};
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{DatasetId, NodeId, SwarmId};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::{boxed, spawn_blocking};
use roundtable_protocol::{Handover, StoredBlocks, StrandedBlocks};
use roundtable_storage::{BlockAccess, BlockError, BlockStore, SwarmBlocks};
use roundtable_wire::{
    BlockCopy, BlockCount, BlockRefusal, BlockRequest, BlockResponse, BlockState, CountBlocks, DatasetTally,
    MAX_ASKED_BLOCKS, NodeResponse, Refusal, Response,
};
use tracing::warn;

/// Most requests about blocks that a node serves in parallel, and most that wait for its count.
const MAX_REQUESTS: usize = 64;
/// Most encoded bytes of the requests about blocks that a node serves in parallel.
const MAX_REQUEST_BYTES: usize = 64 << 20;
/// For how long after a dataset was given up or replaced a block that finds no room waits for that dataset's deletion.
const DELETION_TIME: Duration = Duration::from_secs(10);

/// The blocks that a node stores, and the service that answers requests for them.
#[derive(Debug)]
pub(crate) struct Blocks {
    store: Arc<BlockStore>,
    requests: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    tasks: TaskTracker,
    pub(super) onward: ChainForwarder,
    shared: Mutex<Shared>,
    started: Instant,
    /// Wakes the task of repair.
    changed: Notify,
    /// Wakes the task of upkeep.
    upkeep: Notify,
}

/// What the node's protocol task, the requests and the background tasks tell each other.
#[derive(Debug)]
struct Shared {
    /// While the node is leaving, it accepts no blocks.
    handover: Option<Handover>,
    braked: Option<Arc<BTreeSet<NodeId>>>,
    given_up: GivenUp,
    /// The datasets with blocks here that were replaced since repair last looked, and when the last one was.
    retired: BTreeSet<DatasetId>,
    retired_at: Option<Timestamp>,
    /// The length of the last block that the disk or the limit has refused, and why; until such a block fits.
    refused: Option<(u32, BlockRefusal)>,
    /// `None`: repair has not looked at the blocks yet.
    stranded: Option<StrandedBlocks>,
    tally: DatasetTally,
    count_requests: Vec<CountRequest>,
}

/// A request that waits for the node's count.
#[derive(Debug)]
pub(super) struct CountRequest {
    pub(super) afresh: bool,
    pub(super) respond: oneshot::Sender<Option<Box<BlockCount>>>,
}

impl Blocks {
    pub(crate) fn new(store: BlockStore) -> Arc<Self> {
        let shared = Shared {
            handover: None,
            braked: None,
            given_up: GivenUp::new(rand::random()),
            retired: BTreeSet::new(),
            retired_at: None,
            refused: None,
            stranded: None,
            tally: DatasetTally::default(),
            count_requests: Vec::new(),
        };
        Arc::new(Self {
            store: Arc::new(store),
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
            bytes: Arc::new(Semaphore::new(MAX_REQUEST_BYTES)),
            tasks: TaskTracker::new(),
            onward: ChainForwarder::new(),
            shared: Mutex::new(shared),
            started: Instant::now(),
            changed: Notify::new(),
            upkeep: Notify::new(),
        })
    }

    /// Why this node refuses requests for a swarm; `None` if it serves that swarm.
    pub(crate) fn refusal_of(&self, swarm: SwarmId) -> Option<Refusal> {
        match self.store.swarm() {
            Some(ours) if ours.depth_in(swarm).is_none() => Some(Refusal::OtherSwarm),
            Some(_) if self.store.status().0 != BlockAccess::Unread => None,
            _ => Some(Refusal::NotServing),
        }
    }

    pub(crate) fn store(&self) -> &Arc<BlockStore> {
        &self.store
    }

    /// Changes the node's swarm, and returns the directory of the previous one: see [`BlockStore::set_swarm`].
    pub(crate) fn set_swarm(&self, swarm: Option<SwarmId>) -> Option<SwarmBlocks> {
        let previous = self.store.set_swarm(swarm);
        let mut shared = lock(&self.shared);
        (shared.stranded, shared.tally) = (None, DatasetTally::default());
        self.upkeep.notify_one();
        self.note_change();
        previous
    }

    /// Notes whether the node is leaving, and the members that get no copies for now. Returns what the node must hand
    /// over before it leaves. Doesn't wait for the disk.
    pub(crate) fn note_duties(
        &self,
        handover: Option<Handover>,
        braked: Option<&Arc<BTreeSet<NodeId>>>,
    ) -> StoredBlocks {
        let mut shared = lock(&self.shared);
        if shared.handover != handover || shared.braked.as_ref().map(Arc::as_ptr) != braked.map(Arc::as_ptr) {
            (shared.handover, shared.braked) = (handover, braked.cloned());
            self.note_change();
        }
        match (self.store.status(), shared.stranded) {
            ((BlockAccess::Failed(_), _), _) => StoredBlocks::Unreadable,
            ((BlockAccess::Unread, _), _) => StoredBlocks::Unread,
            (_, None) if self.store.with_index(|index| !index.datasets().is_empty()) => StoredBlocks::Unread,
            ((_, count), stranded) => StoredBlocks::Counted { count, stranded: stranded.unwrap_or_default() },
        }
    }

    pub(super) fn duties(&self) -> (Option<Handover>, Option<Arc<BTreeSet<NodeId>>>) {
        let shared = lock(&self.shared);
        (shared.handover, shared.braked.clone())
    }

    pub(super) fn set_stranded(&self, swarm: SwarmId, stranded: StrandedBlocks) {
        lock(&self.shared).stranded = (self.store.swarm() == Some(swarm)).then_some(stranded);
    }

    pub(super) fn tally(&self) -> DatasetTally {
        lock(&self.shared).tally
    }

    pub(super) fn set_tally(&self, tally: DatasetTally) {
        lock(&self.shared).tally = tally;
    }

    pub(super) fn note_change(&self) {
        self.changed.notify_one();
    }

    /// Waits until there is news for repair.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Waits until there is news for upkeep.
    pub(super) async fn upkeep_needed(&self) {
        self.upkeep.notified().await;
    }

    /// The datasets that were given up since a cursor, each with the time since then. Advances the cursor.
    pub(super) fn given_up_since(&self, cursor: &mut Option<u64>) -> Vec<(DatasetId, Duration)> {
        let (notices, next) = lock(&self.shared).given_up.since(*cursor, self.now());
        *cursor = Some(next);
        notices
    }

    pub(super) fn take_retired(&self) -> BTreeSet<DatasetId> {
        std::mem::take(&mut lock(&self.shared).retired)
    }

    fn now(&self) -> Timestamp {
        Timestamp::ZERO + self.started.elapsed()
    }

    /// Why the node would refuse a block now.
    pub(super) fn refusal(&self) -> Option<BlockRefusal> {
        match self.store.status().0 {
            BlockAccess::Shared(why) | BlockAccess::Failed(why) => Some(BlockRefusal::Disk(why.to_string())),
            BlockAccess::Unread | BlockAccess::Open => lock(&self.shared).refused.clone().map(|(_, why)| why),
        }
    }

    /// Finds out whether the last refused block would be stored by now. Blocks the thread.
    pub(super) fn probe(&self) {
        let refused = lock(&self.shared).refused.clone();
        if refused.is_some_and(|(length, _)| self.store.probe(length).is_ok()) {
            lock(&self.shared).refused = None;
        }
    }

    /// The node's count without its blocks. `None`: it has not read their directory.
    pub(super) fn own_count(&self) -> Option<Box<BlockCount>> {
        let trouble = match self.store.status().0 {
            BlockAccess::Unread => return None,
            BlockAccess::Open => None,
            BlockAccess::Shared(why) | BlockAccess::Failed(why) => Some(why.to_string()),
        };
        let losses = self.store.with_index(|index| index.stamp().losses);
        Some(Box::new(BlockCount { losses, trouble, datasets: self.tally(), ..BlockCount::default() }))
    }

    pub(super) fn take_count_requests(&self) -> Vec<CountRequest> {
        std::mem::take(&mut lock(&self.shared).count_requests)
    }

    /// Responds to a [`CountBlocks`].
    pub(crate) async fn count(&self, CountBlocks { afresh }: CountBlocks) -> Response {
        let (respond, count) = oneshot::channel();
        {
            let mut shared = lock(&self.shared);
            if shared.count_requests.len() >= MAX_REQUESTS {
                return Response::Refused(Refusal::Overloaded);
            }
            shared.count_requests.push(CountRequest { afresh, respond });
        }
        self.note_change();
        Response::Node(NodeResponse::CountBlocks(count.await.ok().flatten()))
    }

    /// [`count`](Self::count) for a peer, in the background.
    pub(crate) fn serve_count(
        self: &Arc<Self>,
        request: CountBlocks,
        respond: impl FnOnce(Response) + Send + 'static,
    ) {
        let blocks = Arc::clone(self);
        self.tasks.spawn(boxed(async move { respond(blocks.count(request).await) }));
    }

    /// Answers the request of a peer, which has `request_bytes` encoded bytes, in the background.
    pub(crate) fn serve(
        self: &Arc<Self>,
        swarm: SwarmId,
        request: BlockRequest,
        request_bytes: usize,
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
            let response = blocks.answer(swarm, request, permit).await;
            drop(held);
            respond(response);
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
        let response = match request {
            BlockRequest::Put { block, name, checksum, bytes } => {
                self.put_after_deletions(BlockCopy { block, name, checksum, bytes }, permit).await
            }
            BlockRequest::Pass { copy, onward, needed } => {
                self.pass(copy, onward, needed.into(), permit).await
            }
            BlockRequest::Retire { dataset } => {
                if self.store.with_index(|index| index.datasets().contains_key(&dataset)) {
                    let mut shared = lock(&self.shared);
                    shared.retired.insert(dataset);
                    shared.retired_at = Some(self.now());
                    self.note_change();
                }
                Some(BlockResponse::Noted)
            }
            BlockRequest::Get { block } => {
                let get = move |blocks: &Self| match blocks.get(block) {
                    Ok((checksum, bytes)) => BlockResponse::Block { checksum, bytes },
                    Err(error) => BlockResponse::Refused(blocks.refusal_for(&error)),
                };
                self.on_thread(get, permit).await.map(|(response, _)| response)
            }
            BlockRequest::Verify { blocks: asked } => {
                let verify = move |blocks: &Self| {
                    BlockResponse::Verified(asked.iter().map(|it| blocks.verify(*it)).collect())
                };
                self.on_thread(verify, permit).await.map(|(response, _)| response)
            }
            BlockRequest::Held { blocks } if blocks.len() > MAX_ASKED_BLOCKS => {
                Some(BlockResponse::Refused(BlockRefusal::Limit))
            }
            BlockRequest::Held { blocks } => {
                Some(BlockResponse::Held(self.store.with_index(|index| index.held(&blocks))))
            }
            BlockRequest::Keep { dataset, numbers } => {
                let blocks: Vec<_> = numbers.into_iter().map(|number| BlockId { dataset, number }).collect();
                Some(BlockResponse::Held(self.store.with_index(|index| {
                    index.keep(dataset);
                    index.held(&blocks)
                })))
            }
            BlockRequest::Poll { cursor } => Some(BlockResponse::State(Box::new(self.state(cursor)))),
            BlockRequest::GiveUp { dataset } => {
                lock(&self.shared).given_up.push(dataset, self.now());
                self.note_change();
                Some(BlockResponse::Noted)
            }
        };
        response.map_or(Response::Refused(Refusal::NotServing), Response::Blocks)
    }

    /// Holds the permit until the work ends, even if the caller no longer waits. `None`: the node stops.
    async fn on_thread(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> BlockResponse + Send + 'static,
        permit: OwnedSemaphorePermit,
    ) -> Option<(BlockResponse, OwnedSemaphorePermit)> {
        let blocks = Arc::clone(self);
        spawn_blocking(move || (work(&blocks), permit)).await.ok()
    }

    /// Stores a block, and meanwhile passes it on.
    async fn pass(
        self: &Arc<Self>,
        copy: BlockCopy,
        onward: Vec<NodeId>,
        needed: usize,
        permit: OwnedSemaphorePermit,
    ) -> Option<BlockResponse> {
        let passed = self.onward.begin(copy.clone(), onward, needed.saturating_sub(1));
        let is_stored = self.put_after_deletions(copy, permit).await? == BlockResponse::Stored;
        let limit = if needed > usize::from(is_stored) { BLOCK_LIMIT } else { LAGGARD_GRACE };
        let onward = tokio::time::timeout(limit, passed).await.ok().and_then(Result::ok).unwrap_or_default();
        Some(BlockResponse::Passed { is_stored, onward })
    }

    /// Stores a block. If it finds no room just after a deletion or a replacement, tries again once repair knows of that.
    async fn put_after_deletions(
        self: &Arc<Self>,
        BlockCopy { block, name, checksum, bytes }: BlockCopy,
        permit: OwnedSemaphorePermit,
    ) -> Option<BlockResponse> {
        let put = move |blocks: &Self| blocks.put(block, &name, checksum, &bytes);
        let (response, permit) = self.on_thread(put.clone(), permit).await?;
        let follows_deletion = {
            let (shared, now) = (lock(&self.shared), self.now());
            let ages = [shared.given_up.age(now), shared.retired_at.map(|at| now.since(at))];
            ages.into_iter().flatten().any(|age| age < DELETION_TIME)
        };
        if !follows_deletion || !matches!(response, BlockResponse::Refused(BlockRefusal::Full { .. })) {
            return Some(response);
        }
        // A count waits for deletions.
        self.count(CountBlocks { afresh: false }).await;
        Some(self.on_thread(put, permit).await?.0)
    }

    fn put(&self, block: BlockId, name: &[u8], checksum: u32, bytes: &[u8]) -> BlockResponse {
        if lock(&self.shared).handover.is_some() {
            return BlockResponse::Refused(BlockRefusal::Leaving);
        }
        if name.is_empty() || name.len() > roundtable_state_machine::MAX_KEY_BYTES {
            return BlockResponse::Refused(BlockRefusal::Limit);
        }
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let Err(error) = self.store.put(block, name, checksum, bytes) else {
            lock(&self.shared).refused.take_if(|(refused, _)| *refused <= length);
            return BlockResponse::Stored;
        };
        let refusal = self.refusal_for(&error);
        if matches!(error, BlockError::Full | BlockError::Io(_))
            && lock(&self.shared).refused.replace((length, refusal.clone())).is_none()
        {
            warn!("a block of a dataset is not stored: {refusal}");
            self.upkeep.notify_one();
        }
        BlockResponse::Refused(refusal)
    }

    /// The checksum of a block, if the node's copy is intact and stays.
    fn verify(&self, block: BlockId) -> Option<u32> {
        let (checksum, _) = self.get(block).ok()?;
        self.store.with_index(|index| index.vouch(block)).then_some(checksum)
    }

    fn state(&self, mut cursor: Option<u64>) -> BlockState {
        let in_millis = |(id, age): (_, Duration)| (id, u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        BlockState {
            stamp: self.store.with_index(|index| index.stamp()),
            refusal: self.refusal(),
            given_up: self.given_up_since(&mut cursor).into_iter().map(in_millis).collect(),
            cursor: cursor.unwrap_or_default(),
        }
    }

    /// Reads a block. After a failure, repair reads it again or replaces it. Blocks the thread.
    pub(crate) fn get(&self, block: BlockId) -> Result<(u32, Bytes), BlockError> {
        let had_flaw =
            self.store.with_index(|index| index.get(block)).is_some_and(|stored| stored.flaw.is_some());
        let result = self.store.get(block);
        let (dataset, number) = (block.dataset, block.number);
        match &result {
            Err(BlockError::Damaged(why)) if !had_flaw => warn!(%dataset, number, why, "a block is damaged"),
            Err(BlockError::Io(error)) if !had_flaw => {
                warn!(%dataset, number, %error, "a block can't be read now");
            }
            _ => return result,
        }
        self.note_change();
        result
    }

    fn refusal_for(&self, error: &BlockError) -> BlockRefusal {
        match error {
            BlockError::NotHeld | BlockError::Damaged(_) | BlockError::NoSwarm => BlockRefusal::NoBlock,
            BlockError::Full => BlockRefusal::Full { limit: self.store.budget() },
            BlockError::Mismatch => BlockRefusal::Mismatch,
            error => BlockRefusal::Disk(error.to_string()),
        }
    }
}
