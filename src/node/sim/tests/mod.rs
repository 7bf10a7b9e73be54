//! Runs of the simulator.

mod scenarios;
mod whole_runs;
