//! Keeps work from being committed after a signal has asked this process to end.
//!
//! Ctrl-C also ends the program that writes our input, so an input may look complete before any task has heard of the
//! signal. The handler itself therefore records it, and each commit of a file or a dataset [checks](check) that record.

use crate::os;
pub(crate) use crate::os::{Signal, Signals};
use crate::output::exit::{Code, Failure};

/// Fails if this process was told to end, with the exit code that a shell has for the signal.
pub(crate) fn check() -> Result<(), Failure> {
    os::await_late_signal();
    check_record()
}

fn check_record() -> Result<(), Failure> {
    let code = match os::last_signal() {
        None => return Ok(()),
        Some(number) if number == Signal::INT.as_raw() => Code::Interrupted,
        Some(number) => u8::try_from(128 + number).map_or(Code::Interrupted, Code::Command),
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
            check_record()?;
            tokio::select! {
                biased;
                _ = signals.next() => {}
                done = &mut work => return Ok(done),
            }
        }
    }
}
