//! The parent of a command: this program once more, which keeps the command's deadline.
//!
//! It enters a job of its own, and starts the command when the first deadline comes. However it ends, that job kills the
//! command and all its descendants. It outlives the command, whose daemons have the same deadline.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::process::ExitCode;

use futures::{StreamExt as _, stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::windows::named_pipe::ClientOptions;
use tokio::process::Command;
use winsafe::co;

use super::Signals;
use super::command::{killing_job, spare, without_job};
use super::files::is_error;
use crate::os::{NotRun, TICK, format_word};
use roundtable_core::time::{Clock, Timestamp};

/// The first argument that selects the gate.
pub(super) const ROLE: &str = "--lock-gate";
pub(super) const NO_PROGRAM: &str =
    r"is no program in PATH. A file here is .\NAME, and a command of the shell needs `cmd /c` before it";

/// Does the work of a gate, if these are the arguments of one.
pub(super) fn run(args: &[OsString]) -> Option<Result<ExitCode, NotRun>> {
    let [_, role, pipe, format, program, args @ ..] = args else { return None };
    (role == ROLE).then(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        match runtime.and_then(|runtime| runtime.block_on(attend(pipe, program, args))) {
            Ok(()) => Err(NotRun::Abandoned),
            Err(error) => {
                Err(NotRun::Failed { program: program.clone(), error, is_json: format == format_word(true) })
            }
        }
    })
}

/// Returns when the holder has gone, or the deadline has come.
async fn attend(pipe: &OsStr, program: &OsStr, args: &[OsString]) -> io::Result<()> {
    // The command decides whether Ctrl-C ends it.
    let _caught = Signals::new()?;
    let Ok(pipe) = ClientOptions::new().open(pipe) else { return Ok(()) };
    let (from_holder, mut to_holder) = tokio::io::split(pipe);
    let mut deadlines = std::pin::pin!(stream::unfold(from_holder, async |mut pipe| {
        Some((Timestamp::from_micros(pipe.read_u64().await.ok()?), pipe))
    }));
    let Some(mut deadline) = deadlines.next().await.filter(|first| Clock.now() < *first) else {
        return Ok(());
    };
    // Closing the job would kill this process too, before it has its exit code.
    let job = Box::leak(Box::new(killing_job()?));
    job.assign_current_process().map_err(without_job)?;
    // `std` looks only for NAME.exe.
    let found = which::which(program)
        .map_err(|_| io::Error::new(io::ErrorKind::NotFound, format!("it {NO_PROGRAM}")))?;
    let mut command =
        Command::new(&found).args(args).spawn().map_err(|error| with_interpreter(error, &found))?;
    let mut has_exited = false;
    loop {
        tokio::select! {
            // Deadlines that have piled up in the pipe are old.
            biased;
            next = deadlines.next() => match next {
                Some(next) => deadline = next,
                // If the holder was killed, its own job ends the daemons.
                None if has_exited => break spare(job),
                None => break,
            },
            status = command.wait(), if !has_exited => {
                has_exited = true;
                // After an error, the pipe is closed.
                drop(to_holder.write_i32(status?.code().unwrap_or(1)).await);
            }
            () = tokio::time::sleep(TICK.min(deadline.since(Clock.now()))), if deadline != Timestamp::NEVER => {
                if Clock.now() >= deadline {
                    break;
                }
            }
        }
    }
    Ok(())
}

/// Adds to the error for a file that is no program how to run it as a script.
fn with_interpreter(error: io::Error, file: &Path) -> io::Error {
    if !is_error(&error, co::ERROR::BAD_EXE_FORMAT) {
        return error;
    }
    let advice = match file.extension().map(OsStr::to_ascii_lowercase).as_deref().and_then(OsStr::to_str) {
        Some("ps1") => "Write `powershell -File` before it",
        Some("py" | "pyw") => "Write `python` before it",
        Some("vbs") => "Write `cscript` before it",
        _ => "If it is a script, write its interpreter before it",
    };
    io::Error::new(error.kind(), format!("not run: it is no program for this Windows. {advice}."))
}
