//! Faults to plant, to show that the simulator finds them.
//!
//! Only debug builds with the feature `testing` have them, and there only a call of `plant` turns one on. In all others,
//! `planted` is `false` at compile time.

#[cfg(all(feature = "mutations", not(debug_assertions)))]
compile_error!("the feature `mutations` plants faults: it is for `cargo test` and `--profile sim` only");

/// A fault: a mistake that a programmer could make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mutation {
    /// A leader acknowledges a write as soon as it has stored it itself.
    AckBeforeMajority,
    /// A leader that ever had a leader lease serves reads without asking other replicas.
    StaleLease,
    /// Each replica expires keys and leases by its own clock.
    ExpiryByOwnClock,
    /// A new replica gets the id of a lost or removed one.
    ReplicaIdReused,
    /// A node that lost its disk returns with its old id, and its replicas vote before they have data.
    WipedNodeVotes,
    /// Snapshots omit which writes were applied.
    RetryTableDropped,
    /// Fencing tokens come from a counter that snapshots omit.
    TokenRestarts,
    /// A replica that lost part of what it had acknowledged continues with the rest.
    DamageIgnored,
    /// A partition that recovers without its majority continues versions and tokens from its last copy, and repeats
    /// some.
    VersionsRepeat,
    /// A node handles no input while its disk is stalled.
    StalledDiskStopsNode,
    /// Reads do not wait for a transaction that is changing the key.
    ReadsPassLocks,
    /// The home of a transaction ignores that another one holds its keys.
    HomeIgnoresLocks,
    /// A transaction does not lock the keys that it only has conditions on.
    ConditionsNotLocked,
    /// A home forgets that it refused a transaction.
    RefusalNotRecorded,
    /// A home forgets a commit as soon as all participants have confirmed it.
    CommitForgottenEarly,
    /// A client that does not know whether its commit arrived tells the participants to release their keys.
    ReleasedAfterCommit,
    /// A piece of a transaction is added to whatever the partition holds of it.
    PieceOutOfOrder,
    /// A home commits whatever it holds of a staged transaction.
    HalfPartCommitted,
    /// A late abort releases the remaining pieces of a committed part.
    DecidedTwice,
    /// A read sees a committed part between two of its pieces.
    ReadsBetweenPieces,
    /// A backup or a recovery leaves out the remaining pieces of a committed part.
    PiecesLeftOver,
    /// A snapshot has the remaining pieces of a part, but not that it is committed.
    SnapshotLacksDecision,
    /// A leader proposes an entry of its binary's level before the upgrade is finished.
    EntryBeforeFinish,
    /// A home answers that a transaction is aborted because it expires too far ahead, and commits it later.
    AbortNotRecorded,
    /// A new leader continues the partition's time from the last entry of the log.
    IdleTimeForgotten,
    /// A backup ends the log of each partition wherever it happened to read it.
    CutIgnoresCauses,
    /// A backup ignores its second look, and so has each partition at its own moment.
    EachAtItsOwnMoment,
    /// In a large swarm, a member suspects another one whose link was closed because nobody used it.
    IdleCloseIsBreak,
    /// A member believes a reported death, even of a member that it is linked with.
    ReportedDeathBelieved,
    /// A leader appends writes behind a split that it has not applied yet.
    WriteBehindSplit,
    /// A leader keeps its leader lease while the others may have applied its split.
    LeaseBehindSplit,
    /// A new leader splits a partition whose restore its predecessor waited for.
    NewLeaderEndsRestore,
    /// A node goes on splitting, though the halves that it must keep fill its memory.
    HalvesUnbounded,
    /// The half of a split counts beside the child, and beside the copies that are always counted.
    HalfCountedTwice,
    /// A partition that was split refuses the retry of a write without looking whether it was applied.
    RetryNotRecalled,
    /// A child lacks the sessions of its parent, though writes of released clients follow their keys.
    SessionsNotInherited,
    /// A child counts its versions from the beginning.
    ChildCountsAnew,
    /// Locks stay behind in a split.
    LocksStayBehind,
    /// A partition is split while a transaction holds its keys.
    SplitIgnoresTransactions,
    /// A node that restarts drops the replicas of children.
    RestartDropsChildren,
    /// A survivor that missed a split is recovered as it was.
    RecoveryMissesSplit,
    /// A recovered partition that missed a split lets the children of the earlier generation go on.
    OldChildrenStay,
    /// A status lists only the new voters of a joint configuration.
    JointTakenForSimple,
    /// A learner refuses its recovery while its last leader is linked.
    LearnerAwaitsLeader,
    /// A recovered partition is taken for split because a node of the earlier generation says so.
    OldGrowthBelieved,
    /// A restarted node doesn't conclude from the children that it once held that the swarm has grown.
    GoneChildrenForgotten,
    /// While the swarm grows, no status names a child of which no copy is left.
    LostChildUnnamed,
    /// One of two nodes stops while a joint configuration still needs its vote.
    OutgoingVoterStops,
    /// A group keeps the vote of a removed node, as if that might return.
    RemovedNodeAwaited,
    /// A removed node that returns ends with replicas that a quorum may need.
    RemovedNodeEndsEarly,
    /// Datasets stay behind in a split.
    DatasetsStayBehind,
    /// A client renews its locks in the batches from before a split.
    RenewalsNotRegrouped,
    /// A watch of a partition that was split expects all its keys in the lower half.
    WatchNotDivided,
    /// A watch counts its deadline from the start of a wait, not from the start of the outage.
    OutageCountedFromWait,
    /// A watch that lists its keys again misses those that are gone.
    ListingMissesDeletes,
    /// A registered key stays after its lease.
    RegisteredKeyStays,
    /// A reader of a partition that was split goes on with the lower half only.
    UpperHalfSkipped,
    /// A backup goes on with the lower halves of partitions that were split.
    BackupIgnoresSplit,
    /// A leader takes writes before it has noted that its time stood still.
    StandstillNotNoted,
    /// A leader goes on counting a wait that was cancelled.
    CancelledWaitCounted,
    /// A session that writes again stays in the index of idle sessions under its earlier time, too.
    IdleSessionIndexedTwice,
    /// The store does not notice that a record has lengthened its segment, and would overwrite it with zeros.
    AllocationNotAdvanced,
    /// An application's node in memory becomes a voter in a swarm on disks.
    ProgramTakesData,
    /// A request for a lock releases its named claim when its wait ends, although a retry may hold the lock by then.
    EndedWaitReleases,
    /// A write under a lock commits although the lock has passed on.
    LostHolderWrites,
    /// The owner of a shard goes on after its lease.
    ShardKeptAfterLease,
    /// A caller sends a request to a shard again, although it may have been handled.
    ShardRequestRepeated,
    /// A member doesn't queue again for a shard whose lock it has lost.
    ShardNotTakenAgain,
    /// A member keeps a shard whose function always fails.
    FailingShardKept,
    /// A node stops without waiting for the answers of the shards that it passes requests to.
    ShardQueuesNotDrained,
    /// A node accepts any replica that is smaller than its whole memory limit.
    ReplicaIgnoresRoom,
    /// A cache keeps a key whose grant arrives after its invalidation.
    LateGrantKept,
    /// The put of a cache doesn't invalidate what that cache was granted after sending it.
    LatePutRecallsNothing,
    /// A cache keeps the value of its put, although the key was invalidated before the answer came.
    RecalledPutKept,
    /// A leader grants a key to a cache while a write of it waits or is proposed.
    GrantBesideWrite,
    /// A leader transfers its leadership, changes voters or splits while cache leases run.
    HandOverUnderCaches,
    /// A leader that has renewed a cache lease steps down, and votes at once.
    LeaderWithoutGuard,
    /// Transactions, flushes and restores invalidate nothing in caches.
    OnlyPlainWritesRecall,
    /// A cache keeps a key beyond its time to live.
    CachedBeyondTtl,
    /// The creation of a key invalidates nothing in caches that have it as absent.
    AbsenceNotRecalled,
    /// A cache counts its cache lease from the arrival of the answer.
    LeaseCountedFromAnswer,
    /// A cache goes on when its renewal is refused, as that of a revoked ticket is.
    RefusalRenews,
    /// A transaction whose future is dropped leaves its key leases to run out.
    CancelKeepsLeases,
    /// The lead goes to the owner whenever that is linked.
    OwnerAlwaysLeads,
    /// A leader that is unsteady or far keeps the lead.
    PoorLeaderStays,
    /// An unsteady leader gives the lead to a voter that has stalled almost as often.
    LoadMovesLeaders,
    /// A client goes on asking a former leader for as long as that forwards its requests.
    ClientKeepsDetour,
    /// Each entry about a lock makes the leader look at all its waiters.
    EveryWaiterLooks,
    /// Nodes propose, and clients send, every write at once.
    WritesPassAtOnce,
    /// Writes that wait are served in the order of their arrival.
    WritesWaitInOneLine,
    /// A leader proposes each attempt of a write.
    RetryProposedAgain,
    /// A recovery or a restore keeps the grants that it knows of, and grants all other locks at once.
    GrantsOutliveGeneration,
    /// The lock delay is always the default lease.
    LongLeaseForgotten,
    /// A swarm in memory counts its versions from 0.
    MemoryCountsAnew,
    /// A node with a slow disk keeps the lead.
    SlowDiskLeads,
    /// Replicas move at once after an outage.
    OutageCountsAsAbsence,
    /// After a power cut, nodes don't wait for the members that they knew before.
    RestartCountsOutage,
    /// A member keeps the run of its start, even if others know of a later one.
    RunNotRefuted,
    /// Old news revives a member that is forgotten.
    NoTombstones,
    /// A member accuses the neighbours that it cannot dial.
    UnreachedAccused,
    /// The lighter of two zones gets majorities.
    LighterZoneNeeded,
    /// A queued write goes on only while its caller polls it.
    CallerDrivesQueuedWrite,
    /// A queued write is refused long before its deadline.
    QueuedWriteGivesUpEarly,
    /// A queued write goes to the node that led its partition when it began to wait.
    QueuedWriteKeepsLeader,
    /// Only a write that is alone can show a window that its path has become slower.
    LatencyTakenForQueue,
    /// A listing asks for all that its memory allows, and each page must arrive within one deadline.
    ListingIgnoresTime,
    /// A watch lists one page at a time.
    WatchListsPageByPage,
    /// A node counts the age of a death from its own start.
    RestartRenewsDeath,
    /// A node remembers a member that was replaced, and waits for it after a restart.
    ReplacedMemberAwaited,
    /// Leaders with different rings hand a group back and forth at once.
    LeadersDispute,
    /// A group shrinks to voters that have not answered since a member began to leave.
    HungVoterTrusted,
    /// After a recovery or a restore, a request for a lock doesn't wait for its own lease.
    OwnLeaseIgnored,
    /// A replica saves its commit index only with the next entry.
    CommitSavedWithEntries,
    /// A member without data moves to a restored copy while its own swarm has no quorum.
    MemberMovesToCopy,
    /// A client follows a restored copy as soon as it has no link with its own swarm.
    ClientFollowsCopyAtOnce,
    /// A candidate begins a new campaign before a slow voter has synced its vote.
    CandidateDoesNotWait,
    /// A leader hands its partition to the owner, although that needs seconds to sync its vote.
    SlowVoterGetsLeadership,
    /// A node rotates the secret right after its start, when it doesn't know the members without data yet.
    RotationRightAfterStart,
    /// A leader tells a listing that its keys are quiet, although a transaction has prepared a change of one.
    ListingIgnoresPrepared,
    /// A listing doesn't list a partition again whose leader has lost its record of changes.
    ListingIgnoresLostRecord,
    /// A listing takes a round with a lease for its last one, whatever has changed in it.
    ListingTrustsLease,
    /// A verdict counts a copy of a block on a member that has restarted or lost blocks since the count.
    OldCountTrusted,
    /// A verdict doesn't count the blocks of a dataset that their node has not yet seen sealed.
    NewDatasetNotCounted,
    /// A writer seals a dataset without confirming that its blocks still exist.
    SealedUnconfirmed,
    /// A node drops its copy of a block because the index of another node lists one.
    DroppedOnIndex,
    /// A node that is about to drop a block vouches for its copy.
    DepartingBlockVouches,
}

