//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::{AccessChanged, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Error, FencingToken, FileError, Format, GrowError, Hash, Invitation, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, Kind, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberChange, MemberState, MemberView, MemoryStatus, Message, Mirror, MirrorBuilder, Net, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, Order, Outcome, PairSink, PartitionId, PartitionStatus, Program, ProgramError, ProgramName, ProgramRef, ProgramsError, RESTORE_LEAP, Reach, RecordSink, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, SessionId, Set, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, access, blocks, cli, client, codec, compute, dataset, docs, hidden, http, id, invite, jobs, membership, net, node, redis, replication, ring, sort, state_machine, storage, sum, tcp, time, tls, wire}; };
const _: () = { use roundtable::client::{AccessChanged, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, CacheStats, Change, Changes, Claim, ClaimView, Client, Clock, Committed, Condition, Contents, DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_PATIENCE, DEFAULT_TIMEOUT, Database, Dataset, DatasetError, DatasetReader, DatasetWriter, Election, Entries, Entry, Error, FileError, GrowError, Hash, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, Mirror, MirrorBuilder, NodeProgram, Outcome, PlaceView, Placement, RESTORE_LEAP, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, Rights, RwLock, Semaphore, Set, ShipError, Sort, SortError, SortProgress, SortStage, SortSummary, SortedSet, Take, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, Values}; };
const _: () = { use roundtable::net::NetEvent::{Reached, DialFailed, Answered, NotLinked, Busy, Refused, Expelled, Rival, NewListenAddress, ListenAddressGone, AddressesRanked, Unannounced}; };
const _: () = { use roundtable::node::{ConnectError, Connection, ConnectionBuilder, DEFAULT_JOB_MEMORY, DEFAULT_PARTITIONS, DEFAULT_SWARM, DataError, MAX_SWARM_NAME_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, Node, NodeBuilder, NodeEvent, NodeRpc, ProgramsError, REPLICAS, Reach, ReplicaCount, StartError, TestSwarm, Visitor, VisitorBuilder}; };
const _: () = { use roundtable::node::ReplicaCount::{Three, Five}; };
const _: () = { use roundtable::ring::{DEFAULT_REPLICAS, DomainName, Growth, Host, MAX_PARTITIONS, MAX_WEIGHT, MAX_ZONE_BYTES, MIN_WEIGHT, Move, PartitionCount, PartitionCountError, PlacementPolicy, PolicyChange, ReplicaCount, Ring, RingPosition, ZoneError, plan}; };
const _: () = { use roundtable::ring::PolicyChange::{Replicas, Remove}; };
const _: () = { use roundtable::state_machine::{Abort, Answer, CacheGrant, CacheRenewal, CacheRenewed, Change, Claim, ClaimState, ClaimView, Command, Condition, Cut, Database, DatabaseSize, Decision, Edited, Edits, Entry, Frozen, HomeClock, ImportState, Imported, Key, KeyBytes, KeyEvent, Kind, LeaseMode, LeaseRequest, LeaseScope, LimitError, LockMode, LockView, LogPage, MAX_CLAIMS, MAX_DATASETS, MAX_DEADLINE, MAX_DELETED_BYTES, MAX_EVENTS, MAX_HOLDERS, MAX_IMPORTED, MAX_IMPORTED_BYTES, MAX_KEY_BYTES, MAX_LEASE_MS, MAX_LISTED, MAX_LISTED_DATASETS, MAX_MANIFEST_BYTES, MAX_NAMES, MAX_NOTE_BYTES, MAX_PARTICIPANTS, MAX_PART_BYTES, MAX_REMEMBERED, MAX_REMEMBERED_IN_ALL, MAX_RENEWED, MAX_SCAN_BYTES, MAX_SCAN_ENTRIES, MAX_SESSIONS, MAX_TRANSACTION_KEYS, MAX_TRIED, MAX_VALUE_BYTES, MAX_VERSION_FLOOR, MAX_WAITERS, MIN_LEASE_MS, Operation, Origin, Part, PartitionMark, PartitionTime, Position, Query, RegisterIf, Reply, Restoring, SESSION_GUARD, SESSION_TTL, SealedDataset, Stamp, StateMachine, Transacted, TransactionId, Verb, Verdict, Want, Watch, logged, push_string, strings}; };
const _: () = { use roundtable::state_machine::Answer::{Entry, Page, Lock, Claim, Locks, Contents, Dataset, Datasets, HomeClock, Keys, Changes, Events, Turn, Log, Stamps, Names, NoListing, Sizes, Tried, Lease, Entries, Granted, CacheRenewed}; };
const _: () = { use roundtable::state_machine::LeaseMode::{Shared, Exclusive}; };
const _: () = { use roundtable::state_machine::LeaseScope::{Keys, Partition}; };
const _: () = { use roundtable::state_machine::Operation::{Put, Delete, CompareAndSwap, Increment, Expire, Advance, Seal, Unseal, Dissolve, Acquire, Renew, Release, SetNote, PutFenced, DeleteFenced, RaiseVersions, Import, SealDataset, RemoveDataset, CompareAndDelete, Transact, Prepare, Abandon, Commit, Decide, Inquire, Settle, CompareAndReplace, Clear, Refuse, RaiseLevel, SetDate, Flush, Edit, Split, ForgetHalf, Recall, Register, Unregister, Stage, CommitStaged, AgePrepared, FinishPiece, PutCached}; };
const _: () = { use roundtable::state_machine::Query::{Get, Scan, Lock, Claim, Locks, Contents, Dataset, Datasets, HomeClock, Keys, Log, Stamps, GetIn, KeysIn, Names, Sizes, Try, GetMany, GetCached}; };
const _: () = { use roundtable::state_machine::RegisterIf::{Always, Own, OwnOrAbsent}; };
const _: () = { use roundtable::state_machine::Watch::{Key, Claim, Lock, Prefix, Events, Turn, AllEvents, Elements, Lease, EndLease}; };
const _: () = { use roundtable::tls::{Certificate, CertificateError}; };
const _: () = { use roundtable::wire::{AccessChange, AccessRequest, AccessResponse, Ask, BlockRefusal, BlockRequest, BlockResponse, ChangePolicy, ChannelMessage, ChannelRequest, ChannelResponse, Checksums, Consistency, Cut, DecodeError, Describe, Description, Destination, Diagnose, Diagnosis, Discard, ExportCopy, Facts, Finish, GetPolicy, Grow, Hello, InputRef, InvitationState, InvitationView, InviteRequest, JobMetrics, JoinTicket, Keying, LATENCY_BOUNDS_US, Latency, Leave, ListCopies, Listed, MAX_ASKED_BLOCKS, MAX_BLOCK_SAMPLES, MAX_GLANCED, MAX_MESSAGE_BYTES, MAX_NOTICES, MAX_PART_BYTES, MAX_PIECE_BYTES, MAX_RANGES, MAX_RECEIVED, MAX_RENEWALS, MAX_RIVALS, MAX_RUNS, MAX_SHOWN_MEMBERS, MAX_TASK_BLOCKS, MAX_TOLD_KEY_BYTES, MAX_TOLD_RANGE_BYTES, MAX_TOPICS, MAX_WAIT_MS, MapInput, Member, MemberNames, MemberView, MemoryStatus, Message, Metrics, Names, NodeMetrics, NodeName, NodeRequest, NodeResponse, NodeStatus, PROTOCOL_VERSION, PartitionStatus, ProgramCall, ProgramRef, RANGE_BLOCKS, Recipient, Recover, RedisPort, RedisPorts, Refusal, Renewal, Renewed, ReplicaCopies, Request, RequestKind, RequestMetrics, RequestOutcome, Response, Rival, RivalKind, Routes, Rpc, RpcError, RunRef, Site, Status, Stop, StorageStatus, SwarmState, SwarmView, Tally, Topic, TopicKind, TransactionNotice, View, WorkError, WorkRequest, WorkResponse, decode, encode}; };
const _: () = { use roundtable::wire::Message::{Hello, Gossip, Groups, Leading, Stopping, Dissolved, Transactions, Facts, Hosts, Leaders, Compare, Spare, CallBack, GoesOn, OtherSwarm, Policy}; };
const _: () = { use roundtable::wire::NodeRequest::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow, Diagnose, ListCopies, ExportCopy, GetPolicy, ChangePolicy}; };
const _: () = { use roundtable::wire::NodeResponse::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow, Diagnose, ListCopies, ExportCopy, GetPolicy, ChangePolicy}; };
const _: () = { use roundtable::wire::Refusal::{NotLeader, NoQuorum, Overloaded, StorageFull, NotServing, OtherSwarm, NoExport, BadRequest, MemoryFull, Locked, OthersTurn, UnknownToken, Denied, Split, Unfinished}; };
const _: () = { use roundtable::wire::Request::{Write, Read, Renew, Wait, Export, Piece, Node, Blocks, Work, Channels, Invite, Access, ExportAll, Glance, Relay, RenewCache}; };
const _: () = { use roundtable::wire::RivalKind::{Swarm, NewerSecret, Twin}; };

