//! An operator ends a grant by force.

use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, Lab, within};

/// Waits until `deploy` has so many holders and waiters, and returns the holders' tokens.
fn tokens(lab: &Lab, holders: usize, waiters: usize) -> Vec<String> {
    within(LIMIT, "the lock has its holders and waiters", || {
        let lock = lab.json(0, &["locks", "deploy"])?;
        let (held, waiting) = (lock["holders"].as_array()?, lock["waiters"].as_array()?);
        (held.len() == holders && waiting.len() == waiters)
            .then(|| held.iter().map(|holder| holder["token"].to_string()).collect())
    })
}

#[test]
fn the_waiter_runs_only_after_force_and_a_repeat_frees_nothing() {
    let lab = one_node();
    let mut cancelled =
        lab.begin("cancelled", &["lock", "deploy", "--lease", "1h", "--note", "job 7", "--", "cat"]);
    let old = tokens(&lab, 1, 0).remove(0);
    cancelled.kill();
    let mut next = lab.begin("next", &["lock", "deploy", "--", "sh", "-c", "echo deploying; cat"]);
    tokens(&lab, 1, 1);

    let asked = lab.cli(0, &["locks", "deploy", "--free", &old]);
    assert!(
        asked.code == Some(2) && asked.err.contains("held by job 7") && asked.err.contains("revoke"),
        "{asked:?}"
    );
    assert_eq!(lab.cli(0, &["locks", "deploy", "--free", "999999", "--force"]).code, Some(3));
    let reader =
        r#""$0" ticket --rights read --save reader && "$0" locks deploy --force --server @reader --free"#;
    assert_eq!(lab.try_script(0, &format!("{reader} {old}")).code, Some(1));
    assert_eq!(tokens(&lab, 1, 1), [old.as_str()]);

    let free = || lab.cli(0, &["locks", "deploy", "--free", &old, "--force"]);
    let freed = free();
    assert!(freed.code == Some(0) && freed.err.contains("may keep running for"), "{freed:?}");
    next.says("deploying", LIMIT);
    assert_eq!(lab.cli(0, &["put", "report", "late", "--holding", "deploy", "--token", &old]).code, Some(4));
    let new = tokens(&lab, 1, 0);
    assert_eq!((free().code, tokens(&lab, 1, 0)), (Some(3), new));
}

#[test]
#[ignore = "slow"]
fn a_living_holder_of_one_permit_ends_with_9_and_the_other_keeps_its_own() {
    let lab = one_node();
    let hold = |name| lab.begin(name, &["lock", "deploy", "-n", "2", "--", "cat"]);
    let mut first = hold("first");
    let freed = tokens(&lab, 1, 0).remove(0);
    let mut second = hold("second");
    tokens(&lab, 2, 0);
    assert_eq!(lab.cli(0, &["locks", "deploy", "--free", &freed, "--force"]).code, Some(0));
    assert_eq!(first.ended(LIMIT).code(), Some(9));
    assert!(tokens(&lab, 1, 0) != [freed] && second.try_ended().is_none());
}
