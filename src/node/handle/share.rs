//! Waits until a node has its replicas, and until every partition of its swarm has its own.
//!
//! Both look through the node's own client, as `roundtable members` does: `Protocol` knows nothing of them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::Node;
use roundtable_client::Client;
use roundtable_client::health::lag::Marks;
use roundtable_client::health::ready::own_readiness;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::layout::Layout;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_ring::Ring;
use roundtable_wire::{NodeStatus, SwarmView};

/// The first pause between two looks. Each further one is an eighth longer.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// The longest pause between two looks.
const MAX_PAUSE: Duration = Duration::from_secs(2);

impl Node {
    /// Waits until every partition has three replicas that serve, and so keeps its quorum if any one node stops. `false`:
    /// this node has ended. A replica that needs more than a second to get what its leader has doesn't count.
    ///
    /// It doesn't look for replicas that differ, or for a second swarm of the same name: only an operator can mend those.
    /// `roundtable members` shows them, and the node logs them.
    ///
    /// The wait has no time limit, and needs three members with data. Put a timeout around it if they may never come.
    pub async fn healthy(&self) -> bool {
        let client = self.client();
        self.until(|| async {
            let Ok(view) = client.view().await else { return false };
            HealthReport::look(&client, view, HealthScope::Replication).await.health().node.at_once() > 0
        })
        .await
    }

    /// Waits until the node votes in every partition that the ring gives it, or has ended.
    pub(crate) async fn share(&self) {
        let client = self.client();
        self.until(|| async {
            let Ok((view, status)) = tokio::try_join!(client.view(), client.status(self.id())) else {
                return false;
            };
            let ring = Layout::look(&client, &view).await.ring(&view);
            ring.is_some_and(|ring| has_share(&view, &ring, &status))
        })
        .await;
    }

    /// Waits until a condition holds. `false`: the node has ended.
    async fn until<F: Future<Output = bool>>(&self, holds: impl Fn() -> F) -> bool {
        let looks = async {
            let mut pause = MIN_PAUSE;
            while !holds().await {
                sleep(pause).await;
                pause = (pause * 9 / 8).min(MAX_PAUSE);
            }
        };
        tokio::select! {
            biased;
            () = self.left() => false,
            () = looks => true,
        }
    }
}

/// Ends the node's start in each swarm as soon as it is ready, even if no probe asks. Otherwise a later first probe would
/// blame it for another node that is down.
pub(crate) async fn note_readiness(client: Client, me: NodeId, mut swarm: watch::Receiver<Option<SwarmId>>) {
    let mut marks = Marks::default();
    let mut marked_in = None;
    while let Ok(current) = swarm.wait_for(Option::is_some).await.map(|current| *current) {
        if std::mem::replace(&mut marked_in, current) != current {
            marks = Marks::default();
        }
        sleep(MAX_PAUSE).await;
        let Ok(status) = client.status(me).await else { continue };
        if own_readiness(&client, &status, &mut marks).await.is_ok() && swarm.changed().await.is_err() {
            return;
        }
    }
}

/// Whether a node votes in every partition that the ring of its view gives it.
///
/// The first view of a joiner may lack members. That ring gives it too many partitions, so the answer is never early.
fn has_share(view: &SwarmView, ring: &Ring, status: &NodeStatus) -> bool {
    let me = status.node;
    let member = view.members.iter().find(|member| member.node == me);
    let Some(member) = member.filter(|member| member.weight > 0 && !member.draining) else { return true };
    let voting = status.replicas.iter().filter(|replica| replica.quorum().has_firm_vote(me));
    let voting: BTreeSet<_> = voting.map(|replica| replica.partition).collect();
    let mut given = ring.partitions().iter().filter(|partition| ring.replicas(*partition).contains(&me));
    member.on_ring && given.all(|partition| voting.contains(&partition))
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{replica, status, view};

    /// Whether node 1 has its share of two partitions, if its replicas have these voters.
    fn has(view: SwarmView, voters: &[&[u8]]) -> bool {
        let view = SwarmView { partitions: 2, ..view };
        let replicas = (0..).zip(voters).map(|(partition, voters)| replica(partition, voters, (9, 1)));
        has_share(&view, &Layout::default().ring(&view).unwrap(), &status(1, replicas.collect()))
    }

    #[test]
    fn a_node_has_its_share_when_it_votes_in_all_of_it() {
        assert!(has(view(3), &[&[1, 2, 3], &[1, 2]]));
        assert!(!has(view(3), &[&[1, 2, 3], &[2, 3]]), "it is a learner");
        assert!(!has(view(3), &[&[1, 2, 3]]));
    }

    #[test]
    fn a_joiner_that_sees_no_other_member_yet_is_not_alone() {
        assert!(has(view(1), &[&[1], &[1]]));
        assert!(!has(view(1), &[]));
    }

    #[test]
    fn a_node_off_the_ring_waits_unless_it_holds_no_data() {
        let mut view = view(3);
        view.members[0].on_ring = false;
        assert!(!has(view.clone(), &[]));
        view.members[0].weight = 0;
        assert!(has(view, &[]));
    }
}
