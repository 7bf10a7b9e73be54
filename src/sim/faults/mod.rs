//! What happens to a swarm while its workloads run.
//!
//! - `storm` decides which faults strike when. `disaster` destroys majorities, after all other checks.
//! - Meanwhile an operator changes binaries (`upgrade`), partitions (`growth`), or replicas and members (`policy`).
//!   `operator` runs the real `recover`.
//! - Members without data come and go (`visitors`), and clients rest (`idle`).

pub(crate) mod disaster;
pub(crate) mod growth;
pub(crate) mod idle;
pub(crate) mod operator;
pub(crate) mod policy;
pub(crate) mod storm;
pub(crate) mod upgrade;
pub(crate) mod visitors;
