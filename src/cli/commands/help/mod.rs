//! Commands that describe this program.

pub(crate) mod completions;
pub(crate) mod man;
pub(crate) mod meant;
pub(crate) mod version;
