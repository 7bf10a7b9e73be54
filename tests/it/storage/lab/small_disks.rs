//! Datasets on small disks: they leave room for keys, and can be deleted when something else has filled the disks.

use std::fs;

use crate::fixtures::lab::disk::SmallDisk;
use crate::fixtures::lab::{LIMIT, Lab, within};

const DISK_MEBIBYTES: u32 = 64;
const VALUE_BYTES: usize = 256 * 1024;

/// A swarm with a small disk for each node. `None`: that is not possible here.
fn swarm(nodes: usize, mebibytes: u32) -> Option<(Lab, Vec<SmallDisk>)> {
    let mut lab = Lab::bridge(nodes)?;
    let mount = |node| SmallDisk::mount(&lab.data_dir(node), mebibytes);
    let disks = (0..nodes).map(mount).collect::<Option<_>>()?;
    lab.up_all_durable_with(0..nodes, &["--lan", "--open", "--partitions", "4"]);
    lab.settled();
    fs::write(lab.file("value"), vec![7; VALUE_BYTES]).expect("a file");
    Some((lab, disks))
}

fn succeeds(lab: &Lab, words: &[&str]) {
    let said = lab.cli(0, words);
    assert_eq!(said.code, Some(0), "{words:?}: {said:?}");
}

#[test]
#[ignore = "slow"]
fn keys_are_written_without_end_after_datasets_have_taken_all_they_may() {
    let Some((lab, _disks)) = swarm(1, DISK_MEBIBYTES) else { return };
    let (file, _) = lab.lines(2);
    let put = |number| (number, lab.cli(0, &["dataset", "put", &format!("d{number}"), &file]));
    let (stored, refused) = (0..40).map(put).find(|(_, said)| said.code != Some(0)).expect("a refusal");
    assert!(stored >= 18, "only {stored} datasets: {refused:?}");
    // More than the whole disk.
    for number in 0..300 {
        let said = lab.put_file(0, &format!("key{}", number % 4), &lab.file("value"));
        assert_eq!(said.code, Some(0), "write {number}: {said:?}");
    }
    assert!(refused.err.contains("kept for keys"), "{refused:?}");
    succeeds(&lab, &["dataset", "del", "d0"]);
}

#[test]
#[ignore = "slow"]
fn old_editions_stay_until_something_else_needs_their_space() {
    let Some((lab, _disks)) = swarm(1, DISK_MEBIBYTES) else { return };
    let (file, text) = lab.lines(8);
    succeeds(&lab, &["dataset", "put", "model", &file]);
    let edition = lab.blocks(0).len();
    for _ in 0..3 {
        succeeds(&lab, &["dataset", "put", "model", &file, "--replace"]);
    }
    assert_eq!(lab.blocks(0).len(), 4 * edition);
    fs::write(lab.data_dir(0).join("other"), vec![1; 24 << 20]).expect("a file");
    within(LIMIT, "old editions are deleted", || (lab.blocks(0).len() <= 2 * edition).then_some(()));
    assert!(lab.cli(0, &["dataset", "get", "model"]).out == text);
}

#[test]
#[ignore = "slow"]
fn deleting_a_dataset_brings_a_swarm_with_full_disks_back() {
    let Some((mut lab, disks)) = swarm(3, DISK_MEBIBYTES) else { return };
    let (file, _) = lab.lines(20);
    succeeds(&lab, &["dataset", "put", "large", &file]);
    within(LIMIT, "each node has all blocks", || {
        (0..3).all(|node| lab.blocks(node).len() >= 20).then_some(())
    });
    for key in ["one", "some/1", "some/2"] {
        lab.put(0, key, "1");
    }
    disks.iter().for_each(SmallDisk::fill);
    within(LIMIT, "a write is refused", || {
        lab.put_file(0, "value", &lab.file("value")).err.contains("storage full").then_some(())
    });
    succeeds(&lab, &["del", "one"]);

    // The deletion is durable, and a start on a full disk finds the reserve again.
    lab.kill_all();
    disks.iter().for_each(SmallDisk::fill);
    lab.up_all_durable(0..3);
    lab.settled();
    assert_eq!(lab.cli(0, &["get", "one"]).code, Some(3));
    succeeds(&lab, &["del", "--prefix", "some/"]);
    succeeds(&lab, &["dataset", "del", "large"]);
    within(LIMIT, "writes continue", || {
        (lab.put_file(0, "value", &lab.file("value")).code == Some(0)).then_some(())
    });
    within(LIMIT, "the blocks are gone", || (0..3).all(|node| lab.blocks(node).is_empty()).then_some(()));
}

/// Once the log reuses its segments, the first write that needs space is a snapshot.
#[test]
#[ignore = "slow"]
fn a_snapshot_that_finds_no_space_holds_up_no_deletion() {
    let Some((lab, disks)) = swarm(1, 4 * DISK_MEBIBYTES) else { return };
    succeeds(&lab, &["dataset", "put", "large", &lab.lines(20).0]);
    let put = || lab.put_file(0, "value", &lab.file("value"));
    // The segments have 16 MiB, so this ends in the middle of the third.
    for _ in 0..160 {
        assert_eq!(put().code, Some(0));
    }
    disks[0].fill();
    within(LIMIT, "a write is refused", || put().err.contains("storage full").then_some(()));
    succeeds(&lab, &["dataset", "del", "large"]);
    within(LIMIT, "writes continue", || (put().code == Some(0)).then_some(()));
}
