//! This machine: its directories, files, processes and signals.

pub(super) mod ctrl_c;
pub(super) mod directories;
pub(super) mod inherited;
pub(crate) mod ports;
pub(super) mod procfs;
pub(super) mod service;
pub(super) mod session;
pub(super) mod settings;
pub(super) mod signals;
pub(super) mod state;
pub(super) mod syncing_writer;
pub(super) mod user_file;

use roundtable_core::wire::NodeName;

pub(crate) fn parse_name(text: &str) -> Result<String, String> {
    NodeName::try_from(text.to_owned()).map(String::from)
}

/// The host's name without its domain, if a node may have it.
pub(crate) fn host_name() -> Option<String> {
    let asked = || String::from_utf8(std::process::Command::new("hostname").output().ok()?.stdout).ok();
    let host = procfs::host_name().or_else(asked)?;
    parse_name(host.trim().split('.').next()?).ok()
}
