//! Full disks: writes are refused with the reason, reads continue, and writes continue once there is space.

use std::fs;

use crate::fixtures::lab::disk::SmallDisk;
use crate::fixtures::lab::durable::Standing;
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{KEYS, Work, key_name};
use crate::fixtures::lab::{LIMIT, Lab, now, say, since, within};

const NODES: usize = 3;
const WRITERS: usize = 16;
const DISK_MEBIBYTES: u32 = 64;
/// Operations before and after the fault.
const SOME: usize = 1_000;
/// The size of a value that soon fills the remaining space.
const LARGE: usize = 512 * 1024;

/// The last write contains the whole dataset, and its error appears only in a later call.
#[test]
fn a_download_to_a_full_disk_keeps_the_old_file() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    let source = lab.file("source");
    fs::write(&source, "a line\n".repeat(130_000)).expect("a file");
    let said = lab.cli(0, &["dataset", "put", "lines", source.to_str().expect("a name")]);
    assert_eq!(said.code, Some(0), "{said:?}");

    let disk = lab.file("disk");
    let Some(_small) = SmallDisk::mount(&disk, 1) else { return };
    fs::write(disk.join("other"), vec![1; LARGE]).expect("half of the room");
    let file = disk.join("file");
    fs::write(&file, "before").expect("a file");
    let said = lab.cli(0, &["dataset", "get", "lines", file.to_str().expect("a name")]);
    assert_eq!(said.code, Some(1), "{said:?}");
    assert!(said.err.contains("the file was not changed"), "{said:?}");
    assert_eq!(fs::read(&file).expect("it is there"), b"before");
}

