//! Restores replicas after a restart, and recovers groups that lost their majority.
//!
//! **Rule.** A restored replica is the same as before: it has its term and vote, all entries that it ever acknowledged,
//! and a state at or before the commit index; everything else follows from Raft. It has forgotten its vote guard, which
//! was on its own clock, so it votes for no replica for the length of one.
//!
//! *Recovery* is the way out when a majority is gone for good, and only a person may start it: the survivor makes
//! itself the only voter of a new generation of the group. It applies its whole log, committed or not: so every
//! acknowledged write that reached it is there. Replica ids, term, versions and tokens leap beyond everything that the
//! majority may have assigned without it. So to the new generation, replicas of the old one are like removed replicas:
//! they are told so, and delete themselves.
//!
//! **These numbers never go back**, even if nothing is left that shows how far they had come. So a new generation
//! starts at least at the *clock floor*: a number that grows with the wall clock, faster than a partition can use up
//! terms and versions. If the clock is behind the known numbers, the generation leaps from those. (A recovery depends
//! on the wall clock only here, and only if nothing else is known. The clocks of nodes must then differ by less than
//! the time between two recoveries.)

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use rand::RngExt;
use serde::{Deserialize, Serialize};

use super::messages::MAX_NUMBER;
use super::split::is_split;
use super::{Group, GroupContext, Persistence};
use crate::config::{Roster, VoterConfig};
use crate::durable::{StoredReplica, StoredSnapshot, Write};
use crate::log::{self, ReplicaLog};
use crate::{GroupStatus, HardState, RecoverError, Role, convert};
use roundtable_core::codec;
use roundtable_core::id::{PartitionId, ReplicaId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_ring::Span;
use roundtable_state_machine::{Command, MAX_VERSION_FLOOR, Operation, StateMachine};
use roundtable_wire::raft::LogEntry;

/// How far term and replica ids leap in a recovery: beyond what the lost majority can have used since.
const GENERATION: u64 = 1 << 32;
/// The range of the random part of new replica ids, which keeps two survivors apart that are recovered by mistake.
const RANDOM_IDS: u64 = 1 << 22;
/// How far versions and tokens leap if the clock is of no use.
const VERSION_LEAP: u64 = 1 << 40;
/// How far they leap at least. The clock floor passes that in 64 ms, so even the next restart in memory begins higher.
const MIN_VERSION_LEAP: u64 = 1 << 20;
/// How many earlier recoveries a partition may have had of which nothing is known any more.
const FORGOTTEN_GENERATIONS: u64 = 1 << 10;

/// Growth of the clock floor per millisecond. (Until 2042 it is below 2^53, so that no JSON reader rounds it.)
const FLOOR_PER_MS: u64 = 1 << 14;
/// The clock floor is 0 at the beginning of 2025, in milliseconds of Unix time.
const FLOOR_BEGINS_MS: u64 = 1_735_689_600_000;
/// The highest clock floor, which leaves space for leaps.
pub(super) const MAX_FLOOR: u64 = 1 << 56;
/// A clock floor below this means that the clock is wrong; lower terms and ids come from counted generations.
const MIN_PLAUSIBLE_FLOOR: u64 = 1 << 48;
/// Minimum time between two recoveries of a partition: 4 s.
const FLOOR_STEP: u64 = 4000 * FLOOR_PER_MS;

/// The minimum for the numbers of a new generation at this time of the wall clock.
pub(crate) fn clock_floor(unix_ms: u64) -> u64 {
    unix_ms.saturating_sub(FLOOR_BEGINS_MS).saturating_mul(FLOOR_PER_MS).min(MAX_FLOOR)
}

/// The first term or replica id of a new generation if `last` is the highest known one.
fn beyond(last: u64, leap: u64, clock_floor: u64) -> u64 {
    if clock_floor >= last.saturating_add(FLOOR_STEP) { clock_floor } else { last.saturating_add(leap) }
}

/// The version above which a new generation continues if `last` is the highest known one.
pub(super) fn version_beyond(last: Version, clock_floor: u64) -> Version {
    let leap = if clock_floor < last.0 { VERSION_LEAP } else { MIN_VERSION_LEAP };
    Version(clock_floor.max(last.0.saturating_add(leap)))
}

/// A replica that heard from a leader within this time is not recovered: its group may still elect a leader.
const LEADERLESS_FOR: Duration = Duration::from_secs(5);

/// The members of the group, stored with a state.
#[derive(Serialize, Deserialize)]
pub(super) struct StateHeader {
    pub(super) voting: VoterConfig,
    pub(super) roster: Roster,
}

/// A stored replica that lost data: it takes no part in its group any more.
#[derive(Debug)]
pub(crate) struct DamagedReplica {
    pub(crate) stored: StoredReplica,
    pub(crate) status: GroupStatus,
    /// As [`Group::whole_at`].
    pub(crate) whole_at: Option<u8>,
    /// For stale reads; restored at the first one.
    committed: OnceLock<Option<StateMachine>>,
}

impl DamagedReplica {
    fn new(mut stored: StoredReplica) -> Self {
        for entry in &mut stored.entries {
            *entry = entry.unshared();
        }
        let (status, whole_at) = Self::status_of(&stored);
        Self { status, whole_at, stored, committed: OnceLock::new() }
    }

    /// What this replica can contribute to a new generation.
    pub(crate) fn survivor(&self) -> Result<Survivor, RecoverError> {
        let Self { stored, .. } = self;
        let state = stored.state.as_ref().ok_or(RecoverError::NoState)?;
        let header: StateHeader = codec::decode(&state.header).map_err(|_| RecoverError::NoState)?;
        Ok(Survivor {
            machine: StateMachine::restore(&state.data).map_err(|_| RecoverError::NoState)?,
            index: state.index,
            entries: usable_entries(stored, state).cloned().collect(),
            term: stored.hard_state.term.max(state.term),
            last_replica: header.roster.last_replica.max(stored.replica.0),
        })
    }

    /// The state for stale reads: the stored state, and the entries after it that are known to be committed, up to the
    /// first gap.
    pub(crate) fn machine(&self) -> Option<&StateMachine> {
        let restore = || {
            let state = self.stored.state.as_ref()?;
            let StateHeader { voting, .. } = codec::decode(&state.header).ok()?;
            let mut machine = StateMachine::restore(&state.data).ok()?;
            // Everything on the disk of the only voter is committed, until other voters join.
            let mut is_alone = voting.outgoing.is_empty() && voting.voters == [self.stored.replica.0];
            let committed = (state.index + 1..).zip(usable_entries(&self.stored, state));
            let committed = committed.take_while(|(index, entry)| {
                is_alone &= !entry.config;
                is_alone || *index <= self.stored.hard_state.commit
            });
            apply_all(&mut machine, state.index, committed.map(|(_, entry)| entry));
            Some(machine)
        };
        self.committed.get_or_init(restore).as_ref()
    }

    /// As [`Group::freshest_state`].
    pub(crate) fn freshest_state(&self) -> Option<StateMachine> {
        let stored = self.stored.state.as_ref()?;
        let mut machine = self.machine()?.clone();
        let applied = machine.applied().max(stored.index);
        let later = usable_entries(&self.stored, stored).skip(usize::try_from(applied - stored.index).ok()?);
        apply_all(&mut machine, applied, later.take_while(|entry| !is_split(&entry.data)));
        Some(machine)
    }

    /// Whether the group can be recovered from this replica.
    pub(crate) fn holds_state(&self) -> bool {
        self.status.last.1 > 0
    }

    /// The status of a damaged replica, as far as it is known, and its [`Group::whole_at`].
    fn status_of(stored: &StoredReplica) -> (GroupStatus, Option<u8>) {
        let state = stored.state.as_ref();
        let header = state.and_then(|state| codec::decode::<StateHeader>(&state.header).ok());
        // The state as a recovery would restore it.
        let mut depth = None;
        let machine = state.and_then(|state| {
            let mut machine = StateMachine::restore(&state.data).ok()?;
            depth = header.is_some().then(|| whole_at(&machine));
            apply_all(&mut machine, state.index, usable_entries(stored, state));
            Some(machine)
        });
        // Ignore a state that cannot be recovered.
        let state = state.filter(|_| header.is_some() && machine.is_some());
        let nodes = |ids: fn(&VoterConfig) -> &Vec<u64>| {
            let header = header.as_ref();
            let ids = header.map_or(&[][..], |header| ids(&header.voting));
            let node = |id: &u64| header?.roster.replicas.get(&ReplicaId(*id)).copied();
            ids.iter().filter_map(node).collect()
        };
        let last = state.map_or((0, 0), |state| {
            let entries = usable_entries(stored, state);
            entries.fold((state.index, state.term), |(index, _), entry| (index + 1, entry.term))
        });
        let status = GroupStatus {
            replica: stored.replica,
            role: Role::Learner,
            term: stored.hard_state.term,
            leader: None,
            config: 0,
            changing: false,
            voters: nodes(|voting| &voting.voters),
            outgoing: Vec::new(),
            learners: nodes(|voting| &voting.learners),
            progress: Vec::new(),
            has_quorum: false,
            keys: machine.as_ref().map_or(0, StateMachine::len),
            bytes: machine.as_ref().map_or(0, StateMachine::bytes),
            applied: state.map_or(0, |state| state.index),
            committed: stored.hard_state.commit,
            last,
            log_entries: stored.entries.len(),
            sealed: None,
            damaged: true,
        };
        (status, depth)
    }
}

/// The entries of a damaged replica's log that follow its state without a gap.
fn usable_entries<'a>(
    stored: &'a StoredReplica,
    state: &StoredSnapshot,
) -> impl Iterator<Item = &'a LogEntry> {
    let follows = stored.first == state.index + 1;
    let mut term = state.term.max(1);
    // An entry of term 0 takes the position of a lost one.
    stored.entries.iter().take_while(move |entry| {
        let fits = follows && entry.term >= term;
        term = entry.term;
        fits
    })
}

