//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, Hidden, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, Reach, RecordError, RecordSink, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, access, backups, blocks, channels, cli, client, codec, collections, compute, computing, dataset, datasets, docs, hidden, http, id, invite, jobs, keys, locks, members, membership, net, node, nodes, redis, registry, replication, ring, shards, shutdown_signal, sort, state_machine, storage, sum, swarm, tcp, tickets, time, tls, transactions, transport, wire}; };
const _: () = { use roundtable::StartError::{SwarmName, Name, OpenWithSecret, Weight, Partitions, Programs, Ticket, ClientTicket, OtherSwarm, OtherSwarmKept, Data, Address, Net, Zone, HoldsData, HalfRestored, OtherData, Label}; };
const _: () = { use roundtable::backups::{BackupError, BackupProgress, BackupSummary, FileError, RESTORE_LEAP, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets}; };
const _: () = { use roundtable::client::{AccessChanged, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, CacheStats, Change, Changes, Claim, ClaimView, Client, Clock, Committed, Condition, Contents, DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_PATIENCE, DEFAULT_TIMEOUT, Database, Dataset, DatasetError, DatasetReader, DatasetWriter, Election, Entries, Entry, Erasable, Error, FileError, GrowError, Hash, Held, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_SHARD_BODY_BYTES, Mirror, MirrorBuilder, MirrorChange, NodeProgram, Outcome, Owner, PlaceView, Placement, PoolMember, RESTORE_LEAP, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, RwLock, Semaphore, Serve, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, ShipError, Sort, SortError, SortProgress, SortStage, SortSummary, SortedSet, Take, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, Values}; };
const _: () = { use roundtable::members::{LabelError, Labels, MAX_LABELS_BYTES, MemberEvent, MemberEvents, MemberInfo, Members, Presence}; };
const _: () = { use roundtable::state_machine::Answer::{Entry, Page, Lock, Claim, Locks, Contents, Dataset, Datasets, HomeClock, Keys, Changes, Events, Turn, Log, Stamps, Names, NoListing, Sizes, Tried, Lease, Entries, Granted, CacheRenewed, Listed, LockDelay}; };
const _: () = { use roundtable::state_machine::Imported::{Key, Fence, Forgotten, TypedKey, Piece, Large, End, Generation}; };
const _: () = { use roundtable::state_machine::Operation::{Put, Delete, CompareAndSwap, Increment, Expire, Advance, Seal, Unseal, Dissolve, Acquire, Renew, Release, SetNote, PutFenced, DeleteFenced, RaiseVersions, Import, SealDataset, RemoveDataset, CompareAndDelete, Transact, Prepare, Abandon, Commit, Decide, Inquire, Settle, CompareAndReplace, Clear, Refuse, RaiseLevel, SetDate, Flush, Edit, Split, ForgetHalf, Recall, Register, Unregister, Stage, CommitStaged, AgePrepared, FinishPiece, PutCached, Contend, ForgetTokens, EndLockDelay}; };
const _: () = { use roundtable::state_machine::Query::{Get, Scan, Lock, Claim, Locks, Contents, Dataset, Datasets, HomeClock, Keys, Log, Stamps, GetIn, KeysIn, Names, Sizes, Try, GetMany, GetCached, List, KeysWith, LockDelay}; };
const _: () = { use roundtable::state_machine::logged::Condition::{Exists, Absent, Version, Value, Holding, Fence}; };
const _: () = { use roundtable::wire::{AccessChange, AccessRequest, AccessResponse, Ask, BlockRefusal, BlockRequest, BlockResponse, CallResult, Callers, Capacity, ChangePolicy, ChannelMessage, ChannelRequest, ChannelResponse, Checksums, CommandCall, CommandEnd, Consistency, Cut, DecodeError, Describe, Description, Destination, Diagnose, Diagnosis, DialBack, Discard, ExportCopy, Facts, Finish, GetLoad, GetPolicy, GetStartPhase, GetVerification, Grow, Handicap, Hello, InputRef, InvitationState, InvitationView, InviteRequest, JobMetrics, JoinTicket, Keying, LATENCY_BOUNDS_US, LabelError, Labels, Latency, Leave, LinkQuality, ListCopies, ListMembers, ListPeers, Listed, MAX_ASKED_BLOCKS, MAX_BLOCK_SAMPLES, MAX_GLANCED, MAX_LABELS_BYTES, MAX_LISTED_OFFERS, MAX_MESSAGE_BYTES, MAX_NOTICES, MAX_PART_BYTES, MAX_PIECE_BYTES, MAX_POOR_LINKS, MAX_PROFILES, MAX_RANGES, MAX_RECEIVED, MAX_RENEWALS, MAX_RIVALS, MAX_RUNS, MAX_SHARD_CALLS, MAX_SHOWN_MEMBERS, MAX_TASK_BLOCKS, MAX_TASK_FAILURES, MAX_TOLD_KEY_BYTES, MAX_TOLD_RANGE_BYTES, MAX_TOPICS, MAX_WAIT_MS, MapInput, Member, MemberInfo, MemberList, MemberNames, MemberView, MemoryStatus, Message, Metrics, Names, NodeLoad, NodeMetrics, NodeName, NodeRequest, NodeResponse, NodeStatus, NoteReady, OfferedCommand, PROTOCOL_VERSION, PartitionStatus, PeerReport, PeerView, Ping, Presence, Profile, ProgramCall, ProgramRef, RANGE_BLOCKS, Recipient, Recover, RedisPort, RedisPorts, Refusal, Renewal, Renewed, ReplicaCopies, ReplicaDigests, Request, RequestKind, RequestMetrics, RequestOutcome, Response, Rival, RivalKind, Routes, Rpc, RpcError, RunRef, ShardCall, ShardMessage, ShardResponse, Site, Slice, StartPhase, Status, Stop, StorageStatus, SwarmState, SwarmView, Tally, Topic, TopicKind, TransactionNotice, Verification, Verify, VerifyStep, View, WorkError, WorkRequest, WorkResponse, decode, encode}; };
const _: () = { use roundtable::wire::AccessChange::{Issue, Revoke, Rotate, Restore}; };
const _: () = { use roundtable::wire::AccessRequest::{Tickets, Change, Merge, Save}; };
const _: () = { use roundtable::wire::AccessResponse::{Tickets, Changed, Merged, Saved}; };
const _: () = { use roundtable::wire::NodeRequest::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow, Diagnose, ListCopies, ExportCopy, GetPolicy, ChangePolicy, ListPeers, ListMembers, DialBack, GetStartPhase, NoteReady, Verify, GetVerification, GetLoad}; };
const _: () = { use roundtable::wire::NodeResponse::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow, Diagnose, ListCopies, ExportCopy, GetPolicy, ChangePolicy, ListPeers, ListMembers, DialBack, GetStartPhase, NoteReady, Verify, GetVerification, GetLoad}; };
const _: () = { use roundtable_client::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, Hidden, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, NodeId, NodeProgram, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, RecordError, RecordSink, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, shutdown_signal, sum}; };
const _: () = { use roundtable_node::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_PARTITIONS, DEFAULT_SWARM, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, Hidden, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_SWARM_NAME_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, REPLICAS, RESTORE_LEAP, Reach, RecordError, RecordSink, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, shutdown_signal, sum}; };

