//! Explains to users why a connection failed, which libp2p's errors don't.

use std::error::Error;
use std::io;

use libp2p::core::transport::TransportError;
use libp2p::core::upgrade::NegotiationError;
use libp2p::{Multiaddr, noise};

use super::DIAL_LIMIT;
use crate::UnknownHost;
use crate::discovery::address_book::DialFailure;

/// The words for a process that is not of this swarm.
pub const STRANGER: &str = "it has another secret or swarm name, or is not Roundtable";
pub(crate) const HUNG_UP: &str = "it closed the connection in the handshake";
pub(crate) const SLOW: &str = "it accepted the connection, but is too busy or hangs";
use crate::identity::NO_PEER;

/// The cause of a failed connection. Of several, the first in this order helps a user most.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The name of the host can't be resolved.
    UnknownHost,
    /// The other end uses Noise, but with another name or secret.
    Stranger,
    /// The other end speaks another protocol.
    NotRoundtable,
    /// No route leads to the address.
    NoRoute,
    /// The machine answers, but no process listens on the port.
    PortClosed,
    /// The other end closed the connection during the Noise handshake. A dialer does that if the names or secrets
    /// differ.
    HungUp,
    /// The other end closed the connection before the Noise handshake.
    Cut,
    /// The other end accepted the connection, but didn't finish the handshake in time.
    Slow,
    /// Any other failure, in the system's words.
    Unreachable(String),
}

/// A handshake took too long.
#[derive(Debug, thiserror::Error)]
#[error("{SLOW}")]
pub(crate) struct SlowHandshake;

/// A connection was not made. libp2p's wrappers hide the error that they wrap, but show its source.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotConnected(#[source] pub(crate) io::Error);

/// An address led to another node than the one that was dialled.
#[derive(Debug, thiserror::Error)]
#[error("another node answers there: {0}")]
pub(crate) struct OtherNode(pub(crate) libp2p::PeerId);

/// The node that answered instead, if that is why a dial failed.
pub(crate) fn other_node(mut error: &io::Error) -> Option<libp2p::PeerId> {
    loop {
        let inner = error.get_ref()?;
        match inner.downcast_ref() {
            Some(OtherNode(peer)) => return Some(*peer),
            None => error = inner.downcast_ref()?,
        }
    }
}

impl Cause {
    pub(crate) fn failure(&self) -> DialFailure {
        match self {
            Self::Stranger | Self::NotRoundtable => DialFailure::Stranger,
            Self::HungUp | Self::Cut | Self::Slow => DialFailure::Unreachable,
            Self::UnknownHost | Self::NoRoute | Self::PortClosed | Self::Unreachable(_) => {
                DialFailure::NoAnswer
            }
        }
    }

    /// Whether a dialled node may be busy: an overloaded member closes connections without a proof, or doesn't finish
    /// the handshake.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self, Self::HungUp | Self::Cut | Self::Slow)
    }
}

impl std::fmt::Display for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Stranger => f.write_str(STRANGER),
            Self::NotRoundtable => f.write_str(NO_PEER),
            Self::HungUp | Self::Cut => f.write_str(HUNG_UP),
            Self::Slow => f.write_str(SLOW),
            Self::UnknownHost => UnknownHost.fmt(f),
            Self::NoRoute => f.write_str("there is no route to it"),
            Self::PortClosed => f.write_str("no program listens there (connection refused)"),
            Self::Unreachable(reason) => f.write_str(reason),
        }
    }
}

/// The most informative of several failed addresses. A busy node at one of them may belong to our swarm, whatever the
/// others lead to.
pub(crate) fn most_informative(
    errors: &[(Multiaddr, TransportError<io::Error>)],
) -> Option<(&Multiaddr, Cause)> {
    let causes = errors.iter().map(|(address, error)| {
        let cause = match error {
            TransportError::Other(error) => cause_of(error),
            TransportError::MultiaddrNotSupported(_) => {
                Cause::Unreachable("this kind of address cannot be dialled".to_owned())
            }
        };
        (address, cause)
    });
    causes.min_by_key(|(_, cause)| {
        (!cause.is_busy(), cause.failure() != DialFailure::Stranger, *cause != Cause::PortClosed)
    })
}

