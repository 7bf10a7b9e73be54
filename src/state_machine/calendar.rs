//! The time by which keys expire: the partition's time, and the time in which the partition was off.
//!
//! Partition time stands still while no leader runs, so that no lease or transaction ends by an outage. But a key, such as
//! a token to reset a password, must not outlive its time to live by a weekend. So leaders note which date belongs to the
//! partition's time, and a new leader adds what is missing: see `replication::group::dates`.

use serde::{Deserialize, Serialize};

use super::{PartitionTime, Reply, StateMachine};
use roundtable_core::id::Version;

/// What a partition knows about dates.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Calendar {
    /// The Unix time in milliseconds that corresponds to partition time 0: the date minus the partition's time.
    pub(super) epoch_ms: Option<u64>,
    /// How far the time of keys is ahead of the partition's. Never decreases.
    pub(super) off_ms: u64,
}

impl Calendar {
    /// Converts partition time to the time by which keys expire, which includes the downtime.
    pub(super) fn for_keys(self, time: PartitionTime) -> PartitionTime {
        PartitionTime(time.0.saturating_add(self.off_ms))
    }

    /// The partition time at which a key expires.
    pub(super) fn for_partition(self, expiry: PartitionTime) -> PartitionTime {
        PartitionTime(expiry.0.saturating_sub(self.off_ms))
    }
}

impl StateMachine {
    pub(super) fn set_date(&mut self, epoch_ms: u64, off_ms: u64) -> Reply {
        self.calendar =
            Calendar { epoch_ms: Some(epoch_ms), off_ms: self.calendar.off_ms.saturating_add(off_ms) };
        Reply::Advanced
    }

    pub(super) fn age_prepared(&mut self, up_to: Version, by_ms: u64) -> Reply {
        self.key_locks.age(up_to, by_ms);
        Reply::Advanced
    }

    /// Whether a transaction with this lock or an older one will set a time to live.
    pub fn has_prepared_ttl(&self, up_to: Version) -> bool {
        let held = self.key_locks.iter().filter(|(_, held)| held.lock <= up_to);
        held.flat_map(|(_, held)| held.changes()).any(|(_, change)| change.ttl_ms().is_some())
    }

    /// The date at partition time 0, in milliseconds of Unix time; `None`: no leader has noted it.
    pub fn epoch_ms(&self) -> Option<u64> {
        self.calendar.epoch_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Claim, Command, LockMode, Operation, Query, QueryResult};
    use roundtable_core::id::SessionId;
    use roundtable_core::level::Level;

    fn left(state: &StateMachine, key: &[u8]) -> Option<u64> {
        let QueryResult::Entry(entry) = state.query(&Query::Get { key: key.to_vec() }) else {
            panic!("no entry")
        };
        entry?.ttl_ms
    }

    #[test]
    fn time_off_counts_for_keys_only_and_stays_in_snapshots_and_exports() {
        let put =
            |key: &str, ttl_ms| Operation::Put { key: key.into(), value: Vec::new(), ttl_ms: Some(ttl_ms) };
        let acquire = Operation::Acquire {
            name: b"lock".to_vec(),
            claim: Claim { session: SessionId(1), number: 0 },
            mode: LockMode::Exclusive,
            lease_ms: 8000,
            wait: false,
            note: Vec::new(),
        };
        let off = Operation::SetDate { epoch_ms: 77, off_ms: 60_000 };
        let mut state = StateMachine::at(Level::TWO);
        for (index, operation) in
            (1..).zip([put("brief", 500), put("long", 100_000), acquire, off, put("new", 500)])
        {
            state.apply(index, Command { time: PartitionTime(10), origin: None, operation });
        }
        assert_eq!(StateMachine::restore(&state.snapshot()).unwrap(), state);
        let exported = StateMachine::restore(&state.export().next_piece(1 << 20)).unwrap();
        assert_eq!((exported.level(), exported.epoch_ms()), (Level::TWO, state.epoch_ms()));
        for state in [state, exported] {
            let keys: [&[u8]; 3] = [b"brief", b"long", b"new"];
            assert_eq!(keys.map(|key| left(&state, key)), [None, Some(40_000), Some(500)]);
            assert_eq!((state.claims(), state.next_due()), (1, Some(PartitionTime(510))));
        }
    }
}
