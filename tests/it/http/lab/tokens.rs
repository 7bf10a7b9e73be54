//! Who learns the token of an HTTP port.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use rustix::process::Signal;
use serde_json::Value;

use crate::fixtures::lab::accounts::as_account;
use crate::fixtures::lab::browser::Browser;
use crate::fixtures::lab::process::Process;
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

/// Starts `dashboard`, and returns the argument of its browser.
fn dashboard_with_browser(lab: &Lab) -> (Process, String) {
    let line = r#"printf '#!/bin/sh\necho "$1" >new; mv new opened' >xdg-open; chmod +x xdg-open
        DISPLAY=:9 PATH=$PWD:$PATH exec "$0" dashboard --listen 0 --timeout 1m"#;
    let dashboard = lab.start_script(0, "log", line);
    let link = within(LIMIT, "a browser is opened", || fs::read_to_string(lab.file("opened")).ok());
    (dashboard, link.trim().to_owned())
}

#[test]
fn the_code_of_a_browser_gives_the_token_once_and_only_to_its_account() {
    let Some(other) = as_account(61001).filter(|_| has("curl")) else { return };
    let lab = one_node();
    let (_dashboard, link) = dashboard_with_browser(&lab);
    let (page, code) = link.split_once("#code=").expect("a code");
    let exchange = |account: &str| {
        let line = format!(
            "{account} curl -s --noproxy '*' -X POST -H 'Authorization: Bearer {code}' {page}v1/token"
        );
        let response: Value = serde_json::from_str(&lab.script(0, &line)).unwrap();
        response["token"].as_str().map(str::to_owned)
    };
    assert_eq!(write_with(&lab, &format!("{page}#{code}")), "401");
    assert_eq!(exchange(&other), None);
    let token = exchange("").expect("the token");
    assert_eq!(write_with(&lab, &format!("{page}#{token}")), "200");
    assert_eq!(exchange(""), None);
}

#[test]
fn a_ticket_does_not_give_the_token() {
    if !has("curl") {
        return;
    }
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--http", "0", "--partitions", "1"]);
    let link = lab.link(0);
    let (page, _) = link.split_once('#').unwrap();
    let ticket = lab.output_of(0, &["ticket", "--rights", "write"]);
    assert_eq!(write_with(&lab, &format!("{page}#{ticket}")), "200");
    let request = format!("-X POST -H 'Authorization: Bearer {}' {page}v1/token", ticket.trim());
    assert!(lab.script(0, &format!("curl -s --noproxy '*' -w '%{{http_code}}' {request}")).ends_with("401"));
}

#[test]
#[ignore = "slow"]
fn the_page_exchanges_its_code_and_survives_a_reload() {
    let lab = one_node();
    let Some(mut browser) = Browser::start(&lab.file("browser")) else { return };
    let (_dashboard, link) = dashboard_with_browser(&lab);
    let about = "document.getElementById('about').textContent";
    let says = |browser: &mut Browser, text: &str| {
        within(LIMIT, text, || browser.value(about).as_str()?.contains(text).then_some(()));
    };
    browser.open(&link);
    says(&mut browser, "sees it at");
    let address = browser.value("location.href");
    browser.open("about:blank");
    browser.open(address.as_str().unwrap());
    says(&mut browser, "sees it at");
    browser.open("about:blank");
    browser.open(&link);
    says(&mut browser, "this code is used up");
}