const _: () = {
    async fn restore_tickets<R: roundtable::transport::Rpc>(this: &roundtable::Client<R>, backup: &roundtable::backups::RestoreSummary) -> Result<roundtable::backups::RestoredTickets, roundtable::Error> { is_send(<roundtable::Client<R>>::restore_tickets(this, backup)).await }
    async fn skip_lock_delay<R: roundtable::transport::Rpc>(this: &roundtable::Client<R>) -> Result<(), roundtable::Error> { is_send(<roundtable::Client<R>>::skip_lock_delay(this)).await }
    fn members<R: roundtable::transport::Rpc>(this: &roundtable::Client<R>) -> roundtable::members::Members { <roundtable::Client<R>>::members(this) }
};

const _: () = {
    fn _variants(it: roundtable::Error) { match it {
        roundtable::Error::NotFound {  } => {  }
        roundtable::Error::Conflict { version: _version } => { let _: Option<roundtable::keys::Version> = _version; }
        roundtable::Error::NotAnInteger {  } => {  }
        roundtable::Error::Fenced { current: _current } => { let _: roundtable::locks::FencingToken = _current; }
        roundtable::Error::TokenTooOld { oldest: _oldest } => { let _: roundtable::locks::FencingToken = _oldest; }
        roundtable::Error::UnknownToken {  } => {  }
        roundtable::Error::Limit { 0: _0 } => { let _: roundtable::keys::LimitError = _0; }
        roundtable::Error::NoQuorum {  } => {  }
        roundtable::Error::Overloaded {  } => {  }
        roundtable::Error::StorageFull {  } => {  }
        roundtable::Error::MemoryFull {  } => {  }
        roundtable::Error::Locked {  } => {  }
        roundtable::Error::Unreachable {  } => {  }
        roundtable::Error::NotServing {  } => {  }
        roundtable::Error::OtherSwarm {  } => {  }
        roundtable::Error::Unknown {  } => {  }
        roundtable::Error::TimedOut {  } => {  }
        roundtable::Error::Dissolved {  } => {  }
        roundtable::Error::Refused { 0: _0 } => { let _: String = _0; }
        roundtable::Error::Denied { 0: _0 } => { let _: roundtable::tickets::Rights = _0; }
        roundtable::Error::Revoked {  } => {  }
        roundtable::Error::Split {  } => {  }
        roundtable::Error::NotHeld {  } => {  }
        roundtable::Error::Closed {  } => {  }
        _ => {}
    } }
    fn is_retryable(this: &roundtable::Error) -> bool { <roundtable::Error>::is_retryable(this) }
};

