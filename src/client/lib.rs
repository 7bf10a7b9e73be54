//! The client of Roundtable, a peer-to-peer key-value store and lock service. It connects to a swarm, sends each
//! request to the node that has its key, and retries when a node fails.
//!
//! Depend on this crate if your application only connects to a swarm. It builds no node, Raft, ports or command line.
//! Its names are those of the crate `roundtable`, whose documentation has the examples and the manual.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let connection = roundtable_client::Connection::builder().connect().await?;
//! connection.client().put("greeting", "hello").await?;
//! # Ok(())
//! # }
//! ```
//!
//! Start reading at [`Connection`], which reaches a swarm, and at [`Client`], which has the operations. In the source,
//! `routing` shows how a request finds its node. Most other folders are one feature each, such as `kv` and `locks`.
//!
//! What this crate's documentation shows is as stable as the crate `roundtable`. What it hides is for the other crates
//! of Roundtable, and may change.

#![forbid(unsafe_code)]

// The page of `Client` lists its methods in the order of their modules, and blank lines keep rustfmt from sorting those.
// Unlike a plain `doc(hidden)`, `cfg_attr` keeps `missing_docs` at work in the modules that `roundtable` exports.

// Keys, locks and transactions.
mod kv;
mod locks;
mod transactions;

// Messages between processes.
#[doc(hidden)]
pub mod channels;
mod shards;

// The client itself, how it reaches a swarm, and what it can say about one.
#[doc(hidden)]
pub mod connection;
mod handle;
#[doc(hidden)]
pub mod health;
#[doc(hidden)]
pub mod layout;
#[doc(hidden)]
pub mod location;
mod members;
#[doc(hidden)]
pub mod report;
mod routing;

// Sorts and programs.
#[cfg_attr(doc, doc(hidden))]
pub mod jobs;
#[cfg(feature = "wasm")]
#[cfg_attr(doc, doc(hidden))]
pub mod wasm;

// Datasets.
#[cfg_attr(doc, doc(hidden))]
pub mod datasets;

// An operator's tools.
#[doc(hidden)]
pub mod backup;

mod admin;
#[cfg_attr(doc, doc(hidden))]
pub mod invite;
#[doc(hidden)]
pub mod recovery;
#[doc(hidden)]
pub mod signal;

#[doc(inline)]
pub use api::*;

/// The documented names. They are a module so that `roundtable-node` and `roundtable` can export them too.
#[cfg_attr(doc, doc(hidden))]
pub mod api {
    pub use crate::admin::access::{AccessChanged, RestoredTickets};
    pub use crate::admin::grow::GrowError;
    pub use crate::admin::upgrade::{NodeProgram, UpgradeError, UpgradeStatus};
    pub use crate::backup::{
        BackupError, BackupProgress, BackupSummary, FileError, RESTORE_LEAP, RestoreError, RestoreProgress,
        RestoreSummary,
    };
    pub use crate::channels::{Message, Subscription, SubscriptionBuilder};
    pub use crate::connection::{ConnectError, Connection, ConnectionBuilder, StartError};
    pub use crate::datasets::{Dataset, DatasetError, DatasetReader, DatasetWriter};
    pub use crate::handle::into_bytes::{IntoBytes, IntoPair};
    pub use crate::handle::{
        Client, DEFAULT_DEADLINE, DEFAULT_TIMEOUT, Error, KeyError, KeyErrorKind, Outcome,
    };
    pub use crate::invite::{CodeError, Invitation, RedeemError};
    pub use crate::jobs::{
        DEFAULT_JOB_MEMORY, FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary, MIN_JOB_MEMORY,
        ProgramsError, Sort, SortError, SortProgress, SortStage, SortSummary, UploadError,
    };
    pub use crate::kv::Entries;
    pub use crate::kv::atomic_scan::ScanError;
    pub use crate::kv::bulk::BulkError;
    pub use crate::kv::cache::CacheStats;
    pub use crate::kv::collections::{Database, Hash, List, Set, SortedSet, Take};
    pub use crate::kv::mirror::{Mirror, MirrorBuilder, MirrorChange};
    pub use crate::kv::values::{AttemptValues, Contents, HeldValues, KeyName, Update, Values};
    pub use crate::kv::watch::{Changes, KeyChange};
    pub use crate::location::KeyPlacement;
    pub use crate::locks::{
        DEFAULT_LEASE, Election, Held, Leader, Leadership, Lock, LockError, LockGuard, Registration,
        RegistrationBuilder, RwLock, Semaphore,
    };
    pub use crate::members::{MemberEvent, MemberEvents, Members};
    pub use crate::shards::{Owner, PoolMember, Serve, Shard, ShardError, ShardRequest, ShardResult, Shards};
    pub use crate::signal::{hangup_signal, shutdown_signal};
    pub use crate::transactions::{Attempt, Committed, Transaction, TransactionError};

