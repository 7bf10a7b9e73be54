//! **Property.** At most [`LIMIT`] after everything that was cut, stopped or crashed is back, every partition accepts
//! a write and answers a linearizable read of it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Violation;
use roundtable_core::id::PartitionId;
use roundtable_core::time::Timestamp;

/// The most time that a partition may need.
pub(crate) const LIMIT: Duration = Duration::from_secs(10);

/// Which partitions have served requests since the heal.
#[derive(Debug)]
pub(crate) struct Available {
    healed: Timestamp,
    // For each partition: when it answered a read after a write; `None`: not yet.
    served: BTreeMap<PartitionId, Option<Timestamp>>,
}

impl Available {
    pub(crate) fn new(partitions: &[PartitionId], healed: Timestamp) -> Self {
        let served = partitions.iter().map(|partition| (*partition, None)).collect();
        Self { healed, served }
    }

    /// The partition has answered a read of a value written after the heal.
    pub(crate) fn serves(&mut self, partition: PartitionId, now: Timestamp) {
        if let Some(served) = self.served.get_mut(&partition) {
            served.get_or_insert(now);
        }
    }

    /// How long it took until all partitions served; `None`: some don't yet.
    pub(crate) fn took(&self) -> Option<Duration> {
        let served: Option<Vec<Timestamp>> = self.served.values().copied().collect();
        Some(served?.into_iter().max()?.since(self.healed))
    }

    pub(crate) fn check(&self) -> Result<(), Violation> {
        let missing: Vec<_> = self
            .served
            .iter()
            .filter(|(_, served)| served.is_none())
            .map(|(partition, _)| *partition)
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        let what = format!("{LIMIT:?} after the heal, these serve neither reads nor writes: {missing:?}");
        Err(Violation::new("available after the heal", what))
    }
}
