//! `service`: lets systemd start a node at boot.

mod install;
mod manager;
mod options;
pub(crate) mod problems;
mod remove;

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use clap::{ArgMatches, Args, Subcommand};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::commands::Command;
use crate::commands::nodes::up::plan::{MeantSwarm, Purpose};
use crate::connect::Target;
use crate::connect::known::Swarm;
use crate::local::settings::{Protocol, SavedSettings};
use crate::output::advice::followed_by;
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use crate::systemd::{self, Record, unit};
use install::Install;
use manager::Manager;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_client::health::may_stop::MayStop;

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
  roundtable service install --join 4-violin-harbor   on each other machine
  roundtable service install --redis                  add an option
  roundtable service install --unset redis            remove the option")]
pub(crate) struct Service {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start a node now and at each boot, with the options of `up`
    #[command(mut_arg("background", |option| option.hide(true)), after_help = "\
The node runs as your user, also while you are logged out. As root, you install a system service instead. If you have \
stopped a node, the service reuses its data. A code and --new take effect only once, not at each boot, and the unit \
file contains no code or secret. The service keeps a copy of the secret, and reads all other files at each start.

To change options, run the command again; this restarts the node. Options that you don't name keep their values. A \
repeatable option replaces all its earlier values.")]
    Install(Box<Install>),
    /// Show the service's swarm and options, and its node's problems; exit with code 6 unless the node is running in
    /// its swarm
    Status,
    /// Stop the service's node if it runs, and start it
    Restart,
    /// Stop the service and remove it; its node stays a member of the swarm, and keeps its data
    Remove,
}

impl Command for Service {
    fn check(&self, matches: &ArgMatches) -> Result<(), String> {
        match (&self.action, matches.subcommand()) {
            (Action::Install(_), Some((_, matches))) if matches.get_flag("background") => {
                Err("a service runs in the background anyway. Leave --background out.".to_owned())
            }
            (Action::Install(install), Some((_, matches))) => install.up.check(matches),
            _ => Ok(()),
        }
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        if roundtable_core::sandbox::Sandbox::current().is_some() {
            let message =
                "nothing was changed: a sandbox has no services. Run this command outside the sandbox.";
            return Err(Failure::new(Code::Usage, message));
        }
        Manager::check_systemd()?;
        let manager = Manager::of_this_user();
        let installs = matches!(self.action, Action::Install(_));
        let known = target.known();
        let purpose = if installs { Purpose::Install } else { Purpose::Control };
        let swarm = MeantSwarm::of(&known, target.given_swarm(), purpose)?.swarm;
        target.adopt_swarm(&swarm, &known);
        let target = &Target { swarm: swarm.name.clone(), ..target.clone() };
        if installs {
            prepare(manager, &target.swarm)
                .await
                .map_err(|why| Failure::other(format!("not installed: {why}")))?;
        }
        let service = NodeService::of(manager, &swarm)?;
        match self.action {
            Action::Install(install) => install.run(&service, target, output).await,
            Action::Status => service.status(target, output).await,
            Action::Restart => service.restart(output).await,
            Action::Remove => {
                service.remove(output).await?;
                target.known().give_up(&swarm.name, swarm.id);
                Ok(())
            }
        }
    }
}

/// Gets the manager ready to run a service from the boot on.
async fn prepare(manager: Manager, swarm: &str) -> Result<(), String> {
    let is_of_package = || manager.control(&["is-enabled", "--quiet", unit::OF_PACKAGE]).is_ok();
    if manager.is_of_machine && swarm == DEFAULT_SWARM && is_of_package() {
        return Err(format!(
            "the package's {} starts a node already. Set its options in /etc/default/roundtable.",
            unit::OF_PACKAGE
        ));
    }
    manager.linger()?;
    // Without a session, as under `sudo -u`, lingering has only now begun to start the user's manager.
    let until = Instant::now() + MANAGER_LIMIT;
    while let Err(why) = manager.control(&["daemon-reload"]) {
        if manager.is_of_machine || Instant::now() >= until {
            return Err(why);
        }
        sleep(POLL_INTERVAL).await;
    }
    let units = manager.units().ok_or("HOME is not set")?;
    fs::create_dir_all(&units).map_err(|error| format!("{}: {error}", units.display()))
}

/// The service of this user for one swarm, installed or not.
struct NodeService {
    manager: Manager,
    name: String,
    unit: PathBuf,
    /// The directory with its record, its ticket and its secret.
    directory: PathBuf,
}

impl NodeService {
    fn of(manager: Manager, swarm: &Swarm) -> Result<Self, Failure> {
        // A code may have led the default service into the swarm of this name.
        let found = swarm.service.as_ref().and_then(|it| it.unit.as_ref()?.file_name()?.to_str());
        let name = found.map_or_else(|| unit::name(&swarm.name), str::to_owned);
        let homeless = || Failure::other("nothing was changed: HOME is not set");
        let (units, directory) = manager.units().zip(systemd::directory(&name)).ok_or_else(homeless)?;
        Ok(Self { manager, unit: units.join(&name), directory, name })
    }

    /// Fails if somebody else has written the unit.
    fn is_installed(&self) -> Result<bool, Failure> {
        let why = match fs::read_to_string(&self.unit) {
            Ok(text) if text.starts_with(unit::MARK) => return Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Ok(_) => "`service install` has not written it. Use `systemctl` for it.".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Failure::other(format!("nothing was changed: {}: {why}", self.unit.display())))
    }

    fn not_installed(&self) -> Failure {
        Failure::other(format!(
            "nothing was changed: there is no {}. For another service, run this as its user or give its --swarm. \
             The package's unit is {}.",
            self.unit.display(),
            unit::OF_PACKAGE
        ))
    }

