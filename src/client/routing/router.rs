//! Chooses the node for each request, from a cached view of the swarm and of the partitions' leaders.
//!
//! The cache is a hint, corrected by the nodes' responses. A stale entry costs a hop or a retry, never a wrong result:
//! each node knows whether it leads.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::any_rpc::AnyRpc;
use super::map::{Map, PartitionRef};
use super::own_swarm::OwnSwarm;
use crate::handle::Clock;
use crate::locks::LeaseRenewer;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc;
use roundtable_net::future::{ALL_AT_ONCE, Boxed, boxed, join_all};
use roundtable_wire::{Listed, MemberView, Request, SwarmView};

/// The most links that a client opens for keys and locks, unless it is busy. The linked nodes forward its requests to
/// the others.
const CLIENT_LINKS: usize = 4;
/// The number of nodes that are asked for their view in parallel.
const VIEW_FANOUT: usize = 3;
/// Timeout of a request for a view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of members to dial at once when no linked node is of use.
const MEMBERS_TO_DIAL: usize = 3;
/// The most absent members whose addresses a client remembers.
const MAX_ABSENT: usize = 64;
/// Shortest time between two requests for a view, per client.
const VIEW_INTERVAL: Duration = Duration::from_millis(100);
/// The number of forwarded requests within a second above which a client is *busy*.
const BUSY_FORWARDS: u32 = 16;
/// The most links that a busy client opens for keys and locks.
const BUSY_LINKS: usize = 16;
/// How long a view is used while the swarm doubles its partitions. Only a new view shows that all partitions are split.
const GROWING_VIEW: Duration = Duration::from_secs(1);
/// A response is *slow* if it takes this much longer than three times the latency of a request for a view.
const SLOW_RESPONSE: Duration = Duration::from_millis(20);
/// The shortest time between two requests for a view that are caused by slow responses.
const SLOW_VIEW_INTERVAL: Duration = Duration::from_secs(2);
/// The shortest time between two views that slow responses lead to, for a client within a node, which gets a view
/// without any network.
const SLOW_VIEW_INTERVAL_IN_NODE: Duration = Duration::from_millis(250);

/// Chooses the node for each of a client's requests, from a cached view of the swarm's members and the partitions'
/// leaders.
pub(crate) struct Router {
    pub(crate) rpc: AnyRpc,
    clock: Clock,
    pub(crate) rng: Mutex<StdRng>,
    pub(crate) own: OwnSwarm,
    /// The task that renews the client's locks. The router tells it that all locks are lost when the client moves to
    /// another swarm.
    keeper: Arc<LeaseRenewer>,
    routes: Mutex<RouteCache>,
    /// A lock that is held while the client requests a new view of the swarm, so that only one request is in flight.
    refreshing: tokio::sync::Mutex<()>,
}

/// The client's cached view of the swarm, and the corrections that it has learned from responses since.
#[derive(Default)]
struct RouteCache {
    view: Option<Arc<Map>>,
    /// The members in the current view or an earlier one that serve no data now but have not left, the latest first.
    /// The client dials them if it has no link at all.
    absent: Vec<MemberView>,
    /// The known leader of each partition, by the partition's id.
    leaders: Vec<Option<NodeId>>,
    /// Whether a node's response has contradicted the cached view. Every call then requests a new view before it
    /// continues.
    is_stale: bool,
    /// When the client last requested a view of the swarm.
    requested_at: Option<Timestamp>,
    /// The shortest time that a request for a view has taken.
    view_latency: Option<Duration>,
    /// Whether a response was so slow that a partition's leader may have changed. If so, the client's next operation
    /// requests a new view of the swarm, while the other operations continue with the cached view.
    needs_refresh: bool,
    /// The number of requests that the client had to send through another node for lack of a link with the leader, and
    /// when the count began. It restarts every second.
    forwarded: (u32, Option<Timestamp>),
}

impl RouteCache {
    /// Counts a request that a node must forward. Returns how many links the client may have.
    fn note_forwarded(&mut self, now: Timestamp) -> usize {
        let (count, since) = &mut self.forwarded;
        if since.is_none_or(|since| now.since(since) >= Duration::from_secs(1)) {
            *count = 0;
            *since = Some(now);
        }
        *count += 1;
        if *count > BUSY_FORWARDS { BUSY_LINKS } else { CLIENT_LINKS }
    }

