//! Where a key is: its position on the ring, and the nodes that hold it.

use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

use crate::handle::{Client, Error};
use crate::layout::Layout;
use crate::report::json::{NamedBytes, ids};
use roundtable_core::id::{KeyRule, NodeId, PartitionId};
use roundtable_ring::RingPosition;
use roundtable_wire::{NodeStatus, SwarmView};

/// How long a member may take to tell its replicas.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// Where the ring places a key: the answer of [`Client::locate`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyPlacement {
    /// The partition into which the key's hash falls.
    pub partition: PartitionId,
    /// The nodes to which the ring gives that partition. After a change of members, its data may still be on the way.
    pub replicas: Vec<NodeId>,
    /// The node that answers for the partition, if one is known.
    pub leader: Option<NodeId>,
}

impl Client {
    /// Where a key is or would be, as a linked node sees it. Requests find their way without this.
    ///
    /// # Errors
    /// If no node gave a valid view of the swarm before the deadline.
    pub async fn locate(&self, key: impl AsRef<[u8]>) -> Result<KeyPlacement, Error> {
        let view = self.view().await?;
        let layout = Layout::look(self, &view).await;
        let KeyLocation { partition, replicas, leader, .. } =
            KeyLocation::of(key.as_ref(), &view, &layout).ok_or(Error::NotServing)?;
        Ok(KeyPlacement { partition, replicas, leader })
    }
}

/// The location of a key.
#[derive(Debug)]
pub struct KeyLocation {
    pub key: Vec<u8>,
    /// The part of the key that is hashed, if not the whole.
    pub tag: Option<Vec<u8>>,
    /// The swarm is older than tags, and the key looks as if it had one.
    pub ignores_braces: bool,
    pub hash: RingPosition,
    pub partition: PartitionId,
    pub partitions: u32,
    /// The owner first. Empty: they are unknown.
    pub replicas: Vec<NodeId>,
    /// Those of the replicas whose nodes don't run, or are cut off.
    pub dead: Vec<NodeId>,
    pub leader: Option<NodeId>,
    answered_by: NodeId,
}

impl KeyLocation {
    /// Finds the nodes that really hold a key; `None`: the view is damaged. The ring only says where the key should be, and a
    /// partition without a majority never gets there.
    pub async fn look(client: &Client, key: &[u8], view: &SwarmView) -> Option<Self> {
        let planned = Self::of(key, view, &Layout::look(client, view).await)?;
        let leads = |status: &NodeStatus| status.led().any(|replica| replica.partition == planned.partition);
        let of_leader = match planned.leader {
            Some(leader) => client.with_deadline(ANSWER_LIMIT).status(leader).await.ok().filter(leads),
            None => None,
        };
        let statuses = match of_leader {
            Some(status) => vec![status],
            None => client.internal().statuses(view, ANSWER_LIMIT).await,
        };
        Some(planned.held_as(&statuses, view))
    }

    /// Replaces the plan with the voters of the most recent replica.
    #[must_use]
    pub fn held_as(self, statuses: &[NodeStatus], view: &SwarmView) -> Self {
        let replicas = statuses.iter().flat_map(|status| &status.replicas);
        let replicas = replicas.filter(|replica| replica.partition == self.partition && replica.is_sound());
        let latest = replicas.max_by_key(|replica| (replica.has_quorum, replica.last.1, replica.last.0));
        let mut voters = latest.map_or_default(|replica| replica.voters.clone());
        voters.sort_by_key(|node| self.replicas.iter().position(|it| it == node).unwrap_or(usize::MAX));
        let runs = |node: &NodeId| view.members.iter().any(|it| it.node == *node && it.state.is_present());
        Self {
            leader: latest.and_then(|replica| replica.leader.filter(|_| replica.has_quorum)),
            dead: voters.iter().copied().filter(|node| !runs(node)).collect(),
            replicas: voters,
            ..self
        }
    }

    /// Where the ring of a node's view places a key; `None`: the view is damaged.
    pub fn of(key: &[u8], view: &SwarmView, layout: &Layout) -> Option<Self> {
        let ring = layout.ring(view)?;
        let placed_by = view.swarm.placed_by(key);
        let partition = ring.partition_of(placed_by);
        let leader =
            usize::try_from(partition.0).ok().and_then(|index| view.leaders.get(index).copied().flatten());
        Some(Self {
            key: key.to_vec(),
            tag: (placed_by != key).then(|| placed_by.to_vec()),
            ignores_braces: view.swarm.key_rule() == KeyRule::WholeKey && key.contains(&b'{'),
            hash: ring.position_of(placed_by),
            partition,
            partitions: view.partitions,
            replicas: ring.replicas(partition).to_vec(),
            dead: Vec::new(),
            leader,
            answered_by: view.node,
        })
    }

    /// The location as JSON.
    pub fn json(&self) -> Value {
        let replicas = ids(&self.replicas);
        json!(LocationJson {
            key: NamedBytes("key", &self.key),
            tag: self.tag.as_ref().map(|tag| NamedBytes("tag", tag)),
            hash: self.hash.to_string(),
            partition: self.partition.0,
            partitions: self.partitions,
            owner: replicas.first(),
            leader: self.leader.map(|leader| leader.to_string()),
            replicas: &replicas,
            dead: ids(&self.dead),
            answered_by: self.answered_by.to_string(),
        })
    }
}

#[derive(Serialize)]
struct LocationJson<'a> {
    #[serde(flatten)]
    key: NamedBytes<'a>,
    #[serde(flatten)]
    tag: Option<NamedBytes<'a>>,
    hash: String,
    partition: u32,
    partitions: u32,
    owner: Option<&'a String>,
    leader: Option<String>,
    replicas: &'a [String],
    dead: Vec<String>,
    answered_by: String,
}
