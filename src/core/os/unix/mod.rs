//! Linux, macOS and the other systems of Unix.

pub(super) mod account;
pub(super) mod files;
pub(super) mod machine;
pub(super) mod process;
mod reclaim;
