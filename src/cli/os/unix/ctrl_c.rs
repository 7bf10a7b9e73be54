//! Lets Ctrl-C end the script that runs this process.
//!
//! A shell ends its script only if it got SIGINT itself, and its command then *died* of SIGINT. After any exit code, even
//! 130, it runs the next step. A SIGINT from `kill` is meant for this process alone, which then has an exit code.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::libc::{SIGINT, siginfo_t};
use rustix::process::{Signal, getpid, kill_current_process_group};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use roundtable_core::sync::lock;

/// Precedes a typed SIGINT that is passed on, so that an outer `lock` passes it on too. Other programs ignore this signal.
pub(super) const PASSED_ON: nix::sys::signal::Signal = nix::sys::signal::SIGURG;

static SENDERS: Mutex<Option<SignalsInfo<WithRawSiginfo>>> = Mutex::new(None);
static WAS_TYPED: AtomicBool = AtomicBool::new(false);
static WAS_DIVERTED: AtomicBool = AtomicBool::new(false);

/// Notes from now on who sends SIGINT.
pub(super) fn watch() -> io::Result<()> {
    *lock(&SENDERS) = Some(SignalsInfo::new([SIGINT])?);
    Ok(())
}

/// Whether the last SIGINT came from the terminal.
pub(super) fn was_typed() -> bool {
    if let Some(last) = lock(&SENDERS).as_mut().and_then(|senders| senders.pending().last()) {
        WAS_TYPED.store(is_from_kernel(&last), Ordering::SeqCst);
    }
    WAS_TYPED.load(Ordering::SeqCst)
}

/// Notes that Ctrl-C has reached only a command, which had the terminal.
pub(super) fn note_diverted() {
    WAS_DIVERTED.store(true, Ordering::SeqCst);
}

/// If the user has pressed Ctrl-C, dies of SIGINT. Call this after all clean-ups.
pub(crate) fn pass_on() {
    let was_diverted = WAS_DIVERTED.load(Ordering::SeqCst);
    // The first process of a container can't die of its own signal.
    if !(was_diverted || was_typed()) || super::signals::was_ignored(Signal::INT) || getpid().is_init() {
        return;
    }
    // If these fail, the exit code remains.
    if was_diverted {
        let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(0), PASSED_ON);
        let _ = kill_current_process_group(Signal::INT);
    }
    drop(signal_hook::low_level::emulate_default_handler(SIGINT));
}

#[cfg(target_os = "linux")]
pub(crate) fn is_from_kernel(signal: &siginfo_t) -> bool {
    signal.si_code == nix::libc::SI_KERNEL
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_from_kernel(signal: &siginfo_t) -> bool {
    signal.si_pid == 0
}
