//! The last rings that this process has built. One of a thousand arcs or members takes milliseconds, and every task
//! that moves a block asks for the same.

use std::collections::VecDeque;
use std::sync::Mutex;

use super::{Hosts, PartitionCount, Ring};
use crate::id::NodeId;
use crate::level::Level;
use crate::sync::lock;

/// Enough for the ring of partitions and both of blocks, before and after a change.
const KEPT: usize = 6;

/// All that a ring follows from.
#[derive(Debug, PartialEq)]
struct Inputs {
    level: Level,
    partitions: PartitionCount,
    replicas: usize,
    members: Vec<(NodeId, u32)>,
    hosts: Hosts,
}

static RECENT: Mutex<VecDeque<(Inputs, Ring)>> = Mutex::new(VecDeque::new());

impl Ring {
    /// As [`spread`](Self::spread), without building the same ring again.
    pub fn shared(
        level: Level,
        members: Vec<(NodeId, u32)>,
        hosts: Hosts,
        partitions: PartitionCount,
        replicas: usize,
    ) -> Self {
        let inputs = Inputs { level, partitions, replicas, members, hosts };
        if let Some((_, ring)) = lock(&RECENT).iter().find(|(known, _)| *known == inputs) {
            return ring.clone();
        }
        let ring = Self::spread(level, inputs.members.iter().copied(), &inputs.hosts, partitions, replicas);
        let mut recent = lock(&RECENT);
        recent.truncate(KEPT - 1);
        recent.push_front((inputs, ring.clone()));
        ring
    }
}
