//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, HeldValues, Hidden, IntoBytes, IntoPair, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, Reach, RecordError, RecordSink, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, Rpc, RwLock, ScanError, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, access, backups, blocks, channels, cli, client, codec, collections, compute, computing, dataset, datasets, docs, hangup_signal, hidden, http, id, invite, jobs, keys, locks, members, membership, net, node, nodes, redis, registry, replication, ring, shards, shutdown_signal, sort, state_machine, storage, sum, swarm, tcp, tickets, time, tls, transactions, transport, wire}; };
const _: () = { use roundtable::DataError::{Open, File, Store, Full, Missing, Damaged, Contents}; };
const _: () = { use roundtable::NodeEvent::{Listening, Looking, Expecting, Unannounced, JoinsItself, Created, Joined, Resumed, StorageFinding, Damaged, StorageFull, StorageNotFull, MemoryFull, MemoryNotFull, TooLarge, StorageFailed, Stopping, SecretChanged, Expelled, Member, DialFailed, Unreached, LinkMoved, Busy, Refused, Apart, Rival, Dissolved, Draining, NotLeft, Lost, Left, StorageHangs, StorageAnswers, WithoutData, DependsOnMemory, OnOneDisk, Removed, MemberStopped, OnlyDialsOut}; };
const _: () = { use roundtable::ScanError::{KeptChanging, Unconfirmed, TooLarge, Store}; };
const _: () = { use roundtable::client::{AccessChanged, AnyRpc, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, Borrowed, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Clock, Committed, Condition, Contents, DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_PATIENCE, DEFAULT_TIMEOUT, Database, Dataset, DatasetError, DatasetReader, DatasetWriter, Election, Entries, Entry, Erasable, Error, FileError, GrowError, Hash, Held, HeldValues, IntoBytes, IntoPair, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard, LockMode, LockView, MAX_ATOMIC_SCAN_BYTES, MAX_DEADLINE, MAX_ROUND_BYTES, MAX_ROUND_WRITES, MAX_SHARD_BODY_BYTES, Mirror, MirrorBuilder, MirrorChange, NodeProgram, Outcome, Owned, Owner, PlaceView, Placement, PoolMember, RESTORE_LEAP, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, RwLock, ScanError, Semaphore, Serve, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, ShipError, Sort, SortError, SortProgress, SortStage, SortSummary, SortedSet, Take, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, Values}; };
const _: () = { use roundtable::keys::{BulkError, CacheStats, Changes, Contents, DEFAULT_DEADLINE, DEFAULT_TIMEOUT, Entries, Entry, IntoBytes, IntoPair, KeyChange, Kind, LimitError, MAX_DEADLINE, MAX_KEY_BYTES, MAX_VALUE_BYTES, ScanError, Update, Values, Version}; };
const _: () = { use roundtable::net::NetEvent::{Reached, DialFailed, Unreached, Answered, NotLinked, Busy, Refused, Expelled, Rival, NewListenAddress, ListenAddressGone, AddressesRanked, Unannounced, LinkMoved, PortClosed, ReachedItself}; };
const _: () = { use roundtable_client::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, HeldValues, Hidden, IntoBytes, IntoPair, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, NodeId, NodeProgram, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, RecordError, RecordSink, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, Rpc, RwLock, ScanError, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, hangup_signal, shutdown_signal, sum}; };
const _: () = { use roundtable_node::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_PARTITIONS, DEFAULT_SWARM, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, HeldValues, Hidden, IntoBytes, IntoPair, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_SWARM_NAME_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, REPLICAS, RESTORE_LEAP, Reach, RecordError, RecordSink, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, Rpc, RwLock, ScanError, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, hangup_signal, shutdown_signal, sum}; };

