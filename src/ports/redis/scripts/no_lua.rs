//! Replaces `lua` without the feature of this name: there is no interpreter, and commands about scripts say so.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::{Invocation, Script};
use crate::redis::reply::Reply;

/// Whether this binary can run scripts.
pub(in crate::redis) const IS_BUILT_IN: bool = false;

#[derive(Debug, Default)]
pub(in crate::redis) struct Interpreter {}

fn missing() -> Reply {
    Reply::error("there is no interpreter for scripts")
}

#[expect(clippy::unused_self, clippy::unnecessary_wraps, reason = "in place of what has something")]
impl Interpreter {
    pub(in crate::redis) fn check(&mut self, _script: &Script) -> Result<(), Reply> {
        Err(missing())
    }

    pub(in crate::redis) fn run(
        &mut self,
        _script: &Script,
        _invocation: &Invocation,
        _stop: &Arc<AtomicBool>,
        _call: &mut dyn FnMut(Vec<Vec<u8>>) -> Option<Reply>,
    ) -> Option<Reply> {
        Some(missing())
    }
}