const _: () = {
    fn _traits(it: roundtable::AnyRpc) -> impl Clone + Send + Sync + Unpin + roundtable::Rpc + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::BackupSummary) { let roundtable::BackupSummary { swarm: _swarm, name: _name, partitions: _partitions, keys: _keys, bytes: _bytes, highest: _highest, whole_transactions: _whole_transactions, datasets: _datasets, scripts: _scripts, left_out: _left_out, one_moment: _one_moment, missing: _missing, .. } = it; let _: roundtable::SwarmId = _swarm; let _: String = _name; let _: u32 = _partitions; let _: u64 = _keys; let _: u64 = _bytes; let _: roundtable::Version = _highest; let _: bool = _whole_transactions; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _left_out; let _: bool = _one_moment; let _: Vec<roundtable::PartitionId> = _missing; }
};

const _: () = {
    fn _fields(it: roundtable::CacheStats) { let roundtable::CacheStats { hits: _hits, misses: _misses, recalls: _recalls, bytes: _bytes, .. } = it; let _: u64 = _hits; let _: u64 = _misses; let _: u64 = _recalls; let _: usize = _bytes; }
    fn _traits(it: roundtable::CacheStats) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn backup_stale<R: roundtable::Rpc, W: tokio::io::AsyncWrite + Unpin + Send>(this: &roundtable::Client<R>, file: &mut W, with_datasets: bool, progress: impl std::ops::FnMut(roundtable::BackupProgress) + Send) -> Result<roundtable::BackupSummary, roundtable::BackupError> { is_send(<roundtable::Client<R>>::backup_stale(this, file, with_datasets, progress)).await }
    fn subscribe<R: roundtable::Rpc>(this: &roundtable::Client<R>, channel: impl AsRef<[u8]>) -> roundtable::SubscriptionBuilder { <roundtable::Client<R>>::subscribe(this, channel) }
    async fn publish<R: roundtable::Rpc>(this: &roundtable::Client<R>, channel: impl Send + AsRef<[u8]>, message: impl Send + AsRef<[u8]>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Client<R>>::publish(this, channel, message)).await }
    fn cached<R: roundtable::Rpc>(this: &roundtable::Client<R>, bytes: usize) -> roundtable::Client<R> { <roundtable::Client<R>>::cached(this, bytes) }
    fn cache_stats<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> roundtable::CacheStats { <roundtable::Client<R>>::cache_stats(this) }
    fn database<R: roundtable::Rpc>(this: &roundtable::Client<R>, number: u8) -> Result<roundtable::Database, roundtable::Error> { <roundtable::Client<R>>::database(this, number) }
    fn list<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl AsRef<[u8]>) -> roundtable::List { <roundtable::Client<R>>::list(this, key) }
    fn set<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl AsRef<[u8]>) -> roundtable::Set { <roundtable::Client<R>>::set(this, key) }
    fn hash<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl AsRef<[u8]>) -> roundtable::Hash { <roundtable::Client<R>>::hash(this, key) }
    fn sorted_set<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl AsRef<[u8]>) -> roundtable::SortedSet { <roundtable::Client<R>>::sorted_set(this, key) }
    fn register<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> roundtable::RegistrationBuilder { <roundtable::Client<R>>::register(this, key, value) }
    fn mirror<R: roundtable::Rpc>(this: &roundtable::Client<R>, prefix: impl AsRef<[u8]>) -> roundtable::MirrorBuilder { <roundtable::Client<R>>::mirror(this, prefix) }
    fn json<R: roundtable::Rpc, T: serde::de::DeserializeOwned>(this: &roundtable::Client<R>) -> roundtable::Values<T> { <roundtable::Client<R>>::json(this) }
    fn values<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> roundtable::Values<roundtable::Contents> { <roundtable::Client<R>>::values(this) }
    fn erased<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> roundtable::Client { <roundtable::Client<R>>::erased(this) }
    const _: () = { fn _trait(it: roundtable::Client) -> impl From<roundtable::Client<roundtable::Net>> { it } };
    const _: () = { fn _trait(it: roundtable::Client) -> impl From<roundtable::Client<roundtable::NodeRpc>> { it } };
};

