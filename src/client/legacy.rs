//! Rust names and paths of earlier releases, hidden from the documentation. Our own code uses none of them.

use std::time::Duration;

use crate::handle::{Client, Error};
use crate::jobs::UploadError;
use roundtable_core::id::FencingToken;
use roundtable_core::wire::{ProgramRef, Rpc};

pub use roundtable_net as net;

/// The module `roundtable::client`.
pub mod client {
    pub use crate::api::{
        AccessChanged, AnyRpc, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BulkError,
        CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, Contents,
        DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_TIMEOUT, Database, Dataset, DatasetError, DatasetReader,
        DatasetWriter, Election, Entries, Entry, Erasable, Error, FileError, GrowError, Hash, Held,
        HeldValues, IntoBytes, IntoPair, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange,
        KeyError, KeyErrorKind, Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard,
        LockMode, LockView, MAX_DEADLINE, Mirror, MirrorBuilder, MirrorChange, NodeProgram, Outcome, Owner,
        PoolMember, RESTORE_LEAP, Registration, RegistrationBuilder, RestoreError, RestoreProgress,
        RestoreSummary, RestoredTickets, Rights, RwLock, ScanError, Semaphore, Serve, Set, Shard, ShardError,
        ShardRequest, ShardResult, Shards, Sort, SortError, SortProgress, SortStage, SortSummary, SortedSet,
        Take, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, Values,
    };
    pub use crate::api::{
        ClaimView as PlaceView, DEFAULT_TIMEOUT as DEFAULT_PATIENCE, UploadError as ShipError,
    };
    pub use crate::backup;
    pub use crate::blocks::Placement;
    pub use crate::handle::into_bytes::{Borrowed, Owned};
    pub use crate::internal::{
        Clock, MAX_ATOMIC_SCAN_BYTES, MAX_ROUND_BYTES, MAX_ROUND_WRITES, MAX_SHARD_BODY_BYTES,
    };
}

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
