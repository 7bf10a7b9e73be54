//! The datasets that clients have recently given up. Members that were away fetch them with their polls.

use std::collections::VecDeque;
use std::time::Duration;

use roundtable_core::id::DatasetId;
use roundtable_core::time::Timestamp;
use roundtable_wire::MAX_GIVEN_UP;

/// The last [`MAX_GIVEN_UP`] notices.
#[derive(Debug)]
pub(super) struct GivenUp {
    notices: VecDeque<(DatasetId, Timestamp)>,
    /// The number of the next notice. The first is random, so that a cursor from before a restart gets all notices.
    next: u64,
}

impl GivenUp {
    pub(super) fn new(random: u64) -> Self {
        Self { notices: VecDeque::new(), next: random }
    }

    pub(super) fn push(&mut self, dataset: DatasetId, now: Timestamp) {
        if self.notices.len() == MAX_GIVEN_UP {
            self.notices.pop_front();
        }
        self.notices.push_back((dataset, now));
        self.next = self.next.wrapping_add(1);
    }

    /// The notices after a cursor, each with its age, and the next cursor.
    pub(super) fn since(&self, cursor: Option<u64>, now: Timestamp) -> (Vec<(DatasetId, Duration)>, u64) {
        let count = cursor.and_then(|cursor| usize::try_from(self.next.wrapping_sub(cursor)).ok());
        let notices = self.notices.iter().rev().take(count.unwrap_or(usize::MAX));
        (notices.map(|(dataset, at)| (*dataset, now.since(*at))).collect(), self.next)
    }

    /// The time since the last notice.
    pub(super) fn age(&self, now: Timestamp) -> Option<Duration> {
        self.notices.back().map(|(_, at)| now.since(*at))
    }
}
