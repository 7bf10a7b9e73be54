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