#[test]
fn a_node_whose_directory_is_gone_acknowledges_no_write_and_still_gives_a_backup() {
    let mut lab = Lab::this_machine();
    lab.up_durable_with(0, &["--partitions", "2"]);
    lab.ready(0);
    lab.put(0, "first", "1");
    fs::rename(lab.data_dir(0), lab.file("moved")).expect("a directory");
    assert_ne!(lab.cli(0, &["put", "second", "2", "--timeout", "2s"]).code, Some(0));
    lab.says(0, "was deleted or moved");
    lab.says(0, "the data directory is gone");
    let refused = lab.cli(0, &["del", "first"]);
    assert!(refused.err.contains("was moved") && refused.err.contains("not written"), "{refused:?}");
    for command in ["status", "members"] {
        let said = lab.cli(0, &[command]).out;
        let advice = format!("move it back to {}, or", lab.data_dir(0).display());
        assert!(said.contains(&advice) && !said.contains("free space") && !said.contains("FULL"), "{said}");
    }
    let storage = |lab: &Lab| lab.json(0, &["status"]).expect("a status")["storage"].clone();
    assert_eq!(storage(&lab)["missing"], true);
    assert_eq!(storage(&lab)["path"].as_str(), lab.data_dir(0).to_str());
    lab.script(0, r#""$0" backup saved.rtb && "$0" export --from saved.rtb | grep first"#);

    fs::rename(lab.file("moved"), lab.data_dir(0)).expect("a directory");
    lab.says(0, "writes continue");
    lab.put(0, "third", "3");
    assert_eq!(storage(&lab)["missing"], false);
    lab.kill(0);
    lab.up_durable_with(0, &[]);
    lab.ready(0);
    assert_eq!([lab.get(0, "first"), lab.get(0, "third")], ["1", "3"]);
}

fn all_full_disks_are_named(lab: &Lab) {
    let refused = lab.cli(0, &["put", "small", "x"]);
    assert!(refused.err.contains("storage full"), "{}", refused.err);
    assert!(
        refused.err.contains("`roundtable members`") && !refused.err.contains("leads"),
        "{}",
        refused.err
    );
    within(LIMIT, "`members` names each full disk", || {
        (lab.cli(0, &["members"]).out.matches("is full, so").count() == NODES).then_some(())
    });
    let doctor = lab.cli(0, &["doctor", "--timeout", "60s"]).out;
    let is_own = |line: &str| line.starts_with("problem") && line.contains("is full, so");
    assert!(
        doctor.lines().filter(|line| is_own(line)).count() <= 1 && !doctor.contains("--data-dir"),
        "{doctor}"
    );
}

#[test]
#[ignore = "slow"]
fn a_full_disk_stops_writes_and_nothing_else() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    let mut disks = Vec::new();
    for node in 0..NODES {
        let Some(disk) = SmallDisk::mount(&lab.data_dir(node), DISK_MEBIBYTES) else { return };
        disks.push(disk);
        lab.up_durable(node);
    }
    let standing = Standing::of(&mut lab);
    let host = lab.client_hosts()[0];
    let mut history = History::default();
    let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(SOME);

    for disk in &disks {
        disk.fill();
    }
    let large = lab.file("large");
    fs::write(&large, vec![7; LARGE]).expect("a file");
    let refused = within(LIMIT, "a write is refused", || {
        let said = lab.put_file(0, "large", &large);
        (said.code != Some(0)).then_some(said)
    });
    say(&format!("a put on full disks: exit code {:?}, {}", refused.code, refused.err.trim()));
    let why = &refused.err;
    assert!(why.contains("storage full") && why.contains("not written"), "{why}");
    assert_eq!(refused.code, Some(1));
    for node in 0..NODES {
        lab.says(node, "disk full");
    }
    // Every key can still be read, through any node.
    load.goes_on(SOME);
    let read = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    assert!(read.iter().all(|seen| seen.result.is_ok()), "{read:?}");
    history.add(read);

    // A node crashes on its full disk and restarts there; then again after an orderly stop.
    lab.kill(1);
    let died = now();
    disks[1].fill();
    lab.up_durable(1);
    lab.ready(1);
    lab.settled();
    say(&format!("a node killed on a full disk was back in its place after {:.2?}", since(died)));
    lab.is_full(1);
    lab.stop(1);
    disks[1].fill();
    lab.up_durable(1);
    lab.ready(1);
    lab.settled();
    lab.is_full(1);
    let read = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    assert!(read.iter().all(|seen| seen.result.is_ok()), "{read:?}");
    history.add(read);

    // All nodes crash at once: they elect leaders, and every key can be read.
    lab.kill_all();
    let died = now();
    for disk in &disks {
        disk.fill();
    }
    lab.up_all_durable(0..NODES);
    standing.assert_unchanged(&mut lab);
    let read = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    say(&format!("all were killed on full disks; every key was read after {:.2?}", since(died)));
    assert!(read.iter().all(|seen| seen.result.is_ok()), "{read:?}");
    history.add(read);
    for node in 0..NODES {
        lab.is_full(node);
    }
    all_full_disks_are_named(&lab);
    load.goes_on(SOME);

    let roomy = now();
    for disk in &disks {
        disk.make_room();
    }
    within(LIMIT, "writes go on", || {
        (0..KEYS)
            .step_by(16)
            .all(|key| lab.cli(0, &["put", &format!("after/{}", key_name(key)), "x"]).code == Some(0))
            .then_some(())
    });
    say(&format!("writes went on {:.2?} after there was room", since(roomy)));
    for node in 0..NODES {
        lab.says(node, "no longer full");
    }
    load.goes_on(SOME);
    history.add(load.stop());
    let errors: Vec<String> = history.errors().into_keys().map(str::to_owned).collect();
    say(&format!("{} operations; errors {:?}", history.len(), history.errors()));
    assert!(errors.iter().any(|error| error.contains("storage full")), "{errors:?}");

    // All nodes crash again.
    lab.kill_all();
    lab.up_all_durable(0..NODES);
    standing.assert_unchanged(&mut lab);
    let at_the_end = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_correct(&at_the_end);
}

