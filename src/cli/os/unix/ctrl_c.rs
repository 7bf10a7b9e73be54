//! Tells typed signals from others, and lets Ctrl-C end the script that runs this process.
//!
//! A shell ends its script only if it got SIGINT itself, and its command then *died* of SIGINT. After any exit code, even
//! 130, it runs the next step. A SIGINT from `kill` is meant for this process alone, which then has an exit code.

use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

use nix::libc::{SIGINT, siginfo_t};
use rustix::process::{Signal, getpid};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// The signals that are watched, by their numbers.
static WATCHED: Mutex<BTreeMap<i32, Watched>> = Mutex::new(BTreeMap::new());

struct Watched {
    senders: SignalsInfo<WithRawSiginfo>,
    /// When the last signal was noticed, if it came from the terminal.
    typed_at: Option<Timestamp>,
}

impl Watched {
    fn typed_at(&mut self) -> Option<Timestamp> {
        if let Some(last) = self.senders.pending().last() {
            self.typed_at = is_from_kernel(&last).then(|| Clock.now());
        }
        self.typed_at
    }
}

/// Notes from now on who sends a signal.
pub(super) fn watch(signal: Signal) -> io::Result<()> {
    let senders = SignalsInfo::new([signal.as_raw()])?;
    lock(&WATCHED).insert(signal.as_raw(), Watched { senders, typed_at: None });
    Ok(())
}

/// Whether the last signal of this kind came from the terminal.
pub(super) fn was_typed(signal: Signal) -> bool {
    lock(&WATCHED).get_mut(&signal.as_raw()).and_then(Watched::typed_at).is_some()
}

/// When the user has last typed one of the watched signals.
pub(super) fn last_typed_at() -> Option<Timestamp> {
    lock(&WATCHED).values_mut().filter_map(Watched::typed_at).max()
}

/// If the user has pressed Ctrl-C, dies of SIGINT. Call this after all clean-ups.
pub(crate) fn pass_on() {
    // The first process of a container can't die of its own signal.
    if was_typed(Signal::INT) && !super::signals::was_ignored(Signal::INT) && !getpid().is_init() {
        // If this fails, the exit code remains.
        drop(signal_hook::low_level::emulate_default_handler(SIGINT));
    }
}

#[cfg(target_os = "linux")]
fn is_from_kernel(signal: &siginfo_t) -> bool {
    signal.si_code == nix::libc::SI_KERNEL
}

#[cfg(not(target_os = "linux"))]
fn is_from_kernel(signal: &siginfo_t) -> bool {
    signal.si_pid == 0
}
