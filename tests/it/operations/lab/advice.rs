//! An operator who does what the commands say.

use rustix::process::Signal;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, within};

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
#[ignore = "slow"]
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
#[ignore = "slow"]
fn of_three_safe_stops_at_once_only_one_happens() {
    let mut lab = Lab::three_dbs();
    // Each command finds its node free to stop, and then waits for the turn.
    let mut turn = lab.begin("turn", &["lock", "roundtable/maintenance", "--", "sleep", "600"]);
    within(LIMIT, "the turn is taken", || lab.json(0, &["locks", "roundtable/maintenance"]));
    lab.members_show(0, "any one node may stop now");
    let mut stops = ["db0", "db1", "db2"].map(|name| lab.begin(name, &["stop", "--when-safe", name]));
    for stop in &mut stops {
        stop.says("waiting to stop", LIMIT);
    }
    turn.signal(Signal::TERM);
    turn.ended(LIMIT);
    let first =
        within(LIMIT, "one has stopped", || stops.iter_mut().position(|stop| stop.try_ended().is_some()));
    lab.gone(first);
    let other = (first + 1) % 3;
    let said = lab.cli(0, &["stop", "--when-safe=2s", &format!("db{other}")]);
    assert!(said.code == Some(5) && said.err.contains("the swarm needs it"), "{said:?}");
    lab.put(other, "key", "value");
    assert_eq!(stops.iter_mut().filter_map(Process::try_ended).count(), 1);
}

#[test]
#[ignore = "long"]
fn a_leave_waits_for_its_turn_however_long_that_takes() {
    let mut lab = Lab::three_dbs();
    let line = r#""$0" lock roundtable/maintenance -- sh -c 'sleep 40 && "$0" put turn over' "$0""#;
    let mut turn = lab.start_script(0, "turn", line);
    within(LIMIT, "the turn is taken", || lab.json(0, &["locks", "roundtable/maintenance"]));
    let mut leave = lab.begin("leave", &["leave", "db2"]);
    leave.says("waiting: another", LIMIT);
    leave.says("db2", LIMIT);
    assert_eq!(lab.cli(0, &["get", "turn"]).code, Some(0), "the leave began during the other turn");
    assert!(turn.ended(LIMIT).success());
    lab.gone(2);
}

#[test]
#[ignore = "slow"]
fn a_leave_names_the_node_that_it_waits_for() {
    let mut lab = Lab::three_dbs();
    lab.kill(2);
    let mut leave = lab.begin("leave", &["leave", "db1"]);
    assert!(leave.says("is missing", LIMIT).contains("db2"));
    lab.up_as_db(2);
    assert!(leave.ended(LIMIT).success());
    lab.gone(1);
}

#[test]
#[ignore = "slow"]
fn a_queued_waiter_is_told_that_the_majority_is_gone() {
    let mut lab = Lab::three_dbs();
    let _holder = lab.begin("holder", &["lock", "nightly", "--", "sleep", "600"]);
    within(LIMIT, "the lock is held", || lab.json(0, &["locks", "nightly"]));
    let mut waiter = lab.begin("waiter", &["lock", "nightly", "--note", "second", "--", "true"]);
    within(LIMIT, "it waits", || lab.cli(0, &["locks", "nightly"]).out.contains("second").then_some(()));
    lab.kill(1);
    lab.kill(2);
    waiter.says("waiting until the swarm serves again", LIMIT);
}

#[test]
#[ignore = "slow"]
fn members_and_its_watch_say_that_their_node_may_be_cut_off() {
    let mut lab = Lab::three_dbs();
    let mut watch = lab.begin("watch", &["members", "--watch"]);
    watch.says("listed", LIMIT);
    assert!(!watch.output().contains("cut off"));
    lab.kill(1);
    lab.kill(2);
    watch.says("is cut off, or", LIMIT);
    lab.members_show(0, "is cut off, or");
}

#[test]
#[ignore = "slow"]
fn the_turn_of_a_leave_does_not_count_as_data() {
    let mut lab = Lab::three_dbs();
    for node in [2, 1, 0] {
        lab.output_of(0, &["leave", &format!("db{node}")]);
        lab.gone(node);
    }
}

#[test]
#[ignore = "slow"]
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