    /// Remembers the members that a new view of the same swarm lacks or lists as not serving. Their addresses may be
    /// needed: a node that has restarted may know fewer members.
    fn note_absent(&mut self, view: &SwarmView) {
        let mut seen: BTreeSet<_> = view.holders().map(|member| member.node).collect();
        let earlier = self.view.iter().filter(|old| old.swarm == view.swarm);
        let all = view.members.iter().chain(earlier.flat_map(|old| old.members.iter().chain(&self.absent)));
        let absent = all.filter(|member| seen.insert(member.node) && member.state != MemberState::Left);
        self.absent = absent.take(MAX_ABSENT).cloned().collect();
    }

    fn relation_of(&self, node: NodeId) -> Relation {
        if self.view.as_ref().is_some_and(|view| is_member(view, node)) {
            Relation::Member
        } else if self.absent.iter().any(|member| member.node == node) {
            Relation::EarlierMember
        } else {
            Relation::Stranger
        }
    }

    fn leader_mut(&mut self, partition: PartitionId) -> &mut Option<NodeId> {
        let at = partition.0 as usize;
        self.leaders.resize(self.leaders.len().max(at + 1), None);
        &mut self.leaders[at]
    }
}

/// How a linked node is related to the client's swarm. The variants are ordered from the closest relation to the most
/// distant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relation {
    Member,
    /// The node is listed as a member in an earlier view of the swarm, but not in the client's current view. It may
    /// still be a member: a view from a restarted node omits the members without data, which that node doesn't
    /// remember.
    EarlierMember,
    Stranger,
}

/// The nodes to which one call has sent its request without success.
#[derive(Debug, Default)]
pub(crate) struct Tried {
    /// The nodes that the call has tried since its last backoff.
    pub(crate) in_round: BTreeSet<NodeId>,
    /// The nodes that were unreachable, did not respond, or were not serving. They are asked again only if no other
    /// node is left.
    pub(crate) avoided: BTreeSet<NodeId>,
    /// Whether the call has waited for a backoff at least once.
    pub(crate) has_backed_off: bool,
}

/// The router's choice of a node for a call's next attempt, or the reason why there is none.
pub(crate) enum NextNode {
    Node(NodeId),
    /// The call has tried every linked node since its last backoff.
    AllTried,
    /// The client has no link with any node.
    NoLink,
}

impl Router {
    pub(crate) fn new(rpc: AnyRpc, clock: Clock, rng: StdRng, keeper: Arc<LeaseRenewer>) -> Self {
        Self {
            rpc,
            clock,
            rng: Mutex::new(rng),
            own: OwnSwarm::default(),
            keeper,
            routes: Mutex::default(),
            refreshing: tokio::sync::Mutex::new(()),
        }
    }

    /// The cached view, even if it is stale.
    pub(crate) fn cached(&self) -> Option<Arc<Map>> {
        lock(&self.routes).view.clone()
    }

    /// The cached view. `None`: the caller should request a new one.
    pub(crate) fn current(&self) -> Option<Arc<Map>> {
        let mut routes = lock(&self.routes);
        if std::mem::take(&mut routes.needs_refresh) {
            return None;
        }
        let is_old = || routes.requested_at.is_none_or(|at| (self.clock)().since(at) >= GROWING_VIEW);
        routes.view.clone().filter(|view| !routes.is_stale && (view.split.is_empty() || !is_old()))
    }

    /// Notes how long a request took, and asks for a new view if it was slow. A node that has given up the lead because
    /// it is unsteady or far away forwards requests without saying so. Only its slow responses show that.
    pub(crate) fn note_latency(&self, took: Duration) {
        if took > SLOW_RESPONSE && !planted(Mutation::ClientKeepsDetour) {
            let view_latency = lock(&self.routes).view_latency.unwrap_or_default();
            if took > SLOW_RESPONSE + 3 * view_latency {
                self.note_detour();
            }
        }
    }

