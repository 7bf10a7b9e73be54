//! The commands that the owner of a member offers as programs.
//!
//! They run outside the sandbox, so nothing in a request can add or change one. A request has only a name and a record.

use std::fmt::Debug;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Service;
use roundtable_core::compute::{Limits, ProgramError};
use roundtable_core::future::Boxed;
use roundtable_core::id::JobId;
use roundtable_core::wire::{Callers, Site, WorkError, WorkResponse};

/// Most tasks of one job that a node runs at once.
#[doc(hidden)]
pub const MAX_SLOTS: u32 = 128;
/// Most bytes that a command may print for one record. Each line fits into a block.
pub(in crate::jobs) const MAX_PRINTED_BYTES: u64 = 1000 * 1024;
/// Longest time that a job may allow a command for one record, in milliseconds.
pub(in crate::jobs) const MAX_COMMAND_TIME_MS: u64 = 24 * 3_600_000;
/// A command ends if the coordinator of its job is silent for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
/// Time between two checks for that.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the processes of a command.
#[doc(hidden)]
pub trait Launcher: Debug + Send + Sync {
    /// Runs the command for a record, and returns its output of at most `output_bytes`. Dropping the future ends the
    /// command and its children. [`WorkError::Program`] blames the record, and any other error this machine.
    fn run(&self, record: Bytes, output_bytes: u64) -> Boxed<'_, Result<Bytes, WorkError>>;
}

/// A command under a name.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct Offer {
    pub name: String,
    pub callers: Callers,
    pub launcher: Arc<dyn Launcher>,
}

/// The commands of a member.
#[derive(Debug, Clone, Default)]
#[doc(hidden)]
pub struct Offers {
    pub all: Vec<Offer>,
    /// How many run at once; by default one for each processor.
    pub slots: Option<NonZeroU32>,
}

impl Offers {
    pub(super) fn find(&self, name: &str) -> Option<&Offer> {
        self.all.iter().find(|offer| offer.name == name)
    }
}

/// A record for a command.
pub(super) struct RunRecord {
    pub(super) job: JobId,
    pub(super) name: String,
    pub(super) record: Bytes,
    pub(super) limits: Limits,
    /// The node has checked the sender's rights for this.
    pub(super) caller: Callers,
}

impl RunRecord {
    pub(super) async fn run(self, service: &Service) -> Result<WorkResponse, WorkError> {
        let Self { job, name, record, limits, caller } = self;
        let offer = service.programs.offers.find(&name).ok_or(WorkError::NoProgram)?;
        if (offer.callers, caller) == (Callers::Admins, Callers::Writers) {
            return Err(WorkError::Refused("the command needs admin rights".to_owned()));
        }
        if limits.time_ms > MAX_COMMAND_TIME_MS {
            return Err(WorkError::Limit);
        }
        let opened = service.open(job)?;
        let running = async {
            let _slot = service.commands.acquire().await.map_err(|_| WorkError::Ended)?;
            let command = offer.launcher.run(record, limits.output_bytes.min(MAX_PRINTED_BYTES));
            let error = ProgramError::OutOfTime { limit_ms: limits.time_ms };
            let ended = tokio::time::timeout(Duration::from_millis(limits.time_ms), command).await;
            ended.unwrap_or(Err(WorkError::Program { site: Site::Start, error }))
        };
        let abandoned = async {
            while service.runs.idle(job, service.client.now()) < ABANDONED_AFTER {
                tokio::time::sleep(LOOK_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = opened.ended.cancelled() => Err(WorkError::Ended),
            printed = running => printed.map(WorkResponse::Ran),
            () = abandoned => Err(WorkError::Ended),
        }
    }
}
