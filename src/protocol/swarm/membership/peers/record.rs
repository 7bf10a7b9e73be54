//! Keeps the measurements by which leaders are chosen. For the link with a peer, these are its round-trip times, its
//! breaks, and its *stalls*, in which a ping gets its response much later than usual. For this node's disk, they are the
//! sync times.

use std::collections::VecDeque;
use std::time::Duration;

use roundtable_core::time::Timestamp;

/// A link becomes unsteady with this many stalls within [`STALL_WINDOW`]. Breaks count too, the first as two.
const STALLS: usize = 4;
const STALL_WINDOW: Duration = Duration::from_secs(10);
/// A link also becomes unsteady with this many breaks within [`RECENT`]. So one or two restarts of a peer have no
/// effect.
const BREAKS: usize = 3;
/// How long a stall or break of a link counts as recent.
const RECENT: Duration = Duration::from_secs(40);
/// The most stalls and breaks that are remembered for one peer.
const MAX_FAULTS: usize = 64;
/// How long an unsteady link must work to be steady again. Doubles with each relapse, up to [`MAX_PROBATION`].
const PROBATION: Duration = Duration::from_secs(8);
const MAX_PROBATION: Duration = Duration::from_secs(256);
/// After this time without a stall or break, a link's history is forgotten, so its next probation is the shortest
/// again.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);
/// The number of round-trip times that are kept for a link, which covers about 6 s.
pub(super) const SAMPLES: usize = 16;
/// The number of seconds whose longest sync is kept. Seconds without a sync say nothing about the disk, so they don't
/// count.
const SYNC_SECONDS: usize = 60;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Stall,
    Break,
}

/// The recent stalls (late responses to pings) and breaks of the link with one peer. Too many of them make the link
/// count as *unsteady* for a while.
#[derive(Debug, Default)]
pub(super) struct FaultHistory {
    /// The faults, each with the time at which it ended, the oldest first.
    faults: VecDeque<(Timestamp, Fault)>,
    probation: Duration,
    unsteady_until: Timestamp,
}

impl FaultHistory {
    /// Records a stall that lasted from `began` until now. One pause delays several pings, but counts only once.
    /// Returns whether this stall is a new one.
    pub(super) fn note_stall(&mut self, began: Timestamp, now: Timestamp) -> bool {
        let is_new = self.faults.back().is_none_or(|(ended, _)| *ended <= began);
        if is_new {
            self.note(Fault::Stall, now);
        }
        is_new
    }

    pub(super) fn note_break(&mut self, now: Timestamp) {
        self.note(Fault::Break, now);
    }

    /// Notes that the link is up again. The time without a link has proved nothing, so a probation that the break
    /// interrupted starts again.
    pub(super) fn note_return(&mut self, now: Timestamp) {
        if self.within(RECENT, now).next().is_some_and(|(broke, _)| self.is_unsteady(broke)) {
            self.unsteady_until = now + self.probation;
        }
    }

    fn note(&mut self, fault: Fault, now: Timestamp) {
        if self.is_forgotten(now) {
            *self = Self::default();
        }
        if self.faults.len() == MAX_FAULTS {
            self.faults.pop_front();
        }
        self.faults.push_back((now, fault));
        let breaks = |window| self.within(window, now).filter(|(_, it)| *it == Fault::Break).count();
        let stalls = self.within(STALL_WINDOW, now).count() + breaks(STALL_WINDOW).min(1);
        if stalls >= STALLS || fault == Fault::Break && breaks(RECENT) >= BREAKS {
            if !self.is_unsteady(now) {
                self.probation = (self.probation * 2).clamp(PROBATION, MAX_PROBATION);
            }
            self.unsteady_until = now + self.probation;
        }
    }

    /// The faults within this window of time, the latest first.
    fn within(&self, window: Duration, now: Timestamp) -> impl Iterator<Item = (Timestamp, Fault)> {
        self.faults.iter().rev().copied().take_while(move |(at, _)| now.since(*at) < window)
    }

    pub(super) fn is_unsteady(&self, now: Timestamp) -> bool {
        now < self.unsteady_until
    }

    pub(super) fn recent(&self, now: Timestamp) -> usize {
        self.within(RECENT, now).count()
    }

    pub(super) fn is_forgotten(&self, now: Timestamp) -> bool {
        self.within(FORGOTTEN_AFTER, now).next().is_none()
    }
}

/// The latest round-trip times of a link. Load lengthens only some of them, while distance lengthens all, so the
/// shortest one measures the distance.
#[derive(Debug, Default)]
pub(super) struct RoundTrips(VecDeque<Duration>);

impl RoundTrips {
    /// Records a round trip. A busy node's queues may never be empty, so its round trips don't raise the shortest time.
    pub(super) fn note(&mut self, took: Duration, is_busy: bool) {
        let took = self.shortest().filter(|_| is_busy).map_or(took, |shortest| shortest.min(took));
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(took);
    }

    pub(super) fn shortest(&self) -> Option<Duration> {
        self.0.iter().min().copied()
    }

    pub(super) fn longest(&self) -> Option<Duration> {
        self.0.iter().max().copied()
    }

    pub(super) fn latest(&self) -> Option<Duration> {
        self.0.back().copied()
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }
}

/// An estimate of a link's round-trip time without queueing delay. Unlike the shortest of [`RoundTrips`], it follows a
/// network path that gets longer while the link is under load.
///
/// Queueing delay varies, and distance doesn't. So the estimate for a busy link rises only when three round trips agree
/// within an eighth.
#[derive(Debug, Default)]
pub(super) struct BaseRoundTrip {
    base: Duration,
    previous: [Duration; 2],
}

