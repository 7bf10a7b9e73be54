//! The saved record of this machine's node: the one that systemd starts at boot.
//!
//! `service install` writes the options into the record, and derives the unit from it. The running node adds its swarm,
//! and why it has ended for good. All other commands only read it. The record is outside the data directory, so it
//! still names the swarm while the disk is missing.

mod older;
pub(crate) mod unit;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::local::directories::LOCK_FILE;
use crate::local::state;
use crate::os;
use crate::os::places::{OF_PACKAGE, RUN, SYSTEM_UNITS};
use crate::output::advice::followed_by;
use crate::output::exit::{Code, Failure};
use crate::output::render::{note, visible};
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::SwarmId;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::rendezvous::swarms_here;
use roundtable_net::rendezvous::{RegisteredStage, Rendezvous};
use roundtable_node::Reach;
use roundtable_node::internal::{DataDirInfo, machine_id};

/// The variable by which a unit tells its node where the record is.
pub(crate) const VARIABLE: &str = "ROUNDTABLE_SERVICE_DIR";
/// The record, in the directory of its service.
const FILE: &str = "record.json";
/// The service's copy of the binary, in the same directory.
pub(crate) const BINARY_FILE: &str = "roundtable";
/// The secret that the service was given.
pub(crate) const SECRET_FILE: &str = "secret";
/// Begins the name of each ticket that the service was given. A number follows.
pub(crate) const TICKET_PREFIX: &str = "ticket-";
/// Pause between two looks for a node that is starting.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What is known of a service's node, whether it runs or not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// The unit that `service install` wrote; `None`: the package's, which has its options in variables.
    pub(crate) unit: Option<PathBuf>,
    /// The options of `up`, each as `--name` or `--name=value`.
    pub(crate) options: Vec<String>,
    /// The lines of the unit that give offered commands their directory and `PATH`.
    pub(crate) surroundings: String,
    /// The data directory; `None`: the node runs in memory.
    pub(crate) directory: Option<PathBuf>,
    /// The name of the swarm.
    pub(crate) name: String,
    /// `None`: the node has never been in a swarm, so it may still create one.
    pub(crate) swarm: Option<SwarmId>,
    /// It was installed with `--new`, so it may create that swarm alone, and next to other data of its name.
    pub(crate) is_new: bool,
    pub(crate) secret: Option<Hidden<String>>,
    pub(crate) reach: Reach,
    /// The id of the machine that runs the service. Several machines may share a home directory.
    pub(crate) machine: Option<String>,
    pub(crate) end: Option<End>,
    /// The directory that it was read from.
    #[serde(skip)]
    pub(crate) saved_in: Option<PathBuf>,
}

/// Why a node stays down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum End {
    Left,
    Expelled,
}

/// The directory with the record, the tickets and the secret of this user's service with this unit.
pub(crate) fn directory(unit: &str) -> Option<PathBuf> {
    Some(state::directory()?.join(unit))
}

/// Deletes the files of a service, and its directory unless that has others, such as a data directory.
pub(crate) fn remove_files(directory: &Path) -> io::Result<()> {
    let files = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    let is_of_service = |name: &str| {
        [FILE, BINARY_FILE, SECRET_FILE, crate::local::settings::FILE, crate::local::link_file::OF_SERVICE]
            .contains(&name)
            || name.strip_prefix(TICKET_PREFIX).is_some_and(|number| number.parse::<u32>().is_ok())
    };
    for file in files {
        let file = file?;
        if is_of_service(state::finished_name(&file.file_name().to_string_lossy()))
            && !file.file_type()?.is_dir()
        {
            fs::remove_file(file.path())?;
        }
    }
    // It stays if it has other files, or is a link or a mount.
    drop(fs::remove_dir(directory));
    Ok(())
}

impl Record {
    /// Whether a node of the service's swarm runs on this machine.
    pub(crate) fn is_in_swarm(&self) -> bool {
        let running = swarms_here(self.option("runtime-dir").map(Path::new), &self.name);
        running.iter().any(|swarm| self.swarm.is_none_or(|ours| ours == *swarm))
    }

    /// Says what becomes of the service, after a node on this machine has stopped or left.
    pub(crate) fn note_restart(mut self, end: Option<End>) {
        // The node may not have saved its end yet.
        self.end = self.end.or(end.filter(|_| !self.has_older_unit()));
        if !self.is_in_swarm() {
            note(&self.obstacle().unwrap_or_else(|| {
                format!(
                    "your service starts its node again at the next boot, or now with `{}`",
                    self.command("restart")
                )
            }));
        }
    }

