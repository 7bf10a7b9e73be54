//! Parses addresses that users type: `192.168.1.7`, `host:7400`, `[fe80::1]:7400`, `/dns4/host/tcp/7400`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use libp2p::Multiaddr;
use libp2p::multiaddr::Protocol;

/// The default port to listen on and to dial.
pub const DEFAULT_PORT: u16 = 7400;
/// Maximum length of an address, in bytes.
const MAX_ADDRESS_BYTES: usize = 512;
/// Maximum length of a part of a host's name, in bytes (RFC 1035). Tickets are longer.
const MAX_LABEL_BYTES: usize = 63;

/// Parses an address to dial into a TCP multiaddress, which may end with `/p2p/...`.
pub(crate) fn parse(text: &str) -> Result<Multiaddr, AddressError> {
    parse_with_port(text, DEFAULT_PORT)
}

/// As [`parse`], with this port if the text has none.
pub(crate) fn parse_with_port(text: &str, port: u16) -> Result<Multiaddr, AddressError> {
    let error = |why| AddressError { address: shown(text), why };
    let address = parse_any(text, port).map_err(error)?;
    let mut parts = address.iter();
    let dialable = match parts.next() {
        Some(Protocol::Ip4(ip)) => !ip.is_unspecified(),
        Some(Protocol::Ip6(ip)) => !ip.is_unspecified(),
        _ => true,
    };
    if !dialable {
        return Err(error("this address means \"all interfaces\" and cannot be dialled"));
    }
    if matches!(parts.next(), Some(Protocol::Tcp(0))) {
        return Err(error("port 0 cannot be dialled"));
    }
    Ok(address)
}

/// Parses an address to listen on: an IP address with an optional port.
pub(crate) fn parse_listen(text: &str) -> Result<(IpAddr, Option<u16>), AddressError> {
    let error = |why| AddressError { address: shown(text), why };
    let text = text.trim();
    if let Ok(ip) = text.trim_matches(['[', ']']).parse() {
        return Ok((ip, None));
    }
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Ok((address.ip(), Some(address.port())));
    }
    let address: Multiaddr =
        text.parse().map_err(|_| error("expected an IP address with an optional port"))?;
    let parts: Vec<_> = address.iter().collect();
    match parts[..] {
        [Protocol::Ip4(ip)] => Ok((ip.into(), None)),
        [Protocol::Ip6(ip)] => Ok((ip.into(), None)),
        [Protocol::Ip4(ip), Protocol::Tcp(port)] => Ok((ip.into(), Some(port))),
        [Protocol::Ip6(ip), Protocol::Tcp(port)] => Ok((ip.into(), Some(port))),
        _ => Err(error("expected /ip4/.../tcp/... or /ip6/.../tcp/...")),
    }
}

/// The text in an error. It may be a mistyped ticket, which contains a secret.
fn shown(text: &str) -> String {
    let mut parts = text.split(|c: char| !c.is_ascii_alphanumeric());
    if parts.any(|part| part.len() > MAX_LABEL_BYTES) {
        return "...".to_owned();
    }
    text.chars().take(100).collect()
}

/// The multiaddress of a TCP port.
pub(crate) fn tcp(ip: IpAddr, port: u16) -> Multiaddr {
    Multiaddr::from(ip).with(Protocol::Tcp(port))
}

/// The IP address in an address; `None`: it has a name.
pub(crate) fn ip_of(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    }
}

pub(crate) fn port_of(address: &Multiaddr) -> Option<u16> {
    match address.iter().nth(1)? {
        Protocol::Tcp(port) => Some(port),
        _ => None,
    }
}

/// The port in a multiaddress, which is given as text.
pub fn port_in(address: &str) -> Option<u16> {
    port_of(&address.parse().ok()?)
}

/// Whether a multiaddress has one of the first ports that nodes take. Other libp2p programs have other ports.
pub fn has_usual_port(address: &str) -> bool {
    port_in(address).is_some_and(|port| (DEFAULT_PORT..DEFAULT_PORT + 100).contains(&port))
}

/// The multiaddresses among these texts. Invalid ones are left out.
pub(crate) fn dialable(addresses: &[String]) -> Vec<Multiaddr> {
    addresses.iter().filter_map(|text| parse(text).ok()).collect()
}

/// The multiaddress of an address that a user typed.
///
/// # Errors
/// If the text is no address.
pub fn canonical(text: &str) -> Result<String, AddressError> {
    Ok(without_peer(&parse(text)?).to_string())
}

/// The address without the peer id.
pub(crate) fn without_peer(address: &Multiaddr) -> Multiaddr {
    address.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect()
}

