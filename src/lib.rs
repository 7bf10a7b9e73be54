//! A peer-to-peer key-value store and lock service.
//!
//! Depend on a copy of the repository, and on tokio:
//!
//! ```toml
//! [dependencies]
//! roundtable = { path = "../roundtable" }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! Start a node in your process. It finds the other nodes of its swarm, and each key is replicated on three of them. By
//! default a swarm is the nodes of one user on one machine; [`NodeBuilder`] opens it to a network.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let machine = tempfile::tempdir()?;
//! use roundtable::Node;
//!
//! let node = Node::builder()
//! #   .port(0).runtime_directory(machine.path().join("run"))
//!     .start()
//!     .await?;
//! node.ready().await;
//!
//! let client = node.client();
//! let version = client.put("greeting", "hello").await?;
//! client.compare_and_swap("greeting", Some(version), "good day").await?;
//! let entry = client.get("greeting").await?.expect("written above");
//! assert_eq!(entry.value, b"good day");
//!
//! node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # What you use
//!
//! [`Node`] is a member of a swarm, and [`NodeBuilder`] sets its port, secret, data directory and limits. [`Client`] does
//! all the rest. Every node has one, and `Client::connect` uses a swarm without joining it. [`TestSwarm`] gives a test a
//! swarm of its own, in which it can crash, pause and cut off nodes. [`roundtable sandbox`](docs::sandbox) gives one to an
//! unchanged program.
//!
//! The other names are listed by task. Each is also at the root, so `roundtable::Lock` is `roundtable::locks::Lock`.
//!
//! | to | see |
//! |---|---|
//! | read, write and watch keys, as bytes or as your own types | [`keys`] |
//! | keep lists, sets, hashes and queues | [`collections`] |
//! | change several keys at once | [`transactions`] |
//! | exclude other processes, or elect a leader | [`locks`] |
//! | register services, and follow them or a configuration | [`registry`] |
//! | publish and subscribe | [`channels`] |
//! | give each room, device or cart one process that owns it | [`shards`] |
//! | store data larger than a value | [`datasets`] |
//! | sort a dataset or run a program over it, on all nodes | [`computing`] |
//! | serve clients in any language | [`redis`], [`http`], [`tls`] |
//! | start nodes, and connect to them | [`nodes`] |
//! | limit what clients may do | [`tickets`] |
//! | list the members, and follow who comes and goes | [`members`] |
//! | inspect, grow and upgrade a swarm | [`swarm`] |
//! | back up and restore | [`backups`] |
//!
//! # A service registry
//!
//! Each server registers a key, which disappears when the server dies. If the server was only paused, it registers the
//! key again. A mirror follows these keys through any outage.
//!
//! ```
//! async fn registry(client: roundtable::Client) -> Result<(), roundtable::KeyError> {
//!     let _me = client.register("web/1", "10.0.0.7:80").await?;
//!     let mut web = client.mirror("web/").await?;
//!     loop {
//!         for server in web.values() {
//!             println!("alive: {:?}", server.as_str());
//!         }
//!         web.changed().await?;
//!     }
//! }
//! ```
//!
//! # Live configuration
//!
//! Typed values are JSON, so `roundtable put config/web '{"workers": 8}'` reaches this program:
//!
//! ```
//! #[derive(Debug, serde::Deserialize)]
//! struct Settings { workers: u32 }
//!
//! async fn config(client: roundtable::Client) -> Result<(), roundtable::KeyError> {
//!     let mut config = client.json::<Settings>().mirror("config/").await?;
//!     loop {
//!         println!("{:?}", config.get("config/web"));
//!         config.changed().await?;
//!     }
//! }
//! ```
//!
//! # Locks
//!
//! A lock has one holder in the whole swarm. If the holder crashes, the lock is free when its lease is over. A paused
//! holder may wake up after that, so write through [`LockGuard::held`]: such a write commits only while you hold
//! the lock.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let machine = tempfile::tempdir()?;
//! # let node = roundtable::Node::builder()
//! #     .port(0).runtime_directory(machine.path().join("run")).start().await?;
//! # node.ready().await;
//! # let client = node.client();
//! let guard = client.lock("invoices").acquire().await?;
//! guard.held().put("invoices/last", "1204").await?;
//! guard.release().await?;
//! # node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Shards
//!
//! Each process that serves a pool owns some of its shards, and a request reaches the owner of its key. A shard has at
//! most one owner at a time. What an owner has not saved is lost when its shard moves: `examples/shards.rs` saves it.
//!
//! ```
//! async fn serve(client: roundtable::Client) -> Result<(), roundtable::ShardError> {
//!     client.shards("carts").serve(async |mut shard| {
//!         while let Some(request) = shard.next().await {
//!             request.reply(format!("shard {} has your cart", shard.number()));
//!         }
//!         Ok(())
//!     }).await
//! }
//!
//! async fn ask(client: roundtable::Client) -> Result<Vec<u8>, roundtable::ShardError> {
//!     client.shards("carts").request("ann", "add soup").await
//! }
//! ```
//!
//! # Datasets and jobs
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let machine = tempfile::tempdir()?;
//! # let node = roundtable::Node::builder()
//! #     .port(0).runtime_directory(machine.path().join("run")).start().await?;
//! # node.ready().await;
//! # let client = node.client();
//! use roundtable::Format;
//!
//! let mut writer = client.dataset("text").create(Format::Lines).await?;
//! writer.write(b"to be or not to be\n").await?;
//! writer.finish().await?;
//!
//! let (counts, _) = client.job("word-count").input("text").collect(|_progress| {}).await?;
//! assert_eq!(counts.len(), 4);
//! # node.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Errors
//!
//! A failed write was either not applied, or its outcome is unknown because no answer came in time. A write that the
//! client repeats by itself is applied once. The errors of keys, transactions, locks, shards and datasets all have
//! [`outcome`](Error::outcome) and [`is_retryable`](Error::is_retryable).
//!
//! ```
//! # use roundtable::{Error, Outcome};
//! assert_eq!(Error::NoQuorum.outcome(), Outcome::NotApplied);
//! assert_eq!(Error::Unknown.outcome(), Outcome::MayBeApplied);
//! assert!(Error::NoQuorum.is_retryable() && !Error::Unknown.is_retryable());
//! ```
//!
//! # A smaller build
//!
//! This crate builds the whole program. Depend on a part of it instead, and find the same names there:
//!
//! | your program | crate |
//! |---|---|
//! | only connects to a swarm | `roundtable-client` |
//! | embeds a node | `roundtable-node` |
//! | serves Redis or HTTP clients | `roundtable-ports`, beside one of these |
//!
//! With `default-features = false`, this crate builds without the command line (feature `cli`).
//!
//! # Windows
//!
//! The library is written for Linux, macOS and Windows, and one swarm may have nodes of all three. [`docs::windows`]
//! says what differs there, and [`docs::testing`] what is tested on each system.
//!
//! # What stays stable
//!
//! 1. **A program or script that follows the user documentation of the last release keeps working.** That documentation
//!    is README, the manual, `--help`, the examples and the visible pages of this API. A release breaks such a use only
//!    where users gain, and its changelog gives the upgrade step. A wrong result, a loss of data or a leak under default
//!    settings is always such a case.
//! 2. **Data that any release has stored opens whole**, unchanged or through a tested migration.
//! 3. **A swarm of the last release can be [upgraded](docs::upgrading) while it serves**, and put back before
//!    `upgrade finish`. The last release's clients work with it.
//!
//! Everything else may change: hidden items, undocumented options, log targets, and messages that the last release never
//! sends.
//!
//! # How it works
//!
//! [`docs`] explains the architecture, the guarantees and the formats.

