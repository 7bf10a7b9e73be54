//! What an operator asks first: who holds a lock, which node is in trouble, and what a key holds.

use super::{LIMIT, Lab, within};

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
