//! Tells whether a node is ready, for `/readyz` and `status`.
//!
//! **Problem.** A deployment stops the next node as soon as the last one is ready. A node can't tell that by itself: with
//! an empty disk, all of its replicas are fine.
//!
//! **Rule.** After its start, a node is first ready when the leaders count its vote wherever it should have one, and it
//! has what each leader had at its first answer. A probe doesn't wait for a slow leader: the node asks that itself. A new
//! node may replace one that is gone, so it also waits until every partition survives the loss of another voter, and until
//! it has the blocks of datasets that running members will send it. From then on it is ready while its replicas have a
//! quorum: one failure must not take all nodes out of service. A node without replicas is ready while it reaches any
//! partition that has one.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt as _, stream};

use super::blocks::{awaited_by, count_of};
use super::health_report::refuses_writes;
use super::lag::Marks;
use super::may_stop::{blocks_text, statuses};
use super::rivals::{diagnose, prevailing};
use super::scope::is_small;
use super::votes::SwarmVotes;
use crate::handle::{Client, Error};
use crate::layout::Layout;
use crate::report::plural::some_of;
use crate::report::rivals::cause;
use crate::report::view::{missing_text, name};
use crate::report::{names, units};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::MemberState;
use roundtable_net::Rpc as _;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_ring::DEFAULT_REPLICAS;
use roundtable_wire::{
    Describe, GetStartPhase, Listed as _, MemberView, NodeStatus, NoteReady, PartitionStatus, StartPhase,
    Status, SwarmConflict, SwarmState, SwarmView,
};

/// How long a probe waits for an election, and the pause between its looks.
const ELECTION_LIMIT: Duration = Duration::from_secs(1);
const ELECTION_PAUSE: Duration = Duration::from_millis(100);
/// How long a failover may take after a member was declared dead, in milliseconds.
const FAILOVER_MS: u64 = 2000;
/// How many members with data are asked at once whether they serve. One of them may hang.
const ASKED_AT_ONCE: usize = 2;
/// How long a node waits for the answer of a leader, which may be behind all that the node lacks.
const LEADER_LIMIT: Duration = Duration::from_secs(60);

/// Why a node is not ready.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unready {
    #[error("the node has no swarm yet")]
    NoSwarm,
    #[error("{} no quorum", some_of(*.count, *.of, "replica", ["has", "have"]))]
    NoQuorum { count: usize, of: usize },
    #[error("the node has no replicas, and reaches no partition with a quorum")]
    NoLeader,
    #[error("the node has no vote yet in {}", units::partitions(*.0))]
    NoVote(usize),
    #[error("the node is new, and waits for the replicas of {}", units::partitions(*.0))]
    Copying(usize),
    /// So many partitions count on these absent voters (as text).
    #[error(
        "the node is new, and waits for the replicas of {} on {}; `roundtable remove` takes out a node that is gone for good",
        units::partitions(*.0),
        .1
    )]
    Missing(usize, String),
    #[error("the node is still catching up in {}", units::partitions(*.0))]
    CatchingUp(usize),
    #[error("the node is new, and waits for {}", blocks_text(*.0))]
    Blocks(u64),
    #[error("the node is new, and waits until {} has counted its blocks of datasets", name(*.0))]
    Uncounted(NodeId),
    #[error("the disk of the node hangs")]
    DiskHangs,
    #[error("the node does not answer: {0}")]
    Silent(#[from] Error),
}

