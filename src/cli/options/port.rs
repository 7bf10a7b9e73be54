//! Opens a port for clients at an address that may leave the port open.

use std::error::Error;
use std::io;
use std::net::{IpAddr, SocketAddr};

use roundtable_net::tcp::Address;

/// The host of an address that has no port.
pub(super) fn host_alone<const PORT: u16>(address: Address<PORT>) -> Option<IpAddr> {
    address.to_string().parse().ok()
}

/// Binds an address. If it has no port, takes the first free one of `ports`, and only then any other.
pub(super) async fn bind_first<const PORT: u16, L, E: Error>(
    address: Address<PORT>,
    ports: &[u16],
    bind: impl AsyncFn(Address<PORT>) -> Result<L, E>,
) -> Result<L, E> {
    let is_in_use = |error: &E| {
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        cause.is_some_and(|cause| cause.kind() == io::ErrorKind::AddrInUse)
    };
    if let Some(host) = host_alone(address) {
        // The account's clients must not find a sandbox at the usual port.
        let ports = if roundtable_core::sandbox::Sandbox::current().is_some() { &[0] } else { ports };
        for port in ports {
            match bind(SocketAddr::new(host, *port).into()).await {
                Err(error) if is_in_use(&error) => {}
                bound => return bound,
            }
        }
    }
    bind(address).await
}
