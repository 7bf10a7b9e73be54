//! Where a backup without key leases ends the log of each partition, so that no transaction is half in it.
//!
//! **Problem.** Partitions cannot be read at one moment without stopping their writers. Read one after the other, a
//! participant may have made the changes of a commit that its home's copy lacks.
//!
//! **Method.** Each step of a transaction has its cause in another log: a commit follows its prepares, a participant's
//! change follows the commit, and the home forgets a participant after that change. A *cut* is an index in each log, such
//! that every step before it has its causes before it (Chandy and Lamport, 1985). Other writes may be of different
//! moments. [`Completion`] finishes the transactions that are committed there, as it does for a backup of one moment.
//!
//! The backup reads all logs to their ends, in *rounds*, one after the other. The cut begins at the ends of the first
//! round, and grows until it has all causes. What one round has read has its causes in the next at the latest. So the cut
//! is final once it includes nothing of the last round.

use std::collections::BTreeMap;

use roundtable_core::codec::DecodeError;
use roundtable_core::id::{PartitionId, Version};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{
    Command, Decision, Operation, StateMachine, TransactionId, Verdict, each_command,
};

/// An index in the log of each partition.
pub type LogEnds = VecMap<PartitionId, u64>;

/// A step of a transaction in one partition.
type Step = (PartitionId, TransactionId, Phase);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Prepared,
    Committed,
    Applied,
}

/// Finds a cut. For each round: [`note`](Self::note) all pages, then [`end_round`](Self::end_round).
#[derive(Debug, Default)]
pub struct Cutter {
    /// The index of each step; of its last copy, because an earlier one may have had no effect. A step that is missing
    /// was before the first round.
    steps: BTreeMap<Step, u64>,
    /// Dependencies: if the cut includes the entry at this partition and index, it must include the step too.
    needs: Vec<(PartitionId, u64, Step)>,
    /// By partition: the cut so far, and where the last round ended.
    cut: LogEnds,
    ends: LogEnds,
}

impl Cutter {
    pub fn note(&mut self, partition: PartitionId, commands: &[u8]) -> Result<(), DecodeError> {
        each_command(commands, |index, command| {
            let mut is = |id, phase| self.steps.insert((partition, id, phase), index);
            let mut needs = |step| self.needs.push((partition, index, step));
            match command.operation {
                Operation::Prepare { id, .. } | Operation::Stage { id, .. } => drop(is(id, Phase::Prepared)),
                Operation::Commit { id, participants, .. }
                | Operation::CommitStaged { own: Decision { id, .. }, participants } => {
                    is(id, Phase::Committed);
                    for (other, _) in participants {
                        needs((other, id, Phase::Prepared));
                    }
                }
                Operation::Decide { decisions } => {
                    for Decision { id, verdict } in decisions {
                        if matches!(verdict, Verdict::Commit { .. }) {
                            is(id, Phase::Applied);
                            needs((id.home, id, Phase::Committed));
                        }
                    }
                }
                Operation::Settle { confirmed } => {
                    for (id, other) in confirmed {
                        needs((other, id, Phase::Applied));
                    }
                }
                _ => {}
            }
        })
    }

    /// All logs were read to their ends, which were at these indexes. Returns the cut, if it is final.
    pub fn end_round(&mut self, ends: LogEnds) -> Option<LogEnds> {
        let before = std::mem::replace(&mut self.ends, ends);
        if before.is_empty() {
            self.cut.clone_from(&self.ends);
            return None;
        }
        let mut grows = !planted(Mutation::CutIgnoresCauses);
        while std::mem::take(&mut grows) {
            for (partition, index, step @ (other, ..)) in &self.needs {
                if *index <= self.cut[partition]
                    && let Some(cause) = self.steps.get(step)
                    && *cause > self.cut[other]
                {
                    self.cut.insert(*other, *cause);
                    grows = true;
                }
            }
        }
        self.cut.values().zip(before.into_values()).all(|(cut, end)| *cut <= end).then(|| self.cut.clone())
    }
}

/// Completes the transactions that are committed at a cut. The others stay without effect.
#[derive(Debug, Default)]
pub struct Completion(VecMap<PartitionId, Vec<Decision>>);

