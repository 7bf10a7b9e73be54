//! The protocols, the state machine and the storage of Roundtable: all that needs no link to another process.
//!
//! This crate uses no other crate of Roundtable, and no libp2p. Its protocols are pure: time and randomness are
//! arguments, so the simulator runs the real code.
//!
//! **Don't depend on it.** It shows nothing and promises nothing. Use `roundtable`, or `roundtable-node` or
//! `roundtable-client` for a smaller build.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]
#![cfg_attr(
    not(feature = "member"),
    allow(dead_code, rustdoc::broken_intra_doc_links, reason = "some callers and targets need the feature")
)]

// Who is a member, and which members hold which partition.
pub mod gossip;
pub mod ring;

// A partition: its Raft group, what that replicates, and its files.
pub mod replication;
pub mod state_machine;
pub mod storage;

// What nodes and clients say to each other, who may say it, and how fast.
pub mod access;
pub mod overload;
pub mod wire;

// Datasets, sorts and programs, and the text that they read.
pub mod batch;
pub mod text;

// Small shared types.
pub mod backoff;
pub mod codec;
pub mod congestion;
pub mod future;
pub mod hidden;
pub mod id;
mod key_prefix;
pub mod level;
pub mod request_map;
pub mod sync;
pub mod time;
pub mod vec_map;

// The machine.
pub mod os;
pub mod private;
pub mod tcp;

// What tests and the simulator need inside the product.
pub mod invariant;
pub mod mutation;
#[cfg(any(test, feature = "testing"))]
pub mod seeds;
