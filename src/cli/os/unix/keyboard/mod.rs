//! Stands between the terminal and a line editor, which reads standard input by itself.
//!
//! Standard input becomes a pseudo-terminal. While a line is edited, a thread copies the keys from the real terminal into
//! it, through the filter of `sequences`. At other times the real terminal has its own mode, so Ctrl-C is a signal.

mod sequences;

use std::fs::File;
use std::io::{self, PipeReader, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Signal, kill_current_process_group};
use rustix::termios::{OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};
use tokio::signal::unix::{SignalKind, signal};

use roundtable_core::sync::lock;
use sequences::Sequences;

/// How long after an escape the rest of a key's sequence may arrive.
const SEQUENCE_MS: u8 = 100;
/// Another thread takes the signal that suspends this process, so this one goes on for a moment.
const SUSPENDED_WITHIN: Duration = Duration::from_millis(50);
/// Tell the terminal whether to mark what is pasted.
const MARK_PASTES: &[u8] = b"\x1b[?2004h";
const MARK_NO_PASTES: &[u8] = b"\x1b[?2004l";

/// The way from the terminal to the editor.
#[derive(Debug)]
pub(crate) struct Keyboard {
    terminal: Arc<Terminal>,
    /// The other end of standard input. `None`: the terminal is gone.
    editor: Option<File>,
    sequences: Sequences,
    /// What has passed the filter, but doesn't fit into the pseudo-terminal yet.
    unsent: Vec<u8>,
}

/// Gives the terminal its mode back when it is dropped, even while a line is being edited.
#[derive(Debug)]
pub(crate) struct TerminalGuard(Arc<Terminal>);

#[derive(Debug)]
struct Terminal {
    file: File,
    own_mode: Termios,
    /// `None`: the terminal has its own mode for good.
    is_raw: Mutex<Option<bool>>,
}

impl Keyboard {
    /// Takes over standard input, which must be a terminal.
    pub(crate) fn open() -> io::Result<(Self, TerminalGuard)> {
        let file = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let terminal = Arc::new(Terminal { own_mode: tcgetattr(&file)?, file, is_raw: Some(false).into() });
        let pair = nix::pty::openpty(None, None)?;
        tcsetattr(&pair.slave, OptionalActions::Now, &terminal.raw_mode())?;
        fcntl_setfl(&pair.master, OFlags::NONBLOCK)?;
        nix::unistd::dup2_stdin(&pair.slave)?;
        let guard = TerminalGuard(Arc::clone(&terminal));
        let editor = Some(pair.master.into());
        Ok((Self { terminal, editor, sequences: Sequences::default(), unsent: Vec::new() }, guard))
    }

    /// Passes keys on while `edit` runs.
    pub(crate) fn feed<T>(&mut self, edit: impl FnOnce() -> T) -> io::Result<T> {
        let (ended, editing) = io::pipe()?;
        self.terminal.set_raw(true);
        let edited = std::thread::scope(|scope| {
            std::thread::Builder::new().spawn_scoped(scope, || {
                if self.copy(&ended).is_err() {
                    // That ends the editor's input.
                    self.editor = None;
                }
            })?;
            let edited = edit();
            drop(editing);
            Ok(edited)
        });
        self.terminal.set_raw(false);
        edited
    }

    /// Copies keys until the pipe closes.
    fn copy(&mut self, ended: &PipeReader) -> io::Result<()> {
        loop {
            let mut editor = self.editor.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
            let (next, timeout) = if self.unsent.is_empty() {
                let timeout = self.sequences.awaits_rest().then_some(SEQUENCE_MS);
                (PollFd::new(self.terminal.file.as_fd(), PollFlags::POLLIN), PollTimeout::from(timeout))
            } else {
                (PollFd::new(editor.as_fd(), PollFlags::POLLOUT), PollTimeout::NONE)
            };
            let mut awaited = [PollFd::new(ended.as_fd(), PollFlags::POLLIN), next];
            match poll(&mut awaited, timeout) {
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
                Ok(0) => self.sequences.note_pause(),
                Ok(_) if awaited[0].any() != Some(false) => return Ok(()),
                Ok(_) if self.unsent.is_empty() => self.read_keys()?,
                Ok(_) => match editor.write(&self.unsent) {
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                    written => drop(self.unsent.drain(..written?)),
                },
            }
        }
    }

    fn read_keys(&mut self) -> io::Result<()> {
        let mut keys = [0; 4096];
        let count = (&self.terminal.file).read(&mut keys)?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let suspends = self.terminal.own_mode.special_codes[SpecialCodeIndex::VSUSP];
        for &byte in &keys[..count] {
            if byte == suspends && byte != 0 && !self.sequences.is_pasting() {
                self.terminal.suspend()?;
            }
            self.sequences.push(byte, &mut self.unsent);
        }
        Ok(())
    }
}

impl Terminal {
    fn raw_mode(&self) -> Termios {
        let mut raw = self.own_mode.clone();
        raw.make_raw();
        raw.output_modes = self.own_mode.output_modes;
        raw
    }

    fn set_raw(&self, wanted: bool) {
        if let Some(is_raw) = &mut *lock(&self.is_raw) {
            *is_raw = wanted;
            let mode = if wanted { self.raw_mode() } else { self.own_mode.clone() };
            // If the terminal is gone, the next read says so.
            let _ = tcsetattr(&self.file, OptionalActions::Drain, &mode);
        }
    }

    /// Does what Ctrl-Z does in the terminal's own mode, and returns when the job continues.
    fn suspend(&self) -> io::Result<()> {
        self.set_raw(false);
        show(MARK_NO_PASTES)?;
        kill_current_process_group(Signal::TSTP)?;
        std::thread::sleep(SUSPENDED_WITHIN);
        self.set_raw(true);
        show(MARK_PASTES)
    }
}

impl TerminalGuard {
    /// Catches SIGTERM from now on, which would leave the terminal without its mode. The future waits for that signal.
    pub(crate) fn terminated() -> io::Result<impl Future<Output = ()>> {
        let mut signals = signal(SignalKind::terminate())?;
        Ok(async move { signals.recv().await.unwrap_or_default() })
    }
}

impl Drop for TerminalGuard {
    fn drop(&mut self) {
        if lock(&self.0.is_raw).take() == Some(true) {
            // The terminal may be gone.
            let _ = tcsetattr(&self.0.file, OptionalActions::Drain, &self.0.own_mode);
            let _ = show(MARK_NO_PASTES).and_then(|()| show(b"\n"));
        }
    }
}

fn show(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush())
}