const _: () = {
    async fn scan_atomic<R: roundtable::transport::Rpc, P>(this: &roundtable::Client<R>, prefix: impl Send + roundtable::keys::IntoBytes<P>) -> Result<Vec<(Vec<u8>, roundtable::keys::Entry)>, roundtable::keys::ScanError> { is_send(<roundtable::Client<R>>::scan_atomic(this, prefix)).await }
    fn put_many<R: roundtable::transport::Rpc, K, V>(this: &roundtable::Client<R>, pairs: impl std::iter::IntoIterator<Item: roundtable::keys::IntoPair<K, V>, IntoIter: Send>) -> impl std::future::Future<Output = Result<u64, roundtable::keys::BulkError>> + Send { <roundtable::Client<R>>::put_many(this, pairs) }
    fn put_many_with_ttl<R: roundtable::transport::Rpc, K, V>(this: &roundtable::Client<R>, pairs: impl std::iter::IntoIterator<Item: roundtable::keys::IntoPair<K, V>, IntoIter: Send>, ttl: std::time::Duration) -> impl std::future::Future<Output = Result<u64, roundtable::keys::BulkError>> + Send { <roundtable::Client<R>>::put_many_with_ttl(this, pairs, ttl) }
};

const _: () = {
    fn outcome(this: &roundtable::keys::BulkError) -> roundtable::Outcome { <roundtable::keys::BulkError>::outcome(this) }
    fn is_retryable(this: &roundtable::keys::BulkError) -> bool { <roundtable::keys::BulkError>::is_retryable(this) }
};

const _: () = {
    #[derive(Clone)] struct Own;
    impl roundtable::keys::IntoPair<Own, Own> for Own {
        fn bytes_of(pair: Self) -> (Vec<u8>, Vec<u8>) { loop {} }
    }
};

