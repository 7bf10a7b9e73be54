//! What differs between operating systems for discovery and links: sockets, interfaces, signals and the runtime directory.
//!
//! `unix` and `windows` have the same items. No other module of this crate asks which system it is on.

#[cfg(target_os = "linux")]
mod accounts;
#[cfg(not(target_os = "linux"))]
#[path = "no_accounts.rs"]
mod accounts;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::path::PathBuf;

pub use accounts::Accounts;
#[cfg(unix)]
pub use unix::signals::{hangup, stop_signals};
#[cfg(unix)]
pub(crate) use unix::{live_file::*, runtime_dirs::*, sockets::*};
#[cfg(windows)]
pub use windows::signals::{hangup, stop_signals};
#[cfg(windows)]
pub(crate) use windows::{live_file::*, runtime_dirs::*, sockets::*};

/// The directories in which the processes of a user meet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RuntimeDirs {
    /// A node registers in the first of these that it can use. Empty only for a user without a profile on Windows.
    pub(crate) own: Vec<PathBuf>,
    /// Nodes that were started otherwise may be in these too.
    pub(crate) others: Vec<PathBuf>,
}

impl RuntimeDirs {
    pub(crate) fn only(directory: PathBuf) -> Self {
        Self { own: vec![directory], others: Vec::new() }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &PathBuf> {
        self.own.iter().chain(&self.others)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, TcpListener};

    use roundtable_core::os::is_port_taken;

    use super::*;

    const ANY: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn the_port_of_another_program_is_taken() {
        for ip in [LOOPBACK, ANY] {
            let listener = TcpListener::bind((ip, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();
            assert!(is_port_taken(&guard_port(ip, port).unwrap_err()), "{ip}");
        }
    }

    #[test]
    fn the_port_of_another_node_is_taken_on_all_interfaces_and_on_one() {
        for (first, second) in [(LOOPBACK, LOOPBACK), (LOOPBACK, ANY), (ANY, LOOPBACK), (ANY, ANY)] {
            // The system gives no port so low to another test.
            let mut free = (19_000..20_000).filter_map(|port| Some((port, guard_port(first, port).ok()?)));
            let (port, _guard) = free.next().unwrap();
            assert!(is_port_taken(&guard_port(second, port).unwrap_err()), "{first}, then {second}");
        }
    }
}
