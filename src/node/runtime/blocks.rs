//! Keeps the store of blocks in the node's swarm, and deletes the blocks of a swarm that the node has given up.

use std::sync::Arc;

use crate::services::Services;
use roundtable_core::id::SwarmId;
use roundtable_protocol::HeldData;
use roundtable_storage::SwarmBlocks;

/// The node's use of its directory of blocks. Dropping it frees the directory for the next node.
pub(super) struct BlockTenancy {
    services: Arc<Services>,
    /// The swarm of the store.
    swarm: Option<SwarmId>,
    /// The blocks of the previous swarm. They stay until the node enters another, because it may return.
    given_up: Option<SwarmBlocks>,
}

impl BlockTenancy {
    pub(super) fn new(services: Arc<Services>) -> Self {
        Self { services, swarm: None, given_up: None }
    }

    /// Follows the node into its current swarm.
    pub(super) fn enter(&mut self, swarm: Option<SwarmId>) {
        if std::mem::replace(&mut self.swarm, swarm) == swarm {
            return;
        }
        if let Some(blocks) =
            self.given_up.take_if(|_| swarm.is_some()).filter(|it| Some(it.swarm()) != swarm)
        {
            blocks.delete();
        }
        self.services.blocks.set_swarm(swarm);
    }

    /// The node's data directory gives up its swarm. Data that may be a last copy is set aside with its blocks.
    pub(super) fn abandon(&mut self, left: bool, holds: HeldData) {
        self.swarm = None;
        let blocks = self.services.blocks.set_swarm(None).filter(|_| holds != HeldData::Data);
        self.given_up = blocks.or(self.given_up.take());
        if let Some(blocks) = self.given_up.take_if(|_| left) {
            blocks.delete();
        }
    }
}

impl Drop for BlockTenancy {
    fn drop(&mut self) {
        self.services.blocks.set_swarm(None);
    }
}
