//! Any member speaks the Redis protocol, for the whole swarm.
//!
//! **Problem.** Redis clients exist in every language. A swarm that answers them can be used from everywhere, by
//! applications that know nothing of it.
//!
//! **Guarantee.** Each command that names its keys is atomic and linearizable, whichever member it is sent to. The commands
//! of a connection take effect in their order, and an answer means
//! what the [`Client`] promises. An error says whether something changed (`failure`). One thing ends at this port: the
//! protocol has no number by which to recognise a repeated command, so a client that loses its connection and sends a
//! write again may apply it twice. See `roundtable::docs::redis`.
//!
//! **Method.** A module uses only those after it; a test checks that.
//!
//! | modules | job |
//! |---|---|
//! | `connection` `request` | read commands, and write their answers |
//! | `commands` `session` | turn each command into a plan: mostly a pure function of the keys that it names |
//! | `execution` | runs plans through a client |
//! | `server` `plan` `failure` `scripts` `budget` `reply` | shared state and types, and the interpreter |
//!
//! None of them knows of a node, so the same server runs in a member and beside an application:
//!
//! ```no_run
//! # use roundtable_ports as roundtable;
//! # async fn example(client: roundtable_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use roundtable::redis::{Address, Listener};
//!
//! let listener = Listener::bind(Address::default(), None).await?;
//! let server = listener.serve(&client);
//! println!("redis-cli -p {}", server.address().port());
//! server.stop().await;
//! # Ok(())
//! # }
//! ```

mod budget;
mod commands;
mod connection;
mod execution;
mod failure;
mod plan;
mod reply;
mod request;
mod scripts;
mod server;
mod session;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub(crate) use execution::scripts_over_limit;
pub use server::Password;

use crate::tls::{self, Certificate};
use roundtable_client::Client;
use roundtable_core::time::Clock;
use roundtable_net::future::boxed;
use roundtable_net::tcp;
use roundtable_net::{Accounts, ClientPort, LinkBudget};
use server::ServerState;
use session::Session;

/// The port of Redis.
pub const DEFAULT_PORT: u16 = 6379;
/// Where to listen: an address and a port, or only one of them.
pub type Address = tcp::Address<DEFAULT_PORT>;
/// The default of [`Listener::timeout`]. Shorter than the timeouts of most clients: after theirs, some send a write
/// again, although it may have been applied.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_millis(2500);
/// A connection without traffic is probed after this time, so that one whose client has vanished ends.
const KEEPALIVE: Duration = Duration::from_secs(300);
/// Pause after a connection could not be accepted: the process may have too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The answer of a port with a certificate to a client without TLS.
const ONLY_TLS: &str = "-ERR this port speaks only TLS: use rediss://, or redis-cli --tls\r\n";

/// A port that is open, but does not answer yet.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    password: Option<Password>,
    serves_all_accounts: bool,
    timeout: Duration,
    certificate: Option<Certificate>,
}

impl Listener {
    /// Listens at an address. A client that gives the password can read and write everything.
    ///
    /// Without a password, the port serves only the account of this process, and root. Other clients get `NOAUTH`. Only
    /// Linux tells the account of a client, so other systems need a password or [`all_accounts`](Self::all_accounts).
    ///
    /// # Errors
    /// If other machines can reach the address and there is no password, or if the address is in use.
    pub async fn bind(address: Address, password: Option<Password>) -> Result<Self, BindError> {
        if password.is_none() && !address.is_loopback() {
            return Err(BindError::NoPassword(address));
        }
        let (socket, address) = address.listen().await.map_err(|source| BindError::Io { address, source })?;
        Ok(Self {
            socket,
            address,
            password,
            serves_all_accounts: false,
            timeout: DEFAULT_TIMEOUT,
            certificate: None,
        })
    }

    /// Lets every account of this machine read and write everything, if the port has no password.
    #[must_use]
    pub fn all_accounts(self) -> Self {
        Self { serves_all_accounts: true, ..self }
    }

    /// The longest that a command takes before it fails; at most a minute. Keep it below the timeout of your clients.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Speaks TLS with this certificate, and nothing else.
    #[must_use]
    pub fn tls(self, certificate: Certificate) -> Self {
        Self { certificate: Some(certificate), ..self }
    }

    /// Answers clients from now on. Raises this process's soft limit of open files to the hard limit.
    pub fn serve(self, client: &Client) -> Server {
        self.start(client)
    }

