//! This machine: its directories, files and signals.

pub(super) mod backup_file;
mod console_text;
pub(super) mod directories;
pub(super) mod inherited;
pub(super) mod input_file;
pub(crate) mod link_file;
pub(super) mod settings;
pub(super) mod signals;
pub(super) mod state;
pub(super) mod syncing_writer;
pub(super) mod user_file;

use roundtable_wire::{NodeName, NodeNameError};

pub(crate) fn parse_name(text: &str) -> Result<String, NodeNameError> {
    NodeName::try_from(text.to_owned()).map(String::from)
}

/// The host's name without its domain, if a node may have it.
pub(crate) fn host_name() -> Option<String> {
    parse_name(crate::os::host_name()?.split('.').next()?).ok()
}
