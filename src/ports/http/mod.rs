//! The swarm over HTTP: a live page, health, metrics, keys, transactions, watches, locks and datasets.
//!
//! **Problem.** A browser, a load balancer, a shell script and Prometheus all speak HTTP, and none of them our protocol.
//!
//! **Guarantee.** The status of an answer says whether something was written: 412 and 409 not, because of the key; 503
//! not, try again; 504 perhaps. Only who has the [`Token`] reads or writes anything of the swarm: see `access`.
//! `roundtable::docs::http` shows it all from the shell.
//!
//! **Method.** Everything goes through a [`Client`], also what a member says of itself. So the same server runs in a
//! member (`roundtable up --http`) and beside one (`roundtable dashboard`):
//!
//! ```no_run
//! # use roundtable_ports as roundtable;
//! # async fn example(client: roundtable_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use roundtable::http::{Access, Address, Listener};
//!
//! let listener = Listener::bind(Address::default(), Access::default()).await?;
//! let server = listener.serve(&client);
//! println!("open {} in a browser", server.link());
//! server.stop().await;
//! # Ok(())
//! # }
//! ```

mod access;
mod browser_code;
mod closing;
mod conditions;
mod connections;
mod datasets;
mod downloads;
mod entity_tag;
mod health;
mod keys;
mod live;
mod locks;
mod members;
mod metrics;
mod moment;
mod pages;
mod range;
mod refusal;
mod registrations;
mod request;
mod response;
mod routes;
mod shards;
mod socket;
mod transactions;
mod upload;
mod watch;

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub use access::{Access, Token};

use crate::tls::{self, Certificate};
use browser_code::{BrowserCode, Ends};
use connections::{Connection, Connections};
use downloads::Downloads;
use live::Feed;
use response::Body;
use roundtable_client::Client;
use roundtable_client::internal::{ChangeFeeds, ListBudget};
use roundtable_core::hidden::Hidden;
use roundtable_core::sync::lock;
use roundtable_core::time::Clock;
use roundtable_net::future::boxed;
use roundtable_net::tcp;
use roundtable_net::{Accounts, ClientPort, LinkBudget};
use socket::Socket;
use upload::UploadBudget;

/// The port of the first server on a machine.
pub const DEFAULT_PORT: u16 = 7480;
/// Where to listen: an address and a port, or only one of them.
pub type Address = tcp::Address<DEFAULT_PORT>;
/// Maximum number of watches of a prefix that each wait in every partition. Further ones share the [`ChangeFeeds`],
/// which cost the name of every changed key of the swarm.
const MAX_PREFIX_WATCHES: usize = 64;
/// Maximum number of prefixes that are deleted at the same time, each with some megabytes of names. Further requests wait.
const MAX_PREFIX_DELETIONS: usize = 8;
/// Maximum number of headers of one request.
const MAX_HEADERS: usize = 64;
/// Maximum bytes of the headers of one request: the longest key, with every byte escaped, and as much again.
const MAX_HEADER_BYTES: usize = 32 * 1024;
/// Time in which a client must send its next headers. An idle connection is closed after it.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// A connection without traffic is probed after this time, so that one whose client has vanished ends.
const KEEPALIVE: Duration = Duration::from_secs(60);
/// Pause after a connection could not be accepted: the process may have too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The most time that a stopping server takes to answer what it has read.
const STOP_LIMIT: Duration = Duration::from_secs(5);
/// The answer of a port with a certificate to a client without TLS.
const ONLY_TLS: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: application/json\r\nConnection: close\r\n\r\n\
                        {\"error\":\"this port speaks only TLS: use https://\",\"written\":false}\n";

/// A port that is open, but does not answer yet.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    access: Access,
    certificate: Option<Certificate>,
}

impl Listener {
    /// Listens at an address.
    ///
    /// # Errors
    /// If the address is in use, or not one of this machine.
    pub async fn bind(address: Address, access: Access) -> Result<Self, BindError> {
        match address.listen().await {
            Ok((socket, address)) => Ok(Self { socket, address, access, certificate: None }),
            Err(source) => Err(BindError { address, source }),
        }
    }

