//! Tests of whole clusters, linked into one program, and the instruments that judge them.

#![allow(clippy::unwrap_used, reason = "in tests a panic is the report")]
#![allow(clippy::print_stderr, reason = "the harness captures it")]

mod access;
mod backup;
mod channels;
#[allow(dead_code, unused, reason = "the simulator uses more of it")]
#[path = "../../src/node/sim/checker/mod.rs"]
mod checker;
mod client_life;
mod clients;
mod commands;
mod computing;
mod contender;
mod datasets;
mod demo;
mod documents;
mod durable;
mod embedding;
mod first_format;
mod hasty;
mod http;
mod lab;
mod large;
mod library;
mod limits;
mod locks;
mod machine;
mod memory;
mod old_programs;
mod openapi;
mod planted;
mod program;
mod redis;
mod redis_bank;
mod redis_databases;
mod redis_differential;
mod redis_history;
mod redis_queues;
#[cfg(feature = "lua")]
mod redis_scripts;
mod released;
mod replaced;
mod scratch;
mod shards;
mod signal;
mod skew;
mod skip;
mod small_inputs;
mod sorting;
mod sparse;
mod swarm;
mod tables;
#[cfg(feature = "wasm")]
mod uploaded_programs;
mod versions;
#[cfg(feature = "wasm")]
#[path = "../../src/client/wasm/written.rs"]
mod written;
