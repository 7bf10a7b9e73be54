//! Nodes with little memory: none is killed for it, writes that do not fit are refused, and the rest continues.

use std::fs;
use std::path::Path;

use crate::fixtures::lab::memory_group::MemoryGroup;
use crate::fixtures::lab::{LIMIT, Lab, Said, say, within};
use crate::fixtures::skip::skip;

const NODES: usize = 3;
/// Memory limit of each process.
const PROCESS_BYTES: usize = 200_000_000;
const VALUE_BYTES: usize = 1_000_000;
/// More values than fit into that limit.
const MANY: usize = PROCESS_BYTES / VALUE_BYTES;

fn key(number: usize) -> String {
    format!("large/{number}")
}

impl Lab {
    /// Writes values one after the other until one is refused; returns how many were accepted.
    fn fill_memory(&self, value: &Path) -> (usize, Said) {
        let refused = (0..MANY).find_map(|number| {
            let said = self.put_file(0, &key(number), value);
            (said.code != Some(0)).then_some((number, said))
        });
        refused.expect("not all fit")
    }
}

#[test]
#[ignore = "slow"]
fn no_node_is_killed_for_memory_and_deletes_free_it() {
    let mut lab = Lab::this_machine();
    for node in 0..NODES {
        let Some(group) = MemoryGroup::new(&node.to_string(), PROCESS_BYTES) else {
            return skip("no control group with a limit for memory can be made here");
        };
        lab.memory.insert(node, group);
        lab.up_ready(node, &[]);
    }
    lab.settled();
    let value = lab.file("value");
    fs::write(&value, vec![b'7'; VALUE_BYTES]).expect("a file");
    let (fitting, refused) = lab.fill_memory(&value);
    say(&format!("{fitting} values fit; then exit code {:?}: {}", refused.code, refused.err.trim()));
    assert!(refused.code == Some(1) && refused.err.contains("memory full: not written"), "{refused:?}");
    // Each node has its control group to itself.
    assert!(fitting >= MANY * 3 / 10, "{fitting}");
    let members = lab.json(0, &["members"]).expect("members");
    let is_full = |member: &serde_json::Value| member["memory"]["full"] == true;
    assert!(members["members"].as_array().expect("members").iter().any(is_full), "{members}");

    // Every value can be read, and writes that need no more memory succeed.
    for number in 0..fitting {
        assert_eq!(lab.get(0, &key(number)).len(), VALUE_BYTES, "{number}");
    }
    assert_eq!(lab.put_file(0, &key(0), &value).code, Some(0));
    assert_eq!(lab.cli(0, &["lock", "it", "--", "true"]).code, Some(0));

    for number in 0..fitting {
        assert_eq!(lab.cli(0, &["del", &key(number)]).code, Some(0), "{number}");
    }
    within(LIMIT, "writes go on", || (lab.put_file(0, &key(0), &value).code == Some(0)).then_some(()));
    // Nearly as many as before: the nodes remember something of these commands.
    let (again, _) = lab.fill_memory(&value);
    say(&format!("after all were deleted, {again} fit"));
    assert!(again >= fitting * 3 / 4, "{again} of {fitting}");
    for node in 0..NODES {
        let process = lab.node(node);
        assert_eq!(process.try_ended(), None, "node {node} was killed");
        let (resident, most) = (process.resident_kib() / 1024, PROCESS_BYTES >> 20);
        say(&format!("node {node}: {resident} MiB resident at the end, {most} MiB allowed"));
    }
}

#[test]
#[ignore = "slow"]
fn a_durable_node_that_has_filled_its_container_can_start_again() {
    let mut lab = Lab::this_machine();
    let Some(group) = MemoryGroup::new("durable", PROCESS_BYTES) else {
        return skip("no control group with a limit for memory can be made here");
    };
    lab.memory.insert(0, group);
    let value = lab.file("value");
    fs::write(&value, vec![b'7'; VALUE_BYTES]).expect("a file");
    lab.up_with(0, &[]);
    lab.ready(0);
    let (fitting, _) = lab.fill_memory(&value);
    assert!(fitting >= MANY * 3 / 10, "{fitting}");
    // With the usual settings, the log would now be twice as long as the data.
    for number in (0..fitting).chain(0..fitting) {
        assert_eq!(lab.put_file(0, &key(number), &value).code, Some(0), "{number}");
    }
    lab.kill(0);
    lab.up_with(0, &[]);
    lab.says(0, "back in the swarm");
    assert_eq!(lab.get(0, &key(fitting - 1)).len(), VALUE_BYTES);
}
