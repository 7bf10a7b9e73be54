//! The swarm that a node is started for, and what its arrival there means for commands.
//!
//! Without `--swarm`, that is `default`, so that a plain `up` can begin a swarm beside one with another name. Only
//! `login --use` leads it to the data of another.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Up;
use crate::connect::Target;
use crate::connect::arrival::{Start, arrive};
use crate::connect::choice::Source;
use crate::connect::known::{Known, Swarm};
use crate::machine::state;
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use roundtable_client::connection::rendezvous::{RegisteredStage, Registration, Rendezvous};
use roundtable_client::net::Secret;
use roundtable_core::id::SwarmId;
use roundtable_node::{DEFAULT_SWARM, Node};

/// How long a node may take to register the swarm that it has entered. It fails if the runtime directory is full.
const REGISTER_LIMIT: Duration = Duration::from_secs(2);
const REGISTER_POLL: Duration = Duration::from_millis(5);

/// What was known of the swarms before the node's start.
#[derive(Debug, Default)]
pub(super) struct Meant {
    /// The swarm to continue, if several here have its name.
    pub(super) id: Option<SwarmId>,
    /// The secret of that swarm, if a node of it runs here.
    pub(super) secret: Option<Secret>,
    is_by_id: bool,
    current: Option<Swarm>,
    /// The swarm that the node has entered last.
    entered: Cell<Option<SwarmId>>,
}

impl Up {
    /// Chooses the node's swarm. Returns the options with its name.
    pub(super) fn choose_swarm(&mut self, target: &Target) -> Result<Target, Failure> {
        let known = target.known();
        let has_directory =
            |swarm: &&Swarm| swarm.directories.iter().any(|it| it.parent() == state::directory().as_deref());
        let continues = self.join.is_empty() && self.data_dir.is_none() && !self.in_memory;
        let follows = continues && target.sources.swarm == Source::Unset && known.is_fixed();
        let named = known.meant(Some(&target.swarm), None).ok().flatten();
        let is_by_id = named.is_some_and(|swarm| swarm.name != target.swarm);
        let unknown = Swarm::named(&target.swarm);
        let swarm =
            known.current().filter(|swarm| follows && has_directory(swarm)).or(named).unwrap_or(&unknown);
        target.adopt_swarm(swarm, &known);
        if is_by_id && self.join.is_empty() && swarm.nodes.is_empty() && swarm.directories.is_empty() {
            let message = format!(
                "not started: this machine has no node of the swarm {}; `roundtable up --join CODE` adds one",
                swarm.described()
            );
            return Err(Failure::new(Code::Usage, message));
        }
        if swarm.name != target.swarm && !is_by_id {
            note(&format!(
                "this node is for your current swarm {}; --swarm chooses another",
                swarm.described()
            ));
        } else if self.join.is_empty() && swarm.name != DEFAULT_SWARM && swarm.is_elsewhere() {
            note(&format!(
                "WARNING: a login makes no node a member of {}, so this one may create another swarm of that name; to join \
                 yours, start it with --join and a code of `roundtable invite`",
                swarm.described()
            ));
        }
        let is_saved = known.saved.as_ref().is_some_and(|saved| saved.swarm == swarm.id);
        let is_certain = is_by_id || (is_saved && continues && !self.new && has_directory(&swarm));
        let id =
            swarm.id.filter(|_| is_certain && self.join.is_empty() && known.called(&swarm.name).len() > 1);
        let secret =
            swarm.nodes.first().and_then(Registration::secret).filter(|_| id.is_some() && !self.open);
        self.meant =
            Meant { id, secret, is_by_id, current: known.current().cloned(), entered: Cell::new(None) };
        Ok(Target { swarm: swarm.name.clone(), ..target.clone() })
    }

    /// Settles the current swarm after the node has entered one. Acts once for each swarm.
    pub(super) async fn arrive(&self, node: &Node, id: SwarmId, target: &Target) {
        registered(node, target).await;
        let left = self.meant.entered.replace(Some(id));
        if left == Some(id) {
            return;
        }
        let mut known = Known::read(target.runtime_dir.as_deref(), Some((node.id(), id)));
        if let Some(left) = left {
            known.dissolve(left);
        }
        let start = if self.service.is_some() || self.meant.is_by_id { Start::Aside } else { Start::Up };
        if let Some(ours) = known.with_id(id) {
            arrive(&known, self.meant.current.as_ref(), ours, start);
        }
        self.aim(node, target);
    }

    /// Lets advice and offered commands mean the node's swarm. The user may have switched to another one meanwhile.
    pub(super) fn aim(&self, node: &Node, target: &Target) {
        let Some(id) = self.meant.entered.get().or(node.swarm()) else {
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
    let (id, until) = (node.id().to_string(), Instant::now() + REGISTER_LIMIT);
    let Ok(rendezvous) = Rendezvous::open(target.runtime_dir.clone()) else { return };
    let is_behind = || {
        let nodes = rendezvous.nodes(node.swarm_name());
        nodes.iter().any(|it| it.node == id && !matches!(it.stage, RegisteredStage::Member(_)))
    };
    while is_behind() && Instant::now() < until {
        sleep(REGISTER_POLL).await;
    }
}
