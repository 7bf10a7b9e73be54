//! What this process uses.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use winsafe::{FILETIME, HPROCESS, HTHREAD};

/// Whether the command line has `service` and `--program` on this system.
pub const HAS_SERVICE_AND_OFFERS: bool = false;
/// `WSAEACCES`: another user has the port, or the system has reserved it, as it does for Hyper-V.
const PORT_FORBIDDEN: i32 = 10013;

/// Whether a socket can't have a port because it is not free.
pub fn is_port_taken(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrInUse || error.raw_os_error() == Some(PORT_FORBIDDEN)
}

/// Fails if another program has this TCP port on a wider or a narrower address. Windows would let both listen, and give
/// the narrower one the connections. The check doesn't listen, so the firewall asks the user nothing.
pub fn check_overlap(address: SocketAddr) -> io::Result<()> {
    let other: IpAddr = match (address.is_ipv4(), address.ip().is_unspecified()) {
        (true, true) => Ipv4Addr::LOCALHOST.into(),
        (true, false) => Ipv4Addr::UNSPECIFIED.into(),
        (false, true) => Ipv6Addr::LOCALHOST.into(),
        (false, false) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let probe = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    let bound = probe.bind(&SocketAddr::new(other, address.port()).into());
    bound.or_else(|error| if is_port_taken(&error) { Err(error) } else { Ok(()) })
}

/// The memory that this process occupies, if the system tells.
pub fn resident_bytes() -> Option<u64> {
    Some(HPROCESS::GetCurrentProcess().GetProcessMemoryInfo().ok()?.WorkingSetSize as u64)
}

/// The time that this process has run in user and in system mode, if the system tells.
pub fn user_and_system_time() -> Option<[Duration; 2]> {
    let (_, _, system, user) = HPROCESS::GetCurrentProcess().GetProcessTimes().ok()?;
    Some([user, system].map(duration))
}

/// The time that this process has run, for measurements.
pub fn process_time() -> Duration {
    user_and_system_time().into_iter().flatten().sum()
}

/// The time that this thread has run, for measurements.
pub fn thread_time() -> Duration {
    let times = HTHREAD::GetCurrentThread().GetThreadTimes();
    times.map(|(_, _, system, user)| duration(system) + duration(user)).unwrap_or_default()
}

/// Windows counts in units of 100 ns.
fn duration(time: FILETIME) -> Duration {
    Duration::from_micros(u64::from(time) / 10)
}
