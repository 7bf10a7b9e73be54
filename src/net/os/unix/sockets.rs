//! Ports, interfaces and the limit of connections on Unix.

use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr};
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Socket, Type};

/// The soft limit of open files that macOS always grants.
const OPEN_MAX: u64 = 10_240;
/// Names of bridges for containers and virtual machines begin with these.
const BRIDGES: [&str; 9] = ["br-", "bridge", "cni", "docker", "lxc", "podman", "vboxnet", "virbr", "vmnet"];

/// Lets this process have as many open files as the system allows, and returns that number.
pub(crate) fn raise_open_files() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        // macOS has no hard limit by default, and refuses a soft one above `OPEN_MAX`.
        let current = limit.maximum.unwrap_or(limit.current.unwrap_or_default().max(OPEN_MAX));
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(current), ..limit });
    }
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// libp2p listens with `SO_REUSEPORT`: a second process of the same user could bind the same port and get half of the
/// connections. So each node also binds the UDP port with the same number, which the system gives to only one process,
/// and checks that no other process listens on the TCP port.
pub(crate) fn guard_port(ip: IpAddr, port: u16) -> io::Result<Socket> {
    let address = SocketAddr::new(ip, port);
    let bound = |kind| {
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        socket.set_reuse_address(kind == Type::STREAM)?;
        if ip.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.bind(&address.into()).map(|()| socket)
    };
    let guard = bound(Type::DGRAM)?;
    try_listening(&bound(Type::STREAM)?)?;
    Ok(guard)
}

/// Listens, and stops again. To close the socket would not stop it while a child that is just starting has a copy.
fn try_listening(socket: &Socket) -> io::Result<()> {
    socket.listen(1)?;
    // macOS refuses this for a listener.
    drop(socket.shutdown(Shutdown::Read));
    Ok(())
}

/// Lets a socket for multicast have a port that others have too.
pub(crate) fn share_port(socket: &Socket) -> io::Result<()> {
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)
}

/// Whether a datagram was longer than the buffer. Linux and macOS cut it without this error.
pub(crate) fn is_too_long(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::MSGSIZE)
}

/// Whether an interface leads to the containers or virtual machines of this machine.
pub(crate) fn is_bridge(name: &str) -> bool {
    BRIDGES.iter().any(|begin| name.starts_with(begin))
        || Path::new("/sys/class/net").join(name).join("bridge").exists()
}

/// The interfaces with a default route. Only Linux tells.
pub(crate) struct Routes(Vec<String>);

impl Routes {
    pub(crate) fn read() -> Self {
        let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
        Self(with_default_route(&routes).into_iter().map(str::to_owned).collect())
    }

    /// Whether this interface has the default route.
    pub(crate) fn is_default(&self, interface: &str) -> bool {
        self.0.iter().any(|name| name == interface)
    }
}

/// Looks into Linux's table of routes, whose columns are interface, destination, five others, and mask.
fn with_default_route(routes: &str) -> Vec<&str> {
    let interfaces =
        routes.lines().filter_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [interface, "00000000", _, _, _, _, _, "00000000", ..] => Some(interface),
            _ => None,
        });
    interfaces.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_is_found() {
        let routes = "eth0\t00000000\t0101A8C0\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
                      br1\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n";
        assert_eq!(with_default_route(routes), ["eth0"]);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn a_copy_of_the_socket_that_has_checked_a_port_leaves_it_free() {
        // The system gives no port so low to another test.
        let copy = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        copy.set_reuse_address(true).unwrap();
        let mut addresses = (18_000..19_000).map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let address = addresses.find(|address| copy.bind(&(*address).into()).is_ok()).unwrap();
        try_listening(&copy.try_clone().unwrap()).unwrap();
        std::net::TcpListener::bind(address).unwrap();
    }
}
