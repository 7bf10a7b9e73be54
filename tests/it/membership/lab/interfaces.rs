//! Nodes meet over VPNs, on hosts with many container networks, and behind routers.

use serde_json::Value;

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, PORT, within};

const SMALL: [&str; 3] = ["--open", "--partitions", "1"];

impl Lab {
    /// Whether the node of a host announces this IP address.
    fn announces(&self, host: usize, ip: &str) -> bool {
        let view = self.json(host, &["members"]).expect("it answers");
        view["members"][0]["addresses"].to_string().contains(&format!("/{ip}/"))
    }
}

#[test]
#[ignore = "slow"]
fn nodes_meet_at_the_ends_of_a_point_to_point_link() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.network().point_to_point(0, 1);
    lab.up_ready(0, &[&SMALL[..], &["--lan"]].concat());
    assert!(lab.announces(0, &address(0)) && !lab.announces(0, &address(1)));
    lab.up_ready(1, &["--open", "--join", &address(0)]);
    let said = lab.cli(1, &["doctor"]);
    assert!(said.out.contains(&format!("with a peer address: eth0 ({})\n", address(1))), "{said:?}");
}

#[test]
#[ignore = "slow"]
fn an_interface_that_refuses_multicast_costs_one_line() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.network().add_wifi(0, 1);
    lab.network().refuse_multicast(0, "wlan0");
    lab.up_ready(0, &[&SMALL[..], &["--lan"]].concat());
    lab.up_ready(1, &["--open", "--lan", "--weight", "0"]);
    within(LIMIT, "it has tried many times", || (lab.network().refused_multicast(0) >= 10).then_some(()));
    lab.says(0, "the interface with the address 10.88.0.1 refuses multicast");
    assert_eq!([lab.heard("refuses multicast"), lab.heard("libp2p")], [1, 0]);
}

#[test]
#[ignore = "slow"]
fn an_address_that_moves_to_a_bridge_is_still_announced_and_found() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &[&SMALL[..], &["--lan"]].concat());
    lab.network().move_to_bridge(0);
    // The node learns of changes in their order.
    lab.network().add_bridge(0, 20);
    within(LIMIT, "it has seen the move", || lab.announces(0, "172.37.0.1").then_some(()));
    assert!(lab.announces(0, &address(0)));
    lab.up_ready(1, &["--open", "--lan", "--weight", "0"]);
}

#[test]
#[ignore = "slow"]
fn a_node_says_so_if_it_can_only_join_itself() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let flags = ["--open", "--no-mdns", "--join"];
    lab.up(0, &[&flags[..], &[&address(0)]].concat());
    lab.up(1, &[&flags[..], &[&address(1), "--expect", "2", "--partitions", "1"]].concat());
    assert!(lab.says(0, "is this node's own address").contains(&format!("{}:{PORT}", address(0))));
    lab.says(1, "1 of 2 new nodes");
    lab.up(2, &[&flags[..], &[&address(2), "--join", &address(1)]].concat());
    lab.says(2, "looking for nodes");
    lab.kill(0);
    lab.up(0, &[&flags[..], &[&address(1), "--expect", "2", "--partitions", "1"]].concat());
    for node in [1, 2] {
        lab.ready(node);
        assert!(!lab.node(node).output().contains("own address"));
    }
}

#[test]
#[ignore = "slow"]
fn a_host_with_many_bridges_asks_itself_little_and_finds_its_neighbours() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    (1..=6).for_each(|bridge| lab.network().add_bridge(0, bridge));
    lab.network().count_own_questions(0);
    lab.up_ready(0, &[&SMALL[..], &["--lan"]].concat());
    // libp2p's rounds loop back everywhere, but soon they are fewer than ours.
    within(LIMIT, "most questions don't loop back", || {
        let (sent, looped) = lab.network().own_questions(0);
        (1..sent / 2).contains(&looped).then_some(())
    });

    let mut of_other_user = lab.roundtable(0);
    of_other_user.env("ROUNDTABLE_RUNTIME_DIR", lab.file("other"));
    let guest = ["--open", "--lan", "--weight", "0"];
    of_other_user.args(["up", "--in-memory"]).args(guest);
    Process::spawn(of_other_user, &lab.file("other.log")).says("joined the swarm", LIMIT);
    lab.hosts[1].namespace = Some(lab.network().container(0));
    lab.up_ready(1, &guest);
}

#[test]
#[ignore = "slow"]
fn commands_dial_a_member_where_their_node_has_reached_it() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    // Each node has a private address, and only the public one of the first is known.
    for node in 0..3 {
        lab.hosts[node].namespace = Some(lab.network().container(node));
    }
    lab.up_ready(0, &["--open", "--no-mdns", "--lan", "--partitions", "4"]);
    lab.up_all(1..3, &["--open", "--no-mdns", "--join", &address(0)]);
    let first = lab.id(0);
    let view = within(LIMIT, "all are members, and one behind a router leads", || {
        let view = lab.json(0, &["members"])?;
        let leads = |member: &Value| member["node"] != first && member["leads"].as_u64() > Some(0);
        (view["alive"] == 3 && view["members"].as_array()?.iter().any(leads)).then_some(view)
    });
    assert!(!view.to_string().contains(&address(0)), "the address stays on its machines: {view}");
    for key in 0..8 {
        for node in [1, 2] {
            lab.put(node, &format!("key{key}"), "value");
        }
    }
}
