//! A member's blocks of datasets. `client/datasets` explains the method.
//!
//! `service` serves requests for blocks, and `forwarder` passes new ones on. `repair` copies them to where they belong
//! and counts their copies. `upkeep` watches their directory, `scrub` reads idle blocks to find damage in time, and
//! `audit` finds the datasets that have lost blocks.

mod audit;
mod forwarder;
mod given_up;
mod repair;
mod scrub;
mod service;
#[cfg(test)]
pub(super) mod tests;
mod upkeep;

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

pub(super) use scrub::Scrub;
pub(crate) use service::Blocks;

use repair::Repair;
use roundtable_client::Client;
use roundtable_client::datasets::remove_abandoned;
use roundtable_core::id::NodeId;
use roundtable_net::future::boxed;

/// Looks after a node's blocks until `stop`.
pub(super) async fn tend(me: NodeId, client: Client, blocks: Arc<Blocks>, stop: CancellationToken) {
    let tending = async {
        tokio::join!(
            biased;
            boxed(upkeep::run(Arc::clone(&blocks))),
            boxed(Repair::new(me, client.clone(), Arc::clone(&blocks)).run()),
            boxed(audit::run(me, client.clone(), Arc::clone(&blocks))),
            boxed(blocks.onward.run(&client)),
            boxed(remove_abandoned(&client, me)),
        )
    };
    stop.run_until_cancelled(tending).await;
}