    pub use crate::recovery::{RecoveryError, RecoveryReport, SwarmRecovery};
    pub use roundtable_compute::programs::{
        AllValues, Limits, PairSink, Program, ProgramError, ProgramName, ProgramNameError, RecordSink, Value,
        sum,
    };
    pub use roundtable_compute::sort::{Key as SortKey, Order};
    pub use roundtable_core::access::{Grant, Rights, Secret, SecretError, TicketId};
    pub use roundtable_core::data_dir::{
        DataError, FileError as DataFileError, OpenError, Progress as LoadProgress, StoreError,
    };
    pub use roundtable_core::dataset::{
        BlockInfo, CutError, DatasetSummary, Format, RecordError, Records as BlockRecords,
    };
    pub use roundtable_core::hidden::Hidden;
    pub use roundtable_core::id::{
        DatasetId, FencingToken, KeyRule, NodeId, ParseIdError, PartitionId, SessionId, SwarmId, Version,
    };
    pub use roundtable_core::level::Level;
    pub use roundtable_core::member::MemberState;
    pub use roundtable_net::{AddressError, NetError, Ticket, TicketError};
    pub use roundtable_ring::{PartitionCountError, ZoneError};
    pub use roundtable_state_machine::{
        Change, Claim, ClaimView, Condition, Entry, Kind, LimitError, LockMode, LockView, MAX_DEADLINE,
        MAX_KEY_BYTES, MAX_VALUE_BYTES, SealedDataset,
    };
    pub use roundtable_wire::{
        BlockRefusal, InvitationState, LabelError, Labels, MAX_LABELS_BYTES, MemberInfo, MemberView,
        MemoryStatus, NodeStatus, PartitionStatus, Presence, ProgramRef, Site as ProgramSite, StorageStatus,
        SwarmState, SwarmView, WorkError,
    };
}

/// What the other crates of Roundtable use of the private modules.
#[doc(hidden)]
pub mod internal {
    pub use crate::admin::access::Bearer;
    pub use crate::handle::into_bytes::{Borrowed, Owned};
    #[cfg(any(test, feature = "testing"))]
    pub use crate::handle::testing;
    pub use crate::handle::{Clock, InternalClient, client_over, failure};
    pub use crate::kv::any_kind::AnyChange;
    pub use crate::kv::atomic_scan::{
        Item, Listing, ListingError, ListingSpool, MAX_ATOMIC_SCAN_BYTES, Storage, Wanted,
    };
    pub use crate::kv::bulk::{
        Batches, BulkJob, BulkWrite, MAX_ROUND_BYTES, MAX_ROUND_WRITES, WriteOutcome, keep_failure, shortened,
    };
    pub use crate::kv::change_feed::ChangeFeeds;
    pub use crate::kv::large_collections::{CollectionError, Shown};
    pub use crate::kv::listing::{ListBudget, ListOptions, blank_entry, other_databases};
    pub use crate::kv::watch::Watcher;
    pub use crate::locks::{ClaimTerms, LOCK_DELAY, claim_of};
    pub use crate::routing::any_rpc::AnyRpc;
    pub use crate::routing::call::unexpected;
    pub use crate::routing::map::{Map, PartitionRef};
    pub use crate::routing::own_swarm::descent_at;
    pub use crate::routing::send_windows::{SendPermit, SendWindows};
    pub use crate::shards::{MAX_SHARD_BODY_BYTES, rules as shard_rules};
    pub use crate::transactions::{Basis, Coordinator, Draft, Engine, LockGrant, Next, Parts, steps};
}
