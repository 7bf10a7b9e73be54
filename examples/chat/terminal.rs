//! Reads and writes lines. `println!` would panic once the window is closed, before the node has left.

use std::fmt::Display;
use std::io::{self, BufRead as _, Write as _};

use tokio::sync::mpsc;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

/// Prints one line. It escapes control characters, with which other users could clear the screen or forge lines.
pub(crate) fn show(text: impl AsRef<str>) {
    let mut line = String::new();
    for character in text.as_ref().chars() {
        if character.is_control() {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    let _ = writeln!(io::stdout(), "{line}");
}

pub(crate) fn show_failure(error: &impl Display) {
    let _ = writeln!(io::stderr(), "error: {error}");
}

/// From now on, prints the library's warnings, which say what the node waits for.
pub(crate) fn show_warnings() {
    let warnings = Targets::new().with_target("roundtable", LevelFilter::WARN);
    // By default, a failed write is reported with `eprintln!`, which panics once the window is closed.
    let log = tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).log_internal_errors(false);
    log.finish().with(warnings).init();
}

/// The lines of standard input. A thread reads them: the runtime would not end while `tokio::io::stdin` waits.
pub(crate) fn typed_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        // Unlike `lines`, this goes on after bytes that aren't UTF-8.
        for bytes in io::stdin().lock().split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&bytes).trim().to_owned();
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    lines
}
