//! A deterministic simulator that tests the whole protocol. It runs nodes and clients in simulated time, injects
//! faults, and checks the swarm's guarantees after every step.
//!
//! Start reading at `simulate`, which runs one seed. The list below describes the modules.
//!
//! **Problem.** A swarm's guarantees must hold whatever crashes, pauses, joins, leaves or is cut off, in whatever
//! order. Real processes show only the orders that a machine happens to produce, and never the same one twice.
//!
//! **Method.** As in `FoundationDB` and `TigerBeetle`, the protocol code takes time and randomness as arguments, so
//! many nodes run on one thread, with clocks and a network that a seeded random number generator controls. One seed
//! is one run, bit for bit: `simulate` with the same seed gives the same `Report::digest`.
//!
//! **What runs** is the whole node above its links and its store: membership, ring, placement, all Raft groups, state
//! machines, forwarding of requests, creating a swarm, joining, leaving, restarts, and the spreading of the access list
//! and of the lineage (`roundtable-protocol` and the crates below it). **What does not**: the tasks and queues of the
//! runtime in `roundtable-node`, libp2p, sockets and frames, the files of `roundtable-storage`, swarms that dissolve
//! into others, and discovery. Those are tested with real processes (`tests/it`).
//!
//! - `world`: machines, disks, clocks, the network, and one queue of events;
//! - `workloads`: what clients do;
//! - `faults`: what happens to the swarm meanwhile;
//! - `scenarios`: stories with a swarm of their own;
//! - `checks`: what must hold;
//! - `run` puts these together. `features` says what only some runs have, and `coverage` which pairs have occurred.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

cfg_select! {
    any(test, feature = "simulator") => {
        mod checks;
        mod coverage;
        mod faults;
        mod features;
        mod run;
        mod scenarios;
        #[cfg(test)]
        mod tests;
        mod workloads;
        mod world;

        pub use coverage::Coverage;
        #[cfg(feature = "mutations")]
        pub use features::seeds_for;
        pub use features::{Feature, Scenario, UnknownFeature};
        pub use run::{Failure, Options, Report, simulate};
    }
    // The crate is empty, and Cargo would call its dependencies unused.
    _ => {
        use roundtable_node as _;
    }
}
