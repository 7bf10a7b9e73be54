//! Windows 10 and later.

mod background;
mod command;
mod files;
mod gate;
mod machine;
mod offered;
mod signals;
pub(crate) mod words;

use std::ffi::OsString;
use std::io;
use std::process::ExitCode;

use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};

use super::NotRun;
pub(crate) use background::*;
pub(crate) use command::*;
pub(crate) use files::*;
pub(crate) use machine::*;
pub(crate) use offered::*;
pub(crate) use signals::*;

/// Does the work of a helper, if these are the arguments of one.
pub(crate) fn run_helper(args: &[OsString]) -> Option<Result<ExitCode, NotRun>> {
    gate::run(args).or_else(|| run_launcher(args).map(Ok))
}

/// A process of Windows can't start again under its id, so it keeps its arguments.
pub(crate) fn show_arguments(_shown: &[OsString]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn real_arguments() -> Option<io::Result<Vec<OsString>>> {
    None
}

/// Only terminals of Unix lack line editing, and need this.
pub(crate) fn has_typed_ahead() -> bool {
    false
}

/// A console delivers characters, so no input is invalid there.
#[expect(clippy::unnecessary_wraps, reason = "as on Unix")]
pub(crate) fn discard_typed(_quiet: std::time::Duration) -> io::Result<()> {
    Ok(())
}

/// A console delivers whole keys, so nothing stands between it and the line editor.
#[derive(Debug)]
pub(crate) struct Keyboard;

/// A console has no mode to restore after a signal.
#[derive(Debug)]
pub(crate) struct TerminalGuard;

#[expect(clippy::unnecessary_wraps, clippy::unused_self, reason = "as on Unix")]
impl Keyboard {
    pub(crate) fn open() -> io::Result<(Self, TerminalGuard)> {
        Ok((Self, TerminalGuard))
    }

    pub(crate) fn feed<T>(&mut self, edit: impl FnOnce() -> T) -> io::Result<T> {
        Ok(edit())
    }
}

impl TerminalGuard {
    #[expect(clippy::unnecessary_wraps, reason = "as on Unix")]
    pub(crate) fn terminated() -> io::Result<impl Future<Output = ()>> {
        Ok(std::future::pending())
    }
}

/// A pipe to one helper, and its name. Other users can't write to it.
fn pipe_to_helper() -> io::Result<(NamedPipeServer, String)> {
    let name = format!(r"\\.\pipe\roundtable-{:032x}", rand::random::<u128>());
    Ok((ServerOptions::new().first_pipe_instance(true).max_instances(1).create(&name)?, name))
}
