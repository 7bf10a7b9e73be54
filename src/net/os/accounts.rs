//! Which account of this machine has opened a TCP connection.
//!
//! Linux finds the client's socket by its addresses in a hash table, so the cost doesn't grow with the number of
//! sockets. See `sock_diag(7)`.
//!
//! In a user namespace, Linux reports all accounts that the namespace doesn't map as one *overflow id*, which is usually
//! that of `nobody`. There, that id identifies no account, even if this process has it. See `user_namespaces(7)`.

use std::net::{IpAddr, SocketAddr};
use std::{fs, io};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{
    AF_INET, AF_INET6, IPPROTO_TCP, TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2,
};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags};
use netlink_sys::Socket;

/// Room for the description of one socket.
const RESPONSE_BYTES: usize = 4096;
/// The cookie of a request that names a socket only by its addresses.
const ANY_COOKIE: [u8; 8] = [0xff; 8];
/// The overflow id, unless the administrator has changed it.
const DEFAULT_OVERFLOW_ID: u32 = 65534;
/// The number of user ids. The initial user namespace maps all of them.
const ALL_IDS: u64 = u32::MAX as u64;

/// Asks the system for the accounts of a port's clients.
#[derive(Debug)]
pub struct Accounts {
    socket: Socket,
    /// The id that stands for all unmapped accounts. `None`: every account has its own id.
    overflow_id: Option<u32>,
}

impl Accounts {
    /// For the port that listens at this address.
    ///
    /// # Errors
    /// If the system can't tell, as in some sandboxes.
    pub fn at(listener: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(libc::NETLINK_SOCK_DIAG)?;
        // The kernel responds before `send` returns. With a connection, no process can respond in its place.
        socket.set_nonblocking(true)?;
        socket.connect(&netlink_sys::SocketAddr::new(0, 0))?;
        let mut accounts = Self { socket, overflow_id: overflow_id() };
        // A kernel without this feature finds no socket at all.
        accounts.find(listener, SocketAddr::new(listener.ip(), 0))?;
        Ok(accounts)
    }

    /// Checks that the account of this process can be told from others.
    ///
    /// # Errors
    /// If this process has the overflow id of its user namespace.
    pub fn check_own(&self) -> io::Result<()> {
        let own = rustix::process::geteuid().as_raw();
        if self.overflow_id == Some(own) {
            let cause = format!(
                "this process has the uid {own}, which also stands for every account outside its user namespace"
            );
            return Err(io::Error::other(cause));
        }
        Ok(())
    }

    /// Whether the client of a connection has the account of this process, or is root. A client that has closed its
    /// socket has no account.
    pub fn is_own(&mut self, local: SocketAddr, peer: SocketAddr) -> bool {
        let own = rustix::process::geteuid().as_raw();
        self.owner(local, peer).is_some_and(|owner| owner == own || owner == 0)
    }

    fn owner(&mut self, local: SocketAddr, peer: SocketAddr) -> Option<u32> {
        let socket = self.find(peer, local).ok()?;
        // If the client's socket is gone, the kernel describes any socket that listens on its port.
        let is_connected = [TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2].contains(&socket.state);
        // A closed socket has no inode, and may show the id of root.
        (is_connected && socket.inode != 0).then_some(socket.uid).filter(|id| Some(*id) != self.overflow_id)
    }

    fn find(&mut self, source: SocketAddr, destination: SocketAddr) -> io::Result<InetResponseHeader> {
        let source_address = source.ip().to_canonical();
        let mut request = NetlinkMessage::from(SockDiagMessage::InetRequest(InetRequest {
            family: if matches!(source_address, IpAddr::V4(_)) { AF_INET } else { AF_INET6 },
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: StateFlags::all(),
            socket_id: SocketId {
                source_port: source.port(),
                destination_port: destination.port(),
                source_address,
                destination_address: destination.ip().to_canonical(),
                interface_id: 0,
                cookie: ANY_COOKIE,
            },
        }));
        request.header.flags = NLM_F_REQUEST;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        self.socket.send(&bytes, 0)?;
        let mut response = [0; RESPONSE_BYTES];
        let length = self.socket.recv(&mut response, 0)?;
        match NetlinkMessage::deserialize(&response[..length]).map_err(io::Error::other)?.payload {
            NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(found)) => Ok(found.header),
            NetlinkPayload::Error(error) => Err(error.to_io()),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

/// The overflow id, unless the user namespace of this process is known to map all accounts.
fn overflow_id() -> Option<u32> {
    let is_complete = match fs::read_to_string("/proc/self/uid_map") {
        Ok(map) => maps_all_ids(&map),
        // A kernel without user namespaces has no such file.
        Err(error) => error.kind() == io::ErrorKind::NotFound && fs::exists("/proc/self").unwrap_or(false),
    };
    let configured = || fs::read_to_string("/proc/sys/kernel/overflowuid").ok()?.trim().parse().ok();
    (!is_complete).then(|| configured().unwrap_or(DEFAULT_OVERFLOW_ID))
}

/// Reads a file `uid_map`. Each line is a range of ids, and ends with the length of that range.
fn maps_all_ids(map: &str) -> bool {
    let lengths = map.lines().filter_map(|range| range.split_whitespace().last()?.parse::<u64>().ok());
    lengths.sum::<u64>() == ALL_IDS
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_client_has_its_account_until_it_closes_its_socket() {
        // The second client has a socket for IPv6, as Java's have. A machine may lack IPv6.
        for (host, dialled) in [("127.0.0.1", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1"), ("::1", "::1")]
        {
            if dialled.contains(':') && TcpListener::bind("[::1]:0").is_err() {
                continue;
            }
            let listener = TcpListener::bind((host, 0)).unwrap();
            let local = listener.local_addr().unwrap();
            let mut accounts = Accounts::at(local).unwrap();
            let client = TcpStream::connect((dialled, local.port())).unwrap();
            let (mut stream, peer) = listener.accept().unwrap();
            assert!(accounts.is_own(local, peer), "{dialled}");
            client.shutdown(Shutdown::Write).unwrap();
            io::copy(&mut stream, &mut io::sink()).unwrap();
            assert!(accounts.is_own(local, peer), "{dialled}");
            drop(client);
            assert_eq!(accounts.owner(local, peer), None, "{dialled}");
        }
    }

    #[test]
    fn only_a_map_of_all_ids_is_complete() {
        for (map, is_complete) in [
            ("         0          0 4294967295\n", true),
            ("0 1 1\n1 0 1\n2 2 4294967293\n", true),
            ("0 100000 65536\n", false),
            ("65534 1000 1\n", false),
            ("", false),
        ] {
            assert_eq!(maps_all_ids(map), is_complete, "{map}");
        }
    }

    #[test]
    fn a_listener_on_the_port_of_a_client_that_is_gone_lends_it_no_account() {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [local, peer] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        assert_eq!(Accounts::at(local).unwrap().owner(local, peer), None);
    }
}
