//! What happens to a member over its life: it stops, leaves, is upgraded, fills its disk, or has its replicas checked.
//! It also recovers partitions, and reports its status.

pub(crate) mod disk;
pub(crate) mod leaving;
mod recovery;
mod status;
pub(crate) mod stopping;
pub(crate) mod upgrade;
pub(crate) mod verify;
