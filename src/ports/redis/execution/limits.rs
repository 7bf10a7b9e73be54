//! Tells operators of scripts that exceed a limit. Libraries repeat such a script for ever, and some hide its error.

use std::sync::atomic::{AtomicU64, Ordering};

use super::attempt::Executed;
use crate::redis::failure::{ANSWER_TOO_LONG, ExecFailure};
use crate::redis::plan::{Plan, RedisTransaction};
use crate::redis::reply::Reply;
use crate::redis::scripts::Interrupted;
use roundtable_client::{Error, TransactionError};

static OVER_LIMIT: AtomicU64 = AtomicU64::new(0);

/// How often a script has exceeded a limit at the Redis ports of this process.
pub(crate) fn scripts_over_limit() -> u64 {
    OVER_LIMIT.load(Ordering::Relaxed)
}

/// Counts the scripts of a transaction that have failed for their size or time, and warns once of each.
pub(super) fn note_limits(transaction: &RedisTransaction, result: &Executed) {
    for (number, step) in transaction.steps.iter().enumerate() {
        let Plan::Script(invocation, _) = &**step else { continue };
        let limit = match result {
            // The scripts of a merged batch run again, each by itself.
            Err(_) if transaction.is_merged => return,
            Err(ExecFailure::Swarm(TransactionError::Store(
                error @ (Error::Limit(_) | Error::Refused(_)),
            ))) => error.to_string(),
            Err(ExecFailure::Interrupted(why @ Interrupted::TooLong)) => why.to_string(),
            // Lua and commands report these to the script.
            Ok(Some(outputs)) if is_out_of_memory(&outputs[number].0) => "64 MiB of memory".to_owned(),
            _ => continue,
        };
        OVER_LIMIT.fetch_add(1, Ordering::Relaxed);
        if invocation.script.get().is_some_and(|script| !script.is_reported.swap(true, Ordering::Relaxed)) {
            let key =
                invocation.keys.first().map_or(&[][..], |key| &key[..key.len().min(128)]).escape_ascii();
            tracing::warn!(script = %invocation.hash, %key, limit, "a script exceeds a limit: its queue may stand still");
        }
    }
}

/// An error that has passed through Lua is only text.
fn is_out_of_memory(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(why) if why.contains("not enough memory") || why.contains(ANSWER_TOO_LONG))
}