    fn start(self, client: &Client) -> Server {
        let address = self.address;
        let stop = CancellationToken::new();
        let mut tasks = JoinSet::new();
        let client = client.with_deadline(self.timeout);
        let stop_limit = client.internal().deadline() * 2;
        tasks.spawn(boxed(accept(self, client, stop.clone())));
        Server { address, stop, stop_limit, tasks }
    }
}

/// Why a server does not listen.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// Everyone who reaches the address could read and write everything.
    #[error("other machines can reach {0}, so clients must give a password")]
    NoPassword(Address),
    /// The address is in use, or not one of this machine.
    #[error("cannot listen at {address} for Redis clients: {source}")]
    Io {
        /// The address.
        address: Address,
        /// The system's error.
        source: io::Error,
    },
}

/// Answers Redis clients until it is stopped or dropped.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    stop: CancellationToken,
    /// The most time that it takes to answer what it has read when it stops.
    stop_limit: Duration,
    tasks: JoinSet<()>,
}

impl Server {
    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers every command that has arrived, then closes all connections. A client that sees its connection break
    /// without an answer may send its command again. So stop the server before its node.
    pub async fn stop(self) {
        self.stop.cancel();
        // Dropping the tasks ends those that take longer.
        drop(timeout(self.stop_limit, self.tasks.join_all()).await);
    }
}

async fn accept(listener: Listener, client: Client, stop: CancellationToken) {
    let Listener { socket, address, password, serves_all_accounts, certificate, .. } = listener;
    let checks_accounts = password.is_none() && !serves_all_accounts;
    let mut accounts = if checks_accounts { accounts_at(address) } else { None };
    let shared = Arc::new(ServerState::new(password, address, LinkBudget::of_this_process().redis));
    let mut connections = JoinSet::new();
    // Ends with this function.
    let mut background = JoinSet::new();
    background.spawn(boxed(Arc::clone(&shared).run(client.clone())));
    if let Some(certificate) = &certificate {
        background.spawn(boxed(certificate.clone().follow()));
    }
    let mut close = stop.child_token();
    loop {
        shared.counters.clients.store(connections.len(), Ordering::Relaxed);
        let accepted = tokio::select! {
            accepted = socket.accept() => accepted,
            Some(_) = connections.join_next() => continue,
            () = shared.failover.close_all.notified() => {
                std::mem::replace(&mut close, stop.child_token()).cancel();
                continue;
            }
            () = stop.cancelled() => break,
        };
        match accepted {
            Ok((stream, peer)) if connections.len() < shared.max_clients => {
                shared.counters.connections.fetch_add(1, Ordering::Relaxed);
                let local = stream.local_addr().unwrap_or(address);
                let mut session = Session::new(Arc::clone(&shared), peer, local, Clock.now());
                session.is_stranger = checks_accounts && !is_own(accounts.as_mut(), &stream, local, peer);
                let certificate = certificate.clone();
                let client = client.clone();
                let close = close.clone();
                connections.spawn(boxed(async move {
                    tcp::prepare(&stream, KEEPALIVE);
                    let handshake = tls::accept(certificate.as_ref(), stream, |stream| stream, ONLY_TLS);
                    let Some(Ok(stream)) = close.run_until_cancelled(handshake).await else { return };
                    // A connection that breaks is the client's business.
                    drop(connection::serve(stream, session, client, close).await);
                }));
            }
            Ok((mut stream, _)) => {
                ClientPort::Redis.note_refusal();
                if certificate.is_none() {
                    // Best effort: it may not wait.
                    let refuse = stream.write_all(b"-ERR max number of clients reached\r\n");
                    drop(timeout(Duration::ZERO, refuse).await);
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a Redis client");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(socket);
    connections.join_all().await;
}

/// Warns if the system can't tell the accounts of a port's clients.
fn accounts_at(address: SocketAddr) -> Option<Accounts> {
    let warn = |error: &io::Error| {
        tracing::warn!(
            "this system can't tell the account of a Redis client ({error}), so the port at {address} refuses clients \
             with NOAUTH. Give --redis-password-file, or --redis-all-accounts to serve every account of this machine."
        );
    };
    let accounts = Accounts::at(address).inspect_err(warn).ok()?;
    // The port may still recognise root.
    if let Err(error) = accounts.check_own() {
        warn(&error);
    }
    Some(accounts)
}

/// Whether a client has the account of this process, or is root.
fn is_own(accounts: Option<&mut Accounts>, stream: &TcpStream, local: SocketAddr, peer: SocketAddr) -> bool {
    // After a reset, the client's commands can still be read, but its port may belong to a later connection.
    accounts.is_some_and(|accounts| accounts.is_own(local, peer)) && stream.peer_addr().is_ok()
}
