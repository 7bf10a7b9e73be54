//! The copy of a data directory, on the machine of its original.

use std::time::Duration;

use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::releases::Release;

const FLAGS: [&str; 4] = ["--port", "0", "--partitions", "2"];
const REFUSAL: &str = "already runs on this machine";

/// Node 0 runs and has the price 7. The directories of the nodes 1 and 2 are older copies, with the price 5.
fn with_copies(mut lab: Lab) -> Lab {
    lab.up_durable_with(0, &FLAGS);
    lab.ready(0);
    lab.put(0, "price", "5");
    lab.stop(0);
    // A node that opens the directory would remove this unfinished file.
    lab.script(0, "cp -a data0 data1; touch data1/swarm.tmp; cp -a data1 data2");
    lab.up_durable_with(0, &FLAGS);
    lab.ready(0);
    lab.put(0, "price", "7");
    lab
}

/// Waits until a node is in its swarm, or has exited. Returns its exit code in that case.
fn outcome(lab: &mut Lab, node: usize) -> Option<i32> {
    let node = lab.node(node);
    within(LIMIT, "it serves or exits", || match node.try_ended() {
        Some(status) => Some(status.code()),
        None => node.output().contains("back in the swarm").then_some(None),
    })
}

fn assert_copy_is_refused(mut lab: Lab) {
    lab.up_durable_with(1, &FLAGS);
    assert_eq!(outcome(&mut lab, 1), Some(1));
    lab.node(1).says(REFUSAL, Duration::ZERO);
    lab.script(0, "diff -r data1 data2");
    assert_eq!(lab.get(0, "price"), "7");
}

#[test]
fn a_copy_is_refused_and_unchanged_while_its_original_runs() {
    assert_copy_is_refused(with_copies(Lab::this_machine()));
}

#[test]
#[ignore = "slow"]
fn a_refused_copy_leaves_its_code_to_another_node() {
    let Some(mut lab) = Lab::machine_without_network().map(with_copies) else { return };
    let mut inviter = lab.invite(0, "invite");
    let (code, address) = (inviter.code().to_string(), lab.says(0, " listens on "));
    let address = address.split([' ', ',']).find(|word| word.starts_with("127.0.0.1:")).expect("an address");
    let flags = ["--port", "0", "--join", &code, "--join", address];
    lab.up_durable_with(1, &flags);
    assert_eq!(outcome(&mut lab, 1), Some(1));
    lab.node(1).says(REFUSAL, Duration::ZERO);
    lab.script(0, "diff -r data1 data2");
    lab.up_durable_with(3, &flags);
    inviter.used();
}

#[test]
#[ignore = "slow"]
fn a_copy_is_refused_while_the_last_release_runs_its_original() {
    let Some(program) = Release::newest().program() else { return };
    let mut lab = Lab::this_machine();
    lab.programs.insert(0, program);
    assert_copy_is_refused(with_copies(lab));
}

#[test]
#[ignore = "slow"]
fn of_copies_that_start_together_one_runs() {
    let mut lab = with_copies(Lab::this_machine());
    lab.stop(0);
    lab.up_all_durable_with(0..3, &FLAGS);
    let mut outcomes = [0, 1, 2].map(|node| outcome(&mut lab, node));
    outcomes.sort_unstable();
    assert_eq!((outcomes, lab.heard(REFUSAL)), ([None, Some(1), Some(1)], 2));
}

#[test]
fn a_node_starts_whenever_its_original_does_not_run() {
    let mut lab = with_copies(Lab::this_machine());
    let second = lab.try_script(0, r#""$0" up --port 0 --data-dir data0"#);
    assert!(second.err.contains("in use by another process"), "{second:?}");

    // A killed node leaves its registration behind. Its directory then moves.
    lab.kill(0);
    lab.script(0, "mv data0 data3");
    lab.up_durable_with(3, &FLAGS);
    lab.ready(3);
    assert_eq!(lab.get(0, "price"), "7");

    lab.stop(3);
    lab.up_durable_with(1, &FLAGS);
    lab.ready(1);
    assert_eq!(lab.get(0, "price"), "5");
}