const _: () = {
    fn is_retryable(this: &roundtable::KeyError) -> bool { <roundtable::KeyError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::backups::BackupError) -> roundtable::Outcome { <roundtable::backups::BackupError>::outcome(this) }
    fn is_retryable(this: &roundtable::backups::BackupError) -> bool { <roundtable::backups::BackupError>::is_retryable(this) }
};

const _: () = {
    fn _fields(it: roundtable::backups::BackupSummary) { let roundtable::backups::BackupSummary { swarm: _swarm, name: _name, partitions: _partitions, keys: _keys, bytes: _bytes, highest: _highest, whole_transactions: _whole_transactions, datasets: _datasets, scripts: _scripts, left_out: _left_out, one_moment: _one_moment, missing: _missing, tickets: _tickets, .. } = it; let _: roundtable::swarm::SwarmId = _swarm; let _: String = _name; let _: u32 = _partitions; let _: u64 = _keys; let _: u64 = _bytes; let _: roundtable::keys::Version = _highest; let _: bool = _whole_transactions; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _left_out; let _: bool = _one_moment; let _: Vec<roundtable::swarm::PartitionId> = _missing; let _: u64 = _tickets; }
};

const _: () = {
    fn outcome(this: &roundtable::backups::RestoreError) -> roundtable::Outcome { <roundtable::backups::RestoreError>::outcome(this) }
    fn is_retryable(this: &roundtable::backups::RestoreError) -> bool { <roundtable::backups::RestoreError>::is_retryable(this) }
};

const _: () = {
    fn _fields(it: roundtable::backups::RestoreSummary) { let roundtable::backups::RestoreSummary { swarm: _swarm, name: _name, keys: _keys, before: _before, kept: _kept, above: _above, datasets: _datasets, scripts: _scripts, datasets_kept: _datasets_kept, stale: _stale, missing: _missing, tickets: _tickets, .. } = it; let _: roundtable::swarm::SwarmId = _swarm; let _: String = _name; let _: u64 = _keys; let _: u64 = _before; let _: u64 = _kept; let _: roundtable::keys::Version = _above; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _datasets_kept; let _: bool = _stale; let _: Vec<roundtable::swarm::PartitionId> = _missing; let _: u64 = _tickets; }
};

const _: () = {
    fn _fields(it: roundtable::backups::RestoredTickets) { let roundtable::backups::RestoredTickets { tickets: _tickets, has_same_secret: _has_same_secret, unconfirmed: _unconfirmed, .. } = it; let _: std::collections::BTreeMap<roundtable::tickets::TicketId, roundtable::tickets::Grant> = _tickets; let _: bool = _has_same_secret; let _: std::collections::BTreeSet<roundtable::swarm::NodeId> = _unconfirmed; }
    fn _traits(it: roundtable::backups::RestoredTickets) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn outcome(this: &roundtable::computing::JobError) -> roundtable::Outcome { <roundtable::computing::JobError>::outcome(this) }
    fn is_retryable(this: &roundtable::computing::JobError) -> bool { <roundtable::computing::JobError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::computing::SortError) -> roundtable::Outcome { <roundtable::computing::SortError>::outcome(this) }
    fn is_retryable(this: &roundtable::computing::SortError) -> bool { <roundtable::computing::SortError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::computing::UploadError) -> roundtable::Outcome { <roundtable::computing::UploadError>::outcome(this) }
    fn is_retryable(this: &roundtable::computing::UploadError) -> bool { <roundtable::computing::UploadError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::datasets::DatasetError) -> roundtable::Outcome { <roundtable::datasets::DatasetError>::outcome(this) }
    fn is_retryable(this: &roundtable::datasets::DatasetError) -> bool { <roundtable::datasets::DatasetError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::locks::LockError) -> roundtable::Outcome { <roundtable::locks::LockError>::outcome(this) }
    fn is_retryable(this: &roundtable::locks::LockError) -> bool { <roundtable::locks::LockError>::is_retryable(this) }
};

