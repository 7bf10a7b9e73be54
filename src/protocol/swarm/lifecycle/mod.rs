//! What happens to a member over its life: it stops, leaves, is upgraded, fills its disk, or has its replicas checked.

pub(crate) mod disk;
pub(crate) mod leaving;
pub(crate) mod stopping;
pub(crate) mod upgrade;
pub(crate) mod verify;
