//! What the start of a node, and its arrival in a swarm, mean for commands.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Up;
use super::as_service::OwnService;
use super::plan::{MeantSwarm, Purpose};
use super::start::NodeRun;
use crate::connect::Target;
use crate::connect::current::{Arrival, Succession};
use crate::connect::known::{Known, Swarm};
use crate::local::state;
use crate::output::exit::Failure;
use crate::output::render::note;
use roundtable_core::id::SwarmId;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::rendezvous::{RegisteredStage, Rendezvous};
use roundtable_node::Node;
use roundtable_node::internal::account::has_unreadable_directory;

/// How long a node may take to register the swarm that it has entered. It fails if the runtime directory is full.
const REGISTER_LIMIT: Duration = Duration::from_secs(2);
const REGISTER_POLL: Duration = Duration::from_millis(5);

impl Up {
    /// Chooses the node's swarm, and aims advice at it.
    pub(super) fn choose_swarm(&self, target: &Target) -> Result<MeantSwarm, Failure> {
        let known = target.known();
        let state = state::directory();
        let of_sandbox = Sandbox::current().filter(|_| self.join.is_empty()).map(|sandbox| sandbox.swarm());
        let meant = MeantSwarm::of(
            &known,
            target.given_swarm().or(of_sandbox.as_deref()),
            Purpose::Node { up: self, state: state.as_deref() },
        )?;
        target.adopt_swarm(&meant.swarm, &known);
        meant.note.as_deref().inspect(|text| note(text));
        known.pin();
        Ok(meant)
    }
}

impl NodeRun<'_> {
    /// Whether the node runs on an account that also runs commands.
    pub(super) fn has_account(&self) -> bool {
        !self.service.as_ref().is_some_and(OwnService::is_of_package)
    }

    /// Settles the current swarm after the node has entered one. Acts once for each swarm.
    pub(super) async fn arrive(&self, node: &Node, id: SwarmId, target: &Target) {
        registered(node, target).await;
        let left = self.entered.replace(Some(id));
        if left == Some(id) {
            return;
        }
        let mut known = Known::read(target.runtime_dir.as_deref(), Some((node.id(), id)));
        if let Some(left) = left {
            known.dissolve(left);
        }
        let arrival =
            Arrival::Node { replaces: left.or_else(|| self.set_aside()), succession: self.succession(id) };
        let ours = known.with_id(id).filter(|_| self.has_account());
        let news = ours.and_then(|ours| known.note_arrival(ours, arrival));
        if let Some(news) = news.filter(|_| self.service.is_none() && !self.plan.meant.is_by_id) {
            note(&news);
        }
        self.aim(node, target);
    }

    /// The current swarm, if `--new` has set its data aside.
    fn set_aside(&self) -> Option<SwarmId> {
        let is_set_aside = |swarm: &&Swarm| self.plan.new && swarm.directories.iter().any(|it| !it.exists());
        self.plan.meant.current.as_ref().filter(is_set_aside)?.id
    }

    /// Whether the swarm that the node has entered may replace a current swarm that is gone.
    fn succession(&self, entered: SwarmId) -> Succession {
        if self.plan.meant.on_disk.contains(&entered) || has_unreadable_directory() {
            Succession::Never
        } else if self.plan.begins_anew || !self.plan.join.is_empty() {
            Succession::Always
        } else {
            Succession::IfLocal
        }
    }

    /// The node has left its swarm, because a client has asked for that.
    pub(super) fn depart(&self, node: &Node, target: &Target) {
        target.known().give_up(node.swarm_name(), self.entered.get());
    }

    /// Lets advice and offered commands mean the node's swarm. The user may have switched to another one meanwhile.
    pub(super) fn aim(&self, node: &Node, target: &Target) {
        let Some(id) = self.entered.get().or(node.swarm()) else {
            if node.swarm_name() != target.swarm {
                target.adopt_swarm(&Swarm::named(node.swarm_name()), &target.known());
            }
            return;
        };
        let known = Known::read(target.runtime_dir.as_deref(), Some((node.id(), id)));
        target.adopt_swarm(known.with_id(id).unwrap_or(&Swarm::named(node.swarm_name())), &known);
    }
}

/// Waits until the registration of a member shows its swarm. Commands find the node only from then on.
async fn registered(node: &Node, target: &Target) {
    let id = node.id().to_string();
    let until = Instant::now() + REGISTER_LIMIT;
    let Ok(rendezvous) = Rendezvous::open(target.runtime_dir.clone()) else { return };
    let is_behind = || {
        let nodes = rendezvous.nodes(node.swarm_name());
        nodes.iter().any(|it| it.node == id && !matches!(it.stage, RegisteredStage::Member(_)))
    };
    while is_behind() && Instant::now() < until {
        sleep(REGISTER_POLL).await;
    }
}
