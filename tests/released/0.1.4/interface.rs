//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, Hidden, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, Reach, RecordError, RecordSink, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, access, backups, blocks, channels, cli, client, codec, collections, compute, computing, dataset, datasets, docs, hidden, http, id, invite, jobs, keys, locks, membership, net, node, nodes, redis, registry, replication, ring, shards, shutdown_signal, sort, state_machine, storage, sum, swarm, tcp, tickets, time, tls, transactions, transport, wire}; };
const _: () = { use roundtable::LabelError::{NoValue, Name, Value, Repeated, TooLong}; };
const _: () = { use roundtable::MemberEvent::{Listed, Joined, Stopped, Died, Returned, Left, Updated}; };
const _: () = { use roundtable::NodeEvent::{Listening, Looking, Expecting, Unannounced, Created, Joined, Resumed, StorageFinding, Damaged, StorageFull, StorageNotFull, MemoryFull, MemoryNotFull, TooLarge, StorageFailed, Stopping, SecretChanged, Expelled, Member, DialFailed, Busy, Refused, Apart, Rival, Dissolved, Draining, NotLeft, Lost, Left, StorageHangs, StorageAnswers, WithoutData, DependsOnMemory, OnOneDisk, Removed, MemberStopped, OnlyDialsOut}; };
const _: () = { use roundtable::Presence::{Alive, Stopped, Dead, Left}; };
const _: () = { use roundtable::ShardError::{NoPool, NoOwner, Busy, NoRequests, Invalid, Unanswered, BadAnswer, Failed, OwnShard, NotSaved, InUse, OtherCount, BadCount, Store}; };
const _: () = { use roundtable::StartError::{SwarmName, Name, OpenWithSecret, Weight, Partitions, Programs, Ticket, ClientTicket, OtherSwarm, OtherSwarmKept, Data, Address, Net, Zone, HoldsData, Label}; };
const _: () = { use roundtable::client::{AccessChanged, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, CacheStats, Change, Changes, Claim, ClaimView, Client, Clock, Committed, Condition, Contents, DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_PATIENCE, DEFAULT_TIMEOUT, Database, Dataset, DatasetError, DatasetReader, DatasetWriter, Election, Entries, Entry, Erasable, Error, FileError, GrowError, Hash, Held, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, Kind, Leader, Leadership, LimitError, List, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_SHARD_BODY_BYTES, Mirror, MirrorBuilder, MirrorChange, NodeProgram, Outcome, Owner, PlaceView, Placement, PoolMember, RESTORE_LEAP, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, Rights, RwLock, Semaphore, Serve, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, ShipError, Sort, SortError, SortProgress, SortStage, SortSummary, SortedSet, Take, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, Values}; };
const _: () = { use roundtable::locks::{Claim, ClaimView, DEFAULT_LEASE, Election, FencingToken, Held, Leader, Leadership, Lock, LockError, LockGuard, LockMode, LockView, RwLock, Semaphore, SessionId}; };
const _: () = { use roundtable::net::NetEvent::{Reached, DialFailed, Answered, NotLinked, Busy, Refused, Expelled, Rival, NewListenAddress, ListenAddressGone, AddressesRanked, Unannounced, PortClosed}; };
const _: () = { use roundtable::replication::Output::{Persist, Save, Discard, Frame, Outcome, LeaderChanged, ReplicaCreated, ReplicaRemoved, MemoryFull, TooLarge, Transactions, Grows, Unreadable, Superseded}; };
const _: () = { use roundtable::shards::{Owner, PoolMember, Serve, Shard, ShardError, ShardRequest, ShardResult, Shards, shutdown_signal}; };
const _: () = { use roundtable::state_machine::Imported::{Key, Fence, Forgotten, TypedKey, Piece, Large, End}; };
const _: () = { use roundtable::state_machine::Operation::{Put, Delete, CompareAndSwap, Increment, Expire, Advance, Seal, Unseal, Dissolve, Acquire, Renew, Release, SetNote, PutFenced, DeleteFenced, RaiseVersions, Import, SealDataset, RemoveDataset, CompareAndDelete, Transact, Prepare, Abandon, Commit, Decide, Inquire, Settle, CompareAndReplace, Clear, Refuse, RaiseLevel, SetDate, Flush, Edit, Split, ForgetHalf, Recall, Register, Unregister, Stage, CommitStaged, AgePrepared, FinishPiece, PutCached, Contend}; };
const _: () = { use roundtable::state_machine::logged::Condition::{Exists, Absent, Version, Value, Holding}; };
const _: () = { use roundtable::storage::Finding::{Torn, Corrupt, Debris, Missing, Unreadable, State, Damaged, Short, EndUnknown}; };
const _: () = { use roundtable::swarm::{GrowError, KeyPlacement, KeyRule, Level, MemberState, MemberView, MemoryStatus, NodeId, NodeProgram, NodeStatus, ParseIdError, PartitionId, PartitionStatus, StorageStatus, SwarmId, SwarmState, SwarmView, UpgradeError, UpgradeStatus}; };
const _: () = { use roundtable::wire::{AccessChange, AccessRequest, AccessResponse, Ask, BlockRefusal, BlockRequest, BlockResponse, CallResult, Callers, Capacity, ChangePolicy, ChannelMessage, ChannelRequest, ChannelResponse, Checksums, CommandCall, CommandEnd, Consistency, Cut, DecodeError, Describe, Description, Destination, Diagnose, Diagnosis, DialBack, Discard, ExportCopy, Facts, Finish, GetPolicy, GetStartPhase, GetVerification, Grow, Handicap, Hello, InputRef, InvitationState, InvitationView, InviteRequest, JobMetrics, JoinTicket, Keying, LATENCY_BOUNDS_US, LabelError, Labels, Latency, Leave, LinkQuality, ListCopies, ListMembers, ListPeers, Listed, MAX_ASKED_BLOCKS, MAX_BLOCK_SAMPLES, MAX_GLANCED, MAX_LABELS_BYTES, MAX_LISTED_OFFERS, MAX_MESSAGE_BYTES, MAX_NOTICES, MAX_PART_BYTES, MAX_PIECE_BYTES, MAX_POOR_LINKS, MAX_PROFILES, MAX_RANGES, MAX_RECEIVED, MAX_RENEWALS, MAX_RIVALS, MAX_RUNS, MAX_SHARD_CALLS, MAX_SHOWN_MEMBERS, MAX_TASK_BLOCKS, MAX_TASK_FAILURES, MAX_TOLD_KEY_BYTES, MAX_TOLD_RANGE_BYTES, MAX_TOPICS, MAX_WAIT_MS, MapInput, Member, MemberInfo, MemberList, MemberNames, MemberView, MemoryStatus, Message, Metrics, Names, NodeMetrics, NodeName, NodeRequest, NodeResponse, NodeStatus, NoteReady, OfferedCommand, PROTOCOL_VERSION, PartitionStatus, PeerReport, PeerView, Ping, Presence, Profile, ProgramCall, ProgramRef, RANGE_BLOCKS, Recipient, Recover, RedisPort, RedisPorts, Refusal, Renewal, Renewed, ReplicaCopies, ReplicaDigests, Request, RequestKind, RequestMetrics, RequestOutcome, Response, Rival, RivalKind, Routes, Rpc, RpcError, RunRef, ShardCall, ShardMessage, ShardResponse, Site, Slice, StartPhase, Status, Stop, StorageStatus, SwarmState, SwarmView, Tally, Topic, TopicKind, TransactionNotice, Verification, Verify, VerifyStep, View, WorkError, WorkRequest, WorkResponse, decode, encode}; };
const _: () = { use roundtable::wire::ChannelRequest::{Publish, Receive, Listen, Count, Receivers, Topics, Fetch, FetchFromStart}; };
const _: () = { use roundtable::wire::Handicap::{Unsteady, Far}; };
const _: () = { use roundtable::wire::Message::{Hello, Gossip, Groups, Leading, Stopping, Dissolved, Transactions, Facts, Hosts, Leaders, Compare, Spare, CallBack, GoesOn, OtherSwarm, Policy, Ping, Profiles, PortClosed, Verify}; };
const _: () = { use roundtable::wire::NodeRequest::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow, Diagnose, ListCopies, ExportCopy, GetPolicy, ChangePolicy, ListPeers, ListMembers, DialBack, GetStartPhase, NoteReady, Verify, GetVerification}; };
const _: () = { use roundtable::wire::NodeResponse::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow, Diagnose, ListCopies, ExportCopy, GetPolicy, ChangePolicy, ListPeers, ListMembers, DialBack, GetStartPhase, NoteReady, Verify, GetVerification}; };
const _: () = { use roundtable::wire::StartPhase::{Joining, Returning, Started}; };
const _: () = { use roundtable::wire::VerifyStep::{Ask, Applied, Answer, Result}; };
const _: () = { use roundtable::wire::WorkRequest::{Sample, Sort, Part, Merge, End, Describe, Map, Reduce, SampleRows, SortRows, MergeRows, Capacity, Run, Execute, Offers}; };
const _: () = { use roundtable::wire::WorkResponse::{Sampled, Sorted, Part, Merged, Ended, Failed, Described, Mapped, Reduced, SortedRows, MappedSlices, Capacity, Ran, Executed, Busy, Offers}; };
const _: () = { use roundtable_client::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, Hidden, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, NodeId, NodeProgram, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, RecordError, RecordSink, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, shutdown_signal, sum}; };
const _: () = { use roundtable_net::{AddressError, CallError, DEFAULT_PORT, GuestStream, Guests, Heartbeat, Identity, Inbound, LinkBudget, LinkInfo, Net, NetConfig, NetError, NetEvent, PortPolicy, Responder, Role, Secret, SecretError, SecretSource, SendError, Ticket, TicketError, Unhandled, nearby, visit}; };
const _: () = { use roundtable_node::{AccessChanged, AddressError, AllValues, AnyRpc, Attempt, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_PARTITIONS, DEFAULT_SWARM, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Erasable, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, Hidden, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_SWARM_NAME_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, Net, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, REPLICAS, RESTORE_LEAP, Reach, RecordError, RecordSink, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, shutdown_signal, sum}; };

