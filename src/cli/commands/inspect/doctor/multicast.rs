//! Whether nodes on the local network can find each other by multicast DNS: on each interface, send a question that
//! no machine answers, and receive it. A firewall that drops it also drops those of nodes.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use if_addrs::{IfOperStatus, Interface};

use super::Finding;
use crate::os::words::ALLOW_MULTICAST;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_net::hear_own;

/// Limit for receiving the question.
const RECEIVE_LIMIT: Duration = Duration::from_secs(1);
/// Interfaces that are checked.
const MAX_INTERFACES: usize = 16;

/// Names of interfaces that lead to virtual machines, containers or a VPN begin with these. Multicast ends there.
const VIRTUAL: &str = "br- cni docker flannel ham lxc podman tailscale tap tun utun vboxnet veth virbr wg zt";

/// How to join without multicast.
const BY_ADDRESS: &str =
    "join by the long form of a code, which `roundtable invite` shows: `roundtable up --join CODE@ADDRESS`";

/// The check of an interface.
#[derive(Debug)]
struct Probe {
    name: String,
    address: Ipv4Addr,
    is_virtual: bool,
    /// As in `10.8.0.2 peer 10.8.0.1`.
    has_peer: bool,
    /// Why the question was not received.
    received: Result<(), String>,
}

pub(super) async fn check() -> Finding {
    if roundtable_net::Interfaces::read().is_ipv6_only() {
        return Finding::note("mdns", "only IPv6: `up --lan` finds no machine that has IPv4 too", BY_ADDRESS);
    }
    let interfaces = match if_addrs::get_if_addrs() {
        Ok(interfaces) => interfaces,
        Err(error) => {
            return Finding::note(
                "mdns",
                format!("cannot list the network's interfaces: {error}"),
                BY_ADDRESS,
            );
        }
    };
    let there = interfaces.into_iter().filter_map(|interface| {
        let is_up = !interface.is_loopback() && interface.oper_status != IfOperStatus::Down;
        let IpAddr::V4(address) = interface.ip() else { return None };
        is_up.then_some((interface, address))
    });
    let with_peer = &roundtable_net::addresses_with_peer().await;
    let probes = there.take(MAX_INTERFACES).map(|(interface, address)| async move {
        let question = question(&format!("roundtable-doctor-{:016x}", rand::random::<u64>()));
        let received = match tokio::time::timeout(RECEIVE_LIMIT, hear_own(&question, address)).await {
            Ok(received) => received.map_err(|error| error.to_string()),
            Err(_) => Err("a firewall or the system drops it".to_owned()),
        };
        let is_virtual = is_virtual(&interface);
        Probe {
            name: interface.name,
            address,
            is_virtual,
            has_peer: with_peer.contains(&address.into()),
            received,
        }
    });
    judge(&join_all(ALL_AT_ONCE, probes).await)
}

fn is_virtual(interface: &Interface) -> bool {
    interface.is_p2p || VIRTUAL.split(' ').any(|begin| interface.name.starts_with(begin))
}

/// A question for the IPv4 address of `NAME.local`, as in RFC 1035, section 4.
fn question(name: &str) -> Vec<u8> {
    const HEAD: [u8; 12] = [0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const ADDRESS_OF_INTERNET: [u8; 4] = [0, 1, 0, 1];
    let mut question = HEAD.to_vec();
    for label in [name, "local", ""] {
        question.push(u8::try_from(label.len()).unwrap_or_default());
        question.extend_from_slice(label.as_bytes());
    }
    question.extend_from_slice(&ADDRESS_OF_INTERNET);
    question
}

fn judge(probes: &[Probe]) -> Finding {
    let named = |probes: &[&Probe]| {
        let names = probes.iter().map(|probe| format!("{} ({})", probe.name, probe.address));
        names.collect::<Vec<_>>().join(", ")
    };
    let (unusable, usable): (Vec<_>, Vec<_>) =
        probes.iter().partition(|probe| probe.is_virtual || probe.has_peer);
    let with_peer: Vec<&Probe> = probes.iter().filter(|probe| probe.has_peer).collect();
    let peers =
        format!("multicast DNS can't work on an interface with a peer address: {}", named(&with_peer));
    if probes.is_empty() {
        let fix = "nodes on this machine find each other without; for others, connect it to a network";
        return Finding::note("mdns", "no network: only loopback has an address", fix);
    }
    if usable.is_empty() && with_peer.is_empty() {
        let text =
            format!("only virtual interfaces or VPNs, which multicast doesn't cross: {}", named(&unusable));
        return Finding::note("mdns", text, BY_ADDRESS);
    }
    let blocked: Vec<&Probe> = usable.iter().copied().filter(|probe| probe.received.is_err()).collect();
    if let [Probe { received: Err(why), .. }, ..] = blocked.as_slice() {
        return Finding::problem(
            "mdns",
            format!("`up --lan` finds no other machine through {}: {why}", named(&blocked)),
            format!("{ALLOW_MULTICAST}, or join by a code and an address"),
        );
    }
    let works = format!("multicast works on {}", named(&usable));
    match (usable.is_empty(), with_peer.is_empty()) {
        (_, true) => Finding::ok("mdns", works),
        (true, false) => Finding::note("mdns", peers, BY_ADDRESS),
        (false, false) => {
            Finding::note("mdns", format!("{works}, but {peers}"), format!("there, {BY_ADDRESS}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::*;

    fn probe(name: &str, is_virtual: bool, received: Result<(), &str>) -> Probe {
        let address = Ipv4Addr::new(10, 0, 0, 7);
        Probe {
            name: name.to_owned(),
            address,
            is_virtual,
            has_peer: false,
            received: received.map_err(str::to_owned),
        }
    }

    #[test]
    fn what_matters_is_a_network_with_other_machines() {
        let (eth, blocked) = (|| probe("eth0", false, Ok(())), || probe("wlan0", false, Err("dropped")));
        let docker = || probe("docker0", true, Err("dropped"));
        let ppp = || Probe { has_peer: true, ..probe("ppp0", false, Err("dropped")) };
        for (probes, level, part) in [
            (vec![ppp(), docker()], Severity::Note, "with a peer address: ppp0 (10.0.0.7)"),
            (vec![eth(), ppp()], Severity::Note, "works on eth0 (10.0.0.7), but"),
            (vec![ppp(), blocked()], Severity::Problem, "through wlan0 (10.0.0.7): dropped"),
            (vec![], Severity::Note, "only loopback"),
            (vec![docker()], Severity::Note, "docker0 (10.0.0.7)"),
            (vec![eth(), docker()], Severity::Ok, "works on eth0 (10.0.0.7)"),
            (vec![eth(), blocked()], Severity::Problem, "through wlan0 (10.0.0.7): dropped"),
        ] {
            let finding = judge(&probes);
            assert!(finding.level == level && finding.text.contains(part), "{finding:?}");
        }
    }

    #[test]
    fn a_question_is_as_the_rfc_says() {
        let question = question("me");
        assert_eq!(question[12..], *b"\x02me\x05local\x00\x00\x01\x00\x01");
        assert_eq!(question[4..6], [0, 1]);
    }
}
