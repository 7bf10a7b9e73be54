//! What only shows over time: events, and requests a second.

use std::collections::{BTreeSet, VecDeque};

use serde::Serialize;

use roundtable_client::report::members::MemberDetails;
use roundtable_client::report::view::{name, plain_address};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{LATENCY_BOUNDS_US, NodeMetrics, RequestKind, RequestOutcome, SwarmView};

/// Events that are kept.
const MAX_EVENTS: usize = 100;
/// How long the points of the graphs are kept, and the most of them.
const SHOWN_MS: u64 = 120_000;
const MAX_POINTS: usize = 120;
/// A longer time without a look gets no point.
const MAX_GAP_MS: u64 = 5_000;

/// What earlier looks at the swarm have shown.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Each member's number, which it keeps, and its last state.
    members: VecMap<NodeId, (usize, &'static str)>,
    /// The number of partitions, and their leaders.
    partitions: u32,
    leaders: VecMap<PartitionId, NodeId>,
    /// The newest last.
    events: VecDeque<Event>,
    counted: Option<(u64, VecMap<NodeId, Counts>)>,
    points: VecDeque<Point>,
}

/// A line in the list of events. The fields are the keys of its JSON.
#[derive(Debug, Serialize)]
pub(super) struct Event {
    /// Milliseconds since 1970.
    at: u64,
    text: String,
}

/// A point of the graphs. The fields are the keys of its JSON.
#[derive(Debug, Serialize)]
pub(super) struct Point {
    /// Milliseconds since 1970.
    at: u64,
    /// Requests a second.
    reads: u64,
    writes: u64,
    /// Attempts that were refused, or have an unknown outcome.
    failures: u64,
    p50_us: Option<u64>,
    p99_us: Option<u64>,
}

/// Requests that a member has answered.
#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    reads: u64,
    writes: u64,
    failures: u64,
    /// `None`: the member has not told.
    cache_hits: Option<u64>,
    latencies: [u64; LATENCY_BOUNDS_US.len() + 1],
}

impl Counts {
    fn of(metrics: &NodeMetrics, cache_hits: Option<u64>) -> Self {
        let mut counts = Self { cache_hits, ..Self::default() };
        for requests in &metrics.requests {
            let answered = requests.outcomes[RequestOutcome::Ok as usize]
                + requests.outcomes[RequestOutcome::Conflict as usize];
            match requests.kind {
                RequestKind::Get => counts.reads += answered,
                RequestKind::Put | RequestKind::Delete | RequestKind::Lock => counts.writes += answered,
                // A watch is answered when something changes, however long that takes. And most lists are for this page.
                RequestKind::Watch | RequestKind::List | RequestKind::Other => continue,
            }
            counts.failures += requests.outcomes[RequestOutcome::Refused as usize]
                + requests.outcomes[RequestOutcome::Unknown as usize];
            for (sum, bucket) in counts.latencies.iter_mut().zip(requests.latency.buckets) {
                *sum += bucket;
            }
        }
        counts
    }

    /// What has been added since `before`; all of it, if the member has restarted.
    fn since(&self, before: &Self) -> Self {
        let less = |now: u64, before: u64| if now >= before { now - before } else { now };
        let mut latencies = self.latencies;
        for (now, before) in latencies.iter_mut().zip(before.latencies) {
            *now = less(*now, before);
        }
        Self {
            reads: less(self.reads, before.reads),
            writes: less(self.writes, before.writes),
            failures: less(self.failures, before.failures),
            cache_hits: self.cache_hits.zip(before.cache_hits).map(|(now, before)| less(now, before)),
            latencies,
        }
    }
}

impl History {
    /// Notes who is a member, and tells what has changed.
    pub(super) fn note_members(&mut self, view: &SwarmView, details: &MemberDetails, now_ms: u64) {
        let is_first = self.members.is_empty();
        if std::mem::replace(&mut self.partitions, view.partitions) != view.partitions && !is_first {
            // The numbers mean other partitions now.
            self.leaders.clear();
            self.tell(&format!("the swarm has grown to {} partitions", view.partitions), now_ms);
        }
        for member in &view.members {
            let state = details.standing(member);
            let before = if let Some((_, known)) = self.members.get_mut(&member.node) {
                Some(std::mem::replace(known, state))
            } else {
                let taken: BTreeSet<usize> = self.members.values().map(|(number, _)| *number).collect();
                let free = (0..taken.len()).find(|number| !taken.contains(number)).unwrap_or(taken.len());
                self.members.insert(member.node, (free, state));
                None
            };
            if is_first || before == Some(state) {
                continue;
            }
            let what = match (before, state) {
                (None, "alive") => "joined".to_owned(),
                (Some(_), "alive") => "is back".to_owned(),
                (_, "suspect") => "does not answer".to_owned(),
                (_, "left" | "stopped") => state.to_owned(),
                (_, state) => format!("is {state}"),
            };
            let at =
                member.addresses.first().map_or_else(String::new, |at| format!(" at {}", plain_address(at)));
            self.tell(&format!("{}{at} {what}", name(member.node)), now_ms);
        }
        let listed: BTreeSet<NodeId> = view.members.iter().map(|member| member.node).collect();
        self.members.retain(|node, _| listed.contains(node));
    }

