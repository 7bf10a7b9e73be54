//! A node starts before the durable node of its machine, which comes back with its own secret.

use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};

const WARNING: &str = "two swarms `default` run on this machine";

/// A machine whose node 0 has written a key, and has stopped.
fn after_the_first_day() -> Option<Lab> {
    let mut lab = Lab::machine_without_network()?;
    lab.up_durable_with(0, &["--partitions", "1"]);
    lab.ready(0);
    lab.put(0, "greeting", "hello");
    lab.terminate(0);
    Some(lab)
}

/// The id of the swarm that a line names.
fn id_in(line: &str) -> String {
    line.split(|it: char| !it.is_ascii_hexdigit()).find(|word| word.len() == 32).expect(line).to_owned()
}

#[test]
#[ignore = "slow"]
fn a_waiting_node_says_that_its_ticket_is_void_and_does_not_stand_in() {
    let Some(mut lab) = after_the_first_day() else { return };
    lab.up(1, &["--weight", "0"]);
    lab.says(1, "waits for a node that holds data");
    assert_eq!(lab.cli(0, &["get", "greeting"]).code, Some(6));
    lab.up_durable_with(0, &[]);
    lab.says(1, "gave out before are no longer valid");
    let ticket = lab.script(0, r#""$0" ticket"#);
    assert_eq!(lab.script(0, &format!(r#""$0" get greeting --server {}"#, ticket.trim())), "hello");
    assert_eq!(lab.heard(WARNING), 0);
}

#[test]
#[ignore = "slow"]
fn a_waiting_node_passes_over_the_swarm_of_a_test_and_joins_the_one_on_disk() {
    let Some(mut lab) = after_the_first_day() else { return };
    lab.up(1, &["--weight", "0"]);
    lab.says(1, "waits for a node that holds data");
    lab.up_ready(2, &["--partitions", "1", "--secret-file", &secret_file(&lab, "of-the-test")]);
    lab.says(1, "goes on waiting");
    lab.up_durable_with(0, &[]);
    assert_eq!(id_in(&lab.says(1, "joined the swarm")), id_in(&lab.says(0, "back in the swarm")));
    assert_eq!(lab.heard("goes on waiting"), 1);
}

#[test]
#[ignore = "slow"]
fn no_node_creates_the_swarm_of_a_stopped_one() {
    let Some(mut lab) = after_the_first_day() else { return };
    let directory = lab.data_dir(0).display().to_string();
    for storage in ["--in-memory", "--data-dir other"] {
        let said = lab.try_script(0, &format!(r#""$0" up {storage}"#));
        let ways = [&directory, "--weight 0", "--swarm", "--new"];
        assert!(said.code == Some(2) && ways.iter().all(|way| said.err.contains(way)), "{said:?}");
    }
    for way_out in [["--swarm", "test"], ["--runtime-dir", lab.file("own").to_str().expect("a name")]] {
        lab.up(1, &[&way_out[..], &["--partitions", "1"]].concat());
        lab.says(1, "created the swarm");
        assert_eq!(lab.cli(0, &["put", "greeting", "stray", "--timeout", "1s"]).code, Some(6));
        lab.kill(1);
    }
    lab.up_durable_with(0, &[]);
    lab.ready(0);
    lab.up_ready(1, &["--weight", "0"]);
    assert_eq!(lab.get(0, "greeting"), "hello");
}

#[test]
#[ignore = "slow"]
fn a_swarm_with_a_new_secret_is_reported_once_and_the_advice_loses_no_key() {
    let Some(mut lab) = after_the_first_day() else { return };
    // The account doesn't know the directory, as if it were that of a Rust program.
    std::fs::remove_dir_all(lab.home(0)).expect("a directory");
    lab.up_ready(1, &["--partitions", "1"]);
    lab.put(1, "new", "key");
    lab.put(1, "greeting", "of the swarm that is given up");
    lab.up_durable_with(0, &[]);
    lab.says(0, WARNING);
    let warning = lab.says(1, WARNING);
    let kept = id_in(&lab.says(0, "back in the swarm"));
    lab.use_swarm_of(0);
    let doctor = lab.cli(0, &["doctor", "--timeout", "20s"]).out;
    assert!(doctor.lines().any(|line| line.starts_with("note") && line.contains(WARNING)), "{doctor}");
    let status = lab.cli(0, &["status"]);
    assert!(status.code == Some(0) && !status.out.contains("WARNING"), "{status:?}");

    let given_up = id_in(&lab.says(1, "created the swarm"));
    let (facts, advice) = warning.split_once("If they are meant").expect(&warning);
    assert!([&kept, &given_up].iter().all(|id| facts.contains(*id) && !advice.contains(*id)), "{warning}");
    for command in advice.split('`').filter(|span| span.starts_with("roundtable ")) {
        let command = command.replace("ITS_ID", &given_up).replace("OTHER_ID", &kept);
        lab.script(0, &command.replace("roundtable ", r#""$0" "#));
    }
    assert_eq!(lab.heard(WARNING), 2);
    lab.terminate(1);
    lab.up(1, &["--weight", "0"]);
    lab.says(1, "joined the swarm");
    within(LIMIT, "commands reach the one swarm", || {
        (lab.cli(0, &["get", "new"]).code == Some(0)).then_some(())
    });
    assert_eq!([lab.get(0, "greeting"), lab.get(0, "new")], ["hello", "key"]);
}
