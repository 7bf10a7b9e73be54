//! Members of level 4 return only a command's output, and let a record wait for a slot however long that takes.

use roundtable_core::wire::{CommandCall, WorkError, WorkRequest, WorkResponse};

/// The request that such a member knows.
pub(super) fn request(CommandCall { job, name, record, limits, caller, .. }: CommandCall) -> WorkRequest {
    WorkRequest::Run { job, name, record, limits, caller }
}

/// Its response, as a newer member gives it.
pub(super) fn response(response: WorkResponse) -> WorkResponse {
    match response {
        WorkResponse::Ran(output) => WorkResponse::Executed(Box::new(Ok(output).into())),
        WorkResponse::Failed(error @ WorkError::Program { .. }) => {
            WorkResponse::Executed(Box::new(Err(error).into()))
        }
        other => other,
    }
}