impl BaseRoundTrip {
    pub(super) fn note(&mut self, took: Duration, is_busy: bool) {
        let [older, last] = self.previous;
        let shortest = took.min(last).min(older);
        let longest = took.max(last).max(older);
        if !is_busy || took < self.base || longest <= shortest + shortest / 8 {
            self.base = took;
        }
        self.previous = [last, took];
    }

    pub(super) fn get(&self) -> Duration {
        self.base
    }
}

/// The longest sync of this node's disk in each of the last seconds in which it synced, the oldest first. Counting
/// seconds instead of syncs gives a few long syncs the same weight as many short ones.
#[derive(Debug, Default)]
pub(super) struct SyncTimes(VecDeque<(Timestamp, Duration)>);

impl SyncTimes {
    /// Records a finished sync. A long sync counts once for each second that it took.
    pub(super) fn note(&mut self, took: Duration, now: Timestamp) {
        if let Some((_, longest)) = self.0.back_mut().filter(|(began, _)| now.since(*began).as_secs() == 0) {
            *longest = took.max(*longest);
            return;
        }
        let seconds = usize::try_from(took.as_secs()).unwrap_or(SYNC_SECONDS).clamp(1, SYNC_SECONDS);
        self.0.extend(std::iter::repeat_n((now, took), seconds));
        self.0.drain(..self.0.len().saturating_sub(SYNC_SECONDS));
    }

    /// Forgets the syncs that are older than the longest probation of a link.
    pub(super) fn expire(&mut self, now: Timestamp) {
        self.forget(self.0.partition_point(|(began, _)| now.since(*began) >= MAX_PROBATION));
    }

    /// Forgets the earlier syncs, because disks can only be compared over the same period.
    pub(super) fn restart(&mut self) {
        self.forget(self.0.len());
    }

    /// Drops this many of the `oldest` seconds, but never the last one: without it, a slow disk would pass for a fast
    /// one.
    fn forget(&mut self, oldest: usize) {
        self.0.drain(..oldest.min(self.0.len().saturating_sub(1)));
    }

    /// The longest sync in the last second with syncs.
    pub(super) fn latest(&self) -> Duration {
        self.0.back().map_or_default(|(_, took)| *took)
    }

    pub(super) fn seconds(&self) -> usize {
        self.0.len()
    }

    /// The sync time that was reached or exceeded in this many of the recorded seconds, or in all of them if there are
    /// fewer.
    pub(super) fn reached_in(&self, seconds: usize) -> Duration {
        let mut times: Vec<_> = self.0.iter().map(|(_, took)| *took).collect();
        times.sort_unstable();
        times.get(times.len().saturating_sub(seconds)).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn one_pause_and_two_restarts_leave_a_link_steady() {
        let mut history = FaultHistory::default();
        for began in 0..5 {
            history.note_stall(at(began), at(5));
        }
        assert_eq!(history.recent(at(5)), 1);
        for second in [20, 22] {
            history.note_break(at(second));
            history.note_return(at(second + 1));
            assert!(!history.is_unsteady(at(second + 1)));
        }
        history.note_break(at(30));
        history.note_return(at(50));
        assert!(history.is_unsteady(at(57)) && !history.is_unsteady(at(58)));
    }

    #[test]
    fn each_relapse_doubles_the_probation_until_it_is_forgotten() {
        let mut history = FaultHistory::default();
        let probations = [0, 300, 600, 900, 1200, 1500, 1800, 3000].map(|start| {
            for second in start..start + 6 {
                history.note_stall(at(second), at(second + 1));
            }
            (start + 6..start + 600).take_while(|second| history.is_unsteady(at(*second))).count()
        });
        assert_eq!(probations, [8, 16, 32, 64, 128, 256, 256, 8]);
    }

    #[test]
    fn rare_long_syncs_count_until_the_disk_has_proved_fast() {
        let (mut syncs, [fast, slow]) = (SyncTimes::default(), [1, 900].map(Duration::from_millis));
        let mut after = |seconds: std::ops::Range<u64>, every: u64| {
            for second in seconds {
                syncs.note(fast, at(second));
                syncs.note(if second % every == 0 { slow } else { fast }, at(second));
            }
            syncs.reached_in(3)
        };
        assert_eq!([after(1..30, 10), after(30..60, 10), after(61..120, 1000)], [fast, slow, fast]);
        syncs.note(Duration::from_secs(3), at(130));
        assert_eq!(syncs.reached_in(3), Duration::from_secs(3));
        syncs.expire(at(1000));
        assert_eq!(syncs.seconds(), 1);
    }

    #[test]
    fn only_a_row_of_long_round_trips_without_load_is_distance() {
        let (mut trips, [near, far]) = (RoundTrips::default(), [1, 200].map(Duration::from_millis));
        trips.note(near, false);
        (0..100).for_each(|_| trips.note(far, true));
        (1..SAMPLES).for_each(|_| trips.note(far, false));
        assert_eq!(trips.shortest(), Some(near));
        trips.note(far, false);
        assert_eq!(trips.shortest(), Some(far));
    }

    #[test]
    fn the_base_round_trip_follows_distance_but_no_queue() {
        let mut trip = BaseRoundTrip::default();
        let mut base_after = |ms, is_busy| {
            trip.note(Duration::from_millis(ms), is_busy);
            trip.get().as_millis()
        };
        assert_eq!(base_after(2, false), 2);
        assert_eq!([111, 106, 156, 90, 258, 49].map(|ms| base_after(ms, true)), [2; 6], "a full link");
        assert_eq!([120, 128, 122].map(|ms| base_after(ms, true)), [2, 2, 122], "a longer path");
        assert_eq!([300, 180, 3].map(|ms| base_after(ms, true)), [122, 122, 3], "its queue, and its end");
    }
}
