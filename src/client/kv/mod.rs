//! Keys: get, put and delete, and on them scans, writes of many keys, watches, caches, typed values and collections.

// These come first on the page of `Client`.
pub(super) mod atomic_scan;
mod keys;
pub(super) mod watch;

pub(super) mod any_kind;
pub(super) mod batch_read;
pub(super) mod bulk;
pub(super) mod cache;
pub(super) mod change_feed;
pub(super) mod collections;
pub(super) mod elements;
pub(super) mod large_collections;
pub(super) mod listing;
pub(super) mod mirror;
pub(super) mod values;

pub use keys::Entries;
