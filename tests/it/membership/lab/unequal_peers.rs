//! Unequal peers: two machines, members without data, and a small node beside large ones.

use serde_json::Value;

use crate::fixtures::lab::durable::FLAGS;
use crate::fixtures::lab::{LIMIT, Lab, within};

const SMALL: [&str; 4] = ["--lan", "--open", "--partitions", "4"];

#[test]
#[ignore = "slow"]
fn one_of_two_machines_goes_on_after_a_stop_and_says_what_helps_after_a_crash() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_all_durable_with(0..2, &SMALL);
    lab.settled();
    lab.stop(1);
    lab.says(0, "writes are on one disk");
    lab.members_show(0, "writes are on one disk");
    lab.writes_and_reads(0, "alone");
    let (file, text) = lab.lines(1);
    assert_eq!(lab.cli(0, &["dataset", "put", "lines", &file]).code, Some(0));

    // The node that stopped first lacks these writes.
    let last = lab.id(0);
    lab.stop(0);
    lab.up_durable_with(1, &SMALL);
    assert!(lab.says(1, "again. If that is impossible").contains(&last[last.len() - 6..]));
    assert_eq!(lab.cli(1, &["get", "key0", "--timeout", "3s"]).code, Some(5));

    lab.up_durable_with(0, &SMALL);
    lab.settled();
    lab.each_has_all_blocks(&[&[0], &[1]], 1);
    lab.stop(0);
    assert_eq!(lab.get(1, "key0"), "alone");
    assert!(lab.cli(1, &["dataset", "get", "lines"]).out == text);

    lab.up_durable_with(0, &SMALL);
    lab.settled();
    lab.kill(1);
    lab.says(0, "again. If that is impossible, `roundtable recover`");
}

#[test]
#[ignore = "slow"]
fn a_member_without_data_serves_and_runs_jobs_and_may_be_killed() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    // It starts first, and must not create the swarm.
    lab.up(1, &[&FLAGS[..], &["--weight", "0"]].concat());
    lab.says(1, "creates no swarm");
    lab.up_durable_with(0, &SMALL);
    lab.says(0, "created the swarm");
    lab.says(1, "holds no data");
    lab.members_show(0, "no data");
    lab.writes_and_reads(1, "through it");
    let (file, text) = lab.lines(1);
    assert!(lab.cli(1, &["sort", &file]).out == text);

    lab.kill(1);
    lab.writes_and_reads(0, "without it");
    let grown = lab.cli(0, &["grow"]);
    assert_eq!(grown.code, Some(0), "{grown:?}");
    lab.members_show(0, "there is only one");

    lab.stop(0);
    let directory = lab.data_dir(0);
    let refused = lab.cli(0, &["up", "--weight", "0", "--data-dir", directory.to_str().expect("a name")]);
    assert!(refused.err.contains("holds replicas"), "{refused:?}");
}

#[test]
fn up_continues_with_its_data_beside_a_member_without_any() {
    let mut lab = Lab::this_machine();
    lab.up_with(0, &["--partitions", "4"]);
    lab.ready(0);
    lab.put(0, "key", "value");
    lab.up(1, &["--weight", "0"]);
    lab.says(1, "holds no data");
    lab.stop(0);
    lab.up_with(0, &[]);
    lab.says(0, "back in the swarm");
    assert_eq!(lab.get(0, "key"), "value");
}

#[test]
#[ignore = "slow"]
fn a_rebuild_does_not_fill_a_small_node() {
    let Some(mut lab) = Lab::bridge(4) else { return };
    for (node, limit) in ["512MiB", "512MiB", "512MiB", "16MiB"].into_iter().enumerate() {
        lab.up_durable_with(
            node,
            &[&FLAGS[..], &["--memory-limit", limit, "--replace-after", "1s"]].concat(),
        );
    }
    // Not `settled`: the small node's share may be no replica at all.
    lab.agreed(LIMIT);
    lab.members_show(0, "any one node may stop now");
    let value = lab.file("value");
    std::fs::write(&value, vec![b'7'; 400_000]).expect("a file");
    for key in 0..60 {
        assert_eq!(lab.put_file(0, &format!("large/{key}"), &value).code, Some(0));
    }
    lab.members_show(0, "no room to rebuild");

    lab.kill(2);
    lab.members_show(0, "raise --memory-limit there");
    let small = lab.id(3);
    let is_settled = |status: &Value| {
        let is_blank = |replica: &&Value| replica["last_index"] == 0;
        status["replicas"]
            .as_array()
            .is_some_and(|all| all.len() == 32 && all.iter().filter(is_blank).count() < 24)
    };
    within(LIMIT, "it has what fits", || lab.json(3, &["status", &small]).filter(is_settled));
    lab.writes_and_reads(0, "after the rebuild");
    let memory = &lab.json(3, &["status", &small]).expect("a status")["memory"];
    assert!(memory["full"] == false && memory["used"].as_u64() < memory["limit"].as_u64(), "{memory}");
}
