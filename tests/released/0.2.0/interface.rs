//! Written by `.ci/interface`. Only the upgrade steps of the changelog change it.

#![allow(warnings, clippy::all, clippy::pedantic, clippy::restriction, reason = "generated")]

fn is_send<T: Send>(it: T) -> T { it }

const _: () = { use roundtable::{AccessChanged, AddressError, AllValues, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, HeldValues, Hidden, IntoBytes, IntoPair, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, Reach, RecordError, RecordSink, RecoveryError, RecoveryReport, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, RwLock, ScanError, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmRecovery, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, backups, channels, collections, computing, datasets, docs, hangup_signal, http, keys, locks, members, nodes, redis, registry, shards, shutdown_signal, sum, swarm, tickets, tls, transactions}; };
const _: () = { use roundtable::backups::{BackupError, BackupProgress, BackupSummary, FileError, RESTORE_LEAP, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets}; };
const _: () = { use roundtable::channels::{Message, Subscription, SubscriptionBuilder}; };
const _: () = { use roundtable::collections::{Database, Hash, List, Set, SortedSet, Take}; };
const _: () = { use roundtable::computing::{AllValues, DEFAULT_JOB_MEMORY, FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary, Limits, MIN_JOB_MEMORY, Order, PairSink, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RecordSink, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, UploadError, Value, WorkError, sum}; };
const _: () = { use roundtable::datasets::{BlockInfo, BlockRecords, BlockRefusal, CutError, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Format, RecordError, SealedDataset}; };
const _: () = { use roundtable::docs::{architecture, comparison, consistency, deployment, glossary, guide, http, limits, monitoring, operations, performance, programs, protocol, queues, redis, security, shards, storage, testing, transactions, troubleshooting, upgrading, usage, windows}; };
const _: () = { use roundtable::http::{Access, Address, BindError, DEFAULT_PORT, Listener, Server, Token}; };
const _: () = { use roundtable::keys::{BulkError, CacheStats, Changes, Contents, DEFAULT_DEADLINE, DEFAULT_TIMEOUT, Entries, Entry, IntoBytes, IntoPair, KeyChange, Kind, LimitError, MAX_DEADLINE, MAX_KEY_BYTES, MAX_VALUE_BYTES, ScanError, Update, Values, Version}; };
const _: () = { use roundtable::locks::{Claim, ClaimView, DEFAULT_LEASE, Election, FencingToken, Held, HeldValues, Leader, Leadership, Lock, LockError, LockGuard, LockMode, LockView, RwLock, Semaphore, SessionId}; };
const _: () = { use roundtable::members::{LabelError, Labels, MAX_LABELS_BYTES, MemberEvent, MemberEvents, MemberInfo, Members, Presence}; };
const _: () = { use roundtable::nodes::{AddressError, ConnectError, Connection, ConnectionBuilder, DataError, DataFileError, LoadProgress, MemberChange, NetError, NodeEvent, OpenError, PartitionCountError, Reach, ReplicaCount, StartError, StoreError, ZoneError}; };
const _: () = { use roundtable::redis::{Address, BindError, DEFAULT_PORT, DEFAULT_TIMEOUT, Listener, Password, Server}; };
const _: () = { use roundtable::registry::{Mirror, MirrorBuilder, MirrorChange, Registration, RegistrationBuilder}; };
const _: () = { use roundtable::shards::{Owner, PoolMember, Serve, Shard, ShardError, ShardRequest, ShardResult, Shards, hangup_signal, shutdown_signal}; };
const _: () = { use roundtable::swarm::{GrowError, KeyPlacement, KeyRule, Level, MemberState, MemberView, MemoryStatus, NodeId, NodeProgram, NodeStatus, ParseIdError, PartitionId, PartitionStatus, RecoveryError, RecoveryReport, StorageStatus, SwarmId, SwarmRecovery, SwarmState, SwarmView, UpgradeError, UpgradeStatus}; };
const _: () = { use roundtable::tickets::{AccessChanged, Grant, Hidden, Invitation, InvitationState, Rights, Secret, SecretError, Ticket, TicketError, TicketId}; };
const _: () = { use roundtable::tls::{Certificate, CertificateError}; };
const _: () = { use roundtable::transactions::{Attempt, AttemptValues, Change, Committed, Condition, Transaction, TransactionError}; };
const _: () = { use roundtable_cli::{log, run}; };
const _: () = { use roundtable_client::{AccessChanged, AddressError, AllValues, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, HeldValues, Hidden, IntoBytes, IntoPair, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, NetError, NodeId, NodeProgram, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, RESTORE_LEAP, RecordError, RecordSink, RecoveryError, RecoveryReport, Registration, RegistrationBuilder, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, RwLock, ScanError, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmRecovery, SwarmState, SwarmView, Take, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, hangup_signal, shutdown_signal, sum}; };
const _: () = { use roundtable_node::{AccessChanged, AddressError, AllValues, Attempt, AttemptValues, BackupError, BackupProgress, BackupSummary, BlockInfo, BlockRecords, BlockRefusal, BulkError, CacheStats, Change, Changes, Claim, ClaimView, Client, Committed, Condition, ConnectError, Connection, ConnectionBuilder, Contents, CutError, DEFAULT_DEADLINE, DEFAULT_JOB_MEMORY, DEFAULT_LEASE, DEFAULT_PARTITIONS, DEFAULT_SWARM, DEFAULT_TIMEOUT, DataError, DataFileError, Database, Dataset, DatasetError, DatasetId, DatasetReader, DatasetSummary, DatasetWriter, Election, Entries, Entry, Error, FailedRecord, FencingToken, FileError, Format, Grant, GrowError, Hash, Held, HeldValues, Hidden, IntoBytes, IntoPair, Invitation, InvitationState, Job, JobError, JobProgress, JobStage, JobSummary, KeyChange, KeyError, KeyErrorKind, KeyPlacement, KeyRule, Kind, LabelError, Labels, Leader, Leadership, Level, LimitError, Limits, List, LoadProgress, Lock, LockError, LockGuard, LockMode, LockView, MAX_DEADLINE, MAX_KEY_BYTES, MAX_LABELS_BYTES, MAX_SWARM_NAME_BYTES, MAX_VALUE_BYTES, MIN_JOB_MEMORY, MIN_MEMORY_LIMIT, MemberChange, MemberEvent, MemberEvents, MemberInfo, MemberState, MemberView, Members, MemoryStatus, Message, Mirror, MirrorBuilder, MirrorChange, NetError, Node, NodeBuilder, NodeEvent, NodeId, NodeProgram, NodeStatus, OpenError, Order, Outcome, Owner, PairSink, ParseIdError, PartitionCountError, PartitionId, PartitionStatus, PoolMember, Presence, Program, ProgramError, ProgramName, ProgramNameError, ProgramRef, ProgramSite, ProgramsError, REPLICAS, RESTORE_LEAP, Reach, RecordError, RecordSink, RecoveryError, RecoveryReport, Registration, RegistrationBuilder, ReplicaCount, RestoreError, RestoreProgress, RestoreSummary, RestoredTickets, Rights, RwLock, ScanError, SealedDataset, Secret, SecretError, Semaphore, Serve, SessionId, Set, Shard, ShardError, ShardRequest, ShardResult, Shards, Sort, SortError, SortKey, SortProgress, SortStage, SortSummary, SortedSet, StartError, StorageStatus, StoreError, Subscription, SubscriptionBuilder, SwarmId, SwarmRecovery, SwarmState, SwarmView, Take, TestSwarm, Ticket, TicketError, TicketId, Transaction, TransactionError, Update, UpgradeError, UpgradeStatus, UploadError, Value, Values, Version, WorkError, ZoneError, hangup_signal, shutdown_signal, sum}; };
const _: () = { use roundtable_ports::{http, redis, tls}; };
const _: () = { use roundtable_ports::http::{Access, Address, BindError, DEFAULT_PORT, Listener, Server, Token}; };
const _: () = { use roundtable_ports::redis::{Address, BindError, DEFAULT_PORT, DEFAULT_TIMEOUT, Listener, Password, Server}; };
const _: () = { use roundtable_ports::tls::{Certificate, CertificateError}; };

