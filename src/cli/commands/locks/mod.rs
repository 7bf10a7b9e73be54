//! Commands that hold a lock, a registration or a shard while another program runs.

pub(crate) mod elect;
mod free;
mod hold;
pub(crate) mod list;
pub(crate) mod lock;
pub(super) mod lock_delay;
pub(crate) mod register;
pub(crate) mod shards;
