//! Where a server for other applications listens, and its connections.

use std::fmt;
use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::str::FromStr;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};

/// Ports that are tried, from the usual one on.
const PORTS: u16 = 100;

/// Where to listen: an address and a port, or only one of them. `PORT` is the port of the first server on a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address<const PORT: u16> {
    ip: IpAddr,
    /// `None`: the first free one from `PORT` on.
    port: Option<u16>,
}

impl<const PORT: u16> Address<PORT> {
    /// Whether only this machine can reach it.
    #[doc(hidden)]
    pub fn is_loopback(&self) -> bool {
        self.ip.is_loopback()
    }

    /// Opens the port, and returns where it is.
    ///
    /// # Errors
    /// If no port is free, or the address can't be bound.
    #[doc(hidden)]
    pub async fn listen(&self) -> io::Result<(TcpListener, SocketAddr)> {
        let ports = match self.port {
            Some(port) => port..=port,
            None => PORT..=PORT + PORTS,
        };
        let mut failure = io::Error::from(io::ErrorKind::AddrInUse);
        for port in ports {
            match bind(SocketAddr::new(self.ip, port)).await {
                Ok(socket) => {
                    let address = socket.local_addr()?;
                    return Ok((socket, address));
                }
                Err(error) => failure = error,
            }
            if !roundtable_core::os::is_port_taken(&failure) {
                break;
            }
        }
        Err(failure)
    }
}

async fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    roundtable_core::os::check_overlap(address)?;
    TcpListener::bind(address).await
}

impl<const PORT: u16> Default for Address<PORT> {
    /// The first free port of this machine's loopback interface.
    fn default() -> Self {
        Self { ip: Ipv4Addr::LOCALHOST.into(), port: None }
    }
}

impl<const PORT: u16> From<SocketAddr> for Address<PORT> {
    fn from(address: SocketAddr) -> Self {
        Self { ip: address.ip(), port: Some(address.port()) }
    }
}

impl<const PORT: u16> FromStr for Address<PORT> {
    type Err = AddressError<PORT>;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.replace("localhost", "127.0.0.1");
        let address = text.parse::<SocketAddr>().map(Self::from).ok();
        let port = || text.parse().ok().map(|port| Self { port: Some(port), ..Self::default() });
        let ip = || text.trim_start_matches('[').trim_end_matches(']').parse().ok();
        address.or_else(port).or_else(|| ip().map(|ip| Self { ip, port: None })).ok_or(AddressError)
    }
}

impl<const PORT: u16> fmt::Display for Address<PORT> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => SocketAddr::new(self.ip, port).fmt(f),
            None => self.ip.fmt(f),
        }
    }
}

/// The text is no address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not an address: use for example 127.0.0.1:{PORT}, {PORT} or 0.0.0.0")]
pub struct AddressError<const PORT: u16>;

/// Prepares an accepted connection. Without traffic for `keepalive`, it is probed, so that one whose client has vanished
/// ends.
pub fn prepare(stream: &TcpStream, keepalive: Duration) {
    // The connection works without either option, so errors are ignored.
    drop(SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(keepalive)));
    drop(stream.set_nodelay(true));
}

/// Whether the other end has closed or reset the connection. Takes no byte, and doesn't wait.
///
/// On Windows, it misses a close behind unread bytes: the runtime hears of no further event until those are read.
pub fn is_closed_by_peer(stream: &TcpStream) -> bool {
    match SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]) {
        Ok(0) => true,
        // A FIN may be behind unread bytes, such as the last alert of TLS. Only the runtime's events show it there.
        Ok(_) => {
            let ready = pin!(stream.ready(Interest::READABLE)).poll(&mut Context::from_waker(Waker::noop()));
            matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
        }
        Err(error) => error.kind() != io::ErrorKind::WouldBlock,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // macOS lets both listen.
    #[cfg(not(target_os = "macos"))]
    #[tokio::test]
    async fn the_port_of_another_program_is_taken_on_all_interfaces_and_on_loopback() {
        let [any, loopback] = [Ipv4Addr::UNSPECIFIED, Ipv4Addr::LOCALHOST];
        for (theirs, ours) in [(any, loopback), (loopback, any), (loopback, loopback)] {
            let other = std::net::TcpListener::bind((theirs, 0)).unwrap();
            let address = Address::<1>::from(SocketAddr::from((ours, other.local_addr().unwrap().port())));
            assert!(
                roundtable_core::os::is_port_taken(&address.listen().await.unwrap_err()),
                "{ours} beside {theirs}"
            );
        }
    }

    #[tokio::test]
    async fn a_close_is_seen() {
        see_a_close_after(b"").await;
    }

    // Windows misses it.
    #[cfg(unix)]
    #[tokio::test]
    async fn a_close_is_seen_also_behind_unread_bytes() {
        see_a_close_after(b"unread").await;
    }

    async fn see_a_close_after(unread: &[u8]) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        if !unread.is_empty() {
            client.writable().await.unwrap();
            client.try_write(unread).unwrap();
            accepted.peek(&mut [0]).await.unwrap();
        }
        assert!(!is_closed_by_peer(&accepted));
        drop(client);
        let seen = async {
            while !is_closed_by_peer(&accepted) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), seen).await.unwrap();
    }

    #[test]
    fn an_address_may_lack_its_port_or_its_host() {
        for (text, shown) in [
            ("127.0.0.1", "127.0.0.1"),
            ("8080", "127.0.0.1:8080"),
            ("localhost:1", "127.0.0.1:1"),
            ("0.0.0.0:7480", "0.0.0.0:7480"),
            ("[::1]:7480", "[::1]:7480"),
            ("::1", "::1"),
        ] {
            assert_eq!(text.parse::<Address<7480>>().unwrap().to_string(), shown);
        }
        assert_eq!("example.org:80".parse::<Address<7480>>(), Err(AddressError));
    }
}