/// Whether this fault is planted on this thread.
#[cfg(not(any(test, feature = "testing")))]
#[inline]
pub const fn planted(_: Mutation) -> bool {
    false
}

#[cfg(any(test, feature = "testing"))]
pub use planting::{FOUND_FAULTS, finds, finds_in_seeds, is_searching, plant, planted, search};

#[cfg(any(test, feature = "testing"))]
mod planting {
    use std::cell::Cell;
    use std::ops::Range;
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::path::Path;

    use super::Mutation;

    /// If this variable names a directory, each fault that a test has found gets a file there.
    pub const FOUND_FAULTS: &str = "FOUND_FAULTS";

    thread_local! {
        static PLANTED: Cell<Option<Mutation>> = const { Cell::new(None) };
    }

    /// Whether this fault is planted on this thread.
    pub fn planted(mutation: Mutation) -> bool {
        cfg!(debug_assertions) && PLANTED.get() == Some(mutation)
    }

    /// Plants a fault on this thread; `None` removes it.
    pub fn plant(mutation: Option<Mutation>) {
        PLANTED.set(mutation);
    }

    impl Mutation {
        /// The faults that the simulator finds. Tests that name them find the others.
        pub const ALL: [Self; 30] = [
            Self::AckBeforeMajority,
            Self::StaleLease,
            Self::ExpiryByOwnClock,
            Self::ReplicaIdReused,
            Self::WipedNodeVotes,
            Self::RetryTableDropped,
            Self::TokenRestarts,
            Self::EndedWaitReleases,
            Self::LostHolderWrites,
            Self::DamageIgnored,
            Self::VersionsRepeat,
            Self::StalledDiskStopsNode,
            Self::ReadsPassLocks,
            Self::HomeIgnoresLocks,
            Self::ConditionsNotLocked,
            Self::RefusalNotRecorded,
            Self::CommitForgottenEarly,
            Self::ReleasedAfterCommit,
            Self::EntryBeforeFinish,
            Self::AbortNotRecorded,
            Self::IdleTimeForgotten,
            Self::CutIgnoresCauses,
            Self::EachAtItsOwnMoment,
            Self::IdleCloseIsBreak,
            Self::WriteBehindSplit,
            Self::ChildCountsAnew,
            Self::LocksStayBehind,
            Self::RegisteredKeyStays,
            Self::ListingMissesDeletes,
            Self::IdleSessionIndexedTwice,
        ];
    }

