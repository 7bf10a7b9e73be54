//! Counts the time since a backup against the times to live in it, as a restart counts the time that a swarm was off.

use super::file::BackupContents;
use roundtable_core::time::Clock;
use roundtable_state_machine::Imported;

/// Whether the time since a backup counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeOff {
    Counted,
    Ignored,
}

impl TimeOff {
    /// The choice of the option `--ignore-time-off`.
    pub fn ignored_if(is_ignored: bool) -> Self {
        if is_ignored { Self::Ignored } else { Self::Counted }
    }

    /// The age of this backup. It stays 0 if it is ignored, or the backup has no date.
    pub fn since(self, backup: &BackupContents) -> BackupAge {
        self.since_date(backup.taken_ms)
    }

    /// The same for anything else that may have a date, such as a line of an export.
    pub fn since_date(self, unix_ms: Option<u64>) -> BackupAge {
        BackupAge { taken_ms: unix_ms.filter(|_| self == Self::Counted) }
    }
}

/// The time since a backup, by this machine's wall clock.
#[derive(Debug, Clone, Copy)]
pub struct BackupAge {
    taken_ms: Option<u64>,
}

impl BackupAge {
    /// Shortens the time to live of an item, to 1 ms at least. Returns `false` if it has ended.
    pub fn count_against(self, item: &mut Imported) -> bool {
        let (Imported::Key { ttl_ms: Some(left), .. }
        | Imported::TypedKey { ttl_ms: Some(left), .. }
        | Imported::Large { ttl_ms: Some(left), .. }) = item
        else {
            return true;
        };
        self.shorten(left)
    }

    /// The same for the milliseconds that are `left` of a time to live.
    pub fn shorten(self, left: &mut u64) -> bool {
        let age = self.taken_ms.map_or(0, |taken| Clock::unix_ms().saturating_sub(taken));
        let is_alive = *left > age;
        *left = left.saturating_sub(age).max(1);
        is_alive
    }
}
