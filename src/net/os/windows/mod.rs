//! Windows 10 and later.

pub(super) mod live_file;
pub(super) mod runtime_dirs;
pub(super) mod signals;
pub(super) mod sockets;
