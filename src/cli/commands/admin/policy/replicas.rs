//! `replicas`: shows or changes how many replicas the swarm keeps.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;

use super::{ANSWER_LIMIT, apply};
use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::health::missing::count_without_majority;
use roundtable_client::layout::replica_count;
use roundtable_client::report::names::named_view;
use roundtable_client::report::units;
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;
use roundtable_node::Node;
use roundtable_ring::{PolicyChange, ReplicaCount};
use roundtable_wire::{NodeStatus, SwarmView};

/// Show or change the number of replicas: 3 or 5
#[derive(Debug, Args)]
#[command(after_help = "\
With 3 replicas, any one node may fail. With 5 replicas and at least 5 nodes, any two may fail; the data then needs two \
thirds more memory and disk space, and a write waits for three nodes.

The swarm keeps serving during a change. The command waits until all partitions have the new number of replicas; the \
blocks of datasets follow in the background.")]
pub(crate) struct Replicas {
    /// The number of replicas to keep from now on
    #[arg(value_parser = parse_count)]
    count: Option<ReplicaCount>,
}

pub(crate) fn parse_count(text: &str) -> Result<ReplicaCount, &'static str> {
    match text.trim() {
        "3" => Ok(ReplicaCount::Three),
        "5" => Ok(ReplicaCount::Five),
        _ => Err("a swarm keeps 3 or 5 replicas"),
    }
}

impl Command for Replicas {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = &session.client;
        let view = named_view(client).await?;
        let count = match self.count {
            Some(count) => change(client, &view, count).await.map(|()| count)?,
            None => replica_count(client, view.node).await?,
        };
        // After a restart, the ring lacks the members that are not back yet. They still have their replicas.
        let holders = view.members.iter().filter(|member| member.on_ring || member.since_ms.is_none());
        let count = count.get();
        let nodes = holders.count();
        let lack =
            if nodes < count { format!(" once it has {count} nodes; it has {nodes}") } else { String::new() };
        output.answer(
            || format!("the swarm keeps {count} replicas{lack}"),
            || json!({"replicas": count, "nodes": nodes}),
        )?;
        Ok(())
    }
}

fn on_ring(view: &SwarmView) -> impl Iterator<Item = NodeId> {
    view.members.iter().filter(|member| member.on_ring).map(|member| member.node)
}

async fn change(client: &Client, view: &SwarmView, count: ReplicaCount) -> Result<(), Failure> {
    let named = |nodes: BTreeSet<NodeId>| units::first_few(nodes.into_iter().map(name)).join(", ");
    let statuses = client.internal().statuses(view, ANSWER_LIMIT).await;
    if count_without_majority(client, view, &statuses, None, ANSWER_LIMIT).await > 0 {
        let message = "nothing was changed: a partition has no quorum; `roundtable status` shows why";
        return Err(Failure::new(Code::NoQuorum, message));
    }
    // Otherwise a group might give up a copy that serves, and keep one that is away.
    let voters = statuses.iter().flat_map(NodeStatus::led).flat_map(|replica| replica.voters.clone());
    let is_away = |node: &NodeId| statuses.iter().all(|status| status.node != *node);
    let away: BTreeSet<NodeId> = on_ring(view).chain(voters).filter(is_away).collect();
    if !away.is_empty() {
        return Err(Failure::other(format!(
            "nothing was changed: every member must answer; start {} again, or use `roundtable remove`",
            named(away)
        )));
    }
    let wanted = |view: &SwarmView| count.get().min(on_ring(view).count());
    let statuses = apply(client, view, PolicyChange::Replicas(count), |view, replica| {
        let lacks_room = replica.voters.len() + replica.too_large_for.len() >= on_ring(view).count();
        replica.voters.len() == wanted(view) || replica.voters.len() < wanted(view) && lacks_room
    })
    .await?;
    let short =
        statuses.iter().flat_map(NodeStatus::led).filter(|replica| replica.voters.len() < wanted(view));
    let small: BTreeSet<NodeId> = short.flat_map(|replica| replica.too_large_for.clone()).collect();
    if small.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the swarm is to keep {} replicas, but there is no room for all on {}; raise --memory-limit there, or start \
         another node",
        count.get(),
        named(small)
    );
    Err(Failure::other(message).partly())
}

/// Says so if the swarm of a node keeps another number of replicas than `up` was told.
pub(crate) async fn note_other_count(node: &Node, told: Option<ReplicaCount>) {
    let Some(told) = told else { return };
    // By then it has heard from the members.
    node.ready().await;
    if let Ok(count) = replica_count(&node.client(), node.id()).await
        && count != told
    {
        let count = count.get();
        let told = told.get();
        note(&format!(
            "--replicas counts only for a new swarm: this one keeps {count}; `roundtable replicas {told}` changes that"
        ));
    }
}
