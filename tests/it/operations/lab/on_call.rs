//! What an operator asks first: who holds a lock, which node is in trouble, and what a key holds.

use crate::fixtures::lab::{LIMIT, Lab, within};

fn one_node() -> Lab {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions=1"]);
    lab
}

#[test]
fn a_lock_names_its_machine_unless_it_has_a_note() {
    let lab = one_node();
    let host = lab.script(0, "uname -n | cut -d . -f 1");
    let listed = lab.script(0, r#""$0" lock a -- "$0" locks a"#);
    assert!(listed.contains(&format!(") on {}", host.trim())), "{listed}");
    let listed = lab.script(0, r#""$0" lock b --note mine -- "$0" locks b --format json"#);
    assert!(listed.contains(r#""mine""#), "{listed}");
}

#[test]
#[ignore = "slow"]
fn only_the_journal_gets_priorities() {
    let mut lab = Lab::this_machine();
    // The second node only inherits the variable.
    for node in 0..2 {
        lab.up_by_script(node, "export JOURNAL_STREAM=$(stat -c %d:%i node0)", "");
    }
    let has_two = |it: serde_json::Value| (it["replicas"][0]["voters"].as_array()?.len() == 2).then_some(());
    within(LIMIT, "both vote", || has_two(lab.json(0, &["status"])?));
    assert!(!lab.node(1).output().contains("<6>"));
    lab.kill(1);
    lab.says(0, "<4>members: 1 alive");
    lab.output_of(0, &["ticket", "--rights=read", "--note=\n<0>", "--timeout=10s"]);
    lab.says(0, "<4> WARN roundtable::audit");
    let journal = lab.node(0).output();
    assert!(journal.lines().all(|line| line.starts_with("<4>") || line.starts_with("<6>")), "{journal}");
}

#[test]
fn a_usage_error_has_its_priority_in_the_journal() {
    let lab = Lab::this_machine();
    let said = |stream: &str| {
        let file = lab.file("journal").display().to_string();
        let run = format!(r#"JOURNAL_STREAM={stream} "$0" up --no-such-flag 2>>{file}"#);
        lab.script(0, &format!(": >{file}; {run}; cat {file}"))
    };
    let journal = said(&format!("$(stat -c %d:%i {})", lab.file("journal").display()));
    assert!(
        journal.starts_with("<3>error: ") && journal.lines().all(|it| it.starts_with("<3>")),
        "{journal}"
    );
    assert!(said("0:0").starts_with("error: "));
}

#[test]
fn a_value_is_text_on_a_terminal_and_bytes_in_a_pipe() {
    let lab = one_node();
    let value = "\x1b[2J\u{9b}\\\t\r!\r\nend";
    lab.put(0, "key", value);
    assert_eq!(lab.get(0, "key"), value);
    assert!(lab.output_of(0, &["export"]).contains('\u{9b}'));
    let on_terminal = |words| lab.script(0, &format!(r#"script -qec "'$0' {words}" /dev/null"#));
    assert_eq!(on_terminal("get key"), "\\u{1b}[2J\\u{9b}\\\t\\r!\r\nend\r\n");
    for words in ["export", "get key --format json", "scan --format json"] {
        assert!(on_terminal(words).contains(r"\u001b[2J\u009b"), "{words}");
    }
}

#[test]
fn no_error_repeats_a_ticket_that_stands_for_a_file() {
    let lab = one_node();
    let ticket = lab.output_of(0, &["ticket"]);
    for line in [
        "get key --secret-file T",
        "get key --server @T --format json",
        "login @T",
        "up --http --http-token-file T",
        "restore T",
        "get key T",
    ] {
        let said = lab.try_script(0, &format!(r#""$0" {}"#, line.replace('T', ticket.trim())));
        assert!(said.code != Some(0) && !said.err.contains(&ticket[..30]), "{line}: {said:?}");
    }
}
