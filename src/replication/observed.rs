//! What the simulator learns of the groups, to check them.

use roundtable_core::id::{PartitionId, Version};
use roundtable_state_machine::{Operation, Query, QueryResult, StateMachine, Target};

/// What the groups of a node applied, for the checks of a simulator.
#[derive(Debug, Default)]
pub struct Observed {
    /// Whether to collect anything.
    pub(super) on: bool,
    /// Partition, index, entry and term.
    pub applied: Vec<(PartitionId, u64, Vec<u8>)>,
    /// Configurations that came into force.
    pub configs: Vec<AppliedConfig>,
    /// Recovered partitions, each with the first term of its new generation.
    pub recovered: Vec<(PartitionId, u64)>,
    /// Children that were founded, each with its first configuration.
    pub founded: Vec<AppliedConfig>,
    /// The keys of writes to partitions that were split, each with the partition and its depth.
    pub written: Vec<(PartitionId, u8, Vec<u8>)>,
    /// The keys and values that partitions wrote when a transaction that they had prepared committed.
    pub committed: Vec<(Vec<u8>, Vec<u8>)>,
    /// How often a leader has looked whether a wait is over.
    pub looks: usize,
}

impl Observed {
    pub(super) fn look_at_waits(&mut self, count: usize) {
        self.looks += count;
    }

    pub(super) fn found(&mut self, partition: PartitionId, (index, term): (u64, u64), voters: &[u64]) {
        self.founded.push(AppliedConfig {
            partition,
            term,
            index,
            voters: voters.to_vec(),
            outgoing: Vec::new(),
        });
    }

    pub(super) fn write(&mut self, partition: PartitionId, depth: u8, operation: &Operation) {
        if self.on && depth > 0 {
            self.written.extend(operation.keys().map(|key| (partition, depth, key.to_vec())));
        }
    }

    /// The keys of prepared transactions that an operation is about to release, each with its version.
    pub(super) fn releasing(
        &self,
        machine: &StateMachine,
        operation: &Operation,
    ) -> Vec<(Vec<u8>, Option<Version>)> {
        if !self.on || !matches!(operation.effect().target, Target::Held(_)) {
            return Vec::new();
        }
        let keys = machine.changed_by(operation).into_iter();
        keys.map(|(key, _)| (key.name.clone(), machine.version(&key.name))).collect()
    }

    /// Records those keys of [`Self::releasing`] that the operation has written.
    pub(super) fn released(&mut self, machine: &StateMachine, keys: Vec<(Vec<u8>, Option<Version>)>) {
        for (key, before) in keys {
            if let QueryResult::Entry(Some(entry)) = machine.query(&Query::Get { key: key.clone() })
                && before != Some(entry.version)
            {
                self.committed.push((key, entry.value));
            }
        }
    }
}

/// A configuration of a group, from the point at which it is in force on a replica.
#[derive(Debug)]
pub struct AppliedConfig {
    /// Its partition.
    pub partition: PartitionId,
    /// Term of the entry that created it.
    pub term: u64,
    /// Log index.
    pub index: u64,
    /// Replicas that vote.
    pub voters: Vec<u64>,
    /// While joint: the voters of the previous configuration.
    pub outgoing: Vec<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::logged::Change;
    use roundtable_state_machine::{
        Command, Decision, Part, PartitionTime, Reply, Transacted, TransactionId, Verdict,
    };

    /// What is recorded when a transaction that would replace a value ends with this verdict.
    fn recorded(verdict: fn(Version) -> Verdict) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut observed = Observed { on: true, ..Observed::default() };
        let mut machine = StateMachine::default();
        let mut apply = |index, operation| {
            let keys = observed.releasing(&machine, &operation);
            let reply = machine.apply(index, Command { time: PartitionTime(0), origin: None, operation });
            observed.released(&machine, keys);
            reply
        };
        apply(1, Operation::Put { key: b"k".into(), value: b"old".into(), ttl_ms: None });
        let id =
            TransactionId { expiry: PartitionTime(1000), home: PartitionId(1), generation: 0, random: 1 };
        let change = Change::Put { value: b"new".into(), ttl_ms: None, token: None };
        let part = Part { conditions: Vec::new(), changes: vec![(b"k".to_vec().into(), change)] };
        let Reply::Transaction(Transacted::Prepared { lock, .. }) = apply(2, Operation::Prepare { id, part })
        else {
            panic!("not prepared")
        };
        apply(3, Operation::Decide { decisions: vec![Decision { id, verdict: verdict(lock) }] });
        observed.committed
    }

    #[test]
    fn only_the_value_of_a_committed_transaction_is_recorded() {
        assert_eq!(recorded(|lock| Verdict::Commit { lock }), [(b"k".to_vec(), b"new".to_vec())]);
        assert_eq!(recorded(|_| Verdict::Abort), []);
    }
}
