//! When one end of a link shows that it is alive, and when it gives up the other end.
//!
//! Any frame shows life, so an end sends a heartbeat only if it has nothing else to send. An end may also say that it
//! doesn't *watch* the link, and then gets hardly any.

use std::time::Duration;

use crate::Role;
use crate::date::until_next;

/// The id of a heartbeat whose sender doesn't watch the link.
pub(super) const UNWATCHED: u64 = 1;
/// A link that is not watched may be silent this many times as long.
const UNWATCHED_FACTOR: u32 = 12;

/// Detection of silent links.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    /// Interval at which each end sends a heartbeat, unless it sends something else. Well below `limit`.
    pub interval: Duration,
    /// A link is closed if nothing arrives for this time. At least twice the longest round trip, and longer than a busy
    /// machine delays a task.
    pub limit: Duration,
}

impl Default for Heartbeat {
    fn default() -> Self {
        Self { interval: Duration::from_millis(500), limit: Duration::from_secs(2) }
    }
}

/// The intervals and limits of one end of a link.
///
/// A client must soon notice that its node is gone: it may wait for a lock. A node may have thousands of clients, and
/// loses nothing if it notices late that one is gone.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HeartbeatConfig {
    /// Interval between two checks.
    pub(super) tick: Duration,
    /// Time until the first check. All links of all nodes whose clocks agree tick at the same time. So an idle node wakes
    /// once for all that it sends, and once for all that it receives.
    pub(super) first_tick: Duration,
    /// Ticks without a write after which a heartbeat is sent.
    quiet_ticks: u32,
    /// A link is closed if nothing arrives for this time.
    limit: Duration,
    /// A link is closed if the other end reads nothing for this time, though something waits for it. Longer than a busy
    /// node makes others wait.
    pub(super) unread_limit: Duration,
}

impl HeartbeatConfig {
    /// For a link that begins at `date`.
    pub(crate) fn new(heartbeat: Heartbeat, us: Role, them: Role, date: Duration) -> Self {
        let Heartbeat { interval, limit } = heartbeat;
        let interval = interval.max(Duration::from_millis(1));
        let (tick, quiet_ticks, silence) = match (us, them) {
            (Role::Member, Role::Member) => (interval, 1, limit),
            (Role::Member, Role::Client) => (interval * 2, 1, limit * 10),
            (Role::Client, _) => (interval * 2, 5, limit * 3 / 2),
        };
        Self {
            tick,
            first_tick: until_next(date, tick),
            quiet_ticks,
            limit: silence,
            unread_limit: limit * 10,
        }
    }
}

/// The heartbeats of one end of a link.
#[derive(Debug)]
pub(super) struct Pulse {
    rhythm: HeartbeatConfig,
    reads: StallTimer,
    writes: u64,
    /// Ticks since the last write.
    quiet: u32,
    /// What the other end was last told.
    watches: bool,
}

impl Pulse {
    pub(super) fn new(rhythm: HeartbeatConfig) -> Self {
        Self { rhythm, reads: StallTimer::default(), writes: 0, quiet: 0, watches: true }
    }

    /// Notes the number of reads so far. Returns the limit if the other end has been silent for that long.
    pub(super) fn exceeded_silence(&mut self, reads: u64, passed: Duration) -> Option<Duration> {
        let limit = self.rhythm.limit * if self.watches { 1 } else { UNWATCHED_FACTOR };
        (self.reads.pause(Some(reads), passed) >= limit).then_some(limit)
    }

    /// Whether the other end has been silent for a third of the limit, and so has missed a heartbeat.
    pub(super) fn is_overdue(&self) -> bool {
        self.reads.pause >= self.rhythm.limit / 3
    }

    /// Notes the number of writes so far, and whether each end watches. Returns the id of a heartbeat, if one is due.
    pub(super) fn tick(&mut self, writes: u64, watches: bool, is_watched: bool) -> Option<u64> {
        self.quiet = if writes == self.writes { self.quiet + 1 } else { 0 };
        self.writes = writes;
        if watches != self.watches {
            // The other end was free to be silent until now.
            self.reads.pause = self.reads.pause.min(self.rhythm.tick);
        } else if self.quiet < self.rhythm.quiet_ticks * if is_watched { 1 } else { UNWATCHED_FACTOR } {
            return None;
        }
        // The heartbeat itself is one write.
        self.writes = writes + 1;
        self.quiet = 0;
        self.watches = watches;
        Some(if watches { 0 } else { UNWATCHED })
    }
}

/// How long a count has not changed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct StallTimer {
    count: Option<u64>,
    pause: Duration,
}

impl StallTimer {
    /// Notes the count after some time, and returns since when it has been the same. `None`: it need not change.
    pub(super) fn pause(&mut self, count: Option<u64>, passed: Duration) -> Duration {
        let is_same = count.is_some() && count == self.count;
        self.pause = if is_same { self.pause + passed } else { Duration::ZERO };
        self.count = count;
        self.pause
    }
}
