//! A client without a node: it is linked to the swarm, but stores nothing and is not a member.

pub(super) mod follow;
mod last_resort;
pub(super) mod start;
mod take_over;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rand::seq::SliceRandom;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::handle::Client;
use crate::invite::{Code, GivenCode};
use crate::report::namesakes::stranger;
use crate::report::view::plain_address;
use follow::{follow, follow_local_nodes, follow_waiting_nodes, is_at};
use rendezvous::{LocalSecret, RegisteredStage, Registration, Rendezvous, meant};
use roundtable_core::access::Secret;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::sandbox::Sandbox;
use roundtable_core::time::Clock;
use roundtable_net::Rpc;
use roundtable_net::future::boxed;
use roundtable_net::{
    Cause, Identity, Inbound, LinkInfo, Net, NetConfig, NetError, NetEvent, Responder, Role, STRANGER,
    Ticket, Unhandled, canonical, rendezvous,
};
pub use start::{DEFAULT_SWARM, MAX_SWARM_NAME_BYTES, StartError, addresses_in, bound_to, split};

/// The default time to try to reach the swarm.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Nodes of this machine to dial at once. A client needs only one, and finds the others through it.
const NODES_TO_DIAL: usize = 2;
/// How long to wait for their answer before others are dialled as well.
const DIAL_MORE_AFTER: Duration = Duration::from_millis(500);
/// Pause between two looks for the swarm of a ticket, while only another swarm responds.
const STRANGER_PAUSE: Duration = Duration::from_millis(100);
/// The most reasons for failed addresses that an error lists.
const MAX_REASONS: usize = 4;
/// Why a node refuses a client that has no secret.
const NEEDS_SECRET: &str = "it needs the swarm's secret, or has another swarm name.";
/// The advice for a program that lacks a node or the secret. The command line replaces it with its own.
pub const GIVE_A_TICKET: &str = "A program doesn't use this machine's login. Give `Client::connect` a ticket, which \
    `roundtable ticket --rights write` prints";

/// The configuration of a connection; see [`Connection::builder`].
#[derive(Debug, Clone)]
#[must_use]
pub struct ConnectionBuilder {
    swarm: String,
    secret: Option<Secret>,
    join: Vec<Hidden<String>>,
    login: Option<Ticket>,
    among: Option<Vec<NodeId>>,
    timeout: Duration,
    runtime_directory: Option<PathBuf>,
}

impl ConnectionBuilder {
    /// The swarm's name. Default: that of the ticket, else [`DEFAULT_SWARM`].
    pub fn swarm(mut self, name: impl Into<String>) -> Self {
        self.swarm = name.into();
        self
    }

    /// The swarm's secret. Default: that of the ticket or of the nodes on this machine.
    pub fn secret(mut self, secret: Secret) -> Self {
        self.secret = Some(secret);
        self
    }

    /// Addresses or tickets of the swarm. Default: the nodes of this user on this machine, or inside `roundtable sandbox`,
    /// the sandbox's swarm.
    ///
    /// With a ticket, the connection enters only the ticket's swarm, a swarm into which that has dissolved, or a restored
    /// copy of it.
    ///
    /// A code from `roundtable invite` works once, so save the [ticket](Connection::received_ticket) that it brings. The
    /// search for `4-violin-harbor` takes up to 30 s before the timeout begins, and 9 s for `4-violin-harbor@192.168.1.7:7400`.
    /// If the connection fails after that exchange, the next attempt needs a new code.
    pub fn join(mut self, addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.join = addresses.into_iter().map(|address| Hidden(address.into())).collect();
        self
    }

    /// How long to try to reach the swarm. Default 5 s.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Where to find the nodes of this user on this machine.
    pub fn runtime_directory(mut self, directory: impl Into<PathBuf>) -> Self {
        self.runtime_directory = Some(directory.into());
        self
    }

    /// The ticket of a login. Without [`join`](Self::join), the connection goes to its swarm, and follows that to new
    /// addresses. With addresses to join, the ticket counts if a node of its swarm answers there.
    #[doc(hidden)]
    pub fn login(mut self, ticket: Ticket) -> Self {
        self.login = Some(ticket);
        self
    }

