//! Backups in the middle of the storm, by the rules of the client library, and restored at once.
//!
//! **Property.** A backup is one read of all keys, at a moment between its beginning and its end. One without leases has
//! every transaction that was acknowledged before it began, and each one whole or not at all.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;

use super::calls::{Ask, Done};
use super::clients::{COUNTERS, REGISTERS, SWAPPED};
use super::transactors::{KEYS, key};
use crate::checks::checker::transactions::{Name, Restored};
use crate::checks::checker::{Op, Ret};
use crate::run::{Failure, Simulation};
use roundtable_client::backup::{Completion, Cutter, LogEnds};
use roundtable_core::id::PartitionId;
use roundtable_replication::Role;
use roundtable_ring::{RingPosition, Span};
use roundtable_state_machine::{
    LeaseRequest, LogPage, PartitionMark, Query, QueryResult, StateMachine, Watch,
};

/// The most rounds in search of a cut.
const MAX_ROUNDS: usize = 10;
/// The name of backups in the history of single keys.
const BACKUP_CLIENT: u32 = 999;

/// What a backup has of a partition.
struct Fetched {
    span: Span,
    state: StateMachine,
    log: Vec<LogPage>,
}

impl Simulation {
    /// Tries a backup; faults may prevent it.
    pub(crate) fn back_up(&mut self) -> Result<(), Failure> {
        let (began, division) = (Duration::from_micros(self.world.now.as_micros()), self.world.division());
        let recorder = self.clients.recorder.clone();
        recorder.set_time(began);
        let single = REGISTERS.iter().chain(&SWAPPED).chain(&COUNTERS);
        let reads: Vec<_> =
            single.map(|key| (key, recorder.invoke(BACKUP_CLIENT, key.as_bytes(), Op::Get))).collect();
        let has_leases = self.world.rng.random();
        let Some(states) = self.copy_partitions(division.spans().collect(), has_leases)? else {
            self.world.count("backups given up");
            for (_, read) in reads {
                read.failed();
            }
            return Ok(());
        };
        self.world.count(if has_leases { "backups of one moment" } else { "backups without leases" });
        let ended = Duration::from_micros(self.world.now.as_micros());
        let get = |key: &str| {
            let state = &states[&division.holding(RingPosition::of_key(key.as_bytes())).id()];
            if let QueryResult::Entry(entry) = state.query(&Query::Get { key: key.into() }) {
                entry
            } else {
                None
            }
        };
        recorder.set_time(ended);
        for (key, read) in reads {
            read.ok(Ret::Entry(get(key).map(|entry| (entry.value, entry.version))));
        }
        let writer = |key: String| {
            let name: Option<Name> =
                get(&key).and_then(|entry| String::from_utf8_lossy(&entry.value).parse().ok());
            (key, name)
        };
        let values = (0..KEYS).map(key).map(writer).collect();
        self.restored.push(Restored { began, ended: has_leases.then_some(ended), values });
        Ok(())
    }

    fn copy_partitions(
        &mut self,
        spans: Vec<Span>,
        has_leases: bool,
    ) -> Result<Option<BTreeMap<PartitionId, StateMachine>>, Failure> {
        let mut fetched = Vec::new();
        for span in spans {
            let Some(page) = self.read_log(span, None)? else { return Ok(None) };
            let Some(state) = self.export(span, page.last) else { return Ok(None) };
            fetched.push(Fetched { span, state, log: vec![page] });
        }
        let mut cutter = Cutter::default();
        for _ in 0..if has_leases { 1 } else { MAX_ROUNDS } {
            let moment = if has_leases { self.common_moment(&fetched)? } else { None };
            let Some(ends) = self.read_logs(&mut fetched, &mut cutter)? else { return Ok(None) };
            let Some(cut) = moment.or_else(|| cutter.end_round(ends)) else { continue };
            let mut completion = Completion::default();
            let at_cut = |Fetched { span, mut state, log }| {
                for page in log {
                    state.follow(&page.commands, cut[&span.id()]).expect("commands");
                }
                completion.complete(span.id(), &mut state, cut[&span.id()]);
                (span.id(), state)
            };
            return Ok(Some(fetched.into_iter().map(at_cut).collect()));
        }
        Ok(None)
    }

