//! Keeps the account's variables out of a [`Sandbox`].
//!
//! `sandbox` removes them for its command. But a shell's profile or a `.env` file may set them again, so each command
//! inside also ignores them.

use std::ffi::OsString;

use super::given::given;
use super::variables::is_in_background;
use crate::output::exit::{Code, Failure};
use roundtable_core::hidden::Hidden;
use roundtable_core::sandbox::{Sandbox, VARIABLE};
use roundtable_net::Ticket;

const SERVER: &str = "ROUNDTABLE_SERVER";
const SWARM: &str = "ROUNDTABLE_SWARM";
/// The variables with which `up --background` passes its own options to the node's process.
const OF_BACKGROUND: [&str; 2] = ["ROUNDTABLE_JOIN", "ROUNDTABLE_SECRET"];
/// The other variables that lead a command to a swarm, or give a node the data or the ports of one.
const OF_ACCOUNT: [&str; 16] = [
    SERVER,
    SWARM,
    "ROUNDTABLE_SECRET_FILE",
    "ROUNDTABLE_RUNTIME_DIR",
    "ROUNDTABLE_DATA_DIR",
    "ROUNDTABLE_RESTORE",
    "ROUNDTABLE_TAKE_OVER",
    "ROUNDTABLE_TICKETS",
    "ROUNDTABLE_EXPECT",
    "ROUNDTABLE_LAN",
    "ROUNDTABLE_OPEN",
    "ROUNDTABLE_LISTEN",
    "ROUNDTABLE_ANNOUNCE",
    "ROUNDTABLE_PORT",
    "ROUNDTABLE_REDIS",
    "ROUNDTABLE_HTTP",
];

/// The changes to the environment of a sandbox's command. `None` removes a variable.
pub(crate) fn variables_for(sandbox: &Sandbox) -> Vec<(&'static str, Option<OsString>)> {
    let removed = OF_ACCOUNT.into_iter().chain(OF_BACKGROUND).map(|name| (name, None));
    let set = [(VARIABLE, Some(sandbox.directory().into())), (SWARM, Some(sandbox.swarm().into()))];
    removed.chain(set).collect()
}

/// Whether this process runs in a sandbox, and must ignore a variable with this value there.
pub(crate) fn ignores(name: &str, value: &str) -> bool {
    let Some(sandbox) = Sandbox::current() else { return false };
    match name {
        // A test may use a ticket of the sandbox that has fewer rights.
        SERVER => value == "-" || !is_ticket_of(&sandbox, value),
        _ if OF_BACKGROUND.contains(&name) => !is_in_background(),
        _ => OF_ACCOUNT.contains(&name),
    }
}

fn is_ticket_of(sandbox: &Sandbox, server: &str) -> bool {
    let fits =
        |Hidden(text): &Hidden<String>| text.parse::<Ticket>().is_ok_and(|it| it.name == sandbox.swarm());
    given(&[Hidden(server.to_owned())]).is_ok_and(|tickets| tickets.iter().all(fits))
}

/// Fails if this process has outlived its sandbox.
pub(crate) fn check() -> Result<(), Failure> {
    let ended = Sandbox::current().and_then(|sandbox| sandbox.check().err());
    ended.map_or(Ok(()), |error| {
        Err(Failure::new(Code::Unreachable, format!("nothing was changed: {error}.")))
    })
}
