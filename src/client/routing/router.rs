//! Chooses the node for each request, from a cached view of the swarm and of the partitions' leaders.
//!
//! The cache is a hint, corrected by what nodes answer. A stale entry costs a hop or a retry, never a wrong answer:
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
use crate::locks::Keeper;
use roundtable_core::future::{ALL_AT_ONCE, Boxed, boxed, join_all};
use roundtable_core::gossip::MemberState;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::ring::Growth;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{self, Listed, MemberView, Refusal, Request, Response, Rpc, SwarmView, View};

/// Links that a client has at most for keys and locks, unless it is busy. Nodes forward requests to other nodes.
const CLIENT_LINKS: usize = 4;
/// Nodes asked in parallel for their view.
const VIEW_FANOUT: usize = 3;
/// Timeout of a request for a view.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);
/// Members to connect to at once when no linked node is of use.
const MEMBERS_TO_DIAL: usize = 3;
/// The most absent members whose addresses a client remembers.
const MAX_ABSENT: usize = 64;
/// Shortest time between two requests for a view, per client.
const VIEW_INTERVAL: Duration = Duration::from_millis(100);
/// A client is *busy* if nodes forward this many of its requests within a second.
const BUSY_DETOURS: u32 = 16;
/// Links that a busy client has at most for keys and locks.
const BUSY_LINKS: usize = 16;
/// While the swarm grows, a view is used for this long: it tells when all partitions are split.
const GROWING_VIEW: Duration = Duration::from_secs(1);
/// An answer is *slow* if it takes this much longer than three requests for a view.
const SLOW_ANSWER: Duration = Duration::from_millis(20);
/// Slow answers lead to a new view at most this often. A client within a node gets one for less.
const SLOW_VIEW_INTERVAL: Duration = Duration::from_secs(2);
const SLOW_VIEW_INTERVAL_AT_HOME: Duration = Duration::from_millis(250);

pub(crate) struct Router {
    pub(crate) rpc: AnyRpc,
    clock: Clock,
    pub(crate) rng: Mutex<StdRng>,
    pub(crate) own: OwnSwarm,
    /// Its claims end when the client follows another swarm.
    keeper: Arc<Keeper>,
    routes: Mutex<RouteCache>,
    /// Held while a view is requested: one request at a time.
    refreshing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct RouteCache {
    view: Option<Arc<Map>>,
    /// The members of this view and of earlier ones that serve no data now, and have not left; the latest first.
    absent: Vec<MemberView>,
    /// By the id of each partition.
    leaders: Vec<Option<NodeId>>,
    /// A node contradicted the view: request a new one before using it.
    distrusted: bool,
    /// When the last view was requested.
    asked: Option<Timestamp>,
    /// The shortest time that such a request has taken.
    view_took: Option<Duration>,
    /// An answer was slow: the next call requests a new view, while the others go on with this one.
    is_doubted: bool,
    /// Requests that nodes have had to forward, and since when they are counted.
    detours: (u32, Option<Timestamp>),
}

impl RouteCache {
    /// Counts a request that a node must forward. Returns how many links the client may have.
    fn note_detour(&mut self, now: Timestamp) -> usize {
        let (count, since) = &mut self.detours;
        if since.is_none_or(|since| now.since(since) >= Duration::from_secs(1)) {
            (*count, *since) = (0, Some(now));
        }
        *count += 1;
        if *count > BUSY_DETOURS { BUSY_LINKS } else { CLIENT_LINKS }
    }

    /// Notes who is absent from a new view of the same swarm. A node that has restarted may know fewer members.
    fn note_absent(&mut self, view: &SwarmView) {
        let mut seen: BTreeSet<_> = view.holders().map(|member| member.node).collect();
        let earlier = self.view.iter().filter(|old| old.swarm == view.swarm);
        let all = view.members.iter().chain(earlier.flat_map(|old| old.members.iter().chain(&self.absent)));
        let absent = all.filter(|member| seen.insert(member.node) && member.state != MemberState::Left);
        self.absent = absent.take(MAX_ABSENT).cloned().collect();
    }

    fn tie_to(&self, node: NodeId) -> Tie {
        if self.view.as_ref().is_some_and(|view| is_member(view, node)) {
            Tie::Member
        } else if self.absent.iter().any(|member| member.node == node) {
            Tie::EarlierMember
        } else {
            Tie::Stranger
        }
    }

    fn leader_mut(&mut self, partition: PartitionId) -> &mut Option<NodeId> {
        let at = partition.0 as usize;
        self.leaders.resize(self.leaders.len().max(at + 1), None);
        &mut self.leaders[at]
    }
}

/// What a node is to the client's swarm; the closest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tie {
    Member,
    /// Only an earlier view lists it. A node that has restarted doesn't remember the members without data.
    EarlierMember,
    Stranger,
}

/// Nodes that one call has asked without success.
#[derive(Debug, Default)]
pub(crate) struct Tried {
    /// In this round; forgotten when the call backs off.
    pub(crate) in_round: BTreeSet<NodeId>,
    /// Did not answer at all: asked again only if no other node is left.
    pub(crate) silent: BTreeSet<NodeId>,
    /// The call has backed off before.
    pub(crate) has_backed_off: bool,
}

