//! A simulated machine: a node's `Protocol`, its clock, its disk, and the requests that it forwards. It does for
//! `Protocol` what `node::runtime` does in a real node, without tasks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Event;
use super::clock::MachineClock;
use super::disk::Disk;
use super::network::Transmission;
use super::program::Program;
use roundtable_core::access::{AccessList, Credentials};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_protocol::disk_stalls::StallDetector;
use roundtable_protocol::{Protocol, TakesData};

/// A forwarded request without a response yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Forwarded {
    pub(crate) to: NodeId,
    /// The link that it was sent over.
    pub(crate) epoch: u64,
    pub(crate) is_write: bool,
}

/// Where a node runs. Nodes with the same numbers share a physical machine, or a zone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Spot {
    pub(crate) zone: Option<u8>,
    pub(crate) machine: u8,
}

/// How much data a node takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) weight: u32,
    pub(crate) takes_data: TakesData,
    pub(crate) memory_limit: u64,
}

impl Default for Size {
    fn default() -> Self {
        Self { weight: 1, takes_data: TakesData::Always, memory_limit: u64::MAX }
    }
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fact of its own")]
pub(crate) struct Machine {
    /// `None`: the machine is down.
    pub(crate) protocol: Option<Protocol>,
    pub(crate) clock: MachineClock,
    pub(crate) spot: Spot,
    pub(crate) size: Size,
    /// It must never hold data, and may end at any time.
    pub(crate) is_visitor: bool,
    /// The program that it runs, or starts next.
    pub(crate) program: Program,
    /// The lowest level of a peer that it links with.
    pub(crate) lowest: Level,
    /// The list by which it admits peers; `None`: its swarm is open.
    pub(crate) access: Option<Arc<AccessList>>,
    /// The protocol's version of that list.
    pub(crate) access_version: u64,
    /// What each peer proved for its last link.
    pub(crate) credentials: BTreeMap<NodeId, Credentials>,
    /// `None`: the node keeps nothing across a restart.
    pub(crate) disk: Option<Disk>,
    /// When the node's `Protocol` must be called next, in world time.
    pub(crate) due: Timestamp,
    /// Whether the disk keeps up, and whether the node takes inputs meanwhile.
    pub(crate) stall_detector: StallDetector,
    pub(crate) takes_in: bool,
    /// The inputs that arrived while the node takes none, and when.
    pub(crate) held: VecDeque<(Timestamp, Event)>,
    /// Whether the machine is paused: its events are deferred.
    pub(crate) is_paused: bool,
    pub(crate) deferred: VecDeque<Event>,
    /// How often it has started.
    pub(crate) life: u64,
    pub(crate) forwarded: BTreeMap<u64, Forwarded>,
    /// The peers that it believes to be linked with, and the numbers of these links.
    pub(crate) links: BTreeMap<NodeId, u64>,
    /// What it has said about its links with members: `true`: keep it; `false`: the member is spare.
    pub(crate) keeps: BTreeMap<NodeId, bool>,
    /// What it has said about watching its links.
    pub(crate) watches: BTreeMap<NodeId, bool>,
    /// When it last used each link for a request.
    pub(crate) used: BTreeMap<NodeId, Timestamp>,
    /// The only node that it finds by itself; `None`: it finds all.
    pub(crate) joins: Option<NodeId>,
    /// It can dial, but not be dialled.
    pub(crate) is_behind_firewall: bool,
    /// It has agreed to leave.
    pub(crate) is_leaving: bool,
    /// It is about to stop in order.
    pub(crate) is_stopping: bool,
    /// It is down for good: it left, or lost all its data.
    pub(crate) is_gone: bool,
}

impl Machine {
    pub(crate) fn new(clock: MachineClock, disk: Option<Disk>, program: Program) -> Self {
        Self {
            protocol: None,
            clock,
            spot: Spot::default(),
            size: Size::default(),
            is_visitor: false,
            program,
            lowest: program.floor,
            access: None,
            access_version: 0,
            credentials: BTreeMap::new(),
            disk,
            due: Timestamp::NEVER,
            stall_detector: StallDetector::default(),
            takes_in: true,
            held: VecDeque::new(),
            is_paused: false,
            deferred: VecDeque::new(),
            life: 0,
            forwarded: BTreeMap::new(),
            links: BTreeMap::new(),
            keeps: BTreeMap::new(),
            watches: BTreeMap::new(),
            used: BTreeMap::new(),
            joins: None,
            is_behind_firewall: false,
            is_leaving: false,
            is_stopping: false,
            is_gone: false,
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.protocol.is_some()
    }

    /// Whether it dials a node whenever that is not linked.
    pub(crate) fn dials(&self, node: NodeId) -> bool {
        self.keeps.get(&node).copied().unwrap_or(self.joins.is_none_or(|joins| joins == node))
    }

    pub(crate) fn is_durable(&self) -> bool {
        self.disk.is_some()
    }

    /// Whether an event waits until the disk accepts more: requests and messages do, responses to this node's
    /// requests don't.
    pub(crate) fn holds(&self, event: &Event) -> bool {
        let is_input = match event {
            Event::Ask { .. } => true,
            Event::Arrived { transmission, .. } => !matches!(transmission, Transmission::Response { .. }),
            _ => false,
        };
        is_input && self.is_up() && !(self.takes_in && self.held.is_empty())
    }

    /// Updates when the node's `Protocol` is due next.
    pub(crate) fn note_due(&mut self, now: Timestamp) {
        self.due = match &self.protocol {
            Some(protocol) if !self.is_paused => {
                self.clock.world_time(protocol.next_deadline(self.clock.show(now))).max(now)
            }
            _ => Timestamp::NEVER,
        };
    }
}
