//! Finds a swarm to join or creates one, and avoids creating two.
//!
//! A node joins the swarm of any member that it is linked with, if its [`Seeds`] allow that. If that member is cut off
//! from its swarm, the node first listens for other nodes, as it does before it creates a swarm: a restored copy may
//! have replaced that member's swarm.
//!
//! A node that has met no member listens until it has met no new node for a while (the *discovery window*). If it has
//! then met only nodes that have no swarm either, the one with the smallest id creates a swarm and the others wait for
//! it. If it has met no node, it creates a swarm alone.
//!
//! A node never creates a swarm if it was told to join one, or has learned that its secret is outdated. Nor does it
//! create one while another node on its machine does, before it has tried each discovered node, or while a node
//! responds but doesn't let it in: that node may be in a swarm. If two nodes meet too late and both have created a
//! swarm, one of the two dissolves: see `dissolving`.
//!
//! A node that *expects* others may create a swarm only while it is linked with enough new nodes. Its hello says so,
//! and it then listens for another window, in which it learns whether a node with a smaller id may create one as well.
//!
//! Of several swarms, a node prefers one that its user has named, then one with a quorum, then one with data, then the
//! smallest id. The creator is the only voter of every partition, and all later replicas arrive by Raft membership changes.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Seeds;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::PartitionCount;
use roundtable_wire::{Hello, SwarmState};

/// How long a node without a swarm waits for a linked peer's hello before it ignores the peer: long enough for a slow
/// machine, and for a second hello if the first one is lost.
const HELLO_GRACE: Duration = Duration::from_secs(10);
/// How long a node creates no swarm after another node responded but didn't let it in. It dials again meanwhile.
const BUSY_GRACE: Duration = Duration::from_secs(20);
/// How long a handshake with authentication may take. Only a lost report of its end takes longer.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(60);
/// How long nodes that haven't proved that they know the secret can prevent the creation of a swarm: on a network, any
/// process can pretend to be a node that hangs.
const UNPROVEN_LIMIT: Duration = Duration::from_secs(60);
/// The most nodes that this node remembers as having refused to let it in, and the most handshakes that it tracks.
const MAX_BUSY: usize = 64;
/// Meeting new nodes delays the creation of a swarm by this many discovery windows at most.
const MAX_WINDOWS: u32 = 10;

/// Whether a node creates a swarm if it finds none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Creation {
    /// The node never creates a swarm, for example because it was told to join one.
    Never,
    /// The node creates a swarm only if [`Protocol::set_may_create`](crate::Protocol::set_may_create) allows it. Of the
    /// nodes on one machine, only one gets that permission.
    WhenAllowed,
    /// The node may create a swarm once it has met this many nodes without a swarm, counting itself. Nodes that will
    /// hold no data don't count.
    Expecting(usize),
    /// The node may create a swarm without any further condition.
    Free,
    /// The node creates a swarm without searching for one first, in order to restore a backup into it. If it has to
    /// search later, it creates a swarm only with permission, as with `WhenAllowed`.
    AtOnce,
}

