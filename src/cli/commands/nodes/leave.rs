//! `leave`: moves a node's data to other nodes, then stops it.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, timeout};

use crate::commands::Command;
use crate::commands::admin::maintenance::MaintenanceLock;
use crate::connect::select::{chosen, failure_of, no_answer};
use crate::connect::{Session, Target, connect};
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use crate::systemd::End;
use roundtable_client::health::blocks::count_of;
use roundtable_client::health::may_stop::blocks_text;
use roundtable_client::health::problems::{refusal_advice, refusal_text};
use roundtable_client::health::{HealthReport, HealthScope, missing};
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::report::view::{missing_text, name};
use roundtable_client::{Client, Error};
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_wire::{MemberView, NodeStatus, SwarmView};

/// Interval between checks of the node.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between checks for members that refuse its blocks.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit of one check: a node that has stopped does not answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Move a node's data to other nodes, then stop it
#[derive(Debug, Args)]
#[command(after_help = "\
To keep a node's data for a restart, use `stop` instead, or Ctrl-C in its terminal. A node that runs with --in-memory \
leaves on Ctrl-C. For a node that no longer runs, use `remove`.

If no other node can take over some of the data, the command says what would be lost, and the node keeps running.")]
pub(crate) struct Leave {
    /// The node's name, or the end of its id; by default the only node on this machine
    node: Option<String>,
    /// Leave even if no other node can take over some of the data; that data is deleted and lost
    #[arg(long)]
    discard_data: bool,
}

