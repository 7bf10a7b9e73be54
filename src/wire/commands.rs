//! What callers and nodes tell each other about offered commands, from level 5 on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Callers, WorkError};
use roundtable_compute::programs::Limits;
use roundtable_compute::table::Cells;
use roundtable_core::id::JobId;

/// A record for a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandCall {
    /// The job.
    pub job: JobId,
    /// The name of the offer.
    pub name: String,
    /// The record.
    pub record: Bytes,
    /// How it divides into cells; `None`: the caller is too old to tell.
    pub cells: Option<Cells>,
    /// The limits of time and output.
    pub limits: Limits,
    /// Whom the sender belongs to. The node checks that against its rights, and then against the offer.
    pub caller: Callers,
}

/// How a command has ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandEnd {
    /// Its standard output.
    pub output: Bytes,
    /// The end of its standard error.
    pub errors: Bytes,
    /// As in a shell: 128 plus the signal, if one ended it. `None`: it has not started, or the code is unknown.
    pub exit_code: Option<i32>,
    /// How long it ran, in milliseconds.
    pub time_ms: u64,
    /// Why its output doesn't count.
    pub failure: Option<WorkError>,
}

impl From<Result<Bytes, WorkError>> for CommandEnd {
    fn from(result: Result<Bytes, WorkError>) -> Self {
        match result {
            Ok(output) => Self { output, exit_code: Some(0), ..Self::default() },
            Err(error) => Self { failure: Some(error), ..Self::default() },
        }
    }
}

/// A command that a node offers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferedCommand {
    /// Its name.
    pub name: String,
    /// Who may run it.
    pub callers: Callers,
    /// Commands that the node runs at once, of all its offers together.
    pub slots: u32,
    /// Slots that are in use.
    pub busy: u32,
    /// A checksum of its words and of the files that they name, or why it cannot run now.
    pub version: Result<u32, String>,
}