    /// Speaks TLS with this certificate, and nothing else.
    #[must_use]
    pub fn tls(self, certificate: Certificate) -> Self {
        Self { certificate: Some(certificate), ..self }
    }

    /// Answers from now on. Raises this process's soft limit of open files to the hard limit.
    pub fn serve(self, client: &Client) -> Server {
        let server = self.serve_health(client);
        server.open();
        server
    }

    /// Answers only `/livez`, and fails `/readyz`. Other requests wait for [`Server::open`].
    #[doc(hidden)]
    pub fn serve_health(self, client: &Client) -> Server {
        let Self { socket, address, access, certificate } = self;
        let opened = CancellationToken::new();
        let stop = CancellationToken::new();
        let link = link(if certificate.is_some() { "https" } else { "http" }, address, &access.token);
        let code = Arc::<BrowserCode>::default();
        let most = LinkBudget::of_this_process().http;
        let shares = Arc::new(Mutex::new(Connections::new(most)));
        let site = HttpState {
            client: client.clone(),
            access,
            code: Arc::clone(&code),
            certificate,
            feed: Feed::new(client.clone()),
            prefixes: Arc::new(Semaphore::new(MAX_PREFIX_WATCHES)),
            changes: Arc::new(ChangeFeeds::new(client)),
            lists: ListBudget::of_port(),
            moments: Arc::new(Semaphore::new(moment::BUDGET_BYTES)),
            uploads: UploadBudget::default(),
            deletions: Semaphore::new(MAX_PREFIX_DELETIONS),
            downloads: Downloads::new(Arc::clone(&shares)),
            dataset_uploads: Semaphore::new(datasets::MAX_UPLOADS),
            opened: opened.clone(),
            stop: stop.clone(),
        };
        let mut tasks = JoinSet::new();
        let feed = stop.clone().run_until_cancelled_owned(boxed(site.feed.clone().run()));
        tasks.spawn(boxed(async move {
            feed.await;
        }));
        tasks.spawn(boxed(accept(socket, Arc::new(site), shares, most)));
        Server { address, link, code, opened, stop, tasks }
    }
}