const _: () = {
    async fn get<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>) -> Result<Option<roundtable::keys::Entry>, roundtable::Error> { is_send(<roundtable::Client>::get(this, key)).await }
    async fn get_stale<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>) -> Result<Option<roundtable::keys::Entry>, roundtable::Error> { is_send(<roundtable::Client>::get_stale(this, key)).await }
    async fn put<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, value: impl Send + roundtable::keys::IntoBytes<V>) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::put(this, key, value)).await }
    async fn put_with_ttl<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, value: impl Send + roundtable::keys::IntoBytes<V>, ttl: std::time::Duration) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::put_with_ttl(this, key, value, ttl)).await }
    async fn delete<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>) -> Result<bool, roundtable::Error> { is_send(<roundtable::Client>::delete(this, key)).await }
    async fn compare_and_swap<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, expected: Option<roundtable::keys::Version>, value: impl Send + roundtable::keys::IntoBytes<V>) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::compare_and_swap(this, key, expected, value)).await }
    async fn compare_and_swap_with_ttl<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, expected: Option<roundtable::keys::Version>, value: impl Send + roundtable::keys::IntoBytes<V>, ttl: std::time::Duration) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::compare_and_swap_with_ttl(this, key, expected, value, ttl)).await }
    async fn compare_and_replace<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, expected: roundtable::keys::Version, value: impl Send + roundtable::keys::IntoBytes<V>) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::compare_and_replace(this, key, expected, value)).await }
    async fn compare_and_delete<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, expected: roundtable::keys::Version) -> Result<(), roundtable::Error> { is_send(<roundtable::Client>::compare_and_delete(this, key, expected)).await }
    async fn increment<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, by: i64) -> Result<i64, roundtable::Error> { is_send(<roundtable::Client>::increment(this, key, by)).await }
    async fn expire<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, ttl: Option<std::time::Duration>) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::expire(this, key, ttl)).await }
    fn scan<P>(this: &roundtable::Client, prefix: impl roundtable::keys::IntoBytes<P>) -> roundtable::keys::Entries { <roundtable::Client>::scan(this, prefix) }
    fn scan_after<P, A>(this: &roundtable::Client, prefix: impl roundtable::keys::IntoBytes<P>, after: impl roundtable::keys::IntoBytes<A>) -> roundtable::keys::Entries { <roundtable::Client>::scan_after(this, prefix, after) }
    async fn wait_for_change<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, seen: Option<roundtable::keys::Version>) -> Result<Option<roundtable::keys::Entry>, roundtable::Error> { is_send(<roundtable::Client>::wait_for_change(this, key, seen)).await }
    async fn scan_atomic<P>(this: &roundtable::Client, prefix: impl Send + roundtable::keys::IntoBytes<P>) -> Result<Vec<(Vec<u8>, roundtable::keys::Entry)>, roundtable::keys::ScanError> { is_send(<roundtable::Client>::scan_atomic(this, prefix)).await }
    fn watch<P>(this: &roundtable::Client, prefix: impl roundtable::keys::IntoBytes<P>) -> roundtable::keys::Changes { <roundtable::Client>::watch(this, prefix) }
    fn watch_key<K>(this: &roundtable::Client, key: impl roundtable::keys::IntoBytes<K>) -> roundtable::keys::Changes { <roundtable::Client>::watch_key(this, key) }
    fn put_many<K, V>(this: &roundtable::Client, pairs: impl std::iter::IntoIterator<Item: roundtable::keys::IntoPair<K, V>, IntoIter: Send>) -> impl std::future::Future<Output = Result<u64, roundtable::keys::BulkError>> + Send { <roundtable::Client>::put_many(this, pairs) }
    fn put_many_with_ttl<K, V>(this: &roundtable::Client, pairs: impl std::iter::IntoIterator<Item: roundtable::keys::IntoPair<K, V>, IntoIter: Send>, ttl: std::time::Duration) -> impl std::future::Future<Output = Result<u64, roundtable::keys::BulkError>> + Send { <roundtable::Client>::put_many_with_ttl(this, pairs, ttl) }
    async fn delete_prefix<P>(this: &roundtable::Client, prefix: impl Send + roundtable::keys::IntoBytes<P>) -> Result<u64, roundtable::keys::BulkError> { is_send(<roundtable::Client>::delete_prefix(this, prefix)).await }
    fn cached(this: &roundtable::Client, bytes: usize) -> roundtable::Client { <roundtable::Client>::cached(this, bytes) }
    fn cache_stats(this: &roundtable::Client) -> roundtable::keys::CacheStats { <roundtable::Client>::cache_stats(this) }
    fn database(this: &roundtable::Client, number: u8) -> Result<roundtable::collections::Database, roundtable::Error> { <roundtable::Client>::database(this, number) }
    fn list(this: &roundtable::Client, key: impl AsRef<[u8]>) -> roundtable::collections::List { <roundtable::Client>::list(this, key) }
    fn set(this: &roundtable::Client, key: impl AsRef<[u8]>) -> roundtable::collections::Set { <roundtable::Client>::set(this, key) }
    fn hash(this: &roundtable::Client, key: impl AsRef<[u8]>) -> roundtable::collections::Hash { <roundtable::Client>::hash(this, key) }
    fn sorted_set(this: &roundtable::Client, key: impl AsRef<[u8]>) -> roundtable::collections::SortedSet { <roundtable::Client>::sorted_set(this, key) }
    fn mirror(this: &roundtable::Client, prefix: impl AsRef<[u8]>) -> roundtable::registry::MirrorBuilder { <roundtable::Client>::mirror(this, prefix) }
    fn json<T: serde::de::DeserializeOwned>(this: &roundtable::Client) -> roundtable::keys::Values<T> { <roundtable::Client>::json(this) }
    fn values(this: &roundtable::Client) -> roundtable::keys::Values<roundtable::keys::Contents> { <roundtable::Client>::values(this) }
    fn lock<N>(this: &roundtable::Client, name: impl roundtable::keys::IntoBytes<N>) -> roundtable::locks::Lock { <roundtable::Client>::lock(this, name) }
    async fn put_fenced<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, value: impl Send + roundtable::keys::IntoBytes<V>, token: roundtable::locks::FencingToken) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::put_fenced(this, key, value, token)).await }
    async fn put_fenced_with_ttl<K, V>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, value: impl Send + roundtable::keys::IntoBytes<V>, ttl: std::time::Duration, token: roundtable::locks::FencingToken) -> Result<roundtable::keys::Version, roundtable::Error> { is_send(<roundtable::Client>::put_fenced_with_ttl(this, key, value, ttl, token)).await }
    async fn delete_fenced<K>(this: &roundtable::Client, key: impl Send + roundtable::keys::IntoBytes<K>, token: roundtable::locks::FencingToken) -> Result<bool, roundtable::Error> { is_send(<roundtable::Client>::delete_fenced(this, key, token)).await }
    async fn lock_state<N>(this: &roundtable::Client, name: impl Send + roundtable::keys::IntoBytes<N>) -> Result<Option<roundtable::locks::LockView>, roundtable::Error> { is_send(<roundtable::Client>::lock_state(this, name)).await }
    fn locks(this: &roundtable::Client) -> impl futures::stream::Stream<Item = Result<(Vec<u8>, roundtable::locks::LockView), roundtable::Error>> + Send + 'static { <roundtable::Client>::locks(this) }
    async fn skip_lock_delay(this: &roundtable::Client) -> Result<(), roundtable::Error> { is_send(<roundtable::Client>::skip_lock_delay(this)).await }
    fn election<N>(this: &roundtable::Client, name: impl roundtable::keys::IntoBytes<N>) -> roundtable::locks::Election { <roundtable::Client>::election(this, name) }
    fn holding<N>(this: &roundtable::Client, name: impl roundtable::keys::IntoBytes<N>, token: roundtable::locks::FencingToken) -> roundtable::locks::Held { <roundtable::Client>::holding(this, name, token) }
    fn register(this: &roundtable::Client, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> roundtable::registry::RegistrationBuilder { <roundtable::Client>::register(this, key, value) }
    fn semaphore<N>(this: &roundtable::Client, name: impl roundtable::keys::IntoBytes<N>, permits: u32) -> roundtable::locks::Semaphore { <roundtable::Client>::semaphore(this, name, permits) }
    fn rw_lock<N>(this: &roundtable::Client, name: impl roundtable::keys::IntoBytes<N>) -> roundtable::locks::RwLock { <roundtable::Client>::rw_lock(this, name) }
    async fn transact<T, E, F>(this: &roundtable::Client, work: impl std::ops::FnMut(roundtable::transactions::Attempt) -> F) -> Result<T, E> where E: From<roundtable::transactions::TransactionError>, F: std::future::Future<Output = Result<T, E>> { <roundtable::Client>::transact(this, work).await }
    fn transaction(this: &roundtable::Client) -> roundtable::transactions::Transaction { <roundtable::Client>::transaction(this) }
    fn subscribe(this: &roundtable::Client, channel: impl AsRef<[u8]>) -> roundtable::channels::SubscriptionBuilder { <roundtable::Client>::subscribe(this, channel) }
    async fn publish(this: &roundtable::Client, channel: impl Send + AsRef<[u8]>, message: impl Send + AsRef<[u8]>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::Client>::publish(this, channel, message)).await }
    fn shards(this: &roundtable::Client, name: impl AsRef<[u8]>) -> roundtable::shards::Shards { <roundtable::Client>::shards(this, name) }
    async fn take_over<F: tokio::io::AsyncRead + tokio::io::AsyncSeek + Unpin + Send>(this: &roundtable::Client, file: &mut F, progress: impl std::ops::FnMut(roundtable::backups::RestoreProgress) + Send) -> Result<roundtable::backups::RestoreSummary, roundtable::backups::RestoreError> { is_send(<roundtable::Client>::take_over(this, file, progress)).await }
    async fn connect(to: impl Send + Into<String>) -> Result<roundtable::Client, roundtable::nodes::ConnectError> { is_send(<roundtable::Client>::connect(to)).await }
    fn with_deadline(this: &roundtable::Client, deadline: std::time::Duration) -> roundtable::Client { <roundtable::Client>::with_deadline(this, deadline) }
    fn with_quorum_wait(this: &roundtable::Client, wait: std::time::Duration) -> roundtable::Client { <roundtable::Client>::with_quorum_wait(this, wait) }
    fn stale(this: &roundtable::Client) -> roundtable::Client { <roundtable::Client>::stale(this) }
    async fn view(this: &roundtable::Client) -> Result<roundtable::swarm::SwarmView, roundtable::Error> { is_send(<roundtable::Client>::view(this)).await }
    async fn view_of(this: &roundtable::Client, node: roundtable::swarm::NodeId) -> Result<roundtable::swarm::SwarmView, roundtable::Error> { is_send(<roundtable::Client>::view_of(this, node)).await }
    async fn node_names(this: &roundtable::Client) -> Result<std::collections::BTreeMap<roundtable::swarm::NodeId, String>, roundtable::Error> { is_send(<roundtable::Client>::node_names(this)).await }
    async fn locate(this: &roundtable::Client, key: impl Send + AsRef<[u8]>) -> Result<roundtable::swarm::KeyPlacement, roundtable::Error> { is_send(<roundtable::Client>::locate(this, key)).await }
    fn members(this: &roundtable::Client) -> roundtable::members::Members { <roundtable::Client>::members(this) }
    async fn set_labels(this: &roundtable::Client, node: roundtable::swarm::NodeId, labels: roundtable::members::Labels) -> Result<roundtable::members::Labels, roundtable::Error> { is_send(<roundtable::Client>::set_labels(this, node, labels)).await }
    async fn remove_label(this: &roundtable::Client, node: roundtable::swarm::NodeId, name: &str) -> Result<roundtable::members::Labels, roundtable::Error> { is_send(<roundtable::Client>::remove_label(this, node, name)).await }
    fn job(this: &roundtable::Client, program: &str) -> roundtable::computing::Job { <roundtable::Client>::job(this, program) }
    fn job_of(this: &roundtable::Client, program: roundtable::computing::ProgramRef) -> roundtable::computing::Job { <roundtable::Client>::job_of(this, program) }
    fn sort<I, O>(this: &roundtable::Client, input: impl roundtable::keys::IntoBytes<I>, output: impl roundtable::keys::IntoBytes<O>, order: roundtable::computing::Order) -> roundtable::computing::Sort { <roundtable::Client>::sort(this, input, output, order) }
    async fn upload(this: &roundtable::Client, component: Vec<u8>) -> Result<roundtable::computing::ProgramRef, roundtable::computing::UploadError> { is_send(<roundtable::Client>::upload(this, component)).await }
    fn dataset<N>(this: &roundtable::Client, name: impl roundtable::keys::IntoBytes<N>) -> roundtable::datasets::Dataset { <roundtable::Client>::dataset(this, name) }
    fn datasets(this: &roundtable::Client) -> impl futures::stream::Stream<Item = Result<(Vec<u8>, roundtable::datasets::SealedDataset), roundtable::Error>> + Send + 'static { <roundtable::Client>::datasets(this) }
    async fn backup<W: tokio::io::AsyncWrite + Unpin + Send>(this: &roundtable::Client, file: &mut W, progress: impl std::ops::FnMut(roundtable::backups::BackupProgress) + Send) -> Result<roundtable::backups::BackupSummary, roundtable::backups::BackupError> { is_send(<roundtable::Client>::backup(this, file, progress)).await }
    async fn backup_without_datasets<W: tokio::io::AsyncWrite + Unpin + Send>(this: &roundtable::Client, file: &mut W, progress: impl std::ops::FnMut(roundtable::backups::BackupProgress) + Send) -> Result<roundtable::backups::BackupSummary, roundtable::backups::BackupError> { is_send(<roundtable::Client>::backup_without_datasets(this, file, progress)).await }
    async fn backup_stale<W: tokio::io::AsyncWrite + Unpin + Send>(this: &roundtable::Client, file: &mut W, with_datasets: bool, progress: impl std::ops::FnMut(roundtable::backups::BackupProgress) + Send) -> Result<roundtable::backups::BackupSummary, roundtable::backups::BackupError> { is_send(<roundtable::Client>::backup_stale(this, file, with_datasets, progress)).await }
    async fn restore<F: tokio::io::AsyncRead + tokio::io::AsyncSeek + Unpin + Send>(this: &roundtable::Client, file: &mut F, progress: impl std::ops::FnMut(roundtable::backups::RestoreProgress) + Send) -> Result<roundtable::backups::RestoreSummary, roundtable::backups::RestoreError> { is_send(<roundtable::Client>::restore(this, file, progress)).await }
    async fn restore_tickets(this: &roundtable::Client, backup: &roundtable::backups::RestoreSummary) -> Result<roundtable::backups::RestoredTickets, roundtable::Error> { is_send(<roundtable::Client>::restore_tickets(this, backup)).await }
    async fn issue_ticket(this: &roundtable::Client, rights: roundtable::tickets::Rights, note: impl Send + Into<String>) -> Result<roundtable::tickets::AccessChanged, roundtable::Error> { is_send(<roundtable::Client>::issue_ticket(this, rights, note)).await }
    async fn tickets(this: &roundtable::Client) -> Result<std::collections::BTreeMap<roundtable::tickets::TicketId, roundtable::tickets::Grant>, roundtable::Error> { is_send(<roundtable::Client>::tickets(this)).await }
    async fn revoke(this: &roundtable::Client, ticket: roundtable::tickets::TicketId) -> Result<roundtable::tickets::AccessChanged, roundtable::Error> { is_send(<roundtable::Client>::revoke(this, ticket)).await }
    async fn rotate_secret(this: &roundtable::Client) -> Result<roundtable::tickets::AccessChanged, roundtable::Error> { is_send(<roundtable::Client>::rotate_secret(this)).await }
    async fn expel(this: &roundtable::Client, node: roundtable::swarm::NodeId) -> Result<roundtable::tickets::AccessChanged, roundtable::Error> { is_send(<roundtable::Client>::expel(this, node)).await }
    async fn grow(this: &roundtable::Client) -> Result<u32, roundtable::swarm::GrowError> { is_send(<roundtable::Client>::grow(this)).await }
    async fn grow_despite_older_clients(this: &roundtable::Client) -> Result<u32, roundtable::swarm::GrowError> { is_send(<roundtable::Client>::grow_despite_older_clients(this)).await }
    async fn upgrade_status(this: &roundtable::Client) -> Result<roundtable::swarm::UpgradeStatus, roundtable::Error> { is_send(<roundtable::Client>::upgrade_status(this)).await }
    async fn finish_upgrade(this: &roundtable::Client) -> Result<roundtable::swarm::UpgradeStatus, roundtable::swarm::UpgradeError> { is_send(<roundtable::Client>::finish_upgrade(this)).await }
    async fn status(this: &roundtable::Client, node: roundtable::swarm::NodeId) -> Result<roundtable::swarm::NodeStatus, roundtable::Error> { is_send(<roundtable::Client>::status(this, node)).await }
    async fn ticket(this: &roundtable::Client) -> Result<String, roundtable::Error> { is_send(<roundtable::Client>::ticket(this)).await }
    async fn leave(this: &roundtable::Client, node: roundtable::swarm::NodeId) -> Result<(), roundtable::Error> { is_send(<roundtable::Client>::leave(this, node)).await }
    async fn leave_and_discard(this: &roundtable::Client, node: roundtable::swarm::NodeId) -> Result<(), roundtable::Error> { is_send(<roundtable::Client>::leave_and_discard(this, node)).await }
    async fn stop(this: &roundtable::Client, node: roundtable::swarm::NodeId) -> Result<(), roundtable::Error> { is_send(<roundtable::Client>::stop(this, node)).await }
    async fn recover(this: &roundtable::Client, node: roundtable::swarm::NodeId, partition: roundtable::swarm::PartitionId, empty: bool) -> Result<(), roundtable::Error> { is_send(<roundtable::Client>::recover(this, node, partition, empty)).await }
    fn invite(this: &roundtable::Client, node: roundtable::swarm::NodeId, ticket: impl Into<String>) -> roundtable::tickets::Invitation { <roundtable::Client>::invite(this, node, ticket) }
    fn recovery(this: &roundtable::Client) -> roundtable::swarm::SwarmRecovery { <roundtable::Client>::recovery(this) }
    fn _traits(it: roundtable::Client) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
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
    fn outcome(this: &roundtable::Error) -> roundtable::Outcome { <roundtable::Error>::outcome(this) }
    fn _traits(it: roundtable::Error) -> impl Clone + From<roundtable::keys::LimitError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::KeyError) { let roundtable::KeyError { key: _key, kind: _kind, .. } = it; let _: Vec<u8> = _key; let _: roundtable::KeyErrorKind = _kind; }
    fn is_retryable(this: &roundtable::KeyError) -> bool { <roundtable::KeyError>::is_retryable(this) }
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
        roundtable::KeyErrorKind::Scan { 0: _0 } => { let _: roundtable::keys::ScanError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::KeyErrorKind) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn builder() -> roundtable::NodeBuilder { <roundtable::Node>::builder() }
    fn id(this: &roundtable::Node) -> roundtable::swarm::NodeId { <roundtable::Node>::id(this) }
    fn swarm_name(this: &roundtable::Node) -> &str { <roundtable::Node>::swarm_name(this) }
    fn swarm(this: &roundtable::Node) -> Option<roundtable::swarm::SwarmId> { <roundtable::Node>::swarm(this) }
    fn addresses(this: &roundtable::Node) -> Vec<String> { <roundtable::Node>::addresses(this) }
    fn reach(this: &roundtable::Node) -> &roundtable::nodes::Reach { <roundtable::Node>::reach(this) }
    fn is_open(this: &roundtable::Node) -> bool { <roundtable::Node>::is_open(this) }
    fn ticket(this: &roundtable::Node) -> String { <roundtable::Node>::ticket(this) }
    fn client(this: &roundtable::Node) -> roundtable::Client { <roundtable::Node>::client(this) }
    fn events(this: &roundtable::Node) -> tokio::sync::broadcast::Receiver<roundtable::nodes::NodeEvent> { <roundtable::Node>::events(this) }
    async fn ready(this: &roundtable::Node) -> Option<roundtable::swarm::SwarmId> { is_send(<roundtable::Node>::ready(this)).await }
    async fn left(this: &roundtable::Node) { is_send(<roundtable::Node>::left(this)).await }
    async fn leave(this: &roundtable::Node) { is_send(<roundtable::Node>::leave(this)).await }
    async fn stop(this: &roundtable::Node) { is_send(<roundtable::Node>::stop(this)).await }
    async fn healthy(this: &roundtable::Node) -> bool { is_send(<roundtable::Node>::healthy(this)).await }
    async fn shutdown(this: &roundtable::Node) { is_send(<roundtable::Node>::shutdown(this)).await }
    async fn shutdown_requested(this: &roundtable::Node) { is_send(<roundtable::Node>::shutdown_requested(this)).await }
    async fn leave_on_signal(this: &roundtable::Node) -> std::io::Result<()> { is_send(<roundtable::Node>::leave_on_signal(this)).await }
    fn _traits(it: roundtable::Node) -> impl Send + Sync + Unpin + std::fmt::Debug + std::ops::Drop { it }
};

const _: () = {
    fn swarm(this: roundtable::NodeBuilder, name: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::swarm(this, name) }
    fn name(this: roundtable::NodeBuilder, name: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::name(this, name) }
    fn label(this: roundtable::NodeBuilder, name: impl Into<String>, value: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::label(this, name, value) }
    fn reach(this: roundtable::NodeBuilder, reach: roundtable::nodes::Reach) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::reach(this, reach) }
    fn port(this: roundtable::NodeBuilder, port: u16) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::port(this, port) }
    fn open(this: roundtable::NodeBuilder, open: bool) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::open(this, open) }
    fn secret(this: roundtable::NodeBuilder, secret: roundtable::tickets::Secret) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::secret(this, secret) }
    fn join(this: roundtable::NodeBuilder, addresses: impl std::iter::IntoIterator<Item = impl Into<String>>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::join(this, addresses) }
    fn expect(this: roundtable::NodeBuilder, nodes: std::num::NonZeroUsize) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::expect(this, nodes) }
    fn only_joining(this: roundtable::NodeBuilder) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::only_joining(this) }
    fn announce(this: roundtable::NodeBuilder, addresses: impl std::iter::IntoIterator<Item = impl Into<String>>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::announce(this, addresses) }
    fn mdns(this: roundtable::NodeBuilder, mdns: bool) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::mdns(this, mdns) }
    fn partitions(this: roundtable::NodeBuilder, partitions: u32) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::partitions(this, partitions) }
    fn replicas(this: roundtable::NodeBuilder, replicas: roundtable::nodes::ReplicaCount) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::replicas(this, replicas) }
    fn weight(this: roundtable::NodeBuilder, weight: u32) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::weight(this, weight) }
    fn zone(this: roundtable::NodeBuilder, name: impl Into<String>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::zone(this, name) }
    fn replace_after(this: roundtable::NodeBuilder, grace: std::time::Duration) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::replace_after(this, grace) }
    fn ignore_time_off(this: roundtable::NodeBuilder) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::ignore_time_off(this) }
    fn discovery_window(this: roundtable::NodeBuilder, window: std::time::Duration) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::discovery_window(this, window) }
    fn runtime_directory(this: roundtable::NodeBuilder, directory: impl Into<std::path::PathBuf>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::runtime_directory(this, directory) }
    fn without_runtime_directory(this: roundtable::NodeBuilder) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::without_runtime_directory(this) }
    fn data_dir(this: roundtable::NodeBuilder, directory: impl Into<std::path::PathBuf>) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::data_dir(this, directory) }
    fn on_loading(this: roundtable::NodeBuilder, report: impl std::ops::Fn(roundtable::nodes::LoadProgress) + Send + Sync + 'static) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::on_loading(this, report) }
    fn memory_limit(this: roundtable::NodeBuilder, bytes: u64) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::memory_limit(this, bytes) }
    fn block_budget(this: roundtable::NodeBuilder, bytes: u64) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::block_budget(this, bytes) }
    fn job_memory(this: roundtable::NodeBuilder, bytes: u64) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::job_memory(this, bytes) }
    fn program(this: roundtable::NodeBuilder, program: roundtable::computing::Program) -> roundtable::NodeBuilder { <roundtable::NodeBuilder>::program(this, program) }
    async fn start(this: roundtable::NodeBuilder) -> Result<roundtable::Node, roundtable::nodes::StartError> { is_send(<roundtable::NodeBuilder>::start(this)).await }
    fn _traits(it: roundtable::NodeBuilder) -> impl Clone + Default + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::Outcome) { match it {
        roundtable::Outcome::NotApplied {  } => {  }
        roundtable::Outcome::MayBeApplied {  } => {  }
    } }
    fn _traits(it: roundtable::Outcome) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn start(nodes: usize) -> Result<roundtable::TestSwarm, roundtable::nodes::StartError> { is_send(<roundtable::TestSwarm>::start(nodes)).await }
    async fn start_with(nodes: usize, builder: roundtable::NodeBuilder) -> Result<roundtable::TestSwarm, roundtable::nodes::StartError> { is_send(<roundtable::TestSwarm>::start_with(nodes, builder)).await }
    async fn add_node(this: &mut roundtable::TestSwarm) -> Result<usize, roundtable::nodes::StartError> { is_send(<roundtable::TestSwarm>::add_node(this)).await }
    fn node(this: &roundtable::TestSwarm, number: usize) -> &roundtable::Node { <roundtable::TestSwarm>::node(this, number) }
    fn nodes(this: &roundtable::TestSwarm) -> impl std::iter::Iterator<Item = &roundtable::Node> { <roundtable::TestSwarm>::nodes(this) }
    async fn stop(this: &mut roundtable::TestSwarm, number: usize) { is_send(<roundtable::TestSwarm>::stop(this, number)).await }
    fn crash(this: &mut roundtable::TestSwarm, number: usize) { <roundtable::TestSwarm>::crash(this, number) }
    async fn pause(this: &mut roundtable::TestSwarm, number: usize) { is_send(<roundtable::TestSwarm>::pause(this, number)).await }
    fn resume(this: &mut roundtable::TestSwarm, number: usize) { <roundtable::TestSwarm>::resume(this, number) }
    async fn restart(this: &mut roundtable::TestSwarm, number: usize) -> Result<(), roundtable::nodes::StartError> { is_send(<roundtable::TestSwarm>::restart(this, number)).await }
    async fn cut_off(this: &mut roundtable::TestSwarm, numbers: &[usize]) { is_send(<roundtable::TestSwarm>::cut_off(this, numbers)).await }
    async fn heal(this: &mut roundtable::TestSwarm) { is_send(<roundtable::TestSwarm>::heal(this)).await }
    fn _traits(it: roundtable::TestSwarm) -> impl Send + Sync + Unpin + std::fmt::Debug + std::ops::Drop { it }
};