    /// `None`: the service is not installed.
    fn record(&self) -> Result<Option<Record>, Failure> {
        if !self.is_installed()? {
            return Ok(None);
        }
        let saved = Record::read(&self.directory)?.filter(|record| record.unit.is_some());
        Ok(saved.or_else(|| Record::of_older_unit(&self.unit)))
    }

    /// The command that shows the node's log.
    fn log(&self) -> String {
        format!("journalctl{} -u {}", self.manager.flag(), self.name)
    }

    fn control(&self, verb: &str) -> Result<(), String> {
        self.manager.control(&[verb, &self.name])
    }

    /// The line in which the node has last told systemd how it is.
    fn status_line(&self) -> Option<String> {
        self.manager.property("StatusText", Some(&self.name))
    }

    /// Saves a record and the text of its unit, and then [starts](Self::start) the service.
    async fn start_as(&self, record: &Record, text: &str) -> Result<bool, String> {
        record.write(&self.directory).map_err(|error| format!("{}: {error}", self.directory.display()))?;
        crate::local::state::replace(&self.unit, |new| fs::write(new, text))
            .map_err(|error| format!("{}: {error}", self.unit.display()))?;
        self.manager.control(&["daemon-reload"])?;
        self.control("enable")?;
        self.start().await
    }

    /// Starts the service unless it runs, and returns whether its node is in the swarm in time.
    async fn start(&self) -> Result<bool, String> {
        // This clears systemd's limit on starts in a row. It fails for a unit that has never run.
        drop(self.control("reset-failed"));
        self.control("start").map_err(|why| self.status_line().unwrap_or(why))?;
        let until = Instant::now() + READY_LIMIT;
        loop {
            sleep(POLL_INTERVAL).await;
            self.control("is-active")
                .map_err(|_| self.status_line().unwrap_or("the node has ended".to_owned()))?;
            let ready = self.record().map_err(|failure| failure.message)?.filter(Record::is_in_swarm);
            if ready.as_ref().is_some_and(has_ports) || Instant::now() >= until {
                return Ok(ready.is_some());
            }
        }
    }

    async fn status(&self, target: &Target, output: Output) -> Result<(), Failure> {
        let record = self.record()?.ok_or_else(|| self.not_installed())?;
        let runs = self.control("is-active").is_ok();
        let obstacle = record.obstacle();
        let is_ready = runs && obstacle.is_none() && record.is_in_swarm();
        let health = self.status_line().filter(|_| obstacle.is_none());
        let (problems, verdict) = if is_ready {
            let found = problems::in_swarm(&record, Duration::ZERO).await;
            (found.problems, found.verdict)
        } else if runs && obstacle.is_none() {
            (Vec::from_iter(problems::of_search(&record, target).await), None)
        } else {
            (Vec::new(), None)
        };
        let state = match obstacle {
            Some(why) => why,
            None if runs => state(is_ready).to_owned(),
            None => format!("the node doesn't run. `{}` starts it.", record.command("restart")),
        };
        let swarm = record.swarm.map(|id| id.to_string());
        let log = self.log();
        let lines = [
            ("verdict", verdict.as_ref().map(MayStop::text)),
            ("reported", health.clone()),
            ("swarm", swarm.as_ref().map(|id| format!("`{}` {id}", record.name))),
            ("options", Some(record.options.join(" "))),
            ("unit", Some(self.unit.display().to_string())),
            ("log", Some(log.clone())),
        ];
        let standing = problems.iter().map(|problem| ("problem", Some(problem.to_string())));
        let lines = [("state", Some(state.clone()))].into_iter().chain(standing).chain(lines);
        let lines = lines.filter_map(|(title, text)| Some(format!("{title:<8}  {}", text?)));
        output.answer(
            || lines.collect::<Vec<_>>().join("\n"),
            || {
                json!({
                    "ready": is_ready, "state": state, "reported": health, "name": record.name, "swarm": swarm,
                    "options": record.options, "data_dir": record.directory, "unit": self.unit, "log": log,
                    "problems": problems, "any_one_node": verdict.as_ref().map(MayStop::json),
                })
            },
        )?;
        // No message: the state has said why.
        if is_ready { Ok(()) } else { Err(Failure::new(Code::Unreachable, "")) }
    }

    async fn restart(&self, output: Output) -> Result<(), Failure> {
        let refusal = |why| Failure::other(format!("not restarted: {why}"));
        if let Some(why) = self.record()?.ok_or_else(|| self.not_installed())?.obstacle() {
            return Err(refusal(why));
        }
        self.control("stop").map_err(refusal)?;
        let failure = |why| {
            let advice = format!("See `{}`.", self.log());
            Failure::other(followed_by(&format!("the service's node doesn't run: {why}"), &advice)).partly()
        };
        let is_ready = self.start().await.map_err(failure)?;
        Ok(output.answer(|| state(is_ready).to_owned(), || EventJson::Restarted.json())?)
    }
}

/// Whether the node has opened the ports for clients that its options name.
fn has_ports(record: &Record) -> bool {
    let serves = record.home().map_or_default(SavedSettings::read).serves;
    let kinds = [("redis", Protocol::Redis), ("http", Protocol::Http)];
    record.has_older_unit()
        || kinds.iter().all(|(option, kind)| record.option(option).is_none() || serves.contains_key(kind))
}

fn state(is_ready: bool) -> &'static str {
    if is_ready { "the node runs in its swarm" } else { "the node has no swarm yet, keeps looking" }
}
