//! Reads libp2p's addresses in their text form, such as `/ip4/192.168.1.7/tcp/7400`, for code that doesn't use libp2p.

use std::net::IpAddr;

/// The IP address with which a multiaddress begins. `None`: it begins with something else, such as a host's name.
pub fn ip_in(address: &str) -> Option<IpAddr> {
    let mut parts = address.strip_prefix('/')?.split('/');
    match (parts.next()?, parts.next()?) {
        ("ip4", ip) => ip.parse().ok().map(IpAddr::V4),
        ("ip6", ip) => ip.parse().ok().map(IpAddr::V6),
        _ => None,
    }
}

/// Whether only its own machine reaches a multiaddress.
pub fn is_loopback(address: &str) -> bool {
    address.starts_with("/ip4/127.") || address.starts_with("/ip6/::1/")
}

#[cfg(test)]
#[test]
fn only_an_address_that_begins_with_an_ip_address_has_one() {
    assert_eq!(ip_in("/ip4/10.0.0.7/tcp/7400"), Some([10, 0, 0, 7].into()));
    assert_eq!(ip_in("/ip6/::1/tcp/7400"), Some(std::net::Ipv6Addr::LOCALHOST.into()));
    for address in
        ["", "/ip4", "ip4/10.0.0.7", "/ip4/::1/tcp/1", "/dns4/10.0.0.7/tcp/1", "/dns/a/ip4/10.0.0.7"]
    {
        assert_eq!(ip_in(address), None, "{address}");
    }
}
