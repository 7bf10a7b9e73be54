//! An operator who does what the commands say.

use super::{LIMIT, Lab, within};

impl Lab {
    fn up_as_db(&mut self, node: usize) {
        self.up_durable_with(node, &["--partitions", "4", "--name", &format!("db{node}")]);
    }

    fn three_dbs() -> Self {
        let mut lab = Self::this_machine();
        for node in 0..3 {
            lab.up_as_db(node);
            lab.ready(node);
        }
        lab.settled();
        lab
    }
}

#[test]
fn stop_waits_until_it_is_safe_or_says_that_the_node_is_needed() {
    let mut lab = Lab::three_dbs();
    within(LIMIT, "the replicas are equal", || lab.json(0, &["verify"]).filter(|it| it["equal"] == 4));
    lab.script(0, "\"$0\" stop --when-safe db2");
    lab.gone(2);
    let said = lab.cli(0, &["stop", "--when-safe=1s", "db1"]);
    assert!(
        said.code == Some(5) && said.err.contains("not stopped: the swarm needs it in 4 partitions"),
        "{said:?}"
    );

    let mut waiting = lab.begin("stop", &["stop", "--when-safe", "db1"]);
    waiting.says("waiting to stop db1", LIMIT);
    lab.up_as_db(2);
    lab.gone(1);
    lab.put(0, "key", "value");

    let said = lab.cli(0, &["stop", "db2"]);
    assert!(said.code == Some(0) && said.err.contains("no quorum in 4 partitions"), "{said:?}");
    lab.gone(2);
    assert_eq!(lab.heard("no quorum in 4 partitions"), 1);
}

#[test]
fn a_survivor_names_the_missing_nodes_and_they_set_newer_writes_aside_after_its_recovery() {
    let mut lab = Lab::three_dbs();
    lab.stop(0);
    lab.put(1, "late", "only on the majority");
    lab.kill_all();
    lab.up_as_db(0);
    lab.ready(0);
    let members = lab.cli(0, &["members"]).out;
    assert!(members.contains("db1..") && members.contains("db2.."), "{members}");

    lab.script(0, "\"$0\" recover --force");
    lab.up_as_db(1);
    lab.says(1, "before-recovery-1.rtb");
    let file = lab.data_dir(1).join("before-recovery-1.rtb");
    let said = lab.cli(0, &["export", "--from", file.to_str().unwrap()]);
    assert!(said.out.contains("only on the majority"), "{said:?}");
    within(LIMIT, "it has new replicas", || lab.json(0, &["status", "db1"]));
    assert_eq!(lab.cli(0, &["get", "late"]).code, Some(3));
}
