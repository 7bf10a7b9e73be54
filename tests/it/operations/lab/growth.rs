//! `roundtable grow`, while clients work.

use std::time::Duration;

use crate::fixtures::lab::durable::FLAGS;
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{FILLED_BYTES, Load, Work};
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, PORT, measured, now, say, since, within};
use crate::fixtures::releases::Release;

/// Operations between one step and the next.
const SOME: usize = 200;
/// The longest that an operation may wait for a split.
const WAIT_LIMIT: Duration = Duration::from_secs(1);

/// Three nodes, and clients on another machine.
fn under_load(partitions: &str) -> Option<(Lab, Load)> {
    let mut lab = Lab::bridge(3)?;
    lab.up_all_durable_with(0..3, &[&FLAGS[..], &["--partitions", partitions]].concat());
    lab.settled();
    let load = lab.load(lab.client_hosts()[0], &lab.addresses(), 8, Work::Mixed);
    Some((lab, load))
}

fn grow(lab: &Lab, flags: &[&str]) {
    let said = lab.cli(0, &[&["grow"], flags].concat());
    assert_eq!(said.code, Some(0), "{said:?}");
    say(said.out.trim_end());
}

/// Checks what the clients saw against what the swarm has now.
fn judge(lab: &Lab, history: &History, host: usize, join: &[String]) {
    let at_the_end = lab.each_key(host, join, Work::ReadEachOnce);
    history.assert_no_error();
    history.assert_correct(&at_the_end);
}

#[test]
#[ignore = "slow"]
fn a_swarm_grows_under_new_and_released_clients_and_is_the_same_after_a_crash() {
    let Some(old) = Release::newest().program() else { return };
    let Some((mut lab, mut load)) = under_load("2") else { return };
    let mut bank = lab.load(lab.client_hosts()[1], &lab.addresses(), 2, Work::Bank);
    let old_command = |lab: &Lab, words: &[&str]| {
        let mut command = lab.command(lab.client_hosts()[1], &old);
        command.args(["--server", &lab.addresses()[0]]).args(words);
        command
    };
    let old_cli = |lab: &Lab, words: &[&str]| {
        let said = Lab::said(old_command(lab, words));
        assert_eq!(said.code, Some(0), "{words:?}: {said:?}");
        said.out
    };
    let (file, text) = lab.lines(1);
    old_cli(&lab, &["dataset", "put", "lines", &file]);
    let mut holders = ["a", "b", "c", "d"].map(|name| {
        let command = old_command(&lab, &["lock", name, "--lease", "5s", "--", "sh", "-c", "echo held; cat"]);
        let mut holder = Process::spawn(command, &lab.file(name));
        holder.says("held", LIMIT);
        holder
    });

    let counted = std::thread::scope(|scope| {
        let growing = scope.spawn(|| grow(&lab, &["--to", "8"]));
        let mut counted = 0;
        while counted == 0 || !growing.is_finished() {
            old_cli(&lab, &["incr", "old"]);
            counted += 1;
        }
        counted
    });
    load.goes_on(SOME);
    bank.goes_on(20);
    bank.end();
    let history = History::of(load.stop());
    for holder in &mut holders {
        holder.close_input();
        assert!(holder.ended(LIMIT).success(), "{}", holder.output());
    }

    lab.kill_all();
    (0..3).for_each(|node| lab.up_durable(node));
    lab.settled();
    judge(&lab, &history, lab.client_hosts()[0], &lab.addresses());
    assert_eq!(lab.json(0, &["members"]).expect("members")["partitions"], 8);
    assert_eq!(old_cli(&lab, &["get", "old"]), counted.to_string());
    let keys = lab.cli(0, &["scan"]).out.lines().count();
    assert_eq!(old_cli(&lab, &["scan"]).lines().count(), keys);
    let count = ["job", "run", "count", "--keys", ""];
    for counted in [lab.cli(0, &count).out, old_cli(&lab, &count)] {
        assert_eq!(counted.split_whitespace().last(), Some(&*keys.to_string()), "{counted}");
    }
    assert!(old_cli(&lab, &["dataset", "get", "lines"]) == text);
}

#[test]
#[ignore = "long"]
fn no_request_waits_long_for_the_split_of_100_mb() {
    let Some((lab, mut load)) = under_load("1") else { return };
    lab.fill(
        lab.client_hosts()[1],
        &lab.addresses(),
        u32::try_from(100_000_000 / FILLED_BYTES).expect("few"),
    );
    load.goes_on(SOME);
    let begin = now();
    grow(&lab, &[]);
    load.goes_on(10 * SOME);
    let history = History::of(load.stop());
    measured("the longest operation during a split", history.slowest_since(begin).0, WAIT_LIMIT);
    judge(&lab, &history, lab.client_hosts()[0], &lab.addresses());
}

#[test]
#[ignore = "by hand: needs an optimised program in ROUNDTABLE_LAB_BIN, and some minutes"]
fn three_nodes_with_32_partitions_become_100_with_256() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let first = [format!("127.0.0.1:{PORT}")];
    lab.up_ready(0, &["--open", "--listen", &first[0]]);
    let join = |lab: &mut Lab, members: usize| {
        for node in lab.nodes.len()..members {
            lab.up_ready(node, &["--open", "--listen", "127.0.0.1:0"]);
        }
    };
    join(&mut lab, 3);
    lab.settled();
    lab.fill(0, &first, 20_000);
    let mut load = lab.load(0, &first, 4, Work::Mixed);
    let begin = now();
    for members in [24, 48, 100] {
        load.goes_on(SOME);
        join(&mut lab, members);
        let due = lab.json(0, &["members"]).expect("members")["grow_to"].to_string();
        grow(&lab, &["--to", &due]);
    }
    assert_eq!(lab.json(0, &["members"]).expect("members")["partitions"], 256);
    for id in lab.ids().values() {
        within(LIMIT, "the member holds keys", || {
            let status = lab.json(0, &["status", id])?;
            status["replicas"]
                .as_array()?
                .iter()
                .any(|replica| replica["keys"].as_u64() > Some(0))
                .then_some(())
        });
    }
    load.goes_on(SOME);
    let history = History::of(load.stop());
    say(&format!(
        "after {:.0?}, each member holds keys; the longest of {} operations took {:.2?}",
        since(begin),
        history.len(),
        history.slowest_since(begin).0
    ));
    judge(&lab, &history, 0, &first);
}
