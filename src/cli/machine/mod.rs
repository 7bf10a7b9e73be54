//! This machine: its directories, files and signals.

pub(super) mod directories;
pub(super) mod paced;
pub(super) mod partial;
pub(super) mod signals;
pub(super) mod state;
