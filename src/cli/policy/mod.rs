//! Commands that change where replicas go: `remove` and `replicas`. Each checks first, tells one member, and waits.

mod holdup;
mod remove;
mod replicas;

use std::time::Duration;

use tokio::time::{Instant, sleep};

pub(super) use remove::Remove;
pub(super) use replicas::{Replicas, note_other_count, parse_count};

use super::connect::Client;
use super::exit::{Code, Failure};
use super::render::note;
use super::units;
use holdup::Holdup;
use roundtable_core::ring::PolicyChange;
use roundtable_core::wire::{ChangePolicy, NodeStatus, PartitionStatus, SwarmView};

/// How long a member has to answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Pause between two looks at the partitions.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// Least time before the first note on the progress, and between two.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// The command ends if something is in the way, and no partition has followed for this long. By default, a dead member
/// loses its place on the ring sooner.
const STALL_LIMIT: Duration = Duration::from_secs(60);

/// Changes the policy, and waits until every partition serves and has followed. Returns the statuses at that time.
/// Meanwhile it says what it waits for.
async fn apply(
    client: &Client,
    view: &SwarmView,
    change: PolicyChange,
    has_followed: impl Fn(&SwarmView, &PartitionStatus) -> bool,
) -> Result<Vec<NodeStatus>, Failure> {
    client.ask(view.node, ChangePolicy { swarm: view.swarm, change }).await?;
    let followed = async {
        let (mut last_note, mut noted_at) = (String::new(), Instant::now());
        let (mut fewest, mut stalled_since) = (usize::MAX, Instant::now());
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
            let mut open = NodeStatus::partitions(view.partitions, &statuses);
            for replica in led.filter(|it| !it.quorum().is_joint() && has_followed(&view, it)) {
                open.remove(&replica.partition);
            }
            if open.is_empty() {
                return Ok(statuses);
            }
            let holdup = Holdup::find(&view, &statuses, &open, change);
            let text = format!("waiting for {}: {holdup}", units::partitions(open.len()));
            if open.len() < fewest || holdup == Holdup::Copying {
                (fewest, stalled_since) = (open.len(), Instant::now());
            } else if stalled_since.elapsed() >= STALL_LIMIT {
                let code = if holdup == Holdup::NoQuorum { Code::NoQuorum } else { Code::Failed };
                let message = format!("gave up {text}; the members then complete the change by themselves");
                return Err(Failure::new(code, message).partly());
            }
            if text != last_note && noted_at.elapsed() >= NOTE_INTERVAL {
                note(&text);
                (last_note, noted_at) = (text, Instant::now());
            }
        }
    };
    tokio::select! {
        statuses = followed => statuses,
        _ = tokio::signal::ctrl_c() => {
            Err(Failure::new(Code::Interrupted, "interrupted: the members complete the change by themselves").partly())
        }
    }
}