const _: () = {
    fn _variants(it: roundtable::backups::BackupError) { match it {
        roundtable::backups::BackupError::Partition { partition: _partition, error: _error } => { let _: roundtable::swarm::PartitionId = _partition; let _: roundtable::Error = _error; }
        roundtable::backups::BackupError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::backups::BackupError::Io { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::backups::BackupError::Dataset { name: _name, reason: _reason } => { let _: Vec<u8> = _name; let _: String = _reason; }
        _ => {}
    } }
    fn outcome(this: &roundtable::backups::BackupError) -> roundtable::Outcome { <roundtable::backups::BackupError>::outcome(this) }
    fn is_retryable(this: &roundtable::backups::BackupError) -> bool { <roundtable::backups::BackupError>::is_retryable(this) }
    fn _traits(it: roundtable::backups::BackupError) -> impl From<roundtable::Error> + From<std::io::Error> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::backups::BackupProgress) { let roundtable::backups::BackupProgress { partitions: _partitions, of: _of, keys: _keys, bytes: _bytes } = it; let _: u32 = _partitions; let _: u32 = _of; let _: u64 = _keys; let _: u64 = _bytes; }
    fn _traits(it: roundtable::backups::BackupProgress) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::backups::BackupSummary) { let roundtable::backups::BackupSummary { swarm: _swarm, name: _name, partitions: _partitions, keys: _keys, bytes: _bytes, highest: _highest, whole_transactions: _whole_transactions, datasets: _datasets, scripts: _scripts, left_out: _left_out, one_moment: _one_moment, missing: _missing, tickets: _tickets, .. } = it; let _: roundtable::swarm::SwarmId = _swarm; let _: String = _name; let _: u32 = _partitions; let _: u64 = _keys; let _: u64 = _bytes; let _: roundtable::keys::Version = _highest; let _: bool = _whole_transactions; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _left_out; let _: bool = _one_moment; let _: Vec<roundtable::swarm::PartitionId> = _missing; let _: u64 = _tickets; }
    fn _traits(it: roundtable::backups::BackupSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::backups::FileError) { match it {
        roundtable::backups::FileError::Io { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::backups::FileError::NotABackup {  } => {  }
        roundtable::backups::FileError::Format { 0: _0 } => { let _: u16 = _0; }
        roundtable::backups::FileError::Damaged { 0: _0 } => { let _: &'static str = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::backups::FileError) -> impl From<std::io::Error> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    const _: u64 = roundtable::backups::RESTORE_LEAP;
};

const _: () = {
    fn _variants(it: roundtable::backups::RestoreError) { match it {
        roundtable::backups::RestoreError::File { 0: _0 } => { let _: roundtable::backups::FileError = _0; }
        roundtable::backups::RestoreError::NotEmpty {  } => {  }
        roundtable::backups::RestoreError::Exhausted {  } => {  }
        roundtable::backups::RestoreError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::backups::RestoreError::Interrupted { keys: _keys, of: _of, error: _error } => { let _: u64 = _keys; let _: u64 = _of; let _: Box<roundtable::backups::RestoreError> = _error; }
        roundtable::backups::RestoreError::SameNameAndSecret {  } => {  }
        roundtable::backups::RestoreError::OriginalServes {  } => {  }
        roundtable::backups::RestoreError::Dataset { name: _name, reason: _reason } => { let _: Vec<u8> = _name; let _: String = _reason; }
        _ => {}
    } }
    fn outcome(this: &roundtable::backups::RestoreError) -> roundtable::Outcome { <roundtable::backups::RestoreError>::outcome(this) }
    fn is_retryable(this: &roundtable::backups::RestoreError) -> bool { <roundtable::backups::RestoreError>::is_retryable(this) }
    fn _traits(it: roundtable::backups::RestoreError) -> impl From<roundtable::Error> + From<roundtable::backups::FileError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::backups::RestoreProgress) { let roundtable::backups::RestoreProgress { verified: _verified, keys: _keys, of: _of } = it; let _: u64 = _verified; let _: u64 = _keys; let _: u64 = _of; }
    fn _traits(it: roundtable::backups::RestoreProgress) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::backups::RestoreSummary) { let roundtable::backups::RestoreSummary { swarm: _swarm, name: _name, keys: _keys, before: _before, kept: _kept, expired: _expired, above: _above, datasets: _datasets, scripts: _scripts, datasets_kept: _datasets_kept, stale: _stale, missing: _missing, tickets: _tickets, .. } = it; let _: roundtable::swarm::SwarmId = _swarm; let _: String = _name; let _: u64 = _keys; let _: u64 = _before; let _: u64 = _kept; let _: Option<u64> = _expired; let _: roundtable::keys::Version = _above; let _: u64 = _datasets; let _: u64 = _scripts; let _: u64 = _datasets_kept; let _: bool = _stale; let _: Vec<roundtable::swarm::PartitionId> = _missing; let _: u64 = _tickets; }
    fn _traits(it: roundtable::backups::RestoreSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::backups::RestoredTickets) { let roundtable::backups::RestoredTickets { tickets: _tickets, has_same_secret: _has_same_secret, unconfirmed: _unconfirmed, .. } = it; let _: std::collections::BTreeMap<roundtable::tickets::TicketId, roundtable::tickets::Grant> = _tickets; let _: bool = _has_same_secret; let _: std::collections::BTreeSet<roundtable::swarm::NodeId> = _unconfirmed; }
    fn _traits(it: roundtable::backups::RestoredTickets) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::channels::Message) { let roundtable::channels::Message { channel: _channel, payload: _payload, .. } = it; let _: Vec<u8> = _channel; let _: Vec<u8> = _payload; }
    fn _traits(it: roundtable::channels::Message) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::channels::Subscription) -> impl Send + Sync + Unpin + futures::stream::Stream + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn and(this: roundtable::channels::SubscriptionBuilder, channel: impl AsRef<[u8]>) -> roundtable::channels::SubscriptionBuilder { <roundtable::channels::SubscriptionBuilder>::and(this, channel) }
    fn patterns(this: roundtable::channels::SubscriptionBuilder) -> roundtable::channels::SubscriptionBuilder { <roundtable::channels::SubscriptionBuilder>::patterns(this) }
    fn report_gaps(this: roundtable::channels::SubscriptionBuilder) -> roundtable::channels::SubscriptionBuilder { <roundtable::channels::SubscriptionBuilder>::report_gaps(this) }
    fn _traits(it: roundtable::channels::SubscriptionBuilder) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn list(this: &roundtable::collections::Database, key: impl AsRef<[u8]>) -> roundtable::collections::List { <roundtable::collections::Database>::list(this, key) }
    fn set(this: &roundtable::collections::Database, key: impl AsRef<[u8]>) -> roundtable::collections::Set { <roundtable::collections::Database>::set(this, key) }
    fn hash(this: &roundtable::collections::Database, key: impl AsRef<[u8]>) -> roundtable::collections::Hash { <roundtable::collections::Database>::hash(this, key) }
    fn sorted_set(this: &roundtable::collections::Database, key: impl AsRef<[u8]>) -> roundtable::collections::SortedSet { <roundtable::collections::Database>::sorted_set(this, key) }
    async fn get(this: &roundtable::collections::Database, key: impl Send + AsRef<[u8]>) -> Result<Option<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::collections::Database>::get(this, key)).await }
    async fn put(this: &roundtable::collections::Database, key: impl Send + AsRef<[u8]>, value: impl Send + AsRef<[u8]>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::collections::Database>::put(this, key, value)).await }
    async fn delete(this: &roundtable::collections::Database, key: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Database>::delete(this, key)).await }
    fn _traits(it: roundtable::collections::Database) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn insert(this: &roundtable::collections::Hash, field: impl Send + AsRef<[u8]>, value: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::insert(this, field, value)).await }
    async fn increment(this: &roundtable::collections::Hash, field: impl Send + AsRef<[u8]>, by: i64) -> Result<i64, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::increment(this, field, by)).await }
    async fn remove(this: &roundtable::collections::Hash, field: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::remove(this, field)).await }
    async fn get(this: &roundtable::collections::Hash, field: impl Send + AsRef<[u8]>) -> Result<Option<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::get(this, field)).await }
    async fn entries(this: &roundtable::collections::Hash) -> Result<std::collections::BTreeMap<Vec<u8>, Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::entries(this)).await }
    async fn len(this: &roundtable::collections::Hash) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::len(this)).await }
    async fn is_empty(this: &roundtable::collections::Hash) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Hash>::is_empty(this)).await }
    fn _traits(it: roundtable::collections::Hash) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn push_back(this: &roundtable::collections::List, element: impl Send + AsRef<[u8]>) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::collections::List>::push_back(this, element)).await }
    async fn push_front(this: &roundtable::collections::List, element: impl Send + AsRef<[u8]>) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::collections::List>::push_front(this, element)).await }
    fn pop_front(this: &roundtable::collections::List) -> roundtable::collections::Take { <roundtable::collections::List>::pop_front(this) }
    fn pop_back(this: &roundtable::collections::List) -> roundtable::collections::Take { <roundtable::collections::List>::pop_back(this) }
    fn move_to(this: &roundtable::collections::List, other: &roundtable::collections::List) -> roundtable::collections::Take { <roundtable::collections::List>::move_to(this, other) }
    async fn remove(this: &roundtable::collections::List, element: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::List>::remove(this, element)).await }
    async fn range(this: &roundtable::collections::List, positions: impl Send + std::ops::RangeBounds<usize>) -> Result<Vec<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::collections::List>::range(this, positions)).await }
    async fn len(this: &roundtable::collections::List) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::collections::List>::len(this)).await }
    async fn is_empty(this: &roundtable::collections::List) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::List>::is_empty(this)).await }
    fn _traits(it: roundtable::collections::List) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn insert(this: &roundtable::collections::Set, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Set>::insert(this, member)).await }
    async fn remove(this: &roundtable::collections::Set, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Set>::remove(this, member)).await }
    async fn contains(this: &roundtable::collections::Set, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Set>::contains(this, member)).await }
    async fn members(this: &roundtable::collections::Set) -> Result<std::collections::BTreeSet<Vec<u8>>, roundtable::KeyError> { is_send(<roundtable::collections::Set>::members(this)).await }
    async fn len(this: &roundtable::collections::Set) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::collections::Set>::len(this)).await }
    async fn is_empty(this: &roundtable::collections::Set) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::Set>::is_empty(this)).await }
    fn _traits(it: roundtable::collections::Set) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn insert(this: &roundtable::collections::SortedSet, member: impl Send + AsRef<[u8]>, score: f64) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::insert(this, member, score)).await }
    async fn increment(this: &roundtable::collections::SortedSet, member: impl Send + AsRef<[u8]>, by: f64) -> Result<f64, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::increment(this, member, by)).await }
    async fn remove(this: &roundtable::collections::SortedSet, member: impl Send + AsRef<[u8]>) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::remove(this, member)).await }
    async fn pop_first(this: &roundtable::collections::SortedSet) -> Result<Option<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::pop_first(this)).await }
    async fn pop_last(this: &roundtable::collections::SortedSet) -> Result<Option<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::pop_last(this)).await }
    async fn score(this: &roundtable::collections::SortedSet, member: impl Send + AsRef<[u8]>) -> Result<Option<f64>, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::score(this, member)).await }
    async fn range(this: &roundtable::collections::SortedSet, positions: impl Send + std::ops::RangeBounds<usize>) -> Result<Vec<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::range(this, positions)).await }
    async fn range_by_score(this: &roundtable::collections::SortedSet, scores: impl Send + std::ops::RangeBounds<f64>) -> Result<Vec<(Vec<u8>, f64)>, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::range_by_score(this, scores)).await }
    async fn len(this: &roundtable::collections::SortedSet) -> Result<usize, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::len(this)).await }
    async fn is_empty(this: &roundtable::collections::SortedSet) -> Result<bool, roundtable::KeyError> { is_send(<roundtable::collections::SortedSet>::is_empty(this)).await }
    fn _traits(it: roundtable::collections::SortedSet) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn wait(this: roundtable::collections::Take, wait: std::time::Duration) -> roundtable::collections::Take { <roundtable::collections::Take>::wait(this, wait) }
    fn _traits(it: roundtable::collections::Take) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn _traits(it: roundtable::computing::AllValues<'static>) -> impl Unpin + std::fmt::Debug + std::iter::Iterator { it }
};

const _: () = {
    const _: u64 = roundtable::computing::DEFAULT_JOB_MEMORY;
};

