//! Which functions of a member keep failing, and for how long it declines their shards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use roundtable_core::time::Timestamp;

/// After so many failures in a row, a member declines the shard.
const TRIES: u32 = 3;
/// The first and the longest time for which it does. One more failure after that doubles it.
const RESTS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(120));
/// A series ends after this long without a failure or a rest.
const FORGET_AFTER: Duration = Duration::from_secs(60);

/// The failures of one member's functions.
#[derive(Debug, Default)]
pub(super) struct Failures {
    series: BTreeMap<u32, Series>,
    pub(super) total: u64,
    /// The last error, with its shard.
    pub(super) last: String,
}

/// Failures of one shard's function, without an answered request between them.
#[derive(Debug, Default)]
struct Series {
    length: u32,
    /// The end of the last rest, or else the time of the last failure.
    until: Timestamp,
}

impl Failures {
    /// Counts an error for the member's report.
    pub(super) fn count(&mut self, shard: u32, error: &str) {
        self.total += 1;
        self.last = format!("shard {shard}: {error}");
    }

    /// Notes that a function has failed without serving its shard.
    pub(super) fn strike(&mut self, shard: u32, now: Timestamp) {
        let series = self.series.entry(shard).or_default();
        // During a rest, the function runs only because no other member has taken the shard.
        if now >= series.until {
            series.length = series.length.saturating_add(1);
            let rest = series.length.checked_sub(TRIES).map(|rests| RESTS.0 * 2_u32.saturating_pow(rests));
            series.until = now + rest.unwrap_or_default().min(RESTS.1);
        }
    }

    /// Ends the series that are old, and those of shards that are served again.
    pub(super) fn forget(&mut self, now: Timestamp, is_served: impl Fn(u32) -> bool) {
        self.series.retain(|shard, series| now < series.until + FORGET_AFTER && !is_served(*shard));
    }

    /// The shards that others should take now.
    pub(super) fn declined(&self, now: Timestamp) -> BTreeSet<u32> {
        self.series.iter().filter(|(_, series)| now < series.until).map(|(shard, _)| *shard).collect()
    }

    /// The declined shards, and those that get another try.
    pub(super) fn failing(&self) -> impl Iterator<Item = &u32> {
        self.series.iter().filter(|(_, series)| series.length >= TRIES).map(|(shard, _)| shard)
    }
}