    /// Ignores all nodes of this machine but these: the others may be in another swarm of the same name.
    #[doc(hidden)]
    pub fn among(mut self, nodes: Vec<NodeId>) -> Self {
        self.among = Some(nodes);
        self
    }

    /// Adds the login's ticket to `join`, unless the given addresses lead to another swarm. Returns it if the
    /// connection should search the network for that swarm when it loses its links.
    async fn apply_login(&mut self) -> Option<Ticket> {
        let login = self.login.take()?;
        if self.join.is_empty() {
            self.join.push(Hidden(login.to_string()));
            return Some(login).filter(Ticket::leads_to_network);
        }
        let addresses = self.join.iter().map(|Hidden(address)| address.clone()).collect();
        if is_at(&login, addresses, self.timeout / 2).await {
            self.join.push(Hidden(Ticket { addresses: Vec::new(), ..login }.to_string()));
        }
        None
    }

    /// Replaces a code in `join` by its ticket, and returns that.
    async fn redeem_code(&mut self) -> Result<Option<Hidden<String>>, StartError> {
        let Some(code) = GivenCode::take(&mut self.join, Code::is_certain)? else { return Ok(None) };
        let ticket = boxed(code.ticket()).await?;
        self.join.insert(0, ticket.clone());
        Ok(Some(ticket))
    }

    /// In a sandbox, a program that looks for its swarm on this machine gets the sandbox's swarm, unless it has started
    /// its own there. So it needs no change for a test.
    fn apply_sandbox(&mut self) {
        if self.join.is_empty()
            && self.among.is_none()
            && self.runtime_directory.is_none()
            && let Some(sandbox) = Sandbox::current()
            && Rendezvous::open(None).is_ok_and(|here| here.nodes(&self.swarm).is_empty())
        {
            self.swarm = sandbox.swarm();
            self.secret = None;
        }
    }

    /// Connects to the swarm.
    ///
    /// # Errors
    /// If no node of the swarm can be reached.
    pub async fn connect(self) -> Result<Connection, ConnectError> {
        self.connect_noting(&mut None).await
    }

    /// As [`connect`](Self::connect). With [`ConnectError::Unreachable`], it sets the `cause`, if one is known.
    #[doc(hidden)]
    pub async fn connect_noting(mut self, cause: &mut Option<Cause>) -> Result<Connection, ConnectError> {
        let received_ticket = self.redeem_code().await?;
        Ok(Connection { received_ticket, ..self.reach(cause).await? })
    }