/// One node's search for a swarm.
#[derive(Debug)]
pub(crate) struct SwarmSearch {
    me: NodeId,
    may_create: bool,
    /// If this node must meet other new nodes before it may create a swarm: how many nodes are needed, and how many it
    /// had met when it last counted them. Both numbers include this node.
    expected: Option<(usize, usize)>,
    /// How long this node keeps looking for an existing swarm after it has met a new node, before it creates a swarm.
    /// The next field, `latest`, is the time after which new nodes no longer extend the wait.
    window: Duration,
    latest: Timestamp,
    /// The node creates no swarm before this time.
    listen_until: Timestamp,
    /// The discovered nodes that responded, but were too busy to accept a link with this node. They may be in a swarm,
    /// so each has a time until which this node waits for it instead of creating a swarm. There are at most
    /// [`MAX_BUSY`].
    busy: VecMap<NodeId, Timestamp>,
    /// The discovered nodes with which a handshake is in progress. They may be in a swarm, so each has a time until
    /// which this node waits for it instead of creating a swarm. There are at most [`MAX_BUSY`].
    answered: VecMap<NodeId, Timestamp>,
    /// Until this time, this node delays creating a swarm for discovered nodes that haven't proved that they know the
    /// secret. The delay is limited, because any process on the network can pretend to be a node.
    unproven_until: Timestamp,
    /// Whether the user was already told that a discovered node responds, but is too busy to accept a link with this
    /// node.
    reported_busy: bool,
    /// Whether discovery has found a node that no dial has yet linked with or ruled out. That node may be in a swarm,
    /// so this node waits before it creates one.
    pub(crate) has_untried: bool,
    pub(crate) seeds: Seeds,
    /// The linked nodes, each with the time at which its link came up, and its last hello: the message that says which
    /// swarm it is in.
    peers: VecMap<NodeId, (Timestamp, Option<Hello>)>,
    /// The linked nodes that were cut off from most of their own swarm when their link with this node came up.
    cut_off: BTreeSet<NodeId>,
}

/// What a node that is searching for a swarm should do now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchDecision {
    /// Wait until this time, or until a peer sends something.
    Wait(Timestamp),
    /// Create a swarm.
    Create,
    /// Join this swarm.
    Join { swarm: SwarmId, partitions: PartitionCount },
}

impl SwarmSearch {
    pub(crate) fn new(me: NodeId, may_create: bool, window: Duration, now: Timestamp) -> Self {
        Self {
            me,
            may_create,
            expected: None,
            window,
            latest: now + window.saturating_mul(MAX_WINDOWS),
            listen_until: now + window,
            busy: VecMap::new(),
            answered: VecMap::new(),
            unproven_until: now + UNPROVEN_LIMIT,
            reported_busy: false,
            has_untried: false,
            seeds: Seeds::default(),
            peers: VecMap::new(),
            cut_off: BTreeSet::new(),
        }
    }

    /// Starts a search, in which `creation` decides whether the node may create a swarm.
    pub(crate) fn by_rule(me: NodeId, creation: Creation, window: Duration, now: Timestamp) -> Self {
        let expected = if let Creation::Expecting(nodes) = creation { Some((nodes, 0)) } else { None };
        Self { expected, ..Self::new(me, creation == Creation::Free, window, now) }
    }

    /// Counts the linked nodes without a swarm, if this node waits for some. Call it before [`decide`](Self::decide).
    /// If the count has changed, returns it together with the expected number.
    pub(crate) fn count(&mut self, now: Timestamp) -> Option<(usize, usize)> {
        let (expected, before) = self.expected?;
        let hellos = self.peers.values().filter_map(|(_, hello)| hello.as_ref());
        let met = 1 + hellos.filter(|hello| matches!(hello.state, SwarmState::Searching { .. })).count();
        if met == before {
            return None;
        }
        self.expected = Some((expected, met));
        self.may_create = met >= expected;
        if before < expected {
            self.listen_until = self.listen_until.max(now + self.window);
        }
        Some((met, expected))
    }

    pub(crate) fn may_create(&self) -> bool {
        self.may_create
    }

    pub(crate) fn set_may_create(&mut self, may_create: bool) {
        self.may_create = may_create;
    }

    /// Rules out creating a swarm, because the swarm exists already, although it refuses this node.
    pub(crate) fn never_create(&mut self) {
        self.may_create = false;
        self.expected = None;
    }

    /// Notes that `node` has accepted this node's connection. A link follows, or a call of
    /// [`not_linked`](Self::not_linked).
    pub(crate) fn answered(&mut self, node: NodeId, now: Timestamp) {
        // Another connection may have become a link.
        if !self.peers.contains_key(&node) && self.answered.len() < MAX_BUSY {
            self.answered.insert(node, (now + HANDSHAKE_LIMIT).min(self.unproven_until));
        }
    }