/// The page, with the token after the `#`: browsers never send that part.
fn link(scheme: &str, address: SocketAddr, token: &Token) -> Hidden<String> {
    let ip = match address.ip() {
        // A browser on this machine reaches it here; one elsewhere needs the machine's name.
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    Hidden(format!("{scheme}://{}/#{}", SocketAddr::new(ip, address.port()), token.text()))
}

/// Why a server does not listen.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen at {address} for HTTP: {source}")]
pub struct BindError {
    address: Address,
    source: std::io::Error,
}

/// Answers HTTP requests until it is stopped or dropped.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    link: Hidden<String>,
    code: Arc<BrowserCode>,
    opened: CancellationToken,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Server {
    /// Answers all requests from now on.
    #[doc(hidden)]
    pub fn open(&self) {
        self.opened.cancel();
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The link of the page. It contains the token: whoever has it can read and write everything.
    pub fn link(&self) -> &str {
        &self.link.0
    }

    /// A link for the arguments of a browser. In place of the token, it has a code that works once.
    #[doc(hidden)]
    pub fn link_for_browser(&self) -> String {
        let code = self.code.issue(Accounts::at(self.address).ok(), Clock.now());
        format!("{}#code={}", self.page(), code.text())
    }

    /// The link without the token.
    pub fn page(&self) -> &str {
        self.link.0.split('#').next().unwrap_or_default()
    }

    /// Answers the requests that have arrived, then closes all connections.
    pub async fn stop(self) {
        self.stop.cancel();
        // Dropping the tasks ends those that take longer.
        drop(timeout(STOP_LIMIT, self.tasks.join_all()).await);
    }
}

/// What all requests of a server share.
struct HttpState {
    client: Client,
    access: Access,
    code: Arc<BrowserCode>,
    certificate: Option<Certificate>,
    feed: Feed,
    prefixes: Arc<Semaphore>,
    changes: Arc<ChangeFeeds>,
    /// For pages, and for the first lists of watches.
    lists: ListBudget,
    /// A permit for each byte that the answers of atomic listings may still take.
    moments: Arc<Semaphore>,
    uploads: UploadBudget,
    /// A permit for each prefix that is being deleted.
    deletions: Semaphore,
    downloads: Downloads,
    /// A permit for each large dataset that is being written.
    dataset_uploads: Semaphore,
    /// Cancelled when the server begins to answer all requests.
    opened: CancellationToken,
    stop: CancellationToken,
}

/// Serves at most `most` connections. Further ones wait.
async fn accept(socket: TcpListener, site: Arc<HttpState>, shares: Arc<Mutex<Connections>>, most: usize) {
    let mut connections = JoinSet::new();
    // Ends with this function.
    let _renewal: JoinSet<()> = site.certificate.clone().map(Certificate::follow).into_iter().collect();
    loop {
        let accepted = tokio::select! {
            () = site.stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = socket.accept(), if connections.len() < most => accepted,
            () = tokio::time::sleep(ACCEPT_PAUSE), if connections.len() >= most => {
                lock(&shares).cut_longest_pause();
                continue;
            }
        };
        match accepted {
            Ok((stream, peer)) => {
                let counted = lock(&shares).admit(peer.ip());
                // Connections that wait in the queue of a full port are not seen here, so they count as one refusal.
                if counted.is_refused || connections.len() + 1 == most {
                    ClientPort::Http.note_refusal();
                }
                let cut = counted.cut.clone();
                let serving = boxed(serve(stream, peer, Arc::clone(&site), counted));
                connections.spawn(boxed(cut.run_until_cancelled_owned(serving).map(drop)));
                // A connection that has to make room ends before many more arrive.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(socket);
    connections.join_all().await;
}

async fn serve(stream: TcpStream, peer: SocketAddr, site: Arc<HttpState>, counted: Arc<Connection>) {
    let Ok(local) = stream.local_addr() else { return };
    tcp::prepare(&stream, KEEPALIVE);
    let stop = site.stop.clone();
    let displaced = counted.displaced.clone();
    let socket = |stream| Socket::new(stream, &counted.client_end);
    let handshake = tls::accept(site.certificate.as_ref(), stream, socket, ONLY_TLS);
    let stream = tokio::select! {
        biased;
        stream = handshake => stream,
        () = stop.cancelled() => return,
        () = displaced.cancelled() => return,
    };
    let Ok(mut stream) = stream else { return };
    if counted.is_refused {
        stop.run_until_cancelled(refusal::refuse(stream, &displaced)).await;
        return;
    }
    let state = Arc::clone(&counted);
    let answer = service_fn(move |request| {
        let site = Arc::clone(&site);
        let counted = Arc::clone(&counted);
        let busy = counted.busy();
        async move {
            let answer =
                routes::answer(&site, &counted, Ends { local, peer }, request).await.map(|body| match body {
                    // The connection is busy until the stream ends.
                    Body::Stream(stream) => Body::Stream(
                        stream
                            .inspect(move |_| {
                                let _held = &busy;
                            })
                            .boxed(),
                    ),
                    whole @ Body::Whole(_) => whole,
                });
            Ok::<_, Infallible>(answer)
        }
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_headers(MAX_HEADERS)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(TokioIo::new(&mut stream), answer);
    tokio::select! {
        // A request that has arrived is answered.
        biased;
        // A connection that breaks is the client's business.
        _ = &mut connection => {}
        _ = displaced.run_until_cancelled(stop.cancelled()) => {
            std::pin::Pin::new(&mut connection).graceful_shutdown();
            drop(connection.await);
            return;
        }
    }
    drop(connection);
    if state.has_unread_body.load(Ordering::Relaxed) {
        displaced.run_until_cancelled(stop.run_until_cancelled(closing::drain(stream))).await;
    }
}