    /// The service whose node is in a swarm of this name. Fails if the record of the unit for that name is damaged.
    pub(crate) fn find(swarm: &str, runtime_dir: Option<&Path>) -> Result<Option<Self>, Failure> {
        directory(&unit::name(swarm)).filter(|it| is_ours(it)).map(|it| Self::read(&it)).transpose()?;
        Ok(Self::of_this_machine().0.into_iter().find(|it| it.name == swarm && it.is_in(runtime_dir)))
    }

    /// Whether commands with this `--runtime-dir` find its node.
    pub(crate) fn is_in(&self, runtime_dir: Option<&Path>) -> bool {
        self.option("runtime-dir").map(PathBuf::from)
            == runtime_dir.and_then(|it| std::path::absolute(it).ok())
    }

    /// The directory with the node's [settings](crate::local::settings).
    pub(crate) fn home(&self) -> Option<&Path> {
        self.directory.as_deref().or(self.saved_in.as_deref())
    }

    /// This user's services on this machine, and why a record could not be read. A sandbox has none.
    pub(crate) fn of_this_machine() -> (Vec<Self>, Option<Failure>) {
        if Sandbox::current().is_some() {
            return (Vec::new(), None);
        }
        let state = state::directory();
        let units = unit::usual_directory();
        let entries = state.iter().chain(&units).filter_map(|it| fs::read_dir(it).ok()).flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let names: BTreeSet<String> = names.filter(|name| unit::is_name(name)).collect();
        let saved = |directory: &Path| if is_ours(directory) { Self::read(directory) } else { Ok(None) };
        let read = names.iter().map(|name| {
            let saved = state.as_ref().map_or(Ok(None), |state| saved(&state.join(name)))?;
            Ok(saved.or_else(|| Self::of_older_unit(&units.as_ref()?.join(name))))
        });
        let mut records = Vec::new();
        let mut damage = None;
        for record in read.chain([saved(Path::new(OF_PACKAGE))]) {
            match record {
                Ok(record) => records.extend(record),
                Err(failure) => damage = Some(failure),
            }
        }
        records.retain(|record| {
            record.unit.as_deref().is_none_or(Path::exists)
                && record.machine.clone().zip(machine_id()).is_none_or(|(theirs, ours)| theirs == ours)
        });
        (records, damage)
    }