impl Completion {
    /// Takes the partitions at the cut along the ring: so a home comes before its participants.
    pub fn complete(&mut self, partition: PartitionId, state: &mut StateMachine, cut: u64) {
        if let Some(decisions) = self.0.remove(&partition) {
            let operation = Operation::Decide { decisions };
            state.apply(cut.saturating_add(1), Command { time: state.time(), origin: None, operation });
        }
        state.finish_decided();
        for (_, id, open) in state.unconfirmed(Version(0)) {
            for (participant, lock) in open {
                self.0
                    .entry(*participant)
                    .or_default()
                    .push(Decision { id, verdict: Verdict::Commit { lock: *lock } });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::codec::encode;
    use roundtable_state_machine::logged::Change;
    use roundtable_state_machine::{Part, PartitionTime};

    const HOME: PartitionId = PartitionId(0);
    const OTHER: PartitionId = PartitionId(1);

    /// Two transactions, each of which writes a key of its own in both partitions.
    fn history() -> Vec<(PartitionId, Operation)> {
        let steps = |number: u8| {
            let id =
                TransactionId { expiry: PartitionTime(1), home: HOME, generation: 0, random: number.into() };
            let put = Change::Put { value: Vec::new(), ttl_ms: None, token: None };
            let part = Part { conditions: Vec::new(), changes: vec![(vec![number].into(), put)] };
            let lock = Version(1 + 4 * u64::from(number));
            [
                (OTHER, Operation::Prepare { id, part: part.clone() }),
                (HOME, Operation::Commit { id, part, participants: vec![(OTHER, lock)] }),
                (
                    OTHER,
                    Operation::Decide { decisions: vec![Decision { id, verdict: Verdict::Commit { lock } }] },
                ),
                (HOME, Operation::Settle { confirmed: vec![(id, OTHER)] }),
            ]
        };
        (0..2).flat_map(steps).collect()
    }

    /// The commands of a partition among the steps after `from`, up to `to`. Each has its position as its index.
    fn page(partition: PartitionId, from: u64, to: u64) -> Vec<u8> {
        let steps = (1..)
            .zip(history())
            .filter(|(index, (of, _))| *of == partition && (from + 1..=to).contains(index));
        let command = |operation| encode(&Command { time: PartitionTime(0), origin: None, operation });
        let log: Vec<_> = steps.map(|(index, (_, operation))| (index, command(operation))).collect();
        StateMachine::default()
            .page_of(log.iter().map(|(index, command)| (*index, &command[..])), to)
            .commands
    }

    #[test]
    fn a_staged_part_is_whole_at_any_cut() {
        roundtable_core::mutation::finds(Mutation::PiecesLeftOver, || {
            let id = TransactionId { expiry: PartitionTime(1), home: HOME, generation: 0, random: 0 };
            let stage = |number: u8| {
                let changes = vec![([number].into(), Change::Increment { by: 1 })];
                let after = (number > 0).then_some(Version(number.into()));
                Operation::Stage { id, after, part: Part { conditions: Vec::new(), changes } }
            };
            let own = Decision { id, verdict: Verdict::Commit { lock: Version(3) } };
            let end =
                [Operation::CommitStaged { own, participants: Vec::new() }, Operation::FinishPiece { id }];
            let mut state = StateMachine::default();
            for (cut, operation) in (1..).zip((0..3).map(stage).chain(end)) {
                state.apply(cut, Command { time: PartitionTime(0), origin: None, operation });
                let mut restored = state.clone();
                Completion::default().complete(HOME, &mut restored, cut);
                assert_eq!(restored.len(), if cut > 3 { 3 } else { 0 });
            }
        });
    }

    #[test]
    fn transactions_are_whole_whenever_the_first_round_reads_each_partition() {
        let end = history().len() as u64;
        for first in (0..=end).flat_map(|home| (0..=end).map(move |other| [home, other])) {
            let (mut cutter, mut read) = (Cutter::default(), [0, 0]);
            let cut = [first, [end; 2], [end; 2]].into_iter().find_map(|ends| {
                for (at, partition) in [HOME, OTHER].into_iter().enumerate() {
                    cutter.note(partition, &page(partition, read[at], ends[at])).unwrap();
                }
                read = ends;
                cutter.end_round([HOME, OTHER].into_iter().zip(ends).collect())
            });
            let mut completion = Completion::default();
            let [home, other] = [HOME, OTHER].map(|partition| {
                let (mut state, cut) = (StateMachine::default(), cut.as_ref().unwrap()[&partition]);
                state.follow(&page(partition, 0, end), cut).unwrap();
                completion.complete(partition, &mut state, cut);
                state.len()
            });
            let committed = [2, 6].iter().filter(|commit| **commit <= first[0]).count();
            assert!(home == other && home >= committed, "{first:?}: {home} and {other} keys at {cut:?}");
        }
    }
}
