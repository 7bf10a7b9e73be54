//! Runs the commands of users: those of `lock`, `elect`, `register`, `shards` and watches.
//!
//! **Guarantee.** Once a command is being ended, [`GuardedCommand::wait`] returns only when all its processes are gone. So
//! its caller releases no lock or shard beside a server that a wrapper script has left running.
//!
//! This module decides: leases, deadlines and exit codes. `os` starts and ends the processes, and has a second process
//! that keeps the deadlines if this one is killed or stopped.

mod guarded;
mod hook;

use std::ffi::OsString;
use std::io;
use std::process::{ExitCode, ExitStatus};

use crate::os::{self, NotRun};
use crate::output::exit::{Code, Failure};
use crate::output::render::Format;
pub(crate) use guarded::{GuardedCommand, Launch};
pub(crate) use hook::{Hook, HookRun, HookRuns, run_hook};

/// A shell's exit codes for a command that cannot be run, and for one that does not exist.
const CANNOT_RUN: u8 = 126;
const COMMAND_NOT_FOUND: u8 = 127;

/// Ends this process with the exit code of its command.
pub(crate) fn passed_on(status: ExitStatus) -> Result<(), Failure> {
    with_code(os::exit_code(status))
}

/// A code that doesn't fit into a byte, as Windows has them, stays a failure.
fn with_code(code: i32) -> Result<(), Failure> {
    match code.try_into().unwrap_or(u8::MAX) {
        0 => Ok(()),
        code => Err(Failure::new(Code::Command(code), "")),
    }
}

/// The exit code, if it says that the command doesn't exist or cannot be run.
pub(crate) fn cannot_start(status: ExitStatus) -> Option<u8> {
    [CANNOT_RUN, COMMAND_NOT_FOUND].into_iter().find(|code| status.code() == Some((*code).into()))
}

/// Does the work of a helper, if these are the arguments of one.
pub(crate) fn run_helper(args: &[OsString]) -> Option<ExitCode> {
    Some(match os::run_helper(args)? {
        Ok(code) => code,
        Err(NotRun::Abandoned) => Code::LockLost.into(),
        Err(NotRun::Failed { program, error, is_json }) => {
            let code = if error.kind() == io::ErrorKind::NotFound { COMMAND_NOT_FOUND } else { CANNOT_RUN };
            let failure = Failure::new(Code::Command(code), format!("`{}`: {error}", program.display()));
            failure.report(if is_json { Format::Json } else { Format::Text })
        }
    })
}

#[cfg(test)]
#[test]
fn the_exit_code_is_passed_on() {
    let code = |code| with_code(code).map_err(|failure| failure.code);
    let failed = |code| Err(Code::Command(code));
    assert_eq!([0, 7, 137, 256, -1].map(code), [Ok(()), failed(7), failed(137), failed(255), failed(255)]);
}
