//! How a node copes with a disk that does not keep up.
//!
//! **Rule.** While the disk accepts nothing more, the node waits and takes no inputs. After [`STALL_TIMEOUT`] the
//! disk has stalled: the node again handles inputs that need no disk, and otherwise behaves as with a full disk.
//!
//! A disk that hangs under a light load accepts writes into its queue for a long time. So it has also stalled when it
//! has finished nothing for `HANG_TIMEOUT`. The node doesn't test an idle disk, so that the disk can sleep and
//! doesn't wear. The first write detects a hang.

use std::time::Duration;

use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;

/// How long the node waits for a disk that accepts nothing: less than the silence that other nodes tolerate.
pub const STALL_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a disk may finish none of its writes. Far longer than a sync on a busy disk, and short enough for other
/// nodes to take over within a client's deadline.
const HANG_TIMEOUT: Duration = Duration::from_millis(1500);
/// The most batches of writes, such as votes, that may wait for a stalled disk. Beyond it, the node takes no inputs.
const MAX_UNWRITTEN: u64 = 16 * 1024;

/// Detects a disk that has stalled: one that has accepted no writes, or finished none, for too long.
#[derive(Debug, Default)]
pub struct StallDetector {
    /// Since when the disk's queue has accepted no more writes. `None`: it accepts them.
    busy_since: Option<Timestamp>,
    stalled: bool,
    /// The sequence number of the last batch of writes that the node has given to the disk. The next field, `written`,
    /// is that of the last batch that the disk has finished.
    given: u64,
    written: u64,
    /// For how long the disk has finished none of its pending writes. `None`: no write was pending at the last check.
    silent: Option<Duration>,
    /// When the detector last checked the disk.
    looked_at: Timestamp,
    /// Set by a test to stall the disk.
    #[cfg(any(test, feature = "testing"))]
    pub held: std::sync::Arc<std::sync::atomic::AtomicBool>,
}

impl StallDetector {
    /// Updates whether the disk has stalled. Returns whether the node may take inputs.
    pub fn look(&mut self, can_accept: bool, now: Timestamp) -> bool {
        #[cfg(any(test, feature = "testing"))]
        let can_accept = can_accept && !self.held.load(std::sync::atomic::Ordering::Relaxed);
        if can_accept {
            self.busy_since = None;
        }
        let busy_since = if can_accept { None } else { Some(*self.busy_since.get_or_insert(now)) };
        let is_busy = busy_since.is_some_and(|since| now.since(since) >= STALL_TIMEOUT);
        self.stalled = (self.hangs(now) || is_busy) && !planted(Mutation::StalledDiskStopsNode);
        can_accept || (self.stalled && self.given.saturating_sub(self.written) < MAX_UNWRITTEN)
    }

    fn hangs(&mut self, now: Timestamp) -> bool {
        // A process that was paused has not been waiting for its disk.
        let passed = now.since(std::mem::replace(&mut self.looked_at, now)).min(STALL_TIMEOUT);
        let has_work = self.written < self.given;
        self.silent = has_work.then(|| self.silent.map_or(Duration::ZERO, |silent| silent + passed));
        self.silent.is_some_and(|silent| silent >= HANG_TIMEOUT)
    }

    /// Whether the disk has accepted or finished nothing for too long to wait for it.
    pub fn is_stalled(&self) -> bool {
        self.stalled
    }

    /// The most time to wait before checking the disk again; `None`: no limit.
    pub fn timeout(&self) -> Option<Duration> {
        (self.busy_since.is_some() && !self.stalled).then_some(STALL_TIMEOUT)
    }

    /// Notes that the disk was given the batch with this number.
    pub fn note_given(&mut self, batch: u64) {
        self.given = batch;
    }

    /// Notes that the disk has written all batches up to this number.
    pub fn note_written(&mut self, batch: u64) {
        self.written = self.written.max(batch);
        self.silent = None;
    }

    /// Restarts the numbering of batches, because the node has entered another swarm.
    pub fn begin(&mut self) {
        self.given = 0;
        self.written = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Looks at the disk every 100 ms in this time, and returns whether it has stalled.
    fn stalls(detector: &mut StallDetector, ms: std::ops::Range<u64>) -> bool {
        for ms in ms.step_by(100) {
            assert!(detector.look(true, Timestamp::from_micros(ms * 1000)));
        }
        detector.is_stalled()
    }

    #[test]
    fn a_disk_hangs_when_it_finishes_nothing_and_not_when_it_is_behind() {
        let mut detector = StallDetector::default();
        detector.note_given(9);
        for second in 0..5 {
            assert!(!stalls(&mut detector, second * 1000..second * 1000 + 1000));
            detector.note_written(second + 1);
        }
        assert!(stalls(&mut detector, 5000..6600));
        detector.note_written(9);
        assert!(!stalls(&mut detector, 6600..20_000));
    }

    #[test]
    fn a_pause_of_the_process_is_no_hang() {
        let mut detector = StallDetector::default();
        detector.note_given(1);
        assert!(!stalls(&mut detector, 0..100) && !stalls(&mut detector, 60_000..60_100));
    }
}
