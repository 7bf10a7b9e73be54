//! `doctor` finds what is wrong with a network.

use serde_json::Value;

use crate::fixtures::lab::{LIMIT, Lab, Said};

/// The level and the text of a check.
fn finding(said: &Said, check: &str) -> (String, String) {
    let findings: Vec<Value> = serde_json::from_str(&said.out).expect("JSON");
    let found = findings.iter().find(|finding| finding["check"] == check);
    let found = found.unwrap_or_else(|| panic!("no {check}: {said:?}"));
    let text = |name: &str| found[name].as_str().expect("a text").to_owned();
    (text("level"), text("text"))
}

#[test]
#[ignore = "slow"]
fn a_firewall_is_found_from_both_sides() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan"]);
    let ticket = lab.cli(0, &["ticket"]).out.trim().to_owned();
    lab.up(1, &["--join", &ticket]);
    lab.agreed(LIMIT);
    let client = lab.client_hosts()[0];
    let ask = |lab: &Lab, host: usize, limit: &str, more: &[&str]| {
        lab.cli(host, &[&["doctor", "--format", "json", "--timeout", limit], more].concat())
    };
    for host in [0, 1] {
        let said = ask(&lab, host, "5m", &[]);
        for check in ["mdns", "reach", "links", "inbound", "version"] {
            assert_eq!(finding(&said, check).0, "ok", "{said:?}");
        }
    }
    assert_eq!(finding(&ask(&lab, client, "5m", &["--server", &ticket]), "reach").0, "ok");

    // The two nodes keep the connection that they have.
    lab.network().firewall(0, &["udp dport 5353 drop", "ct state new tcp dport 7400 reject"]);
    let behind = ask(&lab, 0, "5m", &[]);
    assert_eq!((behind.code, finding(&behind, "mdns").0.as_str()), (Some(1), "problem"), "{behind:?}");
    assert_eq!(finding(&behind, "links").0, "ok");
    assert_eq!(finding(&behind, "inbound").0, "problem");
    let before = ask(&lab, 1, "20s", &[]);
    let (level, text) = finding(&before, "reach");
    assert!(before.code == Some(1) && level == "problem" && text.contains("192.168.77.1"), "{before:?}");
    let outside = ask(&lab, client, "4s", &["--server", "192.168.77.1:7400"]);
    assert_eq!((outside.code, finding(&outside, "swarm").0.as_str()), (Some(1), "problem"), "{outside:?}");
}

#[test]
#[ignore = "long"]
fn a_node_that_only_dials_out_says_so() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.network().firewall(1, &["ct state new tcp dport 7400 reject"]);
    lab.up_all(0..2, &["--lan", "--open", "--partitions", "1"]);
    assert!(lab.says(1, "cannot dial this node").contains("--announce"));
    assert!(!lab.node(0).output().contains("cannot dial"));
    assert_eq!(lab.cli(0, &["members"]).out.matches("other machines cannot dial").count(), 1);
}
