//! `locks`: shows holders and waiters of locks. `free` has its option to end a grant.

use std::time::Duration;

use clap::Args;
use futures::TryStreamExt as _;

use crate::commands::Command;
use crate::commands::locks::free::free;
use crate::commands::locks::lock_delay;
use crate::connect::{Client, Target, connect};
use crate::options::input::Key;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use roundtable_client::report::json::{lock_json, mode};
use roundtable_client::report::units;
use roundtable_core::id::FencingToken;
use roundtable_state_machine::{ClaimView, LockView};

/// Show holders and waiters of locks
#[derive(Debug, Args)]
#[command(after_help = "\
Prints a line for each holder and each waiter: name, state, token, mode, lease and note, separated by \
tabs. Exit code 3: the given lock is free, or has no holder with the token of --free.

Use --free only if you know that the holder is gone, as with a job that was cancelled:
  roundtable locks deploy                     shows the holder's token
  roundtable locks deploy --free 12 --force   lets the next waiter in

If the holder, leader or shard owner is still alive, it may keep running for up to a whole lease, at the same time as \
the next holder. Only its writes under the lock, such as those with --holding, fail immediately.")]
pub(crate) struct Locks {
    /// Show only this lock
    #[arg(value_name = "LOCK")]
    name: Option<Key>,
    /// Take the lock away from the holder with this token. Without --force, only show the holder and the safe ways to
    /// free the lock
    #[arg(long, value_name = "TOKEN", requires = "name")]
    free: Option<u64>,
    /// With --free: confirm that the holder is gone
    #[arg(long, requires = "free")]
    force: bool,
}

impl Command for Locks {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        if let Some(Key(name)) = self.name {
            if let Some(token) = self.free {
                return free(client, name, FencingToken(token), self.force, output).await;
            }
            let Some(lock) = client.lock_state(name.as_slice()).await? else {
                let delay = delay(client, &name).await.map_or_default(|text| format!(", but {text}"));
                return Err(Failure::new(Code::NotFound, format!("`{}` is free{delay}", printable(&name))));
            };
            if lock.holders.is_empty()
                && let Some(text) = delay(client, &name).await
            {
                note(&text);
            }
            output.answer(|| text(&name, &lock), || lock_json(&name, &lock))?;
            return Ok(());
        }
        if let Some(left) = lock_delay::left(client).await {
            note(&explained(left));
        }
        let mut locks = std::pin::pin!(client.locks());
        while let Some((name, lock)) = locks.try_next().await? {
            output.answer(|| text(&name, &lock), || lock_json(&name, &lock))?;
        }
        Ok(())
    }
}

/// The lock delay that holds a lock back, if any.
async fn delay(client: &Client, name: &[u8]) -> Option<String> {
    let left = client.internal().delay_of_lock(name).await;
    (!left.is_zero()).then(|| explained(left))
}

fn explained(left: Duration) -> String {
    format!("{}\n{}", lock_delay::text(left), lock_delay::CURE)
}

/// A lock as lines: one for each holder and each waiter.
pub(crate) fn text(name: &[u8], lock: &LockView) -> String {
    let line = |claim: &ClaimView| {
        let state = match claim.token {
            Some(token) => format!("held\ttoken {token}"),
            None => "waits\t-".to_owned(),
        };
        let mode = mode(claim.mode);
        let lease = units::duration(Duration::from_millis(claim.lease_ms));
        format!("{}\t{state}\t{mode}\tlease {lease}\t{}", printable(name), printable(&claim.note))
    };
    let lines: Vec<String> = lock.holders.iter().chain(&lock.waiters).map(line).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use roundtable_core::id::{SessionId, Version};
    use roundtable_state_machine::{Claim, LockMode};

    #[test]
    fn holders_and_waiters_are_a_line_each() {
        let claim = |token| ClaimView {
            claim: Claim { session: SessionId(1), number: 0 },
            mode: LockMode::Permit { of: 3 },
            arrival: Version(11),
            token,
            lease_ms: 9_500,
            note: b"backup (17)".to_vec(),
        };
        let lock = LockView {
            version: Version(1),
            holders: vec![claim(Some(FencingToken(12)))],
            waiters: vec![claim(None)],
        };
        assert_eq!(
            text(b"a\n", &lock),
            "a\\n\theld\ttoken 12\t1 of 3\tlease 9.5s\tbackup (17)\na\\n\twaits\t-\t1 of 3\tlease 9.5s\tbackup (17)"
        );
        assert_eq!(lock_json(b"a", &lock)["holders"][0]["token"], 12);
        assert_eq!(lock_json(b"a", &lock)["waiters"][0]["token"], Value::Null);
        assert_eq!(lock_json(b"a", &lock)["waiters"][0]["arrival"], 11);
    }
}
