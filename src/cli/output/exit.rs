//! How a command ends: a documented exit code, and one line that says what happened, whether anything was changed, and
//! what to do next.

use std::io;
use std::process::ExitCode;

use serde::Serialize;
use serde_json::json;

use super::advice::aimed;
use super::journal::{Priority, marked};
use super::queue::Stream;
use super::render::{Format, visible, write_error_line};
use roundtable_net::Ticket;

/// A shorter word is no ticket, even if it begins like one.
const MIN_TICKET_CHARS: usize = 40;

/// The documented exit codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    /// Any other failure.
    Failed,
    /// The command line is invalid.
    Usage,
    /// The key does not exist.
    NotFound,
    /// The key, or other existing data, does not meet the condition.
    Conflict,
    /// No majority of the replicas could be reached. Not applied.
    NoQuorum,
    /// No node, or no swarm, could be reached. Not applied.
    Unreachable,
    /// No answer came in time. The request may have been applied.
    Unknown,
    /// The lock did not become free in time. The command was not run.
    NotAcquired,
    /// The lock was lost while the command ran.
    LockLost,
    /// A job has written its output, but some of its records failed.
    RecordsFailed,
    /// Ended by Ctrl-C.
    Interrupted,
    /// The exit code of the command that ran under a lock.
    Command(u8),
}

impl Code {
    /// The number itself.
    pub(crate) fn number(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Conflict => 4,
            Self::NoQuorum => 5,
            Self::Unreachable => 6,
            Self::Unknown => 7,
            Self::NotAcquired => 8,
            Self::LockLost => 9,
            Self::RecordsFailed => 10,
            Self::Interrupted => 130,
            Self::Command(number) => number,
        }
    }
}

/// The last arm of a match on another crate's `non_exhaustive` enum. With `deny(clippy::wildcard_enum_match_arm)` on
/// the function, the other arms list every variant.
pub(crate) fn unlisted() -> ! {
    unreachable!("the crates of the workspace have one version")
}

impl From<Code> for ExitCode {
    fn from(code: Code) -> Self {
        Self::from(code.number())
    }
}

/// Whether a word has the form and the length of a ticket.
pub(crate) fn is_ticket(word: &str) -> bool {
    word.len() >= MIN_TICKET_CHARS && Ticket::looks_like(word)
}

/// Hides the tickets in an error. One may have been given in place of a file's name, and errors end up in logs.
pub(crate) fn without_tickets(message: &str) -> String {
    let words = message.split(|c: char| !c.is_ascii_alphanumeric());
    let tickets = words.filter(|word| is_ticket(word));
    tickets.fold(message.to_owned(), |message, ticket| message.replace(ticket, "(a ticket, not shown)"))
}

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// The exit code.
    pub(crate) code: Code,
    /// One line; if it is empty, nothing is printed.
    pub(crate) message: String,
    /// Whether the command changed anything, for `--format json`: `no`, `maybe` or `partly`.
    applied: &'static str,
    /// Nodes could not store or deliver blocks: it may work with more replicas of them.
    pub(crate) is_of_blocks: bool,
    /// A disk of this machine, or the user's quota on it, had no room for a file.
    pub(crate) lacks_room: bool,
}

/// A failure as `--format json` prints it.
#[derive(Serialize)]
struct FailureJson<'a> {
    error: &'a str,
    code: u8,
    applied: &'a str,
}

impl Failure {
    /// A failure with its code and its line.
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        let applied = if code == Code::Unknown { "maybe" } else { "no" };
        Self { code, message: message.into(), applied, is_of_blocks: false, lacks_room: false }
    }

    /// Marks the failure of a command that had made a part of its changes.
    pub(crate) fn partly(self) -> Self {
        Self { applied: "partly", ..self }
    }

    /// Notes what kind of error a file had.
    pub(crate) fn caused_by(self, error: &io::Error) -> Self {
        let lacks_room = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        Self { lacks_room, ..self }
    }

    /// Marks the failure of a command that stopped after `changes`, which `done` puts into words.
    pub(crate) fn after(self, changes: u64, done: &str) -> Self {
        // The message speaks only of the one operation that failed.
        let cause = self.message.replace("nothing was changed", "not applied");
        let failure = Self { message: format!("stopped after {done}: {cause}"), ..self };
        if changes > 0 { failure.partly() } else { failure }
    }

    /// Adds what has happened to the data.
    pub(crate) fn so(self, outcome: &str) -> Self {
        // A closed output stays silent.
        if self.message.is_empty() {
            self
        } else {
            Self { message: format!("{}: {outcome}", self.message), ..self }
        }
    }

    /// A failure without a code of its own.
    pub(crate) fn other(message: impl Into<String>) -> Self {
        Self::new(Code::Failed, message)
    }

    /// Writes the line to standard error and returns the exit code.
    pub(crate) fn report(&self, format: Format) -> ExitCode {
        if !self.message.is_empty() {
            match format {
                Format::Text => {
                    write_error_line(&marked(
                        Stream::Err,
                        Priority::Error,
                        format!("roundtable: {}", self.text()),
                    ));
                }
                Format::Json => write_error_line(&self.json().to_string()),
            }
        }
        self.code.into()
    }

    /// The message for a terminal. It may quote a node, a job's program or a file.
    pub(crate) fn text(&self) -> String {
        let lines: Vec<String> =
            without_tickets(&aimed(&self.message)).lines().map(|line| visible(line.as_bytes())).collect();
        lines.join("\n")
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        json!(FailureJson {
            error: &without_tickets(&aimed(&self.message)),
            code: self.code.number(),
            applied: self.applied
        })
    }
}

/// A closed output (`| head`) ends the command silently.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::other(""),
            _ => Self::other(format!("standard input or output: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_errors_say_whether_it_happened() {
        let unknown = Failure::new(Code::Unknown, "timed out");
        assert_eq!(unknown.json(), json!({"error": "timed out", "code": 7, "applied": "maybe"}));
        assert_eq!(Failure::other("x").json()["applied"], "no");
    }

    #[test]
    fn a_quoted_error_cannot_control_the_terminal() {
        let failure = Failure::other("the program failed: \x1b]0;title\x07\u{9b}2J in C:\\dir");
        assert_eq!(failure.text(), r"the program failed: \u{1b}]0;title\u{7}\u{9b}2J in C:\dir");
    }

    #[test]
    fn a_closed_pipe_is_not_reported() {
        let failure = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(failure.message.is_empty());
    }
}