/// Applies the entries after `index`, up to the first one that this binary cannot read; returns the last applied
/// index.
fn apply_all<'a>(
    machine: &mut StateMachine,
    mut index: u64,
    entries: impl IntoIterator<Item = &'a LogEntry>,
) -> u64 {
    for entry in entries.into_iter().take_while(|entry| entry.is_readable()) {
        index += 1;
        if !entry.config
            && let Ok(command) = codec::decode::<Command>(&entry.data)
        {
            machine.apply(index, command);
        }
    }
    index
}

impl Group {
    /// Restores a replica after a restart.
    pub(crate) fn restored(
        partition: PartitionId,
        stored: StoredReplica,
        cx: &mut GroupContext,
    ) -> Result<Self, Box<DamagedReplica>> {
        let Some(DecodedReplica { roster, voting, machine, log }) = DecodedReplica::new(&stored) else {
            return Err(Box::new(DamagedReplica::new(stored)));
        };
        let initialised = machine.is_some();
        let Ok(mut group) = Self::make(partition, stored.replica, log, roster, voting, cx) else {
            return Err(Box::new(DamagedReplica::new(stored)));
        };
        group.machine = machine.unwrap_or_default();
        group.initialised = initialised;
        group.persistence = Persistence::new(partition, stored.replica, stored.hard_state);
        group.persistence.snapshot_bytes = group.machine.bytes();
        group.election.renew_vote_guard(cx);
        group.replicas.relink(cx);
        group.election.plan_campaign(&group.raw, &group.replicas, cx);
        // Drop the stored data before the next replica is restored: only the end of its log still needs the bytes that
        // were read.
        drop(stored);
        group.offer_child(cx);
        group.committed.is_replay = true;
        group.run_pass(cx);
        group.committed.is_replay = false;
        group.raw.mut_store().unshare();
        Ok(group)
    }

