//! A node and the other nodes of its user on this machine: one of them creates the swarm, and the others join it.
//!
//! Nodes find each other through the runtime directory ([`Rendezvous`]). A node that has no swarm, or no link, looks
//! there again and again, and asks a few members for a link; membership brings the other links. As long as a
//! live node of this machine is in the swarm, no other one creates it again, however slow the machine is. If there are
//! two swarms all the same, for example because somebody emptied the directory, their members link after a while, and
//! one of the swarms dissolves.
//!
//! Swarms with different secrets never link. So a node that only waits, and was given no secret, takes that of a swarm
//! on disk that starts later. A node that has created a swarm with a new secret keeps both, and warns of the other swarm.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::seq::IndexedRandom;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::data::account::without_tests;
use crate::runtime::NodeSignals;
use crate::runtime::inbox::Input;
use roundtable_client::report;
use roundtable_core::backoff::Backoff;
use roundtable_core::id::SwarmId;
use roundtable_net::Net;
use roundtable_net::Rpc;
use roundtable_net::rendezvous::{
    Registered, RegisteredStage, Registration, Rendezvous, later_secret_giver, may_create, namesakes,
    passed_over,
};
use roundtable_protocol::NodeEvent;

/// Members to ask for a link at a time: few, so that many nodes that start together don't keep each other busy.
const MEMBERS_TO_ASK: usize = 2;
/// First pause before looking again; doubles up to [`MAX_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// Longest pause before looking again.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// How often a member with links looks for other swarms.
const OTHERS_INTERVAL: Duration = Duration::from_secs(30);
/// How long to wait for the lock of the runtime directory before looking again.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// After this time without an answer, the node reports what it waits for.
const SILENCE: Duration = Duration::from_secs(5);
/// The most swarms of the same name that a node warns of, and the most swarms that it has passed over.
const MAX_WARNINGS: usize = 64;

/// A node's view of the other nodes on its machine, and its registration for them.
#[derive(Debug)]
pub(crate) struct LocalNodes {
    pub(crate) rendezvous: Rendezvous,
    pub(crate) registered: Registered,
    pub(crate) net: Net,
    /// Whether the node creates the swarm if no other node does.
    pub(crate) creates: bool,
    /// Whether it needs links with other new nodes, to create the swarm with them.
    pub(crate) expects_others: bool,
    /// Whether it takes the secret of a member that registers later. That ends when it enters a swarm.
    pub(crate) takes_later_secret: bool,
}

impl LocalNodes {
    /// Tells the other processes of this machine where the node listens.
    pub(crate) fn listening_at(mut self, addresses: Vec<String>) -> Self {
        if let Err(error) = self.registered.update(|us| us.addresses = addresses) {
            tracing::warn!(%error, "local commands will not find this node");
        }
        self
    }

