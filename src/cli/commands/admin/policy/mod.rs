//! Commands that change where replicas go: `remove` and `replicas`. Each checks first, tells one member, and waits.

mod holdup;
mod remove;
mod replicas;

use std::time::Duration;

use tokio::time::{Instant, sleep};

pub(crate) use remove::Remove;
pub(crate) use replicas::{Replicas, note_other_count, parse_count};

use crate::connect::Client;
use crate::local::signals::interruptible;
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use holdup::Holdup;
use roundtable_client::report::units;
use roundtable_ring::PolicyChange;
use roundtable_wire::{ChangePolicy, NodeStatus, PartitionStatus, SwarmView};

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
    client.internal().ask(view.node, ChangePolicy { swarm: view.swarm, change }).await?;
    let followed = async {
        let mut last_note = String::new();
        let mut noted_at = Instant::now();
        let mut fewest = usize::MAX;
        let mut stalled_since = Instant::now();
        loop {
            sleep(LOOK_INTERVAL).await;
            let view = client.view().await.map_err(|error| {
                let message = format!(
                    "the change has begun, but may not be complete ({error}); see `roundtable members`"
                );
                Failure::new(Code::Unknown, message)
            })?;
            let statuses = client.internal().statuses(&view, ANSWER_LIMIT).await;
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
                fewest = open.len();
                stalled_since = Instant::now();
            } else if stalled_since.elapsed() >= STALL_LIMIT {
                let code = if holdup == Holdup::NoQuorum { Code::NoQuorum } else { Code::Failed };
                let message = format!("gave up {text}; the members then complete the change by themselves");
                return Err(Failure::new(code, message).partly());
            }
            if text != last_note && noted_at.elapsed() >= NOTE_INTERVAL {
                note(&text);
                last_note = text;
                noted_at = Instant::now();
            }
        }
    };
    interruptible(followed)
        .await
        .map_err(|it| it.so("the members complete the change by themselves").partly())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{client_of, node, replica, status, view};
    use roundtable_client::report::view::name;

    /// Removes node 4 from a partition that node 1 leads. `edit` changes the statuses, by the time since the start.
    /// Returns the failure, if there is one, and the time taken.
    async fn remove(edit: fn(Duration, &mut Vec<NodeStatus>)) -> (Option<Failure>, Duration) {
        let (view, began) = (SwarmView { partitions: 1, leaders: vec![None], ..view(3) }, Instant::now());
        let client = client_of(view.clone(), Duration::ZERO, move || {
            let led =
                PartitionStatus { leader: Some(node(1)), has_quorum: true, ..replica(0, &[1, 2, 4], (9, 1)) };
            let leader = NodeStatus { links: vec![node(2), node(3)], ..status(1, vec![led]) };
            let mut statuses = vec![leader, status(2, Vec::new()), status(3, Vec::new())];
            edit(began.elapsed(), &mut statuses);
            statuses
        });
        let removal =
            apply(&client, &view, PolicyChange::Remove(node(4)), |_, it| !it.voters.contains(&node(4)));
        let result = tokio::time::timeout(10 * STALL_LIMIT, removal).await.expect("it ends");
        (result.err(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_removal_that_is_held_up_gives_up_after_a_minute_and_names_the_cause() {
        let silent = remove(|_, all| all.truncate(2)).await;
        let leaderless = remove(|_, all| all[0].replicas[0].has_quorum = false).await;
        for ((failure, took), code, cause) in [
            (silent, Code::Failed, format!("there is no answer from {}", name(node(3)))),
            (leaderless, Code::NoQuorum, "a quorum is missing".to_owned()),
        ] {
            let Failure { code: given, message, .. } = failure.expect("it gives up");
            assert!(message.starts_with(&format!("gave up waiting for 1 partition: {cause}")), "{message}");
            assert_eq!(given, code);
            assert!((60..75).contains(&took.as_secs()), "{took:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_removal_waits_for_as_long_as_replicas_are_copied() {
        let (failure, took) = remove(|time, all| {
            if time >= 3 * STALL_LIMIT {
                all[0].replicas[0].voters[2] = node(3);
            }
        })
        .await;
        assert!(failure.is_none() && took >= 3 * STALL_LIMIT, "{failure:?} after {took:?}");
    }
}
