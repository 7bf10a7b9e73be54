//! What an operator asks of nodes: their status, tickets, growth, upgrades, and that they stop or recover.

pub(super) mod access;
pub(super) mod grow;
pub(super) mod upgrade;

use crate::handle::{Client, Error, InternalClient};
use crate::routing::ask_node::ask;
use crate::routing::map::Map;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_wire::{Discard, JoinTicket, Leave, NodeStatus, Recover, Status, Stop};

impl Client {
    /// The status of a node.
    ///
    /// # Errors
    /// If the node did not answer before the deadline.
    pub async fn status(&self, node: NodeId) -> Result<NodeStatus, Error> {
        Ok(*self.internal().ask(node, Status).await?)
    }

    /// A join ticket for another machine, from any linked node.
    ///
    /// # Errors
    /// If no node answered before the deadline.
    pub async fn ticket(&self) -> Result<String, Error> {
        Ok(ask(self, None, JoinTicket).await?.0)
    }

    /// Tells a node to move its data to other nodes and leave. Returns as soon as the node has begun. The node remains
    /// a member if no other node can later take over the rest.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node has the only copy of some data, [`Error::NoQuorum`] if a partition has no quorum
    /// and may need this node for one: the node goes on as before. [`Error::Unknown`]: it may be leaving.
    pub async fn leave(&self, node: NodeId) -> Result<(), Error> {
        self.internal().ask(node, Leave).await
    }

    /// Tells a node to move what it can to other nodes and leave. **Data that no other node can take over is deleted**,
    /// even the only copy.
    ///
    /// # Errors
    /// [`Error::Unknown`]: the node may be leaving.
    pub async fn leave_and_discard(&self, node: NodeId) -> Result<(), Error> {
        self.internal().ask(node, Discard).await
    }

    /// Tells a node to hand over its leaderships and stop, so that it can restart from its disk. Returns as soon as the
    /// node has begun.
    ///
    /// # Errors
    /// If the node keeps nothing on disk, it refuses. [`Error::Unknown`]: it may be stopping.
    pub async fn stop(&self, node: NodeId) -> Result<(), Error> {
        self.internal().ask(node, Stop).await
    }

    /// Makes `node`'s replica of a partition the first of a new generation of its group, after the majority was lost
    /// for good. With `empty`, the partition restarts without data, because no replica is left. **Acknowledged writes
    /// that never reached that replica are lost.** Versions and tokens leap above all that were issued.
    ///
    /// # Errors
    /// If the node refused: the partition has a quorum after all, or the node has no replica. [`Error::Unknown`]: the
    /// recovery may have taken place.
    pub async fn recover(&self, node: NodeId, partition: PartitionId, empty: bool) -> Result<(), Error> {
        self.internal().recover_by(&*self.internal().map().await?, node, partition, empty).await
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// [`Client::recover`] by the number that the partition has in this view.
    pub async fn recover_by(
        self,
        view: &Map,
        node: NodeId,
        partition: PartitionId,
        empty: bool,
    ) -> Result<(), Error> {
        self.ask(node, Recover { swarm: view.swarm.at_depth(view.division().depth()), partition, empty })
            .await
    }
}