    /// Registers the node's stage and helps it into its swarm, until the future is dropped or the node ends.
    pub(crate) async fn run(mut self, signals: Arc<NodeSignals>, inputs: mpsc::Sender<Input>) {
        let mut swarm = signals.entered.subscribe();
        let mut access = self.net.watch_access();
        let mut client_ports = signals.client_ports.subscribe();
        client_ports.mark_changed();
        let mut waiting_since = Some(Instant::now());
        let mut last_look = Instant::now();
        let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE);
        let mut warned_of = BTreeSet::new();
        let mut passed = BTreeSet::new();
        loop {
            let joined = *swarm.borrow_and_update();
            self.takes_later_secret &= joined.is_none();
            match (joined, self.stage()) {
                (Some(swarm), _) => self.register(RegisteredStage::Member(swarm)),
                (None, RegisteredStage::Member(_)) => {
                    self.register(RegisteredStage::Looking);
                    waiting_since = Some(Instant::now());
                    backoff.reset();
                }
                // Somebody may have removed the registration.
                (None, stage) => self.register(stage),
            }
            let is_alone = joined.is_none() || Rpc::linked(&self.net).is_empty();
            if is_alone || last_look.elapsed() >= OTHERS_INTERVAL {
                last_look = Instant::now();
                if self.takes_later_secret {
                    self.take_later_secret(&inputs, &mut passed).await;
                }
                let all = self.all();
                if let Some(ours) = joined {
                    warn_of_namesakes(&all, ours, &mut warned_of);
                }
                let others = self.beside(all);
                self.ask_for_links(&others);
                if joined.is_none() {
                    self.creates &= !signals.without_data.load(Ordering::Relaxed);
                    self.decide(others).await;
                    // The node may only now be ready to listen, so tell it each time.
                    if inputs.send(Input::MayCreate(self.stage() == RegisteredStage::Creating)).await.is_err()
                    {
                        return;
                    }
                    if waiting_since.is_some_and(|since| since.elapsed() >= SILENCE)
                        && let Some(event) = self.others().iter().find_map(found)
                    {
                        waiting_since = None;
                        // There may be no listener.
                        drop(signals.events.send(event));
                    }
                }
            }
            tokio::select! {
                changed = tokio::time::timeout(backoff.pause(), swarm.changed()) => {
                    if matches!(changed, Ok(Err(_))) {
                        return;
                    }
                }
                Some(()) = async { access.as_mut()?.changed().await.ok() } => {}
                Ok(()) = client_ports.changed() => {
                    self.update(|us| us.client_ports.clone_from(&client_ports.borrow()));
                    continue;
                }
            }
            backoff.advance();
        }
    }

    fn stage(&self) -> RegisteredStage {
        self.registered.registration().stage
    }

    /// Whether this node creates the swarm: only if no other node here does or is in it.
    async fn decide(&mut self, others: Vec<Registration>) {
        match (self.stage(), may_create(&others)) {
            (RegisteredStage::Creating, false) => self.register(RegisteredStage::Looking),
            (RegisteredStage::Looking, true) if self.creates => {
                let name = self.registered.registration().swarm.clone();
                // If this fails, the node looks again soon.
                if let Ok(Some(_lock)) = self.rendezvous.lock(&name, LOCK_TIMEOUT).await
                    && may_create(&self.others())
                {
                    self.register(RegisteredStage::Creating);
                }
            }
            _ => {}
        }
    }

    /// Asks members for a link, at first one of each swarm: two swarms of one name should meet. If there is none, a node
    /// that expects others asks the new nodes.
    fn ask_for_links(&self, others: &[Registration]) {
        let asks_new = self.expects_others && !others.iter().any(Registration::is_member);
        let members: Vec<_> = others.iter().filter(|other| other.is_member() || asks_new).collect();
        let chosen: Vec<_> = members.sample(&mut rand::rng(), MEMBERS_TO_ASK).copied().collect();
        let of_others =
            members.iter().copied().filter(|member| chosen.iter().all(|one| one.stage != member.stage));
        for member in chosen.iter().copied().chain(of_others.take(1)) {
            if let Ok(node) = member.node.parse()
                && (!self.net.reaches(node) || Rpc::linked(&self.net).is_empty())
            {
                self.net.request_link(node, member.addresses.clone());
            }
        }
    }

    /// Takes the secret of a swarm on disk that has started after this node, unless its own is in use. Says once of each
    /// swarm in memory that it has `passed` it over.
    async fn take_later_secret(&mut self, inputs: &mpsc::Sender<Input>, passed: &mut BTreeSet<SwarmId>) {
        let us = self.registered.registration().clone();
        let all = self.all();
        if later_secret_giver(&us, &without_tests(all.clone(), self.rendezvous.apart())).is_none() {
            for swarm in passed_over(&us, &all) {
                if passed.len() < MAX_WARNINGS && passed.insert(swarm) {
                    tracing::warn!(
                        "the swarm {swarm} has started on this machine with another secret. It was created in memory, as a \
                         test's swarm is, so this node goes on waiting. To join it, start this node again with that \
                         swarm's secret or ticket."
                    );
                }
            }
            return;
        }
        // So no new node creates a swarm with the old secret meanwhile. If this fails, the node looks again soon.
        let Ok(Some(_lock)) = self.rendezvous.lock(&us.swarm, LOCK_TIMEOUT).await else { return };
        let all = without_tests(self.all(), self.rendezvous.apart());
        let Some(giver) = later_secret_giver(&us, &all) else { return };
        let (Some(secret), (done, is_taken)) = (giver.secret(), oneshot::channel()) else { return };
        if inputs.send(Input::TakeSecret(secret, done)).await.is_ok() && is_taken.await.is_ok() {
            self.update(|us| {
                us.secret.clone_from(&giver.secret);
                us.is_secret_made_up = giver.is_secret_made_up;
            });
            tracing::warn!(
                "this node has taken the secret of a member that started later on this machine, and joins its swarm. \
                 Tickets and codes that this node gave out before are no longer valid: get new ones."
            );
        }
    }

    /// The nodes of this name on this machine, whatever their secrets are.
    fn all(&self) -> Vec<Registration> {
        self.rendezvous.nodes(&self.registered.registration().swarm)
    }

    /// Those of the nodes that look for this node's swarm, or are in it.
    fn beside(&self, mut nodes: Vec<Registration>) -> Vec<Registration> {
        nodes.retain(|other| other.is_beside(self.registered.registration()));
        nodes
    }

    fn others(&self) -> Vec<Registration> {
        self.beside(self.all())
    }

    fn register(&mut self, stage: RegisteredStage) {
        let secret = self.net.secret().map(|secret| secret.to_text().into());
        let reached = self.net.reached();
        self.update(|us| {
            us.stage = stage;
            us.secret = secret;
            us.reached = reached;
        });
    }

    fn update(&mut self, change: impl FnOnce(&mut Registration)) {
        if let Err(error) = self.registered.update(change) {
            tracing::warn!(%error, "cannot write to the runtime directory: local commands may not find this node");
        }
    }
}

impl crate::Node {
    /// Tells the other nodes on this machine at which ports this one answers Redis and HTTP clients.
    #[doc(hidden)]
    pub fn register_client_ports(&self, ports: Vec<u16>) {
        self.signals.client_ports.send_replace(ports);
    }
}

/// Warns once of each other swarm that has the same name as the swarm `ours`.
fn warn_of_namesakes(nodes: &[Registration], ours: SwarmId, warned_of: &mut BTreeSet<[SwarmId; 2]>) {
    for pair in namesakes(nodes) {
        let mut swarms = [pair.made_up.0, pair.other.0];
        swarms.sort_unstable();
        if swarms.contains(&ours) && warned_of.len() < MAX_WARNINGS && warned_of.insert(swarms) {
            tracing::warn!("{}. {}", report::namesakes::text(pair), report::namesakes::advice(pair));
        }
    }
}

/// Why this node waits for another one.
fn found(other: &Registration) -> Option<NodeEvent> {
    let reason = match other.stage {
        RegisteredStage::Member(_) => "it does not answer",
        RegisteredStage::Creating => "it is still looking for other nodes",
        RegisteredStage::Protocol6 => roundtable_net::TOO_OLD,
        RegisteredStage::Looking => return None,
    };
    let address = other.addresses.first().cloned().unwrap_or_default();
    Some(NodeEvent::Busy { address, reason: reason.to_owned() })
}
