//! Host names, and TCP connections to them.
//!
//! The system's resolver looks names up, each time anew. So they mean what they mean to other applications of the
//! machine: the hosts file, search domains and `.local` count, and the configuration may change.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};

use futures::FutureExt as _;
use futures::future::select_ok;
use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Semaphore, oneshot};

use super::DIAL_LIMIT;
use crate::address::{ip_of, port_of};

/// Maximum number of lookups of this process at the same time.
const MAX_LOOKUPS: usize = 16;
/// Maximum number of addresses of one name.
const MAX_PER_NAME: usize = 64;

/// A name without an address.
#[derive(Debug, thiserror::Error)]
#[error("no host of this name is known here. Check the spelling, or give an IP address")]
pub struct UnknownHost;

/// The sockets that an address stands for, IPv4 first; at least one.
pub(crate) async fn resolve(address: &Multiaddr) -> io::Result<Vec<SocketAddr>> {
    let port = port_of(address).ok_or(io::ErrorKind::InvalidInput)?;
    let (name, ipv4, ipv6) = match address.iter().next() {
        Some(Protocol::Dns(name)) => (name, true, true),
        Some(Protocol::Dns4(name)) => (name, true, false),
        Some(Protocol::Dns6(name)) => (name, false, true),
        _ => return Ok(vec![(ip_of(address).ok_or(io::ErrorKind::InvalidInput)?, port).into()]),
    };
    let mut found = look_up(name.into_owned(), port).await?;
    found.retain(|socket| !socket.ip().is_unspecified() && if socket.is_ipv4() { ipv4 } else { ipv6 });
    found.truncate(MAX_PER_NAME);
    found.sort_unstable();
    found.dedup();
    if found.is_empty() { Err(io::Error::other(UnknownHost)) } else { Ok(found) }
}

/// On a thread of its own: a lookup can't be interrupted, and tokio would wait for it before the process ends.
async fn look_up(name: String, port: u16) -> io::Result<Vec<SocketAddr>> {
    static LOOKUPS: Semaphore = Semaphore::const_new(MAX_LOOKUPS);
    let permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
    let (tell, told) = oneshot::channel();
    std::thread::Builder::new().name("lookup".to_owned()).spawn(move || {
        let found = (name.as_str(), port).to_socket_addrs();
        let found = found.inspect_err(|error| tracing::debug!(name, %error, "lookup failed"));
        // The caller may have given up.
        drop(tell.send(found.into_iter().flatten().collect()));
        drop(permit);
    })?;
    told.await.map_err(io::Error::other)
}

/// Connects to the socket of an address that answers first.
pub(crate) async fn connect(address: &Multiaddr) -> io::Result<TcpStream> {
    let attempts = resolve(address).await?.into_iter().map(|to| {
        let attempt = async move {
            let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
            socket.set_reuseaddr(true)?;
            socket.set_nodelay(true)?;
            socket.connect(to).await
        };
        attempt.boxed()
    });
    let first = tokio::time::timeout(DIAL_LIMIT, select_ok(attempts)).await;
    Ok(first.map_err(|_| io::ErrorKind::TimedOut)??.0)
}
