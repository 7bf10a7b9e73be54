//! Scripts written for the preview, against a real node.

use crate::fixtures::lab::Lab;

#[test]
fn old_commands_and_json_keys_work() {
    let mut lab = Lab::this_machine();
    let directory = lab.file("data");
    lab.up(0, &["--data-dir", directory.to_str().unwrap(), "--partitions", "2"]);
    lab.ready(0);
    let code = |line: &str| lab.cli(0, &line.split(' ').collect::<Vec<_>>()).code;
    assert_eq!(code("cas k first --absent --no-mdns"), Some(0));
    assert_eq!(code("cas k second --absent"), Some(4));
    assert_eq!(code("cas k second --version 999999"), Some(4));
    assert_eq!(lab.get(0, "k"), "first");

    let status = lab.json(0, &["status"]).unwrap();
    assert!(status["stalled"].is_array() && status["storage"]["state_bytes"].is_u64(), "{status}");
    assert_eq!(lab.json(0, &["where", "k"]).unwrap()["token"], "13fbd79c3d390e5d6585a21e11ff5ec1970cff0c");

    assert_eq!(code("leave --restart"), Some(0));
    lab.gone(0);
    lab.up(0, &["--data-dir", directory.to_str().unwrap()]);
    lab.ready(0);
    assert_eq!(lab.get(0, "k"), "first");
}

#[test]
fn a_client_uses_the_join_variable_or_says_that_it_does_not() {
    let mut lab = Lab::this_machine();
    lab.up(0, &["--partitions", "2"]);
    lab.ready(0);
    lab.put(0, "k", "v");
    let ticket = lab.cli(0, &["ticket"]).out;
    let with_variable = |words: &[&str], is_far: bool| {
        let mut command = lab.roundtable(0);
        command.args(words).env("ROUNDTABLE_JOIN", ticket.trim());
        if is_far {
            command.env("ROUNDTABLE_RUNTIME_DIR", lab.file("no-node"));
        }
        Lab::said(command)
    };
    let said = with_variable(&["get", "k"], true);
    assert_eq!((said.out.as_str(), said.err.as_str()), ("v", ""), "{said:?}");
    let said = with_variable(&["get", "k"], false);
    assert!(said.out == "v" && said.err.contains("ROUNDTABLE_JOIN is ignored"), "{said:?}");
    // The health check of a node that is down.
    assert_eq!(with_variable(&["status", "--timeout", "1s"], true).code, Some(6));
}
