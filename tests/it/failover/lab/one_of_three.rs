//! Any one of three may fail.

use serde_json::Value;

use crate::fixtures::lab::durable::FLAGS;
use crate::fixtures::lab::{LIMIT, Lab, within};

impl Lab {
    /// Starts a node of a small swarm that soon gives up on the dead.
    fn up_impatient(&mut self, node: usize, flags: &[&str]) {
        self.up_durable_with(
            node,
            &[&FLAGS[..], &["--replace-after", "1s", "--partitions", "4"], flags].concat(),
        );
    }

    /// Waits until `members` says something on the host of this node.
    fn members_say(&self, node: usize, what: &str, is_said: impl Fn(&Value) -> bool) -> Value {
        within(LIMIT, what, || self.json(self.host_of(node), &["members"]).filter(&is_said))
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_off_for_long_stands_in_for_another() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    for node in 0..3 {
        lab.up_impatient(node, &[]);
    }
    lab.settled();
    lab.kill(2);
    lab.agreed(LIMIT);
    lab.writes_and_reads(0, "first");
    let members = lab.members_say(0, "an answer", |_| true);
    assert_eq!(members["any_one_node"]["may_stop"], false, "{members}");
    lab.kill(1);
    lab.up_impatient(2, &[]);
    lab.ready(2);
    // A node says that it is back before it has a link, let alone leaders.
    within(LIMIT, "each partition has a quorum", || (lab.cli(2, &["status"]).code == Some(0)).then_some(()));
    assert_eq!(lab.get(2, "key0"), "first");
    lab.writes_and_reads(2, "second");
}

#[test]
#[ignore = "slow"]
fn a_machine_with_two_nodes_may_die() {
    let Some(mut lab) = Lab::bridge(6) else { return };
    for node in 0..6 {
        let (boot, zone) = (lab.file(&format!("boot{}", node / 2)), format!("zone-{}", node / 2));
        std::fs::write(&boot, &zone).expect("a file");
        lab.boots.insert(node, boot);
        // With one node in no zone, machines count.
        lab.up_impatient(node, &["--zone", &zone][..if node == 0 { 0 } else { 2 }]);
    }
    lab.settled();
    let members =
        lab.members_say(0, "a machine may stop", |members| members["any_one_machine"]["may_stop"] == true);
    assert!(members["any_one_zone"]["reason"].to_string().contains("--zone"), "{members}");
    lab.writes_and_reads(0, "first");
    lab.kill(4);
    lab.kill(5);
    lab.writes_and_reads(0, "second");
    let members = lab.members_say(0, "the nodes are dead", |members| members["alive"] == 4);
    assert_ne!(members["any_one_machine"]["may_stop"], true, "{members}");
}

#[test]
#[ignore = "slow"]
fn a_zone_with_two_nodes_may_die() {
    let Some(mut lab) = Lab::bridge(4) else { return };
    for (node, zone) in ["a", "b", "c", "c"].into_iter().enumerate() {
        lab.up_durable_with(node, &[&FLAGS[..], &["--partitions", "8", "--zone", zone]].concat());
    }
    lab.settled();
    lab.members_say(0, "a zone may stop", |members| members["any_one_zone"]["may_stop"] == true);
    let (file, text) = lab.lines(8);
    assert_eq!(lab.cli(0, &["dataset", "put", "lines", &file]).code, Some(0));
    lab.each_has_all_blocks(&[&[0], &[1], &[2, 3]], 8);
    lab.kill(2);
    lab.kill(3);
    lab.writes_and_reads(0, "without the zone");
    assert!(lab.cli(0, &["dataset", "get", "lines"]).out == text);
}

#[test]
fn doctor_checks_the_disk_of_the_node_that_runs() {
    let mut lab = Lab::this_machine();
    std::fs::create_dir_all(lab.data_dir(0).join("lost+found")).expect("a directory");
    lab.up_durable_with(0, &["--partitions", "1"]);
    lab.ready(0);
    let findings = lab.json(0, &["doctor"]).expect("findings");
    let disk = findings.as_array().expect("a list").iter().find(|finding| finding["check"] == "disk");
    let text = disk.expect("a check of the disk")["text"].to_string();
    assert!(text.contains(lab.data_dir(0).to_str().expect("a name")), "{text}");
}
