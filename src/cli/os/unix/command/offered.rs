//! The processes of an offered command.
//!
//! The command gets a process group of its own. It has ended when it has exited and its output is closed, as in a pipe.
//! Nothing here blocks the thread that serves keys.

use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::pin::pin;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{join, maybe_done, try_join};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{Supervised, Watchdog};
use crate::os::unix::procfs;
use crate::os::{Note, Printed};
use roundtable_net::future::spawn_blocking;

/// The variable with a mark for each run, by which its children are found.
const MARK: &str = "ROUNDTABLE_TASK";
/// Bytes at the end of standard error that reach the caller, for each record.
const MAX_STDERR_BYTES: usize = 256 * 1024;
/// Time from SIGTERM to SIGKILL.
const GRACE: Duration = Duration::from_secs(3);
/// How long a child that is no filter may keep the output open after its command has exited.
const LINGER: Duration = Duration::from_secs(2);
const LEFT_BEHIND: &str = "roundtable: a background process still had the output open, and was ended: if it prints \
    results, let the script `wait` for it; otherwise redirect its output\n";

/// Starts the runs of an offer. Their daemons end when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct OfferedRuns(Arc<Watchdog>);

/// The command for one record.
#[derive(Debug)]
pub(crate) struct OfferedRun(Supervised);

impl OfferedRuns {
    pub(crate) fn new() -> Self {
        Self(Watchdog::new(GRACE, None).into())
    }

    /// Blocks the thread until the executable is loaded. The command sees `name` as its own.
    pub(crate) fn start(self, mut command: Command, name: &str, note: Note) -> io::Result<OfferedRun> {
        let mark = self.0.new_mark()?;
        command.env(MARK, &mark).arg0(name);
        Supervised::start(command, mark, self.0, GRACE, note).map(OfferedRun)
    }
}

impl OfferedRun {
    /// Feeds and reads the command until it has ended. Ends it at `stop`, or after `limit` bytes of output.
    pub(crate) async fn attend(
        self,
        record: &[u8],
        Printed { output, errors }: &mut Printed,
        limit: u64,
        stop: &CancellationToken,
    ) -> io::Result<ExitStatus> {
        let Self(mut command) = self;
        let group = command.group;
        let stdin = command.child.stdin.take();
        let child = &mut command.child;
        let (stdout, stderr) =
            child.stdout.take().zip(child.stderr.take()).ok_or(io::ErrorKind::BrokenPipe)?;
        let own_input = stdin.as_ref().and_then(|pipe| Some(rustix::fs::fstat(pipe).ok()?.st_ino));
        let own_output = rustix::fs::fstat(&stdout)?.st_ino;
        let feeding = async {
            if let Some(mut stdin) = stdin {
                // A command need not read its input.
                drop(stdin.write_all(&[record, b"\n"].concat()).await);
            }
            std::future::pending::<()>().await;
        };
        let exited = CancellationToken::new();
        let printed = CancellationToken::new();
        let printing = async {
            if stdout.take(limit + 1).read_to_end(output).await? as u64 > limit {
                stop.cancel();
            }
            printed.cancel();
            Ok(())
        };
        let lingering = async {
            exited.cancelled().await;
            tokio::time::sleep(LINGER).await;
            while !printed.is_cancelled()
                && spawn_blocking(move || has_filter(group, own_input, own_output)).await.unwrap_or(true)
            {
                tokio::time::sleep(LINGER).await;
            }
        };
        {
            let mut reading = pin!(maybe_done(try_join(printing, keep_end(stderr, errors))));
            tokio::select! {
                biased;
                (status, ()) = join(command.wait().inspect(|_| exited.cancel()), &mut reading) => {
                    // The watchdog takes its time, but the next command may need what a child holds. An error means
                    // that the group has ended already.
                    let _ = kill_process_group(group, Signal::TERM);
                    return reading.take_output().transpose().and(status);
                }
                () = feeding => {}
                () = stop.cancelled() => {}
                // A daemon that holds the output belongs to this record.
                () = lingering => command.include_daemons(),
            }
            command.end_within(GRACE);
            // Read on: a closed pipe would kill a command that prints while it cleans up. A process that cannot be
            // killed must not keep the node from stopping.
            drop(join(timeout(2 * GRACE, command.wait()), timeout(GRACE, reading)).await);
        }
        if !stop.is_cancelled() {
            errors.extend_from_slice(LEFT_BEHIND.as_bytes());
        }
        Ok(command.child.try_wait()?.unwrap_or(ExitStatus::from_raw(Signal::KILL.as_raw())))
    }
}

/// Whether a process may still pass on what another has printed, as in `exec > >(sort)`. It is in the command's group or
/// writes to its output, and it reads a pipe, but not the one with the record. Only Linux can rule that out.
fn has_filter(group: Pid, own_input: Option<u64>, own_output: u64) -> bool {
    let Some(ids) = procfs::ids() else { return true };
    let output = format!("pipe:[{own_output}]");
    let prints = |id| std::fs::read_link(procfs::open_file(id, 1)).is_ok_and(|to| to.as_os_str() == &*output);
    ids.filter(|id| procfs::group_of(*id) == Some(group) || prints(*id))
        .flat_map(|id| std::fs::metadata(procfs::open_file(id, 0)))
        .any(|input| input.file_type().is_fifo() && Some(input.ino()) != own_input)
}

/// Reads a stream, and keeps its end.
async fn keep_end(mut stream: impl AsyncRead + Unpin, kept: &mut Vec<u8>) -> io::Result<()> {
    const CUT: &[u8] = b"roundtable: standard error is too long; this is its end:\n";
    while stream.read_buf(kept).await? > 0 {
        if kept.len() > MAX_STDERR_BYTES + CUT.len() {
            kept.splice(..kept.len() - MAX_STDERR_BYTES, CUT.iter().copied());
        }
    }
    Ok(())
}

/// Whether a command has ended by a signal that a machine sends to all processes when it shuts down.
pub(crate) fn was_stopped(status: ExitStatus) -> bool {
    matches!(status.signal().and_then(Signal::from_named_raw), Some(Signal::TERM | Signal::HUP))
}
