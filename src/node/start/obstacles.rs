//! Warns a program of what keeps its node from its swarm: each state once, with the next step.
//!
//! A start has failures that pass by themselves, such as one of a ticket's addresses, or a member that starts a moment
//! later. So a failure to link counts only if the node is still alone after a while.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::broadcast::Receiver;
use tokio::time::sleep;

use crate::runtime::NodeSignals;
use crate::runtime::rpc::NodeRpc;
use roundtable_client::StartError;
use roundtable_client::connection::new_client;
use roundtable_client::health::rivals::diagnose;
use roundtable_client::invite::{SwarmNearby, swarm_at};
use roundtable_client::report::namesakes::stranger;
use roundtable_client::report::rivals::cause;
use roundtable_client::report::unreached;
use roundtable_client::report::view::{link_moved_text, plain_address};
use roundtable_core::multiaddr::is_loopback;
use roundtable_net::Rpc as _;
use roundtable_net::future::boxed;
use roundtable_protocol::NodeEvent;
use roundtable_wire::{ConflictKind, SwarmConflict};

/// How long a failure must last. A node that has just started has created its swarm by then.
const GRACE: Duration = Duration::from_secs(3);
/// The most events that are looked into at the same time.
const MAX_LOOKS: usize = 64;
/// The most states to remember. Beyond that all are forgotten, and may be logged again.
const MAX_LOGGED: usize = 1024;

/// What the node was told about its swarm.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) swarm: String,
    /// The multiaddresses that it dials.
    pub(crate) seeds: Vec<String>,
    /// What it waits for, if it may not create the swarm.
    pub(crate) wait: Option<String>,
}

/// A warning, and the state that it is about.
struct Obstacle {
    state: String,
    warning: String,
}

impl From<String> for Obstacle {
    fn from(warning: String) -> Self {
        Self { state: warning.clone(), warning }
    }
}

struct Watch {
    search: Search,
    rpc: NodeRpc,
    signals: Arc<NodeSignals>,
}

/// Logs the obstacles until the node ends, and links that move to another network.
pub(crate) async fn watch(
    search: Search,
    rpc: NodeRpc,
    signals: Arc<NodeSignals>,
    mut events: Receiver<NodeEvent>,
) {
    let watch = Watch { search, rpc, signals };
    let mut looks = FuturesUnordered::new();
    let mut logged = BTreeSet::new();
    loop {
        let obstacles = tokio::select! {
            // The last event may say why the node ends.
            biased;
            event = events.recv() => {
                let Ok(event) = event else { continue };
                if let NodeEvent::LinkMoved { node, host, before } = event {
                    tracing::info!("{}", link_moved_text(node, host, before));
                }
                let obstacle = watch.obvious(&event);
                if needs_look(&event) && looks.len() < MAX_LOOKS {
                    looks.push(boxed(watch.look_into(event)));
                }
                Vec::from_iter(obstacle.map(Obstacle::from))
            }
            () = watch.signals.stop.cancelled() => return,
            Some(obstacles) = looks.next() => obstacles,
        };
        for Obstacle { state, warning } in obstacles {
            if logged.len() >= MAX_LOGGED {
                logged.clear();
            }
            if logged.insert(state) {
                tracing::warn!("{warning}");
            }
        }
    }
}

fn needs_look(event: &NodeEvent) -> bool {
    match event {
        // The address of an incoming connection has no port. The other end reports that refusal.
        NodeEvent::Refused { address, .. } => address.contains("/tcp/"),
        _ => matches!(event, NodeEvent::Looking | NodeEvent::DialFailed { .. } | NodeEvent::Rival { .. }),
    }
}

impl Watch {
    /// The warning about an event that says it all.
    fn obvious(&self, event: &NodeEvent) -> Option<String> {
        let swarm = &self.search.swarm;
        Some(match event {
            NodeEvent::Busy { address, reason } => format!(
                "the node of the swarm `{swarm}` at {} does not let this one in yet: {reason}. This node keeps \
                 trying. If that lasts, check the other one.",
                plain_address(address)
            ),
            NodeEvent::Unreached { address, reason } => unreached::warning(address, reason),
            NodeEvent::OnlyDialsOut if self.signals.without_data.load(Ordering::Relaxed) => return None,
            NodeEvent::OnlyDialsOut if self.rpc.net.listen_addresses().iter().all(|it| is_loopback(it)) => format!(
                "this node holds data of the swarm `{swarm}`, but listens on this machine only, so the members on \
                 other machines can't dial it. Start it with `reach(Reach::Lan)`."
            ),
            NodeEvent::OnlyDialsOut => "other machines cannot dial this node. Allow its TCP port in the \
                firewall. Behind NAT, forward the port, and give `NodeBuilder::announce` the address at which \
                others reach it."
                .to_owned(),
            NodeEvent::JoinsItself { address } => format!(
                "{} is this node's own address, and it has no other to join, so it waits until a member finds it. \
                 Give `NodeBuilder::join` the address of a member. To create the swarm `{swarm}` here, leave `join` \
                 and `only_joining` out.",
                plain_address(address)
            ),
            NodeEvent::NotCreated { directory } => StartError::name_taken(swarm, directory.clone()).to_string(),
            NodeEvent::OtherSwarm { wanted, found } => format!("{}. This node keeps waiting.", stranger(*wanted, *found)),
            NodeEvent::Expelled => format!(
                "this node was expelled from the swarm `{swarm}`. To come back as a new node, start with a new \
                 ticket for `NodeBuilder::join`, and with an empty `data_dir` if the node has one."
            ),
            NodeEvent::LockedOut => format!(
                "the secret of the swarm `{swarm}` has changed while this node was away, so the node serves no more. \
                 Start it again with a new ticket for `NodeBuilder::join`."
            ),
            NodeEvent::Removed => format!(
                "this node was removed from the swarm `{swarm}`, and serves no more. Start it again to join as a \
                 new node."
            ),
            NodeEvent::StorageFailed { reason } => format!(
                "the disk failed, so this node has ended: {reason}. Repair the disk, and start the node again with \
                 the same `data_dir`."
            ),
            _ => return None,
        })
    }

