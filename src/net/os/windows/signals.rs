//! The events of the console that ask this process to end.

use std::io;
use std::sync::OnceLock;

use futures::{Stream, stream};
use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown};

/// Catches Ctrl-C, Ctrl-Break and the system's shutdown from now on.
///
/// # Errors
/// If the process can't catch signals.
pub fn stop_signals() -> io::Result<impl Stream<Item = ()> + Unpin> {
    /// A key ends the process again once it has no listener, so these stay.
    static CAUGHT: OnceLock<(CtrlC, CtrlBreak)> = OnceLock::new();
    drop(CAUGHT.set((ctrl_c()?, ctrl_break()?)));
    let mut interrupt = ctrl_c()?;
    let mut stop = ctrl_break()?;
    let mut shutdown = ctrl_shutdown()?;
    let keys = stream::select(
        stream::poll_fn(move |cx| interrupt.poll_recv(cx)),
        stream::poll_fn(move |cx| stop.poll_recv(cx)),
    );
    Ok(stream::select(keys, stream::poll_fn(move |cx| shutdown.poll_recv(cx))))
}

/// Waits until the console is closed. Windows ends the process about 5 s later.
///
/// # Errors
/// If the process can't catch signals.
pub async fn hangup() -> io::Result<()> {
    ctrl_close()?.recv().await;
    Ok(())
}
