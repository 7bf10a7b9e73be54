//! The events of the console that ask this process to end, and the record that one has come.
//!
//! The console sends each to all of its processes, so nothing is passed on.

use std::io::{self, IsTerminal as _};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use tokio::signal::windows::{self, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};

use roundtable_core::sync::lock;

/// How much later than the writer of our input this process may get an event.
const LATENESS: Duration = Duration::from_millis(100);

/// Unset until events are caught. Without a listener, an event would end the process again.
static RECORD: Mutex<Option<Record>> = Mutex::new(None);
static READS_PIPE: AtomicBool = AtomicBool::new(false);

/// An event, with the number of the signal of Unix that means the same. So the exit codes are the same too.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Signal(i32);

impl Signal {
    /// The console was closed. Windows ends the process about 5 s later.
    pub(crate) const HUP: Self = Self(1);
    /// Ctrl-C.
    pub(crate) const INT: Self = Self(2);
    /// Ctrl-Break, or the system's shutdown.
    pub(crate) const TERM: Self = Self(15);

    pub(crate) const fn as_raw(self) -> i32 {
        self.0
    }
}

/// The events, caught.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: CtrlC,
    stop: CtrlBreak,
    shutdown: CtrlShutdown,
    close: CtrlClose,
    ignores_hangup: bool,
}

struct Record {
    unread: Signals,
    last: Option<Signal>,
    /// Whether one has come since a user's command has ended.
    is_news: bool,
}

impl Signals {
    /// Catches them from now on.
    pub(crate) fn new() -> io::Result<Self> {
        let listen = || {
            io::Result::Ok(Self {
                interrupt: windows::ctrl_c()?,
                stop: windows::ctrl_break()?,
                shutdown: windows::ctrl_shutdown()?,
                close: windows::ctrl_close()?,
                ignores_hangup: false,
            })
        };
        let ours = listen()?;
        let unread = listen()?;
        lock(&RECORD).get_or_insert(Record { unread, last: None, is_news: false });
        Ok(ours)
    }

    /// As [`new`](Self::new), beside a command.
    pub(crate) fn for_command() -> io::Result<Self> {
        Self::new()
    }

    pub(crate) fn ignore_hangup(&mut self) {
        self.ignores_hangup = true;
    }

    /// Waits until the user insists.
    pub(crate) async fn again(&mut self) {
        while self.next().await == Signal::HUP {}
    }

    /// Waits for the next one.
    pub(crate) async fn next(&mut self) -> Signal {
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            _ = self.stop.recv() => Signal::TERM,
            _ = self.shutdown.recv() => Signal::TERM,
            _ = self.close.recv(), if !self.ignores_hangup => Signal::HUP,
        }
    }
}

/// Tokio's handler marks each listener itself, so this needs no task to have run.
fn with_record<T>(read: impl FnOnce(&mut Record) -> T) -> Option<T> {
    let mut record = lock(&RECORD);
    let record = record.as_mut()?;
    while let Some(signal) = tokio::task::unconstrained(record.unread.next()).now_or_never() {
        record.last = Some(signal);
        record.is_news |= signal != Signal::HUP;
    }
    Some(read(record))
}

/// The number of the last event.
pub(crate) fn last_signal() -> Option<i32> {
    with_record(|record| record.last)?.map(Signal::as_raw)
}

/// Waits for an event that may have ended the writer of our input: Windows tells one process after the other.
pub(crate) fn await_late_signal() {
    if READS_PIPE.load(Ordering::Relaxed) {
        std::thread::sleep(LATENESS);
    }
}

/// Notes that a user's command has ended: the events so far were meant for it.
pub(crate) fn note_end_of_command() {
    with_record(|record| record.is_news = false);
}

/// Whether Ctrl-C or Ctrl-Break has come, and no user's command has ended since.
pub(crate) fn insists() -> bool {
    with_record(|record| record.is_news).unwrap_or(false)
}

/// Prepares a process that commits its input.
#[expect(clippy::unnecessary_wraps, reason = "it can fail on Unix")]
pub(crate) fn confine_signals() -> io::Result<()> {
    let input = io::stdin();
    READS_PIPE.store(!input.is_terminal() && !super::is_ordinary(&input), Ordering::Relaxed);
    Ok(())
}

/// Lets Ctrl-C end the script that runs this process. Here its shell has got the event too.
pub(crate) fn pass_on_ctrl_c() {}
