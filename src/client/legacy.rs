//! Rust names of earlier releases, hidden from the documentation. `client` exports them.

use std::time::Duration;

use crate::client::{Client, Error};
use crate::jobs::UploadError;
use roundtable_core::id::FencingToken;
use roundtable_core::wire::{ProgramRef, Rpc};

pub use crate::blocks::{Dataset, DatasetError, DatasetReader, DatasetWriter, Placement};
pub use crate::client::{ClaimView as PlaceView, DEFAULT_TIMEOUT as DEFAULT_PATIENCE};
pub use crate::jobs::{
    Job, JobError, JobProgress, JobStage, JobSummary, Sort, SortError, SortProgress, SortStage, SortSummary,
    UploadError as ShipError,
};

#[doc(hidden)]
impl<R: Rpc> Client<R> {
    /// The earlier name of [`Client::with_quorum_wait`].
    #[must_use]
    pub fn with_attempt_timeout(&self, timeout: Duration) -> Self {
        self.with_quorum_wait(timeout)
    }

    #[deprecated = "use `with_quorum_wait`"]
    #[must_use]
    pub fn with_patience(&self, patience: Duration) -> Self {
        self.with_quorum_wait(patience)
    }

    #[deprecated = "use `upload`"]
    pub async fn ship(&self, component: Vec<u8>) -> Result<ProgramRef, UploadError> {
        self.upload(component).await
    }
}

#[doc(hidden)]
#[expect(non_upper_case_globals, reason = "it stands for a variant")]
impl Error {
    /// No operation returns this value, so an arm for it compiles and is never taken.
    #[deprecated = "fenced keys have no limit any more; see `TokenTooOld`"]
    pub const TooManyFenced: Self = Self::TokenTooOld { oldest: FencingToken(u64::MAX) };
}
