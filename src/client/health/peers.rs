//! How well each member is linked with the others, and why an owner doesn't lead.

use std::time::Duration;

use serde::Serialize;

use crate::handle::Client;
use roundtable_core::id::NodeId;
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{GetLoad, LeaderPenalty, ListPeers, NodeStatus, PeerReport, SwarmView};

/// How long a node has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// What the nodes have seen of each other.
#[derive(Debug, Default)]
pub struct PeerHealth(VecMap<NodeId, MemberHealth>);

/// What the nodes have seen of one member.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct MemberHealth {
    /// From the node whose view it is.
    pub round_trip_ms: Option<f64>,
    /// Whether most nodes that share a partition with it find their link unsteady.
    pub unsteady: bool,
    /// Whether it has answered any node that dialled it back. `None`: no node has tried that lately.
    pub can_be_dialled: Option<bool>,
    /// Why others lead partitions that it owns.
    pub passed_over: Option<LeaderPenalty>,
    /// How long its syncs take, if it is passed over for that.
    pub slow_sync_ms: Option<u16>,
}

impl PeerHealth {
    /// Asks the node whose view this is, and those with replicas.
    pub(super) async fn look(client: &Client, view: &SwarmView, statuses: &[NodeStatus]) -> Self {
        let client = &client.with_deadline(ANSWER_LIMIT);
        let others = statuses.iter().filter(|it| it.node != view.node && !it.replicas.is_empty());
        let nodes: Vec<NodeId> = others.map(|status| status.node).chain([view.node]).collect();
        let ask =
            |node| async move { (node, client.internal().ask(node, ListPeers).await.unwrap_or_default()) };
        let mut health = Self::judge(view.node, join_all(ALL_AT_ONCE, nodes.into_iter().map(ask)).await);
        let answering = statuses.iter().map(|status| status.node);
        let unsteady: Vec<_> =
            answering.filter(|it| health.of(*it).passed_over == Some(LeaderPenalty::Unsteady)).collect();
        let ask = |node| async move { (node, client.internal().ask(node, GetLoad).await.ok()) };
        for (node, load) in join_all(ALL_AT_ONCE, unsteady.into_iter().map(ask)).await {
            health.0.entry(node).or_default().slow_sync_ms = load.and_then(|load| load.slow_sync_ms);
        }
        health
    }

    fn judge(viewer: NodeId, reports: Vec<(NodeId, PeerReport)>) -> Self {
        let mut members: VecMap<NodeId, (MemberHealth, i32)> = VecMap::new();
        for (reporter, PeerReport(peers)) in reports {
            for peer in peers {
                let (health, votes) = members.entry(peer.node).or_default();
                *votes += peer.is_unsteady.map_or(0, |is_unsteady| if is_unsteady { 1 } else { -1 });
                health.unsteady = *votes > 0;
                health.passed_over = health.passed_over.into_iter().chain(peer.passed_over).min();
                health.can_be_dialled = health.can_be_dialled.max(peer.can_be_dialled);
                if reporter == viewer {
                    health.round_trip_ms = peer.round_trip_us.map(|us| f64::from(us) / 1000.0);
                }
            }
        }
        Self(members.into_iter().map(|(node, (health, _))| (node, health)).collect())
    }

    pub fn of(&self, node: NodeId) -> MemberHealth {
        self.0.get(&node).copied().unwrap_or_default()
    }

    /// Takes in whether members could be dialled just now.
    pub fn note_dials(&mut self, dials: &[(NodeId, bool)]) {
        for &(node, can_be_dialled) in dials {
            self.0.entry(node).or_default().can_be_dialled = Some(can_be_dialled);
        }
    }
}

impl MemberHealth {
    pub fn round_trip_text(&self) -> String {
        self.round_trip_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms"))
    }

    /// What is wrong with the member, as the rest of a sentence that begins with its name, and what to do.
    pub fn trouble(&self) -> Option<(&'static str, &'static str)> {
        const CHECK: &str = "check its network and its load";
        match self.passed_over {
            _ if self.slow_sync_ms.is_some() => Some((
                "has a slow disk, so other nodes lead its partitions",
                "`roundtable doctor` there measures it",
            )),
            Some(LeaderPenalty::Far) => Some((
                "is far from a majority, so nearer nodes lead its partitions",
                "if it is not at another site, check its network",
            )),
            Some(LeaderPenalty::Unsteady) => Some(("is unsteady, so other nodes lead its partitions", CHECK)),
            None => self.unsteady.then_some(("is unsteady", CHECK)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::node;
    use roundtable_wire::PeerView;

    #[test]
    fn an_unsteady_node_that_is_asked_does_not_blame_the_others() {
        let report = |by: u8| {
            let peer = |of: u8| PeerView {
                node: node(of),
                round_trip_us: Some(u32::from(by) * 500),
                is_unsteady: Some(by == 3 || of == 3),
                can_be_dialled: Some(by != 2),
                passed_over: (by == 1 && of == 3).then_some(LeaderPenalty::Unsteady),
            };
            (node(by), PeerReport((1..=3).filter(|of| *of != by).map(peer).collect()))
        };
        let health = PeerHealth::judge(node(3), (1..=3).map(report).collect());
        assert_eq!([1, 2, 3].map(|it| health.of(node(it)).unsteady), [false, false, true]);
        assert_eq!([1, 3].map(|it| health.of(node(it)).round_trip_text()), ["1.5 ms", "-"]);
        let troubles = [1, 2, 3].map(|it| health.of(node(it)).trouble().map(|(text, _)| text));
        assert_eq!(troubles, [None, None, Some("is unsteady, so other nodes lead its partitions")]);
    }
}
