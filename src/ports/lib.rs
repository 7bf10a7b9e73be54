//! The ports of Roundtable, a peer-to-peer key-value store and lock service: [`redis`] serves Redis clients, and
//! [`http`] serves keys, metrics and a live page. The two are independent, so start reading at either module. `tls`
//! encrypts their connections.
//!
//! A port works through a client of the swarm. So this crate uses `roundtable-client` and the crates below it, but
//! no node. What its documentation shows is as stable as the crate `roundtable`. What it hides is for the other crates
//! of Roundtable, and may change.

#![forbid(unsafe_code)]

pub mod http;
pub mod redis;
#[cfg(test)]
#[path = "../../tests/it/fixtures/skip.rs"]
mod skip;
#[cfg(test)]
mod tests;
pub mod tls;
