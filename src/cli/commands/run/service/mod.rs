//! `service`: lets systemd start a node at boot.
//!
//! `install` does once what must not happen at each boot: it redeems a code, sets old data aside, and chooses the
//! directory. Tickets and secrets go into files that only the user can read, because everybody can read a unit.

mod systemd;
mod unit;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use clap::{ArgMatches, Args, Subcommand};
use tokio::time::{Instant, sleep};

use super::up::{Up, word};
use crate::commands::Command;
use crate::connect::{Target, secret};
use crate::machine::state;
use crate::options::given::write_private;
use crate::output::event::EventJson;
use crate::output::exit::Failure;
use crate::output::render::{Output, note};
use roundtable_client::connection::rendezvous::swarms_here;
use roundtable_client::net::Ticket;
use roundtable_core::hidden::Hidden;
use roundtable_core::private;
use roundtable_node::{DEFAULT_SWARM, KeptNode};
use systemd::Manager;

/// How long `install` waits for the node to be in a swarm. With `--expect`, that may take until the last machine is set up.
const READY_LIMIT: Duration = Duration::from_secs(10);
/// How long `install` waits for the manager of a user to start.
const MANAGER_LIMIT: Duration = Duration::from_secs(10);
/// Pause between two looks at the node or the manager.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Start a node at boot, with systemd
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable service install --lan                    on the first machine
  roundtable service install --join 4-violin-harbor   on each other one")]
pub(crate) struct Service {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start the node that `up` would start with these options: now, and at each boot
    #[command(mut_arg("background", |option| option.hide(true)), after_help = "\
The node runs as your user, also while you are logged out. As root, you install a system service instead. If you have \
stopped a node, the service continues with its data. A code and --new take effect now, not at each boot, and the unit \
holds no code and no secret. To change options, remove the service and install it again.")]
    Install(Box<Up>),
    /// Stop the service and remove it; the node's data stays
    Remove,
}

impl Command for Service {
    fn check(&self, matches: &ArgMatches) -> Result<(), String> {
        match (&self.action, matches.subcommand()) {
            (Action::Install(_), Some((_, matches))) if matches.get_flag("background") => {
                Err("a service runs in the background anyway: leave --background out".to_owned())
            }
            (Action::Install(up), Some((_, matches))) => up.check(matches),
            _ => Ok(()),
        }
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        Manager::check_systemd()?;
        let service = NodeService::of(&target.swarm)?;
        match self.action {
            Action::Install(up) => service.install(*up, target, output).await,
            Action::Remove => service.remove(output),
        }
    }
}

/// The service of this user for one swarm, installed or not.
struct NodeService {
    manager: Manager,
    name: String,
    unit: PathBuf,
    /// The directory with its ticket and its secret.
    secrets: PathBuf,
    /// The command that removes it.
    remove: String,
}

impl NodeService {
    fn of(swarm: &str) -> Result<Self, Failure> {
        let (manager, name) = (Manager::of_this_user(), unit::name(swarm));
        let homeless = || Failure::other("nothing was changed: HOME is not set");
        let (units, state) = manager.units().zip(state::directory()).ok_or_else(homeless)?;
        let swarm = if swarm == DEFAULT_SWARM { String::new() } else { format!(" --swarm {swarm}") };
        let remove = format!("roundtable service remove{swarm}");
        Ok(Self { manager, unit: units.join(&name), secrets: state.join(&name), name, remove })
    }

    /// Fails if somebody else has written the unit.
    fn is_installed(&self) -> Result<bool, Failure> {
        let why = match fs::read_to_string(&self.unit) {
            Ok(text) if text.starts_with(unit::MARK) => return Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Ok(_) => "`service install` has not written it; use `systemctl` for it".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Failure::other(format!("nothing was changed: {}: {why}", self.unit.display())))
    }

