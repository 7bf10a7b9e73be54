//! How many bytes of writes may be under way.
//!
//! As in `congestion`, the window grows while writes finish sooner than a target, and shrinks while they take longer. A
//! slow disk or a far majority is no queue, so the target includes the time of a write that is alone. It includes it
//! twice, because a write may have to wait for the sync or the round trip before its own.
//!
//! Under load no write is alone. A leader knows that time from its pings and syncs, but a client doesn't. If the path gets
//! slower then, its window shrinks until it is narrow, and writes are still slow.
//! So it *probes*, as BBR does: it lets nearly all writes drain, and times the next. That one is fast on a slow link, and
//! slow on a long path.

use std::time::Duration;

use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;

/// The narrowest window, and the first: some 350 small writes. Two copies of it take 50 ms at 40 Mbit/s.
const MIN_BYTES: usize = 128 * 1024;
/// The widest window: twice what a link has on its way.
const MAX_BYTES: usize = 8 * 1024 * 1024;
/// A longer time of a lone write counts as this, so that the target stays below the timeout of a client's attempt.
const MAX_ALONE: Duration = Duration::from_millis(300);
/// A wider window doesn't probe: it may share a queue with other nodes, and their targets would drive each other up.
const NARROW_BYTES: usize = 4 * MIN_BYTES;
/// The window during a probe.
const PROBE_BYTES: usize = MIN_BYTES / 4;
/// The least time between two probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without a waiting write, the window is cut down to its use: the swarm may be slower by now.
const UNUSED: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Window {
    // Invariant: MIN_BYTES <= bytes <= MAX_BYTES.
    bytes: usize,
    /// How long a write should wait for others.
    target: Duration,
    /// See [`QueueLimits::widest`](super::QueueLimits::widest).
    widest: Option<fn(Duration) -> usize>,
    /// The time of a write that waits for no other.
    alone: Duration,
    /// [`MAX_ALONE`], or more for bulk writes, whose attempts last twice as long.
    max_alone: Duration,
    /// How long a majority needs for a commit. Only a leader knows that, and it never probes.
    commit_time: Option<Duration>,
    /// The shortest time of a write from the last probe on.
    latency: Duration,
    probe: Probe,
    /// The end of the last probe that found no longer path. Writes that passed until then were fast only because of it.
    drained_at: Option<Timestamp>,
    needed_at: Timestamp,
}

#[derive(Debug, Clone, Copy)]
enum Probe {
    NotBefore(Timestamp),
    /// It gives up at `until`, because the writes of a partition without a quorum never drain.
    Running {
        since: Timestamp,
        until: Timestamp,
    },
}

impl Window {
    pub(super) fn new(target: Duration, widest: Option<fn(Duration) -> usize>) -> Self {
        Self {
            bytes: if widest.is_some() { MAX_BYTES } else { MIN_BYTES },
            target,
            widest,
            alone: MAX_ALONE,
            max_alone: if widest.is_some() { 3 * MAX_ALONE } else { MAX_ALONE },
            commit_time: None,
            latency: Duration::ZERO,
            probe: Probe::NotBefore(Timestamp::ZERO),
            drained_at: None,
            needed_at: Timestamp::ZERO,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        if let Probe::Running { .. } = self.probe { PROBE_BYTES } else { self.bytes }
    }

    pub(super) fn alone(&self) -> Duration {
        self.alone
    }

    pub(super) fn forget_unused(&mut self, under_way: usize, is_needed: bool, now: Timestamp) {
        if is_needed {
            self.needed_at = now;
        } else if now.since(self.needed_at) >= UNUSED && self.widest.is_none() {
            self.bytes = self.bytes.min(4 * under_way).max(MIN_BYTES);
            self.needed_at = now;
        }
    }

    /// Any write can show that a lone one is faster than thought. Only a lone one can show that it is slower.
    pub(super) fn note_time(&mut self, took: Duration, is_alone: bool) {
        if took < self.alone {
            self.alone = took;
        } else if is_alone {
            self.alone = (self.alone * 7 + took.min(self.max_alone)) / 8;
        }
        self.latency = self.latency.min(took);
    }

    /// A write that passed at this time has finished. That may begin a probe, or end one.
    pub(super) fn probe(&mut self, passed: Timestamp, is_needed: bool, now: Timestamp) {
        let took = now.since(passed);
        let until = now + 3 * took.min(2 * self.max_alone);
        match self.probe {
            Probe::Running { since, .. } if passed >= since => {
                let target = self.whole_target();
                self.latency = took;
                self.probe = Probe::NotBefore(now + PROBE_INTERVAL);
                if self.widest.is_some() {
                    self.bytes = if took > 2 * self.alone { MAX_BYTES } else { self.bytes };
                    self.alone = took.min(self.max_alone);
                }
                self.drained_at = (self.whole_target() <= target).then_some(now);
            }
            Probe::NotBefore(due) if is_needed && now >= due && self.needs_probe(took) => {
                self.probe = Probe::Running { since: now, until };
            }
            // The write that began the probe may have gone half of its way on the faster path.
            Probe::Running { since, until: before } => {
                self.probe = Probe::Running { since, until: until.max(before) };
            }
            Probe::NotBefore(_) => {}
        }
    }

    /// Whether writes of this time keep the window narrow, and a probe could change that.
    fn needs_probe(&self, took: Duration) -> bool {
        let target = self.whole_target();
        self.commit_time.is_none()
            && self.bytes <= NARROW_BYTES
            && took > target * 3 / 4
            && target < self.target + 2 * self.max_alone
            && !planted(Mutation::LatencyTakenForQueue)
    }

    /// Whether a write that passed at this time had less than its usual queue before it.
    pub(super) fn was_drained(&self, passed: Timestamp) -> bool {
        Some(passed) <= self.drained_at
    }

    pub(super) fn end_overdue_probe(&mut self, now: Timestamp) {
        if matches!(self.probe, Probe::Running { until, .. } if now > until) {
            self.probe = Probe::NotBefore(now + PROBE_INTERVAL);
        }
    }

    pub(super) fn set_commit_time(&mut self, time: Duration) {
        self.commit_time = Some(if planted(Mutation::LatencyTakenForQueue) { Duration::ZERO } else { time });
    }

    /// How long a write should take, with its own time.
    fn whole_target(&self) -> Duration {
        let known = self.target + 2 * self.alone.max(self.commit_time.unwrap_or_default());
        // A probe may have met the queues of the client's other windows, which must not drive each other up.
        let probed = (self.latency.saturating_mul(5) / 2).min(self.latency.saturating_add(self.target));
        known.max(probed).min(self.target + 2 * self.max_alone)
    }

    /// A write of this cost has taken so long.
    pub(super) fn adapt(&mut self, cost: usize, took: Duration, may_grow: bool) {
        let target = self.whole_target();
        // Without any queue, the window doubles with each round trip.
        let span = target.saturating_sub(self.latency).max(self.target);
        let share = |part: Duration| {
            usize::try_from(cost as u128 * part.as_micros() / span.as_micros()).unwrap_or(cost)
        };
        if took > target {
            self.shrink(share(took.saturating_sub(target)).min(cost));
        } else if may_grow {
            self.bytes = (self.bytes + share(target.saturating_sub(took)).min(cost)).min(MAX_BYTES);
        }
        if let Some(widest) = self.widest {
            self.bytes = self.bytes.min(widest(self.alone)).max(MIN_BYTES);
        }
    }

    /// If all writes of a window do this, it is halved.
    pub(super) fn shrink(&mut self, cost: usize) {
        self.bytes = self.bytes.saturating_sub(cost / 2).max(MIN_BYTES);
    }
}
