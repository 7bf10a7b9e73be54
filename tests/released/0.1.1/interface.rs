//! Written by `.ci/interface`. It never changes.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::{AccessChanged, AllValues, Attempt, BackupError, BackupProgress, BackupSummary, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Error, FencingToken, FileError, Format, GrowError, Invitation, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, Kind, Leader, Leadership, Level, LimitError, Limits, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberChange, MemberState, MemberView, MemoryStatus, Net, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeRpc, NodeStatus, Order, Outcome, PairSink, PartitionId, PartitionStatus, Program, ProgramError, ProgramName, ProgramRef, ProgramsError, RESTORE_LEAP, Reach, RecordSink, RestoreError, RestoreProgress, RestoreSummary, Rights, Rpc, RwLock, SealedDataset, Secret, SecretError, Semaphore, SessionId, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, StartError, StorageStatus, SwarmId, SwarmState, SwarmView, Ticket, TicketError, TicketId, Transaction, TransactionError, UpgradeError, UpgradeStatus, UploadError, Value, Version, access, blocks, cli, client, codec, compute, dataset, docs, hidden, http, id, invite, jobs, membership, net, node, redis, replication, ring, sort, state_machine, storage, sum, tcp, time, wire}; };
const _: () = { use roundtable::access::{AccessList, CheckKey, Grant, MAX_NOTE_BYTES, MAX_PREFIX_BYTES, MAX_TICKETS, RETURN_LIMIT, Rights, Secret, SecretError, TicketId}; };
const _: () = { use roundtable::blocks::{Dataset, DatasetError, DatasetReader, DatasetWriter, Placement}; };
const _: () = { use roundtable::cli::{log, run}; };
const _: () = { use roundtable::client::{AccessChanged, Attempt, BackupError, BackupProgress, BackupSummary, Change, Changes, Claim, ClaimView, Client, Clock, Committed, Condition, DEFAULT_DEADLINE, DEFAULT_LEASE, DEFAULT_PATIENCE, DEFAULT_TIMEOUT, Dataset, DatasetError, DatasetReader, DatasetWriter, Election, Entries, Entry, Error, FileError, GrowError, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, Kind, Leader, Leadership, LimitError, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, NodeProgram, Outcome, PlaceView, Placement, RESTORE_LEAP, RestoreError, RestoreProgress, RestoreSummary, Rights, RwLock, Semaphore, ShipError, Sort, SortError, SortProgress, SortStage, SortSummary, Transaction, TransactionError, UpgradeError, UpgradeStatus}; };
const _: () = { use roundtable::codec::{DecodeError, MAX_MESSAGE_BYTES, decode, encode}; };
const _: () = { use roundtable::codec::DecodeError::{Malformed, TrailingBytes}; };
const _: () = { use roundtable::compute::{AllValues, BadBatch, BatchFull, Executable, Groups, Instance, Limits, LongGroup, MAX_ARGUMENTS, MAX_ARGUMENT_BYTES, MAX_BATCH_BYTES, MAX_COMPONENT_BYTES, MAX_ERROR_BYTES, MAX_GROUP_BYTES, MAX_MEMORY_BYTES, MAX_OUTPUT_BATCH_BYTES, MAX_PROGRAM_NAME_BYTES, MAX_TIME_MS, MapTask, Mapped, PairRun, PairSink, Pairs, Partitioning, Program, ProgramError, ProgramName, ProgramNameError, Ranges, RecordSink, Records, Shape, Spills, TABLE_BYTES, TaskError, Value, Values, ready, reduce, sum}; };
const _: () = { use roundtable::compute::BadBatch::{Ends, Count, TooLong}; };
const _: () = { use roundtable::compute::Partitioning::{Key, Position}; };
const _: () = { use roundtable::compute::TaskError::{Program, Io, Source, NoRun, Ended}; };
const _: () = { use roundtable::compute::ready::{programs, sum}; };
const _: () = { use roundtable::dataset::{Block, BlockId, BlockInfo, CutError, Cutter, DatasetSummary, Format, MAX_BLOCKS, MAX_BLOCK_BYTES, MAX_RECORD_BYTES, Manifest, RecordError, Records}; };
const _: () = { use roundtable::dataset::RecordError::{TooLong, CutShort}; };
const _: () = { use roundtable::docs::{architecture, comparison, consistency, deployment, glossary, http, limits, monitoring, operations, performance, programs, protocol, queues, redis, security, storage, testing, transactions, troubleshooting, upgrading, usage}; };
const _: () = { use roundtable::hidden::{Hidden}; };
const _: () = { use roundtable::http::{Access, Address, BindError, DEFAULT_PORT, Listener, Server, Token}; };
const _: () = { use roundtable::id::{DatasetId, FencingToken, JobId, KeyRule, NodeId, ParseIdError, PartitionId, ReplicaId, SessionId, SwarmId, Version}; };
const _: () = { use roundtable::id::KeyRule::{WholeKey, Tag}; };
const _: () = { use roundtable::invite::{Admission, Code, CodeError, Invitation, RedeemError, SwarmNearby, look_for, redeem, swarm_at}; };
const _: () = { use roundtable::invite::CodeError::{Parts, Word}; };
const _: () = { use roundtable::invite::RedeemError::{WrongCode, Lost, TooManyGuesses, NotFound, Unreachable, Discovery}; };
const _: () = { use roundtable::jobs::{DEFAULT_JOB_MEMORY, Job, JobError, JobProgress, JobStage, JobSummary, MIN_JOB_MEMORY, ProgramsError, Sort, SortError, SortProgress, SortStage, SortSummary, UploadError}; };
const _: () = { use roundtable::membership::{Change, MAX_ADDRESSES, MAX_ADDRESS_BYTES, MAX_DEPARTED, MAX_GOSSIP_BYTES, MAX_MEMBERS, Me, Member, MemberState, Membership, MembershipConfig, MembershipError, Output}; };
const _: () = { use roundtable::membership::MembershipError::{Version, TooLong, Malformed, NotTheSender, TooManyMembers, Protocol}; };
const _: () = { use roundtable::membership::Output::{Send, Changed, Forgotten}; };
const _: () = { use roundtable::net::{AddressError, CallError, DEFAULT_PORT, GuestStream, Guests, Heartbeat, Identity, Inbound, LinkBudget, LinkInfo, Net, NetConfig, NetError, NetEvent, PortPolicy, Responder, Role, Secret, SecretError, SecretSource, SendError, Ticket, TicketError, Unhandled, nearby, visit}; };
const _: () = { use roundtable::net::CallError::{NotSent, Lost}; };
const _: () = { use roundtable::net::NetError::{Address, PortInUse, AllPortsInUse, Listen, Mdns, Transport}; };
const _: () = { use roundtable::net::NetEvent::{Reached, DialFailed, Answered, NotLinked, Busy, Refused, Expelled, NewListenAddress, ListenAddressGone, AddressesRanked, Unannounced}; };
const _: () = { use roundtable::net::PortPolicy::{Exact, CountUp}; };
const _: () = { use roundtable::net::Role::{Member, Client}; };
const _: () = { use roundtable::net::SendError::{NoLink, Full, TooLarge}; };
const _: () = { use roundtable::node::{ConnectError, Connection, ConnectionBuilder, DEFAULT_JOB_MEMORY, DEFAULT_PARTITIONS, DEFAULT_SWARM, DataError, MAX_SWARM_NAME_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, Node, NodeBuilder, NodeEvent, NodeRpc, ProgramsError, REPLICAS, Reach, StartError, Visitor, VisitorBuilder}; };
const _: () = { use roundtable::redis::{Address, BindError, DEFAULT_PORT, DEFAULT_TIMEOUT, Listener, Password, Server}; };
const _: () = { use roundtable::replication::{Body, Change, ChangeError, Driver, DriverConfig, Gap, GroupMessage, GroupStatus, HardState, LargeSnapshot, LogEntry, MAX_FRAME_MESSAGES, MAX_MESSAGE_ENTRIES, MAX_REPLICAS, MemoryUse, Outcome, Output, RaftKind, RaftMessage, RecoverError, Refusal, ReplicaProgress, Role, SnapshotAck, SnapshotChunk, SnapshotState, Stored, StoredReplica, StoredSnapshot, Write}; };
const _: () = { use roundtable::replication::Body::{Raft, SnapshotChunk, SnapshotAck, Inquiry, Retired, Lost, Grown}; };
const _: () = { use roundtable::replication::Change::{AddLearners, Replace}; };
const _: () = { use roundtable::replication::ChangeError::{NotLeader, Stale, Pending, RemovesLeader, NoSuchReplica, AlreadyThere, NotCaughtUp, NoQuorum, Size}; };
const _: () = { use roundtable::replication::Outcome::{Reply, Answer, Export, Refused, Unknown}; };
const _: () = { use roundtable::replication::Output::{Persist, Save, Discard, Frame, Outcome, LeaderChanged, ReplicaCreated, ReplicaRemoved, MemoryFull, TooLarge, Transactions, Grows, Unreadable}; };
const _: () = { use roundtable::replication::RaftKind::{Append, AppendResponse, Vote, VoteResponse, PreVote, PreVoteResponse, Heartbeat, HeartbeatResponse, TimeoutNow}; };
const _: () = { use roundtable::replication::RecoverError::{NoReplica, NotEmpty, NoState, HasQuorum, Unreadable, TooOften}; };
const _: () = { use roundtable::replication::Refusal::{NotLeader, NoQuorum, Overloaded, NoReplica, TooLarge, StorageFull, MemoryFull, Locked, OthersTurn, UnknownToken, TooFarAhead, Unfinished}; };
const _: () = { use roundtable::replication::Role::{Leader, Follower, Candidate, Learner}; };
const _: () = { use roundtable::replication::SnapshotState::{Received, Installed, Refused, TooLarge}; };
const _: () = { use roundtable::replication::Write::{Append, HardState, State, Saved, Destroy}; };
const _: () = { use roundtable::ring::{DEFAULT_REPLICAS, DomainName, Growth, Host, MAX_PARTITIONS, MAX_WEIGHT, MAX_ZONE_BYTES, MIN_WEIGHT, Move, PartitionCount, PartitionCountError, Ring, RingPosition, ZoneError, plan}; };
const _: () = { use roundtable::sort::{Fingerprint, InputBlock, Key, KeyError, MAX_SPLITTER_KEY_BYTES, Merge, MergeError, Merged, Order, Position, Run, RunPart, Sample, Splitter, sample, sort_into_run, splitters}; };
const _: () = { use roundtable::sort::MergeError::{Source, NoRun}; };
const _: () = { use roundtable::state_machine::{Abort, Answer, Change, Claim, ClaimState, ClaimView, Command, Condition, Cut, Database, DatabaseSize, Decision, Edited, Edits, Entry, Frozen, HomeClock, ImportState, Imported, Key, KeyBytes, KeyEvent, Kind, LimitError, LockMode, LockView, LogPage, MAX_CLAIMS, MAX_DATASETS, MAX_DEADLINE, MAX_DELETED_BYTES, MAX_EVENTS, MAX_HOLDERS, MAX_IMPORTED, MAX_IMPORTED_BYTES, MAX_KEY_BYTES, MAX_LEASE_MS, MAX_LISTED, MAX_LISTED_DATASETS, MAX_MANIFEST_BYTES, MAX_NAMES, MAX_NOTE_BYTES, MAX_PARTICIPANTS, MAX_PART_BYTES, MAX_REMEMBERED, MAX_REMEMBERED_IN_ALL, MAX_RENEWED, MAX_SCAN_BYTES, MAX_SCAN_ENTRIES, MAX_SESSIONS, MAX_TRANSACTION_KEYS, MAX_TRIED, MAX_VALUE_BYTES, MAX_VERSION_FLOOR, MAX_WAITERS, MIN_LEASE_MS, Operation, Origin, Part, PartitionTime, Position, Query, Reply, Restoring, SESSION_GUARD, SESSION_TTL, SealedDataset, Stamp, StateMachine, Transacted, TransactionId, Verb, Verdict, Want, Watch, logged, push_string, strings}; };
const _: () = { use roundtable::state_machine::Abort::{Locked, Condition, NotAnInteger, Fenced, TooLate, TooMany, Unfit}; };
const _: () = { use roundtable::state_machine::Answer::{Entry, Page, Lock, Claim, Locks, Contents, Dataset, Datasets, HomeClock, Keys, Changes, Events, Turn, Log, Stamps, Names, NoListing, Sizes, Tried}; };
const _: () = { use roundtable::state_machine::ClaimState::{Held, Waiting, Gone}; };
const _: () = { use roundtable::state_machine::Imported::{Key, Fence, Forgotten, TypedKey, Piece, Large}; };
const _: () = { use roundtable::state_machine::KeyEvent::{Set, Incremented, Expire, Persist, Deleted, Expired, Edited}; };
const _: () = { use roundtable::state_machine::Operation::{Put, Delete, CompareAndSwap, Increment, Expire, Advance, Seal, Unseal, Dissolve, Acquire, Renew, Release, SetNote, PutFenced, DeleteFenced, RaiseVersions, Import, SealDataset, RemoveDataset, CompareAndDelete, Transact, Prepare, Abandon, Commit, Decide, Inquire, Settle, CompareAndReplace, Clear, Refuse, RaiseLevel, SetDate, Flush, Edit, Split, ForgetHalf, Recall}; };
const _: () = { use roundtable::state_machine::Query::{Get, Scan, Lock, Claim, Locks, Contents, Dataset, Datasets, HomeClock, Keys, Log, Stamps, GetIn, KeysIn, Names, Sizes, Try}; };
const _: () = { use roundtable::state_machine::Reply::{Written, Deleted, Incremented, Conflict, NotFound, NotAnInteger, Settled, TooManySessions, Sealed, NotEmpty, Unsealed, Dissolved, Advanced, Granted, Queued, NotAcquired, AlreadyHeld, TooManyLocks, Renewed, Released, NotHeld, Fenced, TokenTooOld, VersionsRaised, Imported, DatasetSealed, DatasetExists, DatasetRemoved, TooManyDatasets, Transaction, Locked, Edited, Split}; };
const _: () = { use roundtable::state_machine::Stamp::{At, Absent}; };
const _: () = { use roundtable::state_machine::Transacted::{Prepared, Committed, Aborted, Forgotten, Done, Decided}; };
const _: () = { use roundtable::state_machine::Verb::{Add, AddFirst, Insert, Set, TakeFirst, TakeLast, Remove, Trim}; };
const _: () = { use roundtable::state_machine::Verdict::{Commit, Abort, Later}; };
const _: () = { use roundtable::state_machine::Want::{Element, After}; };
const _: () = { use roundtable::state_machine::Watch::{Key, Claim, Lock, Prefix, Events, Turn, AllEvents, Elements}; };
const _: () = { use roundtable::state_machine::logged::{Change, Condition, Kind}; };
const _: () = { use roundtable::state_machine::logged::Change::{Put, Delete, Increment, Replace, PutKind, Splice, Expire, Edit}; };
const _: () = { use roundtable::state_machine::logged::Condition::{Exists, Absent, Version, Value}; };
const _: () = { use roundtable::state_machine::logged::Kind::{String, Hash, List, Set, SortedSet, Stream}; };
const _: () = { use roundtable::storage::{BlockError, BlockLocation, BlockStore, DEFAULT_BLOCK_BUDGET, DataDir, Event, FORMAT, FileError, Finding, OpenError, Progress, Recovered, Store, StoreConfig, StoreError, StoreStats, SubmitError}; };
const _: () = { use roundtable::storage::BlockError::{NoSwarm, NotHeld, Damaged, Full, Mismatch, Io}; };
const _: () = { use roundtable::storage::BlockLocation::{Kept, Temporary}; };
const _: () = { use roundtable::storage::Event::{Persisted, Saved, Full, NotFull, SnapshotNeeded, Failed}; };
const _: () = { use roundtable::storage::FileError::{Name, Damaged, Io}; };
const _: () = { use roundtable::storage::Finding::{Torn, Corrupt, Debris, Missing, Unreadable, State, Damaged}; };
const _: () = { use roundtable::storage::OpenError::{Locked, NotADirectory, Foreign, Newer, Unreadable, Io}; };
const _: () = { use roundtable::storage::StoreError::{Forgotten, File, Io}; };
const _: () = { use roundtable::storage::SubmitError::{Busy, Closed}; };
const _: () = { use roundtable::tcp::{Address, AddressError}; };
const _: () = { use roundtable::time::{Timestamp}; };
const _: () = { use roundtable::wire::{AccessChange, AccessRequest, AccessResponse, Ask, BlockRefusal, BlockRequest, BlockResponse, ChannelMessage, ChannelRequest, ChannelResponse, Checksums, Consistency, Cut, DecodeError, Describe, Description, Destination, Discard, Facts, Finish, Grow, Hello, InputRef, InvitationState, InvitationView, InviteRequest, JobMetrics, JoinTicket, Keying, LATENCY_BOUNDS_US, Latency, Leave, Listed, MAX_ASKED_BLOCKS, MAX_BLOCK_SAMPLES, MAX_GLANCED, MAX_MESSAGE_BYTES, MAX_NOTICES, MAX_PART_BYTES, MAX_PIECE_BYTES, MAX_RANGES, MAX_RECEIVED, MAX_RENEWALS, MAX_RUNS, MAX_SHOWN_MEMBERS, MAX_TASK_BLOCKS, MAX_TOLD_KEY_BYTES, MAX_TOLD_RANGE_BYTES, MAX_TOPICS, MAX_WAIT_MS, MapInput, Member, MemberNames, MemberView, MemoryStatus, Message, Metrics, Names, NodeMetrics, NodeName, NodeRequest, NodeResponse, NodeStatus, PROTOCOL_VERSION, PartitionStatus, ProgramCall, ProgramRef, RANGE_BLOCKS, Recipient, Recover, RedisPort, RedisPorts, Refusal, Renewal, Renewed, Request, RequestKind, RequestMetrics, RequestOutcome, Response, Routes, Rpc, RpcError, RunRef, Site, Status, Stop, StorageStatus, SwarmState, SwarmView, Tally, Topic, TopicKind, TransactionNotice, View, WorkError, WorkRequest, WorkResponse, decode, encode}; };
const _: () = { use roundtable::wire::AccessChange::{Issue, Revoke, Rotate}; };
const _: () = { use roundtable::wire::AccessRequest::{Tickets, Change, Merge}; };
const _: () = { use roundtable::wire::AccessResponse::{Tickets, Changed, Merged}; };
const _: () = { use roundtable::wire::BlockRefusal::{NoBlock, Full, Leaving, Mismatch, Limit, Disk}; };
const _: () = { use roundtable::wire::BlockRequest::{Put, Get, Held, GiveUp}; };
const _: () = { use roundtable::wire::BlockResponse::{Stored, Block, Held, Noted, Refused}; };
const _: () = { use roundtable::wire::ChannelRequest::{Publish, Receive, Listen, Count, Receivers, Topics}; };
const _: () = { use roundtable::wire::ChannelResponse::{Published, Received, TooLong, Noted, Counted, Topics}; };
const _: () = { use roundtable::wire::Consistency::{Linearizable, Stale}; };
const _: () = { use roundtable::wire::Cut::{Keys, Blocks}; };
const _: () = { use roundtable::wire::Destination::{Dataset, Answer}; };
const _: () = { use roundtable::wire::InvitationState::{Open, Used, Expired, Guessed, Forgotten}; };
const _: () = { use roundtable::wire::MapInput::{Blocks, Keys, KeysAt}; };
const _: () = { use roundtable::wire::Message::{Hello, Gossip, Groups, Leading, Stopping, Dissolved, Transactions, Facts, Hosts, Leaders, Compare, Spare, CallBack}; };
const _: () = { use roundtable::wire::NodeRequest::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow}; };
const _: () = { use roundtable::wire::NodeResponse::{View, Status, JoinTicket, Leave, Discard, Stop, Recover, Metrics, Describe, Finish, Names, RedisPort, Routes, Grow}; };
const _: () = { use roundtable::wire::Recipient::{ThisNode, Leader, Replica, Exporter}; };
const _: () = { use roundtable::wire::Refusal::{NotLeader, NoQuorum, Overloaded, StorageFull, NotServing, OtherSwarm, NoExport, BadRequest, MemoryFull, Locked, OthersTurn, UnknownToken, Denied, Split}; };
const _: () = { use roundtable::wire::Renewed::{Reply, Refused, Unknown}; };
const _: () = { use roundtable::wire::Request::{Write, Read, Renew, Wait, Export, Piece, Node, Blocks, Work, Channels, Invite, Access, ExportAll, Glance}; };
const _: () = { use roundtable::wire::RequestKind::{Get, Put, Delete, List, Lock, Watch, Other}; };
const _: () = { use roundtable::wire::RequestOutcome::{Ok, Conflict, Refused, Unknown, Forwarded}; };
const _: () = { use roundtable::wire::Response::{Reply, Answer, Renewals, Unchanged, Exported, Piece, Node, Refused, Unknown, Blocks, Work, Channels, Invitation, Access, Glances}; };
const _: () = { use roundtable::wire::RpcError::{NotSent, Lost}; };
const _: () = { use roundtable::wire::Site::{Start, Block, Partition, Range}; };
const _: () = { use roundtable::wire::TopicKind::{Channel, Shard, Pattern}; };
const _: () = { use roundtable::wire::TransactionNotice::{Decided, Confirmed, Undecided}; };
const _: () = { use roundtable::wire::WorkError::{NoRun, RunLost, BlockMissing, DiskFull, NotWritten, Limit, UnexpectedAnswer, Disk, Refused, Ended, NoProgram, Program, NotRead, TooLong, NoKeys}; };
const _: () = { use roundtable::wire::WorkRequest::{Sample, Sort, Part, Merge, End, Describe, Map, Reduce, SampleRows, SortRows, MergeRows}; };
const _: () = { use roundtable::wire::WorkResponse::{Sampled, Sorted, Part, Merged, Ended, Failed, Described, Mapped, Reduced, SortedRows}; };

