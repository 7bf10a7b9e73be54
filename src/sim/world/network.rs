//! The simulated network between nodes.
//!
//! **Model.** Each pair of nodes has at most one link. Like real links, it has two lanes in each direction: one for
//! messages, one for requests and their responses. A lane is an ordered reliable stream: what is sent over it arrives
//! once, whole and in order, late, or not at all because the link broke first. There is no order between the lanes. A
//! *blocked* direction holds its transmissions until it is unblocked, or until the receiver, which hears nothing,
//! gives up the link. Single messages, but not requests, may also be lost, as in a full queue.
//!
//! A node may be behind a *slow* link: all that is sent to it waits in one queue, which drains at the link's bandwidth.
//! Appends are bulk there, as in `net/link/bulk.rs`: they have a third lane, and take the bandwidth that is left.
//!
//! A node may also have a *poor* link, which is long or loses packets. As with TCP, a lost packet holds up all lanes of
//! its direction until a repetition gets through.
//!
//! An *unruly* network also duplicates and reorders the groups' messages. No real link does that, but consensus must
//! not depend on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;

use roundtable_core::codec::encoded_bytes;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_wire::{Message, Request, Response};

/// How long a node hears nothing before it gives up a link: least and most, in milliseconds.
pub(crate) const SILENCE_MS: (u64, u64) = (2_000, 2_300);
/// When TCP first repeats a lost packet. The pause doubles with each further loss.
const REPEAT_AFTER: Duration = Duration::from_millis(200);

/// One of the lanes of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Messages,
    Requests,
    Bulk,
}

impl Lane {
    const ALL: [Self; 3] = [Self::Messages, Self::Requests, Self::Bulk];
}

/// What is sent over a link.
#[derive(Debug, Clone)]
pub(crate) enum Transmission {
    Message(Message),
    /// A forwarded request, with the request id of the node that forwarded it.
    Request {
        request_id: u64,
        request: Request,
    },
    /// The response to it.
    Response {
        request_id: u64,
        response: Response,
    },
}

/// The conditions on all links.
#[derive(Debug, Clone)]
pub(crate) struct LinkConditions {
    /// Microseconds that a transmission takes, least and most.
    pub(crate) latency_us: (u64, u64),
    /// Share of messages that are lost in a full queue.
    pub(crate) loss: f64,
    /// Share of transmissions that take up to a hundred times as long, and delay those after them.
    pub(crate) straggling: f64,
    /// Whether groups' messages may be duplicated and reordered.
    pub(crate) unruly: bool,
}

impl LinkConditions {
    pub(crate) fn fair() -> Self {
        Self { latency_us: (80, 600), loss: 0.0, straggling: 0.0, unruly: false }
    }

    /// The usual conditions: sometimes a transmission is late.
    pub(crate) fn usual() -> Self {
        Self { straggling: 0.001, ..Self::fair() }
    }
}

#[derive(Debug, Default)]
struct Stream {
    transmissions: VecDeque<(Timestamp, Transmission)>,
    /// Nothing is delivered before this time, because the lane was blocked until shortly before.
    held_until: Timestamp,
}

/// The link through which everything reaches a node.
#[derive(Debug, Default)]
pub(crate) struct SlowLink {
    bytes_per_second: u64,
    /// The bytes that were sent through it.
    pub(crate) carried: u64,
    /// The longest time that a transmission took in its queue, other than bulk.
    pub(crate) longest_wait: Duration,
    /// When its queue will be empty.
    free_at: Timestamp,
    /// When the bulk will be through as well.
    bulk_free_at: Timestamp,
}

