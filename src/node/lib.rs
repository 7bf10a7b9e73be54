//! A node of Roundtable, a peer-to-peer key-value store and lock service.
//!
//! Depend on this crate if your application embeds a [`Node`]. It builds no command line, and no Redis or HTTP port.
//! Its names are those of the crate `roundtable`, whose documentation has the examples and the manual.
//!
//! This crate uses `roundtable-client`, `roundtable-net` and `roundtable-protocol`. What its documentation shows is as
//! stable as the crate `roundtable`. What it hides is for the other crates of Roundtable, and may change.

#![forbid(unsafe_code)]

// `Node`, its start and its end.
mod handle;
mod start;

// The task that drives the protocol with a clock, randomness, a disk and the links.
mod runtime;

// What a member serves beside its partitions: blocks, jobs, channels, shards and invitations.
mod services;

// The node's directory, memory and addresses.
mod data;
mod machine;

// Swarms for the tests of users.
mod test_swarm;

pub use handle::Node;
pub use machine::MIN_MEMORY_LIMIT;
pub use machine::reach::Reach;
pub use roundtable_protocol::{MemberChange, NodeEvent};
pub use start::{DEFAULT_PARTITIONS, NodeBuilder, REPLICAS};
pub use test_swarm::TestSwarm;

#[doc(inline)]
pub use {
    roundtable_client::api::*,
    roundtable_client::connection::{DEFAULT_SWARM, MAX_SWARM_NAME_BYTES},
    roundtable_ring::ReplicaCount,
};

/// What the other crates of Roundtable use of the private modules.
#[doc(hidden)]
pub mod internal {
    /// The user's state directory.
    pub mod account {
        pub use crate::data::account::*;
    }
    pub use crate::data::DataDirInfo;
    pub use crate::machine::id as machine_id;
    pub use crate::machine::reach::reach_of;
    #[cfg(any(test, feature = "testing"))]
    pub use crate::services::testing;
    pub use crate::services::{Launcher, Offer, Offers, ShardQueues};
}
