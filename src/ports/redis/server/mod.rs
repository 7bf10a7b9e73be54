//! What all connections of a server share.

mod batch_sizes;
mod channels;
mod commit_queue;
mod failover;
mod masters;
mod notifications;
mod publish_order;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use rand::RngExt as _;
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;

use super::budget::{Budget, Reads};
use super::scripts::Scripts;
pub(super) use batch_sizes::{BatchRoom, BatchSizes};
pub(super) use channels::{Channels, SWITCH_MASTER, Subscriber};
pub(super) use commit_queue::{CommitQueues, Deadline, Dequeued, QueueHead, QueuedCommit};
pub(super) use failover::{Failover, ip_of, reachable};
pub(super) use notifications::Selection;
pub(super) use publish_order::{PublishOrder, PublishPermit};
use roundtable_client::Client;
use roundtable_client::internal::ListBudget;
use roundtable_core::time::{Clock, Timestamp};

/// Up to this many pipelines of a server commit separately at the same time, unless they conflict.
const MAX_LONE_PIPELINES: usize = 4;
/// Longest file with a password.
const MAX_PASSWORD_FILE_BYTES: usize = 64 * 1024;

/// The password of a server. Only its hash is kept, and compared.
#[derive(Clone, PartialEq, Eq)]
pub struct Password([u8; 32]);

impl Password {
    /// A password that clients give with `AUTH`.
    pub fn new(password: impl AsRef<[u8]>) -> Self {
        Self(Sha256::digest(password).into())
    }

    /// Reads a password from a file, without the space and line ends around it.
    ///
    /// # Errors
    /// If the file cannot be read, is longer than 64 KiB or holds no password.
    pub fn from_file(path: &Path) -> std::io::Result<Self> {
        let wrong = |why: &str| std::io::Error::new(std::io::ErrorKind::InvalidData, why.to_owned());
        let text =
            roundtable_core::text::Reader::new(std::fs::File::open(path)?)?.bytes(MAX_PASSWORD_FILE_BYTES)?;
        match text.trim_ascii() {
            [] => Err(wrong("the file is empty: write a password into it")),
            password => Ok(Self::new(password)),
        }
    }
}

impl std::fmt::Debug for Password {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Password(..)")
    }
}

/// What a server counts.
#[derive(Debug, Default)]
pub(super) struct ServerCounters {
    pub(super) clients: AtomicUsize,
    pub(super) blocked_clients: AtomicUsize,
    pub(super) sessions: AtomicU64,
    pub(super) connections: AtomicU64,
    pub(super) commands: AtomicU64,
    pub(super) input_bytes: AtomicU64,
    pub(super) output_bytes: AtomicU64,
}

/// A connection, as `CLIENT LIST` shows it.
#[derive(Debug)]
pub(super) struct ClientInfo {
    pub(super) began: Timestamp,
    pub(super) is_subscriber: bool,
    /// The fields before and after its age.
    pub(super) fields: [String; 2],
}

/// What all connections of a server share.
#[derive(Debug)]
pub(super) struct ServerState {
    pub(super) password: Option<Password>,
    /// Identifies this run of the server, in 40 hexadecimal digits.
    pub(super) run_id: String,
    /// Where it listens.
    pub(super) address: SocketAddr,
    pub(super) max_clients: usize,
    pub(super) started: Timestamp,
    pub(super) failover: Failover,
    pub(super) counters: ServerCounters,
    /// All connections, by their ids.
    pub(super) descriptions: Mutex<BTreeMap<u64, ClientInfo>>,
    pub(super) budget: Budget,
    pub(super) reads: Reads,
    /// The memory for the pages of all `KEYS` that are under way.
    pub(super) lists: ListBudget,
    pub(super) queues: CommitQueues,
    pub(super) lone_pipelines: Semaphore,
    pub(super) batch_sizes: BatchSizes,
    /// So many of the next pipelines of `GET` run as transactions.
    pub(super) gets_to_skip: AtomicUsize,
    /// So many of the next short groups run one by one, by the hash of their key.
    short_groups_to_skip: [AtomicU16; 256],
    pub(super) channels: Arc<Channels>,
    pub(super) publish_order: PublishOrder,
    pub(super) scripts: Scripts,
    /// The latest time that a client was told.
    unix_us: AtomicU64,
}

impl ServerState {
    /// How many of the next short groups on this key run one by one. Keys may share the count.
    pub(super) fn short_groups_to_skip(&self, key: &[u8]) -> &AtomicU16 {
        &self.short_groups_to_skip[crc32c::crc32c(key) as usize % self.short_groups_to_skip.len()]
    }

    pub(super) fn new(password: Option<Password>, address: SocketAddr, max_clients: usize) -> Self {
        let failover = Failover::new(password.is_some());
        let digits = [0; 5].map(|_| format!("{:08x}", rand::rng().random::<u32>()));
        let budget = Budget::default();
        Self {
            password,
            run_id: digits.concat(),
            address,
            max_clients,
            reads: Reads::of_server(),
            lists: ListBudget::of_port(),
            started: Clock.now(),
            failover,
            counters: ServerCounters::default(),
            descriptions: Mutex::default(),
            channels: Arc::new(Channels::new(budget.clone())),
            budget,
            queues: CommitQueues::default(),
            lone_pipelines: Semaphore::new(MAX_LONE_PIPELINES),
            batch_sizes: BatchSizes::default(),
            gets_to_skip: AtomicUsize::new(0),
            short_groups_to_skip: std::array::from_fn(|_| AtomicU16::new(0)),
            publish_order: PublishOrder::default(),
            scripts: Scripts::default(),
            unix_us: AtomicU64::new(0),
        }
    }

    /// Microseconds since 1970, and never the same twice. If the machine's clock is set back, this waits for it.
    pub(super) fn unix_us(&self) -> u64 {
        self.unix_us.fetch_max(Clock::unix_us(), Ordering::Relaxed);
        self.unix_us.fetch_add(1, Ordering::Relaxed)
    }

    /// Does the server's work in the background.
    pub(super) async fn run(self: Arc<Self>, client: Client) {
        let failover = self.failover.run(&client, self.address, &self.channels, &self.counters.clients);
        tokio::join!(
            self.channels.receive_messages(&client),
            self.channels.receive_events(&client),
            failover
        );
    }
}