const _: () = {
    fn _fields(it: roundtable::computing::FailedRecord) { let roundtable::computing::FailedRecord { record: _record, error: _error, .. } = it; let _: Vec<u8> = _record; let _: String = _error; }
    fn _traits(it: roundtable::computing::FailedRecord) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn argument<A>(this: roundtable::computing::Job, argument: impl roundtable::keys::IntoBytes<A>) -> roundtable::computing::Job { <roundtable::computing::Job>::argument(this, argument) }
    fn input<D>(this: roundtable::computing::Job, dataset: impl roundtable::keys::IntoBytes<D>) -> roundtable::computing::Job { <roundtable::computing::Job>::input(this, dataset) }
    fn keys<P>(this: roundtable::computing::Job, prefix: impl roundtable::keys::IntoBytes<P>) -> roundtable::computing::Job { <roundtable::computing::Job>::keys(this, prefix) }
    fn output<D>(this: roundtable::computing::Job, dataset: impl roundtable::keys::IntoBytes<D>) -> roundtable::computing::Job { <roundtable::computing::Job>::output(this, dataset) }
    fn format(this: roundtable::computing::Job, format: roundtable::datasets::Format) -> roundtable::computing::Job { <roundtable::computing::Job>::format(this, format) }
    fn limits(this: roundtable::computing::Job, limits: roundtable::computing::Limits) -> roundtable::computing::Job { <roundtable::computing::Job>::limits(this, limits) }
    fn records_per_task(this: roundtable::computing::Job, records: std::num::NonZeroU32) -> roundtable::computing::Job { <roundtable::computing::Job>::records_per_task(this, records) }
    fn keep_going(this: roundtable::computing::Job) -> roundtable::computing::Job { <roundtable::computing::Job>::keep_going(this) }
    fn run<P: std::ops::FnMut(roundtable::computing::JobProgress) + Send>(this: &roundtable::computing::Job, progress: P) -> impl std::future::Future<Output = Result<roundtable::computing::JobSummary, roundtable::computing::JobError>> + Send + use<P> { <roundtable::computing::Job>::run(this, progress) }
    fn collect<P: std::ops::FnMut(roundtable::computing::JobProgress) + Send>(this: &roundtable::computing::Job, progress: P) -> impl std::future::Future<Output = Result<(Vec<Vec<u8>>, roundtable::computing::JobSummary), roundtable::computing::JobError>> + Send + use<P> { <roundtable::computing::Job>::collect(this, progress) }
    async fn cancel(this: &roundtable::computing::Job) { is_send(<roundtable::computing::Job>::cancel(this)).await }
    fn _traits(it: roundtable::computing::Job) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::JobError) { match it {
        roundtable::computing::JobError::Name { 0: _0 } => { let _: roundtable::computing::ProgramNameError = _0; }
        roundtable::computing::JobError::NoInput {  } => {  }
        roundtable::computing::JobError::NoOutput {  } => {  }
        roundtable::computing::JobError::Limit { 0: _0 } => { let _: &'static str = _0; }
        roundtable::computing::JobError::Limits {  } => {  }
        roundtable::computing::JobError::Dataset { 0: _0 } => { let _: roundtable::datasets::DatasetError = _0; }
        roundtable::computing::JobError::NoNode {  } => {  }
        roundtable::computing::JobError::NoProgram { program: _program, nodes: _nodes } => { let _: String = _program; let _: Vec<roundtable::swarm::NodeId> = _nodes; }
        roundtable::computing::JobError::Program { 0: _0 } => { let _: roundtable::computing::ProgramError = _0; }
        roundtable::computing::JobError::Versions { program: _program, one: _one, other: _other } => { let _: String = _program; let _: u32 = _one; let _: u32 = _other; }
        roundtable::computing::JobError::Task { attempts: _attempts, error: _error } => { let _: u32 = _attempts; let _: roundtable::computing::WorkError = _error; }
        roundtable::computing::JobError::Wrong { 0: _0 } => { let _: &'static str = _0; }
        roundtable::computing::JobError::Unsupported { 0: _0 } => { let _: &'static str = _0; }
        roundtable::computing::JobError::TooManyTasks {  } => {  }
        roundtable::computing::JobError::Record { 0: _0 } => { let _: roundtable::computing::FailedRecord = _0; }
        roundtable::computing::JobError::Spool { 0: _0 } => { let _: String = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::computing::JobError) -> roundtable::Outcome { <roundtable::computing::JobError>::outcome(this) }
    fn is_retryable(this: &roundtable::computing::JobError) -> bool { <roundtable::computing::JobError>::is_retryable(this) }
    fn _traits(it: roundtable::computing::JobError) -> impl Clone + From<roundtable::Error> + From<roundtable::computing::ProgramNameError> + From<roundtable::datasets::DatasetError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::computing::JobProgress) { let roundtable::computing::JobProgress { stage: _stage, bytes: _bytes, of: _of, tasks: _tasks, local: _local, ranges: _ranges, again: _again, second_attempts: _second_attempts, failed: _failed, is_command: _is_command, .. } = it; let _: roundtable::computing::JobStage = _stage; let _: u64 = _bytes; let _: u64 = _of; let _: (usize, usize) = _tasks; let _: usize = _local; let _: (usize, usize) = _ranges; let _: u64 = _again; let _: u64 = _second_attempts; let _: usize = _failed; let _: bool = _is_command; }
    fn _traits(it: roundtable::computing::JobProgress) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::JobStage) { match it {
        roundtable::computing::JobStage::Mapping {  } => {  }
        roundtable::computing::JobStage::Reducing {  } => {  }
    } }
    fn _traits(it: roundtable::computing::JobStage) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::computing::JobSummary) { let roundtable::computing::JobSummary { output: _output, input_records: _input_records, records: _records, pairs: _pairs, combined_pairs: _combined_pairs, tasks: _tasks, local: _local, again: _again, second_attempts: _second_attempts, fetched_blocks: _fetched_blocks, moved_bytes: _moved_bytes, without: _without, members: _members, failed: _failed, is_command: _is_command, .. } = it; let _: Option<roundtable::datasets::DatasetSummary> = _output; let _: u64 = _input_records; let _: u64 = _records; let _: u64 = _pairs; let _: u64 = _combined_pairs; let _: (usize, usize) = _tasks; let _: usize = _local; let _: u64 = _again; let _: u64 = _second_attempts; let _: u64 = _fetched_blocks; let _: u64 = _moved_bytes; let _: Vec<roundtable::swarm::NodeId> = _without; let _: Vec<roundtable::swarm::NodeId> = _members; let _: Vec<roundtable::computing::FailedRecord> = _failed; let _: bool = _is_command; }
    fn _traits(it: roundtable::computing::JobSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::computing::Limits) { let roundtable::computing::Limits { fuel: _fuel, memory_bytes: _memory_bytes, time_ms: _time_ms, output_bytes: _output_bytes } = it; let _: u64 = _fuel; let _: u64 = _memory_bytes; let _: u64 = _time_ms; let _: u64 = _output_bytes; }
    fn are_possible(this: &roundtable::computing::Limits) -> bool { <roundtable::computing::Limits>::are_possible(this) }
    fn _traits(it: roundtable::computing::Limits) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: u64 = roundtable::computing::MIN_JOB_MEMORY;
};

const _: () = {
    fn _fields(it: roundtable::computing::Order) { let roundtable::computing::Order { key: _key, numeric: _numeric, reverse: _reverse, unique: _unique, stable: _stable } = it; let _: roundtable::computing::SortKey = _key; let _: bool = _numeric; let _: bool = _reverse; let _: bool = _unique; let _: bool = _stable; }
    fn needs_positions(this: &roundtable::computing::Order) -> bool { <roundtable::computing::Order>::needs_positions(this) }
    fn is_whole(this: &roundtable::computing::Order) -> bool { <roundtable::computing::Order>::is_whole(this) }
    fn key_of<'a>(this: &'static roundtable::computing::Order, format: roundtable::datasets::Format, record: &'a [u8], made: &'a mut Vec<u8>) -> &'a [u8] { <roundtable::computing::Order>::key_of(this, format, record, made) }
    fn keys(this: &roundtable::computing::Order, one: &[u8], other: &[u8]) -> std::cmp::Ordering { <roundtable::computing::Order>::keys(this, one, other) }
    fn _traits(it: roundtable::computing::Order) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn pair(this: &'static mut roundtable::computing::PairSink<'static>, key: &[u8], value: &[u8]) { <roundtable::computing::PairSink<'static>>::pair(this, key, value) }
    fn record(this: &'static mut roundtable::computing::PairSink<'static>, record: &[u8]) { <roundtable::computing::PairSink<'static>>::record(this, record) }
    fn argument(this: &'static roundtable::computing::PairSink<'static>, at: usize) -> Option<&[u8]> { <roundtable::computing::PairSink<'static>>::argument(this, at) }
    fn fail(this: &'static mut roundtable::computing::PairSink<'static>, text: impl std::fmt::Display) { <roundtable::computing::PairSink<'static>>::fail(this, text) }
    fn _traits(it: roundtable::computing::PairSink<'static>) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe { it }
};

const _: () = {
    fn new(name: impl Into<String>, version: u32) -> roundtable::computing::Program { <roundtable::computing::Program>::new(name, version) }
    fn map(this: roundtable::computing::Program, map: impl std::ops::Fn(&[u8], &mut roundtable::computing::PairSink<'_>) + Send + Sync + 'static) -> roundtable::computing::Program { <roundtable::computing::Program>::map(this, map) }
    fn reduce(this: roundtable::computing::Program, reduce: impl std::ops::Fn(&[u8], roundtable::computing::AllValues<'_>, &mut roundtable::computing::RecordSink<'_>) + Send + Sync + 'static) -> roundtable::computing::Program { <roundtable::computing::Program>::reduce(this, reduce) }
    fn name(this: &roundtable::computing::Program) -> &roundtable::computing::ProgramName { <roundtable::computing::Program>::name(this) }
    fn _traits(it: roundtable::computing::Program) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::ProgramError) { match it {
        roundtable::computing::ProgramError::Failed { 0: _0 } => { let _: String = _0; }
        roundtable::computing::ProgramError::Arguments { 0: _0 } => { let _: String = _0; }
        roundtable::computing::ProgramError::Trapped { 0: _0 } => { let _: String = _0; }
        roundtable::computing::ProgramError::OutOfFuel { limit: _limit } => { let _: u64 = _limit; }
        roundtable::computing::ProgramError::OutOfTime { limit_ms: _limit_ms } => { let _: u64 = _limit_ms; }
        roundtable::computing::ProgramError::OutOfMemory { limit: _limit } => { let _: u64 = _limit; }
        roundtable::computing::ProgramError::TooMuchOutput { limit: _limit } => { let _: u64 = _limit; }
        roundtable::computing::ProgramError::BadOutput { 0: _0 } => { let _: String = _0; }
        roundtable::computing::ProgramError::GroupTooLong { key: _key, bytes: _bytes } => { let _: String = _key; let _: u64 = _bytes; }
        roundtable::computing::ProgramError::Component { 0: _0 } => { let _: String = _0; }
        _ => {}
    } }
    fn failed(text: impl std::fmt::Display) -> roundtable::computing::ProgramError { <roundtable::computing::ProgramError>::failed(text) }
    fn arguments(text: impl std::fmt::Display) -> roundtable::computing::ProgramError { <roundtable::computing::ProgramError>::arguments(text) }
    fn trapped(text: impl std::fmt::Display) -> roundtable::computing::ProgramError { <roundtable::computing::ProgramError>::trapped(text) }
    fn component(text: impl std::fmt::Display) -> roundtable::computing::ProgramError { <roundtable::computing::ProgramError>::component(text) }
    fn bad_output(text: impl std::fmt::Display) -> roundtable::computing::ProgramError { <roundtable::computing::ProgramError>::bad_output(text) }
    fn _traits(it: roundtable::computing::ProgramError) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::computing::ProgramName) { let roundtable::computing::ProgramName { name: _name, version: _version } = it; let _: String = _name; let _: Option<u32> = _version; }
    fn is_sound(this: &roundtable::computing::ProgramName) -> bool { <roundtable::computing::ProgramName>::is_sound(this) }
    fn _traits(it: roundtable::computing::ProgramName) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _traits(it: roundtable::computing::ProgramNameError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::ProgramRef) { match it {
        roundtable::computing::ProgramRef::Named { name: _name, version: _version } => { let _: String = _name; let _: Option<u32> = _version; }
        roundtable::computing::ProgramRef::Uploaded { sha256: _sha256 } => { let _: [u8; 32] = _sha256; }
    } }
    fn _traits(it: roundtable::computing::ProgramRef) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::ProgramSite) { match it {
        roundtable::computing::ProgramSite::Start {  } => {  }
        roundtable::computing::ProgramSite::Block { 0: _0 } => { let _: u32 = _0; }
        roundtable::computing::ProgramSite::Partition { 0: _0 } => { let _: roundtable::swarm::PartitionId = _0; }
        roundtable::computing::ProgramSite::Range { 0: _0 } => { let _: u32 = _0; }
    } }
    fn _traits(it: roundtable::computing::ProgramSite) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::ProgramsError) { match it {
        roundtable::computing::ProgramsError::Name { 0: _0 } => { let _: roundtable::computing::ProgramName = _0; }
        roundtable::computing::ProgramsError::Twice { 0: _0 } => { let _: roundtable::computing::ProgramName = _0; }
        roundtable::computing::ProgramsError::Open {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::computing::ProgramsError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn record(this: &'static mut roundtable::computing::RecordSink<'static>, record: &[u8]) { <roundtable::computing::RecordSink<'static>>::record(this, record) }
    fn argument(this: &'static roundtable::computing::RecordSink<'static>, at: usize) -> Option<&[u8]> { <roundtable::computing::RecordSink<'static>>::argument(this, at) }
    fn fail(this: &'static mut roundtable::computing::RecordSink<'static>, text: impl std::fmt::Display) { <roundtable::computing::RecordSink<'static>>::fail(this, text) }
    fn _traits(it: roundtable::computing::RecordSink<'static>) -> impl Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn run<P: std::ops::FnMut(roundtable::computing::SortProgress) + Send>(this: &roundtable::computing::Sort, progress: P) -> impl std::future::Future<Output = Result<roundtable::computing::SortSummary, roundtable::computing::SortError>> + Send + use<P> { <roundtable::computing::Sort>::run(this, progress) }
    async fn cancel(this: &roundtable::computing::Sort) { is_send(<roundtable::computing::Sort>::cancel(this)).await }
    fn _traits(it: roundtable::computing::Sort) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::SortError) { match it {
        roundtable::computing::SortError::Dataset { 0: _0 } => { let _: roundtable::datasets::DatasetError = _0; }
        roundtable::computing::SortError::Task { attempts: _attempts, error: _error } => { let _: u32 = _attempts; let _: roundtable::computing::WorkError = _error; }
        roundtable::computing::SortError::NoNode {  } => {  }
        roundtable::computing::SortError::Wrong { 0: _0 } => { let _: &'static str = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::computing::SortError) -> roundtable::Outcome { <roundtable::computing::SortError>::outcome(this) }
    fn is_retryable(this: &roundtable::computing::SortError) -> bool { <roundtable::computing::SortError>::is_retryable(this) }
    fn _traits(it: roundtable::computing::SortError) -> impl Clone + From<roundtable::Error> + From<roundtable::datasets::DatasetError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::SortKey) { match it {
        roundtable::computing::SortKey::Whole {  } => {  }
        roundtable::computing::SortKey::Fields { first: _first, last: _last } => { let _: u32 = _first; let _: u32 = _last; }
        roundtable::computing::SortKey::Bytes { first: _first, last: _last } => { let _: u32 = _first; let _: u32 = _last; }
    } }
    fn is_sound(this: roundtable::computing::SortKey) -> bool { <roundtable::computing::SortKey>::is_sound(this) }
    fn _traits(it: roundtable::computing::SortKey) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _fields(it: roundtable::computing::SortProgress) { let roundtable::computing::SortProgress { stage: _stage, bytes: _bytes, of: _of, again: _again } = it; let _: roundtable::computing::SortStage = _stage; let _: u64 = _bytes; let _: u64 = _of; let _: u64 = _again; }
    fn _traits(it: roundtable::computing::SortProgress) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::SortStage) { match it {
        roundtable::computing::SortStage::Sampling {  } => {  }
        roundtable::computing::SortStage::Sorting {  } => {  }
        roundtable::computing::SortStage::Merging {  } => {  }
    } }
    fn _traits(it: roundtable::computing::SortStage) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::computing::SortSummary) { let roundtable::computing::SortSummary { output: _output, records: _records, dropped: _dropped, tasks: _tasks, again: _again, fetched_blocks: _fetched_blocks, moved_bytes: _moved_bytes, .. } = it; let _: roundtable::datasets::DatasetSummary = _output; let _: u64 = _records; let _: u64 = _dropped; let _: (usize, usize) = _tasks; let _: u64 = _again; let _: u64 = _fetched_blocks; let _: u64 = _moved_bytes; }
    fn _traits(it: roundtable::computing::SortSummary) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::UploadError) { match it {
        roundtable::computing::UploadError::Program { 0: _0 } => { let _: roundtable::computing::ProgramError = _0; }
        roundtable::computing::UploadError::Dataset { 0: _0 } => { let _: roundtable::datasets::DatasetError = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::computing::UploadError) -> roundtable::Outcome { <roundtable::computing::UploadError>::outcome(this) }
    fn is_retryable(this: &roundtable::computing::UploadError) -> bool { <roundtable::computing::UploadError>::is_retryable(this) }
    fn _traits(it: roundtable::computing::UploadError) -> impl Clone + From<roundtable::computing::ProgramError> + From<roundtable::datasets::DatasetError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::computing::Value<'static>) -> impl AsRef<[u8]> + Clone + Send + Sync + Unpin + std::borrow::Borrow<[u8]> + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::ops::Deref + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::computing::WorkError) { match it {
        roundtable::computing::WorkError::NoRun {  } => {  }
        roundtable::computing::WorkError::RunLost { task: _task } => { let _: u32 = _task; }
        roundtable::computing::WorkError::BlockMissing { number: _number } => { let _: u32 = _number; }
        roundtable::computing::WorkError::DiskFull {  } => {  }
        roundtable::computing::WorkError::NotWritten { 0: _0 } => { let _: String = _0; }
        roundtable::computing::WorkError::Limit {  } => {  }
        roundtable::computing::WorkError::UnexpectedAnswer {  } => {  }
        roundtable::computing::WorkError::Disk { 0: _0 } => { let _: String = _0; }
        roundtable::computing::WorkError::Refused { 0: _0 } => { let _: String = _0; }
        roundtable::computing::WorkError::Ended {  } => {  }
        roundtable::computing::WorkError::NoProgram {  } => {  }
        roundtable::computing::WorkError::Program { site: _site, error: _error } => { let _: roundtable::computing::ProgramSite = _site; let _: roundtable::computing::ProgramError = _error; }
        roundtable::computing::WorkError::NotRead { partition: _partition, reason: _reason } => { let _: roundtable::swarm::PartitionId = _partition; let _: String = _reason; }
        roundtable::computing::WorkError::TooLong {  } => {  }
        roundtable::computing::WorkError::NoKeys {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::computing::WorkError) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn sum(values: impl std::iter::IntoIterator<Item: AsRef<[u8]>>) -> u64 { roundtable::computing::sum(values) }
};

const _: () = {
    fn _fields(it: roundtable::datasets::BlockInfo) { let roundtable::datasets::BlockInfo { number: _number, length: _length, records: _records, checksum: _checksum } = it; let _: u32 = _number; let _: u32 = _length; let _: u32 = _records; let _: u32 = _checksum; }
    fn _traits(it: roundtable::datasets::BlockInfo) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::datasets::BlockRecords<'static>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::iter::Iterator + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::datasets::BlockRefusal) { match it {
        roundtable::datasets::BlockRefusal::NoBlock {  } => {  }
        roundtable::datasets::BlockRefusal::Full { limit: _limit } => { let _: u64 = _limit; }
        roundtable::datasets::BlockRefusal::Leaving {  } => {  }
        roundtable::datasets::BlockRefusal::Mismatch {  } => {  }
        roundtable::datasets::BlockRefusal::Limit {  } => {  }
        roundtable::datasets::BlockRefusal::Disk { 0: _0 } => { let _: String = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::datasets::BlockRefusal) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::datasets::CutError) { let roundtable::datasets::CutError { record: _record, error: _error } = it; let _: u64 = _record; let _: roundtable::datasets::RecordError = _error; }
    fn _traits(it: roundtable::datasets::CutError) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn name(this: &roundtable::datasets::Dataset) -> &[u8] { <roundtable::datasets::Dataset>::name(this) }
    async fn info(this: &roundtable::datasets::Dataset) -> Result<Option<roundtable::datasets::SealedDataset>, roundtable::Error> { is_send(<roundtable::datasets::Dataset>::info(this)).await }
    async fn create(this: &roundtable::datasets::Dataset, format: roundtable::datasets::Format) -> Result<roundtable::datasets::DatasetWriter, roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::Dataset>::create(this, format)).await }
    async fn replace(this: &roundtable::datasets::Dataset, format: roundtable::datasets::Format) -> Result<roundtable::datasets::DatasetWriter, roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::Dataset>::replace(this, format)).await }
    async fn replace_if_version(this: &roundtable::datasets::Dataset, expected: Option<roundtable::keys::Version>, format: roundtable::datasets::Format) -> Result<roundtable::datasets::DatasetWriter, roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::Dataset>::replace_if_version(this, expected, format)).await }
    async fn read(this: &roundtable::datasets::Dataset) -> Result<roundtable::datasets::DatasetReader, roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::Dataset>::read(this)).await }
    async fn remove(this: &roundtable::datasets::Dataset) -> Result<bool, roundtable::Error> { is_send(<roundtable::datasets::Dataset>::remove(this)).await }
    fn _traits(it: roundtable::datasets::Dataset) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::datasets::DatasetError) { match it {
        roundtable::datasets::DatasetError::Exists {  } => {  }
        roundtable::datasets::DatasetError::NotFound {  } => {  }
        roundtable::datasets::DatasetError::Data { 0: _0 } => { let _: roundtable::datasets::CutError = _0; }
        roundtable::datasets::DatasetError::Record { 0: _0 } => { let _: roundtable::datasets::Format = _0; }
        roundtable::datasets::DatasetError::TooLong {  } => {  }
        roundtable::datasets::DatasetError::TooMany {  } => {  }
        roundtable::datasets::DatasetError::NotKept { stored: _stored, needed: _needed, reason: _reason } => { let _: usize = _stored; let _: usize = _needed; let _: Option<roundtable::datasets::BlockRefusal> = _reason; }
        roundtable::datasets::DatasetError::BlockMissing { number: _number } => { let _: u32 = _number; }
        roundtable::datasets::DatasetError::Dissolved {  } => {  }
        roundtable::datasets::DatasetError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::datasets::DatasetError::Removed {  } => {  }
        roundtable::datasets::DatasetError::Replaced {  } => {  }
        roundtable::datasets::DatasetError::Conflict { version: _version } => { let _: Option<roundtable::keys::Version> = _version; }
        roundtable::datasets::DatasetError::NoRecords {  } => {  }
        _ => {}
    } }
    fn outcome(this: &roundtable::datasets::DatasetError) -> roundtable::Outcome { <roundtable::datasets::DatasetError>::outcome(this) }
    fn is_retryable(this: &roundtable::datasets::DatasetError) -> bool { <roundtable::datasets::DatasetError>::is_retryable(this) }
    fn _traits(it: roundtable::datasets::DatasetError) -> impl Clone + From<roundtable::Error> + From<roundtable::datasets::CutError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::datasets::DatasetId) { let roundtable::datasets::DatasetId { 0: _0 } = it; let _: u128 = _0; }
    fn _traits(it: roundtable::datasets::DatasetId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn summary(this: &roundtable::datasets::DatasetReader) -> roundtable::datasets::DatasetSummary { <roundtable::datasets::DatasetReader>::summary(this) }
    fn version(this: &roundtable::datasets::DatasetReader) -> roundtable::keys::Version { <roundtable::datasets::DatasetReader>::version(this) }
    fn blocks(this: roundtable::datasets::DatasetReader) -> impl futures::stream::Stream<Item = Result<bytes::Bytes, roundtable::datasets::DatasetError>> + Send + 'static { <roundtable::datasets::DatasetReader>::blocks(this) }
    fn _traits(it: roundtable::datasets::DatasetReader) -> impl Send + Sync + Unpin + std::fmt::Debug + tokio::io::AsyncRead { it }
};

const _: () = {
    fn _fields(it: roundtable::datasets::DatasetSummary) { let roundtable::datasets::DatasetSummary { id: _id, format: _format, blocks: _blocks, records: _records, bytes: _bytes } = it; let _: roundtable::datasets::DatasetId = _id; let _: roundtable::datasets::Format = _format; let _: u32 = _blocks; let _: u64 = _records; let _: u64 = _bytes; }
    fn _traits(it: roundtable::datasets::DatasetSummary) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn or_bytes(this: roundtable::datasets::DatasetWriter) -> roundtable::datasets::DatasetWriter { <roundtable::datasets::DatasetWriter>::or_bytes(this) }
    async fn write(this: &mut roundtable::datasets::DatasetWriter, bytes: &[u8]) -> Result<(), roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::DatasetWriter>::write(this, bytes)).await }
    async fn write_record(this: &mut roundtable::datasets::DatasetWriter, content: &[u8]) -> Result<(), roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::DatasetWriter>::write_record(this, content)).await }
    fn kept_bytes(this: &roundtable::datasets::DatasetWriter) -> u64 { <roundtable::datasets::DatasetWriter>::kept_bytes(this) }
    async fn finish(this: roundtable::datasets::DatasetWriter) -> Result<roundtable::datasets::DatasetSummary, roundtable::datasets::DatasetError> { is_send(<roundtable::datasets::DatasetWriter>::finish(this)).await }
    async fn abort(this: roundtable::datasets::DatasetWriter) { is_send(<roundtable::datasets::DatasetWriter>::abort(this)).await }
    fn _traits(it: roundtable::datasets::DatasetWriter) -> impl Send + Sync + Unpin + std::fmt::Debug + tokio::io::AsyncWrite { it }
};

