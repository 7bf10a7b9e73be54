//! What people and scripts read about a swarm: words, numbers with units, and JSON, for `cli` and `http`. It
//! decides nothing: `health` judges.

pub mod json;
pub mod members;
pub mod names;
pub mod namesakes;
pub mod plural;
pub mod rivals;
pub mod steps;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod units;
pub mod unreached;
pub mod view;
