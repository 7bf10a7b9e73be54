//! New disks, old secrets and cloned images make no second swarm, or a loud one.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};

/// Machines with one secret.
fn machines(count: usize) -> Option<Lab> {
    Lab::bridge(count).inspect(|lab| drop(secret_file(lab, "secret")))
}

fn path(lab: &Lab, name: &str) -> String {
    lab.file(name).to_str().expect("a name").to_owned()
}

/// Starts a node as the systemd unit does.
fn boot(lab: &mut Lab, node: usize, disk: &str, more: &[&str]) {
    let (disk, secret) = (path(lab, disk), path(lab, "secret"));
    let flags = ["--lan", "--partitions=4", "--http=7480", "--data-dir", &disk, "--secret-file", &secret];
    lab.up(node, &[&flags, more].concat());
}

/// Starts a node that creates a swarm of one.
fn boot_alone(lab: &mut Lab, node: usize, disk: &str) {
    boot(lab, node, disk, &["--expect=1"]);
    lab.ready(node);
}

/// Checks that a node refuses writes and locks with these words, and serves reads.
fn only_reads(lab: &Lab, node: usize, text: &str) {
    for command in [&["put", "stray", "1"][..], &["lock", "stray", "--", "true"]] {
        let said = lab.cli(node, command);
        assert!(said.code == Some(1) && said.err.contains(text), "{said:?}");
    }
    assert_eq!(lab.cli(node, &["get", "stray"]).code, Some(3));
    lab.script(node, r#""$0" backup - >/dev/null"#);
}

/// Checks that all reports of a node name the rival, and whether the node still offers to serve.
fn warns(lab: &mut Lab, node: usize, text: &str, serves: bool) {
    lab.says(node, text);
    let code = i32::from(!serves);
    let status = within(LIMIT, "its exit code", || {
        Some(lab.cli(node, &["status"])).filter(|it| it.code == Some(code))
    });
    let doctor = lab.cli(node, &["doctor", "--timeout", "10s"]);
    assert_eq!(doctor.code, Some(1));
    for said in [status, doctor, lab.cli(node, &["members"])] {
        assert!(said.out.contains(text), "{said:?}");
    }
    let mut probe = lab.command(node, Path::new("bash"));
    probe.args(["-c", r"exec 3<>/dev/tcp/127.0.0.1/7480; printf 'GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n' >&3; cat <&3"]);
    let answer = Lab::said(probe).out;
    assert_eq!(answer.contains(" 503 ") && answer.contains(text), !serves, "{answer}");
}

fn clone_disk(lab: &Lab, from: &str, to: &str) {
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([lab.file(from), lab.file(to)])
            .status()
            .expect("it runs")
            .success()
    );
}

#[test]
#[ignore = "slow"]
fn a_swarm_on_a_new_disk_is_loud_and_its_advice_loses_no_key() {
    let Some(mut lab) = machines(2) else { return };
    boot_alone(&mut lab, 0, "old");
    lab.put(0, "old", "1");
    lab.kill(0);
    boot_alone(&mut lab, 1, "new");
    lab.put(1, "new", "2");
    boot(&mut lab, 0, "old", &[]);
    warns(&mut lab, 0, &format!("a second swarm of this name runs at {}", address(1)), true);
    warns(&mut lab, 1, "this is a second swarm", false);
    only_reads(&lab, 1, &address(0));
    lab.put(0, "old", "1");

    std::fs::write(lab.file("keys"), lab.cli(1, &["export"]).out).expect("a file");
    lab.kill(1);
    boot(&mut lab, 1, "empty", &[]);
    lab.says(1, "joined the swarm");
    lab.use_swarm_of(1);
    assert_eq!(lab.cli(1, &["import", "--if-absent", &path(&lab, "keys")]).code, Some(0));
    assert_eq!([lab.get(1, "old"), lab.get(0, "new")], ["1", "2"]);
}