const _: () = {
    fn _variants(it: roundtable::datasets::Format) { match it {
        roundtable::datasets::Format::Lines {  } => {  }
        roundtable::datasets::Format::Records {  } => {  }
        roundtable::datasets::Format::Csv {  } => {  }
        roundtable::datasets::Format::Bytes {  } => {  }
        _ => {}
    } }
    fn append(this: roundtable::datasets::Format, out: &mut Vec<u8>, content: &[u8]) { <roundtable::datasets::Format>::append(this, out, content) }
    fn encoded_len(this: roundtable::datasets::Format, content: &[u8]) -> usize { <roundtable::datasets::Format>::encoded_len(this, content) }
    fn records(this: roundtable::datasets::Format, block: &[u8]) -> roundtable::datasets::BlockRecords<'_> { <roundtable::datasets::Format>::records(this, block) }
    fn name(this: roundtable::datasets::Format) -> &'static str { <roundtable::datasets::Format>::name(this) }
    fn _traits(it: roundtable::datasets::Format) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::datasets::RecordError) { match it {
        roundtable::datasets::RecordError::TooLong {  } => {  }
        roundtable::datasets::RecordError::CutShort {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::datasets::RecordError) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::datasets::SealedDataset) { let roundtable::datasets::SealedDataset { version: _version, summary: _summary, blocks: _blocks } = it; let _: roundtable::keys::Version = _version; let _: roundtable::datasets::DatasetSummary = _summary; let _: Option<Vec<roundtable::datasets::BlockInfo>> = _blocks; }
    fn _traits(it: roundtable::datasets::SealedDataset) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::http::Access) { let roundtable::http::Access { token: _token, hosts: _hosts } = it; let _: roundtable::http::Token = _token; let _: Vec<String> = _hosts; }
    fn _traits(it: roundtable::http::Access) -> impl Clone + Default + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::http::BindError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    const _: u16 = roundtable::http::DEFAULT_PORT;
};

const _: () = {
    async fn bind(address: roundtable::http::Address, access: roundtable::http::Access) -> Result<roundtable::http::Listener, roundtable::http::BindError> { is_send(<roundtable::http::Listener>::bind(address, access)).await }
    fn tls(this: roundtable::http::Listener, certificate: roundtable::tls::Certificate) -> roundtable::http::Listener { <roundtable::http::Listener>::tls(this, certificate) }
    fn serve(this: roundtable::http::Listener, client: &roundtable::Client) -> roundtable::http::Server { <roundtable::http::Listener>::serve(this, client) }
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
    fn _fields(it: roundtable::keys::BulkError) { let roundtable::keys::BulkError { done: _done, key: _key, cause: _cause, .. } = it; let _: u64 = _done; let _: Option<Vec<u8>> = _key; let _: roundtable::Error = _cause; }
    fn may_have_done_more(this: &roundtable::keys::BulkError) -> bool { <roundtable::keys::BulkError>::may_have_done_more(this) }
    fn outcome(this: &roundtable::keys::BulkError) -> roundtable::Outcome { <roundtable::keys::BulkError>::outcome(this) }
    fn is_retryable(this: &roundtable::keys::BulkError) -> bool { <roundtable::keys::BulkError>::is_retryable(this) }
    fn _traits(it: roundtable::keys::BulkError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::keys::CacheStats) { let roundtable::keys::CacheStats { hits: _hits, misses: _misses, recalls: _recalls, bytes: _bytes, .. } = it; let _: u64 = _hits; let _: u64 = _misses; let _: u64 = _recalls; let _: usize = _bytes; }
    fn _traits(it: roundtable::keys::CacheStats) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    use roundtable::keys::*;
    fn _same(it: roundtable::keys::Changes) -> futures::stream::BoxStream<'static, Result<roundtable::keys::KeyChange, roundtable::Error>> { it }
};

const _: () = {
    fn _variants(it: roundtable::keys::Contents) { match it {
        roundtable::keys::Contents::String { 0: _0 } => { let _: Vec<u8> = _0; }
        roundtable::keys::Contents::List { 0: _0 } => { let _: Vec<Vec<u8>> = _0; }
        roundtable::keys::Contents::Set { 0: _0 } => { let _: std::collections::BTreeSet<Vec<u8>> = _0; }
        roundtable::keys::Contents::Hash { 0: _0 } => { let _: std::collections::BTreeMap<Vec<u8>, Vec<u8>> = _0; }
        roundtable::keys::Contents::SortedSet { 0: _0 } => { let _: Vec<(Vec<u8>, f64)> = _0; }
        roundtable::keys::Contents::Stream { 0: _0 } => { let _: Vec<(String, Vec<Vec<u8>>)> = _0; }
        roundtable::keys::Contents::Large { kind: _kind, length: _length, .. } => { let _: &'static str = _kind; let _: u64 = _length; }
        _ => {}
    } }
    fn as_bytes(this: &roundtable::keys::Contents) -> Option<&[u8]> { <roundtable::keys::Contents>::as_bytes(this) }
    fn as_str(this: &roundtable::keys::Contents) -> Option<&str> { <roundtable::keys::Contents>::as_str(this) }
    fn _traits(it: roundtable::keys::Contents) -> impl Clone + Send + Sync + Unpin + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: std::time::Duration = roundtable::keys::DEFAULT_DEADLINE;
};

const _: () = {
    const _: std::time::Duration = roundtable::keys::DEFAULT_TIMEOUT;
};

const _: () = {
    use roundtable::keys::*;
    fn _same(it: roundtable::keys::Entries) -> futures::stream::BoxStream<'static, Result<(Vec<u8>, roundtable::keys::Entry), roundtable::Error>> { it }
};

const _: () = {
    fn _fields(it: roundtable::keys::Entry) { let roundtable::keys::Entry { value: _value, kind: _kind, version: _version, ttl_ms: _ttl_ms } = it; let _: Vec<u8> = _value; let _: roundtable::keys::Kind = _kind; let _: roundtable::keys::Version = _version; let _: Option<u64> = _ttl_ms; }
    fn _traits(it: roundtable::keys::Entry) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    #[derive(Clone)] struct Own;
    impl roundtable::keys::IntoBytes<Own> for Own {
        fn bytes_of(value: Self) -> Vec<u8> { loop {} }
    }
};

const _: () = {
    #[derive(Clone)] struct Own;
    impl roundtable::keys::IntoPair<Own, Own> for Own {
        fn bytes_of(pair: Self) -> (Vec<u8>, Vec<u8>) { loop {} }
    }
};

const _: () = {
    fn _variants(it: roundtable::keys::KeyChange) { match it {
        roundtable::keys::KeyChange::Put { key: _key, entry: _entry } => { let _: Vec<u8> = _key; let _: roundtable::keys::Entry = _entry; }
        roundtable::keys::KeyChange::Deleted { key: _key, version: _version } => { let _: Vec<u8> = _key; let _: roundtable::keys::Version = _version; }
        roundtable::keys::KeyChange::Listed {  } => {  }
    } }
    fn _traits(it: roundtable::keys::KeyChange) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::keys::Kind) { match it {
        roundtable::keys::Kind::String {  } => {  }
        roundtable::keys::Kind::Hash {  } => {  }
    } }
    fn name(this: roundtable::keys::Kind) -> &'static str { <roundtable::keys::Kind>::name(this) }
    fn named(name: &[u8]) -> Option<roundtable::keys::Kind> { <roundtable::keys::Kind>::named(name) }
    fn _traits(it: roundtable::keys::Kind) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::keys::LimitError) { match it {
        roundtable::keys::LimitError::TooLarge { what: _what, size: _size, limit: _limit } => { let _: &'static str = _what; let _: usize = _size; let _: usize = _limit; }
        roundtable::keys::LimitError::EmptyKey {  } => {  }
        roundtable::keys::LimitError::ZeroTtl {  } => {  }
        roundtable::keys::LimitError::Lease {  } => {  }
        roundtable::keys::LimitError::Permits {  } => {  }
        roundtable::keys::LimitError::Renewals {  } => {  }
        roundtable::keys::LimitError::VersionFloor {  } => {  }
        roundtable::keys::LimitError::Imports {  } => {  }
        roundtable::keys::LimitError::Blocks {  } => {  }
        roundtable::keys::LimitError::TransactionKeys {  } => {  }
        roundtable::keys::LimitError::ChangedTwice {  } => {  }
        roundtable::keys::LimitError::Elements {  } => {  }
        roundtable::keys::LimitError::Edits {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::keys::LimitError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: std::time::Duration = roundtable::keys::MAX_DEADLINE;
};

const _: () = {
    const _: usize = roundtable::keys::MAX_KEY_BYTES;
};

const _: () = {
    const _: usize = roundtable::keys::MAX_VALUE_BYTES;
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
    fn _variants(it: roundtable::keys::Update<u64>) { match it {
        roundtable::keys::Update::Put { key: _key, value: _value, version: _version, .. } => { let _: Vec<u8> = _key; let _: u64 = _value; let _: roundtable::keys::Version = _version; }
        roundtable::keys::Update::Deleted { key: _key, .. } => { let _: Vec<u8> = _key; }
        roundtable::keys::Update::Listed {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::keys::Update<u64>) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn mirror<T>(this: &roundtable::keys::Values<T>, prefix: impl AsRef<[u8]>) -> roundtable::registry::MirrorBuilder<T> { <roundtable::keys::Values<T>>::mirror(this, prefix) }
    async fn get<T: Send + Sync + 'static>(this: &roundtable::keys::Values<T>, key: impl Send + AsRef<[u8]>) -> Result<Option<T>, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::get(this, key)).await }
    async fn get_versioned<T: Send + Sync + 'static>(this: &roundtable::keys::Values<T>, key: impl Send + AsRef<[u8]>) -> Result<Option<(T, roundtable::keys::Version)>, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::get_versioned(this, key)).await }
    fn scan<T: 'static>(this: &roundtable::keys::Values<T>, prefix: impl AsRef<[u8]>) -> futures::stream::BoxStream<'static, Result<(Vec<u8>, T), roundtable::KeyError>> { <roundtable::keys::Values<T>>::scan(this, prefix) }
    async fn scan_atomic<T: Send + Sync + 'static>(this: &roundtable::keys::Values<T>, prefix: impl Send + AsRef<[u8]>) -> Result<Vec<(Vec<u8>, T)>, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::scan_atomic(this, prefix)).await }
    fn watch<T: 'static>(this: &roundtable::keys::Values<T>, prefix: impl AsRef<[u8]>) -> futures::stream::BoxStream<'static, Result<roundtable::keys::Update<T>, roundtable::KeyError>> { <roundtable::keys::Values<T>>::watch(this, prefix) }
    fn watch_key<T: 'static>(this: &roundtable::keys::Values<T>, key: impl AsRef<[u8]>) -> futures::stream::BoxStream<'static, Result<roundtable::keys::Update<T>, roundtable::KeyError>> { <roundtable::keys::Values<T>>::watch_key(this, key) }
    async fn put<T: Send + Sync + serde::Serialize>(this: &roundtable::keys::Values<T>, key: impl Send + AsRef<[u8]>, value: &T) -> Result<roundtable::keys::Version, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::put(this, key, value)).await }
    async fn put_with_ttl<T: Send + Sync + serde::Serialize>(this: &roundtable::keys::Values<T>, key: impl Send + AsRef<[u8]>, value: &T, ttl: std::time::Duration) -> Result<roundtable::keys::Version, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::put_with_ttl(this, key, value, ttl)).await }
    fn put_many<T: serde::Serialize>(this: &roundtable::keys::Values<T>, pairs: impl std::iter::IntoIterator<Item = (impl AsRef<[u8]>, impl std::borrow::Borrow<T>), IntoIter: Send>) -> impl std::future::Future<Output = Result<u64, roundtable::keys::BulkError>> + Send { <roundtable::keys::Values<T>>::put_many(this, pairs) }
    async fn compare_and_swap<T: Send + Sync + serde::Serialize>(this: &roundtable::keys::Values<T>, key: impl Send + AsRef<[u8]>, expected: Option<roundtable::keys::Version>, value: &T) -> Result<roundtable::keys::Version, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::compare_and_swap(this, key, expected, value)).await }
    async fn compare_and_swap_with_ttl<T: Send + Sync + serde::Serialize>(this: &roundtable::keys::Values<T>, key: impl Send + AsRef<[u8]>, expected: Option<roundtable::keys::Version>, value: &T, ttl: std::time::Duration) -> Result<roundtable::keys::Version, roundtable::KeyError> { is_send(<roundtable::keys::Values<T>>::compare_and_swap_with_ttl(this, key, expected, value, ttl)).await }
    fn register<T: serde::Serialize>(this: &roundtable::keys::Values<T>, key: impl AsRef<[u8]>, value: &T) -> roundtable::registry::RegistrationBuilder { <roundtable::keys::Values<T>>::register(this, key, value) }
    fn _traits(it: roundtable::keys::Values<u64>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::keys::Version) { let roundtable::keys::Version { 0: _0 } = it; let _: u64 = _0; }
    fn _traits(it: roundtable::keys::Version) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::locks::Claim) { let roundtable::locks::Claim { session: _session, number: _number } = it; let _: roundtable::locks::SessionId = _session; let _: u64 = _number; }
    fn _traits(it: roundtable::locks::Claim) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::locks::ClaimView) { let roundtable::locks::ClaimView { claim: _claim, mode: _mode, arrival: _arrival, token: _token, lease_ms: _lease_ms, note: _note } = it; let _: roundtable::locks::Claim = _claim; let _: roundtable::locks::LockMode = _mode; let _: roundtable::keys::Version = _arrival; let _: Option<roundtable::locks::FencingToken> = _token; let _: u64 = _lease_ms; let _: Vec<u8> = _note; }
    fn _traits(it: roundtable::locks::ClaimView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const _: std::time::Duration = roundtable::locks::DEFAULT_LEASE;
};