impl SlowLink {
    pub(crate) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, ..Self::default() }
    }

    /// Queues a transmission, and returns when it is through.
    fn carry(&mut self, transmission: &Transmission, lane: Lane, now: Timestamp) -> Timestamp {
        let bytes = match transmission {
            Transmission::Message(message) => encoded_bytes(message),
            Transmission::Request { request, .. } => encoded_bytes(request),
            Transmission::Response { response, .. } => encoded_bytes(response),
        } as u64;
        self.carried += bytes;
        let takes = Duration::from_micros(bytes * 1_000_000 / self.bytes_per_second);
        self.bulk_free_at = self.bulk_free_at.max(now) + takes;
        if lane == Lane::Bulk {
            return self.bulk_free_at;
        }
        self.free_at = self.free_at.max(now) + takes;
        self.longest_wait = self.longest_wait.max(self.free_at.since(now));
        self.free_at
    }
}

/// What a node's link does to all that the node sends and receives.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PoorLink {
    /// Share of packets that are lost.
    pub(crate) loss: f64,
    pub(crate) delay: Duration,
}

#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) conditions: LinkConditions,
    /// The nodes that are behind a slow link.
    pub(crate) slow: BTreeMap<NodeId, SlowLink>,
    pub(crate) poor: BTreeMap<NodeId, PoorLink>,
    /// Directed: when the latest packet over a poor link gets through.
    stalled_until: BTreeMap<(NodeId, NodeId), Timestamp>,
    /// Directed: nothing gets from the first to the second.
    blocked: BTreeSet<(NodeId, NodeId)>,
    /// Existing links, by their smaller and larger end, each with a unique number.
    links: BTreeMap<(NodeId, NodeId), u64>,
    epochs: u64,
    streams: BTreeMap<(NodeId, NodeId, Lane), Stream>,
}

impl Network {
    pub(crate) fn new() -> Self {
        Self {
            conditions: LinkConditions::fair(),
            slow: BTreeMap::new(),
            poor: BTreeMap::new(),
            stalled_until: BTreeMap::new(),
            blocked: BTreeSet::new(),
            links: BTreeMap::new(),
            epochs: 0,
            streams: BTreeMap::new(),
        }
    }

    fn pair(a: NodeId, b: NodeId) -> (NodeId, NodeId) {
        if a < b { (a, b) } else { (b, a) }
    }

    /// The number of the link between the two, if there is one.
    pub(crate) fn link(&self, a: NodeId, b: NodeId) -> Option<u64> {
        self.links.get(&Self::pair(a, b)).copied()
    }

    pub(crate) fn is_blocked(&self, from: NodeId, to: NodeId) -> bool {
        self.blocked.contains(&(from, to))
    }

    /// From which node to which nothing arrives.
    pub(crate) fn blocked(&self) -> &BTreeSet<(NodeId, NodeId)> {
        &self.blocked
    }

    pub(crate) fn block(&mut self, from: NodeId, to: NodeId) -> bool {
        self.blocked.insert((from, to))
    }

    /// Unblocks every direction; returns the lanes on which something may be due.
    pub(crate) fn unblock_all(&mut self, now: Timestamp, rng: &mut StdRng) -> Vec<(NodeId, NodeId, Lane)> {
        let mut freed = Vec::new();
        for (from, to) in std::mem::take(&mut self.blocked) {
            // TCP has been retrying at growing intervals.
            let pause = Duration::from_millis(rng.random_range(1..400));
            for lane in Lane::ALL {
                if let Some(stream) = self.streams.get_mut(&(from, to, lane)) {
                    stream.held_until = now + pause;
                    freed.push((from, to, lane));
                }
            }
        }
        freed
    }

    /// Creates a link, and returns its number.
    pub(crate) fn connect(&mut self, a: NodeId, b: NodeId) -> u64 {
        self.epochs += 1;
        self.links.insert(Self::pair(a, b), self.epochs);
        self.epochs
    }

    /// Removes a link, and everything that was on its way.
    pub(crate) fn disconnect(&mut self, a: NodeId, b: NodeId) -> Option<u64> {
        let epoch = self.links.remove(&Self::pair(a, b))?;
        for (from, to) in [(a, b), (b, a)] {
            self.stalled_until.remove(&(from, to));
            for lane in Lane::ALL {
                self.streams.remove(&(from, to, lane));
            }
        }
        Some(epoch)
    }