    /// Finds, before a code is used up, what would keep the service from running.
    async fn check(&self, swarm: &str) -> Result<(), String> {
        let is_of_package = || self.manager.control(&["is-enabled", "--quiet", unit::OF_PACKAGE]).is_ok();
        if self.manager.is_of_machine && swarm == DEFAULT_SWARM && is_of_package() {
            return Err(format!(
                "the package's {} starts a node already; its options are in /etc/default/roundtable",
                unit::OF_PACKAGE
            ));
        }
        self.manager.linger()?;
        // Without a session, as under `sudo -u`, lingering has only now begun to start the user's manager.
        let until = Instant::now() + MANAGER_LIMIT;
        while let Err(why) = self.manager.control(&["daemon-reload"]) {
            if self.manager.is_of_machine || Instant::now() >= until {
                return Err(why);
            }
            sleep(POLL_INTERVAL).await;
        }
        let units = self.unit.parent().unwrap_or(&self.unit);
        fs::create_dir_all(units).map_err(|error| format!("{}: {error}", units.display()))
    }

    async fn install(&self, mut up: Up, target: &Target, output: Output) -> Result<(), Failure> {
        let failure = |why: &dyn std::fmt::Display| Failure::other(format!("not installed: {why}"));
        if self.is_installed()? {
            let why =
                format!("{} exists; `{}` removes it and keeps the data", self.unit.display(), self.remove);
            return Err(failure(&why));
        }
        up.check_for_service(target)?;
        let (program, for_machine) = (std::env::current_exe()?, self.manager.is_of_machine);
        let typed = up.line(None)?;
        // Offered commands are found, and run, as they would be in this shell.
        let surroundings = if typed.iter().any(|word| word.as_encoded_bytes().starts_with(b"--program=")) {
            let path = std::env::var_os("PATH").unwrap_or_default();
            unit::surroundings(&std::env::current_dir()?, &path).map_err(|why| failure(&why))?
        } else {
            String::new()
        };
        let text = |line: &[OsString], data_dir: Option<&Path>| {
            unit::text(&program, line, &surroundings, data_dir, for_machine).map_err(|why| failure(&why))
        };
        text(&typed, None)?;
        self.check(&target.swarm).await.map_err(|why| failure(&why))?;

        let join = up.prepare(target, output).await?;
        let data_dir = up.reserve_directory(target)?;
        let mut line = up.line(data_dir.as_deref())?;
        let secret = secret(target)?.filter(|_| target.secret_file.is_none());
        let hidden = self.hide(&join, secret.map(|secret| Hidden(secret.to_text())).as_ref());
        line.extend(hidden.map_err(|error| failure(&format!("{}: {error}", self.secrets.display())))?);
        let text = text(&line, data_dir.as_deref())?;
        fs::write(&self.unit, &text)
            .map_err(|error| failure(&format!("{}: {error}", self.unit.display())))?;

        let swarm = swarm_name(&join, data_dir.as_deref()).unwrap_or_else(|| target.swarm.clone());
        let log = format!("journalctl{} -u {}", self.manager.flag(), self.name);
        let is_ready = self.start(target, &swarm).await.map_err(|why| {
            let (unit, remove) = (self.unit.display(), &self.remove);
            let message =
                format!("wrote {unit}, but the node doesn't run: {why}; see `{log}`, or run `{remove}`");
            Failure::other(message).partly()
        })?;
        let state = if is_ready { "runs in its swarm" } else { "has no swarm yet, keeps looking" };
        let whose =
            if for_machine { "; commands of root find it, other users need `roundtable login`" } else { "" };
        Ok(output.answer(
            || {
                format!(
                    "wrote {}:\n\n{text}\nthe node {state}, and starts at boot{whose}\nits log: {log}\n`{}` undoes this",
                    self.unit.display(),
                    self.remove
                )
            },
            || EventJson::Installed { unit: &self.unit, text: &text, log: &log, ready: is_ready }.json(),
        )?)
    }