    /// Whether the replica holds nothing that a client may rely on, even after it has applied its whole log.
    pub(crate) fn holds_nothing(&self) -> bool {
        let entries: Vec<_> = self.raw.store().unapplied().map(convert::from_proto_entry).collect();
        let is_seal = |entry: &LogEntry| {
            let command = codec::decode::<Command>(&entry.data);
            !entry.config && command.is_ok_and(|command| matches!(command.operation, Operation::Seal { .. }))
        };
        if !entries.iter().all(LogEntry::is_readable) {
            return false;
        }
        // Only a seal can prove that all data here has expired. Without one, skip the copy of a large state.
        if !self.machine.is_empty() && !entries.iter().any(is_seal) {
            return false;
        }
        let mut machine = self.machine.clone();
        apply_all(&mut machine, self.applied(), &entries);
        machine.is_empty()
    }

    /// The state after all entries, committed or not, up to a split; at the latest time that this replica has heard of.
    pub(crate) fn freshest_state(&self) -> StateMachine {
        let entries: Vec<_> = self.raw.store().unapplied().map(convert::from_proto_entry).collect();
        let mut machine = self.machine.clone();
        let index = apply_all(
            &mut machine,
            self.applied(),
            entries.iter().take_while(|entry| !is_split(&entry.data)),
        );
        machine.apply(
            index + 1,
            Command { time: self.latest_time().time, origin: None, operation: Operation::Advance },
        );
        machine
    }