const _: () = {
    async fn locate<R: roundtable::transport::Rpc>(this: &roundtable::Client<R>, key: impl Send + AsRef<[u8]>) -> Result<roundtable::swarm::KeyPlacement, roundtable::Error> { is_send(<roundtable::Client<R>>::locate(this, key)).await }
    fn holding<R: roundtable::transport::Rpc>(this: &roundtable::Client<R>, name: impl Into<Vec<u8>>, token: roundtable::locks::FencingToken) -> roundtable::locks::Held { <roundtable::Client<R>>::holding(this, name, token) }
    fn members<R: roundtable::transport::Rpc>(this: &roundtable::Client<R>) -> roundtable::Members { <roundtable::Client<R>>::members(this) }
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
        _ => {}
    } }
};

const _: () = {
    fn label(this: roundtable::NodeBuilder, name: impl Into<String>, value: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::label(this, name, value) }
};

const _: () = {
    async fn get(this: &roundtable::locks::Held, key: impl Send + Into<Vec<u8>>) -> Result<Option<roundtable::keys::Entry>, roundtable::Error> { is_send(<roundtable::locks::Held>::get(this, key)).await }
    async fn put(this: &roundtable::locks::Held, key: impl Send + Into<Vec<u8>>, value: impl Send + Into<Vec<u8>>) -> Result<(), roundtable::Error> { is_send(<roundtable::locks::Held>::put(this, key, value)).await }
    async fn put_with_ttl(this: &roundtable::locks::Held, key: impl Send + Into<Vec<u8>>, value: impl Send + Into<Vec<u8>>, ttl: std::time::Duration) -> Result<(), roundtable::Error> { is_send(<roundtable::locks::Held>::put_with_ttl(this, key, value, ttl)).await }
    async fn delete(this: &roundtable::locks::Held, key: impl Send + Into<Vec<u8>>) -> Result<bool, roundtable::Error> { is_send(<roundtable::locks::Held>::delete(this, key)).await }
    async fn increment(this: &roundtable::locks::Held, key: impl Send + Into<Vec<u8>>, by: i64) -> Result<i64, roundtable::Error> { is_send(<roundtable::locks::Held>::increment(this, key, by)).await }
    fn transaction(this: &roundtable::locks::Held) -> roundtable::transactions::Transaction { <roundtable::locks::Held>::transaction(this) }
    async fn transact<T, E, F>(this: &roundtable::locks::Held, work: impl std::ops::FnMut(roundtable::transactions::Attempt) -> F) -> Result<T, E> where E: From<roundtable::transactions::TransactionError>, F: std::future::Future<Output = Result<T, E>> { <roundtable::locks::Held>::transact(this, work).await }
    fn _traits(it: roundtable::locks::Held) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn held<R: roundtable::transport::Rpc>(this: &roundtable::locks::Leadership<R>) -> roundtable::locks::Held { <roundtable::locks::Leadership<R>>::held(this) }
};

