//! Replicas that differ: what the nodes have found, and a comparison on demand.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::handle::{Client, Error};
use crate::report::plural::counted;
use crate::report::view::name;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_net::future::join_all;
use roundtable_wire::raft::StateDigest;
use roundtable_wire::{GetVerification, NodeStatus, ReplicaDigests, SwarmView, Verification, Verify};

/// How long a member has to say what it knows.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Members that are asked at the same time.
const CONCURRENT_MEMBERS: usize = 64;
/// Pause between two looks at a comparison.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Rounds of a comparison on demand. One round misses a partition whose leader changes.
const MAX_ROUNDS: usize = 3;

/// The partitions whose replicas differ.
#[derive(Debug, Clone, Default)]
pub struct Differences(VecMap<PartitionId, ReplicaDigests>);

impl Differences {
    /// Asks the members that have given these statuses what they have found.
    pub(super) async fn look(client: &Client, statuses: &[NodeStatus]) -> Self {
        let client = &client.with_deadline(ANSWER_LIMIT);
        let answers = join_all(
            CONCURRENT_MEMBERS,
            statuses.iter().map(|it| client.internal().ask(it.node, GetVerification)),
        );
        Self::of(answers.await.into_iter().flatten())
    }

    pub fn of(answers: impl IntoIterator<Item = Verification>) -> Self {
        Self(answers.into_iter().flat_map(|answer| answer.differing).collect())
    }

    /// Lets the leaders compare all replicas now. Also returns the partitions of which not all voters were compared.
    pub async fn find(client: &Client, view: &SwarmView) -> Result<(Self, Vec<PartitionId>), Error> {
        let round = move |node| async move {
            client.internal().ask(node, Verify).await?;
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let answer = client.internal().ask(node, GetVerification).await?;
                if !answer.is_running {
                    return Ok(answer);
                }
            }
        };
        let mut found = Self::default();
        let mut equal = BTreeSet::new();
        let mut open = Vec::new();
        let nodes: Vec<NodeId> = view.holders().map(|member| member.node).collect();
        for _ in 0..MAX_ROUNDS {
            let before = open.len();
            for answer in join_all(CONCURRENT_MEMBERS, nodes.iter().copied().map(round)).await {
                match answer {
                    Ok(answer) => {
                        equal.extend(answer.equal);
                        found.0.extend(answer.differing);
                    }
                    Err(Error::Unreachable | Error::TimedOut | Error::NotServing) => {}
                    Err(error) => return Err(error),
                }
            }
            // A voter may have answered before it heard that an earlier difference is gone.
            found.0.retain(|partition, _| !equal.contains(partition));
            let all = (0..view.partitions).map(PartitionId);
            open = all.filter(|it| !equal.contains(it) && !found.0.contains_key(it)).collect();
            if open.is_empty() || open.len() == before {
                break;
            }
        }
        Ok((found, open))
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// The nodes that hold those replicas.
    pub(super) fn nodes(&self) -> BTreeSet<NodeId> {
        self.0.values().flat_map(|digests| &digests.0).map(|(node, _)| *node).collect()
    }

    /// A line for each partition.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(partition, ReplicaDigests(digests))| {
            let text = |(node, digest): &(NodeId, StateDigest)| {
                format!("{} has {} ({})", name(*node), counted(digest.keys, "key"), short(digest))
            };
            let mut replicas: Vec<_> = digests.iter().map(text).collect();
            replicas.sort();
            format!("partition {partition}: {}", replicas.join(", "))
        })
    }

    /// Adds the differences to a JSON report.
    pub fn beside(&self, mut report: Value) -> Value {
        let replica = |(node, it): &(NodeId, StateDigest)| json!({"node": node.to_string(), "keys": it.keys, "digest": short(it)});
        let partitions = self.0.iter().map(|(partition, digests)| {
            json!({"partition": partition, "replicas": digests.0.iter().map(replica).collect::<Value>()})
        });
        report["differing"] = partitions.collect();
        report
    }
}

/// Enough of a digest to see which replicas agree.
fn short(digest: &StateDigest) -> String {
    format!("{:08x}", u32::from_be_bytes(std::array::from_fn(|at| digest.checksum[at])))
}
