//! The command line of Roundtable: text -> clap's arguments -> one command -> exit code.
//!
//! Each command is a file with its arguments, help, implementation and tests; `args` lists them. Commands share the
//! other folders: `connect` reaches the swarm, `options` and `local` read their input, `systemd` keeps their services, `supervisor` runs their
//! children, and `output` writes answers. Only `os` asks which system it is on.
//!
//! This crate uses all the others. **Don't depend on it:** the crate `roundtable` installs the program, and has these
//! functions as `roundtable::cli`.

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
