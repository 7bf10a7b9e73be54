//! The command of one shard. Unlike that of `lock`, it has no input, and is asked to end when its shard moves.

use std::ffi::OsString;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use super::group::ProcessGroup;
use super::{CANNOT_RUN, COMMAND_NOT_FOUND, GRACE_SHARE};
use crate::output::render::Output;
use roundtable_client::client::LockGuard;

/// A command that runs once for each shard.
#[derive(Debug)]
pub(crate) struct ShardCommand {
    words: Vec<OsString>,
    lease: Duration,
    grace: Duration,
    output: Output,
}

impl ShardCommand {
    pub(crate) fn new(
        words: Vec<OsString>,
        lease: Duration,
        grace: Option<Duration>,
        output: Output,
    ) -> Self {
        Self { words, lease, grace: grace.unwrap_or(lease / GRACE_SHARE), output }
    }

    /// Runs the command. At `closing` it gets SIGTERM, and time to save; when `cancelled`, or when the lock is lost, it is
    /// ended as that of `lock` is. Returns its status if it has ended by itself, or has failed to save. None of its
    /// children is left afterwards.
    pub(crate) async fn run(
        &self,
        shard: u32,
        lock: &LockGuard,
        closing: impl Future<Output = ()>,
        cancelled: impl Future<Output = ()>,
    ) -> io::Result<Option<ExitStatus>> {
        let mut group =
            ProcessGroup::start(&self.words, Some(shard), Some(lock), self.lease, self.grace, self.output)?;
        let attending = async {
            let mut closing = std::pin::pin!(closing);
            loop {
                tokio::select! {
                    biased;
                    () = &mut closing => return group.ask_to_end(lock).await.map(|it| it.filter(|it| has_failed(*it))),
                    status = group.attend(Some(lock)) => if let Some(status) = status? {
                        return Ok(Some(status));
                    },
                }
            }
        };
        let ended = tokio::select! {
            biased;
            () = lock.lost() => Ok(None),
            () = cancelled => Ok(None),
            ended = attending => ended,
        };
        group.end().await;
        ended
    }
}

/// Whether a command that got SIGTERM reports an error. A shell reports a signal with a code from 128.
pub(crate) fn has_failed(status: ExitStatus) -> bool {
    matches!(status.code(), Some(1..128))
}

/// The exit code, if it says that the command doesn't exist or cannot be run.
pub(crate) fn cannot_start(status: ExitStatus) -> Option<u8> {
    [CANNOT_RUN, COMMAND_NOT_FOUND].into_iter().find(|code| status.code() == Some((*code).into()))
}
