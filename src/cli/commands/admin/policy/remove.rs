//! `remove`: takes a dead or stopped node out of the swarm for good.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;

use super::{ANSWER_LIMIT, apply};
use crate::commands::Command;
use crate::commands::admin::maintenance::MaintenanceLock;
use crate::connect::select::{choose, fits};
use crate::connect::{Client, Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, visible};
use roundtable_client::datasets::incomplete_on;
use roundtable_client::health::missing::count_without_majority;
use roundtable_client::health::{Gathered, HealthReport, HealthScope};
use roundtable_client::report::names::{learn_from, named_view};
use roundtable_client::report::units;
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_ring::PolicyChange;
use roundtable_wire::{ListPeers, NodeStatus, SwarmView};

/// Permanently remove a dead or stopped node from the swarm
#[derive(Debug, Args)]
#[command(after_help = "\
The other nodes rebuild the node's replicas immediately, and the command waits until they finish. If too few nodes are \
left, they continue with fewer replicas. The command refuses if a partition has no quorum without the node, or if a \
dataset needs the node's blocks. You can also remove a replaced node that `members` no longer lists, so that the \
members stop dialling its address.

The secret stays the same. If the node starts again with its data directory, it joins as a new node. For a node that \
still runs, use `leave`; for a stolen machine, use `expel`. To delete a key, use `del`.")]
pub(crate) struct Remove {
    /// The node's name, or the end of its id
    node: String,
}

impl Command for Remove {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let maintenance = MaintenanceLock::take_if_possible(&session.client).await;
        let removed = self.remove(&session.client).await;
        maintenance.release().await;
        let node = removed?;
        Ok(output.answer(|| format!("{} is removed", name(node)), || json!({"removed": node.to_string()}))?)
    }
}

impl Remove {
    async fn remove(&self, client: &Client) -> Result<NodeId, Failure> {
        let mut view = named_view(client).await?;
        let members: Vec<NodeId> = view.members.iter().map(|member| member.node).collect();
        let named = choose(&self.node, members.iter().copied());
        // A node that has only just stopped counts as present, and would not answer.
        view.members.retain(|member| named != Ok(member.node));
        let statuses = client.internal().statuses(&view, ANSWER_LIMIT).await;
        let runs = |node: &NodeId| {
            *node == view.node || statuses.iter().any(|it| it.node == *node || it.links.contains(node))
        };
        // Its successor may have the same name, and only the groups may remember a node that is long gone.
        let voters = statuses.iter().flat_map(NodeStatus::led).flat_map(|replica| &replica.voters);
        let known: BTreeSet<NodeId> = members.iter().chain(voters).copied().collect();
        let unlisted = async || {
            let mut nodes = peers_of(client, &statuses).await;
            nodes.retain(|node| !known.contains(node) && !runs(node) && fits(&self.node, *node));
            nodes
        };
        let node = if known.iter().any(|node| fits(&self.node, *node)) {
            let away = known.iter().copied().filter(|node| !runs(node));
            named.or_else(|failure| choose(&self.node, away).or(Err(failure)))?
        } else {
            choose(&self.node, unlisted().await.into_iter())?
        };
        if runs(&node) {
            let namesake = unlisted().await.last().map_or_else(String::new, |past| {
                format!("; for the replaced node of that name, run `roundtable remove {}`", name(*past))
            });
            return Err(Failure::other(format!(
                "not removed: {} runs, or did a moment ago; stop it first, or let `roundtable leave` move its \
                 data{namesake}",
                name(node)
            )));
        }
        check_copies(client, &view, &statuses, node).await?;
        apply(client, &view, PolicyChange::Remove(node), |_, replica| {
            !replica.voters.contains(&node) && !replica.learners.contains(&node)
        })
        .await?;
        Ok(node)
    }
}

/// The nodes that those with these statuses are linked with or dial. Learns their names.
async fn peers_of(client: &Client, statuses: &[NodeStatus]) -> BTreeSet<NodeId> {
    let client = &client.with_deadline(ANSWER_LIMIT);
    let ask = |node| async move {
        tokio::join!(client.internal().ask(node, ListPeers), learn_from(client, node)).0
    };
    let reports = join_all(ALL_AT_ONCE, statuses.iter().map(|status| status.node).map(ask)).await;
    reports.into_iter().flatten().flat_map(|report| report.0).map(|peer| peer.node).collect()
}

/// Checks that the nodes with these statuses have a majority of each partition, and a copy of each block.
async fn check_copies(
    client: &Client,
    view: &SwarmView,
    statuses: &[NodeStatus],
    node: NodeId,
) -> Result<(), Failure> {
    let stuck = count_without_majority(client, view, statuses, Some(node), ANSWER_LIMIT).await;
    if stuck > 0 {
        let known = Gathered { statuses: Some(statuses.to_vec()), ..Gathered::default() };
        let checkup = HealthReport::complete(client, view.clone(), HealthScope::Quorum, known).await;
        let message = format!(
            "not removed: no quorum in {} without {}; {}",
            units::partitions(stuck),
            name(node),
            checkup.quorum_loss().advice()
        );
        return Err(Failure::new(Code::NoQuorum, message));
    }
    let others: Vec<NodeId> = statuses.iter().map(|status| status.node).collect();
    let Some(dataset) = incomplete_on(client, &others).await? else { return Ok(()) };
    Err(Failure::other(format!(
        "not removed: {} may have the last copy of a part of the dataset `{}`; start it again and let it `leave`; if \
         that is impossible, `roundtable dataset del` gives the dataset up",
        name(node),
        visible(&dataset)
    )))
}
