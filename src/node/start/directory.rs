//! The first step of a start: opens the data directory, and reads what it says about earlier runs.

use std::path::Path;

use super::LoadProgressCallback;
use super::joining::Departure;
use super::steps::Start;
use crate::data::restoring::missing_backup;
use crate::data::{LastStart, NodeDirectory, OpenedData, PreviousSwarm};
use roundtable_client::StartError;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_core::os;
use roundtable_net::Identity;
use roundtable_net::future::spawn_blocking;
use roundtable_storage::StoreConfig;

/// The opened data directory, and who the node is by it.
pub(super) struct Directory {
    /// `None`: the node keeps its data in memory.
    pub(super) data: Option<NodeDirectory>,
    pub(super) identity: Identity,
    /// The name of the node's swarm.
    pub(super) swarm: String,
}

/// What a data directory says about the node's earlier runs.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The swarm of which the node is still a member, with its replicas.
    pub(super) membership: Option<PreviousSwarm>,
    /// The node's leave from the swarm that it now looks for.
    pub(super) departure: Option<Departure>,
    /// The backup that the node has yet to restore.
    pub(super) missing_backup: Option<u128>,
    /// How the node was last started in that swarm.
    pub(super) last_start: Option<LastStart>,
    /// The addresses that it announced then, unless the options replace them.
    pub(super) announced: Vec<String>,
}

impl Start {
    /// Opens the data directory, if there is one, and fills [`Start::history`].
    pub(super) async fn read_directory(&mut self, store: StoreConfig) -> Result<Directory, StartError> {
        let (data, identity) = match self.open_data(store).await? {
            Some(OpenedData { data, identity, swarm }) => {
                self.history.membership = swarm;
                (Some(data), identity)
            }
            None => (None, Identity::generate()),
        };
        self.history.missing_backup = missing_backup(self.options.data_dir.as_deref(), self.options.backup)?;
        self.redeem_code().await?;
        self.history.departure = data.as_ref().and_then(|data| self.departure(data));
        let swarm = self.swarm_name()?;
        if let Some(data) = &data
            && (self.history.membership.is_some() || self.former_swarm().is_some())
        {
            self.history.last_start = data.last_start();
            if self.resumed_start().is_some() && self.options.announce.is_empty() {
                self.history.announced = data.last_announced();
            }
        }
        Ok(Directory { data, identity, swarm })
    }

    /// Opens the data directory, if there is one.
    async fn open_data(&self, store: StoreConfig) -> Result<Option<OpenedData>, StartError> {
        let Some(path) = self.options.data_dir.clone() else { return Ok(None) };
        if self.options.backup.is_some() {
            // To open a directory changes it.
            missing_backup(Some(&path), self.options.backup)?;
        }
        let on_loading = self.options.on_loading.clone();
        let open = move || {
            NodeDirectory::open(&path, store, |progress| {
                if let Some(LoadProgressCallback(report)) = &on_loading {
                    report(progress);
                }
            })
        };
        match spawn_blocking(open).await {
            Ok(Ok(OpenedData { swarm: Some(kept), .. }))
                if self.options.weight == Some(0) && !kept.resume.stored.replicas.is_empty() =>
            {
                Err(StartError::HoldsData)
            }
            Ok(found) => {
                let mut found = found?;
                warn_unless_private(found.data.path());
                found.data.note_leave_of(found.identity.node_id());
                Ok(Some(found))
            }
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
    }

    /// The name of the swarm: that of the data directory, else of a ticket, else as configured.
    fn swarm_name(&self) -> Result<String, StartError> {
        if let Some(former) = self.former_swarm() {
            return Ok(former.name.clone());
        }
        let requested = self.tickets.first().map_or(&self.options.swarm, |ticket| &ticket.name).clone();
        match &self.history.membership {
            Some(kept) if kept.name != requested && requested != DEFAULT_SWARM => {
                Err(StartError::OtherSwarmKept { kept: kept.name.clone(), swarm: requested })
            }
            Some(kept) => Ok(kept.name.clone()),
            // Refuse this only for a new swarm: earlier versions allowed such names, and those swarms must go on.
            None if self.options.join.is_empty() && requested.contains(char::is_control) => {
                Err(StartError::Name(format!(
                    "the swarm's name {requested:?} has control characters. Choose another."
                )))
            }
            None => Ok(requested),
        }
    }

    /// The last start, if the node takes over its network options. It does unless the option `reach` is set.
    fn resumed_start(&self) -> Option<&LastStart> {
        self.history.last_start.as_ref().filter(|_| self.options.reach.is_none())
    }

    /// The option `mdns`, or else that of the last start.
    pub(super) fn mdns(&self) -> Option<bool> {
        self.options.mdns.or_else(|| self.resumed_start()?.mdns)
    }

    /// The option `announce`, or else that of the last start.
    pub(super) fn announced(&self) -> &[String] {
        if self.options.announce.is_empty() { &self.history.announced } else { &self.options.announce }
    }
}

/// Warns if the system doesn't keep other users out of a directory with the secret.
pub(super) fn warn_unless_private(directory: &Path) {
    if !os::keeps_private(directory) {
        tracing::warn!(
            "{} is outside your profile, so its rights are your job. It has the swarm's secret: let no other user read \
             or change it, or choose a directory below %LOCALAPPDATA%.",
            directory.display()
        );
    }
}