    /// A request may have gone through another node than the leader. Lets the next one ask for a view, unless that is new.
    fn note_detour(&self) {
        let interval = self.rpc.home().map_or(SLOW_VIEW_INTERVAL, |_| SLOW_VIEW_INTERVAL_IN_NODE);
        let mut routes = lock(&self.routes);
        routes.needs_refresh |= routes.requested_at.is_none_or(|at| (self.clock)().since(at) >= interval);
    }

    /// Marks the view of `swarm` as stale, because a node has contradicted it: every call requests a new one before it
    /// continues. The old view is kept until then, to prefer the known one of two linked swarms with the same name.
    pub(crate) fn mark_stale(&self, swarm: SwarmId) {
        let mut routes = lock(&self.routes);
        routes.is_stale |= routes.view.as_ref().is_some_and(|view| view.swarm == swarm);
    }

    /// Requests a view, unless another call just did, and returns the best one known.
    pub(crate) async fn refresh(&self) -> Option<Arc<Map>> {
        let arrived = (self.clock)();
        let _refreshing = self.refreshing.lock().await;
        {
            let mut routes = lock(&self.routes);
            let now = (self.clock)();
            if routes.requested_at.is_some_and(|at| at >= arrived || now.since(at) < VIEW_INTERVAL) {
                return routes.view.clone();
            }
            routes.requested_at = Some(now);
        }
        let Some(view) = self.fetch().await else { return self.cached() };
        let mut routes = lock(&self.routes);
        routes.view_latency = routes.view_latency.into_iter().chain([(self.clock)().since(arrived)]).min();
        Some(view)
    }