    /// All nodes that a node is linked with.
    pub(crate) fn peers(&self, node: NodeId) -> Vec<NodeId> {
        let other = |(a, b): &(NodeId, NodeId)| match node {
            _ if *a == node => Some(*b),
            _ if *b == node => Some(*a),
            _ => None,
        };
        self.links.keys().filter_map(other).collect()
    }

    /// Sends a transmission; returns when something may be due at the other end.
    pub(crate) fn send(
        &mut self,
        from: NodeId,
        to: NodeId,
        transmission: Transmission,
        now: Timestamp,
        rng: &mut StdRng,
    ) -> Option<(Lane, Timestamp)> {
        self.link(from, to)?;
        let lane = match &transmission {
            Transmission::Message(message) if self.slow.contains_key(&to) && message.has_appends() => {
                Lane::Bulk
            }
            Transmission::Message(_) => Lane::Messages,
            Transmission::Request { .. } | Transmission::Response { .. } => Lane::Requests,
        };
        let conditions = self.conditions.clone();
        if lane != Lane::Requests && rng.random_bool(conditions.loss) {
            return None;
        }
        let mut latency = rng.random_range(conditions.latency_us.0..=conditions.latency_us.1);
        if rng.random_bool(conditions.straggling) {
            latency *= rng.random_range(2..100);
        }
        let through = self.slow.get_mut(&to).map_or(now, |link| link.carry(&transmission, lane, now));
        let due = self.cross_poor_link(from, to, through, rng) + Duration::from_micros(latency);
        let stream = self.streams.entry((from, to, lane)).or_default();
        let overtakes =
            conditions.unruly && matches!(transmission, Transmission::Message(Message::Groups { .. }));
        if overtakes && rng.random_bool(0.02) {
            stream.transmissions.push_back((due, transmission.clone()));
        }
        stream.transmissions.push_back((due, transmission));
        let last = stream.transmissions.len() - 1;
        if overtakes && last > 0 && rng.random_bool(0.02) {
            let earlier = rng.random_range(0..last);
            let (first, second) =
                (stream.transmissions[earlier].1.clone(), stream.transmissions[last].1.clone());
            if matches!(first, Transmission::Message(Message::Groups { .. })) {
                stream.transmissions[earlier].1 = second;
                stream.transmissions[last].1 = first;
            }
        }
        Some((lane, due))
    }

    /// When a packet is through the poor link of either node, if there is one.
    fn cross_poor_link(&mut self, from: NodeId, to: NodeId, now: Timestamp, rng: &mut StdRng) -> Timestamp {
        let Some(link) = self.poor.get(&from).or(self.poor.get(&to)) else { return now };
        let until = self.stalled_until.entry((from, to)).or_default();
        if *until < now {
            let losses = (0..8).take_while(|_| rng.random_bool(link.loss)).count();
            *until = now + REPEAT_AFTER * ((1 << losses) - 1);
        }
        *until + link.delay
    }

    /// Whether a lost packet holds up this direction at that time.
    pub(crate) fn is_stalled(&self, from: NodeId, to: NodeId, at: Timestamp) -> bool {
        self.stalled_until.get(&(from, to)).is_some_and(|until| at < *until)
    }

    /// The next transmission of a lane, if it is due and gets through. Otherwise when to check again, if that is
    /// known.
    pub(crate) fn receive(
        &mut self,
        from: NodeId,
        to: NodeId,
        lane: Lane,
        now: Timestamp,
    ) -> Result<Transmission, Option<Timestamp>> {
        if self.is_blocked(from, to) {
            return Err(None);
        }
        let Some(stream) = self.streams.get_mut(&(from, to, lane)) else { return Err(None) };
        let due = stream.transmissions.front().map(|(due, _)| (*due).max(stream.held_until));
        match due {
            Some(due) if due <= now => match stream.transmissions.pop_front() {
                Some((_, transmission)) => Ok(transmission),
                None => Err(None),
            },
            due => Err(due),
        }
    }
}