    /// Reads the record in the directory of a service.
    pub(crate) fn read(directory: &Path) -> Result<Option<Self>, Failure> {
        let path = directory.join(FILE);
        match fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
            Ok(record) => Ok(Some(Self { saved_in: Some(directory.to_owned()), ..record })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Failure::other(format!(
                "nothing was changed: cannot read {} ({error}). Delete it, and install the service again.",
                path.display()
            ))),
        }
    }

    /// Replaces the record in the directory of a service, durably.
    pub(crate) fn write(&self, directory: &Path) -> io::Result<()> {
        state::write_private(&directory.join(FILE), &Hidden(serde_json::to_string_pretty(self)?))?;
        roundtable_core::os::sync_dir(directory)
    }

    /// The first value of an option.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find_map(|word| word.strip_prefix("--")?.strip_prefix(name)?.strip_prefix('='))
    }

    pub(crate) fn secret(&self) -> Option<Secret> {
        self.secret.as_ref()?.0.parse().ok()
    }

    /// Takes over the swarm that the data directory has, if any.
    pub(crate) fn learn_from_directory(&mut self) {
        if let Some(kept) = self.kept().filter(|kept| kept.swarm.is_some()) {
            self.swarm = kept.swarm;
            self.name = kept.swarm_name;
            self.machine = kept.machine;
            self.secret = kept.secret.map(|secret| Hidden(secret.to_text()));
        }
    }

    fn kept(&self) -> Option<DataDirInfo> {
        DataDirInfo::read(self.directory.as_ref()?).ok()
    }

    /// The swarm whose data is in the directory now.
    pub(crate) fn swarm_on_disk(&self) -> Option<SwarmId> {
        self.kept()?.swarm
    }

    /// Why the node must not start now, and what to do.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let anew = self.how_to_begin(" --join CODE");
        if let Some(end) = self.end {
            let what = match end {
                End::Left => "has left",
                End::Expelled => "was expelled from",
            };
            return Some(format!(
                "the service's node {what} its swarm, and stays down. To join as a new node, {anew}."
            ));
        }
        // `service install` creates the directory, but the package's node creates its own.
        let path = self.directory.as_ref().filter(|_| self.swarm.is_some() || self.unit.is_some())?;
        let found = match self.swarm_on_disk() {
            Some(other) if self.swarm.is_some_and(|ours| ours != other) => {
                format!("has another swarm, {other}")
            }
            // A node between two swarms has a directory without data. Only a missing disk also lacks the lock file.
            None if !path.join(LOCK_FILE).exists() => "is empty or missing".to_owned(),
            _ => return None,
        };
        Some(format!(
            "the service's node waits for its data, because {} {found}. Mount its disk. If the data is lost, \
             {anew}.",
            path.display()
        ))
    }

    /// What to tell a user who misses the node.
    pub(crate) fn advice(&self) -> String {
        self.obstacle().unwrap_or_else(|| {
            format!("`{}` shows why, and `{}` starts it", self.command("status"), self.command("restart"))
        })
    }

    /// The command that does `status` or `restart` for this service.
    pub(crate) fn command(&self, action: &str) -> String {
        match self.unit {
            None => format!("sudo systemctl {action} roundtable"),
            Some(_) => format!("roundtable service {action}"),
        }
    }

    /// How to give the service these options.
    pub(crate) fn how_to_set(&self, options: &str) -> String {
        match self.unit {
            Some(_) => format!("run `{} {options}`", self.command("install")),
            None => "set the variables in /etc/default/roundtable".to_owned(),
        }
    }

    /// How to let the service forget its swarm. `more`: further options, after a space.
    pub(crate) fn how_to_begin(&self, more: &str) -> String {
        match self.unit {
            Some(_) => self.how_to_set(&format!("--new{more}")),
            None => format!("delete {OF_PACKAGE}/{FILE}, and restart the service without old data"),
        }
    }

    /// Waits until commands find a node on this machine: systemd may be starting the service, or be about to.
    pub(crate) async fn wait_for_node(&self, limit: Duration) -> Result<(), Failure> {
        let here = Rendezvous::open(self.option("runtime-dir").map(PathBuf::from))?;
        let began = Instant::now();
        loop {
            let mut nodes = here.nodes(&self.name).into_iter().filter(|node| !node.addresses.is_empty());
            // An application that started before the service may have created a swarm of its own.
            let swarm = self.swarm.filter(|_| self.end.is_none()).map(RegisteredStage::Member);
            if nodes.any(|node| !node.is_transient || swarm.is_none_or(|swarm| node.stage == swarm)) {
                return Ok(());
            }
            if self.end.is_some() || began.elapsed() >= limit {
                let why = format!("no node of the swarm `{}` runs on this machine for this user", self.name);
                return Err(Failure::new(Code::Unreachable, followed_by(&why, &self.advice())));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn is_ours(directory: &Path) -> bool {
    directory.metadata().is_ok_and(|it| os::owner(&it) == os::user())
}

/// The advice for another user than the package's, if its node runs or starts at boot. `up` would create a second swarm.
pub(crate) fn advice_beside_package() -> Option<&'static str> {
    let runs = Path::new(OF_PACKAGE).exists() && Path::new(RUN).join("roundtable").exists();
    let is_enabled = Path::new(SYSTEM_UNITS).join("multi-user.target.wants").join(unit::OF_PACKAGE).exists();
    ((runs || is_enabled) && !is_ours(Path::new(OF_PACKAGE))).then_some(
        "The package's node belongs to the user roundtable: put `sudo -u roundtable` before the command.",
    )
}

/// The advice for root under `sudo`, who sees none of the caller's nodes. With `up`, both could hold a lock of one name.
pub(crate) fn advice_under_sudo() -> Option<String> {
    state::caller_of_sudo()?;
    let user =
        std::env::var("SUDO_USER").map_or_else(|_| "your user".to_owned(), |name| visible(name.as_bytes()));
    Some(format!(
        "Under sudo, commands don't find the nodes of {user}. To use that swarm, run `roundtable invite` without sudo, and \
         then `sudo roundtable login CODE`; for a node without --lan, add `--server 127.0.0.1`. \
         `roundtable up` would give root another swarm, with its own keys and locks."
    ))
}