    async fn reach(mut self, cause: &mut Option<Cause>) -> Result<Connection, ConnectError> {
        let began = Instant::now();
        let followed = self.apply_login().await;
        self.apply_sandbox();
        let limit = self.timeout.saturating_sub(began.elapsed());
        let (tickets, mut given) = split(&self.join)?;
        let swarm = tickets.first().map_or_else(|| self.swarm.clone(), |ticket| ticket.name.clone());
        given.extend(addresses_in(&tickets));
        let rendezvous = match Rendezvous::open(self.runtime_directory.clone()) {
            Err(error) if self.join.is_empty() => return Err(ConnectError::RuntimeDirectory(error)),
            opened => opened.ok(),
        };
        let mut here = rendezvous.as_ref().map_or_default(|here| here.nodes(&swarm));
        if let Some(among) = &self.among {
            here.retain(|node| node.node.parse().is_ok_and(|node| among.contains(&node)));
        }
        let registered = here.clone();
        let mut config = NetConfig::new(Identity::generate(), swarm.as_str());
        config.role = Role::Client;
        config.secret = self.secret.or_else(|| tickets.first()?.secret.clone());
        let mut neighbours = neighbours(here, &given, config.secret.as_ref())?;
        let may_follow = config.secret.is_none()
            && self.join.is_empty()
            && !neighbours.iter().any(Registration::is_member);
        // A service keeps the secret with which it began, also after `secret rotate`; its node knows the present one.
        let is_local =
            self.join.is_empty() && neighbours.first().is_some_and(|node| node.is_of(config.secret.as_ref()));
        if (config.secret.is_none() || is_local)
            && let Some(rendezvous) = rendezvous.clone()
            && let Some(first) = neighbours.first().and_then(Registration::secret)
        {
            config.secret = Some(first.clone());
            config.secret_source = Some(Arc::new(LocalSecret { rendezvous, swarm: swarm.clone(), first }));
        }
        let local: Vec<NodeId> =
            neighbours.iter().filter_map(|neighbour| neighbour.node.parse().ok()).collect();
        let dials = if self.join.is_empty() { rounds_of_dials(&mut neighbours) } else { vec![given] };
        if dials.is_empty() {
            return Err(ConnectError::NoNode { swarm });
        }

        let has_secret = config.secret.is_some();
        let linked = Arc::new(Notify::new());
        let (net, mut events) =
            Net::start(config, Arc::new(ClientInbound { linked: Arc::clone(&linked) })).await?;
        net.dial_as(&registered);
        let mut following = JoinSet::new();
        if let Some(Ticket { name, swarm: Some(id), .. }) = followed {
            following.spawn(boxed(follow(net.clone(), name, id)));
        }
        if let Some(here) = rendezvous.clone().filter(|_| may_follow && has_secret) {
            following.spawn(boxed(follow_waiting_nodes(net.clone(), here, swarm.clone(), local.clone())));
        }
        let mut reasons = Vec::new();
        let mut dialled = Vec::new();
        let reach = async {
            for addresses in dials {
                for address in &addresses {
                    net.dial(address).map_err(|error| StartError::Address(error.to_string()))?;
                }
                dialled.extend(addresses);
                let first_link = first_link(&linked, &mut events, &mut reasons);
                if tokio::time::timeout(DIAL_MORE_AFTER, first_link).await.is_ok() {
                    return Ok(());
                }
            }
            first_link(&linked, &mut events, &mut reasons).await;
            Ok::<(), StartError>(())
        };
        let reached = tokio::time::timeout(limit, reach).await;
        if let Ok(reached) = reached {
            reached?;
        } else {
            net.shutdown().await;
            *cause = net.dial_failure();
            return Err(unreachable(swarm, reasons, has_secret));
        }
        let client = new_client(net.clone());
        enter_swarm_of(&tickets, &client, &net, began + self.timeout).await?;
        client.internal().keep_view_current();
        client.internal().release_at_exit(net.clone());
        if let Some(rendezvous) = rendezvous {
            let dialled = self.join.is_empty().then_some(dialled);
            let client = Arc::downgrade(&client.shared);
            following.spawn(boxed(follow_local_nodes(
                net.clone(),
                client,
                rendezvous,
                swarm,
                dialled,
                events,
            )));
        }
        let is_local = self.join.is_empty();
        Ok(Connection { net, client, local, is_local, received_ticket: None, _following: following })
    }
}

/// The error of a client that no node has let in, for these reasons.
fn unreachable(swarm: String, mut reasons: Vec<String>, has_secret: bool) -> ConnectError {
    for reason in reasons.iter_mut().filter(|_| !has_secret) {
        *reason = reason.replace(STRANGER, &format!("{NEEDS_SECRET} {GIVE_A_TICKET}"));
    }
    reasons.dedup();
    reasons.truncate(MAX_REASONS);
    ConnectError::Unreachable { swarm, reasons }
}

/// Binds a new client to the swarm of its tickets. Fails if only another swarm responds `until` then. A node without
/// a swarm is no obstacle: the client's first operation checks the swarm that it has by then.
async fn enter_swarm_of(
    tickets: &[Ticket],
    client: &Client,
    net: &Net,
    until: Instant,
) -> Result<(), ConnectError> {
    let swarms = bound_to(tickets);
    let Some(&wanted) = swarms.first() else { return Ok(()) };
    let router = &client.shared.router;
    router.own.bind(swarms);
    while router.fetch().await.is_none()
        && let Some(found) = router.own.stranger()
    {
        if Instant::now() >= until {
            net.shutdown().await;
            return Err(ConnectError::OtherSwarm { wanted, found });
        }
        tokio::time::sleep(STRANGER_PAUSE).await;
    }
    Ok(())
}