#[test]
#[ignore = "slow"]
fn one_full_disk_of_three_stops_nothing() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    let Some(disk) = SmallDisk::mount(&lab.data_dir(0), DISK_MEBIBYTES) else { return };
    lab.up_all_durable(0..NODES);
    let standing = Standing::of(&mut lab);
    let (host, full) = (lab.client_hosts()[0], lab.id(0));
    let mut history = History::default();
    let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(SOME);
    let owned = lab.owned_by(&full);
    within(LIMIT, "everybody leads what it owns", || (lab.led_by(&full) == owned).then_some(()));

    disk.fill();
    let filled = now();
    // The node notices it when it cannot refill its reserve: write enough, rather than wait until the load uses it up.
    let large = lab.file("large");
    fs::write(&large, vec![7; LARGE]).expect("a file");
    for number in 0..4 {
        let said = lab.put_file(1, &format!("large/{number}"), &large);
        assert_eq!(said.code, Some(0), "{said:?}");
    }
    lab.is_full(0);
    let noticed = now();
    within(LIMIT, "others lead", || (lab.led_by(&full) == 0).then_some(()));
    say(&format!(
        "{owned} partitions had another leader {:.2?} after the disk was found full",
        since(noticed)
    ));
    load.goes_on(4 * SOME);
    assert_eq!(lab.led_by(&full), 0, "leadership came back to a full disk");
    let refused = lab.cli(1, &["grow"]);
    assert!(refused.err.contains("nothing was changed: a member has no room"), "{refused:?}");
    // The node is killed and restarts on its full disk, and still stops nothing.
    lab.kill(0);
    disk.fill();
    lab.up_durable(0);
    lab.ready(0);
    lab.settled();
    lab.is_full(0);
    load.goes_on(SOME);
    let read = lab.each_key(lab.host_of(0), &lab.addresses(), Work::ReadEachOnce);
    assert!(read.iter().all(|seen| seen.result.is_ok()), "{read:?}");
    history.add(read);
    assert_eq!(lab.led_by(&full), 0, "a full disk was elected");

    let roomy = now();
    disk.make_room();
    lab.says(0, "no longer full");
    within(LIMIT, "it leads again what it owns", || (lab.led_by(&full) == owned).then_some(()));
    say(&format!("it led all again {:.2?} after there was room", since(roomy)));
    load.goes_on(SOME);
    history.add(load.stop());
    say(&format!(
        "{} operations, longest pause of a write {:.2?}",
        history.len(),
        history.longest_write(filled, roomy)
    ));
    history.assert_no_error();
    standing.assert_unchanged(&mut lab);
    let at_the_end = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_correct(&at_the_end);
}

#[test]
#[ignore = "slow"]
fn a_new_node_on_a_full_disk_says_what_it_needs() {
    let Some(mut lab) = Lab::bridge(1) else { return };
    let Some(disk) = SmallDisk::mount(&lab.data_dir(0), DISK_MEBIBYTES) else { return };
    // The data directory is below the mount point, which is not empty.
    disk.fill();
    let dir = lab.data_dir(0).join("node");
    let dir = dir.to_str().expect("a name").to_owned();
    lab.up(0, &["--lan", "--open", "--data-dir", &dir]);
    let mut process = lab.nodes.remove(&0).expect("it was started");
    let status = process.ended(LIMIT);
    let output = process.output();
    lab.ended.push(process);
    let said = output.lines().last().unwrap_or_default();
    say(&format!("a newcomer to a full disk ends with {status}: {said}"));
    assert_eq!(status.code(), Some(1));
    assert!(said.contains("is full") && said.contains("Free at least 16 MiB"), "{output}");
    disk.make_room();
    lab.up(0, &["--lan", "--open", "--data-dir", &dir]);
    lab.says(0, "created the swarm");
}

impl Lab {
    /// Waits until node `i` says that its disk is full, and its status, too.
    fn is_full(&mut self, node: usize) {
        self.says(node, "disk full");
        let id = self.id(node);
        within(LIMIT, "the status says that the disk is full", || {
            let status = self.json(self.host_of(node), &["status", &id])?;
            (status["storage"]["full"] == true).then_some(())
        });
    }

    /// The number of partitions that a node should lead.
    fn owned_by(&mut self, id: &str) -> usize {
        let ring = within(LIMIT, "the ring is told", || self.json(0, &["ring"]));
        let members = ring["members"].as_array().expect("members");
        let member = members.iter().find(|member| member["node"] == *id).expect("a member");
        usize::try_from(member["owns"].as_u64().expect("a number")).expect("a few")
    }

    /// The number of partitions that a node leads, as another node sees it.
    fn led_by(&mut self, id: &str) -> usize {
        let other = self.nodes.keys().copied().max().expect("a node");
        let other_id = self.id(other);
        let status = within(LIMIT, "a node tells who leads", || {
            self.json(self.host_of(other), &["status", &other_id])
        });
        let replicas = status["replicas"].as_array().expect("replicas").iter();
        replicas.filter(|replica| replica["leader"] == *id).count()
    }
}