/// The node to ask next.
pub(crate) enum NextNode {
    Node(NodeId),
    /// Every linked node was asked in this round.
    AllTried,
    /// No node is linked.
    NoLink,
}

impl Router {
    pub(crate) fn new(rpc: AnyRpc, clock: Clock, rng: StdRng, keeper: Arc<Keeper>) -> Self {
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

    pub(crate) fn cached(&self) -> Option<Arc<Map>> {
        lock(&self.routes).view.clone()
    }

    /// The view, unless a node contradicted it.
    pub(crate) fn trusted(&self) -> Option<Arc<Map>> {
        let mut routes = lock(&self.routes);
        if std::mem::take(&mut routes.is_doubted) {
            return None;
        }
        let is_old = || routes.asked.is_none_or(|asked| (self.clock)().since(asked) >= GROWING_VIEW);
        routes.view.clone().filter(|view| !routes.distrusted && (view.split.is_empty() || !is_old()))
    }

    /// A request took this long. An unsteady or far node that has given the lead away forwards requests without saying so:
    /// only its slow answers show the detour.
    pub(crate) fn note_latency(&self, took: Duration) {
        if took > SLOW_ANSWER && !planted(Mutation::ClientKeepsDetour) {
            let interval = self.rpc.home().map_or(SLOW_VIEW_INTERVAL, |_| SLOW_VIEW_INTERVAL_AT_HOME);
            let mut routes = lock(&self.routes);
            let is_old = routes.asked.is_none_or(|asked| (self.clock)().since(asked) >= interval);
            routes.is_doubted |= is_old && took > SLOW_ANSWER + 3 * routes.view_took.unwrap_or_default();
        }
    }

    /// Marks the view of `swarm` as contradicted: every call requests a new one before it goes on. The old view is kept
    /// until then, to prefer the known one of two linked swarms with the same name.
    pub(crate) fn distrust(&self, swarm: SwarmId) {
        let mut routes = lock(&self.routes);
        routes.distrusted |= routes.view.as_ref().is_some_and(|view| view.swarm == swarm);
    }

    /// Requests a view, unless another call just did, and returns the best one known.
    pub(crate) async fn refresh(&self) -> Option<Arc<Map>> {
        let arrived = (self.clock)();
        let _refreshing = self.refreshing.lock().await;
        {
            let mut routes = lock(&self.routes);
            let now = (self.clock)();
            if routes.asked.is_some_and(|asked| asked >= arrived || now.since(asked) < VIEW_INTERVAL) {
                return routes.view.clone();
            }
            routes.asked = Some(now);
        }
        let Some(view) = self.fetch().await else { return self.cached() };
        let mut routes = lock(&self.routes);
        routes.view_took = routes.view_took.into_iter().chain([(self.clock)().since(arrived)]).min();
        Some(view)
    }

    /// Asks several linked nodes for their view and takes the first answer.
    ///
    /// Two swarms with the same name may both be linked. A client within a node only believes its own node. Any other
    /// client stays with the swarm it knows while a member of it is linked, unless that member has moved to another
    /// swarm. Then [`OwnSwarm`] decides.
    pub(crate) fn fetch(&self) -> Boxed<'_, Option<Arc<Map>>> {
        boxed(async move {
            let known = self.own.view();
            let mut nodes = match self.rpc.home() {
                Some(local) => vec![local],
                None => self.rpc.linked(),
            };
            nodes.shuffle(&mut lock(&self.rng));
            let tied = |node| (lock(&self.routes).tie_to(node), node);
            let mut nodes: Vec<_> = nodes.into_iter().map(tied).collect();
            nodes.sort_by_key(|(tie, _)| *tie);
            nodes.truncate(VIEW_FANOUT);
            let closest = nodes.first().map_or(Tie::Stranger, |(tie, _)| *tie);
            if closest != Tie::Member {
                self.dial_members();
            }
            let ask = |(tie, node)| async move { (tie, self.map_of(node).await) };
            let mut answers: FuturesUnordered<_> = nodes.into_iter().map(ask).collect();
            let mut other = None;
            while let Some((tie, answer)) = answers.next().await {
                let Some(view) = answer else { continue };
                if known.as_ref().is_none_or(|known| known.swarm == view.swarm) {
                    return Some(self.learn(view));
                }
                if tie == closest {
                    other = Some(view);
                }
            }
            let other = other?;
            self.own.may_follow(&other, &self.rpc, &self.clock).await.then(|| self.learn(other))
        })
    }

    /// [`Router::fetch`] with one request, if the node that sent the last view still answers for its swarm.
    pub(super) async fn fetch_from_last(&self) -> Option<Arc<Map>> {
        if let Some(last) = self.cached().filter(|last| self.rpc.is_linked(last.node))
            && let Some(view) = self.map_of(last.node).await.filter(|view| view.swarm == last.swarm)
        {
            return Some(self.note(view));
        }
        self.fetch().await
    }

