//! Counts the copies of the datasets whose names belong to the partitions that this node leads.
//!
//! Repair begins with the blocks that a node holds, so it can't notice a block that no node holds. An audit begins with
//! the manifests, which a leader reads from its own replicas. Verdicts and metrics show the last result.

use std::sync::Arc;
use std::time::Duration;

use super::Blocks;
use roundtable_client::datasets::{Census, Evidence, datasets_led_by};
use roundtable_client::{Client, DatasetError};
use roundtable_core::backoff::Backoff;
use roundtable_core::id::NodeId;
use roundtable_core::member::SMALL_SWARM;
use roundtable_net::Rpc;
use roundtable_wire::{DatasetTally, Listed, View};

/// Time between two looks for a change.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// Time between two audits of a small swarm with few blocks, while nothing changes.
const ROUTINE_INTERVAL: Duration = Duration::from_secs(30);
/// So many blocks add that time once more, up to the maximum.
const BLOCKS_PER_INTERVAL: u64 = 256;
const MAX_INTERVAL: Duration = Duration::from_secs(600);
/// Timeout of each request.
const RESPONSE_LIMIT: Duration = Duration::from_secs(5);

/// Audits after each change of the members, the leaders or the own blocks' condition, and otherwise rarely. While a dataset
/// is in trouble, it also audits after each deletion, and with a backoff.
pub(super) async fn run(me: NodeId, client: Client, blocks: Arc<Blocks>) {
    let client = client.with_deadline(RESPONSE_LIMIT).stale();
    let mut audited = None;
    let mut due = client.internal().now();
    let mut backoff = Backoff::new(LOOK_INTERVAL, ROUTINE_INTERVAL);
    let mut cursor = None;
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let view = client.internal().rpc().call(me, View.into(), RESPONSE_LIMIT).await;
        let Some(view) = view.ok().and_then(View::answer_in) else { continue };
        let nodes: Vec<NodeId> = view.holders().map(|member| member.node).collect();
        let led: Vec<bool> = view.leaders.iter().map(|leader| *leader == Some(me)).collect();
        let circumstances =
            Some((nodes.clone(), led, blocks.store().with_index(|index| index.stamp().losses)));
        let has_deletion = !blocks.given_up_since(&mut cursor).is_empty();
        if circumstances != audited || has_deletion && blocks.tally() != DatasetTally::default() {
            backoff.reset();
        } else if client.internal().now() < due {
            continue;
        }
        audited = circumstances;
        let census = audit(&client, me, &nodes).await.ok().filter(|census| census.silent.is_empty());
        if let Some(census) = &census {
            blocks.set_tally(census.tally());
        }
        let counted: u64 = census.iter().flat_map(|census| census.holders.values()).sum();
        let times = (1 + counted / BLOCKS_PER_INTERVAL) * (nodes.len() / SMALL_SWARM).max(1) as u64;
        let routine =
            ROUTINE_INTERVAL.saturating_mul(u32::try_from(times).unwrap_or(u32::MAX)).min(MAX_INTERVAL);
        backoff.set_max(routine);
        let is_sound = census.is_some_and(|census| census.flawed.is_empty());
        due = client.internal().now() + if is_sound { routine } else { backoff.advance() };
    }
}

async fn audit(client: &Client, me: NodeId, nodes: &[NodeId]) -> Result<Census, DatasetError> {
    let datasets = datasets_led_by(client, me, b"").await?;
    Census::of(client, &datasets, nodes, Evidence::Index, RESPONSE_LIMIT).await
}
