//! Tells a node of protocol 6 from a stranger.
//!
//! That version put the whole secret into the prologue of its handshake, so a connection with it fails like one with
//! another secret, before any version is sent. A second handshake, with that prologue, shows which it is.

use std::time::Duration;

use libp2p::Multiaddr;
use libp2p::core::Endpoint;
use libp2p::core::transport::{DialOpts, PortUse, Transport};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::{noise, tcp, yamux};

/// What to report of such a node.
pub const REASON: &str = "the versions of the two programs differ, and it speaks protocol version 6. Stop all \
    nodes, and start the new version everywhere";
/// Time limit of the second handshake.
const LIMIT: Duration = Duration::from_secs(2);

/// Whether the process at an address completes a handshake with this prologue.
pub(crate) async fn answers(address: Multiaddr, prologue: Vec<u8>) -> bool {
    let Ok(noise) = noise::Config::new(&Keypair::generate_ed25519()) else { return false };
    let tcp = tcp::tokio::Transport::new(tcp::Config::new().nodelay(true)).upgrade(Version::V1);
    let mut transport = tcp.authenticate(noise.with_prologue(prologue)).multiplex(yamux::Config::default());
    let Ok(dial) = transport.dial(address, DialOpts { role: Endpoint::Dialer, port_use: PortUse::New })
    else {
        return false;
    };
    matches!(tokio::time::timeout(LIMIT, dial).await, Ok(Ok(_)))
}