const _: () = {
    fn _variants(it: roundtable::Contents) { match it {
        roundtable::Contents::String { 0: _0 } => { let _: Vec<u8> = _0; }
        roundtable::Contents::List { 0: _0 } => { let _: Vec<Vec<u8>> = _0; }
        roundtable::Contents::Set { 0: _0 } => { let _: std::collections::BTreeSet<Vec<u8>> = _0; }
        roundtable::Contents::Hash { 0: _0 } => { let _: std::collections::BTreeMap<Vec<u8>, Vec<u8>> = _0; }
        roundtable::Contents::SortedSet { 0: _0 } => { let _: Vec<(Vec<u8>, f64)> = _0; }
        roundtable::Contents::Stream { 0: _0 } => { let _: Vec<(String, Vec<Vec<u8>>)> = _0; }
        roundtable::Contents::Large { kind: _kind, length: _length, .. } => { let _: &'static str = _kind; let _: u64 = _length; }
        _ => {}
    } }
    fn as_bytes(this: &roundtable::Contents) -> Option<&[u8]> { <roundtable::Contents>::as_bytes(this) }
    fn as_str(this: &roundtable::Contents) -> Option<&str> { <roundtable::Contents>::as_str(this) }
    fn _traits(it: roundtable::Contents) -> impl Clone + Send + Sync + Unpin + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn list(this: &roundtable::Database, key: impl AsRef<[u8]>) -> roundtable::List { <roundtable::Database>::list(this, key) }
    fn set(this: &roundtable::Database, key: impl AsRef<[u8]>) -> roundtable::Set { <roundtable::Database>::set(this, key) }
    fn hash(this: &roundtable::Database, key: impl AsRef<[u8]>) -> roundtable::Hash { <roundtable::Database>::hash(this, key) }
    fn sorted_set(this: &roundtable::Database, key: impl AsRef<[u8]>) -> roundtable::SortedSet { <roundtable::Database>::sorted_set(this, key) }
    async fn get(this: &roundtable::Database, key: impl Send + AsRef<[u8]>) -> Result<Option<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::Database>::get(this, key)).await }
    async fn put(this: &roundtable::Database, key: impl Send + AsRef<[u8]>, value: impl Send + AsRef<[u8]>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Database>::put(this, key, value)).await }
    async fn delete(this: &roundtable::Database, key: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Database>::delete(this, key)).await }
    fn _traits(it: roundtable::Database) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn insert(this: &roundtable::Hash, field: impl Send + AsRef<[u8]>, value: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Hash>::insert(this, field, value)).await }
    async fn increment(this: &roundtable::Hash, field: impl Send + AsRef<[u8]>, by: i64) -> Result<i64, roundtable::KeyError> { is_send(<roundtable::Hash>::increment(this, field, by)).await }
    async fn remove(this: &roundtable::Hash, field: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Hash>::remove(this, field)).await }
    async fn get(this: &roundtable::Hash, field: impl Send + AsRef<[u8]>) -> Result<Option<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::Hash>::get(this, field)).await }
    async fn entries(this: &roundtable::Hash) -> Result<std::collections::BTreeMap<Vec<u8>, Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::Hash>::entries(this)).await }
    async fn len(this: &roundtable::Hash) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::Hash>::len(this)).await }
    async fn is_empty(this: &roundtable::Hash) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Hash>::is_empty(this)).await }
    fn _traits(it: roundtable::Hash) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::KeyError) { let roundtable::KeyError { key: _key, kind: _kind, .. } = it; let _: Vec<u8> = _key; let _: roundtable::KeyErrorKind = _kind; }
    fn outcome(this: &roundtable::KeyError) -> roundtable::Outcome { <roundtable::KeyError>::outcome(this) }
    fn _traits(it: roundtable::KeyError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::KeyErrorKind) { match it {
        roundtable::KeyErrorKind::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::KeyErrorKind::Json { 0: _0 } => { let _: String = _0; }
        roundtable::KeyErrorKind::WrongKind {  } => {  }
        roundtable::KeyErrorKind::NotANumber {  } => {  }
        roundtable::KeyErrorKind::Lost {  } => {  }
        roundtable::KeyErrorKind::MirrorFull { 0: _0 } => { let _: usize = _0; }
        roundtable::KeyErrorKind::Missed { 0: _0 } => { let _: u64 = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::KeyErrorKind) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const THREE: roundtable::Level = <roundtable::Level>::THREE;
};

const _: () = {
    async fn push_back(this: &roundtable::List, element: impl Send + AsRef<[u8]>) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::List>::push_back(this, element)).await }
    async fn push_front(this: &roundtable::List, element: impl Send + AsRef<[u8]>) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::List>::push_front(this, element)).await }
    fn pop_front(this: &roundtable::List) -> roundtable::Take { <roundtable::List>::pop_front(this) }
    fn pop_back(this: &roundtable::List) -> roundtable::Take { <roundtable::List>::pop_back(this) }
    fn move_to(this: &roundtable::List, other: &roundtable::List) -> roundtable::Take { <roundtable::List>::move_to(this, other) }
    async fn remove(this: &roundtable::List, element: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::List>::remove(this, element)).await }
    async fn range(this: &roundtable::List, positions: impl Send + std::ops::RangeBounds<usize>) -> Result<Vec<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::List>::range(this, positions)).await }
    async fn len(this: &roundtable::List) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::List>::len(this)).await }
    async fn is_empty(this: &roundtable::List) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::List>::is_empty(this)).await }
    fn _traits(it: roundtable::List) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn holds_data(this: &roundtable::MemberView) -> bool { <roundtable::MemberView>::holds_data(this) }
};