#![forbid(unsafe_code)]

pub mod docs;

#[cfg(feature = "cli")]
#[doc(hidden)]
pub use roundtable_cli as cli;
#[doc(inline)]
pub use {
    roundtable_client::{Client, Error, KeyError, KeyErrorKind, Outcome},
    roundtable_node::{Node, NodeBuilder, TestSwarm},
    roundtable_ports::{http, redis, tls},
};

// The other names are at the root too, but the documentation shows them only in the modules below.
#[doc(hidden)]
pub use {
    roundtable_client::api::*,
    roundtable_node::{MemberChange, NodeEvent, Reach, ReplicaCount},
};

/// Keys as bytes or as your own types: [`Client::get`], [`Client::put`], [`Client::watch`], [`Client::json`].
pub mod keys {
    #[doc(inline)]
    pub use roundtable_client::{
        BulkError, CacheStats, Changes, Contents, DEFAULT_DEADLINE, DEFAULT_TIMEOUT, Entries, Entry,
        IntoBytes, IntoPair, KeyChange, KeyName, Kind, LimitError, MAX_DEADLINE, MAX_KEY_BYTES,
        MAX_VALUE_BYTES, ScanError, Update, Values, Version,
    };
}

/// Lists, sets, hashes and sorted sets, which Redis clients share: [`Client::list`] and its like.
pub mod collections {
    #[doc(inline)]
    pub use roundtable_client::{Database, Hash, List, Set, SortedSet, Take};
}

