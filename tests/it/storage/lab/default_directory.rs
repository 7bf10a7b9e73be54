//! Nodes that keep their data in the default place: it is still there tomorrow.

use std::fs;

use crate::fixtures::lab::disk::SmallDisk;
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};

impl Lab {
    /// The names of the data directories in it.
    fn kept(&self, host: usize) -> Vec<String> {
        let entries = fs::read_dir(self.home(host)).expect("a directory");
        let mut names: Vec<String> = entries
            .map(|entry| entry.expect("an entry").file_name().into_string().expect("a name"))
            .filter(|name| name.starts_with(|c: char| c.is_ascii_digit()))
            .collect();
        names.sort();
        names
    }

    /// Starts a node that must fail, and returns its output.
    fn refused(&mut self, node: usize, flags: &[&str]) -> String {
        self.up_with(node, flags);
        let mut process = self.nodes.remove(&node).expect("it was started");
        let status = process.ended(LIMIT);
        let said = process.output();
        self.ended.push(process);
        assert_eq!(status.code(), Some(1), "{said}");
        said
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_that_was_stopped_is_there_tomorrow() {
    let mut lab = Lab::this_machine();
    // Nodes that start at the same time take different directories.
    for node in 0..3 {
        lab.up_with(node, &[]);
    }
    lab.settled();
    assert_eq!(lab.kept(0), ["1", "2", "3"]);
    lab.put(0, "greeting", "hello");
    let last = lab.id(2);
    for (node, takes_a_quorum) in [(0, false), (1, true), (2, false)] {
        lab.stop(node);
        let said = lab.ended.last().expect("it has ended").output();
        assert!(said.contains("stopping: ") && said.contains("`roundtable up`"), "{said}");
        assert_eq!(
            said.contains("have no quorum") && said.contains("`roundtable leave`"),
            takes_a_quorum,
            "{said}"
        );
    }

    // The node that stopped last has the newest data.
    lab.up_with(0, &[]);
    assert_eq!(lab.id(0), last);
    lab.says(0, "no quorum: nodes are missing. Start 1 more node");
    lab.says(0, "To begin with nothing instead, stop this node and run `roundtable up --new`");
    lab.up_with(1, &[]);
    lab.says(1, "back in the swarm");
    // A node says that before it has found the others.
    for node in [lab.id(0), lab.id(1)] {
        within(LIMIT, "a quorum is back", || (lab.cli(0, &["status", &node]).code == Some(0)).then_some(()));
    }
    assert_eq!(lab.get(0, "greeting"), "hello");
    assert_eq!(lab.kept(0), ["1", "2", "3"]);
}

#[test]
#[ignore = "slow"]
fn one_of_three_nodes_that_is_opened_to_the_network_says_how_the_swarm_can_serve() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let start = |lab: &Lab, names: &[&str], flags: &[&str]| -> Vec<Process> {
        let up = |name: &&str| {
            let mut command = lab.roundtable(0);
            command.args(["up", "--partitions", "4"]).args(flags);
            Process::spawn(command, &lab.file(name))
        };
        names.iter().map(up).collect()
    };
    let mut quick_start = start(&lab, &["a", "b", "c"], &[]);
    quick_start[0].says("any one node may stop now", LIMIT);
    lab.put(0, "greeting", "hello");
    drop(quick_start);

    lab.up_with(0, &["--lan"]);
    lab.says(0, " listens on ");
    let said = lab.node(0).output();
    assert!(said.contains("the other 2, each with `roundtable up --lan`"), "{said}");
    assert!(said.contains("`roundtable up --lan --new`"), "{said}");
    lab.ready(0);
    let mut inviter = lab.invite(0, "invite");
    let code = inviter.code().to_string();
    inviter.process.says("the swarm can't serve", LIMIT);

    let _others = start(&lab, &["d", "e"], &["--lan"]);
    lab.says(0, "any one node may stop now");
    lab.up_with(1, &["--join", &code]);
    lab.ready(1);
    lab.put(1, "invited", "yes");
    assert_eq!(lab.get(1, "greeting"), "hello");
}

#[test]
fn a_node_waits_for_one_that_is_starting_or_stopping() {
    let mut lab = Lab::this_machine();
    lab.up_with(0, &[]);
    lab.ready(0);
    lab.put(0, "greeting", "hello");
    lab.stop(0);
    // Another node has locked the directory, and cannot be found.
    let directory = lab.home(0).join("1");
    let reading = fs::File::open(directory.join("lock")).expect("a lock");
    reading.try_lock().expect("no node uses it");
    lab.up_with(1, &[]);
    lab.says(1, "it is starting or stopping");
    drop(reading);
    lab.says(1, "back in the swarm");
    assert_eq!(lab.get(1, "greeting"), "hello");
    assert_eq!(lab.kept(0), ["1"]);
}

#[test]
fn new_sets_old_directories_aside_and_deletes_nothing() {
    let mut lab = Lab::this_machine();
    lab.up_with(0, &[]);
    lab.ready(0);
    lab.put(0, "greeting", "hello");
    let said = lab.refused(1, &["--new"]);
    assert!(said.contains("stop it first"), "{said}");
    lab.stop(0);
    // `up` does not silently skip a directory that it cannot read.
    let old = lab.home(0).join("7");
    fs::create_dir(&old).expect("a directory");
    fs::write(old.join("format"), "roundtable data directory, format 0\n").expect("a file");
    // The system's stamp may be some milliseconds old, and so older than the stop of the node.
    let format = fs::File::options().write(true).open(old.join("format")).expect("a file");
    let stopped = fs::metadata(lab.home(0).join("1/lock")).and_then(|lock| lock.modified()).expect("a time");
    format.set_modified(stopped + std::time::Duration::from_secs(1)).expect("a time");
    let said = lab.refused(0, &[]);
    assert!(said.contains("not started") && said.contains("`roundtable up --new`"), "{said}");

    lab.up_with(0, &["--new"]);
    lab.says(0, "created the swarm");
    assert_eq!(lab.kept(0), ["1.kept", "7.kept", "8"]);
    assert_eq!(lab.cli(0, &["get", "greeting"]).code, Some(3));
    lab.stop(0);
    let kept = lab.home(0).join("1.kept");
    lab.up(0, &["--data-dir", kept.to_str().expect("a name")]);
    lab.says(0, "back in the swarm");
    lab.use_swarm_of(0);
    assert_eq!(lab.get(0, "greeting"), "hello");
}

#[test]
#[ignore = "slow"]
fn a_node_with_data_joins_another_swarm_and_returns_to_it() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_with(0, &["--lan", "--no-mdns"]);
    lab.ready(0);
    lab.put(0, "theirs", "1");
    lab.up_with(1, &[]);
    lab.ready(1);
    lab.put(1, "ours", "2");
    lab.stop(1);