    /// Notes that the connection to `node` did not become a link.
    pub(crate) fn not_linked(&mut self, node: NodeId) {
        self.answered.remove(&node);
    }

    /// Notes that a node responded, but didn't let this node in. Returns whether to report that to the user.
    pub(crate) fn found_busy(&mut self, node: NodeId, is_proven: bool, now: Timestamp) -> bool {
        self.busy.retain(|_, until| now < *until);
        // Another connection may have become a link.
        if self.peers.contains_key(&node) || self.busy.len() >= MAX_BUSY {
            return false;
        }
        let until = now + BUSY_GRACE;
        let until = if is_proven { until } else { until.min(self.unproven_until) };
        let is_again = self.busy.insert(node, until).is_some();
        is_again && !std::mem::replace(&mut self.reported_busy, true)
    }

    /// Notes a new peer, and extends the search. On a slow machine, other peers may follow much later than the first,
    /// and the node with the smallest id of them all should create the swarm.
    pub(crate) fn peer_up(&mut self, node: NodeId, now: Timestamp) {
        self.peers.insert(node, (now, None));
        self.busy.remove(&node);
        self.answered.remove(&node);
        self.listen_until = self.listen_until.max((now + self.window).min(self.latest));
    }

    pub(crate) fn peer_down(&mut self, node: NodeId) {
        self.peers.remove(&node);
        self.cut_off.remove(&node);
    }

    pub(crate) fn note_cut_off(&mut self, node: NodeId) {
        self.cut_off.insert(node);
    }

    pub(crate) fn hello(&mut self, node: NodeId, hello: Hello, now: Timestamp) {
        let since = self.peers.get(&node).map_or(now, |(since, _)| *since);
        self.peers.insert(node, (since, Some(hello)));
    }

    pub(crate) fn decide(&self, now: Timestamp) -> SearchDecision {
        let found = self.swarm_to_join(now);
        match found {
            Some((peer, join)) if !self.cut_off.contains(&peer) => return join,
            None if !self.may_create => return SearchDecision::Wait(Timestamp::NEVER),
            _ => {}
        }
        let others = self
            .busy
            .values()
            .chain(self.answered.values())
            .chain(self.has_untried.then_some(&self.unproven_until));
        let quiet_from = others.copied().fold(self.listen_until, Timestamp::max);
        if now < quiet_from {
            return SearchDecision::Wait(quiet_from);
        }
        let silent_until = self
            .peers
            .values()
            .filter(|(_, hello)| hello.is_none())
            .map(|(since, _)| *since + HELLO_GRACE)
            .max()
            .unwrap_or(now);
        if now < silent_until {
            return SearchDecision::Wait(silent_until);
        }
        if let Some((_, join)) = found {
            join
        } else if self.creators().all(|peer| self.me < peer) {
            SearchDecision::Create
        } else {
            SearchDecision::Wait(Timestamp::NEVER)
        }
    }

    /// The best swarm among those that this node has met, and a peer that is in it. Nodes that have met the same swarms
    /// choose the same one.
    fn swarm_to_join(&self, now: Timestamp) -> Option<(NodeId, SearchDecision)> {
        self.peers
            .iter()
            .filter_map(|(peer, (_, hello))| match hello {
                Some(Hello { state: SwarmState::Created { swarm, partitions }, empty, .. })
                    if self.seeds.allowed_from(*peer, *swarm) <= now =>
                {
                    let partitions = PartitionCount::new(*partitions).ok()?;
                    let rank =
                        (!self.seeds.names(*peer, *swarm), self.cut_off.contains(peer), *empty, *swarm);
                    Some((rank, *peer, SearchDecision::Join { swarm: *swarm, partitions }))
                }
                _ => None,
            })
            .min_by_key(|(rank, ..)| *rank)
            .map(|(_, peer, join)| (peer, join))
    }

