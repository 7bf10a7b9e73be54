//! Nodes and commands delete only what they have created, and replace nothing that they can't read.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use roundtable::SwarmId;
use roundtable_storage::DataDir;

use crate::fixtures::program::{Machine, finish};
use crate::fixtures::swarm::{client_of, machine, on, start, within};

/// Writes a file for each of these names, with its folders.
fn create(directory: &Path, names: &[&str]) {
    for path in names.iter().map(|name| directory.join(name)) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "a user's").unwrap();
    }
}

#[track_caller]
fn assert_intact(directory: &Path, names: &[&str]) {
    let is_lost = |name: &&&str| !fs::read(directory.join(name)).is_ok_and(|bytes| bytes == b"a user's");
    assert_eq!(names.iter().filter(is_lost).collect::<Vec<_>>(), [&""; 0]);
}

fn names_in(directory: &Path) -> Vec<String> {
    let files = fs::read_dir(directory).unwrap();
    let mut names: Vec<_> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Starts and stops the node of a directory, and returns its swarm.
async fn run_node(machine: &Machine, directory: &Path) -> SwarmId {
    let node = start(on(machine).partitions(1).data_dir(directory)).await;
    client_of(&node).increment("starts", 1).await.unwrap();
    let swarm = node.swarm().unwrap();
    within("it stops", node.stop()).await;
    swarm
}

/// The data directory of a stopped node, and its swarm.
async fn stopped_node(machine: &Machine) -> (PathBuf, SwarmId) {
    let directory = machine.path().join("data");
    let swarm = run_node(machine, &directory).await;
    (directory, swarm)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_deletes_only_its_own_leftovers_in_the_data_directory() {
    let machine = machine();
    let (directory, swarm) = stopped_node(&machine).await;
    let theirs = [
        "report.tmp",
        "photos.removed/1.jpg",
        "d41d8cd98f00b204e9800998ecf8427e/cached",
        &format!("{swarm}/copy.tmp"),
        &format!("{swarm}/terraform.state"),
    ];
    let ours = [
        "policy.tmp",
        "before-recovery.tmp",
        &format!("{}.removed/0000000001.log", SwarmId(7)),
        &format!("{swarm}/9-1-1-1.state"),
        &format!("{swarm}/9-1-2-2.state.tmp"),
    ];
    create(&directory, &[theirs, ours].concat());
    run_node(&machine, &directory).await;
    assert_intact(&directory, &theirs);
    assert_eq!(ours.iter().find(|name| directory.join(name).exists()), None);

    // Such names don't prevent a start either.
    let theirs =
        ["work.tmp/a", "b.removed", "0cc175b9c0f1b6a831c399e269772661", &format!("{swarm}/2024.log")];
    create(&directory, &theirs);
    assert_eq!(run_node(&machine, &directory).await, swarm);
    assert_intact(&directory, &theirs);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_swarm_keeps_other_files_in_its_directory() {
    let machine = machine();
    let (directory, swarm) = stopped_node(&machine).await;
    let theirs = ["backup.rtb", "notes/today"];
    create(&directory.join(swarm.to_string()), &theirs);
    DataDir::open(&directory).unwrap().remove_swarm(swarm).unwrap();
    assert_eq!(DataDir::open(&directory).unwrap().swarms().unwrap(), []);
    let kept = directory.join(format!("{swarm}.kept"));
    assert_intact(&kept, &theirs);
    assert_eq!(names_in(&kept), ["backup.rtb", "notes"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_snapshots_of_an_earlier_swarm_are_kept_although_its_log_is_lost() {
    let machine = machine();
    let (directory, _) = stopped_node(&machine).await;
    let earlier = SwarmId(7);
    create(&directory.join(earlier.to_string()), &["0-1-900-4.state"]);
    run_node(&machine, &directory).await;
    assert_intact(&directory.join(format!("{earlier}.kept")), &["0-1-900-4.state"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn other_files_in_the_runtime_directory_stay() {
    let machine = machine();
    let _node = start(on(&machine).partitions(1)).await;
    create(machine.path(), &["run/addon.node"]);
    machine.out("put key value");
    assert_intact(machine.path(), &["run/addon.node"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_keeps_an_earlier_one_that_it_cannot_read() {
    let (server, laptop) = (machine(), machine());
    let node = start(on(&server).partitions(1)).await;
    let state = laptop.path().join("state/roundtable");
    fs::create_dir_all(&state).unwrap();
    // Not even root can read this.
    symlink("login", state.join("login")).unwrap();
    let (_, said) = laptop.says(&format!("login {}", node.ticket()), 0, "kept as ");
    let kept = said.lines().find_map(|line| line.split_once("kept as ")).unwrap().1;
    assert_eq!(fs::read_link(kept).unwrap(), Path::new("login"));
    laptop.out("put key value");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_login_of_a_script_deletes_only_the_notes_of_old_runs() {
    const MAX_RUNS: usize = 1024;
    let (server, laptop) = (machine(), machine());
    let node = start(on(&server).partitions(1)).await;
    let runs = laptop.path().join("state/roundtable/runs-with-logins");
    create(&runs, &["readme"]);
    fs::File::open(runs.join("readme")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    for run in 1..=MAX_RUNS {
        fs::write(runs.join(run.to_string()), "").unwrap();
    }
    let mut login = laptop.command(&format!("login {}", node.ticket()));
    assert_eq!(finish(login.env("ROUNDTABLE_PARENT_RUN", "0")).0, 0);
    assert_intact(&runs, &["readme"]);
    assert_eq!(names_in(&runs).len(), MAX_RUNS + 1);
}
