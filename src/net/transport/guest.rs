//! Guests: processes that don't know the swarm's secret yet, and talk to a node before they do.
//!
//! A guest connects to the port of a node, like everybody, and begins with [`MARK`]. Then both ends run a Noise
//! handshake of its own prologue, so each knows the other's identity, and exchange a few short messages. That is all:
//! such a connection never becomes a link. Until it ends, it counts as one of the few connections without a proof
//! (see `arrivals`), so guests can't keep members out, and must end within the time of a handshake.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{AsyncReadExt, AsyncWriteExt, FutureExt as _};
use libp2p::core::transport::{DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade};
use libp2p::core::{Multiaddr, Transport};
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::noise;
use libp2p::tcp::tokio::{TcpStream, Transport as Tcp};

use super::arrivals::source;
use super::{DIAL_LIMIT, names};
use crate::identity::node;
use crate::{Identity, address};
use roundtable_core::id::NodeId;

/// First bytes of a guest's connection. Those of other connections begin with the length of multistream's name, 19.
const MARK: [u8; 4] = *b"RTG1";
/// Prologue of the handshake.
const PROLOGUE: &[u8] = b"roundtable guest 1";
/// Longest message, in bytes: a ticket and a few more.
const MAX_GUEST_MESSAGE_BYTES: usize = 8 * 1024;
/// How long the end of a connection may take, so that the other end reads the last message.
const GOODBYE_LIMIT: Duration = Duration::from_secs(1);

/// Talks to guests.
pub trait Guests: fmt::Debug + Send + Sync {
    /// Talks to one guest until it is done. It is dropped if the guest takes too long.
    fn receive(self: Arc<Self>, guest: GuestStream) -> BoxFuture<'static, ()>;
}

/// An encrypted connection between a guest and a node.
pub struct GuestStream {
    /// The identity of this end.
    pub us: NodeId,
    /// The identity of the other end, which it has proved.
    pub them: NodeId,
    /// The host of the other end, for people.
    pub host: String,
    /// The address of the other end, to tell guests apart. All addresses of one IPv6 network count as one.
    pub source: Option<IpAddr>,
    stream: noise::Output<TcpStream>,
}

impl GuestStream {
    /// Sends a message.
    ///
    /// # Errors
    /// If it is too long, or the connection is broken.
    pub async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let length = u16::try_from(message.len()).ok().filter(|_| message.len() <= MAX_GUEST_MESSAGE_BYTES);
        let length = length.ok_or(io::ErrorKind::InvalidInput)?;
        self.stream.write_all(&length.to_le_bytes()).await?;
        self.stream.write_all(message).await?;
        self.stream.flush().await
    }

    /// Waits for a message.
    ///
    /// # Errors
    /// If it is too long, or the connection is broken.
    pub async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 2];
        self.stream.read_exact(&mut length).await?;
        let length = usize::from(u16::from_le_bytes(length));
        if length > MAX_GUEST_MESSAGE_BYTES {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut message = vec![0; length];
        self.stream.read_exact(&mut message).await?;
        Ok(message)
    }

    /// Ends the connection, once the other end has read everything.
    pub async fn close(mut self) {
        let read = async {
            self.stream.close().await?;
            self.stream.read(&mut [0]).await
        };
        // The other end may be gone already.
        drop(tokio::time::timeout(GOODBYE_LIMIT, read).await);
    }
}

impl fmt::Debug for GuestStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GuestStream({:?} at {})", self.them, self.host)
    }
}

fn handshake_of(keypair: &Keypair) -> io::Result<noise::Config> {
    let noise = noise::Config::new(keypair).map_err(io::Error::other)?;
    Ok(noise.with_prologue(PROLOGUE.to_vec()))
}

/// Connects to a node as a guest.
///
/// # Errors
/// If the address is invalid, or no node answers there within a few seconds.
pub async fn visit(identity: &Identity, address: &str) -> io::Result<GuestStream> {
    let address = address::parse(address).map_err(io::Error::other)?;
    let mut stream = TcpStream(names::connect(&address).await?);
    let handshake = async {
        stream.write_all(&MARK).await?;
        let handshake = handshake_of(&identity.keypair())?;
        let (peer, stream) = handshake.upgrade_outbound(stream, "").await.map_err(io::Error::other)?;
        let us = identity.node_id();
        let host = host(&address);
        let source = source(&address);
        Ok(GuestStream { us, them: node(peer)?, host, source, stream })
    };
    tokio::time::timeout(DIAL_LIMIT, handshake).await.map_err(|_| io::ErrorKind::TimedOut)?
}

