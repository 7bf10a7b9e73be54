//! What clients do during a run, all with the real client library.
//!
//! - Applications with tasks of their own: `clients` (keys), `contenders` and `claimants` (locks), `registry`
//!   (registrations and mirrors), `pool` (shards), `caches`, `engine` (transactions), and `listings` (atomic scans).
//! - `calls` runs single operations, for `transactors`, `workers` (a queue), `backups` and the checks.

pub(crate) mod backups;
pub(crate) mod caches;
pub(crate) mod calls;
pub(crate) mod claimants;
pub(crate) mod clients;
pub(crate) mod contenders;
pub(crate) mod engine;
pub(crate) mod listings;
pub(crate) mod pieces;
pub(crate) mod pool;
pub(crate) mod registry;
pub(crate) mod transactors;
pub(crate) mod workers;
