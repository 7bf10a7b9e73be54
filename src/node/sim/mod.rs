//! A deterministic simulator: whole nodes in simulated time, under faults, checked after every step.
//!
//! **Problem.** A swarm's guarantees must hold whatever crashes, pauses, joins, leaves or is cut off, in whatever
//! order. Real processes show only the orders that a machine happens to produce, and never the same one twice.
//!
//! **Method.** As in `FoundationDB` and `TigerBeetle`, the protocol code takes time and randomness as arguments, so
//! many nodes run on one thread, with clocks and a network that a seeded random number generator controls. One seed
//! is one run, bit for bit: [`simulate`] with the same seed gives the same [`Report::digest`].
//!
//! **What runs** is the whole node above its links and its store: membership, ring, placement, all Raft groups, state
//! machines, forwarding of requests, creating a swarm, joining, leaving, restarts (`protocol` and everything below
//! it). **What does not**: the tasks and queues of `node::runtime`, libp2p, sockets and frames, the files of
//! `storage`, swarms that dissolve into others, and discovery. Those are tested with real
//! processes (`tests/it`).
//!
//! - `world`: machines, network and one queue of events, with the faults as methods; `network`, `machine`, `disk`,
//!   `clock`: its parts;
//! - `features`: what only some runs have; `coverage`: which pairs of them have occurred;
//! - `storm`: which faults strike when; `disaster`: loss of majorities, after all other checks; `upgrade`:
//!   machines change their binaries meanwhile; `idle`: stretches without clients;
//! - `policy`: five replicas, and an operator who removes nodes;
//! - `outages`: whole machines and zones stop, whenever the health report allows it; `unequal`: small machines beside large
//!   ones; `visitors`: members without data come and go; `recoveries`: nodes return after a forced recovery;
//! - `generations`: holders of locks outlive recoveries, restores and restarts in memory;
//! - `half_there`: members lose packets, stutter or are far, and the others must serve as fast as without them;
//! - `overlay`: a switch reboots, a disk is rolled back, a laptop wakes, and all lists must come to equal the truth;
//! - `overload`: a greedy client writes more than network or disk can take, and the others must not suffer;
//! - `within_capacity`: clients ask for half of that while the conditions change, and nothing may be refused;
//! - `early_clients`: applications start before the swarm grows, stay quiet, and cancel their calls;
//! - `accidents`: nodes are destroyed in the middle of a change; `operator` runs the real `recover`;
//! - `library` runs the real client, over the links of `rpc`. Its applications are `clients` (keys), `contenders` and
//!   `claimants` (locks),
//!   `registry` (registrations and mirrors), `pool` (shards), `caches` and `engine` (transactions);
//! - `calls` runs single operations of that client, for `transactors`, `workers`, `backups` and the checks;
//! - `invariants`: one property per file; `checker`: whether operations were linearizable, transactions strictly
//!   serializable, locks exclusive and fair, and a set and a queue lost nothing.

mod absences;
mod accidents;
mod backups;
mod caches;
mod calls;
mod checker;
mod claimants;
mod clients;
pub(super) mod clock;
mod contenders;
mod coverage;
mod disaster;
pub(super) mod disk;
mod early_clients;
mod engine;
mod features;
mod generations;
mod growth;
mod half_there;
mod idle;
pub(super) mod invariants;
pub(super) mod library;
mod links;
pub(super) mod machine;
pub(super) mod network;
pub(super) mod operator;
mod outages;
mod overlay;
mod overload;
mod policy;
mod pool;
#[cfg(test)]
mod readers;
mod recoveries;
mod registry;
mod rpc;
mod run;
mod storm;
#[cfg(test)]
mod tests;
mod transactors;
mod unequal;
mod upgrade;
mod visitors;
#[cfg(test)]
mod whole_tests;
mod within_capacity;
mod workers;
pub(super) mod world;

pub use coverage::Coverage;
#[allow(deprecated, reason = "released items")]
pub use features::seed_bits::{
    FIVE_REPLICAS, FROM_LEVEL_TWO, LARGE_SWARM, OPERATED, PAIR, REGISTRY, STAGES, VISITED,
};
#[cfg(feature = "mutations")]
pub use features::seeds_for;
pub use features::{Feature, Scenario, UnknownFeature, growing_seed};
pub use run::{Failure, Options, Report, simulate};
