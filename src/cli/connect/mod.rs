//! Connects to a swarm as a client.

pub(super) mod cause;
pub(super) mod choice;
pub(super) mod code;
pub(super) mod current;
pub(super) mod deletion;
mod failures;
pub(super) mod known;
pub(super) mod logins;
pub(super) mod outages;
pub(crate) mod ports;
pub(super) mod saved;
pub(super) mod search;
pub(super) mod select;
mod target;
#[cfg(test)]
mod tests;
mod ticket_files;
mod void_secret;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use crate::local::settings::how_to_start;
use crate::local::user_file::MAX_TICKET_BYTES;
use crate::options::sandbox;
use crate::options::variables::bare;
use crate::output::advice::followed_by;
use crate::output::exit::{Code, Failure};
use crate::output::render::Format;
use choice::Choice;
pub(crate) use failures::{advising_login, described, name_taken};
use known::{Known, Swarm};
pub(super) use roundtable_client::Client;
use roundtable_client::connection::DEFAULT_SWARM;
use roundtable_client::report::units::first_few;
use roundtable_client::{ConnectError, Connection, ConnectionBuilder, Error};
use roundtable_core::access::{Rights, Secret, SecretError};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::Ticket;
pub(super) use target::{PARENT_VARIABLE, Target};
use ticket_files::TicketFiles;

/// The environment variable that holds a secret itself.
pub(super) const SECRET_VARIABLE: &str = "ROUNDTABLE_SECRET";
/// Pause between two looks for the node of a service.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether this process has reached a swarm.
static CONNECTED: AtomicBool = AtomicBool::new(false);

// No doc comment: clap would show it as the program's description.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options for every command")]
pub(crate) struct Global {
    #[command(flatten)]
    _target: Target,

    /// Print results as text or as JSON
    #[arg(
        long,
        global = true,
        value_name = "FORMAT",
        env = "ROUNDTABLE_FORMAT",
        hide_env_values = true,
        value_enum,
        default_value_t
    )]
    pub(crate) format: Format,

    /// Write log messages to standard error as text or as JSON
    #[arg(
        long,
        global = true,
        value_name = "FORMAT",
        env = "ROUNDTABLE_LOG_FORMAT",
        hide_env_values = true,
        value_enum,
        default_value_t
    )]
    pub(crate) log_format: Format,

    /// Threads of this process; by default one for every two processors, or 1 if the command only waits (`subscribe` and `chat`: 2)
    #[arg(long, global = true, value_name = "N", env = "ROUNDTABLE_THREADS", hide_env_values = true, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) threads: Option<u16>,
}

/// A connection to a swarm; closed on drop.
#[derive(Debug)]
pub(super) struct Session {
    /// Has the deadline that the user chose.
    pub(super) client: Client,
    connection: Connection,
    target: Target,
    ticket_files: TicketFiles,
    /// Whether an option, a variable or a ticket has given the secret, and not a node of this machine.
    pub(super) is_secret_given: bool,
}

impl Session {
    /// The node that this process is linked with, if any.
    pub(super) fn linked_node(&self) -> Option<NodeId> {
        self.connection.linked_node()
    }

    /// The swarm's nodes that this user runs on this machine.
    pub(super) fn local_nodes(&self) -> &[NodeId] {
        self.connection.local_nodes()
    }
}

/// Connects to the swarm that the options mean. Advice and the commands that this process starts then mean it too.
pub(super) async fn connect(target: &Target) -> Result<Session, Failure> {
    Ok(connect_picking(target, |_| None).await?.0)
}

/// As [`connect`], but to this machine's [main node](Swarm::main_node), unless the options name a server. Returns the
/// node that it has reached.
pub(super) async fn connect_to_main(target: &Target) -> Result<(Session, NodeId), Failure> {
    let (session, main) = connect_picking(target, Swarm::main_node).await?;
    let node = main.or_else(|| session.linked_node()).ok_or(Error::Unreachable)?;
    Ok((session, node))
}

/// If the way to the swarm is through the nodes here, `pick` may name the only one to dial.
async fn connect_picking(
    target: &Target,
    pick: fn(&Swarm) -> Option<NodeId>,
) -> Result<(Session, Option<NodeId>), Failure> {
    let began = Instant::now();
    let (choice, known) = loop {
        let (choice, known) = target.choose()?;
        // systemd may be starting the service, or be about to.
        let is_starting = choice.swarm.as_ref().is_some_and(|swarm| {
            swarm.live_service().is_some() && swarm.nodes.iter().all(|node| node.addresses.is_empty())
        });
        if !is_starting || choice.login.is_some() || began.elapsed() >= target.timeout {
            break (choice, known);
        }
        sleep(POLL_INTERVAL).await;
    };
    let login = choice.login.as_ref().filter(|_| choice.servers.0.is_empty());
    // The chat stays in its swarm if it fails to reach another.
    let is_first = !CONNECTED.load(Ordering::Relaxed);
    if is_first {
        target.adopt(&choice, &known);
    }
    let picked =
        choice.swarm.as_ref().filter(|_| choice.servers.0.is_empty() && login.is_none()).and_then(pick);
    let builder = picked.into_iter().fold(builder(target, &choice), |it, node| it.among(vec![node]));
    let connection = builder.connect().await.map_err(|error| match error {
        ConnectError::NoNode { .. } => {
            Failure::new(Code::Unreachable, followed_by(&described(&error), &how_to_reach(&choice, &known)))
        }
        error => error.into(),
    })?;
    let client = connection.client().with_deadline(target.timeout);
    if let Some(ticket) = login {
        logins::refresh(ticket, &client).await;
    }
    // The handshake checks the name and the secret, but no id.
    if choice.id.is_some()
        && !choice.servers.0.is_empty()
        && known::is_id(&target.swarm, choice.id)
        && Some(client.view().await?.swarm) != choice.id
    {
        let message =
            format!("nothing was changed: the server is not in the swarm {}. Leave it out.", target.swarm);
        return Err(Failure::new(Code::Usage, message));
    }
    if CONNECTED.swap(true, Ordering::Relaxed) {
        target.adopt(&choice, &known);
    }
    let ticket_files = TicketFiles::of(target, &choice);
    let has_ticket = choice.servers.0.iter().any(|Hidden(server)| Ticket::looks_like(server));
    let is_secret_given = choice.secret.is_some() || choice.login.is_some() || has_ticket;
    Ok((Session { client, connection, target: target.clone(), ticket_files, is_secret_given }, picked))
}