    /// Whether the group has lost its majority, as far as this replica can tell.
    pub(crate) fn is_stranded(&self, cx: &GroupContext) -> bool {
        if self.is_leader() {
            return !self.replicas.quorum_linked();
        }
        // Only silence counts. A learner has no election timeout, so it names its last leader even if that has stepped down.
        self.contact.silence(cx.now) >= LEADERLESS_FOR
            && !(planted(Mutation::LearnerAwaitsLeader) && self.leader(cx).is_some())
    }

    /// The lowest depth at which this replica has all keys of its partition; `None` without a state.
    pub(crate) fn whole_at(&self) -> Option<u8> {
        self.machine().map(whole_at)
    }

    /// What this replica can contribute to a new generation.
    pub(crate) fn survivor(&mut self, cx: &mut GroupContext) -> Result<Survivor, RecoverError> {
        if !self.is_stranded(cx) {
            return Err(RecoverError::HasQuorum);
        }
        if !self.initialised {
            return Err(RecoverError::NoState);
        }
        self.run_pass(cx);
        if !self.readability.can_read_log(self.partition, &self.raw, cx) {
            return Err(RecoverError::Unreadable);
        }
        Ok(Survivor {
            index: self.applied(),
            machine: self.machine.clone(),
            entries: self.raw.store().unapplied().map(convert::from_proto_entry).collect(),
            term: self.raw.raft.term,
            last_replica: self.replicas.roster().last_replica,
        })
    }

    /// [`StateMachine::longest_lease_ms`], also of the entries that are not applied.
    pub(crate) fn longest_lease_ms(&self) -> u64 {
        let entries =
            self.raw.store().unapplied().map(convert::from_proto_entry).filter(|entry| !entry.config);
        let leases =
            entries.filter_map(|entry| match codec::decode::<Command>(&entry.data).ok()?.operation {
                Operation::Acquire { lease_ms, .. } | Operation::AcquireQueued { lease_ms, .. } => {
                    Some(lease_ms)
                }
                _ => None,
            });
        leases.fold(self.machine.longest_lease_ms(), u64::max)
    }

    /// Whether this replica has no state and no leader, so that an empty generation may replace it.
    pub(crate) fn is_empty_and_alone(&self, cx: &GroupContext) -> bool {
        !self.initialised && self.is_stranded(cx)
    }

    /// The first and only replica of a new generation of a group, in the place of the `old` one on this node.
    /// `longest_lease_ms` is the longest that this node knows of in any partition.
    pub(crate) fn next_generation(
        span: Span,
        survivor: Survivor,
        old: Option<ReplicaId>,
        longest_lease_ms: u64,
        cx: &mut GroupContext,
    ) -> Result<Self, RecoverError> {
        let partition = span.id();
        let Survivor { mut machine, mut index, entries, term, last_replica } = survivor;
        if !entries.iter().all(LogEntry::is_readable) {
            return Err(RecoverError::Unreadable);
        }
        for entry in &entries {
            if !machine.half_holds(span) {
                index = apply_all(&mut machine, index, [entry]);
            }
        }
        // The state takes the depth that the partition is known to have, so that it founds no child a second time.
        if machine.depth() <= span.depth() && !planted(Mutation::RecoveryMissesSplit) {
            machine = machine.narrowed(span, cx.rule);
        }
        let above = version_beyond(machine.highest(), cx.clock_floor);
        if above.0 > MAX_VERSION_FLOOR {
            return Err(RecoverError::TooOften);
        }
        let above = if planted(Mutation::VersionsRepeat) { Version(0) } else { above };
        machine.assume_level(cx.level);
        machine.begin_generation(above, Some(machine.longest_lease_ms().max(longest_lease_ms)));
        // Two survivors that are recovered by mistake must get different replica ids.
        let random = cx.rng.random_range(0..RANDOM_IDS);
        let id = ReplicaId((beyond(last_replica, GENERATION, cx.clock_floor) + random).min(MAX_NUMBER));
        let term = beyond(term, GENERATION, cx.clock_floor).min(MAX_NUMBER);
        let roster = Roster { replicas: BTreeMap::from([(id, cx.me)]), last_replica: id.0, config: index };
        let voting = VoterConfig { voters: vec![id.0], ..VoterConfig::default() };
        #[cfg(any(test, feature = "testing"))]
        cx.observed.recovered.push((partition, term));
        let hard_state = HardState { term, vote: 0, commit: index };
        let log = ReplicaLog::restored(convert::to_proto_hard_state(hard_state), (index, term), &voting, []);
        let mut group =
            Self::make(partition, id, log, roster, voting, cx).map_err(|_| RecoverError::NoState)?;
        machine.renew_half(term);
        group.machine = machine;
        group.offer_child(cx);
        if let Some(replica) = old {
            cx.persist(Write::Destroy { partition, replica });
        }
        group.begin_alone(cx).map_err(|_| RecoverError::NoState)?;
        Ok(group)
    }
}

