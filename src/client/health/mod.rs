//! Judges a swarm: whether it is healthy, whether a node is ready, and whether one may stop.
//!
//! Every command, page and metric begins with a [`HealthReport`], which gathers the facts and gives the verdict and the
//! problems. [`HealthScope`] is the one table of the facts that each of them leaves out. `ready` answers the probes, and
//! `stopping` decides `stop --when-safe`. The other modules each gather or judge one fact.

pub mod blocks;
pub mod differences;
mod health_report;
pub mod inbound;
pub mod lag;
pub mod load;
pub mod may_stop;
pub mod missing;
pub mod peers;
pub mod problems;
pub mod ready;
pub mod replicas;
pub mod rivals;
mod room;
mod scope;
pub mod space;
pub mod stopping;
pub mod verdict;
pub mod votes;
pub mod watch;

pub use health_report::{Gathered, HealthReport, RepeatedCheckup};
pub use scope::{Asked, HealthScope, is_small};
