//! Commands that start and end a node, or run beside one.

pub(crate) mod demo;
pub(crate) mod leave;
pub(crate) mod offer;
pub(crate) mod sandbox;
pub(crate) mod serve;
pub(crate) mod stop;
pub(crate) mod up;
