//! Nodes find each other: on one machine, on a network, or by a ticket; and they refuse strangers.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use roundtable::Ticket;

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, measured, now, rounds, say, since, within};

/// From the second node's start to its first served write.
const FIRST_PUT_LIMIT: Duration = Duration::from_secs(3);

/// Starts nodes at once on this machine. One of them creates the swarm, and the others are never in another one.
fn started_at_once(nodes: usize) {
    let mut lab = Lab::this_machine();
    let started = now();
    lab.up_all(0..nodes, &[]);
    for node in 0..nodes {
        lab.ready(node);
    }
    let took = since(started);
    let outputs: Vec<String> = (0..nodes).map(|node| lab.node(node).output()).collect();
    let with = |text: &str| outputs.iter().filter(|output| output.contains(text)).count();
    assert_eq!((with("created the swarm"), with("joined the swarm")), (1, nodes - 1));
    assert_eq!(with("dissolved"), 0);
    say(&format!("{nodes} nodes started at once: all in one swarm after {took:.2?}"));
}

#[test]
#[ignore = "slow"]
fn twelve_nodes_started_at_once_on_this_machine_create_one_swarm() {
    started_at_once(12);
}

#[test]
#[ignore = "long"]
fn fifty_nodes_started_at_once_on_this_machine_create_one_swarm() {
    for _ in 0..rounds(1) {
        started_at_once(50);
    }
}

#[test]
#[ignore = "slow"]
fn a_node_beside_one_that_hangs_waits_for_it_and_creates_no_second_swarm() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    lab.pause(0);
    lab.up(1, &[]);
    let line = lab.says(1, "does not let this node in yet");
    assert!(line.contains("it does not answer"), "{line}");
    lab.resume(0);
    lab.ready(1);
    assert!(lab.node(1).output().contains("joined the swarm"));
}

/// Starts a second node and writes through it at once; the first one reads the value.
fn second_serves(mut lab: Lab, what: &str, flags: &[&str]) {
    lab.up(1, flags);
    let started = now();
    lab.ready(1);
    lab.put(1, "greeting", "hello");
    measured(&format!("{what}: the second node's start to its first put"), since(started), FIRST_PUT_LIMIT);
    lab.agreed(LIMIT);
    assert_eq!(lab.get(0, "greeting"), "hello");
}

#[test]
fn two_nodes_on_this_machine_need_no_flag() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    second_serves(lab, "one machine", &[]);
}

#[test]
#[ignore = "long"]
fn two_nodes_on_a_machine_without_network_need_no_flag() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &[]);
    second_serves(lab, "loopback only", &[]);
}

#[test]
fn an_open_swarm_needs_multicast_dns_alone() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan", "--open"]);
    second_serves(lab, "--lan --open", &["--lan", "--open"]);
}

#[test]
#[ignore = "long"]
fn a_shared_secret_and_multicast_dns_are_enough() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let file = secret_file(&lab, "secret");
    let flags = ["--lan", "--secret-file", file.as_str()];
    lab.up(0, &flags);
    lab.says(0, "--expect 1");
    second_serves(lab, "--lan --secret-file", &flags);
}

/// Handshakes take longer than a node looks for others.
#[test]
#[ignore = "slow"]
fn two_nodes_started_at_once_on_a_slow_network_create_one_swarm() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.network().stall_handshakes();
    for node in [0, 1] {
        lab.up(node, &["--lan", "--open"]);
    }
    // Each sender repeats its first packet after 0.2 s, 0.4 s, 0.8 s and so on.
    within(LIMIT, "the handshakes have begun long ago", || (lab.network().kept_back() >= 10).then_some(()));
    lab.network().heal();
    lab.agreed(LIMIT);
    let outputs = [0, 1].map(|node| lab.node(node).output());
    let with = |text: &str| outputs.iter().filter(|output| output.contains(text)).count();
    assert_eq!((with("created the swarm"), with("dissolved")), (1, 0));
}

#[test]
fn a_ticket_is_enough_without_multicast_dns() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan", "--no-mdns"]);
    let file = lab.file("ticket");
    let saved = lab.cli(0, &["ticket", "--save", file.to_str().expect("a name")]);
    assert!(saved.code == Some(0) && !saved.out.contains("rt1"), "{saved:?}");
    let ticket = format!("@{}", file.display());
    second_serves(lab, "--join @FILE --no-mdns", &["--no-mdns", "--join", &ticket]);
}

#[test]
fn a_ticket_comes_from_standard_input_before_the_value() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    let ticket = lab.cli(0, &["ticket"]).out.trim().to_owned();
    let elsewhere = lab.file("elsewhere");
    let mut put = lab.roundtable(0);
    put.args(["put", "greeting", "-", "--server", "-"]).env("ROUNDTABLE_RUNTIME_DIR", elsewhere);
    let mut put = put.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("the binary runs");
    let mut input = put.stdin.take().expect("piped");
    write!(input, "{ticket}\nhello").expect("it reads");
    drop(input);
    assert!(put.wait().expect("it ends").success());
    assert_eq!(lab.get(0, "greeting"), "hello");
}

#[test]
#[ignore = "long"]
fn a_machine_that_gets_another_address_is_joined_there() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan", "--no-mdns"]);
    lab.network().add_address(0, "10.78.0.1");
    lab.network().add_address(1, "10.78.0.2");
    lab.says(0, "listening on 10.78.0.1:");
    let ticket = within(LIMIT, "the ticket names the new address", || {
        let text = lab.cli(0, &["ticket"]).out.trim().to_owned();
        let ticket: Ticket = text.parse().expect("a ticket");
        ticket.addresses.iter().any(|address| address.contains("/10.78.0.1/")).then_some(text)
    });
    second_serves(lab, "--join TICKET at the new address", &["--no-mdns", "--join", &ticket]);
}

#[test]
#[ignore = "slow"]
fn another_secret_is_refused_and_both_sides_say_so() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let (ours, theirs) = (secret_file(&lab, "ours"), secret_file(&lab, "theirs"));
    lab.up_ready(0, &["--lan", "--expect=1", "--secret-file", &ours]);
    lab.put(0, "key", "value");
    lab.up(1, &["--lan", "--secret-file", &theirs, "--join", "192.168.77.1:7400"]);
    for node in [1, 0] {
        let line = lab.says(node, "secret");
        say(&format!("node {node} about the other secret: {line}"));
    }
    assert_eq!(lab.cli(1, &["status", "--timeout", "2s"]).code, Some(6), "the stranger has no swarm");
    assert_eq!(lab.get(0, "key"), "value");
    let members = lab.members(0).expect("it answers");
    assert_eq!(members.members.len(), 1, "{members:?}");
}

#[test]
#[ignore = "long"]
fn five_nodes_started_at_once_make_one_swarm() {
    let rounds = rounds(2);
    let mut slowest = Duration::ZERO;
    for round in 1..=rounds {
        let Some(mut lab) = Lab::bridge(5) else { return };
        let started = now();
        lab.up_all(0..5, &["--lan", "--open"]);
        lab.agreed(LIMIT);
        let took = since(started);
        for node in 0..5 {
            let line = lab.says(node, " listens on ");
            assert!(line.contains(&address(node)), "node {node} does not say how others reach it: {line}");
        }
        slowest = slowest.max(took);
        let creators = (0..5).filter(|&node| lab.node(node).output().contains("created the swarm")).count();
        say(&format!("round {round}: one swarm of five after {took:.2?}, creators: {creators}"));
    }
    say(&format!("five at once: one swarm in {rounds} of {rounds} rounds, the slowest after {slowest:.2?}"));
}
