//! Where a node listens.

use serde::{Deserialize, Serialize};

use roundtable_net::{Interfaces, canonical};

/// Which processes can reach a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Reach {
    /// Processes of the same user on this machine: the node listens only on the loopback interface.
    #[default]
    ThisMachine,
    /// Any process on the network that knows the secret: the node listens on all interfaces and announces itself by
    /// mDNS.
    Lan,
    /// Any process that knows the secret and can connect to these multiaddresses.
    Exact(Vec<String>),
}

/// Where a node listens that joins these addresses: on this machine if they are of this machine.
pub fn reach_of(join: &[String]) -> Reach {
    if join.iter().all(|address| is_near(address)) { Reach::ThisMachine } else { Reach::Lan }
}

/// Whether other machines may reach a node.
pub(crate) fn is_on_network(reach: &Reach) -> bool {
    match reach {
        Reach::ThisMachine => false,
        Reach::Lan => true,
        Reach::Exact(addresses) => !addresses.iter().all(|address| is_near(address)),
    }
}

/// Whether an address names the loopback interface, in any form that users type.
pub(crate) fn is_near(address: &str) -> bool {
    let parts = address.trim_start_matches('/').split('/').collect::<Vec<_>>();
    let host = match parts.as_slice() {
        ["ip4" | "ip6" | "dns" | "dns4" | "dns6", host, ..] => host,
        _ => address,
    };
    ["127.", "::1", "[::1]", "localhost"].iter().any(|near| host.starts_with(near))
}

/// The addresses to listen on. IPv6 only where it is needed: such an address is often open to the whole internet.
pub(crate) fn listen(reach: &Reach, seeds: &[String]) -> Vec<String> {
    let is_ipv6 = |seed: &String| canonical(seed).is_ok_and(|seed| seed.starts_with("/ip6/"));
    let needs_ipv6 = || (!seeds.is_empty() && seeds.iter().all(is_ipv6)) || Interfaces::read().is_ipv6_only();
    match reach {
        Reach::Exact(addresses) => addresses.clone(),
        Reach::ThisMachine => vec!["127.0.0.1".to_owned()],
        Reach::Lan if needs_ipv6() => vec!["0.0.0.0".to_owned(), "::".to_owned()],
        Reach::Lan => vec!["0.0.0.0".to_owned()],
    }
}

#[cfg(test)]
#[test]
fn a_node_listens_on_this_machine_if_it_joins_one_there() {
    let reach = |address: &str| reach_of(&[address.to_owned()]);
    assert_eq!(reach_of(&[]), Reach::ThisMachine);
    for near in ["/ip4/127.0.0.1/tcp/7400", "127.0.0.1:7400", "/ip6/::1/tcp/7400", "localhost:7400"] {
        assert_eq!(reach(near), Reach::ThisMachine, "{near}");
    }
    for on_network in ["/ip4/192.168.1.7/tcp/7400", "192.168.1.7:7400", "/dns4/host/tcp/7400"] {
        assert_eq!(reach(on_network), Reach::Lan, "{on_network}");
    }
}
