//! A peer-to-peer key-value store and lock service.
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
//! node.leave().await;
//! # Ok(())
//! # }
//! ```
//!
//! # What you use
//!
//! - [`Node`] is a member of a swarm. [`NodeBuilder`] sets its port, secret, data
//!   directory and limits.
//! - [`TestSwarm`] gives a test a swarm of its own, in which it can crash and cut off nodes.
//! - [`Client`] reads and writes keys. Every node has one, and `Client::connect` uses a swarm without
//!   joining it.
//! - [`Lock`], [`RwLock`], [`Semaphore`] and
//!   [`Election`] exclude other processes of the swarm.
//! - [`Registration`] is a key that lives as long as its process, and [`Mirror`] a local copy of keys. [`Values`] reads
//!   and writes your own types.
//! - [`List`], [`Set`], [`Hash`](struct@Hash) and [`SortedSet`] are collections, and [`Subscription`] receives messages.
//! - [`redis::Listener`] answers Redis clients, in any language, for the whole swarm.
//! - [`http::Listener`] serves a live page, metrics, health and keys over HTTP.
//! - [`Dataset`] is data larger than a value: immutable, in blocks on several nodes.
//! - [`Sort`] sorts a dataset and [`Job`] runs a [`Program`] over one, on
//!   all nodes at once.
//! - [`Error`] says why an operation failed, and [`Error::outcome`] whether it
//!   may have been applied.
//!
//! # A service registry
//!
//! Each server registers a key, which goes when the server does. A mirror follows these keys through any outage.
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
//! holder may wake up after that, so pass the fencing token with each write: a key that the next holder has written
//! refuses the earlier token.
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
//! client.put_fenced("invoices/last", "1204", guard.token()).await?;
//! guard.release().await?;
//! # node.leave().await;
//! # Ok(())
//! # }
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
//! # node.leave().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Errors
//!
//! A failed write was either not applied, or its outcome is unknown because no answer came in time. A write that the
//! client repeats by itself is applied once.
//!
//! ```
//! # use roundtable::{Error, Outcome};
//! assert_eq!(Error::NoQuorum.outcome(), Outcome::NotApplied);
//! assert_eq!(Error::Unknown.outcome(), Outcome::MayBeApplied);
//! ```
//!
//! # A smaller build
//!
//! To leave out the command line, its crates and tokio's `test-util`, add this to your `.cargo/config.toml`:
//!
//! ```toml
//! [build]
//! rustflags = ["--cfg", "roundtable_without_cli"]
//! ```
//!
//! # What stays stable
//!
//! All that this documentation shows keeps compiling with every 0.1 release. Modules that it hides, such as `wire` and
//! `state_machine`, hold the types of the wire and the log. Their public names stay too, but their enums get new
//! variants with each [level](docs::upgrading): match those with a wildcard.
//!
//! # How it works
//!
//! [`docs`] explains the architecture, the guarantees and the formats.

#![forbid(unsafe_code)]
// Some of the lower layers serve only the command line.
#![cfg_attr(roundtable_without_cli, allow(dead_code, unused_imports))]

#[cfg(not(unix))]
compile_error!("Roundtable needs Linux or macOS: on Windows, build and run it in WSL");

