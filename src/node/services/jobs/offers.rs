//! The commands that the owner of a member offers as programs.
//!
//! They run outside the sandbox, so nothing in a request can add or change one. A request has only a name and a record.

use std::fmt::Debug;
use std::num::NonZeroU32;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::Service;
use roundtable_client::jobs::MAX_COMMAND_TIME_MS;
use roundtable_compute::programs::ProgramError;
use roundtable_net::future::{Boxed, spawn_blocking};
use roundtable_wire::{
    Callers, CommandCall, CommandEnd, MAX_LISTED_OFFERS, OfferedCommand, Site, WorkError, WorkResponse,
};

/// Most bytes that a command may print for one record. Each line fits into a block.
const MAX_PRINTED_BYTES: u64 = 1000 * 1024;
/// How long a record waits for a slot. Then its caller may find an idle member, or try here again.
const SLOT_WAIT: Duration = Duration::from_millis(500);
/// A command ends if the coordinator of its job is silent for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
/// Time between two checks for that.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the processes of a command.
pub trait Launcher: Debug + Send + Sync {
    /// Runs the command for a record, within the call's limit of output. After `stop`, it lets the command clean up, and
    /// returns within seconds. Dropping the future ends the command and its children. [`WorkError::Program`] blames the
    /// record, and any other failure this machine.
    fn execute(&self, call: CommandCall, stop: CancellationToken) -> Boxed<'_, CommandEnd>;

    /// A launcher for the records of one job, which may share daemons. It is dropped when that job ends.
    fn for_job(&self) -> Option<Arc<dyn Launcher>> {
        None
    }

    /// A number that changes with the command, or why it cannot run now. May block the thread.
    ///
    /// # Errors
    /// Why the command can't run now, in words for users.
    fn version(&self) -> Result<u32, String> {
        Ok(0)
    }
}

/// A command under a name.
#[derive(Debug, Clone)]
pub struct Offer {
    /// The name by which jobs ask for the command.
    pub name: String,
    /// Who may run it.
    pub callers: Callers,
    /// What starts it.
    pub launcher: Arc<dyn Launcher>,
}

/// The commands of a member.
#[derive(Debug, Clone, Default)]
pub struct Offers {
    /// The commands.
    pub all: Vec<Offer>,
    /// How many run at once; by default one for each processor.
    pub slots: Option<NonZeroU32>,
}

impl Offers {
    pub(super) fn find(&self, name: &str) -> Option<&Offer> {
        self.all.iter().find(|offer| offer.name == name)
    }
}

/// Describes the offer with this name, or all.
pub(super) async fn list(service: &Service, name: Option<String>) -> Result<WorkResponse, WorkError> {
    let programs = Arc::clone(&service.programs);
    let slots = service.command_slots;
    let busy = slots - u32::try_from(service.commands.available_permits()).unwrap_or(slots);
    let describe = move |Offer { name, callers, launcher }: Offer| OfferedCommand {
        name,
        callers,
        slots,
        busy,
        version: launcher.version(),
    };
    let listing = spawn_blocking(move || {
        let offers =
            programs.offers.all.iter().filter(|it| name.as_ref().is_none_or(|name| it.name == *name));
        WorkResponse::Offers(offers.take(MAX_LISTED_OFFERS).cloned().map(describe).collect())
    });
    listing.await.map_err(|_| WorkError::Ended)
}

/// Runs a command for a record, if a slot is free within [`SLOT_WAIT`].
pub(super) async fn execute(service: &Service, mut call: CommandCall) -> Result<WorkResponse, WorkError> {
    let offer = service.programs.offers.find(&call.name).ok_or(WorkError::NoProgram)?;
    let job = call.job;
    let limit_ms = call.limits.time_ms;
    if (offer.callers, call.caller) == (Callers::Admins, Callers::Writers) {
        return Err(WorkError::Refused("the command needs admin rights".to_owned()));
    } else if limit_ms > MAX_COMMAND_TIME_MS {
        return Err(WorkError::Limit);
    }
    call.limits.output_bytes = call.limits.output_bytes.min(MAX_PRINTED_BYTES);
    let opened = service.open(job)?;
    let abandoned = async {
        while service.runs.idle(job, service.client.internal().now()) < ABANDONED_AFTER {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    };
    let mut unwanted =
        pin!(service.stopping.run_until_cancelled(opened.ended.run_until_cancelled(abandoned)));
    let _slot = tokio::select! {
        biased;
        _ = &mut unwanted => return Err(WorkError::Ended),
        slot = service.commands.acquire() => slot,
        () = tokio::time::sleep(SLOT_WAIT) => return Ok(WorkResponse::Busy),
    };
    let start = service.client.internal().now();
    let stop = CancellationToken::new();
    let launcher = service.runs.launcher(job, offer)?;
    let mut running = launcher.execute(call, stop.clone());
    let late = WorkError::Program { site: Site::Start, error: ProgramError::OutOfTime { limit_ms } };
    let ended = tokio::select! {
        biased;
        end = &mut running => Ok(end),
        _ = unwanted => Err(WorkError::Ended),
        () = tokio::time::sleep(Duration::from_millis(limit_ms)) => Err(late),
    };
    stop.cancel();
    let end = match ended {
        Ok(end) => end,
        Err(why) => CommandEnd { failure: Some(why), ..running.await },
    };
    let time_ms = u64::try_from(service.client.internal().now().since(start).as_millis()).unwrap_or(u64::MAX);
    Ok(WorkResponse::Executed(Box::new(CommandEnd { time_ms, ..end })))
}