    /// Whether this thread searches a whole run for a planted fault.
    pub fn is_searching() -> bool {
        Mutation::ALL.into_iter().any(planted)
    }

    /// Plants a fault, and returns the first seed that finds it.
    ///
    /// # Panics
    /// If no seed finds the fault.
    pub fn search(
        mutation: Mutation,
        seeds: impl IntoIterator<Item = u64>,
        is_found: impl Fn(u64) -> bool,
    ) -> u64 {
        plant(Some(mutation));
        let finder = seeds.into_iter().find(|seed| is_found(*seed));
        plant(None);
        let finder = finder.unwrap_or_else(|| panic!("{mutation:?} was not found"));
        if let Some(directory) = std::env::var_os(FOUND_FAULTS) {
            std::fs::write(Path::new(&directory).join(format!("{mutation:?}")), "").expect(FOUND_FAULTS);
        }
        finder
    }

    /// Runs a test. A debug build runs it again with this fault, and then it must fail.
    pub fn finds(mutation: Mutation, test: impl Fn()) {
        test();
        if cfg!(debug_assertions) {
            search(mutation, [0], |_| catch_unwind(AssertUnwindSafe(&test)).is_err());
        }
    }

    /// [`finds`], for a fault that only some schedules show. Any change of the code may change which, so the search goes
    /// beyond these seeds.
    pub fn finds_in_seeds(mutation: Mutation, seeds: Range<u64>, test: impl Fn(u64)) {
        const MAX_SEEDS: u64 = 20;
        seeds.clone().for_each(&test);
        if cfg!(debug_assertions) {
            let fails = |seed| catch_unwind(AssertUnwindSafe(|| test(seed))).is_err();
            let finder = search(mutation, seeds.start..seeds.start + MAX_SEEDS, fails);
            // Nothing but the fault may have failed it.
            if !seeds.contains(&finder) {
                test(finder);
            }
        }
    }
}
