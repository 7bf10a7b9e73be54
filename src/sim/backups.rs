//! Backups in the middle of the storm, by the rules of the client library, and restored at once.
//!
//! **Property.** A backup has every transaction that was acknowledged before it began, and each one whole or not at all.

use std::collections::BTreeMap;
use std::time::Duration;

use super::calls::{Ask, Done};
use super::checker::transactions::{Name, Restored};
use super::run::{Failure, Simulation};
use super::transactors::{KEYS, key};
use crate::client::backup::{Completion, Cutter};
use crate::ring::{Division, RingPosition, Span};
use crate::state_machine::{Answer, LogPage, Query, StateMachine};

/// The most rounds in search of a cut.
const MAX_ROUNDS: usize = 10;

impl Simulation {
    /// Tries a backup; faults may prevent it.
    pub(super) fn back_up(&mut self) -> Result<(), Failure> {
        let began = Duration::from_micros(self.world.now.as_micros());
        let division = self.world.division();
        let Some(states) = self.copy_partitions(division)? else {
            self.world.count("backups given up");
            return Ok(());
        };
        self.world.count("backups restored");
        let writer = |key: String| {
            let state = &states[division.holding(RingPosition::of_key(key.as_bytes())).id().0 as usize];
            let name: Option<Name> = match state.query(&Query::Get { key: key.clone().into_bytes() }) {
                Answer::Entry(Some(entry)) => String::from_utf8_lossy(&entry.value).parse().ok(),
                _ => None,
            };
            (key, name)
        };
        let values: BTreeMap<_, _> = (0..KEYS).map(key).map(writer).collect();
        self.restored.push(Restored { began, values });
        Ok(())
    }

    fn copy_partitions(&mut self, division: Division) -> Result<Option<Vec<StateMachine>>, Failure> {
        let partitions: Vec<_> = division.count().iter().filter_map(|id| division.with_id(id)).collect();
        let (mut exports, mut logs) = (Vec::new(), Vec::new());
        for partition in &partitions {
            let Some(page) = self.read_log(*partition, None)? else { return Ok(None) };
            let Some(export) = self.export(*partition, page.last) else { return Ok(None) };
            exports.push(export);
            logs.push(vec![page]);
        }
        let mut cutter = Cutter::default();
        for _ in 0..MAX_ROUNDS {
            for (partition, log) in partitions.iter().zip(&mut logs) {
                loop {
                    let after = log.last().map(|page| page.last);
                    let Some(page) = self.read_log(*partition, after)? else { return Ok(None) };
                    cutter.note(partition.id(), &page.commands).expect("commands");
                    let more = page.more;
                    log.push(page);
                    if !more {
                        break;
                    }
                }
            }
            let Some(cut) = cutter.end_round(logs.iter().filter_map(|log| Some(log.last()?.last)).collect())
            else {
                continue;
            };
            let mut completion = Completion::default();
            for partition in division.spans().map(Span::id) {
                let at = partition.0 as usize;
                let state = &mut exports[at];
                for page in &logs[at] {
                    state.follow(&page.commands, cut[at]).expect("commands");
                }
                completion.complete(partition, state, cut[at]);
            }
            return Ok(Some(exports));
        }
        Ok(None)
    }

    fn read_log(&mut self, partition: Span, after: Option<u64>) -> Result<Option<LogPage>, Failure> {
        // Time passes between two partitions, in which transactions go on.
        let pause = self.world.ms(0, 10);
        self.run_for(pause)?;
        let query = Query::Log { reader: 1, after, keep: true };
        let call = self.calls.begin_in(&mut self.world, partition, Ask::Read(query), None);
        Ok(match self.wait_for(&[call])?.pop() {
            Some(Done::Answer(Answer::Log(page))) => page,
            _ => None,
        })
    }

    /// The export of a replica that has applied this index, as a client reads it.
    fn export(&mut self, partition: Span, index: u64) -> Option<StateMachine> {
        self.world.machines.values_mut().find_map(|machine| {
            let driver = machine.core.as_mut()?.serving()?.driver();
            driver.group(partition.id()).filter(|group| group.applied >= index)?;
            let state = driver.state(partition.id()).filter(|state| state.depth() == partition.depth())?;
            let snapshot = state.export().next_piece(usize::MAX);
            Some(StateMachine::restore(&snapshot).expect("an export can be read"))
        })
    }
}
