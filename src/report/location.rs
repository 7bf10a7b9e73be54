//! Where a key is: its position on the ring, and the nodes that hold it.

use serde_json::{Map, Value, json};

use super::json::json_bytes;
use super::layout::Layout;
use crate::id::{KeyRule, NodeId, PartitionId};
use crate::ring::RingPosition;
use crate::wire::SwarmView;

/// The location of a key.
#[derive(Debug)]
pub(crate) struct KeyLocation {
    pub(crate) key: Vec<u8>,
    /// The part of the key that is hashed, if not the whole.
    pub(crate) tag: Option<Vec<u8>>,
    /// The swarm is older than tags, and the key looks as if it had one.
    pub(crate) ignores_braces: bool,
    pub(crate) hash: RingPosition,
    pub(crate) partition: PartitionId,
    pub(crate) partitions: u32,
    /// The owner first.
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) leader: Option<NodeId>,
    answered_by: NodeId,
}

impl KeyLocation {
    /// Finds a key in a node's view of the swarm; `None`: the view is damaged.
    pub(crate) fn of(key: &[u8], view: &SwarmView, layout: &Layout) -> Option<Self> {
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
            leader,
            answered_by: view.node,
        })
    }

    /// The location as JSON.
    pub(crate) fn json(&self) -> Value {
        let mut object = Map::new();
        json_bytes(&mut object, "key", &self.key);
        let replicas: Vec<String> = self.replicas.iter().map(ToString::to_string).collect();
        if let Some(tag) = &self.tag {
            json_bytes(&mut object, "tag", tag);
        }
        object.insert("hash".to_owned(), json!(self.hash.to_string()));
        object.insert("partition".to_owned(), json!(self.partition.0));
        object.insert("partitions".to_owned(), json!(self.partitions));
        object.insert("owner".to_owned(), json!(replicas.first()));
        object.insert("leader".to_owned(), json!(self.leader.map(|leader| leader.to_string())));
        object.insert("replicas".to_owned(), json!(replicas));
        object.insert("answered_by".to_owned(), json!(self.answered_by.to_string()));
        Value::Object(object)
    }
}
