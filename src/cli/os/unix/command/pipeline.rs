//! Shares the terminal between a command and the later programs of its pipeline, which are in the group of this process.
//!
//! Only one group can have the terminal. The command gets it, unless one of those programs has opened it, as a pager has.
//! Afterwards it goes to the group that the kernel stops for lack of it.

use std::future::poll_fn;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::path::PathBuf;
use std::task::Poll;
use std::{fs, io};

use rustix::fs::{FileType, fstat};
use rustix::process::{Pid, Signal, getpid};
use tokio::signal::unix;

use super::terminal;
use crate::os::unix::procfs;
use roundtable_core::os::is_ignored;

/// Whether another program reads the output of this process.
pub(super) fn exists() -> bool {
    let is_pipe = |output: BorrowedFd<'_>| {
        let kind = fstat(output).map(|stat| FileType::from_raw_mode(stat.st_mode));
        matches!(kind, Ok(FileType::Fifo | FileType::Socket))
    };
    is_pipe(io::stdout().as_fd()) || is_pipe(io::stderr().as_fd())
}

/// Whether a program of this group has opened the terminal beside another input. Only Linux shows that.
pub(super) fn has_pager() -> bool {
    let file = |id: Pid, number: u8| fs::read_link(procfs::open_file(id, number)).ok();
    let names = [file(getpid(), 0), Some(PathBuf::from(terminal::TERMINAL))];
    let is_terminal = |id, number| file(id, number).is_some_and(|name| names.contains(&Some(name)));
    // Shells keep their own copies from 10 on.
    let is_pager = |id| !is_terminal(id, 0) && (3..10).any(|number| is_terminal(id, number));
    let group = terminal::own_group();
    procfs::processes().iter().any(|process| Some(process.group) == group && is_pager(process.id))
}

/// Signals that would stop this process together with its pipeline, while the command runs on.
#[derive(Debug, Default)]
pub(super) struct Stops(Vec<(Signal, unix::Signal)>);

impl Stops {
    /// Catches one from now on, unless it has no effect anyway.
    pub(super) fn catch(&mut self, signal: Signal) {
        let is_new = self.0.iter().all(|(caught, _)| *caught != signal);
        if is_new
            && terminal::has_job_control()
            && !is_ignored(signal.as_raw())
            && let Ok(stream) = unix::signal(signal.as_raw().into())
        {
            self.0.push((signal, stream));
        }
    }

    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let came = self
                .0
                .iter_mut()
                .find_map(|(signal, stream)| stream.poll_recv(context).is_ready().then_some(*signal));
            came.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
