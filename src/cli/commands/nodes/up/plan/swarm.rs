//! The swarm that `up` and `service` mean.
//!
//! Without `--swarm`, a new node is for `default`, so that a plain `up` can begin a swarm beside one with another name. Only
//! `login --use` leads it to the data or the service of another.

use std::path::Path;

use super::Up;
use crate::connect::known::{Known, Swarm, marked_id};
use crate::output::exit::{Code, Failure};
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_core::access::Secret;
use roundtable_core::id::SwarmId;
use roundtable_net::rendezvous::Registration;

/// What a swarm is chosen for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// `up`, whose default directories are below `state`.
    Node {
        up: &'a Up,
        state: Option<&'a Path>,
    },
    Install,
    /// The other commands of `service`.
    Control,
}

/// A swarm, as it was known before the node's start.
#[derive(Debug, Clone, Default)]
pub(crate) struct MeantSwarm {
    pub(crate) swarm: Swarm,
    /// The swarm to continue, if several here have its name.
    pub(crate) id: Option<SwarmId>,
    /// The secret of that swarm, if a node of it runs here.
    pub(crate) secret: Option<Secret>,
    pub(crate) is_by_id: bool,
    /// The current swarm at that time.
    pub(crate) current: Option<Swarm>,
    /// The swarms that had a data directory here at that time.
    pub(crate) on_disk: Vec<SwarmId>,
    /// What the user must know of this choice.
    pub(crate) note: Option<String>,
}

impl Purpose<'_> {
    /// Whether the node would continue with a default directory of this swarm.
    fn continues(self, swarm: &Swarm) -> bool {
        let Self::Node { up, state } = self else { return false };
        let takes_default = up.join.is_empty() && up.data_dir.is_none() && !up.in_memory;
        takes_default && swarm.directories.iter().any(|it| it.parent() == state)
    }

    /// Whether a command without `--swarm` means the current swarm.
    fn follows(self, current: &Swarm, known: &Known) -> bool {
        match self {
            Self::Node { .. } => known.is_fixed() && self.continues(current),
            Self::Install => known.is_fixed() && current.service.is_some(),
            Self::Control => known.is_fixed() || current.service.is_some(),
        }
    }
}

impl MeantSwarm {
    /// `given` is the name or the id behind `--swarm`.
    pub(crate) fn of(known: &Known, given: Option<&str>, purpose: Purpose<'_>) -> Result<Self, Failure> {
        let text = given.unwrap_or(DEFAULT_SWARM);
        let named = match purpose {
            // A node continues with the data of the current swarm, also while another swarm of that name runs.
            Purpose::Node { .. } => known
                .current()
                .filter(|current| current.name == text && purpose.continues(current))
                .or_else(|| known.meant(Some(text), None).ok().flatten()),
            Purpose::Install | Purpose::Control => {
                known.called(text).into_iter().min_by_key(|it| it.service.is_none())
            }
        };
        if named.is_none() && marked_id(text).is_some() {
            return Err(without_node(text));
        }
        let followed = known.current().filter(|current| given.is_none() && purpose.follows(current, known));
        let swarm = followed.or(named).cloned().unwrap_or_else(|| Swarm::named(text));
        let is_by_id = named.is_some_and(|it| it.name != text);
        let current = known.current().cloned();
        let on_disk = known.swarms.iter().filter(|it| it.is_on_disk).filter_map(|it| it.id).collect();
        let up = match purpose {
            Purpose::Node { up, .. } if up.join.is_empty() => up,
            _ => return Ok(Self { swarm, is_by_id, current, on_disk, ..Self::default() }),
        };
        let described = swarm.described();
        if is_by_id && swarm.nodes.is_empty() && swarm.directories.is_empty() {
            return Err(without_node(&described));
        }
        let note = if swarm.name != text && !is_by_id {
            Some(format!("this node is for your current swarm {described}. To choose another, give --swarm."))
        } else if swarm.name != DEFAULT_SWARM && swarm.is_elsewhere() {
            Some(format!(
                "WARNING: a login makes no node a member of {described}, so this one may create another swarm of that name. \
                 To join yours, start it with --join and a code of `roundtable invite`."
            ))
        } else {
            None
        };
        let is_certain =
            is_by_id || (current.as_ref() == Some(&swarm) && !up.new && purpose.continues(&swarm));
        let id = swarm.id.filter(|_| is_certain && known.called(&swarm.name).len() > 1);
        let is_chosen = (is_by_id || current.as_ref() == Some(&swarm)) && known.called(&swarm.name).len() > 1;
        let secret = swarm.nodes.first().and_then(Registration::secret).filter(|_| is_chosen && !up.open);
        Ok(Self { swarm, id, secret, is_by_id, current, on_disk, note })
    }
}

fn without_node(swarm: &str) -> Failure {
    let message = format!(
        "not started: this machine has no node of the swarm {swarm}. To add one, run `roundtable up --join CODE`."
    );
    Failure::new(Code::Usage, message)
}