/// What a survivor contributes to the next generation.
pub(crate) struct Survivor {
    machine: StateMachine,
    index: u64,
    entries: Vec<LogEntry>,
    term: u64,
    last_replica: u64,
}

impl Survivor {
    /// For a group of which nothing is left. `term` is its highest known term, `replica` the last one on this node;
    /// either may be 0.
    pub(crate) fn of_nothing(term: u64, replica: ReplicaId, cx: &GroupContext) -> Result<Self, RecoverError> {
        // Each recovery raises terms and replica ids together, by one generation or to the clock floor, and versions by one
        // leap per generation.
        let mut known = term.max(replica.0);
        let mut leaps = if known < MIN_PLAUSIBLE_FLOOR { known / GENERATION } else { 0 };
        let mut machine = StateMachine::default();
        if cx.clock_floor <= known || cx.clock_floor < MIN_PLAUSIBLE_FLOOR {
            // The clock is of no use.
            leaps += FORGOTTEN_GENERATIONS;
            known = known.saturating_add(FORGOTTEN_GENERATIONS * GENERATION);
            machine.raise_by(known).map_err(|_| RecoverError::TooOften)?;
        }
        machine.raise_by(leaps.saturating_mul(VERSION_LEAP)).map_err(|_| RecoverError::TooOften)?;
        Ok(Self { machine, index: log::FIRST.0, entries: Vec::new(), term: known, last_replica: known })
    }

    /// Makes the new replica id higher than that of `replica`, which was on this node.
    pub(crate) fn after(self, replica: Option<ReplicaId>) -> Self {
        Self { last_replica: self.last_replica.max(replica.map_or(0, |replica| replica.0)), ..self }
    }
}

fn whole_at(machine: &StateMachine) -> u8 {
    machine.depth() - u8::from(machine.half().is_some())
}

/// A stored replica, decoded.
struct DecodedReplica {
    roster: Roster,
    voting: VoterConfig,
    /// `None`: it never had a state.
    machine: Option<StateMachine>,
    log: ReplicaLog,
}

impl DecodedReplica {
    /// `None`: the stored data is damaged.
    fn new(stored: &StoredReplica) -> Option<Self> {
        let StoredReplica { replica, hard_state, state, entries, .. } = stored;
        if !stored.is_whole() || hard_state.commit > stored.last() {
            return None;
        }
        let Some(state) = state else {
            // A replica without a state never stores entries.
            let mut log = ReplicaLog::empty();
            log.set_hard_state(convert::to_proto_hard_state(*hard_state));
            return entries.is_empty().then(|| Self {
                roster: Roster::default(),
                voting: VoterConfig::default(),
                machine: None,
                log,
            });
        };
        let StateHeader { voting, roster } = codec::decode(&state.header).ok()?;
        let machine = StateMachine::restore(&state.data).ok()?;
        if !voting.is_sound(&roster, *replica) || !entries.iter().map(|entry| entry.term).is_sorted() {
            return None;
        }
        let hard_state = HardState {
            term: hard_state.term.max(state.term),
            // No vote is known in a term that only the state mentions.
            vote: if hard_state.term < state.term { 0 } else { hard_state.vote },
            commit: hard_state.commit.max(state.index),
        };
        let entries = convert::to_proto_entries(stored.first, entries.iter().cloned());
        let proto_state = convert::to_proto_hard_state(hard_state);
        let log = ReplicaLog::restored(proto_state, (state.index, state.term), &voting, entries);
        Some(Self { roster, voting, machine: Some(machine), log })
    }
}
