//! Commands that back up, repair and change a whole swarm.

pub(crate) mod backup;
pub(crate) mod grow;
pub(crate) mod import_export;
pub(crate) mod label;
mod lock_delay;
pub(crate) mod maintenance;
pub(crate) mod policy;
pub(crate) mod recover;
pub(crate) mod reinstate;
pub(crate) mod restore;
pub(crate) mod upgrade;
pub(crate) mod verify;
