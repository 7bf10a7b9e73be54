//! Finds the voters that lack what their leaders had a moment ago.
//!
//! Under load, every follower lacks some entries at any moment, and no count of entries says how long they will take. So a
//! voter is *behind* if it still lacks, a second later, what its leader had at the first look.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::replicas::Replicas;
use crate::handle::Client;
use roundtable_core::backoff::Backoff;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{NodeStatus, PartitionStatus};

/// The time in which a voter must get what its leader had.
const PATIENCE: Duration = Duration::from_secs(1);
/// The first and the longest pause between two further looks at a voter.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The index and term of the last entry that the leader of each partition had, when it first told.
#[derive(Debug, Default)]
pub struct Marks(VecMap<PartitionId, (u64, u64)>);

impl Marks {
    /// Notes the partitions that this node leads, unless they have a mark.
    pub(super) fn note(&mut self, leader: &NodeStatus) {
        for replica in leader.led() {
            self.0.entry(replica.partition).or_insert(replica.last);
        }
    }

    pub(super) fn has(&self, partition: PartitionId) -> bool {
        self.0.contains_key(&partition)
    }

    /// Whether a replica lacks entries up to its partition's mark. A later leader may have dropped the marked entry, so
    /// an entry of a later term counts too.
    pub(super) fn is_ahead_of(&self, replica: &PartitionStatus) -> bool {
        let (index, term) = replica.last;
        self.0.get(&replica.partition).is_some_and(|mark| (term, index) < (mark.1, mark.0))
    }

    /// The partitions in which a node votes and follows, and has not reached the mark.
    fn missed_by(&self, status: &NodeStatus) -> Vec<PartitionId> {
        let votes = |replica: &&PartitionStatus| replica.has_quorum && replica.quorum().votes(status.node);
        status
            .replicas
            .iter()
            .filter(|it| self.is_ahead_of(it))
            .filter(votes)
            .map(|it| it.partition)
            .collect()
    }
}

/// The voters that are behind, each with the partition. Looks again only at those of the `statuses` that lack something
/// and are `of_interest`, and only until they have it.
pub(super) async fn behind(
    client: &Client,
    statuses: &[NodeStatus],
    of_interest: impl Fn(&NodeStatus) -> bool,
) -> BTreeSet<(NodeId, PartitionId)> {
    let leaders = Replicas::by_partition(statuses);
    let marks =
        leaders.iter().filter_map(|(partition, replicas)| Some((*partition, replicas.leader()?.last)));
    let marks = &Marks(marks.collect());
    let looks = statuses.iter().filter(|it| of_interest(it)).map(|status| async move {
        let missed = still_missed(client, status, marks).await;
        missed.into_iter().map(|partition| (status.node, partition))
    });
    join_all(ALL_AT_ONCE, looks).await.into_iter().flatten().collect()
}

/// The partitions whose marks a node has not been seen to reach in time.
async fn still_missed(client: &Client, first: &NodeStatus, marks: &Marks) -> Vec<PartitionId> {
    let until = client.internal().now() + PATIENCE;
    let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
    let mut missed = marks.missed_by(first);
    while !missed.is_empty() && client.internal().now() < until {
        if let Ok(status) =
            client.with_deadline(until.since(client.internal().now())).status(first.node).await
        {
            missed = marks.missed_by(&status);
        }
        if !missed.is_empty() {
            sleep(backoff.advance().min(until.since(client.internal().now()))).await;
        }
    }
    missed
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_voter_is_behind_only_if_it_lacks_a_second_later_what_its_leader_had() {
    use crate::report::testing::{client_of, node, replica, status, view};
    // The leader gets 1,000 entries a second. The third node gets each after a delay.
    for (delay_ms, is_behind, longest_ms) in [(0, false, 0), (300, false, 450), (5_000, true, 1_000)] {
        let start = tokio::time::Instant::now();
        let statuses = move || {
            let last = 10_000 + u64::try_from(start.elapsed().as_millis()).unwrap();
            let of = |(number, delay): (u8, u64)| {
                let held = replica(0, &[1, 2, 3], (last - delay, 1));
                status(number, vec![PartitionStatus { leader: Some(node(1)), has_quorum: true, ..held }])
            };
            [(1, 0), (2, 0), (3, delay_ms)].map(of).to_vec()
        };
        let found =
            behind(&client_of(view(3), Duration::from_millis(1), statuses), &statuses(), |_| true).await;
        assert_eq!(found, is_behind.then_some((node(3), PartitionId(0))).into_iter().collect());
        assert!(start.elapsed().as_millis() <= longest_ms, "{delay_ms}: {:?}", start.elapsed());
    }
}

#[cfg(test)]
#[test]
fn an_entry_of_a_later_leader_passes_a_mark_that_its_leader_never_committed() {
    use crate::report::testing::replica;
    let marks = Marks([(PartitionId(0), (20, 2))].into_iter().collect());
    let lacks = [(19, 2), (25, 1), (20, 2), (18, 3)].map(|last| marks.is_ahead_of(&replica(0, &[1], last)));
    assert_eq!(lacks, [true, true, false, false]);
}
