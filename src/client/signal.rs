//! The signals that ask a server to end.

use std::io;

use futures::StreamExt as _;

/// Waits for Ctrl-C, or for the SIGTERM with which systemd, Docker and Kubernetes stop a process.
///
/// On Windows, it waits for Ctrl-C, Ctrl-Break, or the shutdown that the system tells a service of. A few seconds after
/// a shutdown, Windows ends the process in any case.
///
/// Once this has been awaited, those signals no longer end the process by themselves.
///
/// # Errors
/// If the process can't catch signals.
pub async fn shutdown_signal() -> io::Result<()> {
    roundtable_net::stop_signals()?.next().await;
    Ok(())
}

/// Waits for SIGHUP, which a process gets when the window of its terminal closes. Under `nohup`, it waits for ever.
///
/// [`shutdown_signal`] leaves SIGHUP out, because many servers take it as an order to reload. Once this has been awaited,
/// SIGHUP no longer ends the process by itself. Mind that `println!` panics on a closed terminal.
///
/// On Windows, it waits until the console is closed. About 5 s later, Windows ends the process in any case.
///
/// # Errors
/// If the process can't catch signals.
pub async fn hangup_signal() -> io::Result<()> {
    roundtable_net::hangup().await
}