const _: () = {
    fn lease(this: roundtable::locks::Election, lease: std::time::Duration) -> roundtable::locks::Election { <roundtable::locks::Election>::lease(this, lease) }
    fn wait(this: roundtable::locks::Election, wait: std::time::Duration) -> roundtable::locks::Election { <roundtable::locks::Election>::wait(this, wait) }
    fn campaign<P>(this: &roundtable::locks::Election, proclaims: impl roundtable::keys::IntoBytes<P>) -> futures::future::BoxFuture<'static, Result<roundtable::locks::Leadership, roundtable::locks::LockError>> { <roundtable::locks::Election>::campaign(this, proclaims) }
    fn leader(this: &roundtable::locks::Election) -> impl std::future::Future<Output = Result<Option<roundtable::locks::Leader>, roundtable::Error>> + Send + use<> { <roundtable::locks::Election>::leader(this) }
    fn observe(this: &roundtable::locks::Election) -> impl futures::stream::Stream<Item = Result<Option<roundtable::locks::Leader>, roundtable::Error>> + Send + 'static { <roundtable::locks::Election>::observe(this) }
    fn _traits(it: roundtable::locks::Election) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::locks::FencingToken) { let roundtable::locks::FencingToken { 0: _0 } = it; let _: u64 = _0; }
    fn _traits(it: roundtable::locks::FencingToken) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn json<T: serde::de::DeserializeOwned>(this: &roundtable::locks::Held) -> roundtable::locks::HeldValues<T> { <roundtable::locks::Held>::json(this) }
    async fn get<K>(this: &roundtable::locks::Held, key: impl Send + roundtable::keys::IntoBytes<K>) -> Result<Option<roundtable::keys::Entry>, roundtable::Error> { is_send(<roundtable::locks::Held>::get(this, key)).await }
    async fn put<K, V>(this: &roundtable::locks::Held, key: impl Send + roundtable::keys::IntoBytes<K>, value: impl Send + roundtable::keys::IntoBytes<V>) -> Result<(), roundtable::Error> { is_send(<roundtable::locks::Held>::put(this, key, value)).await }
    async fn put_with_ttl<K, V>(this: &roundtable::locks::Held, key: impl Send + roundtable::keys::IntoBytes<K>, value: impl Send + roundtable::keys::IntoBytes<V>, ttl: std::time::Duration) -> Result<(), roundtable::Error> { is_send(<roundtable::locks::Held>::put_with_ttl(this, key, value, ttl)).await }
    async fn delete<K>(this: &roundtable::locks::Held, key: impl Send + roundtable::keys::IntoBytes<K>) -> Result<bool, roundtable::Error> { is_send(<roundtable::locks::Held>::delete(this, key)).await }
    async fn increment<K>(this: &roundtable::locks::Held, key: impl Send + roundtable::keys::IntoBytes<K>, by: i64) -> Result<i64, roundtable::Error> { is_send(<roundtable::locks::Held>::increment(this, key, by)).await }
    fn transaction(this: &roundtable::locks::Held) -> roundtable::transactions::Transaction { <roundtable::locks::Held>::transaction(this) }
    async fn transact<T, E, F>(this: &roundtable::locks::Held, work: impl std::ops::FnMut(roundtable::transactions::Attempt) -> F) -> Result<T, E> where E: From<roundtable::transactions::TransactionError>, F: std::future::Future<Output = Result<T, E>> { <roundtable::locks::Held>::transact(this, work).await }
    fn _traits(it: roundtable::locks::Held) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn get<T: Send + Sync + 'static>(this: &roundtable::locks::HeldValues<T>, key: impl Send + AsRef<[u8]>) -> Result<Option<T>, roundtable::KeyError> { is_send(<roundtable::locks::HeldValues<T>>::get(this, key)).await }
    async fn put<T: Send + Sync + serde::Serialize>(this: &roundtable::locks::HeldValues<T>, key: impl Send + AsRef<[u8]>, value: &T) -> Result<(), roundtable::KeyError> { is_send(<roundtable::locks::HeldValues<T>>::put(this, key, value)).await }
    async fn put_with_ttl<T: Send + Sync + serde::Serialize>(this: &roundtable::locks::HeldValues<T>, key: impl Send + AsRef<[u8]>, value: &T, ttl: std::time::Duration) -> Result<(), roundtable::KeyError> { is_send(<roundtable::locks::HeldValues<T>>::put_with_ttl(this, key, value, ttl)).await }
    fn _traits(it: roundtable::locks::HeldValues<u64>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::locks::Leader) { let roundtable::locks::Leader { proclaims: _proclaims, token: _token } = it; let _: Vec<u8> = _proclaims; let _: roundtable::locks::FencingToken = _token; }
    fn _traits(it: roundtable::locks::Leader) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn held(this: &roundtable::locks::Leadership) -> roundtable::locks::Held { <roundtable::locks::Leadership>::held(this) }
    fn token(this: &roundtable::locks::Leadership) -> roundtable::locks::FencingToken { <roundtable::locks::Leadership>::token(this) }
    async fn proclaim<P>(this: &roundtable::locks::Leadership, proclaims: impl Send + roundtable::keys::IntoBytes<P>) -> Result<(), roundtable::locks::LockError> { is_send(<roundtable::locks::Leadership>::proclaim(this, proclaims)).await }
    async fn lost(this: &roundtable::locks::Leadership) { is_send(<roundtable::locks::Leadership>::lost(this)).await }
    fn is_held(this: &roundtable::locks::Leadership) -> bool { <roundtable::locks::Leadership>::is_held(this) }
    async fn resign(this: roundtable::locks::Leadership) -> Result<(), roundtable::locks::LockError> { is_send(<roundtable::locks::Leadership>::resign(this)).await }
    fn _traits(it: roundtable::locks::Leadership) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn lease(this: roundtable::locks::Lock, lease: std::time::Duration) -> roundtable::locks::Lock { <roundtable::locks::Lock>::lease(this, lease) }
    fn wait(this: roundtable::locks::Lock, wait: std::time::Duration) -> roundtable::locks::Lock { <roundtable::locks::Lock>::wait(this, wait) }
    fn note<N>(this: roundtable::locks::Lock, note: impl roundtable::keys::IntoBytes<N>) -> roundtable::locks::Lock { <roundtable::locks::Lock>::note(this, note) }
    fn reentrant(this: roundtable::locks::Lock) -> roundtable::locks::Lock { <roundtable::locks::Lock>::reentrant(this) }
    fn acquire(this: &roundtable::locks::Lock) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::Lock>::acquire(this) }
    fn try_acquire(this: &roundtable::locks::Lock) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::Lock>::try_acquire(this) }
    fn _traits(it: roundtable::locks::Lock) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::locks::LockError) { match it {
        roundtable::locks::LockError::NotAcquired { ahead: _ahead } => { let _: u32 = _ahead; }
        roundtable::locks::LockError::Reentrant {  } => {  }
        roundtable::locks::LockError::Lost {  } => {  }
        roundtable::locks::LockError::Full {  } => {  }
        roundtable::locks::LockError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::locks::LockError) -> roundtable::Outcome { <roundtable::locks::LockError>::outcome(this) }
    fn is_retryable(this: &roundtable::locks::LockError) -> bool { <roundtable::locks::LockError>::is_retryable(this) }
    fn _traits(it: roundtable::locks::LockError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn held(this: &roundtable::locks::LockGuard) -> roundtable::locks::Held { <roundtable::locks::LockGuard>::held(this) }
    fn token(this: &roundtable::locks::LockGuard) -> roundtable::locks::FencingToken { <roundtable::locks::LockGuard>::token(this) }
    fn name(this: &roundtable::locks::LockGuard) -> &[u8] { <roundtable::locks::LockGuard>::name(this) }
    fn is_held(this: &roundtable::locks::LockGuard) -> bool { <roundtable::locks::LockGuard>::is_held(this) }
    fn remaining(this: &roundtable::locks::LockGuard) -> std::time::Duration { <roundtable::locks::LockGuard>::remaining(this) }
    fn lost(this: &roundtable::locks::LockGuard) -> impl std::future::Future<Output = ()> + Send + use<> { <roundtable::locks::LockGuard>::lost(this) }
    async fn release(this: roundtable::locks::LockGuard) -> Result<(), roundtable::locks::LockError> { is_send(<roundtable::locks::LockGuard>::release(this)).await }
    fn _traits(it: roundtable::locks::LockGuard) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::locks::LockMode) { match it {
        roundtable::locks::LockMode::Exclusive {  } => {  }
        roundtable::locks::LockMode::Shared {  } => {  }
        roundtable::locks::LockMode::Permit { of: _of } => { let _: u32 = _of; }
    } }
    fn _traits(it: roundtable::locks::LockMode) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::locks::LockView) { let roundtable::locks::LockView { version: _version, holders: _holders, waiters: _waiters } = it; let _: roundtable::keys::Version = _version; let _: Vec<roundtable::locks::ClaimView> = _holders; let _: Vec<roundtable::locks::ClaimView> = _waiters; }
    fn _traits(it: roundtable::locks::LockView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn lease(this: roundtable::locks::RwLock, lease: std::time::Duration) -> roundtable::locks::RwLock { <roundtable::locks::RwLock>::lease(this, lease) }
    fn wait(this: roundtable::locks::RwLock, wait: std::time::Duration) -> roundtable::locks::RwLock { <roundtable::locks::RwLock>::wait(this, wait) }
    fn note<N>(this: roundtable::locks::RwLock, note: impl roundtable::keys::IntoBytes<N>) -> roundtable::locks::RwLock { <roundtable::locks::RwLock>::note(this, note) }
    fn read(this: &roundtable::locks::RwLock) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::RwLock>::read(this) }
    fn try_read(this: &roundtable::locks::RwLock) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::RwLock>::try_read(this) }
    fn write(this: &roundtable::locks::RwLock) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::RwLock>::write(this) }
    fn _traits(it: roundtable::locks::RwLock) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn lease(this: roundtable::locks::Semaphore, lease: std::time::Duration) -> roundtable::locks::Semaphore { <roundtable::locks::Semaphore>::lease(this, lease) }
    fn wait(this: roundtable::locks::Semaphore, wait: std::time::Duration) -> roundtable::locks::Semaphore { <roundtable::locks::Semaphore>::wait(this, wait) }
    fn note<N>(this: roundtable::locks::Semaphore, note: impl roundtable::keys::IntoBytes<N>) -> roundtable::locks::Semaphore { <roundtable::locks::Semaphore>::note(this, note) }
    fn acquire(this: &roundtable::locks::Semaphore) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::Semaphore>::acquire(this) }
    fn try_acquire(this: &roundtable::locks::Semaphore) -> impl std::future::Future<Output = Result<roundtable::locks::LockGuard, roundtable::locks::LockError>> + Send + use<> { <roundtable::locks::Semaphore>::try_acquire(this) }
    fn _traits(it: roundtable::locks::Semaphore) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _fields(it: roundtable::locks::SessionId) { let roundtable::locks::SessionId { 0: _0 } = it; let _: u128 = _0; }
    fn of_claims(this: roundtable::locks::SessionId) -> roundtable::locks::SessionId { <roundtable::locks::SessionId>::of_claims(this) }
    fn _traits(it: roundtable::locks::SessionId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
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
    fn _traits(it: roundtable::nodes::AddressError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::ConnectError) { match it {
        roundtable::nodes::ConnectError::NoNode { swarm: _swarm } => { let _: String = _swarm; }
        roundtable::nodes::ConnectError::SeveralSwarms { swarm: _swarm, found: _found } => { let _: String = _swarm; let _: Vec<String> = _found; }
        roundtable::nodes::ConnectError::RuntimeDirectory { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::nodes::ConnectError::Unreachable { swarm: _swarm, reasons: _reasons } => { let _: String = _swarm; let _: Vec<String> = _reasons; }
        roundtable::nodes::ConnectError::OtherSwarm { wanted: _wanted, found: _found, .. } => { let _: roundtable::swarm::SwarmId = _wanted; let _: roundtable::swarm::SwarmId = _found; }
        roundtable::nodes::ConnectError::Start { 0: _0 } => { let _: roundtable::nodes::StartError = _0; }
        roundtable::nodes::ConnectError::Net { 0: _0 } => { let _: roundtable::nodes::NetError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::ConnectError) -> impl From<roundtable::nodes::NetError> + From<roundtable::nodes::StartError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn builder() -> roundtable::nodes::ConnectionBuilder { <roundtable::nodes::Connection>::builder() }
    fn client(this: &roundtable::nodes::Connection) -> roundtable::Client { <roundtable::nodes::Connection>::client(this) }
    fn linked_node(this: &roundtable::nodes::Connection) -> Option<roundtable::swarm::NodeId> { <roundtable::nodes::Connection>::linked_node(this) }
    fn local_nodes(this: &roundtable::nodes::Connection) -> &[roundtable::swarm::NodeId] { <roundtable::nodes::Connection>::local_nodes(this) }
    async fn close(this: roundtable::nodes::Connection) { is_send(<roundtable::nodes::Connection>::close(this)).await }
    fn _traits(it: roundtable::nodes::Connection) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn swarm(this: roundtable::nodes::ConnectionBuilder, name: impl Into<String>) -> roundtable::nodes::ConnectionBuilder { <roundtable::nodes::ConnectionBuilder>::swarm(this, name) }
    fn secret(this: roundtable::nodes::ConnectionBuilder, secret: roundtable::tickets::Secret) -> roundtable::nodes::ConnectionBuilder { <roundtable::nodes::ConnectionBuilder>::secret(this, secret) }
    fn join(this: roundtable::nodes::ConnectionBuilder, addresses: impl std::iter::IntoIterator<Item = impl Into<String>>) -> roundtable::nodes::ConnectionBuilder { <roundtable::nodes::ConnectionBuilder>::join(this, addresses) }
    fn timeout(this: roundtable::nodes::ConnectionBuilder, timeout: std::time::Duration) -> roundtable::nodes::ConnectionBuilder { <roundtable::nodes::ConnectionBuilder>::timeout(this, timeout) }
    fn runtime_directory(this: roundtable::nodes::ConnectionBuilder, directory: impl Into<std::path::PathBuf>) -> roundtable::nodes::ConnectionBuilder { <roundtable::nodes::ConnectionBuilder>::runtime_directory(this, directory) }
    async fn connect(this: roundtable::nodes::ConnectionBuilder) -> Result<roundtable::nodes::Connection, roundtable::nodes::ConnectError> { is_send(<roundtable::nodes::ConnectionBuilder>::connect(this)).await }
    fn _traits(it: roundtable::nodes::ConnectionBuilder) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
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
    fn _traits(it: roundtable::nodes::DataError) -> impl From<roundtable::nodes::DataFileError> + From<roundtable::nodes::OpenError> + From<roundtable::nodes::StoreError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::DataFileError) { match it {
        roundtable::nodes::DataFileError::Name { 0: _0 } => { let _: String = _0; }
        roundtable::nodes::DataFileError::Damaged { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::DataFileError::Io { path: _path, source: _source } => { let _: std::path::PathBuf = _path; let _: std::io::Error = _source; }
        _ => {}
    } }
    fn is_full(this: &roundtable::nodes::DataFileError) -> bool { <roundtable::nodes::DataFileError>::is_full(this) }
    fn _traits(it: roundtable::nodes::DataFileError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::nodes::LoadProgress) { let roundtable::nodes::LoadProgress { read: _read, total: _total } = it; let _: u64 = _read; let _: u64 = _total; }
    fn _traits(it: roundtable::nodes::LoadProgress) -> impl Clone + Copy + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::MemberChange) { match it {
        roundtable::nodes::MemberChange::Joined {  } => {  }
        roundtable::nodes::MemberChange::Suspected {  } => {  }
        roundtable::nodes::MemberChange::Recovered {  } => {  }
        roundtable::nodes::MemberChange::Draining {  } => {  }
        roundtable::nodes::MemberChange::Died {  } => {  }
        roundtable::nodes::MemberChange::Left {  } => {  }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::MemberChange) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::NetError) { match it {
        roundtable::nodes::NetError::Address { 0: _0 } => { let _: roundtable::nodes::AddressError = _0; }
        roundtable::nodes::NetError::PortInUse { ip: _ip, port: _port } => { let _: std::net::IpAddr = _ip; let _: u16 = _port; }
        roundtable::nodes::NetError::AllPortsInUse { first: _first, last: _last } => { let _: u16 = _first; let _: u16 = _last; }
        roundtable::nodes::NetError::Listen { address: _address, reason: _reason } => { let _: String = _address; let _: String = _reason; }
        roundtable::nodes::NetError::Mdns { 0: _0 } => { let _: std::io::Error = _0; }
        roundtable::nodes::NetError::Transport { 0: _0 } => { let _: String = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::NetError) -> impl From<roundtable::nodes::AddressError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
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
        roundtable::nodes::NodeEvent::NotCreated { directory: _directory } => { let _: std::path::PathBuf = _directory; }
        roundtable::nodes::NodeEvent::OtherSwarm { wanted: _wanted, found: _found } => { let _: roundtable::swarm::SwarmId = _wanted; let _: roundtable::swarm::SwarmId = _found; }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::NodeEvent) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::OpenError) { match it {
        roundtable::nodes::OpenError::Locked { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::OpenError::NotADirectory { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::OpenError::Foreign { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::OpenError::Newer { path: _path, found: _found, known: _known } => { let _: std::path::PathBuf = _path; let _: u32 = _found; let _: u32 = _known; }
        roundtable::nodes::OpenError::Unreadable { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::OpenError::Io { path: _path, source: _source } => { let _: std::path::PathBuf = _path; let _: std::io::Error = _source; }
        _ => {}
    } }
    fn is_full(this: &roundtable::nodes::OpenError) -> bool { <roundtable::nodes::OpenError>::is_full(this) }
    fn _traits(it: roundtable::nodes::OpenError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _traits(it: roundtable::nodes::PartitionCountError) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::Reach) { match it {
        roundtable::nodes::Reach::ThisMachine {  } => {  }
        roundtable::nodes::Reach::Lan {  } => {  }
        roundtable::nodes::Reach::Exact { 0: _0 } => { let _: Vec<String> = _0; }
    } }
    fn _traits(it: roundtable::nodes::Reach) -> impl Clone + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::ReplicaCount) { match it {
        roundtable::nodes::ReplicaCount::Three {  } => {  }
        roundtable::nodes::ReplicaCount::Five {  } => {  }
        _ => {}
    } }
    fn get(this: roundtable::nodes::ReplicaCount) -> usize { <roundtable::nodes::ReplicaCount>::get(this) }
    fn _traits(it: roundtable::nodes::ReplicaCount) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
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
        roundtable::nodes::StartError::NameTaken { swarm: _swarm, directory: _directory, .. } => { let _: String = _swarm; let _: std::path::PathBuf = _directory; }
        roundtable::nodes::StartError::Label { 0: _0 } => { let _: roundtable::members::LabelError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::nodes::StartError) -> impl From<roundtable::computing::ProgramsError> + From<roundtable::members::LabelError> + From<roundtable::nodes::DataError> + From<roundtable::nodes::NetError> + From<roundtable::nodes::PartitionCountError> + From<roundtable::nodes::ZoneError> + From<roundtable::tickets::TicketError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _variants(it: roundtable::nodes::StoreError) { match it {
        roundtable::nodes::StoreError::Forgotten { path: _path } => { let _: std::path::PathBuf = _path; }
        roundtable::nodes::StoreError::File { 0: _0 } => { let _: roundtable::nodes::DataFileError = _0; }
        roundtable::nodes::StoreError::Io { path: _path, source: _source } => { let _: std::path::PathBuf = _path; let _: std::io::Error = _source; }
        _ => {}
    } }
    fn is_full(this: &roundtable::nodes::StoreError) -> bool { <roundtable::nodes::StoreError>::is_full(this) }
    fn _traits(it: roundtable::nodes::StoreError) -> impl From<roundtable::nodes::DataFileError> + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _traits(it: roundtable::nodes::ZoneError) -> impl Clone + Copy + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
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
    fn all_accounts(this: roundtable::redis::Listener) -> roundtable::redis::Listener { <roundtable::redis::Listener>::all_accounts(this) }
    fn timeout(this: roundtable::redis::Listener, timeout: std::time::Duration) -> roundtable::redis::Listener { <roundtable::redis::Listener>::timeout(this, timeout) }
    fn tls(this: roundtable::redis::Listener, certificate: roundtable::tls::Certificate) -> roundtable::redis::Listener { <roundtable::redis::Listener>::tls(this, certificate) }
    fn serve(this: roundtable::redis::Listener, client: &roundtable::Client) -> roundtable::redis::Server { <roundtable::redis::Listener>::serve(this, client) }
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
    fn get<T>(this: &roundtable::registry::Mirror<T>, key: impl AsRef<[u8]>) -> Result<Option<std::sync::Arc<T>>, roundtable::KeyError> { <roundtable::registry::Mirror<T>>::get(this, key) }
    fn entries<T>(this: &roundtable::registry::Mirror<T>) -> std::collections::BTreeMap<Vec<u8>, Result<std::sync::Arc<T>, roundtable::KeyError>> { <roundtable::registry::Mirror<T>>::entries(this) }
    fn values<T>(this: &roundtable::registry::Mirror<T>) -> Vec<std::sync::Arc<T>> { <roundtable::registry::Mirror<T>>::values(this) }
    fn len<T>(this: &roundtable::registry::Mirror<T>) -> usize { <roundtable::registry::Mirror<T>>::len(this) }
    fn is_empty<T>(this: &roundtable::registry::Mirror<T>) -> bool { <roundtable::registry::Mirror<T>>::is_empty(this) }
    fn is_current<T>(this: &roundtable::registry::Mirror<T>) -> bool { <roundtable::registry::Mirror<T>>::is_current(this) }
    async fn changed<T: Send + Sync>(this: &mut roundtable::registry::Mirror<T>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::registry::Mirror<T>>::changed(this)).await }
    async fn changes<T: Send + Sync>(this: &mut roundtable::registry::Mirror<T>) -> Result<Vec<roundtable::registry::MirrorChange<T>>, roundtable::KeyError> { is_send(<roundtable::registry::Mirror<T>>::changes(this)).await }
    fn _traits(it: roundtable::registry::Mirror<u64>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn max_bytes<T: 'static>(this: roundtable::registry::MirrorBuilder<T>, max_bytes: usize) -> roundtable::registry::MirrorBuilder<T> { <roundtable::registry::MirrorBuilder<T>>::max_bytes(this, max_bytes) }
    fn wait<T: 'static>(this: roundtable::registry::MirrorBuilder<T>, wait: std::time::Duration) -> roundtable::registry::MirrorBuilder<T> { <roundtable::registry::MirrorBuilder<T>>::wait(this, wait) }
    fn _traits(it: roundtable::registry::MirrorBuilder<u64>) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn _fields(it: roundtable::registry::MirrorChange<u64>) { let roundtable::registry::MirrorChange { key: _key, before: _before, after: _after, .. } = it; let _: Vec<u8> = _key; let _: Result<Option<std::sync::Arc<u64>>, roundtable::KeyError> = _before; let _: Result<Option<std::sync::Arc<u64>>, roundtable::KeyError> = _after; }
    fn _traits(it: roundtable::registry::MirrorChange<u64>) -> impl Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn set_json(this: &mut roundtable::registry::Registration, value: &(impl Send + Sync + serde::Serialize)) -> Result<(), roundtable::KeyError> { is_send(<roundtable::registry::Registration>::set_json(this, value)).await }
    fn key(this: &roundtable::registry::Registration) -> &[u8] { <roundtable::registry::Registration>::key(this) }
    fn version(this: &roundtable::registry::Registration) -> roundtable::keys::Version { <roundtable::registry::Registration>::version(this) }
    fn is_held(this: &roundtable::registry::Registration) -> bool { <roundtable::registry::Registration>::is_held(this) }
    fn lost(this: &roundtable::registry::Registration) -> impl std::future::Future<Output = ()> + Send + use<> { <roundtable::registry::Registration>::lost(this) }
    async fn set(this: &mut roundtable::registry::Registration, value: impl Send + AsRef<[u8]>) -> Result<(), roundtable::KeyError> { is_send(<roundtable::registry::Registration>::set(this, value)).await }
    async fn restore(this: &mut roundtable::registry::Registration) -> Result<(), roundtable::KeyError> { is_send(<roundtable::registry::Registration>::restore(this)).await }
    async fn release(this: roundtable::registry::Registration) -> Result<(), roundtable::KeyError> { is_send(<roundtable::registry::Registration>::release(this)).await }
    fn _traits(it: roundtable::registry::Registration) -> impl Send + Sync + Unpin + std::fmt::Debug + std::ops::Drop { it }
};

const _: () = {
    fn lease(this: roundtable::registry::RegistrationBuilder, lease: std::time::Duration) -> roundtable::registry::RegistrationBuilder { <roundtable::registry::RegistrationBuilder>::lease(this, lease) }
    fn wait(this: roundtable::registry::RegistrationBuilder, wait: std::time::Duration) -> roundtable::registry::RegistrationBuilder { <roundtable::registry::RegistrationBuilder>::wait(this, wait) }
    fn healing(this: roundtable::registry::RegistrationBuilder, heals: bool) -> roundtable::registry::RegistrationBuilder { <roundtable::registry::RegistrationBuilder>::healing(this, heals) }
    fn _traits(it: roundtable::registry::RegistrationBuilder) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn shard(this: &roundtable::shards::Owner) -> u32 { <roundtable::shards::Owner>::shard(this) }
    fn name(this: &roundtable::shards::Owner) -> &str { <roundtable::shards::Owner>::name(this) }
    fn token(this: &roundtable::shards::Owner) -> roundtable::locks::FencingToken { <roundtable::shards::Owner>::token(this) }
    fn _traits(it: roundtable::shards::Owner) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::shards::PoolMember) { let roundtable::shards::PoolMember { id: _id, name: _name, is_out: _is_out, failing: _failing, error: _error, handovers: _handovers, failures: _failures, waiting: _waiting, .. } = it; let _: u128 = _id; let _: String = _name; let _: bool = _is_out; let _: Vec<u32> = _failing; let _: Option<String> = _error; let _: u64 = _handovers; let _: u64 = _failures; let _: u64 = _waiting; }
    fn _traits(it: roundtable::shards::PoolMember) -> impl Clone + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn count(this: roundtable::shards::Serve, shards: u32) -> roundtable::shards::Serve { <roundtable::shards::Serve>::count(this, shards) }
    fn lease(this: roundtable::shards::Serve, lease: std::time::Duration) -> roundtable::shards::Serve { <roundtable::shards::Serve>::lease(this, lease) }
    fn wait(this: roundtable::shards::Serve, wait: std::time::Duration) -> roundtable::shards::Serve { <roundtable::shards::Serve>::wait(this, wait) }
    fn handover(this: roundtable::shards::Serve, limit: std::time::Duration) -> roundtable::shards::Serve { <roundtable::shards::Serve>::handover(this, limit) }
    fn name(this: roundtable::shards::Serve, name: impl Into<String>) -> roundtable::shards::Serve { <roundtable::shards::Serve>::name(this, name) }
    fn on_error(this: roundtable::shards::Serve, report: impl std::ops::Fn(u32, &(dyn std::error::Error + 'static)) + Send + Sync + 'static) -> roundtable::shards::Serve { <roundtable::shards::Serve>::on_error(this, report) }
    fn until(this: roundtable::shards::Serve, signal: impl std::future::Future + Send + 'static) -> roundtable::shards::Serve { <roundtable::shards::Serve>::until(this, signal) }
    fn _traits(it: roundtable::shards::Serve) -> impl Send + Sync + Unpin + std::fmt::Debug + std::future::IntoFuture { it }
};

const _: () = {
    fn number(this: &roundtable::shards::Shard) -> u32 { <roundtable::shards::Shard>::number(this) }
    fn held(this: &roundtable::shards::Shard) -> roundtable::locks::Held { <roundtable::shards::Shard>::held(this) }
    fn token(this: &roundtable::shards::Shard) -> roundtable::locks::FencingToken { <roundtable::shards::Shard>::token(this) }
    async fn next(this: &mut roundtable::shards::Shard) -> Option<roundtable::shards::ShardRequest> { is_send(<roundtable::shards::Shard>::next(this)).await }
    async fn next_json<T: serde::de::DeserializeOwned>(this: &mut roundtable::shards::Shard) -> Option<(T, roundtable::shards::ShardRequest)> { is_send(<roundtable::shards::Shard>::next_json(this)).await }
    fn closing(this: &roundtable::shards::Shard) -> impl std::future::Future<Output = ()> + Send + use<> { <roundtable::shards::Shard>::closing(this) }
    fn _traits(it: roundtable::shards::Shard) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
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
    fn is_retryable(this: &roundtable::shards::ShardError) -> bool { <roundtable::shards::ShardError>::is_retryable(this) }
    fn outcome(this: &roundtable::shards::ShardError) -> roundtable::Outcome { <roundtable::shards::ShardError>::outcome(this) }
    fn _traits(it: roundtable::shards::ShardError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn key(this: &roundtable::shards::ShardRequest) -> &[u8] { <roundtable::shards::ShardRequest>::key(this) }
    fn body(this: &roundtable::shards::ShardRequest) -> &[u8] { <roundtable::shards::ShardRequest>::body(this) }
    fn reply<A>(this: roundtable::shards::ShardRequest, answer: impl roundtable::keys::IntoBytes<A>) { <roundtable::shards::ShardRequest>::reply(this, answer) }
    fn fail(this: roundtable::shards::ShardRequest, error: impl std::fmt::Display) { <roundtable::shards::ShardRequest>::fail(this, error) }
    fn reply_json(this: roundtable::shards::ShardRequest, answer: &(impl serde::Serialize)) { <roundtable::shards::ShardRequest>::reply_json(this, answer) }
    fn _traits(it: roundtable::shards::ShardRequest) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    use roundtable::shards::*;
    fn _same(it: roundtable::shards::ShardResult) -> Result<(), Box<dyn std::error::Error + Send + Sync>> { it }
};

const _: () = {
    async fn request<B>(this: &roundtable::shards::Shards, key: impl Send + AsRef<[u8]>, body: impl Send + roundtable::keys::IntoBytes<B>) -> Result<Vec<u8>, roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::request(this, key, body)).await }
    async fn request_json<A: serde::de::DeserializeOwned>(this: &roundtable::shards::Shards, key: impl Send + AsRef<[u8]>, body: &(impl Send + Sync + serde::Serialize)) -> Result<A, roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::request_json(this, key, body)).await }
    async fn members(this: &roundtable::shards::Shards) -> Result<Vec<roundtable::shards::PoolMember>, roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::members(this)).await }
    fn serve<F>(this: &roundtable::shards::Shards, function: impl std::ops::Fn(roundtable::shards::Shard) -> F + Send + Sync + 'static) -> roundtable::shards::Serve where F: std::future::Future<Output = roundtable::shards::ShardResult> + Send + 'static { <roundtable::shards::Shards>::serve(this, function) }
    async fn owner(this: &roundtable::shards::Shards, key: impl Send + AsRef<[u8]>) -> Result<Option<roundtable::shards::Owner>, roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::owner(this, key)).await }
    async fn owners(this: &roundtable::shards::Shards) -> Result<Vec<Option<roundtable::shards::Owner>>, roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::owners(this)).await }
    async fn set_count(this: &roundtable::shards::Shards, shards: u32) -> Result<(), roundtable::shards::ShardError> { is_send(<roundtable::shards::Shards>::set_count(this, shards)).await }
    fn _traits(it: roundtable::shards::Shards) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn hangup_signal() -> std::io::Result<()> { is_send(roundtable::shards::hangup_signal()).await }
};