const _: () = {
    fn _fields(it: roundtable::Message) { let roundtable::Message { channel: _channel, payload: _payload, .. } = it; let _: Vec<u8> = _channel; let _: Vec<u8> = _payload; }
    fn _traits(it: roundtable::Message) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn get<T>(this: &roundtable::Mirror<T>, key: impl AsRef<[u8]>) -> Result<Option<std::sync::Arc<T>>, roundtable::KeyError> { <roundtable::Mirror<T>>::get(this, key) }
    fn entries<T>(this: &roundtable::Mirror<T>) -> std::collections::BTreeMap<Vec<u8>, Result<std::sync::Arc<T>, roundtable::KeyError>> { <roundtable::Mirror<T>>::entries(this) }
    fn values<T>(this: &roundtable::Mirror<T>) -> Vec<std::sync::Arc<T>> { <roundtable::Mirror<T>>::values(this) }
    fn len<T>(this: &roundtable::Mirror<T>) -> usize { <roundtable::Mirror<T>>::len(this) }
    fn is_empty<T>(this: &roundtable::Mirror<T>) -> bool { <roundtable::Mirror<T>>::is_empty(this) }
    fn is_current<T>(this: &roundtable::Mirror<T>) -> bool { <roundtable::Mirror<T>>::is_current(this) }
    async fn changed<T: Send + Sync>(this: &mut roundtable::Mirror<T>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Mirror<T>>::changed(this)).await }
    fn _traits(it: roundtable::Mirror<String>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn max_bytes<T: 'static>(this: roundtable::MirrorBuilder<T>, max_bytes: usize) -> roundtable::MirrorBuilder<T> { <roundtable::MirrorBuilder<T>>::max_bytes(this, max_bytes) }
    fn _traits(it: roundtable::MirrorBuilder<String>) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    async fn healthy(this: &roundtable::Node) -> bool { is_send(<roundtable::Node>::healthy(this)).await }
};

