//! The basic types that all parts of Roundtable share: ids, time, the codec, levels and secrets. It also wraps what
//! differs between operating systems (`os`), decodes users' text files (`text`), and defines the format of datasets.
//!
//! Nothing here decides how a swarm behaves, so you can look things up as you meet them. Start reading at `id`, which
//! has the most common types.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

// Who may use a swarm, and the states of its members.
pub mod access;
pub mod member;

// Datasets, and the text that sorts and programs read.
pub mod dataset;
pub mod text;

// Small shared types.
pub mod backoff;
pub mod buffers;
pub mod codec;
pub mod congestion;
pub mod hidden;
pub mod id;
pub mod key_prefix;
pub mod level;
pub mod multiaddr;
pub mod request_map;
pub mod sync;
pub mod time;
pub mod vec_map;

// The machine.
pub mod data_dir;
pub mod os;
pub mod private;
pub mod sandbox;

// What tests and the simulator need inside the product.
pub mod invariant;
pub mod mutation;
#[cfg(any(test, feature = "testing"))]
pub mod recorded;
#[cfg(any(test, feature = "testing"))]
pub mod seeds;
