//! Why a network did not start, or could not send.

use crate::AddressError;

/// Why a [`Net`](crate::Net) did not start. No task is left running.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NetError {
    /// A listen address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// Another process uses the port.
    #[error(
        "port {port} of {ip} is in use by another program. Choose another port, or omit it to use the next free \
         one."
    )]
    PortInUse {
        /// The IP address.
        ip: std::net::IpAddr,
        /// The port.
        port: u16,
    },
    /// All ports of [`PortPolicy::CountUp`](crate::PortPolicy::CountUp) are in use.
    #[error("ports {first} to {last} are all in use")]
    AllPortsInUse {
        /// The first port tried.
        first: u16,
        /// The last port tried.
        last: u16,
    },
    /// The system refuses to listen on this address.
    #[error("cannot listen at {address}: {reason}")]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        reason: String,
    },
    /// Discovery on the local network cannot start.
    #[error("cannot start mDNS discovery: {0}")]
    Mdns(std::io::Error),
    /// The handshake's keys could not be created.
    #[error("cannot prepare the encrypted transport: {0}")]
    Transport(String),
}

/// Why a call got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request did not reach a handler: it was not applied.
    #[error("not sent: {0}")]
    NotSent(&'static str),
    /// The request was sent, but there was no response: it may have been applied.
    #[error("no response: {0}")]
    Lost(&'static str),
}

/// Why a message was not sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// There is no link to the node.
    #[error("no link")]
    NoLink,
    /// The send queue is full.
    #[error("the send queue is full")]
    Full,
    /// The message exceeds [`MAX_MESSAGE_BYTES`](roundtable_core::codec::MAX_MESSAGE_BYTES).
    #[error("the message is too large")]
    TooLarge,
}
