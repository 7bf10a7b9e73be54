//! Jobs and datasets of clients of level 1, in a swarm that grows. These requests don't pass the core.

use std::sync::Mutex;
use std::time::Duration;

use roundtable_core::batch::compute::ProgramError;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{MapInput, Request, Response, Site, WorkError, WorkRequest, WorkResponse};

/// A client of level 1 counts the partitions for a job over keys, and then names their depth by a second view. If a
/// growth ends between the two, the job would cover half of the keys. Its tasks arrive within this time.
const UNSURE_FOR: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct OlderWork {
    seen_at: Mutex<Option<Timestamp>>,
    grown_at: Mutex<Option<Timestamp>>,
}

impl OlderWork {
    /// Notes the request of such a client. Returns the response if it must not be served.
    pub(super) fn admit(&self, request: &Request, now: Timestamp) -> Option<Response> {
        if matches!(request, Request::Work { .. } | Request::Blocks { .. }) {
            *lock(&self.seen_at) = Some(now);
        }
        let Request::Work { request: WorkRequest::Map { input: MapInput::Keys { .. }, .. }, .. } = request
        else {
            return None;
        };
        lock(&self.grown_at).filter(|grown_at| now.since(*grown_at) < UNSURE_FOR)?;
        let error = ProgramError::Failed("the swarm has just grown; run the job again".to_owned());
        Some(Response::Work(WorkResponse::Failed(WorkError::Program { site: Site::Start, error })))
    }

    pub(super) fn seen_at(&self) -> Option<Timestamp> {
        *lock(&self.seen_at)
    }

    /// A growth has begun, or ended.
    pub(super) fn note_growth(&self, now: Timestamp) {
        *lock(&self.grown_at) = Some(now);
    }
}