const _: () = {
    async fn shutdown_signal() -> std::io::Result<()> { is_send(roundtable::shards::shutdown_signal()).await }
};

const _: () = {
    fn _variants(it: roundtable::swarm::GrowError) { match it {
        roundtable::swarm::GrowError::TooMany {  } => {  }
        roundtable::swarm::GrowError::Unfinished {  } => {  }
        roundtable::swarm::GrowError::NotReady { 0: _0 } => { let _: Vec<roundtable::swarm::NodeId> = _0; }
        roundtable::swarm::GrowError::NoRoom { 0: _0 } => { let _: Vec<roundtable::swarm::NodeId> = _0; }
        roundtable::swarm::GrowError::OlderClients { 0: _0 } => { let _: Vec<roundtable::swarm::NodeId> = _0; }
        roundtable::swarm::GrowError::Interrupted { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::swarm::GrowError::Client { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::swarm::GrowError) -> roundtable::Outcome { <roundtable::swarm::GrowError>::outcome(this) }
    fn is_retryable(this: &roundtable::swarm::GrowError) -> bool { <roundtable::swarm::GrowError>::is_retryable(this) }
    fn _traits(it: roundtable::swarm::GrowError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::KeyPlacement) { let roundtable::swarm::KeyPlacement { partition: _partition, replicas: _replicas, leader: _leader, .. } = it; let _: roundtable::swarm::PartitionId = _partition; let _: Vec<roundtable::swarm::NodeId> = _replicas; let _: Option<roundtable::swarm::NodeId> = _leader; }
    fn _traits(it: roundtable::swarm::KeyPlacement) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::swarm::KeyRule) { match it {
        roundtable::swarm::KeyRule::WholeKey {  } => {  }
        roundtable::swarm::KeyRule::Tag {  } => {  }
    } }
    fn _traits(it: roundtable::swarm::KeyRule) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    const ONE: roundtable::swarm::Level = <roundtable::swarm::Level>::ONE;
    const TWO: roundtable::swarm::Level = <roundtable::swarm::Level>::TWO;
    const THREE: roundtable::swarm::Level = <roundtable::swarm::Level>::THREE;
    const FOUR: roundtable::swarm::Level = <roundtable::swarm::Level>::FOUR;
    const FIVE: roundtable::swarm::Level = <roundtable::swarm::Level>::FIVE;
    const SIX: roundtable::swarm::Level = <roundtable::swarm::Level>::SIX;
    const SEVEN: roundtable::swarm::Level = <roundtable::swarm::Level>::SEVEN;
    const LATEST: roundtable::swarm::Level = <roundtable::swarm::Level>::LATEST;
    fn get(this: roundtable::swarm::Level) -> u8 { <roundtable::swarm::Level>::get(this) }
    fn _traits(it: roundtable::swarm::Level) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::swarm::MemberState) { match it {
        roundtable::swarm::MemberState::Alive {  } => {  }
        roundtable::swarm::MemberState::Suspect {  } => {  }
        roundtable::swarm::MemberState::Dead {  } => {  }
        roundtable::swarm::MemberState::Left {  } => {  }
    } }
    fn is_present(this: roundtable::swarm::MemberState) -> bool { <roundtable::swarm::MemberState>::is_present(this) }
    fn _traits(it: roundtable::swarm::MemberState) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::MemberView) { let roundtable::swarm::MemberView { node: _node, addresses: _addresses, weight: _weight, state: _state, since_ms: _since_ms, draining: _draining, on_ring: _on_ring } = it; let _: roundtable::swarm::NodeId = _node; let _: Vec<String> = _addresses; let _: u32 = _weight; let _: roundtable::swarm::MemberState = _state; let _: Option<u64> = _since_ms; let _: bool = _draining; let _: bool = _on_ring; }
    fn holds_data(this: &roundtable::swarm::MemberView) -> bool { <roundtable::swarm::MemberView>::holds_data(this) }
    fn _traits(it: roundtable::swarm::MemberView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::MemoryStatus) { let roundtable::swarm::MemoryStatus { used: _used, limit: _limit, full: _full } = it; let _: u64 = _used; let _: u64 = _limit; let _: bool = _full; }
    fn _traits(it: roundtable::swarm::MemoryStatus) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn from_public_key(key: [u8; 32]) -> roundtable::swarm::NodeId { <roundtable::swarm::NodeId>::from_public_key(key) }
    fn public_key(this: &roundtable::swarm::NodeId) -> &[u8; 32] { <roundtable::swarm::NodeId>::public_key(this) }
    fn to_peer_id_bytes(this: roundtable::swarm::NodeId) -> [u8; 38] { <roundtable::swarm::NodeId>::to_peer_id_bytes(this) }
    fn from_peer_id_bytes(bytes: &[u8]) -> Option<roundtable::swarm::NodeId> { <roundtable::swarm::NodeId>::from_peer_id_bytes(bytes) }
    fn short(this: &roundtable::swarm::NodeId) -> String { <roundtable::swarm::NodeId>::short(this) }
    fn _traits(it: roundtable::swarm::NodeId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::NodeProgram) { let roundtable::swarm::NodeProgram { version: _version, level: _level, needs: _needs, .. } = it; let _: String = _version; let _: roundtable::swarm::Level = _level; let _: roundtable::swarm::Level = _needs; }
    fn _traits(it: roundtable::swarm::NodeProgram) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::NodeStatus) { let roundtable::swarm::NodeStatus { node: _node, version: _version, name: _name, state: _state, addresses: _addresses, uptime_ms: _uptime_ms, links: _links, leaving: _leaving, replicas: _replicas, storage: _storage, memory: _memory } = it; let _: roundtable::swarm::NodeId = _node; let _: String = _version; let _: String = _name; let _: roundtable::swarm::SwarmState = _state; let _: Vec<String> = _addresses; let _: u64 = _uptime_ms; let _: Vec<roundtable::swarm::NodeId> = _links; let _: bool = _leaving; let _: Vec<roundtable::swarm::PartitionStatus> = _replicas; let _: Option<roundtable::swarm::StorageStatus> = _storage; let _: roundtable::swarm::MemoryStatus = _memory; }
    fn _traits(it: roundtable::swarm::NodeStatus) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::swarm::ParseIdError) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::PartitionId) { let roundtable::swarm::PartitionId { 0: _0 } = it; let _: u32 = _0; }
    fn _traits(it: roundtable::swarm::PartitionId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::PartitionStatus) { let roundtable::swarm::PartitionStatus { partition: _partition, leader: _leader, has_quorum: _has_quorum, voters: _voters, learners: _learners, keys: _keys, bytes: _bytes, applied: _applied, log_entries: _log_entries, lag: _lag, term: _term, last: _last, damaged: _damaged, too_large_for: _too_large_for } = it; let _: roundtable::swarm::PartitionId = _partition; let _: Option<roundtable::swarm::NodeId> = _leader; let _: bool = _has_quorum; let _: Vec<roundtable::swarm::NodeId> = _voters; let _: Vec<roundtable::swarm::NodeId> = _learners; let _: u64 = _keys; let _: u64 = _bytes; let _: u64 = _applied; let _: u64 = _log_entries; let _: u64 = _lag; let _: u64 = _term; let _: (u64, u64) = _last; let _: bool = _damaged; let _: Vec<roundtable::swarm::NodeId> = _too_large_for; }
    fn _traits(it: roundtable::swarm::PartitionStatus) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::swarm::RecoveryError) { match it {
        roundtable::swarm::RecoveryError::NoPartition { wrong: _wrong, last: _last } => { let _: roundtable::swarm::PartitionId = _wrong; let _: u32 = _last; }
        roundtable::swarm::RecoveryError::HasGrown {  } => {  }
        roundtable::swarm::RecoveryError::Dissolved {  } => {  }
        roundtable::swarm::RecoveryError::Client { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::swarm::RecoveryError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn down(this: &roundtable::swarm::RecoveryReport) -> Vec<roundtable::swarm::PartitionId> { <roundtable::swarm::RecoveryReport>::down(this) }
    fn recovered(this: &roundtable::swarm::RecoveryReport) -> Vec<roundtable::swarm::PartitionId> { <roundtable::swarm::RecoveryReport>::recovered(this) }
    fn is_lossless(this: &roundtable::swarm::RecoveryReport) -> bool { <roundtable::swarm::RecoveryReport>::is_lossless(this) }
    fn _traits(it: roundtable::swarm::RecoveryReport) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::StorageStatus) { let roundtable::swarm::StorageStatus { path: _path, full: _full, fsyncs: _fsyncs, bytes_written: _bytes_written, log_bytes: _log_bytes, snapshot_bytes: _snapshot_bytes } = it; let _: String = _path; let _: bool = _full; let _: u64 = _fsyncs; let _: u64 = _bytes_written; let _: u64 = _log_bytes; let _: u64 = _snapshot_bytes; }
    fn _traits(it: roundtable::swarm::StorageStatus) -> impl Clone + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::SwarmId) { let roundtable::swarm::SwarmId { 0: _0 } = it; let _: u128 = _0; }
    fn new(random: u128) -> roundtable::swarm::SwarmId { <roundtable::swarm::SwarmId>::new(random) }
    fn key_rule(this: roundtable::swarm::SwarmId) -> roundtable::swarm::KeyRule { <roundtable::swarm::SwarmId>::key_rule(this) }
    fn placed_by(this: roundtable::swarm::SwarmId, key: &[u8]) -> &[u8] { <roundtable::swarm::SwarmId>::placed_by(this, key) }
    fn _traits(it: roundtable::swarm::SwarmId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::hash::Hash + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn partitions(this: roundtable::swarm::SwarmRecovery, partitions: impl std::iter::IntoIterator<Item = roundtable::swarm::PartitionId>) -> roundtable::swarm::SwarmRecovery { <roundtable::swarm::SwarmRecovery>::partitions(this, partitions) }
    fn abandon_lost(this: roundtable::swarm::SwarmRecovery) -> roundtable::swarm::SwarmRecovery { <roundtable::swarm::SwarmRecovery>::abandon_lost(this) }
    async fn examine(this: &roundtable::swarm::SwarmRecovery) -> Result<roundtable::swarm::RecoveryReport, roundtable::swarm::RecoveryError> { is_send(<roundtable::swarm::SwarmRecovery>::examine(this)).await }
    async fn force(this: &roundtable::swarm::SwarmRecovery) -> Result<roundtable::swarm::RecoveryReport, roundtable::swarm::RecoveryError> { is_send(<roundtable::swarm::SwarmRecovery>::force(this)).await }
    fn _traits(it: roundtable::swarm::SwarmRecovery) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::swarm::SwarmState) { match it {
        roundtable::swarm::SwarmState::Searching { joining: _joining } => { let _: bool = _joining; }
        roundtable::swarm::SwarmState::Created { swarm: _swarm, partitions: _partitions } => { let _: roundtable::swarm::SwarmId = _swarm; let _: u32 = _partitions; }
        roundtable::swarm::SwarmState::Client {  } => {  }
    } }
    fn _traits(it: roundtable::swarm::SwarmState) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::SwarmView) { let roundtable::swarm::SwarmView { swarm: _swarm, name: _name, partitions: _partitions, node: _node, members: _members, leaders: _leaders } = it; let _: roundtable::swarm::SwarmId = _swarm; let _: String = _name; let _: u32 = _partitions; let _: roundtable::swarm::NodeId = _node; let _: Vec<roundtable::swarm::MemberView> = _members; let _: Vec<Option<roundtable::swarm::NodeId>> = _leaders; }
    fn _traits(it: roundtable::swarm::SwarmView) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::swarm::UpgradeError) { match it {
        roundtable::swarm::UpgradeError::NotReady { 0: _0 } => { let _: Box<roundtable::swarm::UpgradeStatus> = _0; }
        roundtable::swarm::UpgradeError::Interrupted { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::swarm::UpgradeError::Client { 0: _0 } => { let _: roundtable::Error = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::swarm::UpgradeError) -> roundtable::Outcome { <roundtable::swarm::UpgradeError>::outcome(this) }
    fn is_retryable(this: &roundtable::swarm::UpgradeError) -> bool { <roundtable::swarm::UpgradeError>::is_retryable(this) }
    fn _traits(it: roundtable::swarm::UpgradeError) -> impl Clone + From<roundtable::Error> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::swarm::UpgradeStatus) { let roundtable::swarm::UpgradeStatus { level: _level, nodes: _nodes, behind: _behind, without_quorum: _without_quorum, .. } = it; let _: roundtable::swarm::Level = _level; let _: std::collections::BTreeMap<roundtable::swarm::NodeId, Option<roundtable::swarm::NodeProgram>> = _nodes; let _: Vec<roundtable::swarm::PartitionId> = _behind; let _: Vec<roundtable::swarm::PartitionId> = _without_quorum; }
    fn older(this: &roundtable::swarm::UpgradeStatus) -> impl std::iter::Iterator<Item = roundtable::swarm::NodeId> { <roundtable::swarm::UpgradeStatus>::older(this) }
    fn away(this: &roundtable::swarm::UpgradeStatus) -> impl std::iter::Iterator<Item = roundtable::swarm::NodeId> { <roundtable::swarm::UpgradeStatus>::away(this) }
    fn has_begun(this: &roundtable::swarm::UpgradeStatus) -> bool { <roundtable::swarm::UpgradeStatus>::has_begun(this) }
    fn is_finished(this: &roundtable::swarm::UpgradeStatus) -> bool { <roundtable::swarm::UpgradeStatus>::is_finished(this) }
    fn is_ready(this: &roundtable::swarm::UpgradeStatus) -> bool { <roundtable::swarm::UpgradeStatus>::is_ready(this) }
    fn _traits(it: roundtable::swarm::UpgradeStatus) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::tickets::AccessChanged) { let roundtable::tickets::AccessChanged { ticket: _ticket, unconfirmed: _unconfirmed, .. } = it; let _: roundtable::tickets::Ticket = _ticket; let _: std::collections::BTreeSet<roundtable::swarm::NodeId> = _unconfirmed; }
    fn _traits(it: roundtable::tickets::AccessChanged) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::tickets::Grant) { let roundtable::tickets::Grant { rights: _rights, note: _note } = it; let _: roundtable::tickets::Rights = _rights; let _: String = _note; }
    fn _traits(it: roundtable::tickets::Grant) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::tickets::Hidden<u64>) { let roundtable::tickets::Hidden { 0: _0 } = it; let _: u64 = _0; }
    fn _traits(it: roundtable::tickets::Hidden<u64>) -> impl Clone + Copy + Default + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    async fn next(this: &mut roundtable::tickets::Invitation) -> Result<roundtable::tickets::InvitationState, roundtable::Error> { is_send(<roundtable::tickets::Invitation>::next(this)).await }
    fn _traits(it: roundtable::tickets::Invitation) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::tickets::InvitationState) { match it {
        roundtable::tickets::InvitationState::Open { code: _code, left_ms: _left_ms, wrong_from: _wrong_from } => { let _: roundtable::tickets::Hidden<String> = _code; let _: u64 = _left_ms; let _: Option<String> = _wrong_from; }
        roundtable::tickets::InvitationState::Used { host: _host, words: _words } => { let _: String = _host; let _: String = _words; }
        roundtable::tickets::InvitationState::Expired {  } => {  }
        roundtable::tickets::InvitationState::Guessed { host: _host } => { let _: String = _host; }
        roundtable::tickets::InvitationState::Forgotten {  } => {  }
    } }
    fn _traits(it: roundtable::tickets::InvitationState) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::tickets::Rights) { match it {
        roundtable::tickets::Rights::Member {  } => {  }
        roundtable::tickets::Rights::Admin {  } => {  }
        roundtable::tickets::Rights::Write { 0: _0 } => { let _: bytes::Bytes = _0; }
        roundtable::tickets::Rights::Read { 0: _0 } => { let _: bytes::Bytes = _0; }
    } }
    fn name(this: &roundtable::tickets::Rights) -> &'static str { <roundtable::tickets::Rights>::name(this) }
    fn prefix(this: &roundtable::tickets::Rights) -> &[u8] { <roundtable::tickets::Rights>::prefix(this) }
    fn _traits(it: roundtable::tickets::Rights) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn random() -> roundtable::tickets::Secret { <roundtable::tickets::Secret>::random() }
    fn from_bytes(bytes: [u8; 32]) -> roundtable::tickets::Secret { <roundtable::tickets::Secret>::from_bytes(bytes) }
    fn as_bytes(this: &roundtable::tickets::Secret) -> &[u8; 32] { <roundtable::tickets::Secret>::as_bytes(this) }
    fn to_text(this: &roundtable::tickets::Secret) -> String { <roundtable::tickets::Secret>::to_text(this) }
    fn id(this: &roundtable::tickets::Secret) -> roundtable::tickets::TicketId { <roundtable::tickets::Secret>::id(this) }
    fn from_file(path: &std::path::Path) -> Result<roundtable::tickets::Secret, roundtable::tickets::SecretError> { <roundtable::tickets::Secret>::from_file(path) }
    fn _traits(it: roundtable::tickets::Secret) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::tickets::SecretError) { match it {
        roundtable::tickets::SecretError::Malformed {  } => {  }
        roundtable::tickets::SecretError::File { path: _path, source: _source } => { let _: String = _path; let _: std::io::Error = _source; }
        _ => {}
    } }
    fn _traits(it: roundtable::tickets::SecretError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display { it }
};