/// Why a member should get no requests.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    #[error(transparent)]
    NoStatus(#[from] Error),
    #[error("{}", cause(.0))]
    Conflict(Box<SwarmConflict>),
    #[error("the node is leaving the swarm")]
    Leaving,
    #[error("the node is joining a swarm")]
    Joining,
    #[error("the node is looking for other nodes")]
    Searching,
    #[error(transparent)]
    Unready(#[from] Unready),
}

/// The status of a node. If its replicas reach enough voters and only lack leaders, waits briefly for those: the failure
/// of another node must not fail a probe.
pub async fn status_after_elections(client: &Client, node: NodeId) -> Result<NodeStatus, Error> {
    let until = client.internal().now() + ELECTION_LIMIT;
    loop {
        let status = client.status(node).await?;
        let is_reached = |voter| voter == node || status.links.contains(&voter);
        let may_serve = status
            .replicas
            .iter()
            .all(|it| it.has_quorum || it.is_sound() && it.quorum().is_met_by(is_reached));
        if !may_serve || status.replicas.iter().all(|it| it.has_quorum) || client.internal().now() >= until {
            return Ok(status);
        }
        tokio::time::sleep(ELECTION_PAUSE).await;
    }
}

/// The answer to `/readyz`: whether a member should get requests; both with the reason.
pub async fn should_get_requests(client: &Client, node: NodeId) -> Result<String, ProbeError> {
    let status = status_after_elections(client, node).await?;
    if let Some(conflict) = prevailing(&diagnose(client, node).await) {
        return Err(ProbeError::Conflict(Box::new(*conflict)));
    }
    match status.state {
        _ if status.leaving => return Err(ProbeError::Leaving),
        SwarmState::Created { .. } => {}
        SwarmState::Searching { joining: true } => return Err(ProbeError::Joining),
        SwarmState::Searching { .. } | SwarmState::Client => return Err(ProbeError::Searching),
    }
    readiness(client, &status).await?;
    Ok(format!("the node serves {}", units::partitions(status.replicas.len())))
}

/// Whether the node that has given this status is ready.
pub async fn readiness(client: &Client, status: &NodeStatus) -> Result<(), Unready> {
    readiness_by(client, status, &mut Marks::default()).await
}

/// [`readiness`] as the node itself finds it after its start. It waits for slow leaders, and keeps their first answers in
/// `marks`, so that it needn't keep up with a load.
pub async fn own_readiness(client: &Client, status: &NodeStatus, marks: &mut Marks) -> Result<(), Unready> {
    let unmarked = status.replicas.iter().filter(|replica| !marks.has(replica.partition));
    let leaders: BTreeSet<NodeId> = unmarked.filter_map(|replica| replica.leader).collect();
    let ask = |leader| async move {
        Status::answer_in(client.internal().rpc().call(leader, Status.into(), LEADER_LIMIT).await.ok()?)
    };
    for leader in join_all(ALL_AT_ONCE, leaders.into_iter().map(ask)).await.into_iter().flatten() {
        marks.note(&leader);
    }
    readiness_by(client, status, marks).await
}

async fn readiness_by(client: &Client, status: &NodeStatus, marks: &mut Marks) -> Result<(), Unready> {
    // A disk that is only full is no reason to send clients elsewhere.
    if refuses_writes(status)
        && client.internal().ask(status.node, Describe).await.is_ok_and(|it| it.disk_hangs)
    {
        return Err(Unready::DiskHangs);
    }
    serves(status)?;
    has_started(client, status, marks).await?;
    if status.replicas.is_empty() && !reaches_quorum(client, status).await? {
        return Err(Unready::NoLeader);
    }
    Ok(())
}

/// Whether a node reaches a replica with a quorum, or may only be in a failover. Its list of leaders won't do: it keeps a
/// linked one that has lost its quorum.
async fn reaches_quorum(client: &Client, own: &NodeStatus) -> Result<bool, Error> {
    let view = client.view_of(own.node).await?;
    let has_just_failed = |member: &MemberView| match member.state {
        MemberState::Suspect => true,
        MemberState::Dead => member.since_ms.is_some_and(|since| since < FAILOVER_MS),
        MemberState::Alive | MemberState::Left => false,
    };
    if view.members.iter().any(|member| member.holds_data() && has_just_failed(member)) {
        return Ok(true);
    }
    let mut holders: Vec<NodeId> = view.holders().map(|member| member.node).collect();
    holders.sort_by_cached_key(|node| !own.links.contains(node));
    let client = &client.with_deadline(ELECTION_LIMIT);
    let may_serve = |node| async move {
        match status_after_elections(client, node).await {
            Ok(status) => status.replicas.iter().any(|replica| replica.has_quorum),
            // If it is more than slow, its link will break.
            Err(_) => own.links.contains(&node),
        }
    };
    Ok(stream::iter(holders).map(may_serve).buffer_unordered(ASKED_AT_ONCE).any(std::future::ready).await)
}

/// The part of readiness that counts only until the node is first ready.
async fn has_started(client: &Client, status: &NodeStatus, marks: &mut Marks) -> Result<(), Unready> {
    let node = status.node;
    let phase = match client.internal().ask(node, GetStartPhase).await? {
        StartPhase::Started => return Ok(()),
        phase => phase,
    };
    let view = client.view_of(node).await?;
    if view.holders().any(|member| member.node == node) && !status.leaving {
        let statuses = look_at_start(client, view.clone(), status, phase).await?;
        if !refuses_writes(status) {
            has_caught_up(client, node, &statuses, marks).await?;
        }
        if phase == StartPhase::Joining {
            has_blocks(client, &view, &statuses).await?;
        }
    }
    // Before the caller stops the next node. If this client lacks the right, the node finds out by itself.
    drop(client.internal().ask(node, NoteReady).await);
    Ok(())
}

/// Whether a node has what each of its leaders had at its first answer. `statuses` are of those that have answered now.
async fn has_caught_up(
    client: &Client,
    node: NodeId,
    statuses: &[NodeStatus],
    marks: &mut Marks,
) -> Result<(), Unready> {
    for status in statuses {
        marks.note(status);
    }
    let is_too_large = |partition| {
        let mut led = statuses.iter().flat_map(NodeStatus::led);
        led.any(|it| it.partition == partition && it.too_large_for.contains(&node))
    };
    let lacks = |replica: &&PartitionStatus| {
        (!marks.has(replica.partition) || marks.is_ahead_of(replica)) && !is_too_large(replica.partition)
    };
    // The leaders have answered later than the node's first status.
    match client.status(node).await?.replicas.iter().filter(lacks).count() {
        0 => Ok(()),
        count => Err(Unready::CatchingUp(count)),
    }
}

/// Whether the node with this view has the blocks that running members will send it. `statuses` are of those that have
/// responded just now.
async fn has_blocks(client: &Client, view: &SwarmView, statuses: &[NodeStatus]) -> Result<(), Unready> {
    let has_responded = |node: NodeId| statuses.iter().any(|status| status.node == node);
    // All members of a large swarm may start at once, so each asks all others only if there may be datasets.
    let asks_all = !is_small(view) && pin!(client.datasets()).next().await.is_some();
    let others = view.holders().map(|member| member.node).filter(|node| *node != view.node);
    let others: Vec<_> = others.filter(|node| asks_all || has_responded(*node)).collect();
    let responses = join_all(ALL_AT_ONCE, others.iter().map(|node| count_of(client, *node, false))).await;
    let mut counts = Vec::new();
    for (node, response) in others.into_iter().zip(responses) {
        match response {
            Ok(Some(count)) => counts.push(count),
            Err(_) if !has_responded(node) => {}
            Ok(None) | Err(_) => return Err(Unready::Uncounted(node)),
        }
    }
    match awaited_by(view.node, &counts) {
        0 => Ok(()),
        count => Err(Unready::Blocks(count)),
    }
}

/// The part of readiness that holds at any time.
pub fn serves(status: &NodeStatus) -> Result<(), Unready> {
    if !matches!(status.state, SwarmState::Created { .. }) {
        return Err(Unready::NoSwarm);
    }
    match status.replicas.iter().filter(|replica| !replica.has_quorum).count() {
        0 => Ok(()),
        count => Err(Unready::NoQuorum { count, of: status.replicas.len() }),
    }
}

/// Whether the node has its votes. Returns the statuses that show it.
async fn look_at_start(
    client: &Client,
    mut view: SwarmView,
    own: &NodeStatus,
    phase: StartPhase,
) -> Result<Vec<NodeStatus>, Unready> {
    if let count @ 1.. = own.without_vote() {
        return Err(Unready::NoVote(count));
    }
    let ring = Layout::look(client, &view).await.ring(&view).ok_or(Unready::NoSwarm)?;
    // A node that is not on the ring yet may get any partition.
    let is_given =
        |it: &PartitionId| !ring.members().contains(&own.node) || ring.replicas(*it).contains(&own.node);
    let given: BTreeSet<PartitionId> = ring.partitions().iter().filter(is_given).collect();
    let lacks_member = view
        .members
        .iter()
        .any(|it| it.holds_data() && matches!(it.state, MemberState::Suspect | MemberState::Dead));
    // All members of a large swarm may start at once, so each asks all others only if it may be a replacement.
    let checks_all = phase == StartPhase::Joining && (is_small(&view) || lacks_member);
    if !checks_all && !is_small(&view) {
        let leaders = given.iter().filter_map(|it| *view.leaders.get(it.0 as usize)?);
        let asked: BTreeSet<NodeId> = leaders.chain(own.replicas.iter().filter_map(|it| it.leader)).collect();
        view.members.retain(|member| member.node == own.node || asked.contains(&member.node));
    }
    let (statuses, ()) = tokio::join!(biased; statuses(client, &view), names::learn(client));
    let votes = SwarmVotes::new(view.swarm, &statuses);
    if checks_all {
        survives_another_loss(&view, &votes)?;
    }
    let is_here = |node| own.links.contains(&node) || votes.statuses.contains_key(&node);
    // A full disk takes no replica, and is no reason to send clients elsewhere.
    let is_full = refuses_writes(own);
    let lacks_vote = |partition: &PartitionId| match votes.of(*partition) {
        None => given.contains(partition) && own.replicas.iter().all(|it| it.partition != *partition),
        Some(it) if is_full || it.leader.too_large_for.contains(&own.node) => false,
        Some(it) if it.quorum.votes(own.node) => !it.quorum.has_firm_vote(own.node) || !it.counts(own.node),
        // A group that waits for an absent voter may stay away from its place on the ring.
        Some(it) => {
            it.quorum.learners().contains(&own.node)
                || given.contains(partition) && it.quorum.voters().all(is_here)
        }
    };
    match NodeStatus::partitions(view.partitions, &statuses).into_iter().filter(lacks_vote).count() {
        0 => Ok(statuses),
        count => Err(Unready::NoVote(count)),
    }
}

/// Whether every partition has a leader, and goes on without any one voter if there are enough members with room.
fn survives_another_loss(view: &SwarmView, votes: &SwarmVotes<'_>) -> Result<(), Unready> {
    let holders = view.holders().count();
    let mut weak = 0;
    let mut missing = BTreeSet::new();
    for partition in NodeStatus::partitions(view.partitions, votes.statuses.values().copied()) {
        let Some(votes) = votes.of(partition) else {
            weak += 1;
            continue;
        };
        let has_room = holders >= DEFAULT_REPLICAS + votes.leader.too_large_for.len();
        if has_room && !votes.quorum.voters().all(|voter| votes.survives(voter)) {
            weak += 1;
            missing.extend(votes.absent);
        }
    }
    missing.retain(|node| !votes.statuses.contains_key(node));
    let named = units::first_few(missing.iter().map(|node| missing_text(*node, &view.members)));
    match weak {
        0 => Ok(()),
        _ if named.is_empty() => Err(Unready::Copying(weak)),
        _ => Err(Unready::Missing(weak, named.join(", "))),
    }
}
