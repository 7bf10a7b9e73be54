//! The second step of a start: decides what the options leave open, such as the secret, the reach and the seeds.
//!
//! Nodes of one machine that start together must agree on a secret, and on which of them creates the swarm. So this step
//! also registers the node in the machine's runtime directory.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::directory::{Directory, warn_unless_private};
use super::secret::ChosenSecret;
use super::steps::Start;
use crate::data::account::{data_directories, without_tests};
use crate::machine::reach::{Reach, is_on_network};
use crate::services::Programs;
use roundtable_client::StartError;
use roundtable_client::connection::bound_to;
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_core::time::Clock;
use roundtable_net::canonical;
use roundtable_net::rendezvous::{Registered, RegisteredStage, Registration, Rendezvous, may_create};
use roundtable_protocol::{Creation, Seeds, TakesData};

/// How long to wait for the lock of the runtime directory. Other nodes hold it only for a moment.
const LOCK_TIMEOUT: Duration = Duration::from_secs(15);

/// What a start has decided before it opens the ports.
pub(super) struct Plan {
    /// The addresses to dial.
    pub(super) seeds: Vec<String>,
    /// `None`: the swarm is open.
    pub(super) secret: Option<Secret>,
    /// Whether the node takes the secret of a swarm that starts on this machine later.
    pub(super) takes_later_secret: bool,
    /// The runtime directory, and the node's entry in it. `None`: local commands won't find the node.
    pub(super) registration: Option<(Rendezvous, Registered)>,
    pub(super) programs: Arc<Programs>,
    pub(super) reach: Reach,
    /// The directory of a stopped node that keeps this one from creating a swarm.
    pub(super) namesake: Option<PathBuf>,
}

impl Start {
    pub(super) async fn decide(&mut self, directory: &Directory) -> Result<Plan, StartError> {
        let seeds = self.seeds();
        let rendezvous = self.rendezvous();
        // Nodes choose their secret and register one after the other, so that those that start together have the same
        // secret, and one creates the swarm.
        let (lock, others) = match &rendezvous {
            Some(here) => {
                (here.lock(&directory.swarm, LOCK_TIMEOUT).await.ok().flatten(), here.nodes(&directory.swarm))
            }
            None => (None, Vec::new()),
        };
        // The original may have registered since `claim_id`, if it has not taken the lock of its id, as 0.2.0 doesn't.
        let me = directory.identity.node_id();
        if let Some(data) = &directory.data
            && others.iter().any(|other| other.node == me.to_string())
        {
            return Err(StartError::already_runs(me, data.path().to_owned()));
        }
        let apart = rendezvous.as_ref().and_then(Rendezvous::apart);
        let chosen = self.choose_secret(&without_tests(others.clone(), apart));
        let reach = self.choose_reach(chosen.secret.is_some());
        self.note_secret(&chosen, &reach);
        let mut registration = self.registration(directory, &chosen);
        let beside: Vec<_> = others.into_iter().filter(|other| other.is_beside(&registration)).collect();
        let is_first = self.swarm_id().is_none() && self.creates() && may_create(&beside);
        if is_first && lock.is_some() {
            registration.stage = RegisteredStage::Creating;
        }
        let namesake = rendezvous
            .as_ref()
            .and_then(|here| self.namesake(&directory.swarm, &chosen, here.apart(), data_directories));
        // Any other node may still find its swarm.
        let is_certain = chosen.is_made_up || !is_on_network(&reach) || self.history.missing_backup.is_some();
        if let Some(path) = namesake.clone().filter(|_| is_first && is_certain) {
            return Err(StartError::name_taken(&directory.swarm, path));
        }
        let registration = rendezvous.and_then(|here| match here.register(registration) {
            Ok(registered) => Some((here, registered)),
            Err(error) => {
                tracing::warn!(%error, "local commands will not find this node");
                None
            }
        });
        drop(lock);
        let secret = chosen.secret;
        let takes_later_secret =
            self.history.membership.is_none() && secret.is_some() && self.leaves_secret_to_machine();
        let programs =
            Programs::new(&self.options.programs)?.offering(self.options.offers.clone(), secret.is_none())?;
        Ok(Plan {
            seeds,
            secret,
            takes_later_secret,
            registration,
            programs: Arc::new(programs),
            reach,
            namesake,
        })
    }

