//! The `roundtable` command line. It parses the arguments with clap, runs one command, prints the result and returns an
//! exit code.
//!
//! Start reading at [`run`], and then at `args`, which lists the commands. Each command is a file or folder in
//! `commands`, with its arguments, help, implementation and tests. The commands share the other folders: `connect`
//! reaches the swarm, `options` and `local` read their input, `systemd` manages their services, `supervisor` runs their
//! child processes, and `output` prints their results. Only `os` depends on the operating system.
//!
//! This crate is built on `roundtable-client`, `roundtable-node` and `roundtable-ports`. **Don't depend on it:** the
//! crate `roundtable` installs the program, and has these functions as `roundtable::cli`.

#![forbid(unsafe_code)]

mod args;
mod commands;
mod connect;
mod local;
mod options;
mod os;
mod output;
mod program;
mod supervisor;
mod systemd;

pub use output::log::log;
pub use program::run;