/// Those of this machine's nodes that are in the swarm that a client means by these addresses and this secret.
fn neighbours(
    mut here: Vec<Registration>,
    given: &[String],
    secret: Option<&Secret>,
) -> Result<Vec<Registration>, ConnectError> {
    if secret.is_some() && here.iter().any(|node| node.is_of(secret)) {
        here.retain(|node| node.is_of(secret));
    }
    let named: Vec<String> = given.iter().filter_map(|address| canonical(address).ok()).collect();
    if let Some(one) = here.iter().find(|node| node.addresses.iter().any(|it| named.contains(it))).cloned() {
        here.retain(|node| node.stage == one.stage && node.is_of(one.secret().as_ref()));
    }
    match meant(&here) {
        Ok(nodes) => Ok(nodes),
        // The given address selects the swarm. Keep all nodes, because one of them may have its secret.
        Err(_) if !given.is_empty() => Ok(here),
        Err(several) => Err(ConnectError::SeveralSwarms {
            swarm: several[0].swarm.clone(),
            found: several.iter().map(described).collect(),
        }),
    }
}

/// The addresses of this machine's nodes, grouped into rounds of dials. Members come first.
fn rounds_of_dials(neighbours: &mut Vec<Registration>) -> Vec<Vec<String>> {
    // Any member will do, so clients spread over all of them.
    neighbours.shuffle(&mut rand::rng());
    neighbours.sort_by_key(|neighbour| !neighbour.is_member());
    neighbours.retain(|neighbour| !neighbour.addresses.is_empty());
    neighbours
        .chunks(NODES_TO_DIAL)
        .map(|some| some.iter().flat_map(|neighbour| neighbour.addresses.clone()).collect())
        .collect()
}

/// A swarm, and the address of a node of it on this machine.
fn described(node: &Registration) -> String {
    let address = node.addresses.last().map_or_default(|address| plain_address(address));
    match node.stage {
        RegisteredStage::Member(swarm) => format!("{swarm} at {address}"),
        RegisteredStage::Protocol6 => format!("one of protocol 6 at {address}"),
        RegisteredStage::Looking | RegisteredStage::Creating => {
            format!("one that is being joined at {address}")
        }
    }
}

async fn first_link(linked: &Notify, events: &mut mpsc::Receiver<NetEvent>, reasons: &mut Vec<String>) {
    loop {
        tokio::select! {
            () = linked.notified() => return,
            Some(event) = events.recv() => match event {
                NetEvent::DialFailed { address, reason }
                | NetEvent::Busy { address, reason, .. }
                | NetEvent::Refused { address, reason } => {
                    let reason = format!("{}: {reason}", plain_address(&address));
                    if !reasons.contains(&reason) && reasons.len() < MAX_REASONS {
                        reasons.push(reason);
                    }
                }
                _ => {}
            },
        }
    }
}

/// A client of a swarm that runs in other processes. It is linked to the swarm, but stores nothing and is not a
/// member.
#[derive(Debug)]
pub struct Connection {
    net: Net,
    client: Client,
    local: Vec<NodeId>,
    is_local: bool,
    received_ticket: Option<Hidden<String>>,
    _following: JoinSet<()>,
}

impl Connection {
    /// Configures a connection; everything has a default.
    pub fn builder() -> ConnectionBuilder {
        ConnectionBuilder {
            swarm: DEFAULT_SWARM.to_owned(),
            secret: None,
            join: Vec::new(),
            login: None,
            among: None,
            timeout: CONNECT_TIMEOUT,
            runtime_directory: None,
        }
    }

    /// A client of the swarm. This is as cheap as a clone: all share one session.
    pub fn client(&self) -> Client {
        self.client.internal().for_new_caller()
    }

    /// The ticket that the connection has got for a [code](ConnectionBuilder::join). Keep it secret, and give it to the next
    /// connection in place of the code.
    pub fn received_ticket(&self) -> Option<&str> {
        self.received_ticket.as_ref().map(|ticket| ticket.0.as_str())
    }

    /// A node that the connection is currently linked with, if any.
    pub fn linked_node(&self) -> Option<NodeId> {
        // A node of another swarm with the same secret may be linked too.
        let view = self.client.shared.router.cached();
        let is_member = |node| view.iter().flat_map(|view| &view.members).any(|member| member.node == node);
        self.net.links().iter().map(|link| link.node).min_by_key(|node| !is_member(*node))
    }

