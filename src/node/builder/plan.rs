//! The second step of a start: decides what the options leave open, such as the secret, the reach and the seeds.
//!
//! Nodes of one machine that start together must agree on a secret, and on which of them creates the swarm. So this step
//! also registers the node in the machine's runtime directory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::RuntimeDirectory;
use super::directory::{Directory, warn_unless_private};
use super::secret::ChosenSecret;
use super::start::Start;
use crate::protocol::{Creation, Seeds, TakesData};
use crate::reach::Reach;
use crate::services::Programs;
use roundtable_client::StartError;
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_core::time::Clock;
use roundtable_net::canonical;
use roundtable_net::rendezvous::{Registered, RegisteredStage, Registration, Rendezvous, may_create};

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
}

impl Start {
    pub(super) async fn decide(&self, directory: &Directory) -> Result<Plan, StartError> {
        let seeds = self.seeds();
        let (registration, secret) = match self.rendezvous() {
            Some(rendezvous) => {
                let (registered, secret) = self.register(&rendezvous, directory).await;
                (registered.map(|registered| (rendezvous, registered)), secret)
            }
            None => (None, self.choose_secret(&[]).secret),
        };
        let takes_later_secret =
            self.history.membership.is_none() && secret.is_some() && self.leaves_secret_to_machine();
        let programs =
            Programs::new(&self.options.programs)?.offering(self.options.offers.clone(), secret.is_none())?;
        let reach = self.choose_reach(secret.is_some());
        Ok(Plan { seeds, secret, takes_later_secret, registration, programs: Arc::new(programs), reach })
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
        let directory = match &self.options.runtime_directory {
            RuntimeDirectory::None => return None,
            RuntimeDirectory::Default => None,
            RuntimeDirectory::At(directory) => Some(directory.clone()),
        };
        Rendezvous::open(directory)
            .inspect(|rendezvous| rendezvous.apart().into_iter().for_each(warn_unless_private))
            .inspect_err(|error| tracing::warn!(%error, "no runtime directory: local commands will not find this node"))
            .ok()
    }

    /// Registers the node in the runtime directory, and chooses its secret. Nodes do this one after the other, so that
    /// those that start together have the same secret and one creates the swarm.
    async fn register(
        &self,
        rendezvous: &Rendezvous,
        directory: &Directory,
    ) -> (Option<Registered>, Option<Secret>) {
        let options = &self.options;
        let lock = rendezvous.lock(&directory.swarm, LOCK_TIMEOUT).await;
        let others = rendezvous.nodes(&directory.swarm);
        let ChosenSecret { secret, is_made_up } = self.choose_secret(&others);
        let has_joined_before = self.history.last_start.as_ref().is_some_and(|start| !start.join.is_empty());
        let mut registration = Registration {
            swarm: directory.swarm.clone(),
            node: directory.identity.node_id().to_string(),
            addresses: Vec::new(),
            secret: secret.as_ref().map(|secret| Hidden(secret.to_text())),
            is_secret_made_up: is_made_up,
            stage: self.swarm_id().map_or(RegisteredStage::Looking, RegisteredStage::Member),
            is_invited: !options.join.is_empty() || has_joined_before,
            is_transient: options.weight == Some(0) || options.data_dir.is_none() && !options.owns_process,
            has_data_on_disk: options.weight != Some(0) && options.data_dir.is_some(),
            started_in: options.started_in,
            client_ports: Vec::new(),
            reached: BTreeMap::new(),
        };
        let beside: Vec<_> = others.into_iter().filter(|other| other.is_beside(&registration)).collect();
        if self.swarm_id().is_none() && self.creates() && matches!(lock, Ok(Some(_))) && may_create(&beside) {
            registration.stage = RegisteredStage::Creating;
        }
        let registered = rendezvous.register(registration);
        let registered = registered
            .inspect_err(|error| tracing::warn!(%error, "local commands will not find this node"))
            .ok();
        (registered, secret)
    }

    /// The id of the swarm of which the node is a member already.
    pub(super) fn swarm_id(&self) -> Option<SwarmId> {
        self.history.membership.as_ref().map(|kept| kept.resume.swarm)
    }

    pub(super) fn takes_data(&self) -> TakesData {
        match self.options.owns_process {
            _ if self.options.weight.is_some() || self.options.data_dir.is_some() => TakesData::Always,
            true => TakesData::UnlessOnThreeDisks,
            false => TakesData::UnlessOnDisks,
        }
    }

    /// Whether the node may create the swarm. After it has left one, it waits for that.
    pub(super) fn creation(&self, is_registered: bool) -> Creation {
        if self.history.departure.is_some() && self.history.missing_backup.is_none() {
            return Creation::Never;
        }
        self.creation_if_new(is_registered)
    }

    /// Whether the node might create the swarm if it had never left one.
    pub(super) fn creation_if_new(&self, is_registered: bool) -> Creation {
        if self.history.missing_backup.is_some() {
            return Creation::AtOnce;
        }
        if self.options.only_joins {
            return Creation::Never;
        }
        if let Some(nodes) = self.options.expect
            && self.tickets.iter().all(|ticket| ticket.swarm.is_none())
        {
            return Creation::Expecting(nodes.get());
        }
        match is_registered {
            _ if !self.options.join.is_empty() => Creation::Never,
            true => Creation::WhenAllowed,
            false => Creation::Free,
        }
    }

    /// Whether the node creates the swarm if no other node of this machine does.
    pub(super) fn creates(&self) -> bool {
        let options = &self.options;
        let only_joins = options.only_joins || self.history.departure.is_some();
        options.join.is_empty() && options.expect.is_none() && options.weight != Some(0) && !only_joins
    }

    /// Which swarms the node may join. One that expects others may have only its own address, so it takes any.
    pub(super) fn meant_swarms(&self, has_secret: bool) -> Seeds {
        if self.options.join.is_empty() || self.creation(false) != Creation::Never {
            return Seeds::default();
        }
        Seeds::given(self.tickets.iter().filter_map(|ticket| ticket.swarm).collect(), has_secret, Clock.now())
    }

    /// How long to look for a swarm before creating one.
    pub(super) fn discovery_window(&self, reach: &Reach, is_registered: bool) -> Duration {
        // The runtime directory shows all nodes that this one can reach: don't wait for others.
        let sees_all = is_registered && *reach == Reach::ThisMachine && self.mdns() != Some(true);
        if sees_all && self.options.expect.is_none() { Duration::ZERO } else { self.options.discovery_window }
    }

    pub(super) fn has_mdns(&self, reach: &Reach) -> bool {
        self.mdns().unwrap_or(*reach == Reach::Lan)
    }
}