/// The IP address or name in an address.
fn host(address: &Multiaddr) -> String {
    match address.iter().next() {
        Some(Protocol::Ip4(ip)) => ip.to_string(),
        Some(Protocol::Ip6(ip)) => ip.to_string(),
        Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) => name.into_owned(),
        _ => address.to_string(),
    }
}

/// What a node needs to talk to guests.
#[derive(Clone)]
pub(crate) struct Reception {
    us: NodeId,
    handshake: noise::Config,
    guests: Arc<dyn Guests>,
}

impl Reception {
    pub(crate) fn new(us: &Identity, guests: &Arc<dyn Guests>) -> io::Result<Self> {
        let handshake = handshake_of(&us.keypair())?;
        Ok(Self { us: us.node_id(), handshake, guests: Arc::clone(guests) })
    }

    /// Serves a guest, or returns the connection if it is not one.
    async fn pass(self, mut stream: TcpStream, from: &Multiaddr) -> io::Result<TcpStream> {
        let mut first = [0];
        if stream.0.peek(&mut first).await? == 0 || first[0] != MARK[0] {
            return Ok(stream);
        }
        let mut mark = [0; MARK.len()];
        stream.read_exact(&mut mark).await?;
        if mark == MARK {
            let accepted = self.handshake.upgrade_inbound(stream, "").await;
            // As text: otherwise a guest that hangs up is reported as a node with another secret.
            let (peer, stream) = accepted.map_err(|error| io::Error::other(error.to_string()))?;
            let us = self.us;
            let host = host(from);
            let source = source(from);
            self.guests.receive(GuestStream { us, them: node(peer)?, host, source, stream }).await;
        }
        Err(io::Error::other("it was a guest"))
    }
}

/// TCP, with a reception: guests are served there, and all other connections pass. It dials names too.
pub(crate) struct WithGuests {
    pub(crate) transport: Tcp,
    pub(crate) reception: Option<Reception>,
}

impl Transport for WithGuests {
    type Output = TcpStream;
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<TcpStream>>;
    type Dial = BoxFuture<'static, io::Result<TcpStream>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.transport.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transport.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        Ok(async move { names::connect(&address).await.map(TcpStream) }.boxed())
    }

    fn poll(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.transport).poll(context).map(|event| {
            let from = match &event {
                TransportEvent::Incoming { send_back_addr, .. } => Some(send_back_addr.clone()),
                _ => None,
            };
            let reception = self.reception.clone().zip(from);
            event.map_upgrade(|accepted| match reception {
                Some((reception, from)) => {
                    async move { reception.pass(accepted.await?, &from).await }.boxed()
                }
                None => accepted.boxed(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::cause::{Cause, cause_of};
    use super::*;

    #[derive(Debug)]
    struct NoGuests;

    impl Guests for NoGuests {
        fn receive(self: Arc<Self>, guest: GuestStream) -> BoxFuture<'static, ()> {
            panic!("{guest:?} has no handshake");
        }
    }

    #[tokio::test]
    async fn a_guest_that_hangs_up_is_no_node_with_another_secret() {
        let guests: Arc<dyn Guests> = Arc::new(NoGuests);
        let reception = Reception::new(&Identity::generate(), &guests).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        for begun in [&b"RTG1"[..], b"RTG1\0\x05", b"RTG1\0\x03abc"] {
            let mut guest =
                TcpStream(tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
            guest.write_all(begun).await.unwrap();
            drop(guest);
            let accepted = TcpStream(listener.accept().await.unwrap().0);
            let from = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
            let error = reception.clone().pass(accepted, &from).await.expect_err("it has gone");
            assert!(matches!(cause_of(&error), Cause::Unreachable(_)), "{begun:?}: {error:?}");
        }
    }
}