    /// The peers that would create a swarm if this node did not.
    fn creators(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter_map(|(node, (_, hello))| match hello {
            Some(Hello { state: SwarmState::Searching { joining: false }, .. }) => Some(*node),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::Version;

    const WINDOW: Duration = Duration::from_secs(2);

    fn node(n: u8) -> NodeId {
        NodeId::from_public_key([n; 32])
    }

    fn hello(state: SwarmState, empty: bool) -> Hello {
        Hello { state, empty, issued: Version(0) }
    }

    fn created(id: u128, empty: bool) -> Hello {
        hello(SwarmState::Created { swarm: SwarmId(id), partitions: 8 }, empty)
    }

    fn eight() -> PartitionCount {
        PartitionCount::new(8).unwrap()
    }

    fn after(duration: Duration) -> Timestamp {
        Timestamp::ZERO + duration
    }

    #[test]
    fn a_lone_node_creates_a_swarm_after_the_window() {
        let search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        assert_eq!(search.decide(Timestamp::ZERO), SearchDecision::Wait(after(WINDOW)));
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Create);
    }

    #[test]
    fn only_the_smallest_id_creates_a_swarm() {
        for me in 1..=3 {
            let mut search = SwarmSearch::new(node(me), true, WINDOW, Timestamp::ZERO);
            for other in (1..=3).filter(|other| *other != me) {
                search.peer_up(node(other), Timestamp::ZERO);
                let state = SwarmState::Searching { joining: false };
                search.hello(node(other), hello(state, true), Timestamp::ZERO);
            }
            assert_eq!(search.decide(after(WINDOW)) == SearchDecision::Create, me == 1);
        }
    }

    #[test]
    fn if_the_smallest_id_dies_the_next_creates_a_swarm() {
        let mut search = SwarmSearch::new(node(2), true, WINDOW, Timestamp::ZERO);
        search.hello(node(1), hello(SwarmState::Searching { joining: false }, true), Timestamp::ZERO);
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Wait(Timestamp::NEVER));
        search.peer_down(node(1));
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Create);
    }

    #[test]
    fn a_joining_node_never_creates_a_swarm_and_delays_no_other() {
        let mut joiner = SwarmSearch::new(node(1), false, WINDOW, Timestamp::ZERO);
        assert_eq!(joiner.decide(after(WINDOW * 100)), SearchDecision::Wait(Timestamp::NEVER));
        joiner.hello(node(2), created(7, true), Timestamp::ZERO);
        assert_eq!(
            joiner.decide(Timestamp::ZERO),
            SearchDecision::Join { swarm: SwarmId(7), partitions: eight() }
        );

        let mut other = SwarmSearch::new(node(2), true, WINDOW, Timestamp::ZERO);
        other.hello(node(1), hello(SwarmState::Searching { joining: true }, true), Timestamp::ZERO);
        assert_eq!(other.decide(after(WINDOW)), SearchDecision::Create);
    }

    #[test]
    fn a_node_that_expects_others_creates_a_swarm_once_they_have_met() {
        let mut search = SwarmSearch::by_rule(node(2), Creation::Expecting(3), WINDOW, Timestamp::ZERO);
        let new = |joining| hello(SwarmState::Searching { joining }, true);
        let late = after(WINDOW * 100);
        search.hello(node(3), new(true), late);
        assert_eq!((search.count(late), search.count(late)), (Some((2, 3)), None));
        assert_eq!(search.decide(late), SearchDecision::Wait(Timestamp::NEVER));
        search.hello(node(1), new(true), late);
        search.count(late);
        assert_eq!(
            search.decide(late),
            SearchDecision::Wait(late + WINDOW),
            "the smaller one may have met enough too"
        );
        assert_eq!(search.decide(late + WINDOW), SearchDecision::Create, "only this one knows all");
        search.hello(node(1), new(false), late);
        assert_eq!(search.decide(late + WINDOW), SearchDecision::Wait(Timestamp::NEVER));
        search.peer_down(node(1));
        assert_eq!(search.count(late), Some((2, 3)));
        assert_eq!(search.decide(late + WINDOW), SearchDecision::Wait(Timestamp::NEVER));
        search.hello(node(4), created(7, false), late);
        assert_eq!(search.decide(late), SearchDecision::Join { swarm: SwarmId(7), partitions: eight() });
    }