    /// Asks several linked nodes for their view and takes the first response.
    ///
    /// Two swarms with the same name may both be linked. A client within a node only believes its own node. Any other
    /// client stays with the swarm it knows while a member of it is linked, unless that member has moved to another
    /// swarm. Then [`OwnSwarm`] decides.
    pub(crate) fn fetch(&self) -> Boxed<'_, Option<Arc<Map>>> {
        boxed(async move {
            let mut nodes = match self.rpc.home() {
                Some(local) => vec![local],
                None => self.rpc.linked(),
            };
            nodes.shuffle(&mut lock(&self.rng));
            let with_relation = |node| (lock(&self.routes).relation_of(node), node);
            let mut nodes: Vec<_> = nodes.into_iter().map(with_relation).collect();
            nodes.sort_by_key(|(relation, _)| *relation);
            nodes.truncate(VIEW_FANOUT);
            let closest = nodes.first().map_or(Relation::Stranger, |(relation, _)| *relation);
            if closest != Relation::Member {
                self.dial_members();
            }
            let ask = |(relation, node)| async move { (relation, self.map_of(node).await) };
            let mut responses: FuturesUnordered<_> = nodes.into_iter().map(ask).collect();
            let mut other = None;
            while let Some((relation, response)) = responses.next().await {
                let Some(view) = response else { continue };
                if self.own.takes(view.swarm) {
                    return Some(self.learn(view));
                }
                if relation == closest {
                    other = Some(view);
                }
            }
            let other = other?;
            self.own.may_follow(&other, &self.rpc, &self.clock).await.then(|| self.learn(other))
        })
    }

    /// [`Router::fetch`] with one request, if the node that sent the last view still responds for its swarm.
    pub(super) async fn fetch_from_last(&self) -> Option<Arc<Map>> {
        if let Some(last) = self.cached().filter(|last| self.rpc.is_linked(last.node))
            && let Some(view) = self.map_of(last.node).await.filter(|view| view.swarm == last.swarm)
        {
            return Some(self.note(view));
        }
        self.fetch().await
    }

    /// Requests the view of one node.
    async fn map_of(&self, node: NodeId) -> Option<Map> {
        let response = self.rpc.call(node, roundtable_wire::Routes.into(), VIEW_TIMEOUT).await.ok()?;
        let (view, growth) = roundtable_wire::Routes::answer_in(response)?;
        Map::new(view, growth)
    }

    /// Requests links to some members of the last view: the linked ones may all be gone. Without any link, repeated
    /// calls try every member that the client has known.
    pub(crate) fn dial_members(&self) {
        self.dial(MEMBERS_TO_DIAL);
        if self.rpc.linked().is_empty() {
            let absent = lock(&self.routes).absent.clone();
            for member in absent.sample(&mut lock(&self.rng), MEMBERS_TO_DIAL) {
                self.rpc.request_link(member.node, &member.addresses);
            }
        }
    }

    /// Requests further links, up to the client's limit. If the linked nodes can't reach a leader, another node may.
    pub(crate) fn dial_more(&self) {
        self.dial(CLIENT_LINKS.saturating_sub(self.rpc.linked().len()));
    }

    /// Requests links with `count` random members that have none.
    fn dial(&self, count: usize) {
        let Some(view) = self.cached() else { return };
        let linked = self.rpc.linked();
        let is_unlinked = |member: &&MemberView| !linked.contains(&member.node);
        let mut members: Vec<_> = view.holders().filter(is_unlinked).collect();
        if members.is_empty() && self.rpc.home().is_none() {
            // The node that has sent the view may be cut off from the others, while this client is not.
            members = view.members.iter().filter(|it| it.is_dead_with_data()).filter(is_unlinked).collect();
        }
        let chosen: Vec<_> = members.sample(&mut lock(&self.rng), count).collect();
        for member in chosen {
            self.rpc.request_link(member.node, &member.addresses);
        }
    }

    /// Learns from a view that was requested for another purpose, if it is of the known swarm.
    pub(crate) fn note(&self, view: Map) -> Arc<Map> {
        if self.own.takes(view.swarm) { self.learn(view) } else { Arc::new(view) }
    }

    /// Caches a view. What the client knows of splits and leaders stays, unless the view knows better.
    fn learn(&self, mut view: Map) -> Arc<Map> {
        if self.cached().is_some_and(|old| old.swarm.depth_in(view.swarm).is_none()) {
            self.keeper.lose_all((self.clock)());
        }
        let mut routes = lock(&self.routes);
        match routes.view.as_ref().filter(|old| old.swarm == view.swarm) {
            Some(old) => {
                view.split = old.split.iter().copied().filter(|span| !view.is_split(*span)).collect();
            }
            None => routes.leaders.clear(),
        }
        for (span, told) in view.division().spans().zip(&view.leaders) {
            let known = routes.leader_mut(span.id());
            *known = told.or(*known);
        }
        routes.note_absent(&view);
        let view = Arc::new(view);
        routes.view = Some(Arc::clone(&view));
        routes.is_stale = false;
        self.own.set(Arc::clone(&view));
        view
    }

    /// Notes that a partition has responded that it is split.
    pub(crate) fn note_split(&self, partition: PartitionRef) {
        let mut routes = lock(&self.routes);
        let is_news = |view: &&mut Arc<Map>| view.swarm == partition.swarm && !view.is_split(partition.span);
        let (Some(view), Some([_, child])) = (routes.view.as_mut().filter(is_news), partition.span.halves())
        else {
            return;
        };
        Arc::make_mut(view).split.insert(partition.span);
        // The parent's leader has a replica of the child, too.
        *routes.leader_mut(child.id()) = *routes.leader_mut(partition.span.id());
    }

    /// The leader of a partition, if known.
    pub(crate) fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        lock(&self.routes).leaders.get(partition.0 as usize).copied().flatten()
    }

    /// Records the leader that a node named.
    pub(crate) fn set_leader(&self, partition: PartitionId, leader: NodeId) {
        if let Some(known) = lock(&self.routes).leaders.get_mut(partition.0 as usize) {
            *known = Some(leader);
        }
    }

    /// Forgets that `node` leads the partition, because it has denied that or does not respond.
    pub(crate) fn forget_leader(&self, partition: PartitionId, node: NodeId) {
        if let Some(known) = lock(&self.routes).leaders.get_mut(partition.0 as usize) {
            known.take_if(|leader| *leader == node);
        }
    }

    /// The node for the next attempt: the leader if it is linked and not yet tried, or else any node that may forward
    /// the request.
    pub(crate) fn target(&self, view: &SwarmView, partition: PartitionId, tried: &Tried) -> NextNode {
        let leader = self.leader(partition);
        if let Some(leader) = leader.filter(|leader| self.rpc.is_linked(*leader))
            && !tried.in_round.contains(&leader)
            && !tried.avoided.contains(&leader)
        {
            return NextNode::Node(leader);
        }
        if leader.is_none() {
            // A node that forwards the request doesn't name the leader.
            self.note_detour();
        }
        let linked = self.rpc.linked();
        if let Some(leader) = leader.filter(|leader| !linked.contains(leader)) {
            // A link with the leader saves a round trip, but a node has a limited number of links for all clients. So a
            // client with enough links lets other nodes forward the request, and dials the leader only if that fails.
            let allowed = lock(&self.routes).note_forwarded((self.clock)());
            let has_enough =
                self.rpc.home().is_none() && linked.len() >= allowed && tried.in_round.is_empty();
            if !has_enough {
                let member = view.members.iter().find(|member| member.node == leader);
                let addresses = member.map_or(&[][..], |member| &member.addresses);
                self.rpc.request_link(leader, addresses);
            }
        }
        if linked.is_empty() {
            self.dial_members();
            return NextNode::NoLink;
        }
        let mut pool: Vec<NodeId> =
            linked.into_iter().filter(|node| !tried.in_round.contains(node)).collect();
        prefer(&mut pool, |node| is_member(view, node));
        prefer(&mut pool, |node| !tried.avoided.contains(&node));
        if !tried.has_backed_off {
            // A node that leads any partition is a good choice: the swarm keeps the lead away from unsteady and far
            // nodes.
            prefer(&mut pool, |node| view.leaders.contains(&Some(node)) || self.rpc.home() == Some(node));
        }
        match pool.choose(&mut lock(&self.rng)) {
            Some(node) => NextNode::Node(*node),
            None => NextNode::AllTried,
        }
    }

    /// Sends a request to all linked nodes, and ignores their responses. Waits for each at most `limit`.
    pub(crate) async fn tell_linked(&self, limit: Duration, request: impl FnOnce(SwarmId) -> Request) {
        let Some(view) = self.cached() else { return };
        let request = request(view.swarm);
        let tell = |node| self.rpc.call(node, request.clone(), limit);
        join_all(ALL_AT_ONCE, self.rpc.linked().into_iter().map(tell)).await;
    }

    /// Chooses the node for a request of `ask_node`, and requests a link with it. That is `to`, or else the client's
    /// own node, or else a linked node, another one for each `attempt`.
    pub(crate) async fn node_for(&self, to: Option<NodeId>, attempt: usize) -> Option<NodeId> {
        let linked = self.rpc.linked();
        let any_member = || {
            // A node of a restored copy of the swarm may be linked too.
            let mut pool = linked.clone();
            if let Some(view) = self.cached() {
                prefer(&mut pool, |node| is_member(&view, node));
            }
            pool.into_iter().cycle().nth(attempt)
        };
        let Some(node) = to.or(self.rpc.home()).or_else(any_member) else {
            self.dial_members();
            return None;
        };
        if !linked.contains(&node) {
            let view = match self.cached() {
                None => self.fetch().await,
                known => known,
            };
            let member = view.iter().flat_map(|view| &view.members).find(|member| member.node == node);
            self.rpc.request_link(node, member.map_or(&[], |member| &member.addresses));
        }
        Some(node)
    }

    /// Where to send a request that only `node` can serve: to it if it is linked, or else to a linked node, which
    /// forwards it.
    pub(crate) fn route_to(&self, node: NodeId) -> Option<NodeId> {
        if self.rpc.is_linked(node) {
            return Some(node);
        }
        let linked = self.rpc.linked();
        let view = self.cached();
        let member = view.iter().flat_map(|view| &view.members).find(|member| member.node == node);
        if let Some(member) = member {
            self.rpc.request_link(node, &member.addresses);
        }
        linked.choose(&mut lock(&self.rng)).copied()
    }
}

fn is_member(view: &SwarmView, node: NodeId) -> bool {
    view.members.iter().any(|member| member.node == node)
}

/// Keeps the nodes that fit, if any does.
fn prefer(pool: &mut Vec<NodeId>, fits: impl Fn(NodeId) -> bool) {
    if pool.iter().any(|node| fits(*node)) {
        pool.retain(|node| fits(*node));
    }
}