const _: () = {
    fn _variants(it: roundtable::members::LabelError) { match it {
        roundtable::members::LabelError::NoValue { 0: _0 } => { let _: String = _0; }
        roundtable::members::LabelError::Name { 0: _0 } => { let _: String = _0; }
        roundtable::members::LabelError::Value { 0: _0 } => { let _: String = _0; }
        roundtable::members::LabelError::Repeated { 0: _0 } => { let _: String = _0; }
        roundtable::members::LabelError::TooLong {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::members::LabelError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn new<'a>(pairs: impl std::iter::IntoIterator<Item = (&'a str, &'a str)>) -> Result<roundtable::members::Labels, roundtable::members::LabelError> { <roundtable::members::Labels>::new(pairs) }
    fn get(this: &'static roundtable::members::Labels, name: &str) -> Option<&'static str> { <roundtable::members::Labels>::get(this, name) }
    fn iter(this: &roundtable::members::Labels) -> impl std::iter::Iterator<Item = (&str, &str)> { <roundtable::members::Labels>::iter(this) }
    fn is_empty(this: &roundtable::members::Labels) -> bool { <roundtable::members::Labels>::is_empty(this) }
    fn _traits(it: roundtable::members::Labels) -> impl Clone + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::convert::TryFrom<String> + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    const _: usize = roundtable::members::MAX_LABELS_BYTES;
};

const _: () = {
    fn _variants(it: roundtable::members::MemberEvent) { match it {
        roundtable::members::MemberEvent::Listed { 0: _0 } => { let _: Vec<roundtable::members::MemberInfo> = _0; }
        roundtable::members::MemberEvent::Joined { 0: _0 } => { let _: roundtable::members::MemberInfo = _0; }
        roundtable::members::MemberEvent::Stopped { 0: _0 } => { let _: roundtable::members::MemberInfo = _0; }
        roundtable::members::MemberEvent::Died { 0: _0 } => { let _: roundtable::members::MemberInfo = _0; }
        roundtable::members::MemberEvent::Returned { 0: _0 } => { let _: roundtable::members::MemberInfo = _0; }
        roundtable::members::MemberEvent::Left { 0: _0 } => { let _: roundtable::members::MemberInfo = _0; }
        roundtable::members::MemberEvent::Updated { 0: _0 } => { let _: roundtable::members::MemberInfo = _0; }
        _ => {}
    } }
    fn name(this: &roundtable::members::MemberEvent) -> &'static str { <roundtable::members::MemberEvent>::name(this) }
    fn members(this: &roundtable::members::MemberEvent) -> &[roundtable::members::MemberInfo] { <roundtable::members::MemberEvent>::members(this) }
    fn _traits(it: roundtable::members::MemberEvent) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn next(this: &mut roundtable::members::MemberEvents) -> Option<Result<roundtable::members::MemberEvent, roundtable::Error>> { is_send(<roundtable::members::MemberEvents>::next(this)).await }
    fn _traits(it: roundtable::members::MemberEvents) -> impl Send + Unpin + futures::stream::Stream + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::members::MemberInfo) { let roundtable::members::MemberInfo { node: _node, addresses: _addresses, labels: _labels, presence: _presence, .. } = it; let _: roundtable::swarm::NodeId = _node; let _: Vec<String> = _addresses; let _: roundtable::members::Labels = _labels; let _: roundtable::members::Presence = _presence; }
    fn name(this: &roundtable::members::MemberInfo) -> Option<&str> { <roundtable::members::MemberInfo>::name(this) }
    fn host(this: &roundtable::members::MemberInfo) -> Option<&str> { <roundtable::members::MemberInfo>::host(this) }
    fn _traits(it: roundtable::members::MemberInfo) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn label(this: roundtable::members::Members, name: impl Into<String>, value: impl Into<String>) -> roundtable::members::Members { <roundtable::members::Members>::label(this, name, value) }
    async fn list(this: &roundtable::members::Members) -> Result<Vec<roundtable::members::MemberInfo>, roundtable::Error> { is_send(<roundtable::members::Members>::list(this)).await }
    fn watch(this: roundtable::members::Members) -> roundtable::members::MemberEvents { <roundtable::members::Members>::watch(this) }
    fn _traits(it: roundtable::members::Members) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::members::Presence) { match it {
        roundtable::members::Presence::Alive {  } => {  }
        roundtable::members::Presence::Stopped {  } => {  }
        roundtable::members::Presence::Dead {  } => {  }
        roundtable::members::Presence::Left {  } => {  }
        _ => {}
    } }
    fn name(this: roundtable::members::Presence) -> &'static str { <roundtable::members::Presence>::name(this) }
    fn _traits(it: roundtable::members::Presence) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::StartError) { match it {
        roundtable::nodes::StartError::SwarmName { 0: _0 } => { let _: usize = _0; }
        roundtable::nodes::StartError::Name { 0: _0 } => { let _: String = _0; }
        roundtable::nodes::StartError::OpenWithSecret {  } => {  }
        roundtable::nodes::StartError::Weight { 0: _0 } => { let _: u32 = _0; }
        roundtable::nodes::StartError::Partitions { 0: _0 } => { let _: roundtable::nodes::PartitionCountError = _0; }
        roundtable::nodes::StartError::Programs { 0: _0 } => { let _: roundtable::computing::ProgramsError = _0; }
        roundtable::nodes::StartError::Ticket { 0: _0 } => { let _: roundtable::tickets::TicketError = _0; }
        roundtable::nodes::StartError::ClientTicket { 0: _0 } => { let _: roundtable::tickets::Rights = _0; }
        roundtable::nodes::StartError::OtherSwarm { ticket: _ticket, swarm: _swarm } => { let _: String = _ticket; let _: String = _swarm; }
        roundtable::nodes::StartError::OtherSwarmKept { kept: _kept, swarm: _swarm } => { let _: String = _kept; let _: String = _swarm; }
        roundtable::nodes::StartError::Data { 0: _0 } => { let _: roundtable::nodes::DataError = _0; }
        roundtable::nodes::StartError::Address { 0: _0 } => { let _: String = _0; }
        roundtable::nodes::StartError::Net { 0: _0 } => { let _: roundtable::nodes::NetError = _0; }
        roundtable::nodes::StartError::Zone { 0: _0 } => { let _: roundtable::nodes::ZoneError = _0; }
        roundtable::nodes::StartError::HoldsData {  } => {  }
        roundtable::nodes::StartError::HalfRestored { path: _path } => { let _: String = _path; }
        roundtable::nodes::StartError::OtherData { path: _path } => { let _: String = _path; }
        roundtable::nodes::StartError::Label { 0: _0 } => { let _: roundtable::members::LabelError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::StartError) -> impl From<roundtable::computing::ProgramsError> + From<roundtable::members::LabelError> + From<roundtable::nodes::DataError> + From<roundtable::nodes::NetError> + From<roundtable::nodes::PartitionCountError> + From<roundtable::nodes::ZoneError> + From<roundtable::tickets::TicketError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _traits(it: roundtable::registry::Registration) -> impl Send + Sync + Unpin + std::fmt::Debug + std::ops::Drop { it }
};

const _: () = {
    fn wait(this: roundtable::registry::RegistrationBuilder, wait: std::time::Duration) -> roundtable::registry::RegistrationBuilder { <roundtable::registry::RegistrationBuilder>::wait(this, wait) }
};

const _: () = {
    fn wait(this: roundtable::shards::Serve, wait: std::time::Duration) -> roundtable::shards::Serve { <roundtable::shards::Serve>::wait(this, wait) }
};

const _: () = {
    fn is_retryable(this: &roundtable::shards::ShardError) -> bool { <roundtable::shards::ShardError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::swarm::GrowError) -> roundtable::Outcome { <roundtable::swarm::GrowError>::outcome(this) }
    fn is_retryable(this: &roundtable::swarm::GrowError) -> bool { <roundtable::swarm::GrowError>::is_retryable(this) }
};

const _: () = {
    const SIX: roundtable::swarm::Level = <roundtable::swarm::Level>::SIX;
};

const _: () = {
    fn outcome(this: &roundtable::swarm::UpgradeError) -> roundtable::Outcome { <roundtable::swarm::UpgradeError>::outcome(this) }
    fn is_retryable(this: &roundtable::swarm::UpgradeError) -> bool { <roundtable::swarm::UpgradeError>::is_retryable(this) }
};

const _: () = {
    fn outcome(this: &roundtable::transactions::TransactionError) -> roundtable::Outcome { <roundtable::transactions::TransactionError>::outcome(this) }
    fn is_retryable(this: &roundtable::transactions::TransactionError) -> bool { <roundtable::transactions::TransactionError>::is_retryable(this) }
};
