//! Connects to a swarm as a client, and turns the library's errors into exit codes.

pub(super) mod code;
pub(super) mod logins;
pub(super) mod select;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use clap::Args;

use crate::machine::service::Record;
use crate::machine::state;
use crate::options::given::given;
use crate::options::variables::bare;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Format, note};
use code::has_code;
use logins::Logins;
pub(super) use roundtable_client::client::Client;
use roundtable_client::client::{Error, LockError};
use roundtable_client::connection::rendezvous::{running_here, swarms_here};
use roundtable_client::net::{Secret, SecretError, Ticket, canonical};
use roundtable_client::report::units::parse_positive_duration;
use roundtable_core::access::Rights;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_node::{ConnectError, Connection, ConnectionBuilder, StartError};

/// The environment variable that holds a secret itself.
pub(super) const SECRET_VARIABLE: &str = "ROUNDTABLE_SECRET";
/// The longest file with a ticket, also in UTF-16.
const MAX_TICKET_BYTES: usize = 16 << 10;

// No doc comment: clap would show it as the program's description.
#[derive(Debug, Args)]
#[command(next_help_heading = "Options for every command")]
pub(crate) struct Global {
    #[command(flatten)]
    pub(crate) target: Target,

    /// Print answers as text or as JSON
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

    /// Threads of this process; by default one for every two processors
    #[arg(long, global = true, value_name = "N", env = "ROUNDTABLE_THREADS", hide_env_values = true, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) threads: Option<u16>,
}

// Which swarm to use, and how to reach it. No doc comment: clap would show it as the program's description.
#[derive(Debug, Clone, Args)]
pub(super) struct Target {
    /// Connect to a node elsewhere, by its address (192.168.1.7:7400) or ticket (rt1...); repeatable. @FILE reads the
    /// ticket from a file, and - from standard input
    #[arg(
        long,
        global = true,
        value_name = "ADDRESS",
        env = "ROUNDTABLE_SERVER",
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub(super) server: Vec<Hidden<String>>,

    /// The swarm's name
    #[arg(
        long,
        global = true,
        value_name = "NAME",
        env = "ROUNDTABLE_SWARM",
        hide_env_values = true,
        default_value = "default",
        hide_default_value = true
    )]
    pub(super) swarm: String,

    /// File with the swarm's secret; `ROUNDTABLE_SECRET` may hold the secret itself
    #[arg(long, global = true, value_name = "FILE", env = "ROUNDTABLE_SECRET_FILE", hide_env_values = true)]
    pub(super) secret_file: Option<PathBuf>,

    /// Time limit of an operation, for example 500ms or 5s
    #[arg(long, global = true, value_name = "TIME", env = "ROUNDTABLE_TIMEOUT", hide_env_values = true, value_parser = parse_positive_duration, default_value = "5s")]
    pub(super) timeout: Duration,

    /// Directory where the nodes of this machine write their addresses; by default the user's runtime directory
    #[arg(long, global = true, value_name = "DIR", env = "ROUNDTABLE_RUNTIME_DIR", hide_env_values = true)]
    pub(super) runtime_dir: Option<PathBuf>,
}

impl Target {
    /// The record of this machine's service for the swarm, if it has one.
    pub(super) fn service(&self) -> Result<Option<Record>, Failure> {
        Record::find(&self.swarm, self.runtime_dir.as_deref())
    }
}