    async fn look_into(&self, event: NodeEvent) -> Vec<Obstacle> {
        if matches!(event, NodeEvent::Rival { .. }) {
            // The event's text advises the options of `up`.
            return self.rivals().await.iter().map(|rival| self.of_rival(rival)).collect();
        }
        sleep(GRACE).await;
        let obstacle = match event {
            NodeEvent::Refused { address, reason } => self.of_refusal(&address, &reason).await,
            NodeEvent::DialFailed { address, reason } if self.is_alone() => Some(Obstacle {
                warning: format!(
                    "cannot reach {}: {reason}. This node keeps trying. Check that a member runs there, and that \
                     this machine can connect to it.",
                    plain_address(&address)
                ),
                state: address,
            }),
            NodeEvent::Looking if self.signals.entered.borrow().is_none() => {
                self.search.wait.clone().map(Obstacle::from)
            }
            _ => None,
        };
        Vec::from_iter(obstacle.filter(|_| !self.signals.left.is_cancelled()))
    }

    fn is_alone(&self) -> bool {
        self.signals.entered.borrow().is_none() || self.rpc.net.linked().is_empty()
    }

    async fn rivals(&self) -> Vec<SwarmConflict> {
        diagnose(&new_client(self.rpc.clone()), self.rpc.me).await.rivals
    }

    /// A node has refused this one. Discovery also finds swarms of other names, which are no obstacle.
    async fn of_refusal(&self, address: &str, reason: &str) -> Option<Obstacle> {
        let found = swarm_at(address, &self.search.swarm).await;
        if self.signals.expelled.is_cancelled() || self.rivals().await.iter().any(|rival| rival.prevails) {
            // Those have warnings of their own.
            return None;
        }
        let name = &self.search.swarm;
        let ours = *self.signals.entered.borrow();
        let is_seed = self.search.seeds.iter().any(|seed| seed == address);
        let is_ours = found.as_ref().is_some_and(|found| Some(found.swarm) == ours);
        if (is_seed || is_ours) && self.is_alone() {
            let reason = if self.rpc.net.secret().is_none() {
                format!("{reason}, and this node has no secret")
            } else {
                reason.to_owned()
            };
            let warning = format!(
                "cannot join the swarm `{name}` at {}: {reason}. Give `NodeBuilder::join` a new ticket of a member, \
                 and leave `secret` and `open` out.",
                plain_address(address)
            );
            let state = found.map_or_else(|| format!("{address} refuses"), |found| found.swarm.to_string());
            return Some(Obstacle { state, warning });
        }
        let SwarmNearby { swarm, host } = found.filter(|_| !is_ours)?;
        let warning = format!(
            "another swarm `{name}` ({swarm}) runs on {host}, and does not link with this node: {reason}. Each has \
             its own keys and locks. To be in that one, give `NodeBuilder::join` a ticket from there, and use an \
             empty `data_dir` if the node has one. To stay apart, give `swarm` another name."
        );
        Some(Obstacle { state: swarm.to_string(), warning })
    }

    fn of_rival(&self, rival: &SwarmConflict) -> Obstacle {
        let status = format!("`roundtable status --swarm {}`", self.search.swarm);
        let step = match rival.kind {
            ConflictKind::NewerSecret if self.signals.entered.borrow().is_none() => {
                "Give `NodeBuilder::join` a new ticket of a member, and leave `secret` out.".to_owned()
            }
            ConflictKind::COPY | ConflictKind::NewerSecret => format!("{status} here says what to do."),
            _ if !rival.prevails => "The log there says what to do.".to_owned(),
            ConflictKind::Swarm(_) | ConflictKind::Twin(_) => format!(
                "If keys were written here, {status} says how to save them. Then start this program with a ticket \
                 from there for `NodeBuilder::join`, and with an empty `data_dir` if it has one."
            ),
        };
        let state = format!("{:?}", (rival.kind, rival.prevails));
        Obstacle { state, warning: format!("{}. {step}", cause(rival)) }
    }
}