impl Command for Leave {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let node = chosen(&session, self.node.as_deref(), "leave").await?;
        let soon = client.with_deadline(ANSWER_LIMIT);
        let swarm = soon.view().await.ok();
        // Two nodes settle a stop beside a leave by themselves, and on the last one the maintenance lock would count
        // as data that is lost.
        let has_many =
            |view: &SwarmView| view.holders().filter(|it| it.node != node && !it.draining).count() > 1;
        let maintenance = if swarm.as_ref().is_some_and(has_many) {
            MaintenanceLock::take_if_possible(client).await
        } else {
            MaintenanceLock::none()
        };
        let asked = self.ask(&session, node).await;
        // From now on, `stop --when-safe` sees that the node is leaving.
        maintenance.release().await;
        let mut was_confirmed = asked?;
        let mut before = None;
        let mut named = BTreeSet::new();
        let mut named_full = BTreeSet::new();
        let mut counted_at = Instant::now();
        loop {
            // The other members know at once when the node has left; after the last one of a swarm, no node is linked.
            match soon.view().await {
                Ok(view) => match view.members.iter().find(|member| member.node == node) {
                    Some(member) if member.state == MemberState::Dead => {
                        return Err(Failure::other(
                            "the node crashed before all its data was moved: start it again; if it ran \
                             --in-memory, data that only it had is lost",
                        ));
                    }
                    Some(member) if member.state != MemberState::Left => name_missing(&view, &mut named),
                    _ => break,
                },
                Err(Error::Unreachable | Error::TimedOut | Error::NotServing | Error::Overloaded) => {
                    if session.linked_node().is_none() {
                        break;
                    }
                }
                Err(error) => return Err(error.into()),
            }
            if let Ok(status) = soon.status(node).await {
                let remaining = status.replicas.len();
                if !status.leaving {
                    // The node gave up, and the next answer says why; or the request was lost.
                    let is_confirmed = self.ask(&session, node).await?;
                    if !is_confirmed && !was_confirmed {
                        return Err(no_answer());
                    }
                    was_confirmed = is_confirmed;
                } else if before != Some(remaining) {
                    before = Some(remaining);
                    output.answer(
                        || format!("{} is leaving: {}", name(node), still_to_move(remaining)),
                        || EventJson::Draining { remaining }.json_about(node),
                    )?;
                } else if counted_at.elapsed() >= COUNT_INTERVAL {
                    name_refusing(client, node, &mut named_full).await;
                    counted_at = Instant::now();
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        output.answer(|| format!("{} has left", name(node)), || EventJson::Left.json_about(node))?;
        if session.local_nodes().contains(&node) {
            if let Some(service) = target.service() {
                service.note_restart(Some(End::Left));
            }
            swarm.inspect(|view| target.known().give_up(&view.name, Some(view.swarm)));
        }
        Ok(())
    }
}

impl Leave {
    /// Tells the node to leave; returns whether it confirmed.
    async fn ask(&self, session: &Session, node: NodeId) -> Result<bool, Failure> {
        let client = &session.client;
        let asked =
            if self.discard_data { client.leave_and_discard(node).await } else { client.leave(node).await };
        match asked {
            Ok(()) => Ok(true),
            Err(Error::Unknown) => Ok(false),
            Err(Error::Refused(why)) if why == roundtable_wire::Leave::UNREADABLE_BLOCKS => {
                Err(Failure::other(format!(
                    "not left: {why}; fix the directory `blocks` in its data directory, delete the datasets that \
                     `roundtable doctor` names, or give the blocks up with --discard-data"
                )))
            }
            Err(Error::Refused(why)) => Err(Failure::other(format!(
                "not left: {why}; start another node that can take it over, or delete it with --discard-data"
            ))),
            Err(Error::NoQuorum) => {
                let status = client.status(node).await?;
                let view = client.view_of(node).await?;
                let checkup = HealthReport::look(client, view, HealthScope::Quorum).await;
                let advice = checkup.quorum_loss().advice();
                Err(Failure::new(Code::NoQuorum, without_quorum(&status, &checkup.view.members, &advice)))
            }
            Err(error) => Err(failure_of(session, node, error)),
        }
    }
}

/// What a leaving node with so many replicas waits for.
fn still_to_move(replicas: usize) -> String {
    match replicas {
        0 => "its replicas have moved; its datasets and shards follow, if it has any".to_owned(),
        _ => format!("{} to move", counted(replicas, "replica")),
    }
}

/// Names each dead member that is still meant to hold replicas, once.
fn name_missing(view: &SwarmView, named: &mut BTreeSet<NodeId>) {
    let dead = view.members.iter().filter(|it| it.state == MemberState::Dead);
    for member in dead.filter(|it| it.on_ring) {
        if named.insert(member.node) {
            note(&format!(
                "{} is missing: replicas and blocks may wait until it is back or removed, or until --replace-after has passed",
                missing_text(member.node, &view.members)
            ));
        }
    }
}

/// Names each member that refuses blocks of the leaving node, once.
async fn name_refusing(client: &Client, node: NodeId, named: &mut BTreeSet<NodeId>) {
    let Ok(Ok(Some(count))) = timeout(COUNT_INTERVAL, count_of(client, node, false)).await else { return };
    for peer in count.peers {
        if let Some((blocks, refusal)) = peer.refused.filter(|_| named.insert(peer.node)) {
            let (blocks, why) = (blocks_text(blocks), refusal_text(peer.node, &refusal));
            note(&format!("waiting to hand over {blocks}: {why}; {}", refusal_advice(&refusal)));
        }
    }
}

/// Explains why a node does not leave while its partitions have no quorum.
fn without_quorum(status: &NodeStatus, members: &[MemberView], advice: &str) -> String {
    let stuck = status.replicas.iter().filter(|replica| !replica.has_quorum);
    let keys: u64 = stuck.clone().map(|replica| replica.keys).sum();
    let keys = match keys {
        0 => String::new(),
        1 => " with 1 key".to_owned(),
        keys => format!(" with {} keys", units::count(keys)),
    };
    let missing = missing::voters(status);
    let missing: Vec<String> = missing.iter().map(|node| missing_text(*node, members)).collect();
    let missing =
        if missing.is_empty() { String::new() } else { format!(", missing {}", missing.join(", ")) };
    format!(
        "not left: no quorum in {}{missing}; this node has a copy of them{keys}: {advice}; \
         --discard-data deletes this copy",
        units::partitions(stuck.count()),
    )
}