const _: () = {
    fn _fields(it: roundtable::AccessChanged) { let roundtable::AccessChanged { ticket: _ticket, unconfirmed: _unconfirmed, .. } = it; let _: roundtable::Ticket = _ticket; let _: std::collections::BTreeSet<roundtable::NodeId> = _unconfirmed; }
    fn _traits(it: roundtable::AccessChanged) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::AllValues<'static>) -> impl Unpin + std::fmt::Debug + std::iter::Iterator { it }
};

const _: () = {
    async fn get<R: roundtable::Rpc>(this: &roundtable::Attempt<R>, key: impl Send + Into<Vec<u8>>) -> Result<Option<Vec<u8>>, roundtable::TransactionError> { is_send(<roundtable::Attempt<R>>::get(this, key)).await }
    fn put<R: roundtable::Rpc>(this: &roundtable::Attempt<R>, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) { <roundtable::Attempt<R>>::put(this, key, value) }
    fn put_with_ttl<R: roundtable::Rpc>(this: &roundtable::Attempt<R>, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, ttl: std::time::Duration) { <roundtable::Attempt<R>>::put_with_ttl(this, key, value, ttl) }
    fn delete<R: roundtable::Rpc>(this: &roundtable::Attempt<R>, key: impl Into<Vec<u8>>) { <roundtable::Attempt<R>>::delete(this, key) }
    fn _traits(it: roundtable::Attempt<roundtable::Net>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::BackupError) { match it {
        roundtable::BackupError::Partition { partition: _partition, error: _error } => { let _: roundtable::PartitionId = _partition; let _: roundtable::Error = _error; }
        roundtable::BackupError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::BackupError::Io { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::BackupError::Dataset { name: _name, reason: _reason } => { let _: Vec<u8> = _name; let _: String = _reason; }
        _ => {}
    } }
    fn _traits(it: roundtable::BackupError) -> impl From<roundtable::Error> + From<std::io::Error> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::BackupProgress) { let roundtable::BackupProgress { partitions: _partitions, of: _of, keys: _keys, bytes: _bytes } = it; let _: u32 = _partitions; let _: u32 = _of; let _: u64 = _keys; let _: u64 = _bytes; }
    fn _traits(it: roundtable::BackupProgress) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::BackupSummary) { let roundtable::BackupSummary { swarm: _swarm, name: _name, partitions: _partitions, keys: _keys, bytes: _bytes, highest: _highest, whole_transactions: _whole_transactions, datasets: _datasets, scripts: _scripts, left_out: _left_out, .. } = it; let _: roundtable::SwarmId = _swarm; let _: String = _name; let _: u32 = _partitions; let _: u64 = _keys; let _: u64 = _bytes; let _: roundtable::Version = _highest; let _: bool = _whole_transactions; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _left_out; }
    fn _traits(it: roundtable::BackupSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::Change) { match it {
        roundtable::Change::Put { value: _value, ttl_ms: _ttl_ms, token: _token } => { let _: Vec<u8> = _value; let _: Option<u64> = _ttl_ms; let _: Option<roundtable::FencingToken> = _token; }
        roundtable::Change::Delete { token: _token } => { let _: Option<roundtable::FencingToken> = _token; }
        roundtable::Change::Increment { by: _by } => { let _: i64 = _by; }
        roundtable::Change::Replace { value: _value } => { let _: Vec<u8> = _value; }
        roundtable::Change::PutKind { kind: _kind, value: _value, ttl_ms: _ttl_ms, token: _token } => { let _: roundtable::Kind = _kind; let _: Vec<u8> = _value; let _: Option<u64> = _ttl_ms; let _: Option<roundtable::FencingToken> = _token; }
        roundtable::Change::Splice { at: _at, removed: _removed, inserted: _inserted } => { let _: u32 = _at; let _: u32 = _removed; let _: Vec<u8> = _inserted; }
        roundtable::Change::Expire { ttl_ms: _ttl_ms } => { let _: Option<u64> = _ttl_ms; }
    } }
    fn _traits(it: roundtable::Change) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    use roundtable::*;
    fn _same(it: roundtable::Changes) -> futures::stream::BoxStream<'static, Result<roundtable::KeyChange, roundtable::Error>> { it }
};

