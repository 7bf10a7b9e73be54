//! Decides which members store which keys. It divides the keys into *partitions* by their hash, and assigns each
//! partition to a few members by consistent hashing. The result, the *ring*, is a pure function of the set of members.
//!
//! Start reading at [`Ring`]. The algorithm behind it is in `placement`.
//!
//! Every node computes the ring from the members that it knows; nodes that know the same members compute the same ring
//! without exchanging a message. The ring never decides what a partition *accepts*, the partition's Raft group does: an
//! outdated or wrong ring misplaces replicas for a while and loses nothing.
//!
//! - [`RingPosition`]: the position of a key or a member on the circle, by SHA-1;
//! - [`Ring`]: maps a position to its partition, and a partition to its replicas;
//! - [`Growth`]: how far the swarm has got in doubling its partitions;
//! - `placement` (private): assigns partitions with bounded loads;
//! - [`Host`]: the machine and zone of a member;
//! - `spread` (private): the rule that keeps a partition's replicas on different machines or in different zones;
//! - [`PlacementPolicy`]: how many replicas there are, and which nodes get none;
//! - [`plan()`]: the difference between two rings.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

mod growth;
mod host;
mod placement;
mod plan;
mod policy;
mod position;
mod recent;
mod ring;
mod spread;

pub use growth::Growth;
pub use growth::{Division, Span};
pub use host::{Domain, Hosts};
pub use host::{DomainName, Host, MAX_ZONE_BYTES, ZoneError};
pub use plan::{Move, plan};
pub use policy::{PlacementPolicy, PolicyChange, ReplicaCount};
pub use position::{MAX_PARTITIONS, PartitionCount, PartitionCountError, RingPosition};
pub use ring::{DEFAULT_REPLICAS, MAX_WEIGHT, MIN_WEIGHT, Ring};

#[cfg(test)]
mod tests;
