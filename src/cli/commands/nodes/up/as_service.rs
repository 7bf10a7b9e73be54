//! `up` as the node of a service.
//!
//! **A boot never creates a second swarm**, which would grant the locks of the first. Once the record names a swarm, the
//! node only resumes or joins. It waits while its disk is missing, and stays down after it has left or was expelled.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;

use super::notify;
use super::plan::Starter;
use crate::connect::Target;
use crate::output::exit::{Code, Failure};
use crate::output::render::note;
use crate::systemd::{End, Record, VARIABLE};
use roundtable_core::hidden::Hidden;
use roundtable_net::Ticket;
use roundtable_net::rendezvous::{Registered, Rendezvous};
use roundtable_node::internal::machine_id;
use roundtable_node::{Node, NodeEvent};

/// Pause between two looks at the disk, or at the node's registration.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The name of root's runtime directory.
const OF_ROOT: &str = "roundtable-0";

/// The service that has started this process.
#[derive(Debug)]
pub(super) struct OwnService {
    pub(super) directory: PathBuf,
    /// As it was at the start.
    pub(super) record: Record,
}

impl OwnService {
    /// Whether the package has made the service. Its node has a system account, whose home is the data directory.
    pub(super) fn is_of_package(&self) -> bool {
        self.record.unit.is_none()
    }

    /// Waits until the service's node may start. `None`: no service has started this process.
    pub(super) async fn wait(data_dir: Option<&Path>) -> Result<Option<Self>, Failure> {
        let Some(directory) = std::env::var_os(VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from)
        else {
            return Ok(None);
        };
        let mut told = String::new();
        loop {
            let why = if directory.exists() {
                let mut record = Record::read(&directory)?.unwrap_or_default();
                record.directory = data_dir.map(std::path::absolute).transpose()?;
                match record.obstacle() {
                    None => return Ok(Some(Self { directory, record })),
                    // After this exit code, systemd doesn't try again.
                    Some(why) if record.end.is_some() => return Err(Failure::new(Code::Usage, why)),
                    Some(why) => why,
                }
            } else {
                format!("the service's node waits for {}, which says what its swarm is", directory.display())
            };
            if why != told {
                note(&why);
                notify::waiting(&why);
                told = why;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The service whose data a node in a terminal continues with. Its next boot must know if that node leaves.
    pub(super) fn lending(data_dir: &Path, target: &Target) -> Option<Self> {
        let record = Record::find(&target.swarm, target.runtime_dir.as_deref()).ok()??;
        let is_lent = record.end.is_none() && record.directory == Some(std::path::absolute(data_dir).ok()?);
        Some(Self { directory: record.saved_in.clone().filter(|_| is_lent)?, record })
    }

    pub(super) fn starter(&self) -> Starter {
        Starter::Service {
            record: Box::new(self.record.clone()),
            has_data: self.record.swarm_on_disk().is_some(),
        }
    }

    /// Saves what an event means for the next boot.
    pub(super) fn note(&self, node: &Node, event: &NodeEvent) {
        let end = match event {
            NodeEvent::Left => Some(End::Left),
            NodeEvent::Expelled => Some(End::Expelled),
            NodeEvent::Created(_)
            | NodeEvent::Joined(_)
            | NodeEvent::Resumed(_)
            | NodeEvent::SecretChanged => None,
            _ => return,
        };
        let saved = Record::read(&self.directory).ok().flatten();
        let old = saved.as_ref().unwrap_or(&self.record);
        let secret = node.ticket().parse::<Ticket>().ok().and_then(|ticket| ticket.secret);
        let swarm = match event {
            NodeEvent::Created(swarm) | NodeEvent::Joined(swarm) | NodeEvent::Resumed(swarm) => Some(*swarm),
            _ => old.swarm,
        };
        let record = Record {
            directory: self.record.directory.clone(),
            name: node.swarm_name().to_owned(),
            swarm,
            secret: secret.map(|secret| Hidden(secret.to_text())),
            reach: node.reach().clone(),
            machine: machine_id(),
            end,
            ..old.clone()
        };
        if saved.as_ref() != Some(&record)
            && let Err(error) = record.write(&self.directory)
        {
            note(&format!(
                "WARNING: cannot write {} ({error}), so the next boot won't know of this change",
                self.directory.display()
            ));
        }
    }
}

/// Keeps a copy of the registration of root's service in `/run`, for units with `PrivateTmp`. Released clients need the
/// original in `/tmp`.
pub(super) async fn register_outside_tmp(node: &Node, target: &Target) {
    let is_set = |name| std::env::var_os(name).is_some();
    if !is_set(VARIABLE)
        || is_set("XDG_RUNTIME_DIR")
        || target.runtime_dir.is_some()
        || !crate::local::state::is_root()
    {
        return;
    }
    let open = |parent: &Path| Rendezvous::open(Some(parent.join(OF_ROOT)));
    let (Ok(usual), Ok(outside)) = (open(&std::env::temp_dir()), open(crate::os::places::RUN.as_ref()))
    else {
        return;
    };
    let id = node.id().to_string();
    let mut copy = None::<Registered>;
    loop {
        // After a failure, the next round tries again.
        match (usual.nodes(node.swarm_name()).into_iter().find(|it| it.node == id), &mut copy) {
            (Some(original), Some(copy)) => drop(copy.update(|it| *it = original)),
            (original, _) => copy = original.and_then(|it| outside.register(it).ok()),
        }
        sleep(POLL_INTERVAL).await;
    }
}
