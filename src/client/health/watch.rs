//! Follows the verdict for the log of a node.

use std::time::Duration;

use super::may_stop::{MayStop, Obstacle};
use super::{Checkup, Purpose};
use crate::client::Client;
use crate::report::names::named_view;
use roundtable_core::backoff::Backoff;
use roundtable_core::gossip::MemberState;
use roundtable_core::wire::SwarmView;

/// First pause between two checks of a [`MayStopWatch`]; doubles up to [`MAX_PAUSE`] while nothing changes.
const MIN_PAUSE: Duration = Duration::from_secs(2);
/// Longest pause between two checks.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Checks again after each change of the membership, until the answer is settled.
#[derive(Debug)]
pub struct MayStopWatch {
    client: Client,
    /// The pause before the next check; `None`: no check is needed.
    backoff: Option<Backoff>,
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
            && view.members.iter().any(|member| member.holds_data() && member.state == MemberState::Dead);
        Self { verdict, lacks_members }
    }

    fn is_news_after(&self, last: &Self) -> bool {
        !last.verdict.is_like(&self.verdict) || (self.lacks_members && !last.lacks_members)
    }
}

impl MayStopWatch {
    pub fn new(client: Client) -> Self {
        Self { client, backoff: None, reported: None }
    }

    /// Notes a change of the membership.
    pub fn note_change(&mut self) {
        self.backoff = Some(Backoff::new(MIN_PAUSE, MAX_PAUSE));
    }

    /// Waits for an answer that differs from the last one. Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> MayStop {
        loop {
            let Some(mut backoff) = self.backoff else { return std::future::pending().await };
            tokio::time::sleep(backoff.advance()).await;
            let Ok(view) = named_view(&self.client).await else { continue };
            let checkup = Checkup::look(&self.client, view, Purpose::Up).await;
            let verdict = checkup.health().node;
            self.backoff = (!verdict.is_settled()).then_some(backoff);
            let report = Report::new(verdict, &checkup.view);
            if self.reported.as_ref().is_none_or(|last| report.is_news_after(last)) {
                return self.reported.insert(report).verdict.clone();
            }
        }
    }
}

#[cfg(test)]
#[test]
fn an_outage_is_reported_once_even_if_the_last_check_saw_an_election() {
    let mut view = crate::report::testing::view(3);
    let election = Report::new(MayStop::Needed(Obstacle::NoQuorum(1)), &view);
    view.members[2].state = MemberState::Dead;
    let outage = Report::new(MayStop::Needed(Obstacle::NoQuorum(2)), &view);
    assert!(outage.is_news_after(&election));
    assert!(!outage.is_news_after(&outage) && !election.is_news_after(&outage));
}
