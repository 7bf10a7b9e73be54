//! The signals that ask this process to end.

use std::io;

/// A signal.
pub(crate) type Signal = rustix::process::Signal;

/// Ctrl-C, SIGTERM and SIGHUP, caught. Under `nohup`, SIGHUP stays ignored, also for children.
#[derive(Debug)]
pub(crate) struct Signals {
    streams: [tokio::signal::unix::Signal; 2],
    hangup: Option<tokio::signal::unix::Signal>,
}

impl Signals {
    /// Catches them from now on.
    pub(crate) fn new() -> io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        let hangup = (!ignores_hangup()).then(|| signal(SignalKind::hangup())).transpose()?;
        Ok(Self { streams: [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?], hangup })
    }

    /// Lets SIGHUP have no effect from now on.
    pub(crate) fn ignore_hangup(&mut self) {
        // Tokio's handler stays.
        self.hangup = None;
    }

    /// Waits until the user insists. A terminal that closes may send SIGHUP twice, so that doesn't count.
    pub(crate) async fn again(&mut self) {
        while self.next().await == Signal::HUP {}
    }

    /// Waits for the next one.
    pub(crate) async fn next(&mut self) -> Signal {
        let [interrupt, terminate] = &mut self.streams;
        tokio::select! {
            _ = interrupt.recv() => Signal::INT,
            _ = terminate.recv() => Signal::TERM,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Signal::HUP,
        }
    }
}

/// Whether this process ignores SIGHUP. Asking the kernel directly would need unsafe code.
fn ignores_hangup() -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // A child inherits what is ignored.
        let survives = std::process::Command::new("sh").args(["-c", "kill -HUP $$"]).output();
        return survives.is_ok_and(|output| output.status.success());
    };
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (Signal::HUP.as_raw() - 1)) != 0)
}
