//! What people and scripts read about a swarm: words, numbers with units, and JSON, for `cli` and `http`.

pub mod differences;
pub mod health;
pub mod inbound;
pub mod json;
pub mod layout;
pub mod load;
pub mod location;
pub mod may_stop;
pub mod members;
pub mod missing;
pub mod names;
pub mod peers;
pub mod plural;
pub mod problems;
pub mod ready;
pub mod replicas;
pub mod rivals;
mod room;
pub mod steps;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod units;
pub mod unreached;
pub mod view;
pub mod votes;
