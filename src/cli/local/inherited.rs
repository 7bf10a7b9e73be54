//! The variables by which each command that this process starts inherits its swarm, and learns which locks its
//! ancestors hold.
//!
//! A script that logs in means that login from then on. It can't change its own variables, so `login` notes the swarm in a
//! file with the number of the script's run.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::{fs, io};

use super::state;
use roundtable_core::access::Rights;
use roundtable_core::id::SwarmId;
use roundtable_core::private;
use roundtable_core::sync::lock;
use roundtable_net::Ticket;
use roundtable_state_machine::Claim;

/// A random number for each command that is started.
const RUN_VARIABLE: &str = "ROUNDTABLE_PARENT_RUN";
/// The locks of all ancestors, as a JSON list of names and claims. `ROUNDTABLE_LOCK_NAME` has only the innermost one.
const LOCKS_VARIABLE: &str = "ROUNDTABLE_PARENT_LOCKS";
/// The folder with a file for each run that has logged in, and the most files in it.
const RUNS: &str = "runs-with-logins";
const MAX_RUNS: usize = 1024;

/// A variable and its value; `None` removes it.
pub(crate) type Variable = (&'static str, Option<OsString>);

static VARIABLES: Mutex<Vec<Variable>> = Mutex::new(Vec::new());

/// Sets the variables of all later commands.
pub(crate) fn set(variables: Vec<Variable>) {
    *lock(&VARIABLES) = variables;
}

/// Gives a command the variables of [`set`], and a random id for this run of it.
pub(crate) fn pass_to(command: &mut Command) {
    command.env(RUN_VARIABLE, rand::random::<u64>().to_string());
    for (name, value) in lock(&VARIABLES).iter() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
}

/// Tells a command that this process holds a lock, in addition to the locks of its own ancestors.
pub(crate) fn pass_lock_to(command: &mut Command, name: &[u8], claim: Claim) {
    let mut locks = ancestors_locks();
    locks.push((name.escape_ascii().to_string(), claim));
    command.envs(serde_json::to_string(&locks).map(|json| (LOCKS_VARIABLE, json)));
}

/// The claims with which ancestors of this process have taken a lock. They may have lost it since.
pub(crate) fn claims_on(name: &[u8]) -> Vec<Claim> {
    let name = name.escape_ascii().to_string();
    ancestors_locks().into_iter().filter(|(held, _)| *held == name).map(|(_, claim)| claim).collect()
}

fn ancestors_locks() -> Vec<(String, Claim)> {
    std::env::var(LOCKS_VARIABLE).ok().and_then(|json| serde_json::from_str(&json).ok()).unwrap_or_default()
}

fn file_of_run() -> Option<PathBuf> {
    let run: u64 = std::env::var(RUN_VARIABLE).ok()?.parse().ok()?;
    Some(state::directory()?.join(RUNS).join(run.to_string()))
}

/// The name and id of the swarm that the script of this process has logged in to.
pub(crate) fn own_login() -> Option<Ticket> {
    fs::read_to_string(file_of_run()?).ok()?.parse().ok()
}

/// Lets the later commands of this script use this swarm instead of an inherited one.
pub(crate) fn note_own_login(name: &str, swarm: Option<SwarmId>) -> io::Result<()> {
    let Some(file) = file_of_run() else { return Ok(()) };
    let folder = file.with_file_name("");
    private::make_directory(&folder)?;
    let is_run = |file: &fs::DirEntry| file.file_name().to_string_lossy().parse::<u64>().is_ok();
    let mut runs: Vec<_> = fs::read_dir(folder)?.flatten().filter(is_run).collect();
    runs.sort_by_cached_key(|run| run.metadata().and_then(|it| it.modified()).ok());
    for old in runs.iter().rev().skip(MAX_RUNS - 1) {
        // Another script may have removed it.
        drop(fs::remove_file(old.path()));
    }
    let ticket =
        Ticket { name: name.to_owned(), swarm, secret: None, addresses: Vec::new(), rights: Rights::Member };
    fs::write(file, ticket.to_string())
}
