//! Asks systemd: the manager of the machine for root, otherwise that of the user.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::local::state::is_root;
use crate::os::{self, places};
use crate::output::exit::Failure;
use crate::systemd::unit;

const WITHOUT_SYSTEMD: &str = "To start a node at boot, run `roundtable up --background` with your options once. \
    Then add the line `@reboot PROGRAM up --background` with `crontab -e`. Repeat your options there, except \
    --join and --new.";

const ON_WINDOWS: &str = "nothing was changed: Roundtable installs no service on Windows. Run `roundtable up` with your \
    options once. Then let the Task Scheduler run it at each boot, as the manual's chapter on Windows shows.";

/// The manager that runs the services of this user.
#[derive(Debug, Clone, Copy)]
pub(super) struct Manager {
    pub(super) is_of_machine: bool,
}

impl Manager {
    pub(super) fn of_this_user() -> Self {
        Self { is_of_machine: is_root() }
    }

    /// Fails with advice if systemd doesn't run this machine.
    pub(super) fn check_systemd() -> Result<(), Failure> {
        if !roundtable_core::os::HAS_SERVICE_AND_OFFERS {
            return Err(Failure::other(ON_WINDOWS));
        }
        let program = std::env::current_exe().unwrap_or_else(|_| "roundtable".into());
        run(Command::new("systemctl").args(["show", "--property=Version"])).map(drop).map_err(|why| {
            let advice = WITHOUT_SYSTEMD.replace("PROGRAM", &program.to_string_lossy());
            Failure::other(format!(
                "nothing was changed: systemd doesn't run this machine ({why}).\n{advice}"
            ))
        })
    }

    /// Where it looks for the units of its administrator. It has not read the variables of the user's shell.
    pub(super) fn units(self) -> Option<PathBuf> {
        let searched = unit::unquoted(&self.property("UnitPath", None).unwrap_or_default());
        let of_user = searched.into_iter().map(PathBuf::from).find(|path| path.ends_with("systemd/user"));
        of_user.filter(|_| !self.is_of_machine).or_else(unit::usual_directory)
    }

    /// A property of a unit, or of the manager itself; `None` if it is empty or unknown.
    pub(super) fn property(self, name: &str, unit: Option<&str>) -> Option<String> {
        let value =
            run(self.systemctl().args(["show", "--value", &format!("--property={name}")]).args(unit)).ok()?;
        Some(value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// What `systemctl` and `journalctl` need to mean this manager, with a space.
    pub(super) fn flag(self) -> &'static str {
        if self.is_of_machine { "" } else { " --user" }
    }

    /// Runs `systemctl`. The error says what it printed.
    pub(super) fn control(self, arguments: &[&str]) -> Result<(), String> {
        run(self.systemctl().args(arguments)).map(drop)
    }

    fn systemctl(self) -> Command {
        let mut command = Command::new("systemctl");
        if !self.is_of_machine {
            // After `su` and `sudo -u`, the variable is missing or that of another user.
            command.arg("--user").env("XDG_RUNTIME_DIR", format!("{}/{}", places::RUN_OF_USERS, user()));
        }
        command
    }

    /// Lets the user's manager run from the boot on, without a login.
    pub(super) fn linger(self) -> Result<(), String> {
        let user = user();
        let loginctl = |arguments: &[&str]| run(Command::new("loginctl").args(arguments).arg(&user));
        if self.is_of_machine
            || loginctl(&["show-user", "--property=Linger"]).is_ok_and(|it| it.trim() == "Linger=yes")
        {
            return Ok(());
        }
        let enabled = loginctl(&["enable-linger"]).map(drop);
        enabled.map_err(|why| {
            format!("{why}. Run `sudo loginctl enable-linger {user}`, then this command again.")
        })
    }
}

fn user() -> String {
    os::user().unwrap_or_default().to_string()
}

/// The output of a command, or why it failed.
fn run(command: &mut Command) -> Result<String, String> {
    let program = command.get_program().display().to_string();
    // It may ask for a password.
    let output = command.stdin(Stdio::inherit()).output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(format!(
        "{program}: {}",
        said.lines().next().map_or_else(|| output.status.to_string(), str::to_owned)
    ))
}
