//! Nodes find their swarm, whatever else is on the network.

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};

#[test]
#[ignore = "slow"]
fn a_node_waits_for_the_swarm_at_its_address() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up(0, &["--lan", "--open", "--partitions", "1"]);
    lab.up(2, &["--open", "--join", &address(1)]);
    lab.ready(0);
    lab.put(0, "whose", "the neighbour's");
    within(LIMIT, "the neighbour is linked", || lab.json(0, &["status"])?["links"].get(0).cloned());
    lab.up_ready(1, &["--lan", "--open", "--no-mdns", "--partitions", "1"]);
    lab.ready(2);
    lab.put(1, "whose", "ours");
    assert_eq!(lab.get(2, "whose"), "ours");
}

#[test]
#[ignore = "long"]
fn a_node_asks_again_after_only_a_stranger_has_answered() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let ours = ["--lan", "--expect=1", "--partitions", "1", "--secret-file", &secret_file(&lab, "secret")];
    lab.cut(&[0], &[2]);
    lab.up(0, &ours);
    lab.up(1, &["--lan", "--open", "--partitions", "1"]);
    lab.up(2, &ours);
    lab.ready(0);
    lab.ready(2);
    lab.heal();
    lab.node(2).says("2 alive", std::time::Duration::from_secs(30));
}

#[test]
#[ignore = "slow"]
fn members_that_have_swapped_addresses_find_each_other() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let up = |lab: &mut Lab, node: usize, more: &[&str]| {
        let directory = lab.file(&format!("data{node}"));
        lab.up(node, &[&["--data-dir", directory.to_str().expect("a name")], more].concat());
    };
    up(&mut lab, 0, &["--lan", "--open", "--no-mdns", "--partitions", "1"]);
    for node in [1, 2] {
        up(&mut lab, node, &["--open", "--no-mdns", "--join", &address(0)]);
    }
    lab.settled();
    for node in 0..3 {
        lab.terminate(node);
        lab.network().renumber(node, &address(40 + node));
    }
    (0..3).for_each(|node| lab.network().renumber(node, &address((node + 1) % 3)));
    (0..3).for_each(|node| up(&mut lab, node, &[]));
    lab.agreed(LIMIT);
}
