//! The signals that ask this process to end, and the record that one has come.
//!
//! Ctrl-C also ends the program that writes our input, so an input may look complete before any task has heard of the
//! signal. The handler itself therefore sets the record, and each commit of a file or a dataset [checks](check) it.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock, mpsc};

use nix::sys::signal::{SIGHUP, SIGINT, SIGTERM, SigSet};

use crate::output::exit::{Code, Failure};

/// The number of the last signal, or 0. Unset until signals are caught.
static TOLD: OnceLock<Arc<AtomicUsize>> = OnceLock::new();
/// The thread of [`confine`], which drops what it is sent.
static RECEIVER: OnceLock<mpsc::SyncSender<mpsc::SyncSender<()>>> = OnceLock::new();
static IGNORES_HANGUP: LazyLock<bool> = LazyLock::new(ignores_hangup);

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
        let hangup = (!*IGNORES_HANGUP).then_some(SignalKind::hangup());
        let told = Arc::default();
        if TOLD.set(Arc::clone(&told)).is_ok() {
            for kind in [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup) {
                let number = kind.as_raw_value();
                signal_hook::flag::register_usize(number, Arc::clone(&told), number.unsigned_abs() as usize)?;
            }
        }
        let hangup = hangup.map(signal).transpose()?;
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

/// Fails if this process was told to end, with the exit code that a shell has for the signal.
pub(crate) fn check() -> Result<(), Failure> {
    // A thread runs the handlers of its signals before it does anything else.
    let (probe, dropped) = mpsc::sync_channel(0);
    if RECEIVER.get().is_some_and(|thread| thread.send(probe).is_ok()) {
        let _ = dropped.recv();
    }
    let code = match TOLD.get().map_or(0, |told| told.load(Ordering::SeqCst)) {
        0 => return Ok(()),
        number if number == SIGINT as usize => Code::Interrupted,
        number => u8::try_from(128 + number).map_or(Code::Interrupted, Code::Command),
    };
    Err(Failure::new(code, "interrupted"))
}

/// Does `work`, unless this process was or is told to end. Catches the signals from now on.
pub(crate) fn interruptible<T>(work: impl Future<Output = T>) -> impl Future<Output = Result<T, Failure>> {
    // An `async fn` would hold a large future twice.
    let mut work = Box::pin(work);
    async move {
        let mut signals = Signals::new()?;
        loop {
            check()?;
            tokio::select! {
                biased;
                _ = signals.next() => {}
                done = &mut work => return Ok(done),
            }
        }
    }
}

/// Lets one thread take all signals, so that [`check`] can wait for it. Otherwise any thread may take one, and be
/// preempted before its handler. Call this before other threads start, and start no child, which would inherit the mask.
pub(crate) fn confine() -> io::Result<()> {
    LazyLock::force(&IGNORES_HANGUP);
    let (sender, probes) = mpsc::sync_channel(1);
    std::thread::Builder::new().spawn(move || probes.into_iter().for_each(drop))?;
    RECEIVER.get_or_init(|| sender);
    Ok(SigSet::from_iter([SIGHUP, SIGINT, SIGTERM]).thread_block()?)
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