    /// Notes who leads, and tells what has moved: one event for all partitions of a look.
    pub(super) fn note_leaders(&mut self, leaders: VecMap<PartitionId, NodeId>, now_ms: u64) {
        let mut moved: VecMap<NodeId, usize> = VecMap::new();
        for (partition, leader) in &leaders {
            if self.leaders.get(partition).is_some_and(|before| before != leader) {
                *moved.entry(*leader).or_default() += 1;
            }
        }
        for (leader, count) in moved {
            let what = roundtable_client::report::units::partitions(count);
            self.tell(&format!("{} now leads {what} more", name(leader)), now_ms);
        }
        self.leaders.extend(leaders);
    }

    /// Notes what the members have counted: a point in the graphs.
    pub(super) fn note_requests(
        &mut self,
        metrics: &[NodeMetrics],
        cache_hits: &VecMap<NodeId, u64>,
        now_ms: u64,
    ) {
        let counts_of =
            |it: &NodeMetrics| (it.status.node, Counts::of(it, cache_hits.get(&it.status.node).copied()));
        let counts: VecMap<NodeId, Counts> = metrics.iter().map(counts_of).collect();
        self.points.retain(|point| now_ms.saturating_sub(point.at) < SHOWN_MS);
        let Some((before_ms, before)) = self.counted.replace((now_ms, counts.clone())) else { return };
        if now_ms.saturating_sub(before_ms) > MAX_GAP_MS {
            return;
        }
        let mut sum = Counts::default();
        // Skip members without an earlier count, whose whole totals would count as new.
        for (counts, before) in counts.iter().filter_map(|(node, counts)| Some((counts, before.get(node)?))) {
            let new = counts.since(before);
            sum.reads += new.reads + new.cache_hits.unwrap_or(0);
            sum.failures += new.failures;
            sum.writes += new.writes;
            sum.latencies.iter_mut().zip(new.latencies).for_each(|(sum, new)| *sum += new);
        }
        let took_ms = now_ms.saturating_sub(before_ms).max(1);
        let a_second = |count: u64| count * 1000 / took_ms;
        // A refusal is quick, but says nothing of the time for a request.
        let time =
            |percent| quantile(&sum.latencies, percent).filter(|_| sum.reads + sum.writes > sum.failures);
        self.points.push_back(Point {
            at: now_ms,
            reads: a_second(sum.reads),
            writes: a_second(sum.writes),
            failures: (sum.failures * 1000).div_ceil(took_ms),
            p50_us: time(50),
            p99_us: time(99),
        });
        if self.points.len() > MAX_POINTS {
            self.points.pop_front();
        }
    }

    fn tell(&mut self, text: &str, now_ms: u64) {
        self.events.push_back(Event { at: now_ms, text: text.to_owned() });
        if self.events.len() > MAX_EVENTS {
            self.events.pop_front();
        }
    }

    /// The number of a member: the lowest that was free when it was first seen.
    pub(super) fn order(&self, node: NodeId) -> Option<usize> {
        self.members.get(&node).map(|(number, _)| *number)
    }

    /// All events, the newest first.
    pub(super) fn events(&self) -> Vec<&Event> {
        self.events.iter().rev().collect()
    }

    /// All points of the graphs, the oldest first.
    pub(super) fn points(&self) -> &VecDeque<Point> {
        &self.points
    }
}

