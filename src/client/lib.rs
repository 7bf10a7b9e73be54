//! The client of Roundtable, a peer-to-peer key-value store and lock service.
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
//! This crate uses `roundtable-core` and `roundtable-net`. What its documentation shows keeps
//! compiling with every 0.1 release. What it hides is for the other crates of Roundtable, and is not promised.

#![forbid(unsafe_code)]

// The page of `Client` lists its methods in the order of their modules, and blank lines keep rustfmt from sorting those.
// The crate `roundtable` exports the modules with `cfg_attr`, which keeps `missing_docs` at work in them. Only the
// crates of the workspace use the other public ones.
mod kv;
mod locks;
mod transactions;

#[doc(hidden)]
pub mod channels;
mod shards;

#[doc(hidden)]
pub mod connection;
mod handle;
#[doc(hidden)]
pub mod health;
#[doc(hidden)]
pub mod location;
mod members;
#[doc(hidden)]
pub mod report;
mod routing;

#[cfg_attr(doc, doc(hidden))]
pub mod jobs;
#[cfg(feature = "wasm")]
#[cfg_attr(doc, doc(hidden))]
pub mod wasm;

#[cfg_attr(doc, doc(hidden))]
pub mod blocks;

mod admin;
#[doc(hidden)]
pub mod backup;
#[cfg_attr(doc, doc(hidden))]
pub mod invite;
mod legacy;
#[doc(hidden)]
pub mod recovery;
#[doc(hidden)]
pub mod signal;

#[doc(hidden)]
pub use roundtable_net as net;
#[doc(hidden)]
pub use shards::rules as shard_rules;

/// The names of [`Client`] and its features, at their released paths.
#[cfg_attr(doc, doc(hidden))]
pub mod client {
    pub use crate::admin::access::AccessChanged;
    pub use crate::admin::access::{Bearer, RestoredTickets};
    pub use crate::admin::grow::GrowError;
    pub use crate::admin::upgrade::{NodeProgram, UpgradeError, UpgradeStatus};
    #[doc(hidden)]
    pub use crate::backup;
    pub use crate::backup::{
        BackupError, BackupProgress, BackupSummary, FileError, RESTORE_LEAP, RestoreError, RestoreProgress,
        RestoreSummary,
    };
    pub use crate::handle::into_bytes::{Borrowed, IntoBytes, IntoPair, Owned};
    #[cfg(any(test, feature = "testing"))]
    #[doc(hidden)]
    pub use crate::handle::testing;
    pub use crate::handle::{Client, Clock, DEFAULT_DEADLINE, DEFAULT_TIMEOUT, failure};
    pub use crate::handle::{Error, Outcome};
    pub use crate::handle::{KeyError, KeyErrorKind};
    pub use crate::kv::Entries;
    pub use crate::kv::any_kind::AnyChange;
    pub use crate::kv::bulk::{
        Batches, BulkError, BulkJob, BulkWrite, MAX_ROUND_BYTES, MAX_ROUND_WRITES, WriteOutcome,
        keep_failure, shortened,
    };
    pub use crate::kv::cache::CacheStats;
    pub use crate::kv::change_feed::ChangeFeeds;
    pub use crate::kv::collections::{Database, Hash, List, Set, SortedSet, Take};
    pub use crate::kv::listing::{ListBudget, ListOptions};
    pub use crate::kv::mirror::{Mirror, MirrorBuilder, MirrorChange};
    pub use crate::kv::moment::{MAX_ATOMIC_SCAN_BYTES, Marks, ScanError, ScanFailure, collect_listing};
    pub use crate::kv::values::{AttemptValues, Contents, HeldValues, Update, Values};
    pub use crate::kv::watch::Watcher;
    pub use crate::kv::watch::{Changes, KeyChange};
    #[doc(hidden)]
    pub use crate::legacy::*;
    pub use crate::locks::LOCK_DELAY;
    pub use crate::locks::{ClaimTerms, claim_of};
    pub use crate::locks::{
        DEFAULT_LEASE, Election, Held, Leader, Leadership, Lock, LockError, LockGuard, Registration,
        RegistrationBuilder, RwLock, Semaphore,
    };
    pub use crate::routing::any_rpc::{AnyRpc, Erasable};
    pub use crate::routing::call::unexpected;
    pub use crate::routing::map::{Map, PartitionRef};
    pub use crate::routing::send_windows::{SendPermit, SendWindows};
    pub use crate::shards::{
        MAX_SHARD_BODY_BYTES, Owner, PoolMember, Serve, Shard, ShardError, ShardRequest, ShardResult, Shards,
    };
    pub use crate::transactions::{Attempt, Committed, Transaction, TransactionError};
    pub use crate::transactions::{Basis, Draft, Engine, LockGrant};
    pub use crate::transactions::{Coordinator, Next, Parts};
    pub use roundtable_core::access::Rights;
    pub use roundtable_core::state_machine::{
        Change, Claim, ClaimView, Condition, Entry, Kind, LimitError, LockMode, LockView, MAX_DEADLINE,
    };
}