fn parse_any(text: &str, default_port: u16) -> Result<Multiaddr, &'static str> {
    let text = text.trim();
    if text.is_empty() {
        return Err("it is empty");
    }
    if text.len() > MAX_ADDRESS_BYTES {
        return Err("it is too long");
    }
    if text.starts_with('/') {
        return parse_multiaddr(text);
    }
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Ok(tcp(address.ip(), address.port()));
    }
    if let Ok(ip) = text.parse::<Ipv4Addr>() {
        return Ok(tcp(ip.into(), default_port));
    }
    if let Ok(ip) = text.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
        return Ok(tcp(ip.into(), default_port));
    }
    let (host, port) = match text.rsplit_once(':') {
        None => (text, default_port),
        Some((host, port)) => (host, port.parse().map_err(|_| "the port is not a number up to 65535")?),
    };
    if host.split('.').any(|label| label.len() > MAX_LABEL_BYTES) {
        return Err("it is too long for the name of a host, and a ticket begins with rt1");
    }
    let is_name = !host.is_empty()
        && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
        && !host.chars().all(|c| c.is_ascii_digit() || c == '.');
    if !is_name {
        return Err("expected host:port, ip:port or a multiaddress such as /ip4/192.168.1.7/tcp/7400");
    }
    Ok(Multiaddr::empty().with(Protocol::Dns(host.into())).with(Protocol::Tcp(port)))
}

fn parse_multiaddr(text: &str) -> Result<Multiaddr, &'static str> {
    let address: Multiaddr = text.parse().map_err(|_| "it is not a multiaddress")?;
    let parts: Vec<_> = address.iter().collect();
    let (transport, peer) = parts.split_at(parts.len().min(2));
    let host_and_port = matches!(
        transport,
        [
            Protocol::Ip4(_) | Protocol::Ip6(_) | Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_),
            Protocol::Tcp(_)
        ]
    );
    if !host_and_port || !matches!(peer, [] | [Protocol::P2p(_)]) {
        return Err("only TCP is supported: /ip4/.../tcp/..., /ip6/.../tcp/... or /dns/.../tcp/...");
    }
    Ok(address)
}

/// An invalid address to dial or to listen on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("\"{address}\" is not an address: {why}")]
pub struct AddressError {
    address: String,
    why: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn typed_addresses_are_parsed() {
        for (typed, meant) in [
            ("192.168.1.7:7401", "/ip4/192.168.1.7/tcp/7401"),
            (" 192.168.1.7 ", "/ip4/192.168.1.7/tcp/7400"),
            ("[::1]:80", "/ip6/::1/tcp/80"),
            ("::1", "/ip6/::1/tcp/7400"),
            ("node-1.example.org:7400", "/dns/node-1.example.org/tcp/7400"),
            ("localhost", "/dns/localhost/tcp/7400"),
            ("/dns4/host/tcp/1", "/dns4/host/tcp/1"),
        ] {
            assert_eq!(parse(typed).unwrap().to_string(), meant);
        }
    }

    #[test]
    fn invalid_addresses_are_refused() {
        for bad in [
            "",
            "host:port",
            "host:70000",
            "1.2.3",
            "300.1.1.1:80",
            "/ip4/1.2.3.4",
            "/ip4/1.2.3.4/udp/1/quic-v1",
            "/unix/a",
            "0.0.0.0:7400",
            "1.2.3.4:0",
            "a b:1",
            ":7400",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_mistyped_ticket_is_not_repeated() {
        let ticket = crate::testing::ticket();
        let rest = &ticket[1..];
        for mistyped in
            [rest.to_owned(), format!("x{ticket}"), format!("ticket:{ticket}"), format!("{rest}!")]
        {
            let error = parse(&mistyped).unwrap_err().to_string();
            assert!(!error.contains(&ticket[10..40]), "{error}");
            assert!(!parse_listen(&mistyped).unwrap_err().to_string().contains(&ticket[10..40]));
        }
    }

    #[test]
    fn listen_addresses_have_an_optional_port() {
        assert_eq!(parse_listen("0.0.0.0").unwrap(), (Ipv4Addr::UNSPECIFIED.into(), None));
        assert_eq!(parse_listen("/ip4/127.0.0.1/tcp/0").unwrap(), (Ipv4Addr::LOCALHOST.into(), Some(0)));
        assert_eq!(parse_listen("[::1]:9").unwrap(), (Ipv6Addr::LOCALHOST.into(), Some(9)));
        assert!(parse_listen("host:1").is_err());
    }

    proptest! {
        #[test]
        fn no_text_panics(text in ".{0,60}") {
            let _ = parse(&text);
            let _ = parse_listen(&text);
        }
    }
}