const _: () = {
    fn _variants(it: roundtable::keys::ScanError) { match it {
        roundtable::keys::ScanError::KeptChanging {  } => {  }
        roundtable::keys::ScanError::Unconfirmed {  } => {  }
        roundtable::keys::ScanError::TooLarge {  } => {  }
        roundtable::keys::ScanError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::keys::ScanError) -> roundtable::Outcome { <roundtable::keys::ScanError>::outcome(this) }
    fn is_retryable(this: &roundtable::keys::ScanError) -> bool { <roundtable::keys::ScanError>::is_retryable(this) }
    fn _traits(it: roundtable::keys::ScanError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn put_many<T: serde::Serialize>(this: &roundtable::keys::Values<T>, pairs: impl std::iter::IntoIterator<Item = (impl AsRef<[u8]>, impl std::borrow::Borrow<T>), IntoIter: Send>) -> impl std::future::Future<Output = Result<u64, roundtable::keys::BulkError>> + Send { <roundtable::keys::Values<T>>::put_many(this, pairs) }
};

const _: () = {
    fn _variants(it: roundtable::nodes::DataError) { match it {
        roundtable::nodes::DataError::Open { 0: _0 } => { let _: roundtable::nodes::OpenError = _0; }
        roundtable::nodes::DataError::File { 0: _0 } => { let _: roundtable::nodes::DataFileError = _0; }
        roundtable::nodes::DataError::Store { 0: _0 } => { let _: roundtable::nodes::StoreError = _0; }
        roundtable::nodes::DataError::Full { path: _path, bytes: _bytes } => { let _: std::path::PathBuf = _path; let _: u64 = _bytes; }
        roundtable::nodes::DataError::Missing { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::DataError::Damaged { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::DataError::Contents { path: _path } => { let _: String = _path; }
        _ => {}
    } }
};

const _: () = {
    fn _variants(it: roundtable::nodes::NodeEvent) { match it {
        roundtable::nodes::NodeEvent::Listening { 0: _0 } => { let _: String = _0; }
        roundtable::nodes::NodeEvent::Looking {  } => {  }
        roundtable::nodes::NodeEvent::Expecting { met: _met, expected: _expected } => { let _: usize = _met; let _: usize = _expected; }
        roundtable::nodes::NodeEvent::Unannounced { node: _node, host: _host } => { let _: roundtable::swarm::NodeId = _node; let _: String = _host; }
        roundtable::nodes::NodeEvent::JoinsItself { address: _address } => { let _: String = _address; }
        roundtable::nodes::NodeEvent::Created { 0: _0 } => { let _: roundtable::swarm::SwarmId = _0; }
        roundtable::nodes::NodeEvent::Joined { 0: _0 } => { let _: roundtable::swarm::SwarmId = _0; }
        roundtable::nodes::NodeEvent::Resumed { 0: _0 } => { let _: roundtable::swarm::SwarmId = _0; }
        roundtable::nodes::NodeEvent::StorageFinding { finding: _finding } => { let _: String = _finding; }
        roundtable::nodes::NodeEvent::Damaged { partitions: _partitions } => { let _: Vec<roundtable::swarm::PartitionId> = _partitions; }
        roundtable::nodes::NodeEvent::StorageFull {  } => {  }
        roundtable::nodes::NodeEvent::StorageNotFull {  } => {  }
        roundtable::nodes::NodeEvent::MemoryFull {  } => {  }
        roundtable::nodes::NodeEvent::MemoryNotFull {  } => {  }
        roundtable::nodes::NodeEvent::TooLarge { partition: _partition, node: _node, bytes: _bytes } => { let _: roundtable::swarm::PartitionId = _partition; let _: roundtable::swarm::NodeId = _node; let _: u64 = _bytes; }
        roundtable::nodes::NodeEvent::StorageFailed { reason: _reason } => { let _: String = _reason; }
        roundtable::nodes::NodeEvent::Stopping {  } => {  }
        roundtable::nodes::NodeEvent::SecretChanged {  } => {  }
        roundtable::nodes::NodeEvent::Expelled {  } => {  }
        roundtable::nodes::NodeEvent::Member { node: _node, change: _change, address: _address, alive: _alive } => { let _: roundtable::swarm::NodeId = _node; let _: roundtable::nodes::MemberChange = _change; let _: Option<String> = _address; let _: usize = _alive; }
        roundtable::nodes::NodeEvent::DialFailed { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::nodes::NodeEvent::Unreached { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::nodes::NodeEvent::LinkMoved { node: _node, host: _host, before: _before } => { let _: roundtable::swarm::NodeId = _node; let _: std::net::IpAddr = _host; let _: std::net::IpAddr = _before; }
        roundtable::nodes::NodeEvent::Busy { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::nodes::NodeEvent::Refused { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::nodes::NodeEvent::Apart { ours: _ours, theirs: _theirs } => { let _: roundtable::swarm::SwarmId = _ours; let _: roundtable::swarm::SwarmId = _theirs; }
        roundtable::nodes::NodeEvent::Rival { warning: _warning, prevails: _prevails } => { let _: String = _warning; let _: bool = _prevails; }
        roundtable::nodes::NodeEvent::Dissolved { from: _from, into: _into } => { let _: roundtable::swarm::SwarmId = _from; let _: roundtable::swarm::SwarmId = _into; }
        roundtable::nodes::NodeEvent::Draining { remaining: _remaining } => { let _: usize = _remaining; }
        roundtable::nodes::NodeEvent::NotLeft { reason: _reason } => { let _: String = _reason; }
        roundtable::nodes::NodeEvent::Lost { what: _what } => { let _: String = _what; }
        roundtable::nodes::NodeEvent::Left {  } => {  }
        roundtable::nodes::NodeEvent::StorageHangs {  } => {  }
        roundtable::nodes::NodeEvent::StorageAnswers {  } => {  }
        roundtable::nodes::NodeEvent::WithoutData {  } => {  }
        roundtable::nodes::NodeEvent::DependsOnMemory { nodes: _nodes } => { let _: Vec<roundtable::swarm::NodeId> = _nodes; }
        roundtable::nodes::NodeEvent::OnOneDisk { until: _until } => { let _: roundtable::swarm::NodeId = _until; }
        roundtable::nodes::NodeEvent::Removed {  } => {  }
        roundtable::nodes::NodeEvent::MemberStopped { node: _node } => { let _: roundtable::swarm::NodeId = _node; }
        roundtable::nodes::NodeEvent::OnlyDialsOut {  } => {  }
        _ => {}
    } }
};
