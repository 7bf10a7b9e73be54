//! A cache of the last rings that this process has built. A ring of a thousand partitions or members takes milliseconds
//! to build, and every task that moves a dataset block needs the same ring.

use std::collections::VecDeque;
use std::sync::Mutex;

use super::{Hosts, PartitionCount, Ring};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::sync::lock;

/// The number of rings in the cache: the ring of the partitions and the two rings of the dataset blocks, each before
/// and after a change of the members.
const KEPT: usize = 6;

/// The arguments from which a ring is built.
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
    /// As [`spread`](Self::spread), but takes the ring from the cache if it is there.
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
