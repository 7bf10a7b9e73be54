//! Commands that change where replicas go: `remove` and `replicas`. Each checks first, tells one member, and waits.

mod remove;
mod replicas;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

pub(super) use remove::Remove;
pub(super) use replicas::{Replicas, note_other_count, parse_count};

use super::connect::Client;
use super::exit::{Code, Failure};
use super::render::note;
use roundtable_core::ring::PolicyChange;
use roundtable_core::wire::{ChangePolicy, NodeStatus, PartitionStatus, SwarmView};

/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Pause between two looks at the partitions.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Changes the policy, and waits until every partition serves and has followed. Returns the statuses at that time.
async fn apply(
    client: &Client,
    view: &SwarmView,
    change: PolicyChange,
    has_followed: impl Fn(&SwarmView, &PartitionStatus) -> bool,
) -> Result<Vec<NodeStatus>, Failure> {
    client.ask(view.node, ChangePolicy { swarm: view.swarm, change }).await?;
    let followed = async {
        loop {
            sleep(LOOK_INTERVAL).await;
            let view = client.view().await.map_err(|error| {
                let message = format!(
                    "the change has begun, but may not be complete ({error}); see `roundtable members`"
                );
                Failure::new(Code::Unknown, message)
            })?;
            let statuses = client.statuses(&view, ANSWER_LIMIT).await;
            let led = statuses.iter().flat_map(NodeStatus::led);
            let done: BTreeSet<_> = led.filter(|it| has_followed(&view, it)).map(|it| it.partition).collect();
            if done == NodeStatus::partitions(view.partitions, &statuses) {
                return Ok(statuses);
            }
        }
    };
    let reminder = async {
        sleep(2 * client.deadline()).await;
        note("still moving replicas; `roundtable members` shows whether a node is missing or full");
        std::future::pending().await
    };
    tokio::select! {
        statuses = followed => statuses,
        never = reminder => never,
        _ = tokio::signal::ctrl_c() => {
            Err(Failure::new(Code::Interrupted, "interrupted: the members complete the change by themselves").partly())
        }
    }
}