const _: () = {
    fn replicas(this: roundtable::NodeBuilder, replicas: roundtable::node::ReplicaCount) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::replicas(this, replicas) }
};

const _: () = {
    fn _variants(it: roundtable::NodeEvent) { match it {
        roundtable::NodeEvent::Listening { 0: _0 } => { let _: String = _0; }
        roundtable::NodeEvent::Looking {  } => {  }
        roundtable::NodeEvent::Expecting { met: _met, expected: _expected } => { let _: usize = _met; let _: usize = _expected; }
        roundtable::NodeEvent::Unannounced { node: _node, host: _host } => { let _: roundtable::NodeId = _node; let _: String = _host; }
        roundtable::NodeEvent::Created { 0: _0 } => { let _: roundtable::SwarmId = _0; }
        roundtable::NodeEvent::Joined { 0: _0 } => { let _: roundtable::SwarmId = _0; }
        roundtable::NodeEvent::Resumed { 0: _0 } => { let _: roundtable::SwarmId = _0; }
        roundtable::NodeEvent::StorageFinding { finding: _finding } => { let _: String = _finding; }
        roundtable::NodeEvent::Damaged { partitions: _partitions } => { let _: Vec<roundtable::PartitionId> = _partitions; }
        roundtable::NodeEvent::StorageFull {  } => {  }
        roundtable::NodeEvent::StorageNotFull {  } => {  }
        roundtable::NodeEvent::MemoryFull {  } => {  }
        roundtable::NodeEvent::MemoryNotFull {  } => {  }
        roundtable::NodeEvent::TooLarge { partition: _partition, node: _node, bytes: _bytes } => { let _: roundtable::PartitionId = _partition; let _: roundtable::NodeId = _node; let _: u64 = _bytes; }
        roundtable::NodeEvent::StorageFailed { reason: _reason } => { let _: String = _reason; }
        roundtable::NodeEvent::Stopping {  } => {  }
        roundtable::NodeEvent::SecretChanged {  } => {  }
        roundtable::NodeEvent::Expelled {  } => {  }
        roundtable::NodeEvent::Member { node: _node, change: _change, address: _address, alive: _alive } => { let _: roundtable::NodeId = _node; let _: roundtable::MemberChange = _change; let _: Option<String> = _address; let _: usize = _alive; }
        roundtable::NodeEvent::DialFailed { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::NodeEvent::Busy { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::NodeEvent::Refused { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::NodeEvent::Apart { ours: _ours, theirs: _theirs } => { let _: roundtable::SwarmId = _ours; let _: roundtable::SwarmId = _theirs; }
        roundtable::NodeEvent::Rival { warning: _warning, prevails: _prevails } => { let _: String = _warning; let _: bool = _prevails; }
        roundtable::NodeEvent::Dissolved { from: _from, into: _into } => { let _: roundtable::SwarmId = _from; let _: roundtable::SwarmId = _into; }
        roundtable::NodeEvent::Draining { remaining: _remaining } => { let _: usize = _remaining; }
        roundtable::NodeEvent::NotLeft { reason: _reason } => { let _: String = _reason; }
        roundtable::NodeEvent::Lost { what: _what } => { let _: String = _what; }
        roundtable::NodeEvent::Left {  } => {  }
        roundtable::NodeEvent::StorageHangs {  } => {  }
        roundtable::NodeEvent::StorageAnswers {  } => {  }
        roundtable::NodeEvent::WithoutData {  } => {  }
        roundtable::NodeEvent::DependsOnMemory { nodes: _nodes } => { let _: Vec<roundtable::NodeId> = _nodes; }
        roundtable::NodeEvent::OnOneDisk { until: _until } => { let _: roundtable::NodeId = _until; }
        roundtable::NodeEvent::Removed {  } => {  }
        _ => {}
    } }
};

const _: () = {
    fn key(this: &roundtable::Registration) -> &[u8] { <roundtable::Registration>::key(this) }
    fn version(this: &roundtable::Registration) -> roundtable::Version { <roundtable::Registration>::version(this) }
    fn is_held(this: &roundtable::Registration) -> bool { <roundtable::Registration>::is_held(this) }
    fn lost(this: &roundtable::Registration) -> impl std::future::Future<Output = ()> + Send + use<> { <roundtable::Registration>::lost(this) }
    async fn set(this: &mut roundtable::Registration, value: impl Send + AsRef<[u8]>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Registration>::set(this, value)).await }
    async fn restore(this: &mut roundtable::Registration) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Registration>::restore(this)).await }
    async fn release(this: roundtable::Registration) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Registration>::release(this)).await }
    async fn set_json(this: &mut roundtable::Registration, value: &(impl Send + Sync + serde::Serialize)) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Registration>::set_json(this, value)).await }
    fn _traits(it: roundtable::Registration) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn lease(this: roundtable::RegistrationBuilder, lease: std::time::Duration) -> roundtable::RegistrationBuilder { <roundtable::RegistrationBuilder>::lease(this, lease) }
    fn _traits(it: roundtable::RegistrationBuilder) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn _fields(it: roundtable::RestoreSummary) { let roundtable::RestoreSummary { swarm: _swarm, name: _name, keys: _keys, before: _before, kept: _kept, above: _above, datasets: _datasets, scripts: _scripts, datasets_kept: _datasets_kept, stale: _stale, missing: _missing, .. } = it; let _: roundtable::SwarmId = _swarm; let _: String = _name; let _: u64 = _keys; let _: u64 = _before; let _: u64 = _kept; let _: roundtable::Version = _above; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _datasets_kept; let _: bool = _stale; let _: Vec<roundtable::PartitionId> = _missing; }
};

