//! Shows what happens while the user types: plain lines into a pipe, or lines above the prompt.
//!
//! The editor prints only while no key is pending, so its printer may block for long, and has a thread of its own.
//! Answers to commands don't come this way: no prompt is shown while a command runs.

use std::{io, thread};

use rustyline::ExternalPrinter;
use tokio::sync::mpsc;

use crate::output::render::write_line;

/// Lines that wait for the editor.
const QUEUE: usize = 64;

/// Writes whole lines; clones share the screen.
#[derive(Debug, Clone)]
pub(super) struct Screen {
    /// `None`: plain standard output.
    printer: Option<mpsc::Sender<String>>,
    is_typed_at: bool,
}

impl Screen {
    /// Plain lines.
    pub(super) fn plain() -> Self {
        Self { printer: None, is_typed_at: false }
    }

    /// Plain lines on a terminal that has no prompt.
    pub(super) fn typed_at() -> Self {
        Self { printer: None, is_typed_at: true }
    }

    /// Lines above the one that the user types.
    pub(super) fn above(mut printer: impl ExternalPrinter + Send + 'static) -> io::Result<Self> {
        let (sender, mut lines) = mpsc::channel::<String>(QUEUE);
        thread::Builder::new().name("screen".to_owned()).spawn(move || {
            while lines.blocking_recv().is_some_and(|line| printer.print(line + "\n").is_ok()) {}
        })?;
        Ok(Self { printer: Some(sender), is_typed_at: true })
    }

    /// Whether the user types on this screen.
    pub(super) fn is_typed_at(&self) -> bool {
        self.is_typed_at
    }

    /// Writes a line, in which no control character has an effect.
    pub(super) async fn show(&self, text: &str) -> io::Result<()> {
        let line = crate::output::render::visible(text.as_bytes());
        match &self.printer {
            None => write_line(&line),
            Some(printer) => printer.send(line).await.map_err(io::Error::other),
        }
    }
}
