//! The signals that ask this process to end.

use std::io;

use futures::{Stream, stream};
use tokio::signal::unix::{SignalKind, signal};

use roundtable_core::os::is_ignored;

/// Catches SIGINT and SIGTERM from now on.
///
/// # Errors
/// If the process can't catch signals.
pub fn stop_signals() -> io::Result<impl Stream<Item = ()> + Unpin> {
    let stream = |kind| signal(kind).map(|mut caught| stream::poll_fn(move |cx| caught.poll_recv(cx)));
    Ok(stream::select(stream(SignalKind::interrupt())?, stream(SignalKind::terminate())?))
}

/// Waits for SIGHUP; for ever, if the process ignores it.
///
/// # Errors
/// If the process can't catch signals.
pub async fn hangup() -> io::Result<()> {
    if is_ignored(SignalKind::hangup().as_raw_value()) {
        return std::future::pending().await;
    }
    signal(SignalKind::hangup())?.recv().await;
    Ok(())
}
