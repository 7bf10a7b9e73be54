//! Progress bars on standard error, and the live view of a terminal, which stays below all other lines.
//! Hidden if that is not a terminal.

use std::io::{self, Write};
use std::sync::Mutex;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::queue::{self, Stream};
use super::render::harmless;
use roundtable_core::sync::lock;

/// The view that is shown now.
static LIVE: Mutex<Option<ProgressBar>> = Mutex::new(None);

/// A bar without a length yet.
pub(crate) fn bar(template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(0).with_style(style)
}

/// A bar for a copy of `length` bytes; `None`: the length is unknown.
pub(crate) fn copying(length: Option<u64>) -> ProgressBar {
    let Some(length) = length else {
        let bar = bar("{bytes}, {bytes_per_sec}");
        bar.unset_length();
        return bar;
    };
    let bar = bar("{bar:40} {bytes}/{total_bytes}, {bytes_per_sec}, {eta} left");
    bar.set_length(length);
    bar
}

/// A bar that counts keys, and disappears at its end; `None`: their number is unknown.
pub(crate) fn counting(done: &'static str, length: Option<u64>) -> ProgressBar {
    let bar = bar(if length.is_some() { "{bar:40} {pos}/{len} {msg}, {eta} left" } else { "{pos} {msg}" });
    bar.set_length(length.unwrap_or_default());
    bar.with_message(done)
}

/// Lines that change in place, below all others; they disappear when this is dropped.
#[derive(Debug)]
pub(crate) struct Live {
    bar: ProgressBar,
    shown: String,
}

impl Live {
    /// Nothing is shown yet.
    pub(crate) fn new(target: ProgressDrawTarget) -> Self {
        let bar = bar("{msg}");
        bar.set_draw_target(target);
        *lock(&LIVE) = Some(bar.clone());
        Self { bar, shown: String::new() }
    }

    /// Shows this text from now on.
    pub(crate) fn show(&mut self, text: String) {
        let bar = self.bar.clone();
        let message = harmless(&text);
        if self.shown != text && queue::draw(Stream::Out, move || bar.set_message(message)) {
            self.shown = text;
        }
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        let bar = self.bar.clone();
        queue::draw(Stream::Out, move || {
            *lock(&LIVE) = None;
            bar.finish_and_clear();
        });
    }
}

/// Writes whole lines to a terminal, above what changes in place there.
pub(crate) fn above<T>(write: impl FnOnce() -> T) -> T {
    let live = lock(&LIVE).clone();
    match live {
        Some(bar) => bar.suspend(write),
        None => write(),
    }
}

/// Standard error, for whole lines.
#[derive(Debug)]
pub(crate) struct ErrorLines;

impl Write for ErrorLines {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if queue::queue(Stream::Err, lines) { Ok(lines.len()) } else { io::stderr().write(lines) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
