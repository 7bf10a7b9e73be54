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
//! This crate builds the whole program. Depend on a part of it instead, and find the same names there:
//!
//! | your program | crate |
//! |---|---|
//! | only connects to a swarm | `roundtable-client` |
//! | embeds a node | `roundtable-node` |
//! | serves Redis or HTTP clients | `roundtable-ports`, beside one of these |
//!
//! `--cfg roundtable_without_cli` in your `rustflags` builds this crate without the command line.
//!
//! # What stays stable
//!
//! All that this documentation shows keeps compiling with every 0.1 release. Modules that it hides, such as `wire` and
//! `state_machine`, hold the types of the wire and the log. Their public names stay too, but their enums get new
//! variants with each [level](docs::upgrading): match those with a wildcard. An item that is itself marked
//! `#[doc(hidden)]` there is for Roundtable's own crates, and is not promised.
//!
//! # How it works
//!
//! [`docs`] explains the architecture, the guarantees and the formats.

#![forbid(unsafe_code)]

pub mod docs;

#[doc(inline)]
pub use {
    roundtable_client::api::*,
    roundtable_node::{MemberChange, Node, NodeBuilder, NodeEvent, NodeRpc, Reach, TestSwarm},
    roundtable_ports::{http, redis, tls},
};

// The modules that releases had. `docs/architecture.md` has their layers.
#[cfg(not(roundtable_without_cli))]
#[doc(hidden)]
pub use roundtable_cli as cli;
#[cfg(feature = "wasm")]
#[doc(hidden)]
pub use roundtable_client::wasm;
#[doc(hidden)]
pub use roundtable_client::{blocks, client, invite, jobs, net};
#[cfg(feature = "mutations")]
#[doc(hidden)]
pub use roundtable_core::mutation;
#[doc(hidden)]
pub use roundtable_core::{
    access, codec, compute, dataset, hidden, id, membership, replication, ring, sort, state_machine, storage,
    tcp, time, wire,
};
#[cfg(feature = "sim")]
#[doc(hidden)]
pub use roundtable_node::sim;

#[doc(hidden)]
pub mod node {
    #[cfg(feature = "sim")]
    pub use roundtable_node::sim;
    pub use roundtable_node::{
        ConnectError, Connection, Connection as Visitor, ConnectionBuilder,
        ConnectionBuilder as VisitorBuilder, DEFAULT_JOB_MEMORY, DEFAULT_PARTITIONS, DEFAULT_SWARM,
        DataError, MAX_SWARM_NAME_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, Node, NodeBuilder,
        NodeEvent, NodeRpc, ProgramsError, REPLICAS, Reach, ReplicaCount, StartError, TestSwarm,
    };
}
