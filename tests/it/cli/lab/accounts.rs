//! Tests, logins, deleted data and unattended starts never lead an account into the wrong swarm.

use crate::fixtures::lab::{LIMIT, Lab};

/// Starts a small node with a default directory, and waits until it is in a swarm.
fn up(lab: &mut Lab, node: usize, flags: &[&str]) {
    lab.up_with(node, &[&["--partitions", "1"], flags].concat());
    lab.ready(node);
}

#[track_caller]
fn is_refused(lab: &Lab, node: usize, script: &str, advice: &[&str]) {
    let said = lab.try_script(node, script);
    assert!(said.code == Some(2) && advice.iter().all(|words| said.err.contains(words)), "{said:?}");
}

#[test]
fn a_test_in_memory_joins_no_swarm_on_disk_and_gets_no_command_of_a_chosen_one() {
    let mut lab = Lab::this_machine();
    up(&mut lab, 0, &[]);
    is_refused(&lab, 0, r#""$0" up --in-memory"#, &["--weight 0", "sandbox"]);

    lab.script(0, r#""$0" put whose real && "$0" login --use default"#);
    let test = format!(r#"ROUNDTABLE_SECRET={} exec "$0" up --in-memory"#, "1".repeat(64));
    let mut test = lab.start_script(0, "test", &test);
    test.says("commands that name no swarm fail", LIMIT);
    is_refused(&lab, 0, r#""$0" del whose"#, &["several swarms"]);
    lab.script(0, r#""$0" login --use "$("$0" login | awk '$1 == "*" { print $3 }')""#);
    assert_eq!(lab.get(0, "whose"), "real");
}

#[test]
#[ignore = "slow"]
fn a_login_switches_or_fails() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    for (node, flags) in [(0, &["--swarm", "shop"][..]), (1, &["--swarm", "staging", "--lan"])] {
        up(&mut lab, node, flags);
        lab.put(node, "whose", flags[1]);
    }
    let ticket = lab.output_of(1, &["ticket"]);
    for given in [ticket.trim(), "4-violin-harbor"] {
        is_refused(&lab, 0, &format!(r#""$0" login {given}"#), &["--switch", "--save-only"]);
    }
    lab.output_of(0, &["login", "--save-only", ticket.trim()]);
    assert_eq!(
        [lab.get(0, "whose"), lab.output_of(0, &["get", "whose", "--swarm", "staging"])],
        ["shop", "staging"]
    );
    is_refused(
        &lab,
        0,
        &format!(r#"ROUNDTABLE_SWARM=shop "$0" login --switch {}"#, ticket.trim()),
        &["Unset"],
    );
    let logins = r#"cd "$XDG_STATE_HOME/roundtable" && find . -path './login*' -type f | sort"#;
    let before = lab.script(0, logins);
    is_refused(&lab, 0, r#"ROUNDTABLE_SWARM=shop "$0" login --use staging"#, &["Unset"]);
    assert!(before.contains("only-named") && lab.script(0, logins) == before, "{before}");
    assert_eq!(lab.get(0, "whose"), "shop");
    lab.output_of(0, &["login", "--switch", ticket.trim()]);
    assert_eq!(lab.get(0, "whose"), "staging");
}

#[test]
#[ignore = "slow"]
fn a_new_swarm_replaces_a_deleted_one_unless_that_may_only_be_out_of_reach() {
    let Some(mut lab) = Lab::bridge(1) else { return };
    let lan = ["--lan", "--no-mdns"];
    up(&mut lab, 0, &[]);
    for (flags, is_current) in [(&lan[..], true), (&[], false), (&["--new"], true)] {
        lab.terminate(0);
        lab.script(0, r#"rm -r "$XDG_STATE_HOME/roundtable/1""#);
        up(&mut lab, 0, flags);
        lab.says(0, if is_current { "this is now the current swarm" } else { "may only be unmounted" });
        assert_eq!(lab.cli(0, &["put", "key", "value"]).code, Some(if is_current { 0 } else { 2 }));
    }
    lab.terminate(0);
    lab.script(0, r#"echo damage >"$XDG_STATE_HOME/roundtable/1/swarm""#);
    let directory = lab.file("other");
    up(&mut lab, 0, &["--swarm", "other", "--data-dir", directory.to_str().unwrap()]);
    lab.says(0, "the current swarm is still");
}

#[test]
#[ignore = "slow"]
fn nodes_of_one_account_join_the_one_that_has_started_while_they_looked_around() {
    let Some(lab) = Lab::bridge(1) else { return };
    // The first node creates its swarm while the others are at different points of their look.
    let start = |tenths: u32| {
        let line = format!(r#"sleep {tenths}e-1; exec "$0" up --lan --port 0 --partitions 1"#);
        lab.start_script(0, &format!("after{tenths}"), &line)
    };
    let mut nodes = [0, 4, 8, 12].map(start);
    for node in &mut nodes {
        // It has created or joined it.
        node.says("ed the swarm", LIMIT);
    }
    assert_eq!(nodes.iter().filter(|node| node.output().contains("created the swarm")).count(), 1);
}

#[test]
#[ignore = "slow"]
fn without_a_terminal_or_after_a_leave_no_second_swarm_is_created_unasked() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    up(&mut lab, 0, &["--lan"]);
    lab.put(0, "whose", "first");
    is_refused(&lab, 1, r#""$0" up --lan"#, &["--join", "--swarm", "--expect 1"]);

    let ticket = lab.output_of(0, &["ticket"]);
    up(&mut lab, 1, &["--join", ticket.trim()]);
    lab.settled();
    lab.output_of(1, &["leave"]);
    lab.gone(1);
    lab.terminate(0);
    lab.up_with(1, &["--lan"]);
    lab.says(1, "run `roundtable up --lan --new");
    up(&mut lab, 0, &[]);
    lab.says(1, "joined the swarm");
    assert_eq!(lab.get(1, "whose"), "first");

    lab.settled();
    lab.output_of(1, &["leave"]);
    lab.gone(1);
    up(&mut lab, 1, &["--lan", "--new", "--expect", "1"]);
    lab.says(1, "created the swarm");
}
