//! Commands for keys and channels.

pub(crate) mod del;
pub(crate) mod expire;
pub(crate) mod get;
mod holding;
pub(crate) mod incr;
pub(crate) mod publish;
pub(crate) mod put;
pub(crate) mod scan;
pub(crate) mod subscribe;
pub(crate) mod ttl;
pub(crate) mod txn;
pub(crate) mod watch;
