//! Linux, macOS and the other systems of Unix.

pub(super) mod live_file;
pub(super) mod runtime_dirs;
pub(super) mod signals;
pub(super) mod sockets;
