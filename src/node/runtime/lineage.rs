//! Keeps the [`Lineage`] of the node's swarm, saves it, and spreads it: over each new link with a member, and after each
//! change.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{ASK_TIMEOUT, Runtime};
use crate::NodeEvent;
use crate::runtime::inbox::Input;
use roundtable_client::internal::descent_at;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::vec_map::VecMap;
use roundtable_net::Net;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_wire::{AddLineage, Lineage, NodeResponse, Refusal, Response};

/// Pause before a busy member is told again.
const TELL_PAUSE: Duration = Duration::from_millis(250);

/// The lineage, and the members that are being told.
#[derive(Default)]
pub(super) struct LineageState {
    /// That of the node's swarm. After that swarm has dissolved, it is what the node brings into the next one.
    own: Lineage,
    /// One task for each member: a newer one replaces it.
    telling: VecMap<NodeId, JoinSet<()>>,
}

impl Runtime {
    /// Follows the node into and out of its swarms.
    pub(super) fn follow_lineage(&mut self, event: &NodeEvent) {
        match *event {
            NodeEvent::Resumed(swarm) => {
                self.lineage.own = self.data.as_ref().map_or_default(|data| data.lineage_of(swarm));
            }
            NodeEvent::Dissolved { from, .. } => self.lineage.own = self.lineage.own.passed_on(from),
            NodeEvent::Looking => self.lineage.own = Lineage::default(),
            NodeEvent::Created(swarm) => {
                self.lineage.own.merge(&Lineage::of_new_swarm(self.protocol.level()));
                self.save_lineage(swarm);
            }
            NodeEvent::Joined(swarm) => self.save_lineage(swarm),
            _ => {}
        }
    }

    pub(super) fn lineage_response(&self) -> Response {
        if self.protocol.joined_swarm().is_none() {
            return Response::Refused(Refusal::NotServing);
        }
        let lineage = self.protocol.level().records_ancestors().then(|| self.lineage.own.clone());
        Response::Node(NodeResponse::GetLineage(lineage))
    }

    pub(super) fn add_lineage(&mut self, AddLineage { swarm, lineage }: &AddLineage) -> Response {
        let Some(ours) = self.protocol.swarm_id().filter(|ours| ours.is_among([swarm])) else {
            return Response::Refused(Refusal::OtherSwarm);
        };
        if self.lineage.own.merge(lineage) {
            self.save_lineage(ours);
            for node in Rpc::linked(&self.net) {
                self.share_lineage(node);
            }
        }
        Response::Node(NodeResponse::AddLineage(()))
    }

    fn save_lineage(&self, swarm: SwarmId) {
        let data = self.data.as_ref().filter(|_| self.lineage.own != Lineage::default());
        if let Some(Err(error)) = data.map(|data| data.keep_lineage(swarm, &self.lineage.own)) {
            tracing::warn!(%error, "the swarm's ancestors are not saved, so a restart may refuse their tickets");
        }
    }

    /// Sends a linked member the lineage in the background.
    pub(super) fn share_lineage(&mut self, node: NodeId) {
        if let Some(swarm) = self.protocol.swarm_id()
            && self.protocol.shares_swarm_with(node) == Some(true)
            && self.lineage.own != Lineage::default()
        {
            self.lineage.telling.retain(|_, task| task.try_join_next().is_none());
            let request = AddLineage { swarm, lineage: self.lineage.own.clone().into() };
            self.lineage
                .telling
                .insert(node, JoinSet::from_iter([boxed(tell(self.net.clone(), node, request))]));
        }
    }

    pub(super) fn ask_for_descent(&mut self, node: NodeId, swarm: SwarmId, wanted: BTreeSet<SwarmId>) {
        let net = self.net.clone();
        let inputs = self.rpc.inputs.clone();
        self.errands.spawn(boxed(async move {
            if let Some(descent) = descent_at(&net, node, swarm, &wanted).await {
                // The node may have ended.
                drop(inputs.send(Input::Ancestry { swarm, descent }).await);
            }
        }));
    }
}

/// Repeats the request until the member has handled it, or is gone. A member that is in another swarm by now is told again
/// if it returns.
async fn tell(net: Net, node: NodeId, request: AddLineage) {
    while net.is_linked(node)
        && matches!(
            Rpc::call(&net, node, request.clone().into(), ASK_TIMEOUT).await,
            Err(_) | Ok(Response::Refused(Refusal::Overloaded))
        )
    {
        sleep(TELL_PAUSE).await;
    }
}
