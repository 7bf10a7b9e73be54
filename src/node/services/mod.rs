//! What a member serves beside its partitions: blocks, jobs, channels, shards and invitations.
//!
//! Requests for these services don't enter the queue of the protocol task, so consensus never waits for them. Each
//! service bounds its own work. Those that ask other members use a client, so tests run them without a node. The
//! callers' side of each module has the same name in `roundtable-client`.

mod channels;
mod datasets;
mod invite;
mod jobs;
mod shards;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures::{FutureExt as _, TryFutureExt as _};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub(crate) use jobs::Programs;
pub use jobs::{Launcher, Offer, Offers};
pub use shards::ShardQueues;

use channels::Mailboxes;
use datasets::{Blocks, Scrub};
use invite::InvitationService;
use jobs::{Assignments, WorkQueue, Worker};
use roundtable_client::Client;
use roundtable_core::id::NodeId;
use roundtable_net::future::{Boxed, boxed};
use roundtable_storage::BlockStore;
use roundtable_wire::{
    BlockSpace, EncodedReport, NodeReport, NodeRequest, NodeResponse, Request, Response, RpcError,
};

/// The services of one node.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) blocks: Arc<Blocks>,
    pub(crate) work: WorkQueue,
    pub(crate) mailboxes: Arc<Mailboxes>,
    pub(crate) shards: ShardQueues,
    pub(crate) invitations: Arc<InvitationService>,
    /// The counter of the node's own clients.
    pub(crate) cache_hits: OnceLock<Arc<AtomicU64>>,
}

/// What the worker of a node needs to start.
pub(crate) struct WorkerSetup {
    pub(crate) assignments: Assignments,
    pub(crate) programs: Arc<Programs>,
    /// Bytes of memory for all tasks together.
    pub(crate) memory: u64,
}

/// The sender of a request, who waits for the response.
pub(crate) trait Requester: Send + Sync + 'static {
    /// Whether the link with the sender has ended.
    fn is_gone(&self) -> bool;

    fn respond(self, response: Response);
}

/// Who answers a request from within this process.
pub(crate) enum Asked<'a> {
    Service(Boxed<'a, Result<Response, RpcError>>),
    Protocol(Box<Request>),
}

impl Services {
    /// Creates the services, and the worker's end of its queue.
    pub(crate) fn new(store: BlockStore) -> (Arc<Self>, Assignments) {
        let (work, assignments) = WorkQueue::new();
        let services = Self {
            blocks: Blocks::new(store),
            work,
            mailboxes: Arc::default(),
            shards: ShardQueues::default(),
            invitations: Arc::default(),
            cache_hits: OnceLock::new(),
        };
        (Arc::new(services), assignments)
    }

    /// The response to a request for the number of cache hits.
    pub(crate) fn cache_hits(&self) -> Response {
        let hits = self.cache_hits.get().map_or(0, |hits| hits.load(Ordering::Relaxed));
        Response::Node(NodeResponse::CountCacheHits(hits))
    }

    /// The response to a request for the node's report, of which the protocol has given its part.
    pub(crate) fn report(&self, mut report: NodeReport) -> Response {
        let store = self.blocks.store();
        report.block_space =
            Some(BlockSpace { used: store.used(), limit: store.budget(), free: store.free() });
        Response::Node(NodeResponse::GetReport(EncodedReport(report)))
    }

    /// Starts the background tasks, which run until `stop`. Each that needs a client gets its own.
    pub(crate) fn spawn(
        &self,
        tasks: &mut JoinSet<()>,
        me: NodeId,
        new_client: impl Fn() -> Client,
        WorkerSetup { assignments, programs, memory }: WorkerSetup,
        stop: &CancellationToken,
    ) {
        let blocks = || Arc::clone(&self.blocks);
        let stop = || stop.clone();
        tasks.spawn(boxed(datasets::tend(me, new_client(), blocks(), stop())));
        tasks.spawn(boxed(Scrub { blocks: blocks(), stop: stop() }.run()));
        let worker = Worker {
            me,
            client: new_client(),
            blocks: blocks(),
            programs,
            memory,
            assignments,
            stop: stop(),
        };
        tasks.spawn(boxed(worker.run()));
    }

    /// Answers the request of a peer in the background, and counts its encoded `bytes` against the
    /// service's budget. Returns a request that is for no service.
    pub(crate) fn serve<R: Requester>(
        &self,
        request: Box<Request>,
        bytes: usize,
        peer: R,
    ) -> Option<(Box<Request>, R)> {
        let respond_to = |peer: R| move |response| peer.respond(response);
        match *request {
            Request::Blocks { swarm, request } => {
                self.blocks.serve(swarm, request, bytes, respond_to(peer));
            }
            Request::Node(NodeRequest::CountBlocks(request)) => {
                self.blocks.serve_count(request, respond_to(peer));
            }
            Request::Work { swarm, request } => {
                self.work.push_from_peer(swarm, request, bytes, respond_to(peer));
            }
            Request::Channels(request) => self.mailboxes.serve(request, respond_to(peer)),
            Request::Shards { pool, message } => {
                let peer = Arc::new(peer);
                let watched = Arc::clone(&peer);
                let is_gone = move || watched.is_gone();
                self.shards.serve(&pool, message, is_gone, move |response| {
                    Arc::into_inner(peer).expect("`is_gone` was dropped").respond(response);
                });
            }
            Request::Invite(request) => self.invitations.serve(request, respond_to(peer)),
            _ => return Some((request, peer)),
        }
        None
    }

    /// As [`serve`](Self::serve), for a request from within this process. It takes nothing from the budgets of peers,
    /// and its caller runs the future.
    pub(crate) fn ask(&self, request: Box<Request>) -> Asked<'_> {
        Asked::Service(match *request {
            Request::Blocks { swarm, request } => boxed(self.blocks.ask(swarm, request).map(Ok)),
            Request::Node(NodeRequest::CountBlocks(request)) => boxed(self.blocks.count(request).map(Ok)),
            Request::Work { swarm, request } => {
                let (respond, response) = oneshot::channel();
                // The caller may have given up.
                self.work.push(swarm, request, |response| drop(respond.send(response)));
                boxed(response.map_err(|_| RpcError::Lost("the node stopped")))
            }
            Request::Channels(request) => boxed(self.mailboxes.ask(request).map(Ok)),
            Request::Shards { pool, message } => boxed(self.shards.ask(&pool, message, || false).map(Ok)),
            Request::Invite(request) => boxed(self.invitations.ask(request).map(Ok)),
            _ => return Asked::Protocol(request),
        })
    }
}