    /// Writes tickets and the secret to files, and returns the options for them and for the addresses to join.
    fn hide(&self, join: &[Hidden<String>], secret: Option<&Hidden<String>>) -> io::Result<Vec<OsString>> {
        let saved = |name: &str, text| {
            let path = self.secrets.join(name);
            private::make_directory(&self.secrets).and_then(|()| write_private(&path, text)).map(|()| path)
        };
        let mut options = Vec::new();
        for (number, text) in (1..).zip(join) {
            let mut value = OsString::from(&text.0);
            if Ticket::looks_like(&text.0) {
                value = OsString::from("@");
                value.push(saved(&format!("ticket-{number}"), text)?);
            }
            options.push(word("join", value));
        }
        if let Some(secret) = secret {
            options.push(word("secret-file", saved("secret", secret)?));
        }
        Ok(options)
    }

    /// Starts the service, and returns whether its node is in the swarm in time.
    async fn start(&self, target: &Target, swarm: &str) -> Result<bool, String> {
        let members = || swarms_here(target.runtime_dir.as_deref(), swarm).len();
        let (before, until) = (members(), Instant::now() + READY_LIMIT);
        self.manager.control(&["daemon-reload"])?;
        self.manager.control(&["enable", "--now", &self.name])?;
        loop {
            sleep(POLL_INTERVAL).await;
            self.manager
                .control(&["is-active", "--quiet", &self.name])
                .map_err(|_| "it has ended".to_owned())?;
            let is_ready = members() > before;
            if is_ready || Instant::now() >= until {
                return Ok(is_ready);
            }
        }
    }

    fn remove(&self, output: Output) -> Result<(), Failure> {
        if !self.is_installed()? {
            let unit = self.unit.display();
            return Err(Failure::other(format!(
                "nothing was changed: there is no {unit}; another user or --swarm has another"
            )));
        }
        let stopped = self.manager.control(&["disable", "--now", &self.name]);
        stopped.map_err(|why| Failure::other(format!("not removed: {why}")))?;
        let failure = |why: &dyn std::fmt::Display| {
            Failure::other(format!(
                "the service is stopped and disabled, but not all of it is removed: {why}"
            ))
            .partly()
        };
        match fs::remove_dir_all(&self.secrets) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failure(&error)),
            _ => fs::remove_file(&self.unit).map_err(|error| failure(&error))?,
        }
        self.manager.control(&["daemon-reload"]).map_err(|why| failure(&why))?;
        let lingers = if self.manager.is_of_machine {
            ""
        } else {
            "\nlingering stays on for your other services; `loginctl disable-linger` ends it"
        };
        Ok(output.answer(
            || {
                format!(
                    "stopped the node and removed {}; its data stays: `roundtable up` continues with it, with --data-dir \
                     if you gave one{lingers}",
                    self.unit.display()
                )
            },
            || EventJson::Uninstalled { unit: &self.unit }.json(),
        )?)
    }
}

/// Says that a node that has stopped or left comes back, if this user has a service for its swarm.
pub(crate) fn note_restart(swarm: &str) {
    let service = NodeService::of(swarm).ok().filter(|service| service.is_installed() == Ok(true));
    if let Some(NodeService { manager, name, remove, .. }) = service {
        note(&format!(
            "your service starts a node again at the next boot, or now with `systemctl{} start {name}`; `{remove}` \
             removes it",
            manager.flag()
        ));
    }
}

/// The name of the node's swarm, if its directory or a ticket has one.
fn swarm_name(join: &[Hidden<String>], data_dir: Option<&Path>) -> Option<String> {
    let kept = data_dir.and_then(|path| KeptNode::read(path).ok()).filter(|node| node.swarm.is_some());
    let of_ticket = || join.iter().find_map(|Hidden(text)| Some(text.parse::<Ticket>().ok()?.name));
    kept.map(|node| node.swarm_name).or_else(of_ticket)
}