#[test]
#[ignore = "slow"]
fn a_new_disk_that_boots_first_waits_if_it_expects_others() {
    let Some(mut lab) = machines(3) else { return };
    for (node, disk) in [(0, "a"), (1, "b"), (2, "c")] {
        boot(&mut lab, node, disk, &["--expect=3"]);
    }
    lab.settled();
    lab.put(0, "key", "old");
    lab.kill_all();
    std::fs::remove_dir_all(lab.home(2)).expect("the old disk had the home directory");
    boot(&mut lab, 2, "new", &["--expect=3"]);
    lab.says(2, "1 of 3 new nodes");
    assert_eq!(lab.cli(2, &["put", "key", "new", "--timeout", "5s"]).code, Some(6));
    boot(&mut lab, 0, "a", &["--expect=3"]);
    lab.says(0, "check the network, or start");
    assert!(!lab.node(0).output().contains("begin with nothing"));
    for (node, command) in [(0, "doctor"), (2, "status")] {
        within(LIMIT, "the advice", || {
            lab.cli(node, &[command]).out.contains("check the network, or start").then_some(())
        });
    }
    boot(&mut lab, 1, "b", &["--expect=3"]);
    within(LIMIT, "the old key", || (lab.cli(2, &["get", "key"]).out == "old").then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_node_with_an_outdated_secret_creates_no_swarm() {
    let Some(mut lab) = machines(2) else { return };
    boot_alone(&mut lab, 0, "old");
    lab.put(0, "key", "old");
    assert_eq!(lab.cli(0, &["secret", "rotate"]).code, Some(0));
    boot(&mut lab, 1, "new", &[]);
    lab.says(1, "This node creates no second swarm");
    assert_eq!(lab.cli(1, &["put", "key", "new", "--timeout", "3s"]).code, Some(6));
    assert!(lab.cli(1, &["status"]).err.contains("has a newer secret"));

    lab.kill(1);
    assert_eq!(lab.cli(0, &["ticket", "--save", &path(&lab, "secret")]).code, Some(0));
    boot(&mut lab, 1, "new", &[]);
    lab.says(1, "joined the swarm");
    assert_eq!(lab.get(1, "key"), "old");
}

#[test]
#[ignore = "slow"]
fn a_node_with_a_given_secret_creates_a_swarm_only_with_another() {
    let Some(mut lab) = machines(2) else { return };
    lab.cut(&[0], &[1]);
    for (node, disk) in [(0, "a"), (1, "b")] {
        boot(&mut lab, node, disk, &[]);
        lab.says(node, "give --expect 1 at the first start only");
    }
    assert_eq!(lab.cli(0, &["lock", "nightly", "--wait=3s", "--timeout=3s", "--", "true"]).code, Some(6));
    lab.heal();
    lab.settled();
    lab.put(0, "key", "value");
    assert_eq!((&*lab.get(1, "key"), lab.heard("created the swarm")), ("value", 1));
}

#[test]
#[ignore = "slow"]
fn a_clone_that_has_given_way_takes_no_writes_until_it_is_reinstated() {
    let Some(mut lab) = machines(2) else { return };
    boot_alone(&mut lab, 0, "image");
    lab.terminate(0);
    clone_disk(&lab, "image", "clone");
    boot(&mut lab, 0, "image", &[]);
    lab.says(0, "there is only one");
    boot(&mut lab, 1, "clone", &[]);
    warns(&mut lab, 0, &format!("another process at {}", address(1)), true);
    warns(&mut lab, 1, &format!("another process at {}", address(0)), false);
    only_reads(&lab, 1, "roundtable reinstate");
    lab.put(0, "key", "of the original");
    lab.kill(1);
    within(LIMIT, "the warning ends", || {
        lab.json(0, &["status"])?["rivals"].as_array()?.is_empty().then_some(())
    });

    lab.kill(0);
    boot(&mut lab, 1, "clone", &[]);
    lab.ready(1);
    only_reads(&lab, 1, "roundtable reinstate");
    assert!(lab.output_of(1, &["reinstate"]).contains("serves again"));
    lab.kill(1);
    boot(&mut lab, 1, "clone", &[]);
    lab.ready(1);
    lab.put(1, "key", "of the clone");
}

#[test]
#[ignore = "long"]
fn the_clone_of_a_member_is_not_told_to_recover() {
    let Some(mut lab) = machines(3) else { return };
    boot(&mut lab, 0, "image", &[]);
    boot(&mut lab, 1, "other", &[]);
    lab.settled();
    lab.kill(0);
    clone_disk(&lab, "image", "clone");
    boot(&mut lab, 0, "image", &[]);
    lab.settled();
    boot(&mut lab, 2, "clone", &[]);
    warns(&mut lab, 1, &format!("another process at {}", address(2)), true);
    warns(&mut lab, 2, "a data directory was copied", false);
    assert!(lab.cli(2, &["status"]).out.contains("Don't run `roundtable recover` here"));
}

#[test]
#[ignore = "long"]
fn two_whole_swarms_meet_long_before_libp2p_asks_again() {
    let Some(mut lab) = machines(6) else { return };
    let rooms = [[0, 1, 2], [3, 4, 5]];
    lab.cut(&rooms[0], &rooms[1]);
    for room in rooms {
        for node in room {
            boot(&mut lab, node, &format!("disk{node}"), &[]);
        }
        lab.ready(room[0]);
        lab.put(room[0], "room", "taken");
        lab.members_show(room[0], "any one node may stop");
    }
    lab.heal();
    within(Duration::from_secs(90), "a node warns", || (lab.heard("second swarm") > 0).then_some(()));
}
