//! The signals that ask this process to end, and the record that one has come.

use std::io::{self, IsTerminal as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock, mpsc};

use nix::sys::signal::{SIGHUP, SIGINT, SIGTERM, SigSet, SigmaskHow};
use tokio::signal::unix;

use super::ctrl_c;

/// The number of the last signal, or 0. Unset until signals are caught.
static TOLD: OnceLock<Arc<AtomicUsize>> = OnceLock::new();
/// The number of the last SIGINT or SIGTERM since a user's command has ended, or 0.
static TOLD_AGAIN: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);
/// The thread of [`confine_signals`], which runs what it is sent.
static RECEIVER: OnceLock<mpsc::Sender<Task>> = OnceLock::new();
/// The signals that were ignored before any was caught.
static IGNORED: LazyLock<Vec<Signal>> = LazyLock::new(|| {
    let all = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];
    all.into_iter().filter(|signal| roundtable_core::os::is_ignored(signal.as_raw())).collect()
});

type Task = Box<dyn FnOnce() + Send>;

/// A signal.
pub(crate) type Signal = rustix::process::Signal;

/// Ctrl-C, SIGTERM and SIGHUP, caught. One that was ignored at the start, as under `nohup`, stays so, also for children.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Option<unix::Signal>,
    terminate: Option<unix::Signal>,
    hangup: Option<unix::Signal>,
    ignores_ctrl_c: bool,
}

impl Signals {
    /// Catches them from now on.
    pub(crate) fn new() -> io::Result<Self> {
        let told = Arc::default();
        if TOLD.set(Arc::clone(&told)).is_err() {
            return Self::listen();
        }
        delaying_signals(|| record_signals(&told).and_then(|()| Self::listen()))
    }

    fn listen() -> io::Result<Self> {
        let catch =
            |signal: Signal| is_caught(signal).then(|| unix::signal(signal.as_raw().into())).transpose();
        Ok(Self {
            interrupt: catch(Signal::INT)?,
            terminate: catch(Signal::TERM)?,
            hangup: catch(Signal::HUP)?,
            ignores_ctrl_c: false,
        })
    }

    /// As [`new`](Self::new), to pass them on to a command. In the background of a script, that is safe from Ctrl-C.
    pub(crate) fn for_command() -> io::Result<Self> {
        Ok(Self { ignores_ctrl_c: was_ignored(Signal::INT), ..Self::new()? })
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
        loop {
            let signal = tokio::select! {
                () = receive(self.interrupt.as_mut()) => Signal::INT,
                () = receive(self.terminate.as_mut()) => Signal::TERM,
                () = receive(self.hangup.as_mut()) => Signal::HUP,
            };
            if !(signal == Signal::INT && self.ignores_ctrl_c && ctrl_c::was_typed(Signal::INT)) {
                return signal;
            }
        }
    }
}

async fn receive(caught: Option<&mut unix::Signal>) {
    match caught {
        Some(caught) => caught.recv().await.unwrap_or_default(),
        None => std::future::pending().await,
    }
}

/// Installs the handlers that write `told` and [`TOLD_AGAIN`].
fn record_signals(told: &Arc<AtomicUsize>) -> io::Result<()> {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP].into_iter().filter(|signal| is_caught(*signal)) {
        if signal == Signal::INT {
            ctrl_c::watch(signal)?;
        }
        let number = signal.as_raw();
        let record = |flag| {
            signal_hook::flag::register_usize(number, Arc::clone(flag), number.unsigned_abs() as usize)
        };
        record(told)?;
        if signal != Signal::HUP {
            record(&TOLD_AGAIN)?;
        }
    }
    Ok(())
}

/// Keeps signals pending while `install` runs. From its first step on, a signal no longer ends this process, so one that
/// arrived before its last step would be lost. Without [`confine_signals`], another thread may still take it.
fn delaying_signals<T>(install: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let mask = on_receiver(|| ending_signals().thread_swap_mask(SigmaskHow::SIG_BLOCK))?;
    let installed = install();
    on_receiver(move || mask.thread_set_mask())?;
    installed
}

/// The number of the last signal. Its handler has recorded it, even if no task has heard of it.
pub(crate) fn last_signal() -> Option<i32> {
    // A thread runs the handlers of its signals before it does anything else.
    let number = on_receiver(|| TOLD.get().map(|told| told.load(Ordering::SeqCst)))?;
    i32::try_from(number).ok().filter(|number| *number != 0)
}

/// Waits for a signal that may have ended the writer of our input. Here all get it at once.
pub(crate) fn await_late_signal() {}

/// Notes that a user's command has ended: the signals so far were meant for it.
pub(crate) fn note_end_of_command() {
    TOLD_AGAIN.store(0, Ordering::SeqCst);
}

/// Whether SIGTERM or Ctrl-C has come, and no user's command has ended since. In the background of a script, a typed
/// Ctrl-C is meant for another process.
pub(crate) fn insists() -> bool {
    match TOLD_AGAIN.load(Ordering::SeqCst) {
        0 => false,
        number => !(number == SIGINT as usize && was_ignored(Signal::INT) && ctrl_c::was_typed(Signal::INT)),
    }
}

/// Lets one thread take all signals, so that [`last_signal`] can wait for it. Otherwise any thread may take one, and be
/// preempted before its handler. Call this before other threads start, and start no child, which would inherit the mask.
pub(crate) fn confine_signals() -> io::Result<()> {
    LazyLock::force(&IGNORED);
    let (sender, tasks) = mpsc::channel();
    std::thread::Builder::new().spawn(move || tasks.into_iter().for_each(|task: Task| task()))?;
    RECEIVER.get_or_init(|| sender);
    Ok(ending_signals().thread_block()?)
}

/// Runs a task on the thread of [`confine_signals`], or on this one if there is none.
fn on_receiver<T: Send + 'static>(task: impl FnOnce() -> T + Send + 'static) -> T {
    let Some(thread) = RECEIVER.get() else { return task() };
    let (answer, answered) = mpsc::sync_channel(1);
    thread.send(Box::new(move || drop(answer.send(task())))).expect("the thread never ends");
    answered.recv().expect("the thread never ends")
}

fn ending_signals() -> SigSet {
    SigSet::from_iter([SIGHUP, SIGINT, SIGTERM])
}

/// Whether this process ignored a signal at its start.
pub(super) fn was_ignored(signal: Signal) -> bool {
    IGNORED.contains(&signal)
}

/// A script's shell starts `command &` without the terminal's input, and with SIGINT and SIGQUIT ignored, which no user has
/// asked for.
pub(super) fn is_in_script_background() -> bool {
    was_ignored(Signal::INT) && was_ignored(Signal::QUIT) && !io::stdin().is_terminal()
}

/// Scripts end a command in their background by `kill -INT`.
fn is_caught(signal: Signal) -> bool {
    !was_ignored(signal) || signal == Signal::INT && is_in_script_background()
}