const _: () = {
    async fn insert(this: &roundtable::Set, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Set>::insert(this, member)).await }
    async fn remove(this: &roundtable::Set, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Set>::remove(this, member)).await }
    async fn contains(this: &roundtable::Set, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Set>::contains(this, member)).await }
    async fn members(this: &roundtable::Set) -> Result<std::collections::BTreeSet<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::Set>::members(this)).await }
    async fn len(this: &roundtable::Set) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::Set>::len(this)).await }
    async fn is_empty(this: &roundtable::Set) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::Set>::is_empty(this)).await }
    fn _traits(it: roundtable::Set) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn insert(this: &roundtable::SortedSet, member: impl Send + AsRef<[u8]>, score: f64) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::SortedSet>::insert(this, member, score)).await }
    async fn increment(this: &roundtable::SortedSet, member: impl Send + AsRef<[u8]>, by: f64) -> Result<f64, roundtable::KeyError> { is_send(<roundtable::SortedSet>::increment(this, member, by)).await }
    async fn remove(this: &roundtable::SortedSet, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::SortedSet>::remove(this, member)).await }
    async fn pop_first(this: &roundtable::SortedSet) -> Result<Option<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::SortedSet>::pop_first(this)).await }
    async fn pop_last(this: &roundtable::SortedSet) -> Result<Option<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::SortedSet>::pop_last(this)).await }
    async fn score(this: &roundtable::SortedSet, member: impl Send + AsRef<[u8]>) -> Result<Option<f64>, roundtable::KeyError> { is_send(<roundtable::SortedSet>::score(this, member)).await }
    async fn range(this: &roundtable::SortedSet, positions: impl Send + std::ops::RangeBounds<usize>) -> Result<Vec<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::SortedSet>::range(this, positions)).await }
    async fn range_by_score(this: &roundtable::SortedSet, scores: impl Send + std::ops::RangeBounds<f64>) -> Result<Vec<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::SortedSet>::range_by_score(this, scores)).await }
    async fn len(this: &roundtable::SortedSet) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::SortedSet>::len(this)).await }
    async fn is_empty(this: &roundtable::SortedSet) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::SortedSet>::is_empty(this)).await }
    fn _traits(it: roundtable::SortedSet) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::StartError) { match it {
        roundtable::StartError::SwarmName { 0: _0 } => { let _: usize = _0; }
        roundtable::StartError::Name { 0: _0 } => { let _: String = _0; }
        roundtable::StartError::OpenWithSecret {  } => {  }
        roundtable::StartError::Weight { 0: _0 } => { let _: u32 = _0; }
        roundtable::StartError::Partitions { 0: _0 } => { let _: roundtable::ring::PartitionCountError = _0; }
        roundtable::StartError::Programs { 0: _0 } => { let _: roundtable::ProgramsError = _0; }
        roundtable::StartError::Ticket { 0: _0 } => { let _: roundtable::TicketError = _0; }
        roundtable::StartError::ClientTicket { 0: _0 } => { let _: roundtable::Rights = _0; }
        roundtable::StartError::OtherSwarm { ticket: _ticket, swarm: _swarm } => { let _: String = _ticket; let _: String = _swarm; }
        roundtable::StartError::OtherSwarmKept { kept: _kept, swarm: _swarm } => { let _: String = _kept; let _: String = _swarm; }
        roundtable::StartError::Data { 0: _0 } => { let _: roundtable::DataError = _0; }
        roundtable::StartError::Address { 0: _0 } => { let _: String = _0; }
        roundtable::StartError::Net { 0: _0 } => { let _: roundtable::net::NetError = _0; }
        roundtable::StartError::Zone { 0: _0 } => { let _: roundtable::ring::ZoneError = _0; }
        roundtable::StartError::HoldsData {  } => {  }
        _ => {}
    } }
};