/// Several keys at one moment: [`Client::transact`] and [`Client::transaction`].
pub mod transactions {
    #[doc(inline)]
    pub use roundtable_client::{
        Attempt, AttemptValues, Change, Committed, Condition, Transaction, TransactionError,
    };
}

/// Locks, semaphores and elections: [`Client::lock`] and its like.
pub mod locks {
    #[doc(inline)]
    pub use roundtable_client::{
        Claim, ClaimView, DEFAULT_LEASE, Election, FencingToken, Held, HeldValues, Leader, Leadership, Lock,
        LockError, LockGuard, LockMode, LockView, RwLock, Semaphore, SessionId,
    };
}

/// Keys that live as long as their process, and local copies of keys: [`Client::register`] and [`Client::mirror`].
pub mod registry {
    #[doc(inline)]
    pub use roundtable_client::{Mirror, MirrorBuilder, MirrorChange, Registration, RegistrationBuilder};
}

/// Publish and subscribe: [`Client::publish`] and [`Client::subscribe`].
pub mod channels {
    #[doc(inline)]
    pub use roundtable_client::{Message, Subscription, SubscriptionBuilder};
}

/// One owner for each part of your application, and requests that reach it: [`Client::shards`].
pub mod shards {
    #[doc(inline)]
    pub use roundtable_client::{
        Owner, PoolMember, Serve, Shard, ShardError, ShardRequest, ShardResult, Shards, hangup_signal,
        shutdown_signal,
    };
}

/// Data larger than a value, immutable and in blocks on several nodes: [`Client::dataset`].
pub mod datasets {
    #[doc(inline)]
    pub use roundtable_client::{
        BlockInfo, BlockRecords, BlockRefusal, CutError, Dataset, DatasetError, DatasetId, DatasetReader,
        DatasetSummary, DatasetWriter, Format, RecordError, SealedDataset,
    };
}

/// Sorts and programs that run on all nodes at once: [`Client::sort`] and [`Client::job`].
pub mod computing {
    #[doc(inline)]
    pub use roundtable_client::{
        AllValues, DEFAULT_JOB_MEMORY, FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary,
        Limits, MIN_JOB_MEMORY, Order, PairSink, Program, ProgramError, ProgramName, ProgramNameError,
        ProgramRef, ProgramSite, ProgramsError, RecordSink, Sort, SortError, SortKey, SortProgress,
        SortStage, SortSummary, UploadError, Value, WorkError, sum,
    };
}

/// The options, events and errors of a [`Node`], and connections without one.
pub mod nodes {
    #[doc(inline)]
    pub use roundtable_client::{
        AddressError, ConnectError, Connection, ConnectionBuilder, DataError, DataFileError, LoadProgress,
        NetError, OpenError, PartitionCountError, StartError, StoreError, ZoneError,
    };
    #[doc(inline)]
    pub use roundtable_node::{MemberChange, NodeEvent, Reach, ReplicaCount};
}

/// Who may use a swarm, and for what: [`Client::issue_ticket`] and its like.
pub mod tickets {
    #[doc(inline)]
    pub use roundtable_client::{
        AccessChanged, CodeError, Grant, Hidden, Invitation, InvitationState, RedeemError, Rights, Secret,
        SecretError, Ticket, TicketError, TicketId,
    };
}

/// The members of a swarm, with their labels: [`Client::members`].
pub mod members {
    #[doc(inline)]
    pub use roundtable_client::{
        LabelError, Labels, MAX_LABELS_BYTES, MemberEvent, MemberEvents, MemberInfo, Members, Presence,
    };
}

/// The state of a swarm, its growth, its upgrades and its recovery: [`Client::view`], [`Client::status`],
/// [`Client::grow`], [`Client::recovery`].
pub mod swarm {
    #[doc(inline)]
    pub use roundtable_client::{
        GrowError, KeyPlacement, KeyRule, Level, MemberState, MemberView, MemoryStatus, NodeId, NodeProgram,
        NodeStatus, ParseIdError, PartitionId, PartitionStatus, RecoveryError, RecoveryReport, StorageStatus,
        SwarmId, SwarmRecovery, SwarmState, SwarmView, UpgradeError, UpgradeStatus,
    };
}

/// [`Client::backup`] and [`Client::restore`].
pub mod backups {
    #[doc(inline)]
    pub use roundtable_client::{
        BackupError, BackupProgress, BackupSummary, FileError, RESTORE_LEAP, RestoreError, RestoreProgress,
        RestoreSummary, RestoredTickets,
    };
}