const _: () = {
    fn _fields(it: roundtable::tickets::Ticket) { let roundtable::tickets::Ticket { name: _name, swarm: _swarm, secret: _secret, addresses: _addresses, rights: _rights } = it; let _: String = _name; let _: Option<roundtable::swarm::SwarmId> = _swarm; let _: Option<roundtable::tickets::Secret> = _secret; let _: Vec<String> = _addresses; let _: roundtable::tickets::Rights = _rights; }
    fn of_node(name: &str, swarm: Option<roundtable::swarm::SwarmId>, secret: Option<&roundtable::tickets::Secret>, listening: &[String]) -> roundtable::tickets::Ticket { <roundtable::tickets::Ticket>::of_node(name, swarm, secret, listening) }
    fn looks_like(text: &str) -> bool { <roundtable::tickets::Ticket>::looks_like(text) }
    fn _traits(it: roundtable::tickets::Ticket) -> impl Clone + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe + std::str::FromStr { it }
};

const _: () = {
    fn _variants(it: roundtable::tickets::TicketError) { match it {
        roundtable::tickets::TicketError::NotATicket {  } => {  }
        roundtable::tickets::TicketError::OtherVersion { 0: _0 } => { let _: char = _0; }
        roundtable::tickets::TicketError::Damaged {  } => {  }
        roundtable::tickets::TicketError::TooLong {  } => {  }
        roundtable::tickets::TicketError::Address { 0: _0 } => { let _: roundtable::nodes::AddressError = _0; }
        _ => {}
    } }
    fn _traits(it: roundtable::tickets::TicketError) -> impl Clone + From<roundtable::nodes::AddressError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _fields(it: roundtable::tickets::TicketId) { let roundtable::tickets::TicketId { 0: _0 } = it; let _: [u8; 32] = _0; }
    fn _traits(it: roundtable::tickets::TicketId) -> impl Clone + Copy + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::Ord + std::cmp::PartialEq + std::cmp::PartialOrd + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn from_files(chain: &std::path::Path, key: &std::path::Path) -> Result<roundtable::tls::Certificate, roundtable::tls::CertificateError> { <roundtable::tls::Certificate>::from_files(chain, key) }
    fn _traits(it: roundtable::tls::Certificate) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _traits(it: roundtable::tls::CertificateError) -> impl Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn list(this: &roundtable::transactions::Attempt, key: impl AsRef<[u8]>) -> roundtable::collections::List { <roundtable::transactions::Attempt>::list(this, key) }
    fn set(this: &roundtable::transactions::Attempt, key: impl AsRef<[u8]>) -> roundtable::collections::Set { <roundtable::transactions::Attempt>::set(this, key) }
    fn hash(this: &roundtable::transactions::Attempt, key: impl AsRef<[u8]>) -> roundtable::collections::Hash { <roundtable::transactions::Attempt>::hash(this, key) }
    fn sorted_set(this: &roundtable::transactions::Attempt, key: impl AsRef<[u8]>) -> roundtable::collections::SortedSet { <roundtable::transactions::Attempt>::sorted_set(this, key) }
    fn json<T: serde::de::DeserializeOwned>(this: &roundtable::transactions::Attempt) -> roundtable::transactions::AttemptValues<T> { <roundtable::transactions::Attempt>::json(this) }
    async fn get<K>(this: &roundtable::transactions::Attempt, key: impl Send + roundtable::keys::IntoBytes<K>) -> Result<Option<Vec<u8>>, roundtable::transactions::TransactionError> { is_send(<roundtable::transactions::Attempt>::get(this, key)).await }
    fn put<K, V>(this: &roundtable::transactions::Attempt, key: impl roundtable::keys::IntoBytes<K>, value: impl roundtable::keys::IntoBytes<V>) { <roundtable::transactions::Attempt>::put(this, key, value) }
    fn put_with_ttl<K, V>(this: &roundtable::transactions::Attempt, key: impl roundtable::keys::IntoBytes<K>, value: impl roundtable::keys::IntoBytes<V>, ttl: std::time::Duration) { <roundtable::transactions::Attempt>::put_with_ttl(this, key, value, ttl) }
    fn delete<K>(this: &roundtable::transactions::Attempt, key: impl roundtable::keys::IntoBytes<K>) { <roundtable::transactions::Attempt>::delete(this, key) }
    fn _traits(it: roundtable::transactions::Attempt) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    async fn get<T: Send + Sync + 'static>(this: &roundtable::transactions::AttemptValues<T>, key: impl Send + AsRef<[u8]>) -> Result<Option<T>, roundtable::transactions::TransactionError> { is_send(<roundtable::transactions::AttemptValues<T>>::get(this, key)).await }
    fn put<T: serde::Serialize>(this: &roundtable::transactions::AttemptValues<T>, key: impl AsRef<[u8]>, value: &T) -> Result<(), roundtable::transactions::TransactionError> { <roundtable::transactions::AttemptValues<T>>::put(this, key, value) }
    fn put_with_ttl<T: serde::Serialize>(this: &roundtable::transactions::AttemptValues<T>, key: impl AsRef<[u8]>, value: &T, ttl: std::time::Duration) -> Result<(), roundtable::transactions::TransactionError> { <roundtable::transactions::AttemptValues<T>>::put_with_ttl(this, key, value, ttl) }
    fn _traits(it: roundtable::transactions::AttemptValues<u64>) -> impl Clone + Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::transactions::Change) { match it {
        roundtable::transactions::Change::Put { value: _value, ttl_ms: _ttl_ms, token: _token } => { let _: Vec<u8> = _value; let _: Option<u64> = _ttl_ms; let _: Option<roundtable::locks::FencingToken> = _token; }
        roundtable::transactions::Change::Delete { token: _token } => { let _: Option<roundtable::locks::FencingToken> = _token; }
        roundtable::transactions::Change::Increment { by: _by } => { let _: i64 = _by; }
        roundtable::transactions::Change::Replace { value: _value } => { let _: Vec<u8> = _value; }
        roundtable::transactions::Change::PutKind { kind: _kind, value: _value, ttl_ms: _ttl_ms, token: _token } => { let _: roundtable::keys::Kind = _kind; let _: Vec<u8> = _value; let _: Option<u64> = _ttl_ms; let _: Option<roundtable::locks::FencingToken> = _token; }
        roundtable::transactions::Change::Splice { at: _at, removed: _removed, inserted: _inserted } => { let _: u32 = _at; let _: u32 = _removed; let _: Vec<u8> = _inserted; }
        roundtable::transactions::Change::Expire { ttl_ms: _ttl_ms } => { let _: Option<u64> = _ttl_ms; }
    } }
    fn _traits(it: roundtable::transactions::Change) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn entry(this: &roundtable::transactions::Committed, key: impl AsRef<[u8]>) -> Option<&roundtable::keys::Entry> { <roundtable::transactions::Committed>::entry(this, key) }
    fn existed(this: &roundtable::transactions::Committed, key: impl AsRef<[u8]>) -> bool { <roundtable::transactions::Committed>::existed(this, key) }
    fn sum(this: &roundtable::transactions::Committed, key: impl AsRef<[u8]>) -> Option<i64> { <roundtable::transactions::Committed>::sum(this, key) }
    fn _traits(it: roundtable::transactions::Committed) -> impl Clone + Default + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn _variants(it: roundtable::transactions::Condition) { match it {
        roundtable::transactions::Condition::Exists {  } => {  }
        roundtable::transactions::Condition::Absent {  } => {  }
        roundtable::transactions::Condition::Version { 0: _0 } => { let _: roundtable::keys::Version = _0; }
        roundtable::transactions::Condition::Value { 0: _0 } => { let _: Vec<u8> = _0; }
    } }
    fn _traits(it: roundtable::transactions::Condition) -> impl Clone + Send + Sync + Unpin + serde::Serialize + serde::de::DeserializeOwned + std::cmp::Eq + std::cmp::PartialEq + std::fmt::Debug + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};

const _: () = {
    fn require<K>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>, condition: roundtable::transactions::Condition) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::require(this, key, condition) }
    fn get<K>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::get(this, key) }
    fn put<K, V>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>, value: impl roundtable::keys::IntoBytes<V>) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::put(this, key, value) }
    fn put_with_ttl<K, V>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>, value: impl roundtable::keys::IntoBytes<V>, ttl: std::time::Duration) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::put_with_ttl(this, key, value, ttl) }
    fn put_fenced<K, V>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>, value: impl roundtable::keys::IntoBytes<V>, token: roundtable::locks::FencingToken) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::put_fenced(this, key, value, token) }
    fn delete<K>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::delete(this, key) }
    fn increment<K>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>, by: i64) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::increment(this, key, by) }
    fn change<K>(this: roundtable::transactions::Transaction, key: impl roundtable::keys::IntoBytes<K>, change: roundtable::transactions::Change) -> roundtable::transactions::Transaction { <roundtable::transactions::Transaction>::change(this, key, change) }
    async fn commit(this: roundtable::transactions::Transaction) -> Result<roundtable::transactions::Committed, roundtable::transactions::TransactionError> { is_send(<roundtable::transactions::Transaction>::commit(this)).await }
    fn _traits(it: roundtable::transactions::Transaction) -> impl Send + Sync + Unpin + std::fmt::Debug { it }
};

const _: () = {
    fn _variants(it: roundtable::transactions::TransactionError) { match it {
        roundtable::transactions::TransactionError::Condition { number: _number, found: _found } => { let _: usize = _number; let _: Option<roundtable::keys::Version> = _found; }
        roundtable::transactions::TransactionError::Contended {  } => {  }
        roundtable::transactions::TransactionError::Store { 0: _0 } => { let _: roundtable::Error = _0; }
        roundtable::transactions::TransactionError::Key { 0: _0 } => { let _: Box<roundtable::KeyError> = _0; }
        _ => {}
    } }
    fn outcome(this: &roundtable::transactions::TransactionError) -> roundtable::Outcome { <roundtable::transactions::TransactionError>::outcome(this) }
    fn is_retryable(this: &roundtable::transactions::TransactionError) -> bool { <roundtable::transactions::TransactionError>::is_retryable(this) }
    fn _traits(it: roundtable::transactions::TransactionError) -> impl Clone + From<roundtable::Error> + From<roundtable::KeyError> + Send + Sync + Unpin + std::cmp::Eq + std::cmp::PartialEq + std::error::Error + std::fmt::Debug + std::fmt::Display + std::panic::RefUnwindSafe + std::panic::UnwindSafe { it }
};