const _: () = {
    fn _traits(it: roundtable::Subscription) -> impl Send + Sync + Unpin + futures::stream::Stream + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn and(this: roundtable::SubscriptionBuilder, channel: impl AsRef<[u8]>) -> roundtable::SubscriptionBuilder { <roundtable::SubscriptionBuilder>::and(this, channel) }
    fn patterns(this: roundtable::SubscriptionBuilder) -> roundtable::SubscriptionBuilder { <roundtable::SubscriptionBuilder>::patterns(this) }
    fn _traits(it: roundtable::SubscriptionBuilder) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn wait(this: roundtable::Take, wait: std::time::Duration) -> roundtable::Take { <roundtable::Take>::wait(this, wait) }
    fn _traits(it: roundtable::Take) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    async fn start(nodes: usize) -> Result<roundtable::TestSwarm, roundtable::StartError> { is_send(<roundtable::TestSwarm>::start(nodes)).await }
    async fn start_with(nodes: usize, builder: roundtable::NodeBuilder) -> Result<roundtable::TestSwarm, roundtable::StartError> { is_send(<roundtable::TestSwarm>::start_with(nodes, builder)).await }
    fn node(this: &roundtable::TestSwarm, number: usize) -> &roundtable::Node { <roundtable::TestSwarm>::node(this, number) }
    fn nodes(this: &roundtable::TestSwarm) -> impl std::iter::Iterator<Item = &roundtable::Node> { <roundtable::TestSwarm>::nodes(this) }
    async fn stop(this: &mut roundtable::TestSwarm, number: usize) { is_send(<roundtable::TestSwarm>::stop(this, number)).await }
    fn crash(this: &mut roundtable::TestSwarm, number: usize) { <roundtable::TestSwarm>::crash(this, number) }
    async fn restart(this: &mut roundtable::TestSwarm, number: usize) -> Result<(), roundtable::StartError> { is_send(<roundtable::TestSwarm>::restart(this, number)).await }
    async fn cut_off(this: &mut roundtable::TestSwarm, numbers: &[usize]) { is_send(<roundtable::TestSwarm>::cut_off(this, numbers)).await }
    async fn heal(this: &mut roundtable::TestSwarm) { is_send(<roundtable::TestSwarm>::heal(this)).await }
    fn _traits(it: roundtable::TestSwarm) -> impl Send + Sync + Unpin + std::fmt::Debug + std::ops::Drop { it }
};