    let ticket = lab.cli(0, &["ticket"]).out.trim().to_owned();
    lab.up_with(1, &["--join", &ticket, "--no-mdns"]);
    lab.says(1, "joined the swarm");
    lab.use_swarm_of(1);
    lab.settled();
    assert_eq!(lab.get(1, "theirs"), "1");
    // It returns with and without the ticket, and listens as before.
    for flags in [vec!["--join", ticket.as_str()], Vec::new()] {
        lab.stop(1);
        lab.up_with(1, &flags);
        lab.says(1, "back in the swarm");
        let line = lab.says(1, " listens on ");
        assert!(line.contains(&address(1)), "{line}");
        assert_eq!(lab.get(1, "theirs"), "1");
    }
    assert_eq!(lab.kept(1), ["1", "2"]);
    lab.stop(1);
    let ours = lab.home(1).join("1");
    lab.up(1, &["--data-dir", ours.to_str().expect("a name")]);
    lab.says(1, "back in the swarm");
    lab.use_swarm_of(1);
    assert_eq!(lab.get(1, "ours"), "2");
}

#[test]
#[ignore = "slow"]
fn two_swarms_from_old_directories_combine_or_say_why_not() {
    for with_data in [false, true] {
        let Some(mut lab) = Lab::bridge(2) else { return };
        let secret = secret_file(&lab, "secret");
        let flags = ["--lan", "--expect=1", "--secret-file", secret.as_str()];
        for node in 0..2 {
            lab.up_with(node, &flags);
            lab.ready(node);
            if with_data {
                lab.put(node, "key", "value");
            }
            lab.stop(node);
        }
        for node in 0..2 {
            lab.up_with(node, &flags);
            lab.says(node, "back in the swarm");
        }
        if with_data {
            for node in 0..2 {
                lab.says(node, "both hold keys");
            }
            let line = lab.says(1, "this is a second swarm");
            assert!(line.contains("with --join to the main one"), "{line}");
        } else {
            lab.agreed(LIMIT);
        }
    }
}

#[test]
fn a_node_that_cannot_keep_its_data_does_not_start() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    lab.terminate(0);
    let state = lab.hosts[0].state_dir.clone();
    assert!(!state.exists(), "a node in memory keeps nothing");

    // Not even root can write below a file.
    fs::write(&state, "").expect("a file");
    let said = lab.refused(0, &[]);
    assert!(said.contains("not started") && said.contains("--data-dir"), "{said}");
    assert!(said.contains(state.to_str().expect("a name")) && said.contains("--in-memory"), "{said}");
    fs::remove_file(&state).expect("it is there");

    let Some(disk) = SmallDisk::mount(&state, 4) else { return };
    disk.fill();
    let said = lab.refused(0, &[]);
    assert!(said.contains("Free at least") && said.contains("--in-memory"), "{said}");
    disk.make_room();
    drop(disk);
    lab.up_with(0, &[]);
    lab.ready(0);
}