// `docs/architecture.md` has the layers of these modules. `cfg_attr` keeps `missing_docs` at work in the hidden ones.
#[cfg_attr(doc, doc(hidden))]
pub mod access;
#[cfg_attr(doc, doc(hidden))]
pub mod blocks;
mod channels;
#[cfg(not(roundtable_without_cli))]
#[cfg_attr(doc, doc(hidden))]
pub mod cli;
#[cfg_attr(doc, doc(hidden))]
pub mod client;
#[cfg_attr(doc, doc(hidden))]
pub mod codec;
#[cfg_attr(doc, doc(hidden))]
pub mod compute;
#[cfg_attr(doc, doc(hidden))]
pub mod dataset;
pub mod docs;
mod future;
#[cfg_attr(doc, doc(hidden))]
pub mod hidden;
pub mod http;
#[cfg_attr(doc, doc(hidden))]
pub mod id;
mod invariant;
#[cfg_attr(doc, doc(hidden))]
pub mod invite;
#[cfg_attr(doc, doc(hidden))]
pub mod jobs;
mod legacy;
mod level;
#[cfg_attr(doc, doc(hidden))]
pub mod membership;
#[cfg(feature = "mutations")]
#[cfg_attr(doc, doc(hidden))]
pub mod mutation;
#[cfg(not(feature = "mutations"))]
mod mutation;
#[cfg_attr(doc, doc(hidden))]
pub mod net;
#[cfg_attr(doc, doc(hidden))]
pub mod node;
mod pace;
mod private;
pub mod redis;
#[cfg_attr(doc, doc(hidden))]
pub mod replication;
mod report;
mod request_map;
#[cfg_attr(doc, doc(hidden))]
pub mod ring;
#[cfg(test)]
mod seeds;
#[cfg_attr(doc, doc(hidden))]
pub mod sort;
#[cfg_attr(doc, doc(hidden))]
pub mod state_machine;
#[cfg_attr(doc, doc(hidden))]
pub mod storage;
mod sync;
mod table;
#[cfg_attr(doc, doc(hidden))]
pub mod tcp;
mod text;
#[cfg_attr(doc, doc(hidden))]
pub mod time;
pub mod tls;
#[cfg(feature = "wasm")]
#[cfg_attr(doc, doc(hidden))]
pub mod wasm;
#[cfg_attr(doc, doc(hidden))]
pub mod wire;

#[cfg(feature = "sim")]
#[doc(hidden)]
pub use node::sim;
#[doc(inline)]
pub use {
    access::{Rights, Secret, SecretError, TicketId},
    blocks::{Dataset, DatasetError, DatasetReader, DatasetWriter},
    channels::{Message, Subscription, SubscriptionBuilder},
    client::{
        AccessChanged, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, CacheStats, Change,
        Changes, Claim, ClaimView, Client, Committed, Condition, Contents, DEFAULT_DEADLINE, DEFAULT_LEASE,
        DEFAULT_TIMEOUT, Database, Election, Entries, Entry, Error, FileError, GrowError, Hash, KeyChange,
        KeyError, KeyErrorKind, Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard,
        LockMode, LockView, MAX_DEADLINE, Mirror, MirrorBuilder, NodeProgram, Outcome, RESTORE_LEAP,
        Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RwLock, Semaphore,
        Set, SortedSet, Take, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, Values,
    },
    compute::{AllValues, Limits, PairSink, Program, ProgramError, ProgramName, RecordSink, Value, sum},
    dataset::{DatasetSummary, Format},
    id::{DatasetId, FencingToken, NodeId, PartitionId, SessionId, SwarmId, Version},
    invite::Invitation,
    jobs::{
        DEFAULT_JOB_MEMORY, Job, JobError, JobProgress, JobStage, JobSummary, MIN_JOB_MEMORY, ProgramsError,
        Sort, SortError, SortProgress, SortStage, SortSummary, UploadError,
    },
    level::Level,
    membership::MemberState,
    net::{Net, Ticket, TicketError},
    node::{
        ConnectError, Connection, ConnectionBuilder, DataError, MemberChange, Node, NodeBuilder, NodeEvent,
        NodeRpc, Reach, StartError, TestSwarm,
    },
    sort::{Key as SortKey, Order},
    state_machine::{MAX_KEY_BYTES, MAX_VALUE_BYTES, SealedDataset},
    storage::Progress as LoadProgress,
    wire::{
        MemberView, MemoryStatus, NodeStatus, PartitionStatus, ProgramRef, Rpc, StorageStatus, SwarmState,
        SwarmView,
    },
};
