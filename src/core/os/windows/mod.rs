//! Windows 10 and later.

pub(super) mod account;
pub(super) mod files;
pub(super) mod machine;
pub(super) mod process;
