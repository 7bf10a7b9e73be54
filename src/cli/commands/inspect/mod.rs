//! Commands that show a swarm, check it or measure it.

pub(crate) mod bench;
pub(crate) mod dashboard;
pub(crate) mod doctor;
pub(crate) mod members;
pub(crate) mod ring;
pub(crate) mod status;
pub(crate) mod r#where;
