//! A node's process that outlives its starter. Its standard input is a socket, on which it reports.

use std::fs::{File, TryLockError};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncReadExt as _;

use roundtable_core::private;

/// A log that no other node has. The node's output keeps it locked.
#[derive(Debug)]
pub(crate) struct Log(File);

impl Log {
    /// Opens it, and empties it if it has more than `max_bytes`. `None`: another node has it.
    pub(crate) fn claim(path: &Path, max_bytes: u64) -> io::Result<Option<Self>> {
        let log = private::file().create(true).append(true).open(path)?;
        match log.try_lock() {
            Ok(()) if log.metadata()?.len() > max_bytes => log.set_len(0)?,
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        Ok(Some(Self(log)))
    }
}

#[derive(Debug)]
pub(crate) struct Detached {
    process: Child,
    reports: tokio::net::UnixStream,
}

impl Detached {
    #[expect(clippy::unused_async, reason = "it waits on Windows")]
    pub(crate) async fn start(mut command: Command, Log(log): Log) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let reports = tokio::net::UnixStream::from_std(ours)?;
        let process = command.stdin(OwnedFd::from(theirs)).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Self { process, reports })
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Reads what it has written to its standard input; nothing if it has ended. Cancel-safe.
    pub(crate) async fn report(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reports.read(buffer).await
    }

    pub(crate) fn stop(&self) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.process), Signal::TERM)?)
    }

    /// For a process that has ended without a report.
    pub(crate) fn wait(&mut self) -> io::Result<ExitStatus> {
        self.process.wait()
    }
}

/// In the node's process: leaves the session, so that the end of the terminal doesn't end the node.
pub(crate) fn leave_terminal() -> io::Result<()> {
    Ok(rustix::process::setsid().map(drop)?)
}
