//! The signals that ask a server to end.

use std::io;

use tokio::signal::unix::{SignalKind, signal};

/// Waits for Ctrl-C, or for the SIGTERM with which systemd, Docker and Kubernetes stop a process.
///
/// Once this has been awaited, those signals no longer end the process by themselves.
///
/// # Errors
/// If the process can't catch signals.
pub async fn shutdown_signal() -> io::Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    tokio::select! {
        biased;
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

/// Waits for SIGHUP, which a process gets when the window of its terminal closes. Under `nohup`, it waits for ever.
///
/// [`shutdown_signal`] leaves SIGHUP out, because many servers take it as an order to reload. Once this has been awaited,
/// SIGHUP no longer ends the process by itself. Mind that `println!` panics on a closed terminal.
///
/// # Errors
/// If the process can't catch signals.
pub async fn hangup_signal() -> io::Result<()> {
    if is_ignored(SignalKind::hangup().as_raw_value()) {
        return std::future::pending().await;
    }
    signal(SignalKind::hangup())?.recv().await;
    Ok(())
}

/// Whether this process ignores the signal with this number. Asking the kernel directly would need unsafe code.
#[doc(hidden)]
pub fn is_ignored(number: i32) -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        // A child inherits what is ignored, and a shell can't trap that.
        let script = format!("trap 'exit 1' {number}; kill -{number} $$; exit 0");
        let survives = std::process::Command::new("sh").args(["-c", &script]).output();
        return survives.is_ok_and(|output| output.status.success());
    };
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (number - 1)) != 0)
}