/// Describes the connection that [`connect`] makes.
pub(super) fn connection(target: &Target) -> Result<ConnectionBuilder, Failure> {
    Ok(builder(target, &target.choose()?.0))
}

fn builder(target: &Target, choice: &Choice) -> ConnectionBuilder {
    let servers = choice.servers.0.iter().map(|Hidden(server)| server);
    let mut connection = Connection::builder().swarm(&choice.name).join(servers).timeout(target.timeout);
    if choice.servers.0.is_empty() {
        connection = connection.among(choice.swarm.as_ref().map_or_default(Swarm::node_ids));
    }
    if let Some(ticket) = &choice.login {
        connection = connection.login(ticket.clone());
    }
    if let Some(secret) = &choice.secret {
        connection = connection.secret(secret.clone());
    }
    if let Some(directory) = &target.runtime_dir {
        connection = connection.runtime_directory(directory);
    }
    connection
}

/// What to do if no node of the chosen swarm runs here.
fn how_to_reach(choice: &Choice, known: &Known) -> String {
    if choice.swarm.is_none() && Sandbox::current().is_some() {
        return "A sandbox doesn't see the swarms of your account. Leave --swarm out to use its own."
            .to_owned();
    }
    let start = match &choice.swarm {
        Some(Swarm { service: Some(service), .. }) => service.advice(),
        Some(Swarm { directories, .. }) if !directories.is_empty() => {
            format!("{} starts one", how_to_start(&directories[0]))
        }
        // Beside another swarm of its name, `up` can't begin it anew.
        Some(swarm) if known.called(&swarm.name).len() > 1 => {
            "No node of it is left here. `roundtable up --join CODE` adds one.".to_owned()
        }
        None if let Some(advice) = crate::systemd::advice_beside_package() => advice.to_owned(),
        None if let Some(advice) = crate::systemd::advice_under_sudo() => advice,
        // The name may be mistyped, and `up` would create a swarm for it.
        None if choice.name != DEFAULT_SWARM && !known.swarms.is_empty() => {
            "This machine knows no swarm of that name. Check it, or use `roundtable login` for a swarm elsewhere."
                .to_owned()
        }
        _ => "`roundtable up` starts one, `roundtable login` uses a swarm elsewhere".to_owned(),
    };
    // A node that only waits for the swarm of this name is no other choice.
    let is_other = |swarm: &&Swarm| swarm.id.is_some() || swarm.name != choice.name;
    let others: Vec<&Swarm> =
        known.swarms.iter().filter(|swarm| Some(*swarm) != choice.swarm.as_ref()).filter(is_other).collect();
    if others.is_empty() {
        return start;
    }
    let meant = choice.swarm.as_ref().map(|swarm| format!("This command means {}. ", swarm.described()));
    let others = others.iter().map(|it| format!("{} switches to {}", known.how_to_use(it), it.described()));
    format!("{}.\n{}{}", start.trim_end_matches('.'), meant.unwrap_or_default(), first_few(others).join(", "))
}

/// The secret from the file, otherwise from the environment.
pub(super) fn secret(target: &Target) -> Result<Option<Secret>, Failure> {
    let read = match &target.secret_file {
        Some(file) => secret_of_file(file),
        None => match std::env::var(SECRET_VARIABLE) {
            Ok(text) if !bare(&text).is_empty() && !sandbox::ignores(SECRET_VARIABLE, &text) => {
                secret_in(bare(&text)).map_or_else(|| bare(&text).parse(), Ok)
            }
            _ => return Ok(None),
        },
    };
    match read {
        Ok(secret) => Ok(Some(secret)),
        Err(error) => Err(Failure::new(Code::Usage, format!("the secret: {error}"))),
    }
}

/// Reads a file with a secret or a ticket. A pipe can be read only once, so its secret is remembered.
fn secret_of_file(path: &Path) -> Result<Secret, SecretError> {
    static READ: Mutex<BTreeMap<PathBuf, Secret>> = Mutex::new(BTreeMap::new());
    let mut read = roundtable_core::sync::lock(&READ);
    if let Some(secret) = read.get(path).filter(|_| !path.is_file()) {
        return Ok(secret.clone());
    }
    let text =
        roundtable_core::text::from_file(path, MAX_TICKET_BYTES).map_err(|source| match source.kind() {
            io::ErrorKind::FileTooLarge => SecretError::Malformed,
            _ => SecretError::File { path: path.display().to_string(), source },
        })?;
    let secret = secret_in(&text).map_or_else(|| text.parse(), Ok)?;
    read.insert(path.to_owned(), secret.clone());
    Ok(secret)
}

/// The secret in a ticket of members. After a change of the secret, users have it only in this form.
fn secret_in(ticket: &str) -> Option<Secret> {
    roundtable_core::text::unwrapped(ticket)
        .parse::<Ticket>()
        .ok()
        .filter(|ticket| ticket.rights == Rights::Member)?
        .secret
}