/// Whether each of these addresses has led to a process with another secret or swarm name.
pub(crate) fn are_all_strangers(errors: &[(Multiaddr, TransportError<io::Error>)]) -> bool {
    errors
        .iter()
        .all(|(_, error)| matches!(error, TransportError::Other(it) if cause_of(it) == Cause::Stranger))
}

/// Finds the cause in nested errors, some of which are visible only in their text.
pub(crate) fn cause_of(error: &io::Error) -> Cause {
    let mut kind = None;
    let mut texts = Vec::new();
    let mut is_noise = false;
    let mut is_negotiation = false;
    let mut is_closed = false;
    let mut next: Option<&(dyn Error + 'static)> = Some(error);
    while let Some(error) = next {
        if error.is::<SlowHandshake>() {
            return Cause::Slow;
        }
        if error.is::<UnknownHost>() {
            return Cause::UnknownHost;
        }
        is_noise |= error.is::<noise::Error>();
        // This one is transparent: its source would skip it.
        if let Some(noise::Error::Io(io)) = error.downcast_ref::<noise::Error>() {
            kind = Some(io.kind());
        }
        if let Some(negotiation) = error.downcast_ref::<NegotiationError>() {
            is_negotiation = true;
            // The other end closed the connection before it said anything. (Or it knows no encryption that we know,
            // but other processes fail later.)
            is_closed |= matches!(negotiation, NegotiationError::Failed);
        }
        texts.push(error.to_string());
        next = match error.downcast_ref::<io::Error>() {
            Some(io) => {
                if io.kind() != io::ErrorKind::Other {
                    kind = Some(io.kind());
                }
                io.get_ref().map(|inner| inner as &(dyn Error + 'static))
            }
            None => error.source(),
        };
    }
    let is_cut = matches!(
        kind,
        Some(
            io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionAborted
                | io::ErrorKind::BrokenPipe
        )
    );
    let is_timeout =
        kind == Some(io::ErrorKind::TimedOut) || texts.iter().any(|text| text.contains("Timeout"));
    match kind {
        _ if is_noise && is_cut => Cause::HungUp,
        _ if is_noise && texts.iter().any(|text| text.contains("decrypt error")) => Cause::Stranger,
        _ if is_cut || is_closed => Cause::Cut,
        // A client reads the answer to its negotiation within the Noise handshake.
        _ if is_negotiation || is_noise => Cause::NotRoundtable,
        _ if is_timeout => Cause::Unreachable(format!("no answer within {DIAL_LIMIT:?}")),
        Some(io::ErrorKind::ConnectionRefused) => Cause::PortClosed,
        Some(io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable) => Cause::NoRoute,
        _ => Cause::Unreachable(texts.pop().unwrap_or_default()),
    }
}

pub(crate) fn into_io(error: TransportError<io::Error>) -> io::Error {
    match error {
        TransportError::MultiaddrNotSupported(address) => {
            io::Error::new(io::ErrorKind::Unsupported, format!("{address} is not supported"))
        }
        TransportError::Other(error) => {
            let mut next: Option<&(dyn Error + 'static)> = Some(&error);
            while let Some(error) = next {
                let io = error.downcast_ref::<io::Error>();
                if let Some(code) = io.and_then(io::Error::raw_os_error) {
                    return io::Error::from_raw_os_error(code);
                }
                next = match io {
                    Some(io) => io.get_ref().map(|inner| inner as &(dyn Error + 'static)),
                    None => error.source(),
                };
            }
            error
        }
    }
}

#[cfg(test)]
#[test]
fn each_system_has_its_word_for_a_connection_that_was_cut() {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    for kind in [UnexpectedEof, ConnectionReset, ConnectionAborted, BrokenPipe] {
        assert_eq!(cause_of(&kind.into()), Cause::Cut, "{kind}");
        assert_eq!(cause_of(&io::Error::other(noise::Error::Io(kind.into()))), Cause::HungUp, "{kind}");
    }
}