const _: () = {
    fn _fields(it: roundtable::Claim) { let roundtable::Claim { session: _session, number: _number } = it; let _: roundtable::SessionId = _session; let _: u64 = _number; }
    fn _traits(it: roundtable::Claim) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::ClaimView) { let roundtable::ClaimView { claim: _claim, mode: _mode, arrival: _arrival, token: _token, lease_ms: _lease_ms, note: _note } = it; let _: roundtable::Claim = _claim; let _: roundtable::LockMode = _mode; let _: roundtable::Version = _arrival; let _: Option<roundtable::FencingToken> = _token; let _: u64 = _lease_ms; let _: Vec<u8> = _note; }
    fn _traits(it: roundtable::ClaimView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn backup<R: roundtable::Rpc, W: tokio::io::AsyncWrite + Unpin + Send>(this: &roundtable::Client<R>, file: &mut W, progress: impl std::ops::FnMut(roundtable::BackupProgress) + Send) -> Result<roundtable::BackupSummary, roundtable::BackupError> { is_send(<roundtable::Client<R>>::backup(this, file, progress)).await }
    async fn backup_without_datasets<R: roundtable::Rpc, W: tokio::io::AsyncWrite + Unpin + Send>(this: &roundtable::Client<R>, file: &mut W, progress: impl std::ops::FnMut(roundtable::BackupProgress) + Send) -> Result<roundtable::BackupSummary, roundtable::BackupError> { is_send(<roundtable::Client<R>>::backup_without_datasets(this, file, progress)).await }
    async fn restore<R: roundtable::Rpc, F: tokio::io::AsyncRead + tokio::io::AsyncSeek + Unpin + Send>(this: &roundtable::Client<R>, file: &mut F, progress: impl std::ops::FnMut(roundtable::RestoreProgress) + Send) -> Result<roundtable::RestoreSummary, roundtable::RestoreError> { is_send(<roundtable::Client<R>>::restore(this, file, progress)).await }
    fn dataset<R: roundtable::Rpc>(this: &roundtable::Client<R>, name: impl Into<Vec<u8>>) -> roundtable::Dataset<R> { <roundtable::Client<R>>::dataset(this, name) }
    fn datasets<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> impl futures::stream::Stream<Item = Result<(Vec<u8>, roundtable::SealedDataset), roundtable::Error>> + Send + 'static { <roundtable::Client<R>>::datasets(this) }
    async fn issue_ticket<R: roundtable::Rpc>(this: &roundtable::Client<R>, rights: roundtable::Rights, note: impl Send + Into<String>) -> Result<roundtable::AccessChanged, roundtable::Error> { is_send(<roundtable::Client<R>>::issue_ticket(this, rights, note)).await }
    async fn tickets<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<std::collections::BTreeMap<roundtable::TicketId, roundtable::access::Grant>, roundtable::Error> { is_send(<roundtable::Client<R>>::tickets(this)).await }
    async fn revoke<R: roundtable::Rpc>(this: &roundtable::Client<R>, ticket: roundtable::TicketId) -> Result<roundtable::AccessChanged, roundtable::Error> { is_send(<roundtable::Client<R>>::revoke(this, ticket)).await }
    async fn rotate_secret<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<roundtable::AccessChanged, roundtable::Error> { is_send(<roundtable::Client<R>>::rotate_secret(this)).await }
    async fn expel<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId) -> Result<roundtable::AccessChanged, roundtable::Error> { is_send(<roundtable::Client<R>>::expel(this, node)).await }
    async fn grow<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<u32, roundtable::GrowError> { is_send(<roundtable::Client<R>>::grow(this)).await }
    async fn grow_despite_older_clients<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<u32, roundtable::GrowError> { is_send(<roundtable::Client<R>>::grow_despite_older_clients(this)).await }
    fn election<R: roundtable::Rpc>(this: &roundtable::Client<R>, name: impl Into<Vec<u8>>) -> roundtable::Election<R> { <roundtable::Client<R>>::election(this, name) }
    fn semaphore<R: roundtable::Rpc>(this: &roundtable::Client<R>, name: impl Into<Vec<u8>>, permits: u32) -> roundtable::Semaphore<R> { <roundtable::Client<R>>::semaphore(this, name, permits) }
    fn rw_lock<R: roundtable::Rpc>(this: &roundtable::Client<R>, name: impl Into<Vec<u8>>) -> roundtable::RwLock<R> { <roundtable::Client<R>>::rw_lock(this, name) }
    fn lock<R: roundtable::Rpc>(this: &roundtable::Client<R>, name: impl Into<Vec<u8>>) -> roundtable::Lock<R> { <roundtable::Client<R>>::lock(this, name) }
    async fn put_fenced<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, value: impl Send + Into<Vec<u8>>, token: roundtable::FencingToken) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::put_fenced(this, key, value, token)).await }
    async fn put_fenced_with_ttl<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, value: impl Send + Into<Vec<u8>>, ttl: std::time::Duration, token: roundtable::FencingToken) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::put_fenced_with_ttl(this, key, value, ttl, token)).await }
    async fn delete_fenced<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, token: roundtable::FencingToken) -> Result<bool, roundtable::Error> { is_send(<roundtable::Client<R>>::delete_fenced(this, key, token)).await }
    async fn lock_state<R: roundtable::Rpc>(this: &roundtable::Client<R>, name: impl Send + Into<Vec<u8>>) -> Result<Option<roundtable::LockView>, roundtable::Error> { is_send(<roundtable::Client<R>>::lock_state(this, name)).await }
    fn locks<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> impl futures::stream::Stream<Item = Result<(Vec<u8>, roundtable::LockView), roundtable::Error>> + Send + 'static { <roundtable::Client<R>>::locks(this) }
    async fn transact<R: roundtable::Rpc, T, E, F>(this: &roundtable::Client<R>, work: impl std::ops::FnMut(roundtable::Attempt<R>) -> F) -> Result<T, E> where E: From<roundtable::TransactionError>, F: std::future::Future<Output = Result<T, E>> { <roundtable::Client<R>>::transact(this, work).await }
    fn transaction<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> roundtable::Transaction<R> { <roundtable::Client<R>>::transaction(this) }
    async fn upgrade_status<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<roundtable::UpgradeStatus, roundtable::Error> { is_send(<roundtable::Client<R>>::upgrade_status(this)).await }
    async fn finish_upgrade<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<roundtable::UpgradeStatus, roundtable::UpgradeError> { is_send(<roundtable::Client<R>>::finish_upgrade(this)).await }
    fn watch<R: roundtable::Rpc>(this: &roundtable::Client<R>, prefix: impl Into<Vec<u8>>) -> roundtable::Changes { <roundtable::Client<R>>::watch(this, prefix) }
    fn watch_key<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Into<Vec<u8>>) -> roundtable::Changes { <roundtable::Client<R>>::watch_key(this, key) }
    fn new<R: roundtable::Rpc>(rpc: R, clock: roundtable::client::Clock, rng: rand::rngs::StdRng) -> roundtable::Client<R> { <roundtable::Client<R>>::new(rpc, clock, rng) }
    fn with_deadline<R: roundtable::Rpc>(this: &roundtable::Client<R>, deadline: std::time::Duration) -> roundtable::Client<R> { <roundtable::Client<R>>::with_deadline(this, deadline) }
    fn with_attempt_timeout<R: roundtable::Rpc>(this: &roundtable::Client<R>, timeout: std::time::Duration) -> roundtable::Client<R> { <roundtable::Client<R>>::with_attempt_timeout(this, timeout) }
    fn stale<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> roundtable::Client<R> { <roundtable::Client<R>>::stale(this) }
    async fn get<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>) -> Result<Option<roundtable::Entry>, roundtable::Error> { is_send(<roundtable::Client<R>>::get(this, key)).await }
    async fn get_stale<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>) -> Result<Option<roundtable::Entry>, roundtable::Error> { is_send(<roundtable::Client<R>>::get_stale(this, key)).await }
    async fn put<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, value: impl Send + Into<Vec<u8>>) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::put(this, key, value)).await }
    async fn put_with_ttl<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, value: impl Send + Into<Vec<u8>>, ttl: std::time::Duration) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::put_with_ttl(this, key, value, ttl)).await }
    async fn delete<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>) -> Result<bool, roundtable::Error> { is_send(<roundtable::Client<R>>::delete(this, key)).await }
    async fn compare_and_swap<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, expected: Option<roundtable::Version>, value: impl Send + Into<Vec<u8>>) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::compare_and_swap(this, key, expected, value)).await }
    async fn compare_and_swap_with_ttl<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, expected: Option<roundtable::Version>, value: impl Send + Into<Vec<u8>>, ttl: std::time::Duration) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::compare_and_swap_with_ttl(this, key, expected, value, ttl)).await }
    async fn compare_and_replace<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, expected: roundtable::Version, value: impl Send + Into<Vec<u8>>) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::compare_and_replace(this, key, expected, value)).await }
    async fn compare_and_delete<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, expected: roundtable::Version) -> Result<(), roundtable::Error> { is_send(<roundtable::Client<R>>::compare_and_delete(this, key, expected)).await }
    async fn increment<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, by: i64) -> Result<i64, roundtable::Error> { is_send(<roundtable::Client<R>>::increment(this, key, by)).await }
    async fn expire<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, ttl: Option<std::time::Duration>) -> Result<roundtable::Version, roundtable::Error> { is_send(<roundtable::Client<R>>::expire(this, key, ttl)).await }
    fn scan<R: roundtable::Rpc>(this: &roundtable::Client<R>, prefix: impl Into<Vec<u8>>) -> roundtable::Entries { <roundtable::Client<R>>::scan(this, prefix) }
    fn scan_after<R: roundtable::Rpc>(this: &roundtable::Client<R>, prefix: impl Into<Vec<u8>>, after: impl Into<Vec<u8>>) -> roundtable::Entries { <roundtable::Client<R>>::scan_after(this, prefix, after) }
    async fn wait_for_change<R: roundtable::Rpc>(this: &roundtable::Client<R>, key: impl Send + Into<Vec<u8>>, seen: Option<roundtable::Version>) -> Result<Option<roundtable::Entry>, roundtable::Error> { is_send(<roundtable::Client<R>>::wait_for_change(this, key, seen)).await }
    async fn view<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<roundtable::SwarmView, roundtable::Error> { is_send(<roundtable::Client<R>>::view(this)).await }
    async fn view_of<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId) -> Result<roundtable::SwarmView, roundtable::Error> { is_send(<roundtable::Client<R>>::view_of(this, node)).await }
    async fn node_names<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<std::collections::BTreeMap<roundtable::NodeId, String>, roundtable::Error> { is_send(<roundtable::Client<R>>::node_names(this)).await }
    async fn ask<R: roundtable::Rpc, A: Send + roundtable::wire::Listed>(this: &roundtable::Client<R>, node: roundtable::NodeId, request: A) -> Result<A::Answer, roundtable::Error> { is_send(<roundtable::Client<R>>::ask(this, node, request)).await }
    async fn status<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId) -> Result<roundtable::NodeStatus, roundtable::Error> { is_send(<roundtable::Client<R>>::status(this, node)).await }
    async fn ticket<R: roundtable::Rpc>(this: &roundtable::Client<R>) -> Result<String, roundtable::Error> { is_send(<roundtable::Client<R>>::ticket(this)).await }
    async fn leave<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId) -> Result<(), roundtable::Error> { is_send(<roundtable::Client<R>>::leave(this, node)).await }
    async fn leave_and_discard<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId) -> Result<(), roundtable::Error> { is_send(<roundtable::Client<R>>::leave_and_discard(this, node)).await }
    async fn stop<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId) -> Result<(), roundtable::Error> { is_send(<roundtable::Client<R>>::stop(this, node)).await }
    async fn recover<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId, partition: roundtable::PartitionId, empty: bool) -> Result<(), roundtable::Error> { is_send(<roundtable::Client<R>>::recover(this, node, partition, empty)).await }
    fn invite<R: roundtable::Rpc>(this: &roundtable::Client<R>, node: roundtable::NodeId, ticket: impl Into<String>) -> roundtable::Invitation<R> { <roundtable::Client<R>>::invite(this, node, ticket) }
    fn job<R: roundtable::Rpc>(this: &roundtable::Client<R>, program: &str) -> roundtable::Job<R> { <roundtable::Client<R>>::job(this, program) }
    fn job_of<R: roundtable::Rpc>(this: &roundtable::Client<R>, program: roundtable::ProgramRef) -> roundtable::Job<R> { <roundtable::Client<R>>::job_of(this, program) }
    fn sort<R: roundtable::Rpc>(this: &roundtable::Client<R>, input: impl Into<Vec<u8>>, output: impl Into<Vec<u8>>, order: roundtable::Order) -> roundtable::Sort<R> { <roundtable::Client<R>>::sort(this, input, output, order) }
    async fn upload<R: roundtable::Rpc>(this: &roundtable::Client<R>, component: Vec<u8>) -> Result<roundtable::ProgramRef, roundtable::UploadError> { is_send(<roundtable::Client<R>>::upload(this, component)).await }
    async fn connect(to: impl Send + Into<String>) -> Result<roundtable::Client<roundtable::Net>, roundtable::ConnectError> { is_send(<roundtable::Client<roundtable::Net>>::connect(to)).await }
    fn _traits(it: roundtable::Client<roundtable::Net>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn entry(this: &roundtable::Committed, key: impl AsRef<[u8]>) -> Option<&roundtable::Entry> { <roundtable::Committed>::entry(this, key) }
    fn existed(this: &roundtable::Committed, key: impl AsRef<[u8]>) -> bool { <roundtable::Committed>::existed(this, key) }
    fn sum(this: &roundtable::Committed, key: impl AsRef<[u8]>) -> Option<i64> { <roundtable::Committed>::sum(this, key) }
    fn _traits(it: roundtable::Committed) -> impl Clone + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::Condition) { match it {
        roundtable::Condition::Exists {  } => {  }
        roundtable::Condition::Absent {  } => {  }
        roundtable::Condition::Version { 0: _0 } => { let _: roundtable::Version = _0; }
        roundtable::Condition::Value { 0: _0 } => { let _: Vec<u8> = _0; }
    } }
    fn _traits(it: roundtable::Condition) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::ConnectError) { match it {
        roundtable::ConnectError::NoNode { swarm: _swarm } => { let _: String = _swarm; }
        roundtable::ConnectError::SeveralSwarms { swarm: _swarm, found: _found } => { let _: String = _swarm; let _: Vec<String> = _found; }
        roundtable::ConnectError::RuntimeDirectory { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::ConnectError::Unreachable { swarm: _swarm, reasons: _reasons } => { let _: String = _swarm; let _: Vec<String> = _reasons; }
        roundtable::ConnectError::Start { 0: _0 } => { let _: roundtable::StartError = _0; }
        roundtable::ConnectError::Net { 0: _0 } => { let _: roundtable::net::NetError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::ConnectError) -> impl From<roundtable::StartError> + From<roundtable::net::NetError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn builder() -> roundtable::ConnectionBuilder { <roundtable::Connection>::builder() }
    fn client(this: &roundtable::Connection) -> roundtable::Client<roundtable::Net> { <roundtable::Connection>::client(this) }
    fn linked_node(this: &roundtable::Connection) -> Option<roundtable::NodeId> { <roundtable::Connection>::linked_node(this) }
    fn local_nodes(this: &roundtable::Connection) -> &[roundtable::NodeId] { <roundtable::Connection>::local_nodes(this) }
    async fn close(this: roundtable::Connection) { is_send(<roundtable::Connection>::close(this)).await }
    fn _traits(it: roundtable::Connection) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn swarm(this: roundtable::ConnectionBuilder, name: impl Into<String>) -> roundtable::ConnectionBuilder { <roundtable::ConnectionBuilder>::swarm(this, name) }
    fn secret(this: roundtable::ConnectionBuilder, secret: roundtable::Secret) -> roundtable::ConnectionBuilder { <roundtable::ConnectionBuilder>::secret(this, secret) }
    fn join(this: roundtable::ConnectionBuilder, addresses: impl std::iter::IntoIterator<Item = impl Into<String>>) -> roundtable::ConnectionBuilder { <roundtable::ConnectionBuilder>::join(this, addresses) }
    fn timeout(this: roundtable::ConnectionBuilder, timeout: std::time::Duration) -> roundtable::ConnectionBuilder { <roundtable::ConnectionBuilder>::timeout(this, timeout) }
    fn runtime_directory(this: roundtable::ConnectionBuilder, directory: impl Into<std::path::PathBuf>) -> roundtable::ConnectionBuilder { <roundtable::ConnectionBuilder>::runtime_directory(this, directory) }
    async fn connect(this: roundtable::ConnectionBuilder) -> Result<roundtable::Connection, roundtable::ConnectError> { is_send(<roundtable::ConnectionBuilder>::connect(this)).await }
    fn _traits(it: roundtable::ConnectionBuilder) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: std::time::Duration = roundtable::DEFAULT_DEADLINE;
};

const _: () = {
    const _: u64 = roundtable::DEFAULT_JOB_MEMORY;
};

const _: () = {
    const _: std::time::Duration = roundtable::DEFAULT_LEASE;
};

const _: () = {
    const _: std::time::Duration = roundtable::DEFAULT_TIMEOUT;
};

const _: () = {
    fn _variants(it: roundtable::DataError) { match it {
        roundtable::DataError::Open { 0: _0 } => { let _: roundtable::storage::OpenError = _0; }
        roundtable::DataError::File { 0: _0 } => { let _: roundtable::storage::FileError = _0; }
        roundtable::DataError::Store { 0: _0 } => { let _: roundtable::storage::StoreError = _0; }
        roundtable::DataError::Full { path: _path, bytes: _bytes } => { let _: std::path::PathBuf = _path; let _: u64 = _bytes; }
        roundtable::DataError::Missing { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::DataError::Contents { path: _path } => { let _: String = _path; }
        _ => {}
    } }
    fn _traits(it: roundtable::DataError) -> impl From<roundtable::storage::FileError> + From<roundtable::storage::OpenError> + From<roundtable::storage::StoreError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn name<R: roundtable::Rpc>(this: &roundtable::Dataset<R>) -> &[u8] { <roundtable::Dataset<R>>::name(this) }
    async fn info<R: roundtable::Rpc>(this: &roundtable::Dataset<R>) -> Result<Option<roundtable::SealedDataset>, roundtable::Error> { is_send(<roundtable::Dataset<R>>::info(this)).await }
    async fn create<R: roundtable::Rpc>(this: &roundtable::Dataset<R>, format: roundtable::Format) -> Result<roundtable::DatasetWriter<R>, roundtable::DatasetError> { is_send(<roundtable::Dataset<R>>::create(this, format)).await }
    async fn read<R: roundtable::Rpc>(this: &roundtable::Dataset<R>) -> Result<roundtable::DatasetReader<R>, roundtable::DatasetError> { is_send(<roundtable::Dataset<R>>::read(this)).await }
    async fn remove<R: roundtable::Rpc>(this: &roundtable::Dataset<R>) -> Result<bool, roundtable::Error> { is_send(<roundtable::Dataset<R>>::remove(this)).await }
    fn _traits(it: roundtable::Dataset<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::DatasetError) { match it {
        roundtable::DatasetError::Exists {  } => {  }
        roundtable::DatasetError::NotFound {  } => {  }
        roundtable::DatasetError::Data { 0: _0 } => { let _: roundtable::dataset::CutError = _0; }
        roundtable::DatasetError::Record { 0: _0 } => { let _: roundtable::Format = _0; }
        roundtable::DatasetError::TooLong {  } => {  }
        roundtable::DatasetError::TooMany {  } => {  }
        roundtable::DatasetError::NotKept { stored: _stored, needed: _needed, reason: _reason } => { let _: usize = _stored; let _: usize = _needed; let _: Option<roundtable::wire::BlockRefusal> = _reason; }
        roundtable::DatasetError::BlockMissing { number: _number } => { let _: u32 = _number; }
        roundtable::DatasetError::Dissolved {  } => {  }
        roundtable::DatasetError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::DatasetError) -> impl Clone + From<roundtable::Error> + From<roundtable::dataset::CutError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::DatasetId) { let roundtable::DatasetId { 0: _0 } = it; let _: u128 = _0; }
    fn _traits(it: roundtable::DatasetId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn summary<R: roundtable::Rpc>(this: &roundtable::DatasetReader<R>) -> roundtable::DatasetSummary { <roundtable::DatasetReader<R>>::summary(this) }
    fn blocks<R: roundtable::Rpc>(this: roundtable::DatasetReader<R>) -> impl futures::stream::Stream<Item = Result<bytes::Bytes, roundtable::DatasetError>> + Send + 'static { <roundtable::DatasetReader<R>>::blocks(this) }
    fn _traits(it: roundtable::DatasetReader<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::DatasetSummary) { let roundtable::DatasetSummary { id: _id, format: _format, blocks: _blocks, records: _records, bytes: _bytes } = it; let _: roundtable::DatasetId = _id; let _: roundtable::Format = _format; let _: u32 = _blocks; let _: u64 = _records; let _: u64 = _bytes; }
    fn _traits(it: roundtable::DatasetSummary) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn write<R: roundtable::Rpc>(this: &mut roundtable::DatasetWriter<R>, bytes: &[u8]) -> Result<(), roundtable::DatasetError> { is_send(<roundtable::DatasetWriter<R>>::write(this, bytes)).await }
    async fn write_record<R: roundtable::Rpc>(this: &mut roundtable::DatasetWriter<R>, content: &[u8]) -> Result<(), roundtable::DatasetError> { is_send(<roundtable::DatasetWriter<R>>::write_record(this, content)).await }
    fn kept_bytes<R: roundtable::Rpc>(this: &roundtable::DatasetWriter<R>) -> u64 { <roundtable::DatasetWriter<R>>::kept_bytes(this) }
    async fn finish<R: roundtable::Rpc>(this: roundtable::DatasetWriter<R>) -> Result<roundtable::DatasetSummary, roundtable::DatasetError> { is_send(<roundtable::DatasetWriter<R>>::finish(this)).await }
    async fn abort<R: roundtable::Rpc>(this: roundtable::DatasetWriter<R>) { is_send(<roundtable::DatasetWriter<R>>::abort(this)).await }
    fn _traits(it: roundtable::DatasetWriter<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn lease<R: roundtable::Rpc>(this: roundtable::Election<R>, lease: std::time::Duration) -> roundtable::Election<R> { <roundtable::Election<R>>::lease(this, lease) }
    fn wait<R: roundtable::Rpc>(this: roundtable::Election<R>, wait: std::time::Duration) -> roundtable::Election<R> { <roundtable::Election<R>>::wait(this, wait) }
    async fn campaign<R: roundtable::Rpc>(this: &roundtable::Election<R>, proclaims: impl Send + Into<Vec<u8>>) -> Result<roundtable::Leadership<R>, roundtable::LockError> { is_send(<roundtable::Election<R>>::campaign(this, proclaims)).await }
    async fn leader<R: roundtable::Rpc>(this: &roundtable::Election<R>) -> Result<Option<roundtable::Leader>, roundtable::Error> { is_send(<roundtable::Election<R>>::leader(this)).await }
    fn observe<R: roundtable::Rpc>(this: &roundtable::Election<R>) -> impl futures::stream::Stream<Item = Result<Option<roundtable::Leader>, roundtable::Error>> + Send + 'static { <roundtable::Election<R>>::observe(this) }
    fn _traits(it: roundtable::Election<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    use roundtable::*;
    fn _same(it: roundtable::Entries) -> futures::stream::BoxStream<'static, Result<(Vec<u8>, roundtable::Entry), roundtable::Error>> { it }
};

const _: () = {
    fn _fields(it: roundtable::Entry) { let roundtable::Entry { value: _value, kind: _kind, version: _version, ttl_ms: _ttl_ms } = it; let _: Vec<u8> = _value; let _: roundtable::Kind = _kind; let _: roundtable::Version = _version; let _: Option<u64> = _ttl_ms; }
    fn _traits(it: roundtable::Entry) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::Error) { match it {
        roundtable::Error::NotFound {  } => {  }
        roundtable::Error::Conflict { version: _version } => { let _: Option<roundtable::Version> = _version; }
        roundtable::Error::NotAnInteger {  } => {  }
        roundtable::Error::Fenced { current: _current } => { let _: roundtable::FencingToken = _current; }
        roundtable::Error::TokenTooOld { oldest: _oldest } => { let _: roundtable::FencingToken = _oldest; }
        roundtable::Error::UnknownToken {  } => {  }
        roundtable::Error::Limit { 0: _0 } => { let _: roundtable::LimitError = _0; }
        roundtable::Error::NoQuorum {  } => {  }
        roundtable::Error::Overloaded {  } => {  }
        roundtable::Error::StorageFull {  } => {  }
        roundtable::Error::MemoryFull {  } => {  }
        roundtable::Error::Locked {  } => {  }
        roundtable::Error::Unreachable {  } => {  }
        roundtable::Error::NotServing {  } => {  }
        roundtable::Error::Unknown {  } => {  }
        roundtable::Error::TimedOut {  } => {  }
        roundtable::Error::Dissolved {  } => {  }
        roundtable::Error::Refused { 0: _0 } => { let _: String = _0; }
        roundtable::Error::Denied { 0: _0 } => { let _: roundtable::Rights = _0; }
        roundtable::Error::Revoked {  } => {  }
        roundtable::Error::Split {  } => {  }
        _ => {}
    } }
    fn outcome(this: &roundtable::Error) -> roundtable::Outcome { <roundtable::Error>::outcome(this) }
    fn _traits(it: roundtable::Error) -> impl Clone + From<roundtable::LimitError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::FencingToken) { let roundtable::FencingToken { 0: _0 } = it; let _: u64 = _0; }
    fn _traits(it: roundtable::FencingToken) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::FileError) { match it {
        roundtable::FileError::Io { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::FileError::NotABackup {  } => {  }
        roundtable::FileError::Format { 0: _0 } => { let _: u16 = _0; }
        roundtable::FileError::Damaged { 0: _0 } => { let _: &'static str = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::FileError) -> impl From<std::io::Error> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _variants(it: roundtable::Format) { match it {
        roundtable::Format::Lines {  } => {  }
        roundtable::Format::Records {  } => {  }
        roundtable::Format::Csv {  } => {  }
    } }
    fn append(this: roundtable::Format, out: &mut Vec<u8>, content: &[u8]) { <roundtable::Format>::append(this, out, content) }
    fn encoded_len(this: roundtable::Format, content: &[u8]) -> usize { <roundtable::Format>::encoded_len(this, content) }
    fn records(this: roundtable::Format, block: &[u8]) -> roundtable::dataset::Records<'_> { <roundtable::Format>::records(this, block) }
    fn name(this: roundtable::Format) -> &'static str { <roundtable::Format>::name(this) }
    fn _traits(it: roundtable::Format) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::GrowError) { match it {
        roundtable::GrowError::TooMany {  } => {  }
        roundtable::GrowError::Unfinished {  } => {  }
        roundtable::GrowError::NotReady { 0: _0 } => { let _: Vec<roundtable::NodeId> = _0; }
        roundtable::GrowError::NoRoom { 0: _0 } => { let _: Vec<roundtable::NodeId> = _0; }
        roundtable::GrowError::OlderClients { 0: _0 } => { let _: Vec<roundtable::NodeId> = _0; }
        roundtable::GrowError::Interrupted { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::GrowError::Client { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::GrowError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn next<R: roundtable::Rpc>(this: &mut roundtable::Invitation<R>) -> Result<roundtable::wire::InvitationState, roundtable::Error> { is_send(<roundtable::Invitation<R>>::next(this)).await }
    fn _traits(it: roundtable::Invitation<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn argument<R: roundtable::Rpc>(this: roundtable::Job<R>, argument: impl Into<Vec<u8>>) -> roundtable::Job<R> { <roundtable::Job<R>>::argument(this, argument) }
    fn input<R: roundtable::Rpc>(this: roundtable::Job<R>, dataset: impl Into<Vec<u8>>) -> roundtable::Job<R> { <roundtable::Job<R>>::input(this, dataset) }
    fn keys<R: roundtable::Rpc>(this: roundtable::Job<R>, prefix: impl Into<Vec<u8>>) -> roundtable::Job<R> { <roundtable::Job<R>>::keys(this, prefix) }
    fn output<R: roundtable::Rpc>(this: roundtable::Job<R>, dataset: impl Into<Vec<u8>>) -> roundtable::Job<R> { <roundtable::Job<R>>::output(this, dataset) }
    fn format<R: roundtable::Rpc>(this: roundtable::Job<R>, format: roundtable::Format) -> roundtable::Job<R> { <roundtable::Job<R>>::format(this, format) }
    fn limits<R: roundtable::Rpc>(this: roundtable::Job<R>, limits: roundtable::Limits) -> roundtable::Job<R> { <roundtable::Job<R>>::limits(this, limits) }
    async fn run<R: roundtable::Rpc>(this: &roundtable::Job<R>, progress: impl std::ops::FnMut(roundtable::JobProgress) + Send) -> Result<roundtable::JobSummary, roundtable::JobError> { is_send(<roundtable::Job<R>>::run(this, progress)).await }
    async fn collect<R: roundtable::Rpc>(this: &roundtable::Job<R>, progress: impl std::ops::FnMut(roundtable::JobProgress) + Send) -> Result<(Vec<Vec<u8>>, roundtable::JobSummary), roundtable::JobError> { is_send(<roundtable::Job<R>>::collect(this, progress)).await }
    async fn cancel<R: roundtable::Rpc>(this: &roundtable::Job<R>) { is_send(<roundtable::Job<R>>::cancel(this)).await }
    fn _traits(it: roundtable::Job<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::JobError) { match it {
        roundtable::JobError::Name { 0: _0 } => { let _: roundtable::compute::ProgramNameError = _0; }
        roundtable::JobError::NoInput {  } => {  }
        roundtable::JobError::NoOutput {  } => {  }
        roundtable::JobError::Limit { 0: _0 } => { let _: &'static str = _0; }
        roundtable::JobError::Limits {  } => {  }
        roundtable::JobError::Dataset { 0: _0 } => { let _: roundtable::DatasetError = _0; }
        roundtable::JobError::NoNode {  } => {  }
        roundtable::JobError::NoProgram { program: _program, nodes: _nodes } => { let _: String = _program; let _: Vec<roundtable::NodeId> = _nodes; }
        roundtable::JobError::Program { 0: _0 } => { let _: roundtable::ProgramError = _0; }
        roundtable::JobError::Versions { program: _program, one: _one, other: _other } => { let _: String = _program; let _: u32 = _one; let _: u32 = _other; }
        roundtable::JobError::Task { attempts: _attempts, error: _error } => { let _: u32 = _attempts; let _: roundtable::wire::WorkError = _error; }
        roundtable::JobError::Wrong { 0: _0 } => { let _: &'static str = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::JobError) -> impl Clone + From<roundtable::DatasetError> + From<roundtable::Error> + From<roundtable::compute::ProgramNameError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::JobProgress) { let roundtable::JobProgress { stage: _stage, bytes: _bytes, of: _of, tasks: _tasks, local: _local, ranges: _ranges, again: _again, second_attempts: _second_attempts, .. } = it; let _: roundtable::JobStage = _stage; let _: u64 = _bytes; let _: u64 = _of; let _: (usize, usize) = _tasks; let _: usize = _local; let _: (usize, usize) = _ranges; let _: u64 = _again; let _: u64 = _second_attempts; }
    fn _traits(it: roundtable::JobProgress) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::JobStage) { match it {
        roundtable::JobStage::Mapping {  } => {  }
        roundtable::JobStage::Reducing {  } => {  }
    } }
    fn _traits(it: roundtable::JobStage) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::JobSummary) { let roundtable::JobSummary { output: _output, input_records: _input_records, records: _records, pairs: _pairs, combined_pairs: _combined_pairs, tasks: _tasks, local: _local, again: _again, second_attempts: _second_attempts, fetched_blocks: _fetched_blocks, moved_bytes: _moved_bytes, without: _without, .. } = it; let _: Option<roundtable::DatasetSummary> = _output; let _: u64 = _input_records; let _: u64 = _records; let _: u64 = _pairs; let _: u64 = _combined_pairs; let _: (usize, usize) = _tasks; let _: usize = _local; let _: u64 = _again; let _: u64 = _second_attempts; let _: u64 = _fetched_blocks; let _: u64 = _moved_bytes; let _: Vec<roundtable::NodeId> = _without; }
    fn _traits(it: roundtable::JobSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::KeyChange) { match it {
        roundtable::KeyChange::Put { key: _key, entry: _entry } => { let _: Vec<u8> = _key; let _: roundtable::Entry = _entry; }
        roundtable::KeyChange::Deleted { key: _key, version: _version } => { let _: Vec<u8> = _key; let _: roundtable::Version = _version; }
        roundtable::KeyChange::Listed {  } => {  }
    } }
    fn _traits(it: roundtable::KeyChange) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::Kind) { match it {
        roundtable::Kind::String {  } => {  }
        roundtable::Kind::Hash {  } => {  }
    } }
    fn name(this: roundtable::Kind) -> &'static str { <roundtable::Kind>::name(this) }
    fn named(name: &[u8]) -> Option<roundtable::Kind> { <roundtable::Kind>::named(name) }
    fn _traits(it: roundtable::Kind) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::Leader) { let roundtable::Leader { proclaims: _proclaims, token: _token } = it; let _: Vec<u8> = _proclaims; let _: roundtable::FencingToken = _token; }
    fn _traits(it: roundtable::Leader) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn token<R: roundtable::Rpc>(this: &roundtable::Leadership<R>) -> roundtable::FencingToken { <roundtable::Leadership<R>>::token(this) }
    async fn proclaim<R: roundtable::Rpc>(this: &roundtable::Leadership<R>, proclaims: impl Send + Into<Vec<u8>>) -> Result<(), roundtable::LockError> { is_send(<roundtable::Leadership<R>>::proclaim(this, proclaims)).await }
    async fn lost<R: roundtable::Rpc>(this: &roundtable::Leadership<R>) { is_send(<roundtable::Leadership<R>>::lost(this)).await }
    fn is_held<R: roundtable::Rpc>(this: &roundtable::Leadership<R>) -> bool { <roundtable::Leadership<R>>::is_held(this) }
    async fn resign<R: roundtable::Rpc>(this: roundtable::Leadership<R>) -> Result<(), roundtable::LockError> { is_send(<roundtable::Leadership<R>>::resign(this)).await }
    fn _traits(it: roundtable::Leadership<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    const ONE: roundtable::Level = <roundtable::Level>::ONE;
    const TWO: roundtable::Level = <roundtable::Level>::TWO;
    const LATEST: roundtable::Level = <roundtable::Level>::LATEST;
    fn get(this: roundtable::Level) -> u8 { <roundtable::Level>::get(this) }
    fn _traits(it: roundtable::Level) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::LimitError) { match it {
        roundtable::LimitError::TooLarge { what: _what, size: _size, limit: _limit } => { let _: &'static str = _what; let _: usize = _size; let _: usize = _limit; }
        roundtable::LimitError::EmptyKey {  } => {  }
        roundtable::LimitError::ZeroTtl {  } => {  }
        roundtable::LimitError::Lease {  } => {  }
        roundtable::LimitError::Permits {  } => {  }
        roundtable::LimitError::Renewals {  } => {  }
        roundtable::LimitError::VersionFloor {  } => {  }
        roundtable::LimitError::Imports {  } => {  }
        roundtable::LimitError::Blocks {  } => {  }
        roundtable::LimitError::TransactionKeys {  } => {  }
        roundtable::LimitError::ChangedTwice {  } => {  }
        roundtable::LimitError::Elements {  } => {  }
        roundtable::LimitError::Edits {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::LimitError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::Limits) { let roundtable::Limits { fuel: _fuel, memory_bytes: _memory_bytes, time_ms: _time_ms, output_bytes: _output_bytes } = it; let _: u64 = _fuel; let _: u64 = _memory_bytes; let _: u64 = _time_ms; let _: u64 = _output_bytes; }
    fn are_possible(this: &roundtable::Limits) -> bool { <roundtable::Limits>::are_possible(this) }
    fn _traits(it: roundtable::Limits) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::LoadProgress) { let roundtable::LoadProgress { read: _read, total: _total } = it; let _: u64 = _read; let _: u64 = _total; }
    fn _traits(it: roundtable::LoadProgress) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn lease<R: roundtable::Rpc>(this: roundtable::Lock<R>, lease: std::time::Duration) -> roundtable::Lock<R> { <roundtable::Lock<R>>::lease(this, lease) }
    fn wait<R: roundtable::Rpc>(this: roundtable::Lock<R>, wait: std::time::Duration) -> roundtable::Lock<R> { <roundtable::Lock<R>>::wait(this, wait) }
    fn note<R: roundtable::Rpc>(this: roundtable::Lock<R>, note: impl Into<Vec<u8>>) -> roundtable::Lock<R> { <roundtable::Lock<R>>::note(this, note) }
    fn reentrant<R: roundtable::Rpc>(this: roundtable::Lock<R>) -> roundtable::Lock<R> { <roundtable::Lock<R>>::reentrant(this) }
    async fn acquire<R: roundtable::Rpc>(this: &roundtable::Lock<R>) -> Result<roundtable::LockGuard<R>, roundtable::LockError> { is_send(<roundtable::Lock<R>>::acquire(this)).await }
    async fn try_acquire<R: roundtable::Rpc>(this: &roundtable::Lock<R>) -> Result<roundtable::LockGuard<R>, roundtable::LockError> { is_send(<roundtable::Lock<R>>::try_acquire(this)).await }
    fn _traits(it: roundtable::Lock<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::LockError) { match it {
        roundtable::LockError::NotAcquired { ahead: _ahead } => { let _: u32 = _ahead; }
        roundtable::LockError::Reentrant {  } => {  }
        roundtable::LockError::Lost {  } => {  }
        roundtable::LockError::Full {  } => {  }
        roundtable::LockError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::LockError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn token<R: roundtable::Rpc>(this: &roundtable::LockGuard<R>) -> roundtable::FencingToken { <roundtable::LockGuard<R>>::token(this) }
    fn name<R: roundtable::Rpc>(this: &roundtable::LockGuard<R>) -> &[u8] { <roundtable::LockGuard<R>>::name(this) }
    fn is_held<R: roundtable::Rpc>(this: &roundtable::LockGuard<R>) -> bool { <roundtable::LockGuard<R>>::is_held(this) }
    fn remaining<R: roundtable::Rpc>(this: &roundtable::LockGuard<R>) -> std::time::Duration { <roundtable::LockGuard<R>>::remaining(this) }
    fn lost<R: roundtable::Rpc>(this: &roundtable::LockGuard<R>) -> impl std::future::Future<Output = ()> + Send + use<R> { <roundtable::LockGuard<R>>::lost(this) }
    async fn release<R: roundtable::Rpc>(this: roundtable::LockGuard<R>) -> Result<(), roundtable::LockError> { is_send(<roundtable::LockGuard<R>>::release(this)).await }
    fn _traits(it: roundtable::LockGuard<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::LockMode) { match it {
        roundtable::LockMode::Exclusive {  } => {  }
        roundtable::LockMode::Shared {  } => {  }
        roundtable::LockMode::Permit { of: _of } => { let _: u32 = _of; }
    } }
    fn _traits(it: roundtable::LockMode) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::LockView) { let roundtable::LockView { version: _version, holders: _holders, waiters: _waiters } = it; let _: roundtable::Version = _version; let _: Vec<roundtable::ClaimView> = _holders; let _: Vec<roundtable::ClaimView> = _waiters; }
    fn _traits(it: roundtable::LockView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: std::time::Duration = roundtable::MAX_DEADLINE;
};

const _: () = {
    const _: usize = roundtable::MAX_KEY_BYTES;
};

const _: () = {
    const _: usize = roundtable::MAX_VALUE_BYTES;
};

const _: () = {
    const _: u64 = roundtable::MIN_JOB_MEMORY;
};

const _: () = {
    fn _variants(it: roundtable::MemberChange) { match it {
        roundtable::MemberChange::Joined {  } => {  }
        roundtable::MemberChange::Suspected {  } => {  }
        roundtable::MemberChange::Recovered {  } => {  }
        roundtable::MemberChange::Draining {  } => {  }
        roundtable::MemberChange::Died {  } => {  }
        roundtable::MemberChange::Left {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::MemberChange) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::MemberState) { match it {
        roundtable::MemberState::Alive {  } => {  }
        roundtable::MemberState::Suspect {  } => {  }
        roundtable::MemberState::Dead {  } => {  }
        roundtable::MemberState::Left {  } => {  }
    } }
    fn is_present(this: roundtable::MemberState) -> bool { <roundtable::MemberState>::is_present(this) }
    fn _traits(it: roundtable::MemberState) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::MemberView) { let roundtable::MemberView { node: _node, addresses: _addresses, weight: _weight, state: _state, since_ms: _since_ms, draining: _draining, on_ring: _on_ring } = it; let _: roundtable::NodeId = _node; let _: Vec<String> = _addresses; let _: u32 = _weight; let _: roundtable::MemberState = _state; let _: Option<u64> = _since_ms; let _: bool = _draining; let _: bool = _on_ring; }
    fn _traits(it: roundtable::MemberView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::MemoryStatus) { let roundtable::MemoryStatus { used: _used, limit: _limit, full: _full } = it; let _: u64 = _used; let _: u64 = _limit; let _: bool = _full; }
    fn _traits(it: roundtable::MemoryStatus) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn listen_addresses(this: &roundtable::Net) -> Vec<String> { <roundtable::Net>::listen_addresses(this) }
    fn announce(this: &roundtable::Net, addresses: &[String]) -> Result<(), roundtable::net::AddressError> { <roundtable::Net>::announce(this, addresses) }
    fn announced_addresses(this: &roundtable::Net) -> Vec<String> { <roundtable::Net>::announced_addresses(this) }
    async fn start(config: roundtable::net::NetConfig, inbound: std::sync::Arc<dyn roundtable::net::Inbound>) -> Result<(roundtable::Net, tokio::sync::mpsc::Receiver<roundtable::net::NetEvent>), roundtable::net::NetError> { is_send(<roundtable::Net>::start(config, inbound)).await }
    fn node_id(this: &roundtable::Net) -> roundtable::NodeId { <roundtable::Net>::node_id(this) }
    fn dial(this: &roundtable::Net, address: &str) -> Result<(), roundtable::net::AddressError> { <roundtable::Net>::dial(this, address) }
    fn undial(this: &roundtable::Net, address: &str) -> Result<(), roundtable::net::AddressError> { <roundtable::Net>::undial(this, address) }
    fn keep(this: &roundtable::Net, node: roundtable::NodeId, addresses: Vec<String>) { <roundtable::Net>::keep(this, node, addresses) }
    fn request_link(this: &roundtable::Net, node: roundtable::NodeId, addresses: Vec<String>) { <roundtable::Net>::request_link(this, node, addresses) }
    fn forget(this: &roundtable::Net, node: roundtable::NodeId) { <roundtable::Net>::forget(this, node) }
    fn close(this: &roundtable::Net, node: roundtable::NodeId, why: &str) { <roundtable::Net>::close(this, node, why) }
    async fn cut_all(this: &roundtable::Net, why: &str) { is_send(<roundtable::Net>::cut_all(this, why)).await }
    fn is_linked(this: &roundtable::Net, node: roundtable::NodeId) -> bool { <roundtable::Net>::is_linked(this, node) }
    fn links(this: &roundtable::Net) -> Vec<roundtable::net::LinkInfo> { <roundtable::Net>::links(this) }
    async fn call(this: &roundtable::Net, to: roundtable::NodeId, body: Vec<u8>, timeout: std::time::Duration) -> Result<bytes::Bytes, roundtable::net::CallError> { is_send(<roundtable::Net>::call(this, to, body, timeout)).await }
    fn send(this: &roundtable::Net, to: roundtable::NodeId, body: impl AsRef<[u8]>) -> Result<(), roundtable::net::SendError> { <roundtable::Net>::send(this, to, body) }
    async fn shutdown(this: &roundtable::Net) { is_send(<roundtable::Net>::shutdown(this)).await }
    fn abort(this: &roundtable::Net) { <roundtable::Net>::abort(this) }
    fn _traits(it: roundtable::Net) -> impl Clone + Send + Sync + Unpin + roundtable::Rpc + std::fmt::Debug { it }
};

const _: () = {
    fn builder() -> roundtable::NodeBuilder { <roundtable::Node>::builder() }
    fn id(this: &roundtable::Node) -> roundtable::NodeId { <roundtable::Node>::id(this) }
    fn swarm_name(this: &roundtable::Node) -> &str { <roundtable::Node>::swarm_name(this) }
    fn swarm(this: &roundtable::Node) -> Option<roundtable::SwarmId> { <roundtable::Node>::swarm(this) }
    fn addresses(this: &roundtable::Node) -> Vec<String> { <roundtable::Node>::addresses(this) }
    fn reach(this: &roundtable::Node) -> &roundtable::Reach { <roundtable::Node>::reach(this) }
    fn is_open(this: &roundtable::Node) -> bool { <roundtable::Node>::is_open(this) }
    fn ticket(this: &roundtable::Node) -> String { <roundtable::Node>::ticket(this) }
    fn client(this: &roundtable::Node) -> roundtable::Client<roundtable::NodeRpc> { <roundtable::Node>::client(this) }
    fn events(this: &roundtable::Node) -> tokio::sync::broadcast::Receiver<roundtable::NodeEvent> { <roundtable::Node>::events(this) }
    async fn ready(this: &roundtable::Node) -> Option<roundtable::SwarmId> { is_send(<roundtable::Node>::ready(this)).await }
    async fn left(this: &roundtable::Node) { is_send(<roundtable::Node>::left(this)).await }
    async fn leave(this: &roundtable::Node) { is_send(<roundtable::Node>::leave(this)).await }
    async fn stop(this: &roundtable::Node) { is_send(<roundtable::Node>::stop(this)).await }
    fn _traits(it: roundtable::Node) -> impl Send + Sync + Unpin + std::fmt::Debug + std::ops::Drop { it }
};

const _: () = {
    fn swarm(this: roundtable::NodeBuilder, name: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::swarm(this, name) }
    fn name(this: roundtable::NodeBuilder, name: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::name(this, name) }
    fn reach(this: roundtable::NodeBuilder, reach: roundtable::Reach) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::reach(this, reach) }
    fn port(this: roundtable::NodeBuilder, port: u16) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::port(this, port) }
    fn open(this: roundtable::NodeBuilder, open: bool) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::open(this, open) }
    fn secret(this: roundtable::NodeBuilder, secret: roundtable::Secret) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::secret(this, secret) }
    fn join(this: roundtable::NodeBuilder, addresses: impl std::iter::IntoIterator<Item = impl Into<String>>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::join(this, addresses) }
    fn expect(this: roundtable::NodeBuilder, nodes: std::num::NonZeroUsize) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::expect(this, nodes) }
    fn announce(this: roundtable::NodeBuilder, addresses: impl std::iter::IntoIterator<Item = impl Into<String>>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::announce(this, addresses) }
    fn mdns(this: roundtable::NodeBuilder, mdns: bool) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::mdns(this, mdns) }
    fn partitions(this: roundtable::NodeBuilder, partitions: u32) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::partitions(this, partitions) }
    fn weight(this: roundtable::NodeBuilder, weight: u32) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::weight(this, weight) }
    fn zone(this: roundtable::NodeBuilder, name: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::zone(this, name) }
    fn replace_after(this: roundtable::NodeBuilder, grace: std::time::Duration) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::replace_after(this, grace) }
    fn ignore_time_off(this: roundtable::NodeBuilder) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::ignore_time_off(this) }
    fn discovery_window(this: roundtable::NodeBuilder, window: std::time::Duration) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::discovery_window(this, window) }
    fn runtime_directory(this: roundtable::NodeBuilder, directory: impl Into<std::path::PathBuf>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::runtime_directory(this, directory) }
    fn without_runtime_directory(this: roundtable::NodeBuilder) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::without_runtime_directory(this) }
    fn data_dir(this: roundtable::NodeBuilder, directory: impl Into<std::path::PathBuf>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::data_dir(this, directory) }
    fn on_loading(this: roundtable::NodeBuilder, report: impl std::ops::Fn(roundtable::LoadProgress) + Send + Sync + 'static) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::on_loading(this, report) }
    fn memory_limit(this: roundtable::NodeBuilder, bytes: u64) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::memory_limit(this, bytes) }
    fn block_budget(this: roundtable::NodeBuilder, bytes: u64) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::block_budget(this, bytes) }
    fn job_memory(this: roundtable::NodeBuilder, bytes: u64) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::job_memory(this, bytes) }
    fn program(this: roundtable::NodeBuilder, program: roundtable::Program) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::program(this, program) }
    async fn start(this: roundtable::NodeBuilder) -> Result<roundtable::Node, roundtable::StartError> { is_send(<roundtable::NodeBuilder>::start(this)).await }
    fn _traits(it: roundtable::NodeBuilder) -> impl Clone + Default + Send + Sync + Unpin + std::fmt::Debug { it }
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
        roundtable::NodeEvent::Dissolved { from: _from, into: _into } => { let _: roundtable::SwarmId = _from; let _: roundtable::SwarmId = _into; }
        roundtable::NodeEvent::Draining { remaining: _remaining } => { let _: usize = _remaining; }
        roundtable::NodeEvent::NotLeft { reason: _reason } => { let _: String = _reason; }
        roundtable::NodeEvent::Lost { what: _what } => { let _: String = _what; }
        roundtable::NodeEvent::Left {  } => {  }
        roundtable::NodeEvent::StorageHangs {  } => {  }
        roundtable::NodeEvent::StorageAnswers {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::NodeEvent) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn from_public_key(key: [u8; 32]) -> roundtable::NodeId { <roundtable::NodeId>::from_public_key(key) }
    fn public_key(this: &roundtable::NodeId) -> &[u8; 32] { <roundtable::NodeId>::public_key(this) }
    fn to_peer_id_bytes(this: roundtable::NodeId) -> [u8; 38] { <roundtable::NodeId>::to_peer_id_bytes(this) }
    fn from_peer_id_bytes(bytes: &[u8]) -> Option<roundtable::NodeId> { <roundtable::NodeId>::from_peer_id_bytes(bytes) }
    fn short(this: &roundtable::NodeId) -> String { <roundtable::NodeId>::short(this) }
    fn _traits(it: roundtable::NodeId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _fields(it: roundtable::NodeProgram) { let roundtable::NodeProgram { version: _version, level: _level, needs: _needs, .. } = it; let _: String = _version; let _: roundtable::Level = _level; let _: roundtable::Level = _needs; }
    fn _traits(it: roundtable::NodeProgram) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::NodeRpc) -> impl Clone + Send + Sync + Unpin + roundtable::Rpc + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::NodeStatus) { let roundtable::NodeStatus { node: _node, version: _version, name: _name, state: _state, addresses: _addresses, uptime_ms: _uptime_ms, links: _links, leaving: _leaving, replicas: _replicas, storage: _storage, memory: _memory } = it; let _: roundtable::NodeId = _node; let _: String = _version; let _: String = _name; let _: roundtable::SwarmState = _state; let _: Vec<String> = _addresses; let _: u64 = _uptime_ms; let _: Vec<roundtable::NodeId> = _links; let _: bool = _leaving; let _: Vec<roundtable::PartitionStatus> = _replicas; let _: Option<roundtable::StorageStatus> = _storage; let _: roundtable::MemoryStatus = _memory; }
    fn _traits(it: roundtable::NodeStatus) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::Order) { let roundtable::Order { key: _key, numeric: _numeric, reverse: _reverse, unique: _unique, stable: _stable } = it; let _: roundtable::SortKey = _key; let _: bool = _numeric; let _: bool = _reverse; let _: bool = _unique; let _: bool = _stable; }
    fn needs_positions(this: &roundtable::Order) -> bool { <roundtable::Order>::needs_positions(this) }
    fn is_whole(this: &roundtable::Order) -> bool { <roundtable::Order>::is_whole(this) }
    fn key_of<'a>(this: &roundtable::Order, format: roundtable::Format, record: &'a [u8], made: &'a mut Vec<u8>) -> &'a [u8] { <roundtable::Order>::key_of(this, format, record, made) }
    fn keys(this: &roundtable::Order, one: &[u8], other: &[u8]) -> std::cmp::Ordering { <roundtable::Order>::keys(this, one, other) }
    fn _traits(it: roundtable::Order) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::Outcome) { match it {
        roundtable::Outcome::NotApplied {  } => {  }
        roundtable::Outcome::MayBeApplied {  } => {  }
    } }
    fn _traits(it: roundtable::Outcome) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn pair(this: &'static mut roundtable::PairSink<'static>, key: &[u8], value: &[u8]) { <roundtable::PairSink<'static>>::pair(this, key, value) }
    fn record(this: &'static mut roundtable::PairSink<'static>, record: &[u8]) { <roundtable::PairSink<'static>>::record(this, record) }
    fn argument(this: &'static roundtable::PairSink<'static>, at: usize) -> Option<&[u8]> { <roundtable::PairSink<'static>>::argument(this, at) }
    fn fail(this: &'static mut roundtable::PairSink<'static>, text: impl std::fmt::Display) { <roundtable::PairSink<'static>>::fail(this, text) }
    fn _traits(it: roundtable::PairSink<'static>) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::PartitionId) { let roundtable::PartitionId { 0: _0 } = it; let _: u32 = _0; }
    fn _traits(it: roundtable::PartitionId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::PartitionStatus) { let roundtable::PartitionStatus { partition: _partition, leader: _leader, has_quorum: _has_quorum, voters: _voters, learners: _learners, keys: _keys, bytes: _bytes, applied: _applied, log_entries: _log_entries, lag: _lag, term: _term, last: _last, damaged: _damaged, too_large_for: _too_large_for } = it; let _: roundtable::PartitionId = _partition; let _: Option<roundtable::NodeId> = _leader; let _: bool = _has_quorum; let _: Vec<roundtable::NodeId> = _voters; let _: Vec<roundtable::NodeId> = _learners; let _: u64 = _keys; let _: u64 = _bytes; let _: u64 = _applied; let _: u64 = _log_entries; let _: u64 = _lag; let _: u64 = _term; let _: (u64, u64) = _last; let _: bool = _damaged; let _: Vec<roundtable::NodeId> = _too_large_for; }
    fn _traits(it: roundtable::PartitionStatus) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn new(name: impl Into<String>, version: u32) -> roundtable::Program { <roundtable::Program>::new(name, version) }
    fn from_executable(name: impl Into<String>, version: u32, executable: impl roundtable::compute::Executable + 'static) -> roundtable::Program { <roundtable::Program>::from_executable(name, version, executable) }
    fn map(this: roundtable::Program, map: impl std::ops::Fn(&[u8], &mut roundtable::PairSink<'_>) + Send + Sync + 'static) -> roundtable::Program { <roundtable::Program>::map(this, map) }
    fn combine(this: roundtable::Program, combine: impl std::ops::Fn(&[u8], roundtable::compute::Values<'_>, &mut Vec<u8>) + Send + Sync + 'static) -> roundtable::Program { <roundtable::Program>::combine(this, combine) }
    fn reduce(this: roundtable::Program, reduce: impl std::ops::Fn(&[u8], roundtable::AllValues<'_>, &mut roundtable::RecordSink<'_>) + Send + Sync + 'static) -> roundtable::Program { <roundtable::Program>::reduce(this, reduce) }
    fn name(this: &roundtable::Program) -> &roundtable::ProgramName { <roundtable::Program>::name(this) }
    fn executable(this: &roundtable::Program) -> std::sync::Arc<dyn roundtable::compute::Executable> { <roundtable::Program>::executable(this) }
    fn _traits(it: roundtable::Program) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::ProgramError) { match it {
        roundtable::ProgramError::Failed { 0: _0 } => { let _: String = _0; }
        roundtable::ProgramError::Arguments { 0: _0 } => { let _: String = _0; }
        roundtable::ProgramError::Trapped { 0: _0 } => { let _: String = _0; }
        roundtable::ProgramError::OutOfFuel { limit: _limit } => { let _: u64 = _limit; }
        roundtable::ProgramError::OutOfTime { limit_ms: _limit_ms } => { let _: u64 = _limit_ms; }
        roundtable::ProgramError::OutOfMemory { limit: _limit } => { let _: u64 = _limit; }
        roundtable::ProgramError::TooMuchOutput { limit: _limit } => { let _: u64 = _limit; }
        roundtable::ProgramError::BadOutput { 0: _0 } => { let _: String = _0; }
        roundtable::ProgramError::GroupTooLong { key: _key, bytes: _bytes } => { let _: String = _key; let _: u64 = _bytes; }
        roundtable::ProgramError::Component { 0: _0 } => { let _: String = _0; }
        _ => {}
    } }
    fn failed(text: impl std::fmt::Display) -> roundtable::ProgramError { <roundtable::ProgramError>::failed(text) }
    fn arguments(text: impl std::fmt::Display) -> roundtable::ProgramError { <roundtable::ProgramError>::arguments(text) }
    fn trapped(text: impl std::fmt::Display) -> roundtable::ProgramError { <roundtable::ProgramError>::trapped(text) }
    fn component(text: impl std::fmt::Display) -> roundtable::ProgramError { <roundtable::ProgramError>::component(text) }
    fn bad_output(text: impl std::fmt::Display) -> roundtable::ProgramError { <roundtable::ProgramError>::bad_output(text) }
    fn _traits(it: roundtable::ProgramError) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::ProgramName) { let roundtable::ProgramName { name: _name, version: _version } = it; let _: String = _name; let _: Option<u32> = _version; }
    fn is_sound(this: &roundtable::ProgramName) -> bool { <roundtable::ProgramName>::is_sound(this) }
    fn _traits(it: roundtable::ProgramName) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::ProgramRef) { match it {
        roundtable::ProgramRef::Named { name: _name, version: _version } => { let _: String = _name; let _: Option<u32> = _version; }
        roundtable::ProgramRef::Uploaded { sha256: _sha256 } => { let _: [u8; 32] = _sha256; }
    } }
    fn _traits(it: roundtable::ProgramRef) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::ProgramsError) { match it {
        roundtable::ProgramsError::Name { 0: _0 } => { let _: roundtable::ProgramName = _0; }
        roundtable::ProgramsError::Twice { 0: _0 } => { let _: roundtable::ProgramName = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::ProgramsError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: u64 = roundtable::RESTORE_LEAP;
};

const _: () = {
    fn _variants(it: roundtable::Reach) { match it {
        roundtable::Reach::ThisMachine {  } => {  }
        roundtable::Reach::Lan {  } => {  }
        roundtable::Reach::Exact { 0: _0 } => { let _: Vec<String> = _0; }
    } }
    fn _traits(it: roundtable::Reach) -> impl Clone + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn record(this: &'static mut roundtable::RecordSink<'static>, record: &[u8]) { <roundtable::RecordSink<'static>>::record(this, record) }
    fn argument(this: &'static roundtable::RecordSink<'static>, at: usize) -> Option<&[u8]> { <roundtable::RecordSink<'static>>::argument(this, at) }
    fn fail(this: &'static mut roundtable::RecordSink<'static>, text: impl std::fmt::Display) { <roundtable::RecordSink<'static>>::fail(this, text) }
    fn _traits(it: roundtable::RecordSink<'static>) -> impl Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::RestoreError) { match it {
        roundtable::RestoreError::File { 0: _0 } => { let _: roundtable::FileError = _0; }
        roundtable::RestoreError::NotEmpty {  } => {  }
        roundtable::RestoreError::Exhausted {  } => {  }
        roundtable::RestoreError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::RestoreError::Interrupted { keys: _keys, of: _of, error: _error } => { let _: u64 = _keys; let _: u64 = _of; let _: Box<roundtable::RestoreError> = _error; }
        roundtable::RestoreError::Dataset { name: _name, reason: _reason } => { let _: Vec<u8> = _name; let _: String = _reason; }
        _ => {}
    } }
    fn _traits(it: roundtable::RestoreError) -> impl From<roundtable::Error> + From<roundtable::FileError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::RestoreProgress) { let roundtable::RestoreProgress { verified: _verified, keys: _keys, of: _of } = it; let _: u64 = _verified; let _: u64 = _keys; let _: u64 = _of; }
    fn _traits(it: roundtable::RestoreProgress) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::RestoreSummary) { let roundtable::RestoreSummary { swarm: _swarm, name: _name, keys: _keys, before: _before, kept: _kept, above: _above, datasets: _datasets, scripts: _scripts, datasets_kept: _datasets_kept, .. } = it; let _: roundtable::SwarmId = _swarm; let _: String = _name; let _: u64 = _keys; let _: u64 = _before; let _: u64 = _kept; let _: roundtable::Version = _above; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _datasets_kept; }
    fn _traits(it: roundtable::RestoreSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::Rights) { match it {
        roundtable::Rights::Member {  } => {  }
        roundtable::Rights::Admin {  } => {  }
        roundtable::Rights::Write { 0: _0 } => { let _: bytes::Bytes = _0; }
        roundtable::Rights::Read { 0: _0 } => { let _: bytes::Bytes = _0; }
    } }
    fn name(this: &roundtable::Rights) -> &'static str { <roundtable::Rights>::name(this) }
    fn prefix(this: &roundtable::Rights) -> &[u8] { <roundtable::Rights>::prefix(this) }
    fn _traits(it: roundtable::Rights) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    #[derive(Clone)] struct Own;
    impl roundtable::Rpc for Own {
        fn call(self: &Self, to: roundtable::NodeId, request: roundtable::wire::Request, timeout: std::time::Duration) -> impl std::future::Future<Output = Result<roundtable::wire::Response, roundtable::wire::RpcError>> + Send { async { loop {} } }
        fn linked(self: &Self) -> Vec<roundtable::NodeId> { loop {} }
        fn request_link(self: &Self, node: roundtable::NodeId, addresses: &[String]) { loop {} }
    }
};

const _: () = {
    fn lease<R: roundtable::Rpc>(this: roundtable::RwLock<R>, lease: std::time::Duration) -> roundtable::RwLock<R> { <roundtable::RwLock<R>>::lease(this, lease) }
    fn wait<R: roundtable::Rpc>(this: roundtable::RwLock<R>, wait: std::time::Duration) -> roundtable::RwLock<R> { <roundtable::RwLock<R>>::wait(this, wait) }
    fn note<R: roundtable::Rpc>(this: roundtable::RwLock<R>, note: impl Into<Vec<u8>>) -> roundtable::RwLock<R> { <roundtable::RwLock<R>>::note(this, note) }
    async fn read<R: roundtable::Rpc>(this: &roundtable::RwLock<R>) -> Result<roundtable::LockGuard<R>, roundtable::LockError> { is_send(<roundtable::RwLock<R>>::read(this)).await }
    async fn write<R: roundtable::Rpc>(this: &roundtable::RwLock<R>) -> Result<roundtable::LockGuard<R>, roundtable::LockError> { is_send(<roundtable::RwLock<R>>::write(this)).await }
    fn _traits(it: roundtable::RwLock<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::SealedDataset) { let roundtable::SealedDataset { version: _version, summary: _summary, blocks: _blocks } = it; let _: roundtable::Version = _version; let _: roundtable::DatasetSummary = _summary; let _: Option<Vec<roundtable::dataset::BlockInfo>> = _blocks; }
    fn _traits(it: roundtable::SealedDataset) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn random() -> roundtable::Secret { <roundtable::Secret>::random() }
    fn from_bytes(bytes: [u8; 32]) -> roundtable::Secret { <roundtable::Secret>::from_bytes(bytes) }
    fn as_bytes(this: &roundtable::Secret) -> &[u8; 32] { <roundtable::Secret>::as_bytes(this) }
    fn to_text(this: &roundtable::Secret) -> String { <roundtable::Secret>::to_text(this) }
    fn id(this: &roundtable::Secret) -> roundtable::TicketId { <roundtable::Secret>::id(this) }
    fn from_file(path: &std::path::Path) -> Result<roundtable::Secret, roundtable::SecretError> { <roundtable::Secret>::from_file(path) }
    fn _traits(it: roundtable::Secret) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::SecretError) { match it {
        roundtable::SecretError::Malformed {  } => {  }
        roundtable::SecretError::File { path: _path, source: _source } => { let _: String = _path; let _: std::io::Error = _source; }
        _ => {}
    } }
    fn _traits(it: roundtable::SecretError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn lease<R: roundtable::Rpc>(this: roundtable::Semaphore<R>, lease: std::time::Duration) -> roundtable::Semaphore<R> { <roundtable::Semaphore<R>>::lease(this, lease) }
    fn wait<R: roundtable::Rpc>(this: roundtable::Semaphore<R>, wait: std::time::Duration) -> roundtable::Semaphore<R> { <roundtable::Semaphore<R>>::wait(this, wait) }
    fn note<R: roundtable::Rpc>(this: roundtable::Semaphore<R>, note: impl Into<Vec<u8>>) -> roundtable::Semaphore<R> { <roundtable::Semaphore<R>>::note(this, note) }
    async fn acquire<R: roundtable::Rpc>(this: &roundtable::Semaphore<R>) -> Result<roundtable::LockGuard<R>, roundtable::LockError> { is_send(<roundtable::Semaphore<R>>::acquire(this)).await }
    async fn try_acquire<R: roundtable::Rpc>(this: &roundtable::Semaphore<R>) -> Result<roundtable::LockGuard<R>, roundtable::LockError> { is_send(<roundtable::Semaphore<R>>::try_acquire(this)).await }
    fn _traits(it: roundtable::Semaphore<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::SessionId) { let roundtable::SessionId { 0: _0 } = it; let _: u128 = _0; }
    fn of_claims(this: roundtable::SessionId) -> roundtable::SessionId { <roundtable::SessionId>::of_claims(this) }
    fn _traits(it: roundtable::SessionId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn run<R: roundtable::Rpc>(this: &roundtable::Sort<R>, progress: impl std::ops::FnMut(roundtable::SortProgress) + Send) -> Result<roundtable::SortSummary, roundtable::SortError> { is_send(<roundtable::Sort<R>>::run(this, progress)).await }
    async fn cancel<R: roundtable::Rpc>(this: &roundtable::Sort<R>) { is_send(<roundtable::Sort<R>>::cancel(this)).await }
    fn _traits(it: roundtable::Sort<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::SortError) { match it {
        roundtable::SortError::Dataset { 0: _0 } => { let _: roundtable::DatasetError = _0; }
        roundtable::SortError::Task { attempts: _attempts, error: _error } => { let _: u32 = _attempts; let _: roundtable::wire::WorkError = _error; }
        roundtable::SortError::NoNode {  } => {  }
        roundtable::SortError::Wrong { 0: _0 } => { let _: &'static str = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::SortError) -> impl Clone + From<roundtable::DatasetError> + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::SortKey) { match it {
        roundtable::SortKey::Whole {  } => {  }
        roundtable::SortKey::Fields { first: _first, last: _last } => { let _: u32 = _first; let _: u32 = _last; }
        roundtable::SortKey::Bytes { first: _first, last: _last } => { let _: u32 = _first; let _: u32 = _last; }
    } }
    fn is_sound(this: roundtable::SortKey) -> bool { <roundtable::SortKey>::is_sound(this) }
    fn _traits(it: roundtable::SortKey) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _fields(it: roundtable::SortProgress) { let roundtable::SortProgress { stage: _stage, bytes: _bytes, of: _of, again: _again } = it; let _: roundtable::SortStage = _stage; let _: u64 = _bytes; let _: u64 = _of; let _: u64 = _again; }
    fn _traits(it: roundtable::SortProgress) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::SortStage) { match it {
        roundtable::SortStage::Sampling {  } => {  }
        roundtable::SortStage::Sorting {  } => {  }
        roundtable::SortStage::Merging {  } => {  }
    } }
    fn _traits(it: roundtable::SortStage) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::SortSummary) { let roundtable::SortSummary { output: _output, records: _records, dropped: _dropped, tasks: _tasks, again: _again, fetched_blocks: _fetched_blocks, moved_bytes: _moved_bytes, .. } = it; let _: roundtable::DatasetSummary = _output; let _: u64 = _records; let _: u64 = _dropped; let _: (usize, usize) = _tasks; let _: u64 = _again; let _: u64 = _fetched_blocks; let _: u64 = _moved_bytes; }
    fn _traits(it: roundtable::SortSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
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
        _ => {}
    } }
    fn _traits(it: roundtable::StartError) -> impl From<roundtable::DataError> + From<roundtable::ProgramsError> + From<roundtable::TicketError> + From<roundtable::net::NetError> + From<roundtable::ring::PartitionCountError> + From<roundtable::ring::ZoneError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::StorageStatus) { let roundtable::StorageStatus { path: _path, full: _full, fsyncs: _fsyncs, bytes_written: _bytes_written, log_bytes: _log_bytes, snapshot_bytes: _snapshot_bytes } = it; let _: String = _path; let _: bool = _full; let _: u64 = _fsyncs; let _: u64 = _bytes_written; let _: u64 = _log_bytes; let _: u64 = _snapshot_bytes; }
    fn _traits(it: roundtable::StorageStatus) -> impl Clone + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::SwarmId) { let roundtable::SwarmId { 0: _0 } = it; let _: u128 = _0; }
    fn new(random: u128) -> roundtable::SwarmId { <roundtable::SwarmId>::new(random) }
    fn key_rule(this: roundtable::SwarmId) -> roundtable::id::KeyRule { <roundtable::SwarmId>::key_rule(this) }
    fn placed_by(this: roundtable::SwarmId, key: &[u8]) -> &[u8] { <roundtable::SwarmId>::placed_by(this, key) }
    fn _traits(it: roundtable::SwarmId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::SwarmState) { match it {
        roundtable::SwarmState::Searching { joining: _joining } => { let _: bool = _joining; }
        roundtable::SwarmState::Created { swarm: _swarm, partitions: _partitions } => { let _: roundtable::SwarmId = _swarm; let _: u32 = _partitions; }
        roundtable::SwarmState::Client {  } => {  }
    } }
    fn _traits(it: roundtable::SwarmState) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::SwarmView) { let roundtable::SwarmView { swarm: _swarm, name: _name, partitions: _partitions, node: _node, members: _members, leaders: _leaders } = it; let _: roundtable::SwarmId = _swarm; let _: String = _name; let _: u32 = _partitions; let _: roundtable::NodeId = _node; let _: Vec<roundtable::MemberView> = _members; let _: Vec<Option<roundtable::NodeId>> = _leaders; }
    fn _traits(it: roundtable::SwarmView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::Ticket) { let roundtable::Ticket { name: _name, swarm: _swarm, secret: _secret, addresses: _addresses, rights: _rights } = it; let _: String = _name; let _: Option<roundtable::SwarmId> = _swarm; let _: Option<roundtable::Secret> = _secret; let _: Vec<String> = _addresses; let _: roundtable::Rights = _rights; }
    fn of_node(name: &str, swarm: Option<roundtable::SwarmId>, secret: Option<&roundtable::Secret>, listening: &[String]) -> roundtable::Ticket { <roundtable::Ticket>::of_node(name, swarm, secret, listening) }
    fn looks_like(text: &str) -> bool { <roundtable::Ticket>::looks_like(text) }
    fn _traits(it: roundtable::Ticket) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::TicketError) { match it {
        roundtable::TicketError::NotATicket {  } => {  }
        roundtable::TicketError::OtherVersion { 0: _0 } => { let _: char = _0; }
        roundtable::TicketError::Damaged {  } => {  }
        roundtable::TicketError::TooLong {  } => {  }
        roundtable::TicketError::Address { 0: _0 } => { let _: roundtable::net::AddressError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::TicketError) -> impl Clone + From<roundtable::net::AddressError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::TicketId) { let roundtable::TicketId { 0: _0 } = it; let _: [u8; 32] = _0; }
    fn _traits(it: roundtable::TicketId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn require<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>, condition: roundtable::Condition) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::require(this, key, condition) }
    fn get<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::get(this, key) }
    fn put<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::put(this, key, value) }
    fn put_with_ttl<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, ttl: std::time::Duration) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::put_with_ttl(this, key, value, ttl) }
    fn put_fenced<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>, token: roundtable::FencingToken) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::put_fenced(this, key, value, token) }
    fn delete<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::delete(this, key) }
    fn increment<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>, by: i64) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::increment(this, key, by) }
    fn change<R: roundtable::Rpc>(this: roundtable::Transaction<R>, key: impl Into<Vec<u8>>, change: roundtable::Change) -> roundtable::Transaction<R> { <roundtable::Transaction<R>>::change(this, key, change) }
    async fn commit<R: roundtable::Rpc>(this: roundtable::Transaction<R>) -> Result<roundtable::Committed, roundtable::TransactionError> { is_send(<roundtable::Transaction<R>>::commit(this)).await }
    fn _traits(it: roundtable::Transaction<roundtable::Net>) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::TransactionError) { match it {
        roundtable::TransactionError::Condition { number: _number, found: _found } => { let _: usize = _number; let _: Option<roundtable::Version> = _found; }
        roundtable::TransactionError::Contended {  } => {  }
        roundtable::TransactionError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::TransactionError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::UpgradeError) { match it {
        roundtable::UpgradeError::NotReady { 0: _0 } => { let _: Box<roundtable::UpgradeStatus> = _0; }
        roundtable::UpgradeError::Interrupted { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::UpgradeError::Client { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::UpgradeError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::UpgradeStatus) { let roundtable::UpgradeStatus { level: _level, nodes: _nodes, behind: _behind, without_quorum: _without_quorum, .. } = it; let _: roundtable::Level = _level; let _: std::collections::BTreeMap<roundtable::NodeId, Option<roundtable::NodeProgram>> = _nodes; let _: Vec<roundtable::PartitionId> = _behind; let _: Vec<roundtable::PartitionId> = _without_quorum; }
    fn older(this: &roundtable::UpgradeStatus) -> impl std::iter::Iterator<Item = roundtable::NodeId> { <roundtable::UpgradeStatus>::older(this) }
    fn away(this: &roundtable::UpgradeStatus) -> impl std::iter::Iterator<Item = roundtable::NodeId> { <roundtable::UpgradeStatus>::away(this) }
    fn has_begun(this: &roundtable::UpgradeStatus) -> bool { <roundtable::UpgradeStatus>::has_begun(this) }
    fn is_finished(this: &roundtable::UpgradeStatus) -> bool { <roundtable::UpgradeStatus>::is_finished(this) }
    fn is_ready(this: &roundtable::UpgradeStatus) -> bool { <roundtable::UpgradeStatus>::is_ready(this) }
    fn _traits(it: roundtable::UpgradeStatus) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::UploadError) { match it {
        roundtable::UploadError::Program { 0: _0 } => { let _: roundtable::ProgramError = _0; }
        roundtable::UploadError::Dataset { 0: _0 } => { let _: roundtable::DatasetError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::UploadError) -> impl Clone + From<roundtable::DatasetError> + From<roundtable::ProgramError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::Value<'static>) -> impl AsRef<[u8]> + Clone + Send + Sync + Unpin + std::borrow::Borrow<[u8]> + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::ops::Deref + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::Version) { let roundtable::Version { 0: _0 } = it; let _: u64 = _0; }
    fn _traits(it: roundtable::Version) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::http::Access) { let roundtable::http::Access { token: _token, hosts: _hosts } = it; let _: roundtable::http::Token = _token; let _: Vec<String> = _hosts; }
    fn _traits(it: roundtable::http::Access) -> impl Clone + Default + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    use roundtable::http::*;
    fn _same(it: roundtable::http::Address) -> roundtable::tcp::Address<DEFAULT_PORT> { it }
};

const _: () = {
    fn _traits(it: roundtable::http::BindError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    const _: u16 = roundtable::http::DEFAULT_PORT;
};

const _: () = {
    async fn bind(address: roundtable::http::Address, access: roundtable::http::Access) -> Result<roundtable::http::Listener, roundtable::http::BindError> { is_send(<roundtable::http::Listener>::bind(address, access)).await }
    fn serve<R: roundtable::Rpc>(this: roundtable::http::Listener, client: &roundtable::Client<R>) -> roundtable::http::Server { <roundtable::http::Listener>::serve(this, client) }
    fn _traits(it: roundtable::http::Listener) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn address(this: &roundtable::http::Server) -> std::net::SocketAddr { <roundtable::http::Server>::address(this) }
    fn link(this: &roundtable::http::Server) -> &str { <roundtable::http::Server>::link(this) }
    fn page(this: &roundtable::http::Server) -> &str { <roundtable::http::Server>::page(this) }
    async fn stop(this: roundtable::http::Server) { is_send(<roundtable::http::Server>::stop(this)).await }
    fn _traits(it: roundtable::http::Server) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn random() -> roundtable::http::Token { <roundtable::http::Token>::random() }
    fn from_file(file: &std::path::Path) -> std::io::Result<roundtable::http::Token> { <roundtable::http::Token>::from_file(file) }
    fn _traits(it: roundtable::http::Token) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    use roundtable::redis::*;
    fn _same(it: roundtable::redis::Address) -> roundtable::tcp::Address<DEFAULT_PORT> { it }
};

const _: () = {
    fn _variants(it: roundtable::redis::BindError) { match it {
        roundtable::redis::BindError::NoPassword { 0: _0 } => { let _: roundtable::redis::Address = _0; }
        roundtable::redis::BindError::Io { address: _address, source: _source } => { let _: roundtable::redis::Address = _address; let _: std::io::Error = _source; }
        _ => {}
    } }
    fn _traits(it: roundtable::redis::BindError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    const _: u16 = roundtable::redis::DEFAULT_PORT;
};

const _: () = {
    const _: std::time::Duration = roundtable::redis::DEFAULT_TIMEOUT;
};

const _: () = {
    async fn bind(address: roundtable::redis::Address, password: Option<roundtable::redis::Password>) -> Result<roundtable::redis::Listener, roundtable::redis::BindError> { is_send(<roundtable::redis::Listener>::bind(address, password)).await }
    fn timeout(this: roundtable::redis::Listener, timeout: std::time::Duration) -> roundtable::redis::Listener { <roundtable::redis::Listener>::timeout(this, timeout) }
    fn serve<R: roundtable::Rpc>(this: roundtable::redis::Listener, client: &roundtable::Client<R>) -> roundtable::redis::Server { <roundtable::redis::Listener>::serve(this, client) }
    fn _traits(it: roundtable::redis::Listener) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn new(password: impl AsRef<[u8]>) -> roundtable::redis::Password { <roundtable::redis::Password>::new(password) }
    fn from_file(path: &std::path::Path) -> std::io::Result<roundtable::redis::Password> { <roundtable::redis::Password>::from_file(path) }
    fn _traits(it: roundtable::redis::Password) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn address(this: &roundtable::redis::Server) -> std::net::SocketAddr { <roundtable::redis::Server>::address(this) }
    async fn stop(this: roundtable::redis::Server) { is_send(<roundtable::redis::Server>::stop(this)).await }
    fn _traits(it: roundtable::redis::Server) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn sum(values: impl std::iter::IntoIterator<Item: AsRef<[u8]>>) -> u64 { roundtable::sum(values) }
};