/// The upper bound of the time in which this percentage of requests was answered; `None`: there were none.
fn quantile(buckets: &[u64], percent: u64) -> Option<u64> {
    let all: u64 = buckets.iter().sum();
    let wanted = (all * percent).div_ceil(100);
    let mut count = 0;
    let bounds = LATENCY_BOUNDS_US.iter().chain(LATENCY_BOUNDS_US.last());
    let enough = bounds.zip(buckets).find(|(_, bucket)| {
        count += **bucket;
        count >= wanted
    });
    enough.map(|(bound, _)| *bound).filter(|_| all > 0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::http::metrics::example;
    use roundtable_client::report::testing::{member, node, view};
    use roundtable_core::member::MemberState;

    #[test]
    fn events_tell_who_came_and_went_since_the_first_look() {
        let mut history = History::default();
        let mut swarm = view(3);
        history.note_members(&swarm, &MemberDetails::default(), 1);
        assert!(history.events().is_empty());
        swarm.members.push(member(4));
        swarm.members[1].state = MemberState::Suspect;
        history.note_members(&swarm, &MemberDetails::default(), 2);
        swarm.members[1].state = MemberState::Alive;
        history.note_members(&swarm, &MemberDetails::default(), 3);
        history.note_members(&swarm, &MemberDetails::default(), 4);
        let texts: Vec<_> = history.events().iter().map(|event| event.text.as_str()).collect();
        let at = |number: u8, what: &str| format!("{} at 10.0.0.{number}:7400 {what}", name(node(number)));
        assert_eq!(texts, [at(2, "is back"), at(4, "joined"), at(2, "does not answer")]);
        assert_eq!(history.order(node(4)), Some(3));
    }

    #[test]
    fn a_leader_that_takes_over_is_one_event() {
        let leads = |leader| (0..5).map(|partition| (PartitionId(partition), node(leader))).collect();
        let mut history = History::default();
        history.note_leaders(leads(1), 1);
        history.note_leaders(leads(2), 2);
        let text = format!("{} now leads 5 partitions more", name(node(2)));
        assert_eq!(json!(history.events()), json!([{"at": 2, "text": text}]));
    }

    #[test]
    fn cached_reads_and_failures_are_counted_and_a_gap_keeps_the_points() {
        let (mut history, mut metrics) = (History::default(), example());
        for (now_ms, hits) in [(1_000, 0), (2_000, 700), (3_000, 700), (20_000, 700)] {
            if now_ms == 3_000 {
                metrics.requests[0].outcomes[RequestOutcome::Refused as usize] += 9;
                metrics.requests[0].latency.buckets[0] += 9;
            }
            let hits = [(metrics.status.node, hits)].into_iter().collect();
            history.note_requests(std::slice::from_ref(&metrics), &hits, now_ms);
        }
        let shown = history.points().iter().map(|point| (point.reads, point.failures, point.p50_us));
        assert_eq!(Vec::from_iter(shown), [(700, 0, None), (0, 9, None)]);
    }

    #[test]
    fn a_member_keeps_its_number_when_an_earlier_one_is_removed() {
        let (mut history, mut swarm) = (History::default(), view(3));
        history.note_members(&swarm, &MemberDetails::default(), 1);
        swarm.members.remove(0);
        history.note_members(&swarm, &MemberDetails::default(), 2);
        assert_eq!([1, 2, 3].map(|number| history.order(node(number))), [None, Some(1), Some(2)]);
    }

    #[test]
    fn a_growth_is_no_change_of_leaders() {
        let (mut history, mut swarm) = (History::default(), view(3));
        for (partitions, leader) in [(1, 1), (2, 2)] {
            swarm.partitions = partitions;
            history.note_members(&swarm, &MemberDetails::default(), 1);
            history.note_leaders([(PartitionId(0), node(leader))].into_iter().collect(), 1);
        }
        assert_eq!(
            json!(history.events()),
            json!([{"at": 1, "text": "the swarm has grown to 2 partitions"}])
        );
    }

    #[test]
    fn rates_are_what_was_added_since_the_last_look() {
        let mut history = History::default();
        let mut metrics = example();
        history.note_requests(std::slice::from_ref(&metrics), &VecMap::new(), 1_000);
        assert!(history.points().is_empty());
        metrics.requests[0].outcomes[0] += 50;
        metrics.requests[0].latency.buckets[2] += 50;
        history.note_requests(&[metrics], &VecMap::new(), 3_000);
        let point = json!(history.points()[0]);
        assert_eq!((&point["reads"], &point["writes"]), (&json!(25), &json!(0)));
        assert_eq!((&point["p50_us"], &point["p99_us"]), (&json!(500), &json!(500)));
        assert_eq!(quantile(&[0; 15], 50), None);
    }
}