#[doc(inline)]
pub use api::*;

/// The names that `roundtable-node` and `roundtable` show too.
#[cfg_attr(doc, doc(hidden))]
pub mod api {
    pub use crate::blocks::{Dataset, DatasetError, DatasetReader, DatasetWriter};
    pub use crate::channels::{Message, Subscription, SubscriptionBuilder};
    pub use crate::client::{
        AccessChanged, AnyRpc, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BulkError,
        CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, Contents,
        DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_TIMEOUT, Database, Election, Entries, Entry, Error,
        FileError, GrowError, Hash, Held, HeldValues, IntoBytes, IntoPair, KeyChange, KeyError, KeyErrorKind,
        Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard, LockMode, LockView,
        MAX_DEADLINE, Mirror, MirrorBuilder, MirrorChange, NodeProgram, Outcome, RESTORE_LEAP, Registration,
        RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, RwLock,
        ScanError, Semaphore, Set, SortedSet, Take, Transaction, TransactionError, Update, UpgradeError,
        UpgradeStatus, Values,
    };
    pub use crate::client::{
        Erasable, Owner, PoolMember, Serve, Shard, ShardError, ShardRequest, ShardResult, Shards,
    };
    pub use crate::connection::{ConnectError, Connection, ConnectionBuilder, StartError};
    pub use crate::invite::Invitation;
    pub use crate::jobs::{
        DEFAULT_JOB_MEMORY, FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary, MIN_JOB_MEMORY,
        ProgramsError, Sort, SortError, SortProgress, SortStage, SortSummary, UploadError,
    };
    pub use crate::location::KeyPlacement;
    pub use crate::members::{MemberEvent, MemberEvents, Members};
    pub use crate::net::{Net, Ticket, TicketError};
    pub use crate::signal::{hangup_signal, shutdown_signal};
    pub use roundtable_core::access::{Rights, Secret, SecretError, TicketId};
    pub use roundtable_core::compute::{
        AllValues, Limits, PairSink, Program, ProgramError, ProgramName, RecordSink, Value, sum,
    };
    pub use roundtable_core::dataset::{DatasetSummary, Format};
    pub use roundtable_core::gossip::MemberState;
    pub use roundtable_core::id::{
        DatasetId, FencingToken, NodeId, PartitionId, SessionId, SwarmId, Version,
    };
    pub use roundtable_core::level::Level;
    pub use roundtable_core::sort::{Key as SortKey, Order};
    pub use roundtable_core::state_machine::{MAX_KEY_BYTES, MAX_VALUE_BYTES, SealedDataset};
    pub use roundtable_core::storage::DataError;
    pub use roundtable_core::storage::Progress as LoadProgress;
    pub use roundtable_core::wire::{LabelError, Labels, MAX_LABELS_BYTES, MemberInfo, Presence};
    pub use roundtable_core::wire::{
        MemberView, MemoryStatus, NodeStatus, PartitionStatus, ProgramRef, Rpc, StorageStatus, SwarmState,
        SwarmView,
    };
    // Other names have these in their signatures.
    pub use crate::net::{AddressError, NetError};
    pub use roundtable_core::{
        access::Grant,
        compute::ProgramNameError,
        dataset::{BlockInfo, CutError, RecordError, Records as BlockRecords},
        hidden::Hidden,
        id::{KeyRule, ParseIdError},
        ring::{PartitionCountError, ZoneError},
        storage::{FileError as DataFileError, OpenError, StoreError},
        wire::{BlockRefusal, InvitationState, Site as ProgramSite, WorkError},
    };
}