    async fn map_of(&self, node: NodeId) -> Option<Map> {
        let (view, growth) = match self.rpc.call(node, wire::Routes.into(), VIEW_TIMEOUT).await.ok()? {
            // The node runs a binary of level 1.
            Response::Refused(Refusal::Unfinished | Refusal::BadRequest(_)) => (
                View::answer_in(self.rpc.call(node, View.into(), VIEW_TIMEOUT).await.ok()?)?,
                Growth::default(),
            ),
            response => wire::Routes::answer_in(response)?,
        };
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

    /// Requests further links, as far as a client may have them: a linked node can't reach a leader, but another one may.
    pub(crate) fn dial_more(&self) {
        self.dial(CLIENT_LINKS.saturating_sub(self.rpc.linked().len()));
    }

    fn dial(&self, count: usize) {
        let Some(view) = self.cached() else { return };
        let linked = self.rpc.linked();
        let is_unlinked = |member: &&MemberView| !linked.contains(&member.node);
        let mut members: Vec<_> = view.holders().filter(is_unlinked).collect();
        if members.is_empty() && self.rpc.home().is_none() {
            // The node that has sent the view may be cut off from the others, while this client is not.
            let is_dead = |member: &&MemberView| member.holds_data() && member.state == MemberState::Dead;
            members = view.members.iter().filter(is_dead).filter(is_unlinked).collect();
        }
        let chosen: Vec<_> = members.sample(&mut lock(&self.rng), count).collect();
        for member in chosen {
            self.rpc.request_link(member.node, &member.addresses);
        }
    }

    /// Learns from a view that was requested for another purpose, if it is of the known swarm.
    pub(crate) fn note(&self, view: Map) -> Arc<Map> {
        if self.own.view().is_none_or(|known| known.swarm == view.swarm) {
            self.learn(view)
        } else {
            Arc::new(view)
        }
    }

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
        routes.distrusted = false;
        self.own.set(Arc::clone(&view));
        view
    }

    /// A partition has said that it is split.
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

    /// `node` does not lead the partition, or does not answer.
    pub(crate) fn forget_leader(&self, partition: PartitionId, node: NodeId) {
        if let Some(known) = lock(&self.routes).leaders.get_mut(partition.0 as usize) {
            known.take_if(|leader| *leader == node);
        }
    }

    /// The leader if it is linked and not yet tried; otherwise any node that may forward the request.
    pub(crate) fn target(&self, view: &SwarmView, partition: PartitionId, tried: &Tried) -> NextNode {
        let leader = self.leader(partition);
        if let Some(leader) = leader.filter(|leader| self.rpc.is_linked(*leader))
            && !tried.in_round.contains(&leader)
            && !tried.silent.contains(&leader)
        {
            return NextNode::Node(leader);
        }
        let linked = self.rpc.linked();
        if let Some(leader) = leader.filter(|leader| !linked.contains(leader)) {
            // A link saves a round trip, but nodes have only so many for all clients. Others forward the request; if
            // that fails, a link may still help.
            let allowed = lock(&self.routes).note_detour((self.clock)());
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
        narrow(&mut pool, |node| is_member(view, node));
        narrow(&mut pool, |node| !tried.silent.contains(&node));
        if !tried.has_backed_off {
            // The swarm keeps the lead away from unsteady and far nodes.
            narrow(&mut pool, |node| view.leaders.contains(&Some(node)) || self.rpc.home() == Some(node));
        }
        match pool.choose(&mut lock(&self.rng)) {
            Some(node) => NextNode::Node(*node),
            None => NextNode::AllTried,
        }
    }

    /// Tells all linked nodes something about the swarm. Waits for each at most `limit`.
    pub(crate) async fn tell_linked(&self, limit: Duration, request: impl FnOnce(SwarmId) -> Request) {
        let Some(view) = self.cached() else { return };
        let request = request(view.swarm);
        let tell = |node| self.rpc.call(node, request.clone(), limit);
        join_all(ALL_AT_ONCE, self.rpc.linked().into_iter().map(tell)).await;
    }

    /// The node for a request about a node: `to`, the client's own, or another linked one for each `attempt`.
    /// Requests a link with it.
    pub(crate) async fn reach(&self, to: Option<NodeId>, attempt: usize) -> Option<NodeId> {
        let linked = self.rpc.linked();
        let any_member = || {
            // A copy may be linked too.
            let mut pool = linked.clone();
            if let Some(view) = self.cached() {
                narrow(&mut pool, |node| is_member(&view, node));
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

    /// Where to send a request that only `node` can answer: to it if it is linked, or else to a linked node, which
    /// forwards it.
    pub(crate) fn towards(&self, node: NodeId) -> Option<NodeId> {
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
fn narrow(pool: &mut Vec<NodeId>, fits: impl Fn(NodeId) -> bool) {
    if pool.iter().any(|node| fits(*node)) {
        pool.retain(|node| fits(*node));
    }
}