const _: () = {
    fn _variants(it: roundtable::Update<String>) { match it {
        roundtable::Update::Put { key: _key, value: _value, version: _version, .. } => { let _: Vec<u8> = _key; let _: String = _value; let _: roundtable::Version = _version; }
        roundtable::Update::Deleted { key: _key, .. } => { let _: Vec<u8> = _key; }
        roundtable::Update::Listed {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::Update<String>) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn mirror<T>(this: &roundtable::Values<T>, prefix: impl AsRef<[u8]>) -> roundtable::MirrorBuilder<T> { <roundtable::Values<T>>::mirror(this, prefix) }
    async fn get<T: Send + Sync + 'static>(this: &roundtable::Values<T>, key: impl Send + AsRef<[u8]>) -> Result<Option<T>, roundtable::KeyError> { is_send(<roundtable::Values<T>>::get(this, key)).await }
    fn scan<T: 'static>(this: &roundtable::Values<T>, prefix: impl AsRef<[u8]>) -> futures::stream::BoxStream<'static, Result<(Vec<u8>, T), roundtable::KeyError>> { <roundtable::Values<T>>::scan(this, prefix) }
    fn watch<T: 'static>(this: &roundtable::Values<T>, prefix: impl AsRef<[u8]>) -> futures::stream::BoxStream<'static, Result<roundtable::Update<T>, roundtable::KeyError>> { <roundtable::Values<T>>::watch(this, prefix) }
    fn watch_key<T: 'static>(this: &roundtable::Values<T>, key: impl AsRef<[u8]>) -> futures::stream::BoxStream<'static, Result<roundtable::Update<T>, roundtable::KeyError>> { <roundtable::Values<T>>::watch_key(this, key) }
    async fn put<T: Send + Sync + serde::Serialize>(this: &roundtable::Values<T>, key: impl Send + AsRef<[u8]>, value: &T) -> Result<roundtable::Version, roundtable::KeyError> { is_send(<roundtable::Values<T>>::put(this, key, value)).await }
    fn register<T: serde::Serialize>(this: &roundtable::Values<T>, key: impl AsRef<[u8]>, value: &T) -> roundtable::RegistrationBuilder { <roundtable::Values<T>>::register(this, key, value) }
    fn _traits(it: roundtable::Values<String>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn tls(this: roundtable::http::Listener, certificate: roundtable::tls::Certificate) -> roundtable::http::Listener { <roundtable::http::Listener>::tls(this, certificate) }
};

const _: () = {
    fn tls(this: roundtable::redis::Listener, certificate: roundtable::tls::Certificate) -> roundtable::redis::Listener { <roundtable::redis::Listener>::tls(this, certificate) }
};

const _: () = {
    fn from_files(chain: &std::path::Path, key: &std::path::Path) -> Result<roundtable::tls::Certificate, roundtable::tls::CertificateError> { <roundtable::tls::Certificate>::from_files(chain, key) }
    fn _traits(it: roundtable::tls::Certificate) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::tls::CertificateError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};
