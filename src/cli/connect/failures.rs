//! Turns the library's errors into exit codes, and adds advice for the command line.

use std::path::Path;

use crate::local::settings::how_to_start;
use crate::output::exit::{Code, Failure};
use crate::output::spool::unwritten;
use roundtable_client::connection::GIVE_A_TICKET;
use roundtable_client::internal::ListingError;
use roundtable_client::{ConnectError, Error, LockError, ScanError, StartError};
use roundtable_core::access::Rights;

/// An error of the library, with advice for the command line in place of that for programs.
pub(crate) fn described(error: &ConnectError) -> String {
    match error {
        ConnectError::NoNode { .. } => error.to_string().replace(&format!(". {GIVE_A_TICKET}."), ""),
        _ => advising_login(&error.to_string()),
    }
}

pub(crate) fn advising_login(reason: &str) -> String {
    reason.replace(
        GIVE_A_TICKET,
        "Run `roundtable invite` there and `roundtable login CODE` here, or give --secret-file",
    )
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Start(error) => error.into(),
            error => Self::new(Code::Unreachable, format!("{}. No request was sent.", described(&error))),
        }
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        let code = match error {
            StartError::NameTaken { swarm, directory, .. } => return name_taken(&swarm, &directory),
            StartError::Net(_)
            | StartError::Data(_)
            | StartError::HalfRestored { .. }
            | StartError::AlreadyRuns { .. } => Code::Failed,
            StartError::OtherData { .. } => Code::Conflict,
            _ => Code::Usage,
        };
        Self::new(code, error.to_string())
    }
}

/// The failure of a node that would create a swarm, although a stopped node has the data of one with that name.
pub(crate) fn name_taken(swarm: &str, directory: &Path) -> Failure {
    let anew = if directory.parent() == crate::local::state::directory().as_deref() {
        "run `roundtable up --new`, which sets that data aside"
    } else {
        "move that directory away, or give --new instead of --data-dir and --in-memory"
    };
    let message = format!(
        "not started: {} has the data of a swarm `{swarm}`, and this node would create a second one, with its own keys and \
         locks.\nTo use that swarm, first start its node with {}, or let this node wait for it with --weight 0.\nFor \
         a test or a drill, use `roundtable sandbox`. For another swarm, give --swarm with another name. To replace that swarm, {anew}.",
        directory.display(),
        how_to_start(directory)
    );
    Failure::new(Code::Usage, message)
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Self {
        match error {
            LockError::Store(Error::Unknown) => Self::new(
                Code::Unknown,
                "unknown: no answer came in time: you don't hold the lock, but it may stay taken for one lease",
            ),
            LockError::Store(error) => error.into(),
            LockError::Lost => Self::new(Code::LockLost, error.to_string()),
            LockError::NotAcquired { ahead: 0 } => {
                Self::new(Code::NotAcquired, format!("{error}; try again later"))
            }
            error => Self::new(Code::NotAcquired, format!("{error}; `roundtable locks` shows the holders")),
        }
    }
}

impl From<ListingError> for Failure {
    fn from(error: ListingError) -> Self {
        match error {
            ListingError::Scan(error) => error.into(),
            ListingError::File(error) => unwritten(&error),
        }
    }
}

impl From<ScanError> for Failure {
    fn from(error: ScanError) -> Self {
        let code = match error {
            ScanError::Store(error) => return error.into(),
            ScanError::KeptChanging => Code::Conflict,
            _ => Code::Failed,
        };
        Self::new(code, error.to_string())
    }
}

/// Adds whether anything was changed, and what to do next.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (code, advice) = match &error {
            Error::NotFound => (Code::NotFound, "nothing was changed"),
            Error::Conflict { .. } => {
                (Code::Conflict, "not written. Read the key again and retry with its version.")
            }
            Error::Fenced { .. } | Error::TokenTooOld { .. } | Error::UnknownToken | Error::NotHeld => {
                (Code::Conflict, "not written")
            }
            Error::Locked => {
                (Code::Conflict, "try again; `roundtable status` shows partitions without a quorum")
            }
            Error::NoQuorum => {
                (Code::NoQuorum, "nothing was changed. `roundtable members` shows which nodes are missing.")
            }
            Error::Overloaded => {
                (Code::Failed, "nothing was changed. Try again later or with a longer --timeout.")
            }
            Error::Split => (Code::Failed, "begin again when `roundtable grow` has ended"),
            Error::StorageFull => {
                (Code::Failed, "not written. Follow the advice of that command, and retry.")
            }
            Error::MemoryFull => (
                Code::Failed,
                "delete keys, add a node, or start nodes with a higher --memory-limit (`roundtable members` shows which are full, and `roundtable status` there what fills them)",
            ),
            Error::Unreachable => (
                Code::Unreachable,
                "nothing was changed. `roundtable status` shows whether a node runs, and whether it is in a swarm.",
            ),
            Error::NotServing => (
                Code::Unreachable,
                "nothing was changed. Try again in a moment. `roundtable status` shows why.",
            ),
            Error::OtherSwarm => (Code::Unreachable, "nothing was changed"),
            Error::TimedOut => (Code::Unreachable, "nothing was changed. Try a longer --timeout."),
            Error::Denied(Rights::Read(prefix) | Rights::Write(prefix)) if !prefix.is_empty() => (
                Code::Failed,
                "nothing was changed. The ticket reaches only its prefix, and changes keys only if it has write rights. Datasets, jobs and subscriptions need a ticket without a prefix. For another ticket, ask an admin of a node's machine to run `roundtable ticket` there.",
            ),
            Error::Revoked => (
                Code::Failed,
                "nothing was changed. For another ticket, ask an admin of a node's machine to run `roundtable ticket` there.",
            ),
            Error::Denied(_) => (
                Code::Failed,
                "nothing was changed. For another ticket, ask an admin of a node's machine to run `roundtable ticket --rights write` there. To manage the swarm, it needs --rights admin.",
            ),
            Error::Unknown => (Code::Unknown, "read the key to find out"),
            _ => (Code::Failed, "nothing was changed"),
        };
        Self::new(code, format!("{error}: {advice}"))
    }
}