const _: () = {
    fn held<R: roundtable::transport::Rpc>(this: &roundtable::locks::LockGuard<R>) -> roundtable::locks::Held { <roundtable::locks::LockGuard<R>>::held(this) }
};

const _: () = {
    fn _variants(it: roundtable::nodes::NodeEvent) { match it {
        roundtable::nodes::NodeEvent::Listening { 0: _0 } => { let _: String = _0; }
        roundtable::nodes::NodeEvent::Looking {  } => {  }
        roundtable::nodes::NodeEvent::Expecting { met: _met, expected: _expected } => { let _: usize = _met; let _: usize = _expected; }
        roundtable::nodes::NodeEvent::Unannounced { node: _node, host: _host } => { let _: roundtable::swarm::NodeId = _node; let _: String = _host; }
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
        roundtable::nodes::StartError::Label { 0: _0 } => { let _: roundtable::LabelError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::StartError) -> impl From<roundtable::LabelError> + From<roundtable::computing::ProgramsError> + From<roundtable::nodes::DataError> + From<roundtable::nodes::NetError> + From<roundtable::nodes::PartitionCountError> + From<roundtable::nodes::ZoneError> + From<roundtable::tickets::TicketError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::shards::PoolMember) { let roundtable::shards::PoolMember { id: _id, name: _name, is_out: _is_out, failing: _failing, error: _error, handovers: _handovers, failures: _failures, waiting: _waiting, .. } = it; let _: u128 = _id; let _: String = _name; let _: bool = _is_out; let _: Vec<u32> = _failing; let _: Option<String> = _error; let _: u64 = _handovers; let _: u64 = _failures; let _: u64 = _waiting; }
    fn _traits(it: roundtable::shards::PoolMember) -> impl Clone + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn held(this: &roundtable::shards::Shard) -> roundtable::locks::Held { <roundtable::shards::Shard>::held(this) }
};

const _: () = {
    fn _variants(it: roundtable::shards::ShardError) { match it {
        roundtable::shards::ShardError::NoPool {  } => {  }
        roundtable::shards::ShardError::NoOwner { 0: _0 } => { let _: u32 = _0; }
        roundtable::shards::ShardError::Busy { 0: _0 } => { let _: u32 = _0; }
        roundtable::shards::ShardError::NoRequests { 0: _0 } => { let _: u32 = _0; }
        roundtable::shards::ShardError::Invalid { 0: _0 } => { let _: String = _0; }
        roundtable::shards::ShardError::Unanswered { 0: _0 } => { let _: String = _0; }
        roundtable::shards::ShardError::BadAnswer { 0: _0 } => { let _: String = _0; }
        roundtable::shards::ShardError::Failed { 0: _0 } => { let _: String = _0; }
        roundtable::shards::ShardError::OwnShard { 0: _0 } => { let _: u32 = _0; }
        roundtable::shards::ShardError::NotSaved { shard: _shard, why: _why, .. } => { let _: u32 = _shard; let _: String = _why; }
        roundtable::shards::ShardError::InUse {  } => {  }
        roundtable::shards::ShardError::OtherCount { pool: _pool, named: _named, .. } => { let _: u32 = _pool; let _: u32 = _named; }
        roundtable::shards::ShardError::BadCount { 0: _0 } => { let _: String = _0; }
        roundtable::shards::ShardError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
};

const _: () = {
    fn fail(this: roundtable::shards::ShardRequest, error: impl std::fmt::Display) { <roundtable::shards::ShardRequest>::fail(this, error) }
};

const _: () = {
    async fn members(this: &roundtable::shards::Shards) -> Result<Vec<roundtable::shards::PoolMember>, roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::members(this)).await }
    async fn set_count(this: &roundtable::shards::Shards, shards: u32) -> Result<(), roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::set_count(this, shards)).await }
};

const _: () = {
    async fn shutdown_signal() -> std::io::Result<()> { is_send(roundtable::shards::shutdown_signal()).await }
};

const _: () = {
    fn _fields(it: roundtable::swarm::KeyPlacement) { let roundtable::swarm::KeyPlacement { partition: _partition, replicas: _replicas, leader: _leader, .. } = it; let _: roundtable::swarm::PartitionId = _partition; let _: Vec<roundtable::swarm::NodeId> = _replicas; let _: Option<roundtable::swarm::NodeId> = _leader; }
    fn _traits(it: roundtable::swarm::KeyPlacement) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const FIVE: roundtable::swarm::Level = <roundtable::swarm::Level>::FIVE;
};

const _: () = {
    fn _traits(it: roundtable::transport::Net) -> impl Clone + Send + Sync + Unpin + roundtable::transport::Rpc + std::fmt::Debug { it }
};
