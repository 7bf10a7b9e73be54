//! Shows the progress of a deletion by prefix, and says how far it has come if it fails.

use crate::local::signals::interruptible;
use crate::output::exit::{Code, Failure};
use crate::output::progress::counting;
use roundtable_client::report::plural::counted;
use roundtable_client::{BulkError, Error};

/// Runs a deletion of many keys or datasets, which tells their number so far. `noun` says which. Returns that number.
pub(crate) async fn with_progress(
    noun: &str,
    delete: impl AsyncFnOnce(&(dyn Fn(u64) + Sync)) -> Result<u64, BulkError>,
) -> Result<u64, Failure> {
    let bar = counting("deleted", None);
    let deleted = interruptible(delete(&|count| bar.set_position(count))).await;
    let deleted = deleted.map_err(|Failure { code, message, .. }| {
        let done = counted(bar.position(), noun);
        let message =
            format!("{message} after deleting at least {done}. To delete the rest, run the command again.");
        Failure::new(code, message).partly()
    })?;
    deleted.map_err(|BulkError { done, cause, .. }| {
        let failure = match cause {
            Error::Unknown => Failure::new(
                Code::Unknown,
                format!("{cause}: more {noun}s may be gone. Run the command again."),
            ),
            cause => cause.into(),
        };
        failure.after(done, &format!("deleting {}", counted(done, noun)))
    })
}
