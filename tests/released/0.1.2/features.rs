//! The public paths that only a feature adds. It never changes.

#![allow(unused_imports, reason = "that they resolve is the test")]

#[cfg(feature = "mutations")]
const _: () = { use roundtable::{mutation::{Mutation, plant}, node::sim::seeds_for}; };
#[cfg(feature = "sim")]
const _: () = { use roundtable::node::sim::{FIVE_REPLICAS, FROM_LEVEL_TWO, Failure, LARGE_SWARM, OPERATED, Options, PAIR, REGISTRY, Report, STAGES, VISITED, growing_seed, simulate}; };
#[cfg(feature = "sim")]
const _: () = { use roundtable::sim::{Failure, Options, Report, simulate}; };
#[cfg(feature = "wasm")]
const _: () = { use roundtable::wasm::{CompiledProgram, INTERFACE, LoadError, Runtime, Unsupported}; };
