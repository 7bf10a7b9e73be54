//! Which member the sentinels name as the master.
//!
//! Any member can serve, but some clients ask another sentinel each second, and close their connections whenever the
//! answer differs. So all name the oldest healthy member: that stays the same when others join or restart.

use std::time::Duration;

use tokio::sync::Mutex;

use roundtable_client::Client;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::NodeStatus;

/// For how long a server relies on what the members have said.
const FRESH: Duration = Duration::from_secs(1);
/// Longest wait for a member's status. A slower member keeps its last one, for as long as it is linked.
const STATUS_TIMEOUT: Duration = Duration::from_millis(300);
/// Members that started within this time count as equally old, and their ids decide: each server measures ages with an
/// error of its own.
const SAME_AGE: Duration = Duration::from_millis(100);

/// When each healthy member started, in microseconds by this server's clock, which may have started later.
pub(in crate::redis) type Starts = VecMap<NodeId, i128>;

/// What a server knows of the members with a Redis port, and until when it relies on that.
#[derive(Debug, Default)]
pub(super) struct Masters(Mutex<(Starts, Timestamp)>);

impl Masters {
    /// The healthy ones among these members.
    pub(super) async fn healthy(&self, client: &Client, members: Vec<NodeId>) -> Starts {
        let (starts, until) = &mut *self.0.lock().await;
        if *until <= client.internal().now() {
            let client = &client.with_deadline(STATUS_TIMEOUT);
            let known = &*starts;
            let start = |node: NodeId| async move {
                let Ok(status) = client.status(node).await else { return Some((node, *known.get(&node)?)) };
                let start =
                    i128::from(client.internal().now().as_micros()) - i128::from(status.uptime_ms) * 1000;
                let start = better_start(known.get(&node).copied(), start);
                (!status.leaving && has_quorum(&status)?).then_some((node, start))
            };
            let found = join_all(ALL_AT_ONCE, members.into_iter().map(start)).await;
            *starts = found.into_iter().flatten().collect();
            *until = client.internal().now() + FRESH;
        }
        starts.clone()
    }
}

/// A measured start is late by the time that the status took, so the earliest is the best. One that is later than a status
/// may take belongs to a restart.
fn better_start(known: Option<i128>, measured: i128) -> i128 {
    let is_same_start = |known: &i128| measured - known <= STATUS_TIMEOUT.as_micros().cast_signed();
    known.filter(is_same_start).map_or(measured, |known| known.min(measured))
}

/// Whether most of a member's replicas have a quorum. `None`: it has none.
pub(super) fn has_quorum(NodeStatus { replicas, .. }: &NodeStatus) -> Option<bool> {
    let serving = replicas.iter().filter(|replica| replica.has_quorum).count();
    (!replicas.is_empty()).then_some(2 * serving >= replicas.len())
}

/// The address of the oldest healthy one among these members.
pub(super) fn oldest<A>(starts: &Starts, members: impl Iterator<Item = (NodeId, A)>) -> Option<A> {
    let healthy: Vec<_> = members.filter_map(|(node, at)| Some((*starts.get(&node)?, node, at))).collect();
    let last = healthy.iter().map(|(start, ..)| *start).min()? + SAME_AGE.as_micros().cast_signed();
    healthy
        .into_iter()
        .filter(|(start, ..)| *start <= last)
        .min_by_key(|(_, node, _)| *node)
        .map(|(.., at)| at)
}

#[cfg(test)]
#[test]
fn the_oldest_healthy_member_is_the_master_and_errors_of_measurement_change_nothing() {
    use roundtable_client::internal::testing::node;

    let master = |starts_ms: [Option<i128>; 3]| {
        let starts = (1..).zip(starts_ms).filter_map(|(number, at)| Some((node(number), at? * 1000)));
        oldest(&starts.collect(), (1..=3).map(|number| (node(number), number)))
    };
    assert_eq!(master([Some(600), Some(300), Some(-5)]), Some(3));
    assert_eq!(master([Some(600), Some(300), None]), Some(2));
    assert_eq!(master([Some(600), Some(1), Some(0)]), master([Some(600), Some(0), Some(1)]));
    assert_eq!(master([None; 3]), None);
    // A slow status, a fast one, and one after a restart.
    assert_eq!(
        [200_000, 10, 900_000].map(|measured| better_start(Some(1000), measured)),
        [1000, 10, 900_000]
    );
}
