//! Who learns the token of an HTTP port.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use rustix::process::Signal;
use serde_json::Value;

use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

/// The status of a write with the token of this link.
fn write_with(lab: &Lab, link: &str) -> String {
    let (page, token) = link.trim().split_once('#').expect("a token");
    let request = format!("-X PUT -d v -H 'Authorization: Bearer {token}' {page}v1/kv/k");
    lab.script(0, &format!("curl -s --noproxy '*' -o /dev/null -w '%{{http_code}}' {request}"))
}

#[test]
fn a_log_gets_the_path_of_a_private_file_and_no_token() {
    if !has("curl") {
        return;
    }
    let lab = one_node();
    lab.script(0, r#""$0" ticket --save ticket; mkdir service"#);
    for (directory, line) in [
        ("run0", r#"exec "$0" up --in-memory --weight 0 --port 0 --http 0"#),
        ("run0", r#"exec "$0" dashboard --no-open --listen 0"#),
        ("state0", r#"ROUNDTABLE_RUNTIME_DIR= exec "$0" dashboard --no-open --listen 0 --server @ticket"#),
        (
            "service",
            r#"ROUNDTABLE_SERVICE_DIR=$PWD/service exec "$0" up --in-memory --weight 0 --port 0 --http 0"#,
        ),
    ] {
        let mut server = lab.start_script(0, "log", &format!("{line} --format json --timeout 1m"));
        let event: Value = serde_json::from_str(&server.says("link_file", LIMIT)).unwrap();
        let file = std::path::Path::new(event["link_file"].as_str().unwrap());
        assert!(file.starts_with(lab.file(directory)), "{event}");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let link = fs::read_to_string(file).unwrap();
        let (page, token) = link.trim().split_once('#').unwrap();
        let list = format!("curl -sf --noproxy '*' -H 'Authorization: Bearer {token}' {page}v1/members");
        within(LIMIT, "the token works", || (lab.try_script(0, &list).code == Some(0)).then_some(()));
        server.signal(Signal::TERM);
        server.ended(LIMIT);
        assert!(!server.output().contains(token) && !file.exists(), "{line}: {}", server.output());
    }
}

#[test]
fn a_terminal_gets_the_link() {
    if !has("curl") {
        return;
    }
    let lab = one_node();
    let line = r#"exec script -qec "exec '$0' dashboard --no-open --listen 0 --timeout 1m" /dev/null"#;
    let mut terminal = lab.start_script(0, "terminal", line);
    let said = terminal.says("see the swarm at", LIMIT);
    assert_eq!(write_with(&lab, said.rsplit(' ').next().unwrap()), "200");
}

#[test]
fn a_server_that_cannot_save_its_link_serves_and_names_the_option() {
    if !has("curl") {
        return;
    }
    let lab = one_node();
    let line = r#""$0" ticket --save ticket
        ROUNDTABLE_RUNTIME_DIR= XDG_STATE_HOME=$PWD/ticket exec "$0" dashboard --no-open --listen 0 --server @ticket"#;
    let mut server = lab.start_script(0, "log", line);
    server.says("--http-token-file", LIMIT);
    let said = server.says("see the swarm at", LIMIT);
    let page = said.rsplit(' ').next().and_then(|link| link.strip_suffix("#TOKEN")).expect("no token");
    lab.script(0, &format!("curl -sf --noproxy '*' {page}"));
}
