//! The manual's recipes for servers and holders that hang work as they stand.

use std::fs;
use std::os::unix::fs::symlink;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, Lab, binary, within};

const KEYS: &str = include_str!("../../../../src/docs/keys.md");
const LOCKS: &str = include_str!("../../../../src/docs/locks.md");

/// The first block of shell commands after these words, as a line that finds `roundtable`.
fn recipe(chapter: &str, words: &str) -> String {
    let block = chapter.split_once(words).expect(words).1.split_once("```sh\n").expect("a block").1;
    format!("PATH=$PWD:$PATH\n{}", block.split_once("```").expect("its end").0)
}

/// A node, and a directory with the program and this script.
fn lab_with(script: &str, text: &str) -> Lab {
    let lab = one_node();
    symlink(std::path::absolute(binary()).expect("a path"), lab.file("roundtable")).expect("a link");
    // A child of another test could inherit a script that this process has open, and nobody could run it.
    fs::write(lab.file("text"), format!("#!/bin/sh\n{text}\n")).expect("a file");
    lab.script(0, &format!("install text {script}"));
    lab
}

#[test]
#[ignore = "slow"]
fn a_server_is_registered_only_while_it_is_healthy() {
    let lab = lab_with("healthy.sh", "echo checked >&2; test -e listens");
    let mut beside = lab.start_script(0, "beside", &recipe(KEYS, "To register a server only"));
    let is_registered = || lab.cli(0, &["get", "web/oak"]).out == "oak:8000";
    beside.says("checked", LIMIT);
    assert!(!is_registered());
    for _ in 0..2 {
        fs::write(lab.file("listens"), "").expect("a file");
        within(LIMIT, "the key comes", || is_registered().then_some(()));
        fs::remove_file(lab.file("listens")).expect("a file");
        within(LIMIT, "the key goes", || (!is_registered()).then_some(()));
    }
}

/// Starts a holder of `nightly` that hangs, and a waiter that fails if it runs beside that one's command.
fn holder_and_waiter(lab: &Lab, holder: &str) -> [Process; 2] {
    let mut holder = lab.start_script(0, "holder", holder);
    holder.says("hanging", LIMIT);
    let is_gone = r#"exec "$0" lock nightly -- sh -c '! grep -qs "^State:.[^Z]" /proc/$(cat pid)/status'"#;
    [holder, lab.start_script(0, "waiter", is_gone)]
}

const HANGS: &str = "echo $$ >pid; echo hanging; exec sleep 600";

#[test]
#[ignore = "slow"]
fn a_time_limit_ends_a_holder_that_hangs() {
    let lab = lab_with("nightly.sh", HANGS);
    let limited = recipe(LOCKS, "To prevent a hang").replace("2h", "5s");
    let [mut holder, mut waiter] = holder_and_waiter(&lab, &limited);
    assert_eq!([holder.ended(LIMIT).code(), waiter.ended(LIMIT).code()], [Some(124), Some(0)]);
}

#[test]
#[ignore = "slow"]
fn a_revoked_ticket_ends_a_holder_that_hangs_before_the_next_one_begins() {
    let lab = lab_with("nightly.sh", HANGS);
    lab.script(0, r#""$0" ticket --rights write --note elm --save elm"#);
    let [mut holder, mut waiter] =
        holder_and_waiter(&lab, r#"exec "$0" lock nightly --server @elm -- ./nightly.sh"#);
    let listed = lab.script(0, r#""$0" ticket --list"#);
    let id = listed.lines().find(|line| line.contains("elm")).and_then(|line| line.split_whitespace().next());
    lab.script(0, &recipe(LOCKS, "revoke that ticket").replace("ID", id.expect(&listed)));
    assert_eq!([holder.ended(LIMIT).code(), waiter.ended(LIMIT).code()], [Some(9), Some(0)]);
}
