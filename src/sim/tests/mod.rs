//! Runs of the simulator.

mod scenarios;
mod stories;
mod whole_runs;
