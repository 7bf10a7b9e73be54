//! Tests of whole swarms, linked into one program.
//!
//! Each feature has a folder, so `cargo test --test it redis::` runs its tests. Those in its folder `lab` use real
//! processes, most of them on virtual networks. What tests share is in `fixtures`.

// The fixtures need signals and a shell of Unix. `tests/portable` runs there.
#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "in tests a panic is the report")]
#![allow(clippy::print_stderr, reason = "the harness captures it")]

mod access;
mod backups;
mod batch;
mod channels;
mod cli;
mod documents;
mod failover;
mod fixtures;
mod http;
mod library;
mod limits;
mod locks;
mod membership;
mod operations;
mod planted_faults;
mod redis;
mod releases;
mod shards;
mod storage;
