//! The `console` blocks of the documents: each command works as typed, and prints what the text shows.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use crate::fixtures::lab::documents::{Example, README, examples, masked};
use crate::fixtures::lab::{Lab, binary};
use crate::fixtures::program::has;

const HTTP: &str = include_str!("../../../../src/docs/http.md");
const MONITORING: &str = include_str!("../../../../src/docs/monitoring.md");
/// The pages whose examples need only a swarm and the [`files`].
const TASK_PAGES: [&str; 7] = [
    include_str!("../../../../src/docs/usage.md"),
    include_str!("../../../../src/docs/keys.md"),
    include_str!("../../../../src/docs/locks.md"),
    include_str!("../../../../src/docs/datasets.md"),
    include_str!("../../../../src/docs/jobs.md"),
    include_str!("../../../../src/docs/scripting.md"),
    include_str!("../../../../src/docs/backup.md"),
];

/// The commands of each `console` block.
fn blocks(text: &'static str) -> Vec<Vec<Example>> {
    let block = |rest: &'static str| examples(rest.split("\n```").next().expect("a first piece"));
    text.split("```console\n").skip(1).map(block).collect()
}

/// The program and the files that the examples name.
fn files(lab: &Lab) -> PathBuf {
    let directory = lab.file("home");
    fs::create_dir(&directory).expect("a directory");
    symlink(std::path::absolute(binary()).expect("a path"), directory.join("roundtable")).expect("a link");
    let records = |separator: &str| {
        let record =
            |number| format!("GET{separator}{}{separator}page{}\n", number * 7919 % 1000, number % 7);
        (0..200).map(record).collect::<Vec<_>>().concat()
    };
    fs::write(directory.join("picture.png"), b"\x89PNG\r\n\x1a\n").expect("a file");
    fs::write(directory.join("big.log"), records(" ")).expect("a file");
    fs::write(directory.join("big.csv"), format!("method,time,page\n{}", records(","))).expect("a file");
    for (name, says) in [("backup.sh", "backup done"), ("crunch", "crunched"), ("scheduler", "scheduled")] {
        let script = directory.join(name);
        fs::write(&script, format!("#!/bin/sh\necho {says}\n")).expect("a file");
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("a mode");
    }
    directory
}

impl Lab {
    /// Types each command into a shell with these variables.
    fn follow(&self, home: &Path, variables: &[(&str, &str)], examples: &[Example]) {
        let path = std::env::var("PATH").expect("a path");
        for (typed, shown) in examples {
            let mut shell = self.command(0, Path::new("sh"));
            shell
                .envs(variables.iter().copied())
                .current_dir(home)
                .env("PATH", format!("{}:{path}", home.display()));
            shell.args(["-c", &format!("exec 2>&1\n{typed}")]);
            let said = Self::said(shell);
            assert_eq!(masked(&said.out), masked(shown), "$ {typed}\n{}", said.out);
        }
    }
}

#[test]
fn the_quick_start_is_as_readme_says() {
    let [before, after, chat] = &blocks(README)[..] else { panic!("a new block: run it") };
    let mut lab = Lab::this_machine();
    for node in 0..3 {
        lab.up_with(node, &[]);
    }
    lab.settled();
    let home = files(&lab);
    lab.follow(&home, &[], before);
    lab.follow(&home, &[], chat);
    lab.kill(0);
    lab.follow(&home, &[], after);
}

#[test]
fn status_has_the_fields_that_the_monitoring_chapter_names() {
    let mut lab = Lab::this_machine();
    lab.up_with(0, &[]);
    lab.ready(0);
    let status = lab.json(0, &["status"]).expect("an answer");
    let table = MONITORING.split("| field |").nth(1).expect("a table");
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let fields: Vec<&str> =
        rows.flat_map(|row| row.split('|').nth(1).expect("a cell").split('`').skip(1).step_by(2)).collect();
    assert!(fields.len() > 4, "{fields:?}");
    for field in fields {
        let pointer = format!("/{}", field.replace('.', "/"));
        assert!(status.pointer(&pointer).is_some(), "no {field} in {status}");
    }
}

#[test]
#[ignore = "slow"]
fn the_examples_of_the_task_pages_work() {
    // A reader may start on any page, so each page gets a new swarm.
    for page in TASK_PAGES.map(blocks).into_iter().filter(|page| !page.is_empty()) {
        let mut lab = Lab::this_machine();
        lab.up_all(0..3, &[]);
        lab.settled();
        let home = files(&lab);
        for block in page {
            lab.follow(&home, &[], &block);
        }
    }
}

#[test]
fn the_examples_of_the_http_chapter_work() {
    if !has("curl") {
        return;
    }
    let mut lab = Lab::this_machine();
    lab.up_with(0, &["--http", "127.0.0.1:0"]);
    let link = lab.link(0);
    lab.ready(0);
    let (url, token) = link.split_once("/#").expect("a token");
    let home = files(&lab);
    // As on a terminal, where `curl` shows no progress.
    fs::write(home.join(".curlrc"), "silent\nshow-error\n").expect("a file");
    let authorization = format!("Authorization: Bearer {token}");
    let curl_home = home.to_str().expect("a path");
    let variables = [("URL", url), ("AUTH", &authorization), ("CURL_HOME", curl_home)];
    for block in blocks(HTTP) {
        lab.follow(&home, &variables, &block);
    }
}