    #[test]
    fn a_silent_peer_delays_creation_for_a_limited_time() {
        let mut search = SwarmSearch::new(node(2), true, WINDOW, Timestamp::ZERO);
        let linked = after(WINDOW) - Duration::from_millis(1);
        search.peer_up(node(1), linked);
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Wait(linked + WINDOW));
        assert_eq!(search.decide(linked + WINDOW), SearchDecision::Wait(linked + HELLO_GRACE));
        assert_eq!(search.decide(linked + HELLO_GRACE), SearchDecision::Create);
    }

    #[test]
    fn each_new_peer_extends_the_window_but_not_for_ever() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        let mut now = Timestamp::ZERO;
        let mut created = None;
        for peer in 2..=200 {
            search.peer_up(node(peer), now);
            let state = SwarmState::Searching { joining: false };
            search.hello(node(peer), hello(state, true), now);
            now = now + WINDOW / 2;
            if search.decide(now) == SearchDecision::Create {
                created.get_or_insert(now);
            }
        }
        assert_eq!(created, Some(after(WINDOW * MAX_WINDOWS)));
    }

    #[test]
    fn no_swarm_is_created_beside_one_that_is_full() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        let reported = [0, 1, 2].map(|tries| search.found_busy(node(2), true, after(WINDOW * tries)));
        assert_eq!(reported, [false, true, false], "once, and not for a single failure");
        assert_eq!(search.decide(after(WINDOW * 3)), SearchDecision::Wait(after(WINDOW * 2 + BUSY_GRACE)));
        assert_eq!(search.decide(after(WINDOW * 2 + BUSY_GRACE)), SearchDecision::Create, "it is gone");
    }

    #[test]
    fn no_swarm_is_created_during_a_handshake() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        search.answered(node(2), Timestamp::ZERO);
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Wait(after(HANDSHAKE_LIMIT)));
        search.not_linked(node(2));
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Create, "it belongs to another swarm");

        search.answered(node(2), after(WINDOW));
        search.peer_up(node(2), after(WINDOW * 2));
        // Reports may arrive after the link.
        search.answered(node(2), after(WINDOW * 2));
        search.hello(node(2), created(7, true), after(WINDOW * 2));
        let join = SearchDecision::Join { swarm: SwarmId(7), partitions: eight() };
        assert_eq!(search.decide(after(WINDOW * 2)), join);
    }

    #[test]
    fn a_process_without_the_secret_cannot_prevent_a_swarm() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        let mut now = Timestamp::ZERO;
        let mut created = None;
        while created.is_none() {
            search.answered(node(2), now);
            search.found_busy(node(2), false, now);
            search.not_linked(node(2));
            now = now + WINDOW;
            created = (search.decide(now) == SearchDecision::Create).then_some(now);
        }
        assert_eq!(created, Some(after(UNPROVEN_LIMIT)));
    }

    #[test]
    fn a_node_that_lets_this_one_in_at_last_delays_nothing() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        search.found_busy(node(2), true, Timestamp::ZERO);
        search.peer_up(node(2), Timestamp::ZERO);
        search.found_busy(node(2), true, Timestamp::ZERO);
        search.hello(node(2), hello(SwarmState::Searching { joining: true }, true), Timestamp::ZERO);
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Create);
    }

    #[test]
    fn a_node_joins_the_swarm_with_data_then_the_smaller_id() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        search.hello(node(2), created(9, true), Timestamp::ZERO);
        search.hello(node(3), created(8, true), Timestamp::ZERO);
        assert_eq!(
            search.decide(Timestamp::ZERO),
            SearchDecision::Join { swarm: SwarmId(8), partitions: eight() }
        );
        search.hello(node(4), created(10, false), Timestamp::ZERO);
        assert_eq!(
            search.decide(Timestamp::ZERO),
            SearchDecision::Join { swarm: SwarmId(10), partitions: eight() }
        );
    }

    #[test]
    fn a_node_listens_for_a_swarm_with_a_quorum_before_it_joins_one_without() {
        let join = |id| SearchDecision::Join { swarm: SwarmId(id), partitions: eight() };
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        search.note_cut_off(node(2));
        search.hello(node(2), created(7, false), Timestamp::ZERO);
        assert_eq!(search.decide(Timestamp::ZERO), SearchDecision::Wait(after(WINDOW)));
        assert_eq!(search.decide(after(WINDOW)), join(7), "it creates no second swarm");
        search.found_busy(node(3), true, Timestamp::ZERO);
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Wait(after(BUSY_GRACE)), "a restore runs");
        search.peer_up(node(3), after(WINDOW));
        search.hello(node(3), created(8, true), after(WINDOW));
        assert_eq!(search.decide(after(WINDOW)), join(8));
        search.seeds.add_node(node(2));
        assert_eq!(search.decide(after(WINDOW * 2)), join(7), "it was sent there");
    }

    #[test]
    fn a_discovered_node_is_tried_before_a_swarm_is_created() {
        let mut search = SwarmSearch::new(node(1), true, WINDOW, Timestamp::ZERO);
        search.has_untried = true;
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Wait(after(UNPROVEN_LIMIT)));
        search.has_untried = false;
        assert_eq!(search.decide(after(WINDOW)), SearchDecision::Create);
    }

    #[test]
    fn a_ticket_binds_a_node_for_ever_and_also_at_its_own_address() {
        use roundtable_wire::Ancestry;
        let late = after(WINDOW * 100);
        for (descent, joins) in [
            (None, false),
            (Some(Ancestry::Stranger), false),
            (Some(Ancestry::Unknown), true),
            (Some(Ancestry::Continues), true),
        ] {
            let mut search = SwarmSearch::new(node(1), false, WINDOW, Timestamp::ZERO);
            search.seeds =
                Seeds::given([SwarmId(8)].into(), true, Timestamp::ZERO).bound_to([SwarmId(8)].into());
            search.seeds.add_node(node(2));
            search.hello(node(2), created(7, false), Timestamp::ZERO);
            if let Some(descent) = descent {
                search.seeds.note_descent(SwarmId(7), descent);
            }
            assert_eq!(matches!(search.decide(late), SearchDecision::Join { .. }), joins, "{descent:?}");
        }
    }

    #[test]
    fn a_node_joins_the_swarm_that_its_user_has_named() {
        let join = |id| SearchDecision::Join { swarm: SwarmId(id), partitions: eight() };
        for has_secret in [false, true] {
            let mut search = SwarmSearch::new(node(1), false, WINDOW, Timestamp::ZERO);
            search.seeds = Seeds::given([SwarmId(8)].into(), has_secret, Timestamp::ZERO);
            search.hello(node(2), created(7, false), Timestamp::ZERO);
            search.hello(node(3), created(9, true), Timestamp::ZERO);
            assert_eq!(search.decide(after(WINDOW)), SearchDecision::Wait(Timestamp::NEVER));
            assert_eq!(search.decide(after(WINDOW * 100)) == join(7), has_secret);
            search.seeds.add_node(node(3));
            assert_eq!(search.decide(after(WINDOW)), join(9));
            search.hello(node(4), created(8, true), Timestamp::ZERO);
            assert_eq!(search.decide(after(WINDOW)), join(8), "a ticket names it");
        }
    }
}