    /// The id under which nodes see this client.
    #[doc(hidden)]
    pub fn id(&self) -> NodeId {
        self.net.node_id()
    }

    /// Its links.
    #[doc(hidden)]
    pub fn net(&self) -> &Net {
        &self.net
    }

    /// The secret with which the connection is admitted.
    #[doc(hidden)]
    pub fn secret(&self) -> Option<Secret> {
        self.net.secret()
    }

    /// Whether it has found its node on this machine, without an address, a ticket or a login.
    #[doc(hidden)]
    pub fn is_local(&self) -> bool {
        self.is_local
    }

    /// Whether the connection is linked with this node.
    #[doc(hidden)]
    pub fn is_linked_with(&self, node: NodeId) -> bool {
        self.net.links().iter().any(|link| link.node == node)
    }

    /// The swarm's nodes that this user was running on this machine when the connection was made.
    pub fn local_nodes(&self) -> &[NodeId] {
        &self.local
    }

    /// [Ends](Client#the-end-of-a-client) its clients, and closes the links. Drop your guards first.
    pub async fn close(self) {
        self.client.internal().end().await;
        self.net.shutdown().await;
    }
}

/// A client with this machine's clock and a random session of its own.
pub fn new_client(rpc: impl Rpc) -> Client {
    crate::handle::client_over(rpc, Arc::new(|| Clock.now()), rand::make_rng())
}

impl Client {
    /// Connects to a swarm by an address (`192.168.1.7:7400`, a multiaddress) or a ticket (`rt1...`). The connection
    /// lasts as long as the client or a clone of it. An address alone is enough for an open swarm, or if a node of
    /// this user on this machine has the swarm's secret; [`Connection::builder`] takes a secret.
    ///
    /// # Errors
    /// If no node of the swarm can be reached.
    ///
    /// ```no_run
    /// # use roundtable_client::Client;
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let client = Client::connect("192.168.1.7:7400").await?;
    /// client.put("greeting", "hello").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn connect(to: impl Into<String>) -> Result<Self, ConnectError> {
        Ok(Connection::builder().join([to.into()]).connect().await?.client())
    }
}

/// Notices the first link, and ignores everything that nodes send.
#[derive(Debug)]
struct ClientInbound {
    linked: Arc<Notify>,
}

impl Inbound for ClientInbound {
    fn link_up(&self, _link: &LinkInfo) {
        self.linked.notify_one();
    }

    fn link_down(&self, _node: NodeId, _reason: &str) {}

    fn request(&self, _from: NodeId, _body: Bytes, _respond: Responder, _: Unhandled) {}

    fn message(&self, _from: NodeId, _body: Bytes, _: Unhandled) {}
}

fn listed(reasons: &[String]) -> String {
    reasons.iter().flat_map(|reason| [". ", reason]).collect()
}

/// Why the swarm was not reached.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// No address to connect to.
    #[error("no node of the swarm `{swarm}` runs on this machine for this user. {GIVE_A_TICKET}.")]
    NoNode {
        /// The swarm.
        swarm: String,
    },
    /// The nodes of this machine are in several swarms of this name, and nothing says which one is meant.
    #[error("several swarms called `{swarm}` run on this machine: {}", found.join(", and "))]
    SeveralSwarms {
        /// Their name.
        swarm: String,
        /// The id of each, with the address of a node.
        found: Vec<String>,
    },
    /// The directory in which nodes of this machine are found cannot be used.
    #[error("cannot look for nodes on this machine: {0}")]
    RuntimeDirectory(std::io::Error),
    /// No node answered.
    #[error("no node of the swarm `{swarm}` was reached{}", listed(reasons))]
    Unreachable {
        /// The swarm.
        swarm: String,
        /// The reason for each address, as far as known.
        reasons: Vec<String>,
    },
    /// Only a swarm that does not continue the swarm of the ticket has responded.
    #[error("{}", stranger(*wanted, *found))]
    #[non_exhaustive]
    OtherSwarm {
        /// The swarm of the ticket.
        wanted: SwarmId,
        /// The swarm that has responded.
        found: SwarmId,
    },
    /// An invalid address or ticket.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A network error.
    #[error(transparent)]
    Net(#[from] NetError),
}