    /// Looks at all partitions twice. Some clients are so slow that their first leases end meanwhile.
    fn common_moment(&mut self, fetched: &[Fetched]) -> Result<Option<LogEnds>, Failure> {
        let holder = self.world.rng.random_range(1..=u32::MAX);
        let pause_ms = if self.world.rng.random() { 1 } else { 100 };
        let first =
            self.look_at_all(fetched, &Watch::Lease(LeaseRequest::of_partition(holder, 45)), pause_ms)?;
        let second = self.look_at_all(fetched, &Watch::EndLease { holder }, 1)?;
        let looks = fetched.iter().zip(first).zip(second);
        Ok(looks
            .map(|((it, first), second)| {
                first?.is_unchanged_at(second?).then_some((it.span.id(), first?.applied))
            })
            .collect())
    }

    fn look_at_all(
        &mut self,
        fetched: &[Fetched],
        watch: &Watch,
        pause_ms: u64,
    ) -> Result<Vec<Option<PartitionMark>>, Failure> {
        let mut calls = Vec::new();
        for Fetched { span, .. } in fetched {
            let call = self.calls.begin_in(*span, Ask::Wait(watch.clone(), Duration::from_secs(1)), None);
            self.asked.insert(call, None);
            calls.push(call);
            let pause = self.world.ms(0, pause_ms);
            self.run_for(pause)?;
        }
        let mut marks = Vec::new();
        for call in calls {
            let done = match self.asked.remove(&call).flatten() {
                None => self.wait_for(&[call])?.pop(),
                done => done,
            };
            marks.push(if let Some(Done::Answer(QueryResult::Lease { mark, .. })) = done {
                Some(mark)
            } else {
                None
            });
        }
        Ok(marks)
    }

    /// Reads each log to its end.
    fn read_logs(
        &mut self,
        fetched: &mut [Fetched],
        cutter: &mut Cutter,
    ) -> Result<Option<LogEnds>, Failure> {
        let mut ends = LogEnds::new();
        for Fetched { span, log, .. } in fetched {
            while !ends.contains_key(&span.id()) {
                let Some(page) = self.read_log(*span, log.last().map(|page| page.last))? else {
                    return Ok(None);
                };
                cutter.note(span.id(), &page.commands).expect("commands");
                ends.extend((!page.more).then_some((span.id(), page.last)));
                log.push(page);
            }
        }
        Ok(Some(ends))
    }

    fn read_log(&mut self, partition: Span, after: Option<u64>) -> Result<Option<LogPage>, Failure> {
        // Time passes between two partitions, in which transactions go on.
        let pause = self.world.ms(0, 10);
        self.run_for(pause)?;
        let query = Query::Log { reader: 1, after, keep: true };
        let call = self.calls.begin_in(partition, Ask::Read(query), None);
        Ok(match self.wait_for(&[call])?.pop() {
            Some(Done::Answer(QueryResult::Log(page))) => page,
            _ => None,
        })
    }

    /// The export of a leader that has applied this index, as a client reads it. Only leaders export: a follower may
    /// have applied a write that the leader's reads don't show yet.
    fn export(&mut self, partition: Span, index: u64) -> Option<StateMachine> {
        self.world.machines.values_mut().find_map(|machine| {
            let driver = machine.protocol.as_mut()?.serving()?.driver();
            driver
                .group(partition.id())
                .filter(|group| group.role == Role::Leader && group.applied >= index)?;
            let state = driver.state(partition.id()).filter(|state| state.depth() == partition.depth())?;
            let snapshot = state.export().next_piece(usize::MAX);
            Some(StateMachine::restore(&snapshot).expect("an export can be read"))
        })
    }
}
