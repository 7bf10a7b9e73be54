//! Judges a swarm: whether it is healthy, whether a node is ready, and whether one may stop.
//!
//! Every command, page and metric begins with a [`Checkup`], which gathers the facts and gives the verdict and the
//! problems. [`Purpose`] is the one table of the facts that each of them leaves out. `ready` answers the probes, and
//! `stopping` decides `stop --when-safe`. The other modules each gather or judge one fact.

pub mod blocks;
mod checkup;
pub mod differences;
pub mod inbound;
pub mod lag;
pub mod load;
pub mod may_stop;
pub mod missing;
pub mod peers;
pub mod problems;
mod purpose;
pub mod ready;
pub mod replicas;
pub mod rivals;
mod room;
pub mod stopping;
pub mod verdict;
pub mod votes;
pub mod watch;

pub use checkup::{Checkup, Gathered, RepeatedCheckup};
pub use purpose::{Asked, Purpose, is_small};
