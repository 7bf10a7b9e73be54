//! A peer-to-peer key-value store and lock service.
//!
//! Start a node in your process. It finds the other nodes of its swarm, and each key is replicated on three of them. By
//! default a swarm is the nodes of one user on one machine; [`NodeBuilder`](node::NodeBuilder) opens it to a network.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let machine = tempfile::tempdir()?;
//! use roundtable::node::Node;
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
//! - [`Node`](node::Node) is a member of a swarm. [`NodeBuilder`](node::NodeBuilder) sets its port, secret, data
//!   directory and limits.
//! - [`Client`](client::Client) reads and writes keys. Every node has one, and `Client::connect` uses a swarm without
//!   joining it.
//! - [`Lock`](client::Lock), [`RwLock`](client::RwLock), [`Semaphore`](client::Semaphore) and
//!   [`Election`](client::Election) exclude other processes of the swarm.
//! - [`redis::Listener`] answers Redis clients, in any language, for the whole swarm.
//! - [`http::Listener`] serves a live page, metrics, health and keys over HTTP.
//! - [`Dataset`](blocks::Dataset) is data larger than a value: immutable, in blocks on several nodes.
//! - [`Sort`](jobs::Sort) sorts a dataset and [`Job`](jobs::Job) runs a [`Program`](compute::Program) over one, on
//!   all nodes at once.
//! - [`Error`](client::Error) says why an operation failed, and [`Error::outcome`](client::Error::outcome) whether it
//!   may have been applied.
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
//! # let node = roundtable::node::Node::builder()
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
//! # let node = roundtable::node::Node::builder()
//! #     .port(0).runtime_directory(machine.path().join("run")).start().await?;
//! # node.ready().await;
//! # let client = node.client();
//! use roundtable::dataset::Format;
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
//! # use roundtable::client::{Error, Outcome};
//! assert_eq!(Error::NoQuorum.outcome(), Outcome::NotApplied);
//! assert_eq!(Error::Unknown.outcome(), Outcome::MayBeApplied);
//! ```
//!
//! # How it works
//!
//! [`docs`] explains the architecture, the guarantees and the formats. The modules below are public for the tests and
//! benchmarks of this repository. What isn't named above is internal, and may change in any release. Each module uses
//! only those above it in this list:
//!
//! - [`id`], [`time`], [`codec`], [`hidden`]: identifiers, timestamps, encoding, secrets that logs don't show;
//! - [`access`]: secrets, rights, and the list of who may connect;
//! - [`membership`]: which nodes are members, and which are alive (SWIM);
//! - [`ring`]: which members hold which partition, a pure function of the members;
//! - [`dataset`]: how data is cut into blocks;
//! - [`sort`]: sorting data that does not fit into memory, without network and disk;
//! - [`compute`]: running programs over such data, without network and disk;
//! - `wasm` (feature `wasm`): WebAssembly programs; the only module that uses wasmtime;
//! - [`state_machine`]: what a partition replicates;
//! - [`replication`]: all Raft groups of a node as one driver without I/O;
//! - [`storage`]: the data directory;
//! - [`wire`]: requests, responses and messages;
//! - [`net`]: links between nodes; the only module that uses libp2p;
//! - [`client`]: keys, locks and backups;
//! - [`tcp`]: where servers for other programs listen;
//! - [`redis`]: the Redis protocol, over any client;
//! - [`http`]: the swarm over HTTP, over any client;
//! - [`blocks`]: datasets, for clients and on each member;
//! - [`jobs`]: sorts and programs, for clients and on each member;
//! - [`invite`]: joining by a short code;
//! - [`node`]: a running node, assembled from the modules above;
//! - [`cli`]: the command line;
//! - `sim` (feature `sim`): whole nodes in simulated time, under faults, and the checkers.

#[cfg(not(unix))]
compile_error!("Roundtable needs Linux or macOS: on Windows, build and run it in WSL");

pub mod access;
pub mod blocks;
mod channels;
pub mod cli;
pub mod client;
pub mod codec;
pub mod compute;
pub mod dataset;
pub mod docs;
pub mod hidden;
pub mod http;
pub mod id;
pub mod invite;
pub mod jobs;
mod level;
pub mod membership;
#[cfg(feature = "mutations")]
pub mod mutation;
#[cfg(not(feature = "mutations"))]
mod mutation;
pub mod net;
pub mod node;
mod private;
pub mod redis;
pub mod replication;
mod report;
pub mod ring;
#[cfg(test)]
mod seeds;
pub mod sort;
pub mod state_machine;
pub mod storage;
mod sync;
mod tags;
pub mod tcp;
mod text;
pub mod time;
#[cfg(feature = "wasm")]
pub mod wasm;
pub mod wire;

pub use level::Level;
#[cfg(feature = "sim")]
pub use node::sim;
