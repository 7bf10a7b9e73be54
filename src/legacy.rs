//! The modules that earlier releases had at the root. They are hidden from the documentation, and our own code uses
//! none of these paths.

#[cfg(not(roundtable_without_cli))]
#[doc(hidden)]
pub use roundtable_cli as cli;
#[cfg(feature = "wasm")]
#[doc(hidden)]
pub use roundtable_client::wasm;
#[cfg(feature = "mutations")]
#[doc(hidden)]
pub use roundtable_core::mutation;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub use roundtable_node::sim;
#[doc(hidden)]
pub use {
    roundtable_client::{blocks, client, invite},
    roundtable_core::batch::{compute, dataset, sort},
    roundtable_core::{
        access, codec, gossip as membership, hidden, id, replication, ring, state_machine, storage, tcp,
        time, wire,
    },
    roundtable_net as net,
};

/// Sorts and programs.
#[doc(hidden)]
pub mod jobs {
    pub use roundtable_client::jobs::*;
    pub use roundtable_node::internal::{Launcher, Offer, Offers};
}

/// Nodes, and connections without one.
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
