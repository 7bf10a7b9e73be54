//! Follows the verdict for the log of a node.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::may_stop::{MayStop, Obstacle};
use super::{HealthReport, HealthScope};
use crate::handle::Client;
use crate::report::names::named_view;
use roundtable_core::backoff::Backoff;
use roundtable_wire::{MemberView, SwarmView};

/// First pause between two checks of a [`MayStopWatch`]; doubles up to [`MAX_PAUSE`] while nothing changes.
const MIN_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause between two checks, and the time between two routine ones.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Checks again after each change of the membership, until the answer is settled. It also makes a *routine* check each
/// minute, because no event tells of another node's disk.
#[derive(Debug)]
pub struct MayStopWatch {
    client: Client,
    /// When the next check after a change is due, and the pauses after that. `None`: the answer is settled.
    after_change: Option<(Instant, Backoff)>,
    routine_at: Instant,
    /// What a routine check has found. It may have met an election, so it counts only if the next check agrees.
    unconfirmed: Option<Report>,
    reported: Option<Report>,
}

/// An answer of a [`MayStopWatch`].
#[derive(Debug)]
struct Report {
    verdict: MayStop,
    /// Whether a quorum is lost while a member with data is dead. That needs other advice than an election.
    lacks_members: bool,
}

impl Report {
    fn new(verdict: MayStop, view: &SwarmView) -> Self {
        let lacks_members = matches!(verdict, MayStop::Needed(Obstacle::NoQuorum(_)))
            && view.members.iter().any(MemberView::is_dead_with_data);
        Self { verdict, lacks_members }
    }

    fn is_news_after(&self, last: &Self) -> bool {
        !last.verdict.is_like(&self.verdict) || (self.lacks_members && !last.lacks_members)
    }
}

impl MayStopWatch {
    pub fn new(client: Client) -> Self {
        let routine_at = Instant::now() + MAX_PAUSE;
        Self { client, after_change: None, routine_at, unconfirmed: None, reported: None }
    }

    /// Notes a change of the membership.
    pub fn note_change(&mut self) {
        self.after_change = Some(next_check(Backoff::new(MIN_PAUSE, MAX_PAUSE)));
    }

    /// Waits for an answer that differs from the last one. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> MayStop {
        loop {
            let after_change = self.after_change.filter(|(at, _)| *at <= self.routine_at);
            sleep_until(after_change.map_or(self.routine_at, |(at, _)| at)).await;
            let report = self.check().await;
            let is_settled = report.as_ref().is_some_and(|report| report.verdict.is_settled());
            let news = report.filter(|it| self.reported.as_ref().is_none_or(|last| it.is_news_after(last)));
            let confirmed = match after_change {
                Some((_, backoff)) => {
                    self.after_change = (!is_settled).then(|| next_check(backoff));
                    news
                }
                None => self.confirm(news),
            };
            if let Some(report) = confirmed {
                if !is_settled && self.after_change.is_none() {
                    self.note_change();
                }
                return self.reported.insert(report).verdict.clone();
            }
        }
    }

    /// `None`: the node has no swarm, or doesn't answer.
    async fn check(&self) -> Option<Report> {
        let view = named_view(&self.client).await.ok()?;
        let checkup = HealthReport::look(&self.client, view, HealthScope::Up).await;
        Some(Report::new(checkup.health().node, &checkup.view))
    }

    /// Returns the `news` of a routine check if the check before it had found the same. Plans the next one.
    fn confirm(&mut self, mut news: Option<Report>) -> Option<Report> {
        let earlier = self.unconfirmed.take();
        let confirmed = news.take_if(|news| earlier.is_some_and(|earlier| !news.is_news_after(&earlier)));
        self.unconfirmed = news;
        self.routine_at = Instant::now() + if self.unconfirmed.is_some() { MIN_PAUSE } else { MAX_PAUSE };
        confirmed
    }
}

fn next_check(mut backoff: Backoff) -> (Instant, Backoff) {
    (Instant::now() + backoff.advance(), backoff)
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn without_an_event_a_change_is_reported_within_a_minute_but_only_if_it_lasts() {
    use crate::report::testing::{client_of, node, replica, status, view};
    use roundtable_wire::{NodeStatus, PartitionStatus, StorageStatus};

    let start = Instant::now();
    let statuses = move || {
        // The third disk is full during the first routine check, and for good from 100 s on.
        let is_full = matches!(start.elapsed().as_secs(), 59..63 | 100..);
        let held =
            PartitionStatus { leader: Some(node(1)), has_quorum: true, ..replica(0, &[1, 2, 3], (9, 1)) };
        let of = |number| NodeStatus {
            links: (1..=3).map(node).collect(),
            storage: Some(StorageStatus { full: is_full && number == 3, ..StorageStatus::default() }),
            ..status(number, vec![held.clone()])
        };
        (1..=3).map(of).collect()
    };
    let view = SwarmView { partitions: 1, leaders: vec![Some(node(1))], ..view(3) };
    let mut watch = MayStopWatch::new(client_of(view, Duration::from_millis(1), statuses));
    watch.note_change();
    assert_eq!(watch.next().await, MayStop::Any(1));
    // Its caller drops it for each event of the node.
    let verdict = loop {
        if let Ok(verdict) = tokio::time::timeout(Duration::from_secs(20), watch.next()).await {
            break verdict;
        }
        assert!(start.elapsed().as_secs() < 200);
    };
    assert!(matches!(verdict, MayStop::Needed(Obstacle::Disks(_))), "{verdict:?}");
    assert!((100..170).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
}

#[cfg(test)]
#[test]
fn an_outage_is_reported_once_even_if_the_last_check_saw_an_election() {
    let mut view = crate::report::testing::view(3);
    let election = Report::new(MayStop::Needed(Obstacle::NoQuorum(1)), &view);
    view.members[2].state = roundtable_core::member::MemberState::Dead;
    let outage = Report::new(MayStop::Needed(Obstacle::NoQuorum(2)), &view);
    assert!(outage.is_news_after(&election));
    assert!(!outage.is_news_after(&outage) && !election.is_news_after(&outage));
}
