//! A member's blocks of datasets. `client/blocks` explains the method.
//!
//! `service` answers requests for blocks, `repair` copies them to where they belong, `older` fetches them for older
//! clients, and `scrub` reads idle blocks to find damage in time.

mod older;
mod repair;
mod scrub;
mod service;
#[cfg(test)]
pub(super) mod tests;

pub(super) use older::Fetcher;
pub(super) use repair::Repair;
pub(super) use scrub::Scrub;
pub(crate) use service::Blocks;
