//! Options that several commands share, and the files and variables that set them.

pub(super) mod cache;
pub(super) mod given;
pub(super) mod http;
pub(super) mod input;
mod port;
pub(super) mod redis;
pub(super) mod sandbox;
pub(super) mod tls;
pub(super) mod variables;
pub(super) mod words;