    /// The addresses to dial. Without the option `join`, these are the names of the last start and the addresses of a
    /// former swarm: all members may have moved meanwhile.
    fn seeds(&self) -> Vec<String> {
        if !self.options.join.is_empty() {
            return self.join_addresses.clone();
        }
        let earlier = self.history.last_start.iter().flat_map(|start| &start.join);
        let earlier = earlier.filter_map(|Hidden(text)| canonical(text).ok());
        let names = earlier.filter(|address| address.starts_with("/dns"));
        names.chain(self.former_swarm().into_iter().flat_map(|former| former.addresses.clone())).collect()
    }

    /// Opens the runtime directory, if the node uses one.
    fn rendezvous(&self) -> Option<Rendezvous> {
        self.options
            .runtime_directory
            .open()?
            .inspect(|rendezvous| rendezvous.apart().into_iter().for_each(warn_unless_private))
            .inspect_err(|error| tracing::warn!(%error, "no runtime directory: local commands will not find this node"))
            .ok()
    }

    /// What the node tells the other processes of this machine, before it listens.
    fn registration(&self, directory: &Directory, chosen: &ChosenSecret) -> Registration {
        let options = &self.options;
        let has_joined_before = self.history.last_start.as_ref().is_some_and(|start| !start.join.is_empty());
        Registration {
            swarm: directory.swarm.clone(),
            node: directory.identity.node_id().to_string(),
            addresses: Vec::new(),
            secret: chosen.secret.as_ref().map(|secret| Hidden(secret.to_text())),
            is_secret_made_up: chosen.is_made_up,
            stage: self.swarm_id().map_or(RegisteredStage::Looking, RegisteredStage::Member),
            is_invited: !options.join.is_empty() || has_joined_before,
            is_transient: options.weight == Some(0) || options.data_dir.is_none() && !options.owns_process,
            has_data_on_disk: options.weight != Some(0) && options.data_dir.is_some(),
            client_ports: Vec::new(),
            reached: BTreeMap::new(),
        }
    }

    /// The id of the swarm of which the node is a member already.
    pub(super) fn swarm_id(&self) -> Option<SwarmId> {
        self.history.membership.as_ref().map(|kept| kept.resume.swarm)
    }

    pub(super) fn takes_data(&self) -> TakesData {
        let is_meant_to = self.options.weight.is_some() || self.options.data_dir.is_some();
        if is_meant_to { TakesData::Always } else { TakesData::UnlessOnDisks }
    }

    /// Which swarms the node may join. One that expects others may have only its own address, so it takes any.
    pub(super) fn meant_swarms(&self, has_secret: bool) -> Seeds {
        if self.options.join.is_empty() || self.creation(false) != Creation::Never {
            return Seeds::default();
        }
        let named = self.tickets.iter().filter_map(|ticket| ticket.swarm).collect();
        let seeds = Seeds::given(named, has_secret, Clock.now());
        // A node that has its swarm ignores the ids of tickets.
        if self.swarm_id().is_some() { seeds } else { seeds.bound_to(bound_to(&self.tickets)) }
    }

    /// How long to look for a swarm before creating one.
    pub(super) fn discovery_window(&self, reach: &Reach, is_registered: bool) -> Duration {
        // The runtime directory shows all nodes that this one can reach: don't wait for others.
        let sees_all = is_registered && *reach == Reach::ThisMachine && self.mdns() != Some(true);
        if sees_all && !matches!(self.creation(true), Creation::Expecting(_)) {
            Duration::ZERO
        } else {
            self.options.discovery_window
        }
    }

    pub(super) fn has_mdns(&self, reach: &Reach) -> bool {
        self.mdns().unwrap_or(*reach == Reach::Lan)
    }
}