/// A connection to a swarm; closed on drop.
#[derive(Debug)]
pub(super) struct Session {
    /// Has the deadline that the user chose.
    pub(super) client: Client,
    connection: Connection,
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

/// Connects to the given servers, otherwise to the nodes of this machine, otherwise to the swarm of `login`.
pub(super) async fn connect(target: &Target) -> Result<Session, Failure> {
    if target.server.iter().all(|Hidden(server)| bare(server).is_empty())
        && let Ok(Some(service)) = target.service()
        && !matches!(logins::fallback(target), Ok(Some(_)))
    {
        service.wait_for_node(target.timeout).await?;
    }
    let (connection, login) = choose(target)?;
    // The user may mean the node here, and not know that it is down.
    if let Some(ticket) = login.as_ref().filter(|_| state::has_node()) {
        note(&format!(
            "no node runs on this machine: using the swarm {} of `roundtable login`",
            logins::described(ticket)
        ));
    }
    let connection = connection.connect().await?;
    let client = connection.client().erased().with_deadline(target.timeout);
    if let Some(ticket) = login {
        logins::refresh(&ticket, &client).await;
    }
    Ok(Session { client, connection })
}

/// Describes the connection that [`connect`] makes.
pub(super) fn connection(target: &Target) -> Result<ConnectionBuilder, Failure> {
    Ok(choose(target)?.0)
}

/// A connection, and the ticket of `login` if it goes by the addresses of that.
fn choose(target: &Target) -> Result<(ConnectionBuilder, Option<Ticket>), Failure> {
    let servers = given(&target.server)?;
    if has_code(&servers) {
        let message = "a code is good for one use: `roundtable login CODE` remembers the swarm";
        return Err(Failure::new(Code::Usage, message));
    }
    let (directory, secret) = (target.runtime_dir.as_deref(), secret(target)?);
    let login = if servers.is_empty() {
        if running_here(directory, &target.swarm).is_empty() { logins::fallback(target)? } else { None }
    } else if secret.is_none() && !servers.iter().any(|Hidden(server)| Ticket::looks_like(server)) {
        // A node of that swarm on this machine gives more rights. The server may need no login, even a damaged one.
        let runs_here = |login: &Ticket| {
            login.swarm.is_some_and(|id| swarms_here(directory, &target.swarm).contains(&id))
        };
        let addresses: Vec<String> =
            servers.iter().filter_map(|Hidden(server)| canonical(server).ok()).collect();
        Logins::read()
            .unwrap_or_default()
            .for_servers(&target.swarm, &addresses)
            .filter(|login| !runs_here(login))
    } else {
        None
    };
    let addresses = servers.iter().map(|Hidden(server)| server);
    let mut connection = Connection::builder().swarm(&target.swarm).join(addresses).timeout(target.timeout);
    if let Some(ticket) = &login {
        connection = connection.login(ticket.clone());
    }
    if let Some(secret) = secret {
        connection = connection.secret(secret);
    }
    if let Some(directory) = directory {
        connection = connection.runtime_directory(directory);
    }
    Ok((connection, login.filter(|_| servers.is_empty())))
}

/// The secret from the file, otherwise from the environment.
pub(super) fn secret(target: &Target) -> Result<Option<Secret>, Failure> {
    let read = match &target.secret_file {
        Some(file) => secret_of_file(file),
        None => match std::env::var(SECRET_VARIABLE) {
            Ok(text) if !bare(&text).is_empty() => {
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

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        match error {
            ConnectError::Start(error) => error.into(),
            error @ ConnectError::NoNode { .. } => Self::new(
                Code::Unreachable,
                format!("{error}: `roundtable up` starts one, `roundtable login` uses a swarm elsewhere"),
            ),
            error @ ConnectError::SeveralSwarms { .. } => Self::new(
                Code::Usage,
                format!("{error}: no request was sent; choose one with --server ADDRESS, or stop the other"),
            ),
            error => Self::new(Code::Unreachable, format!("{error}: no request was sent")),
        }
    }
}

impl From<StartError> for Failure {
    fn from(error: StartError) -> Self {
        let code = match error {
            StartError::Net(_) | StartError::Data(_) => Code::Failed,
            _ => Code::Usage,
        };
        Self::new(code, error.to_string())
    }
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Self {
        match error {
            LockError::Store(Error::Unknown) => Self::new(
                Code::Unknown,
                "unknown: no answer came in time: you don't hold the lock, but it may stay taken for one lease",
            ),
            LockError::Store(error) => error.into(),
            LockError::Lost => Self::new(Code::LockLost, error.to_string()),
            error => Self::new(Code::NotAcquired, format!("{error}; `roundtable locks` shows the holders")),
        }
    }
}

/// Adds whether anything was changed, and what to do next.
impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (code, advice) = match &error {
            Error::NotFound => (Code::NotFound, "nothing was changed"),
            Error::Conflict { .. } => {
                (Code::Conflict, "not written; read the key again and retry with its version")
            }
            Error::Fenced { .. } | Error::TokenTooOld { .. } | Error::UnknownToken | Error::NotHeld => {
                (Code::Conflict, "not written")
            }
            Error::Locked => {
                (Code::Conflict, "try again; `roundtable status` shows partitions without a quorum")
            }
            Error::NoQuorum => {
                (Code::NoQuorum, "nothing was changed; `roundtable members` shows which nodes are missing")
            }
            Error::Overloaded => {
                (Code::Failed, "nothing was changed; try again later or with a longer --timeout")
            }
            Error::Split => (Code::Failed, "begin again when `roundtable grow` has ended"),
            Error::StorageFull => (
                Code::Failed,
                "not written; free space there and retry (`roundtable where KEY` shows the node)",
            ),
            Error::MemoryFull => (
                Code::Failed,
                "delete keys, add a node, or start nodes with a higher --memory-limit (`roundtable members` shows which are full)",
            ),
            Error::Unreachable => (
                Code::Unreachable,
                "nothing was changed; `roundtable status` shows whether a node runs, and whether it is in a swarm",
            ),
            Error::NotServing => (
                Code::Unreachable,
                "nothing was changed; try again in a moment, `roundtable status` shows why",
            ),
            Error::OtherSwarm => (Code::Unreachable, "nothing was changed"),
            Error::TimedOut => (Code::Unreachable, "nothing was changed; try a longer --timeout"),
            Error::Denied(_) | Error::Revoked => (
                Code::Failed,
                "nothing was changed; an admin can make another one with `roundtable ticket --rights`",
            ),
            Error::Unknown => (Code::Unknown, "read the key to find out"),
            _ => (Code::Failed, "nothing was changed"),
        };
        Self::new(code, format!("{error}: {advice}"))
    }
}
