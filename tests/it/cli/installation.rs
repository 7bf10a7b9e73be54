//! What the program does for the machine that it is installed on: `doctor`, completions in real shells, manual pages.

use std::path::Path;

use serde_json::Value;

use crate::fixtures::program::{Machine, PROGRAM, finish, has};
use crate::fixtures::swarm::{client_of, machine, on, start};

/// A program on the machine where `roundtable` is installed: its standard output.
fn run(machine: &Machine, program: &str, arguments: &[&str]) -> String {
    let installed = Path::new(PROGRAM).parent().unwrap();
    let path = format!("{}:{}", installed.display(), std::env::var("PATH").unwrap());
    let mut command = machine.program(program);
    command.args(arguments).env("PATH", path).env("HOME", machine.path());
    command.env("ROUNDTABLE_RUNTIME_DIR", machine.path().join("run")).env("ROUNDTABLE_COMPLETION_WAIT", "5m");
    let (_, out, error) = finish(&mut command);
    assert_eq!(error, "", "{program} {arguments:?}");
    out
}

/// What a shell offers for the end of a line.
fn completed(machine: &Machine, shell: &str, line: &str) -> Vec<String> {
    let offered = match shell {
        "bash" => {
            let script = r#"
                eval "$(roundtable completions bash)"
                COMP_LINE=$1 COMP_POINT=${#1}
                _roundtable roundtable "${1##* }"
                printf '%s\n' "${COMPREPLY[@]}""#;
            run(machine, "bash", &["--norc", "-c", script, "bash", line])
        }
        // Only the part of zsh that shows the candidates is replaced: it needs a terminal.
        "zsh" => {
            let script = r#"
                compdef() {}; compadd() { print -l -- "${(@P)argv[-1]}" }
                _files() { print -l -- *(N) }; _command_names() {}
                eval "$(roundtable completions zsh)"
                words=("${(@z)1}"); [[ $1 == *' ' ]] && words+=('')
                CURRENT=$#words PREFIX=$words[-1]
                _roundtable"#;
            run(machine, "zsh", &["-f", "-c", script, "zsh", line])
        }
        _ => {
            let script = "roundtable completions fish | source; complete -C $argv[1]";
            run(machine, "fish", &["--no-config", "-c", script, line])
        }
    };
    let words = offered.lines().map(|line| line.split('\t').next().unwrap_or_default().to_owned());
    words.filter(|word| !word.is_empty()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn shells_complete_what_the_swarm_knows() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let client = client_of(&node);
    for key in ["user/1", "user/2", "other", "two words", "a:1", "a:2"] {
        client.put(key, "value").await.unwrap();
    }
    let _guard = client.lock("nightly").acquire().await.unwrap();
    std::fs::write(machine.path().join("words.txt"), "one\ntwo\n").unwrap();
    run(&machine, "roundtable", &["dataset", "put", "words", "words.txt"]);

    for shell in ["bash", "zsh", "fish"].into_iter().filter(|shell| has(shell)) {
        let offers = |line: &str| completed(&machine, shell, line);
        assert_eq!(offers("roundtable memb"), ["members"], "{shell}");
        assert_eq!(offers("roundtable get user/"), ["user/1", "user/2"], "{shell}");
        assert_eq!(offers("roundtable locks "), ["nightly"], "{shell}");
        assert_eq!(offers("roundtable dataset get w"), ["words"], "{shell}");
        assert_eq!(offers("roundtable leave "), [node.id().short()], "{shell}");
        assert_eq!(offers("roundtable --swarm another get "), [""; 0], "{shell}");
    }
    // Bash replaces only what follows a colon, and leaves quoting to the script.
    if has("bash") {
        assert_eq!(completed(&machine, "bash", "roundtable get a:"), ["1", "2"]);
        assert_eq!(completed(&machine, "bash", "roundtable get two"), [r"two\ words"]);
    }
}

#[test]
fn completion_is_silent_without_a_node() {
    let machine = machine();
    assert_eq!(run(&machine, "roundtable", &["completions", "fish", "--", "get", ""]), "none\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_doctor_looks_at_the_machine_and_at_its_swarm() {
    let machine = machine();
    let findings = || -> Vec<Value> {
        // Its exit code depends on the machine.
        let said =
            run(&machine, "roundtable", &["doctor", "--no-mdns", "--format", "json", "--timeout", "5m"]);
        serde_json::from_str(&said).unwrap()
    };
    let level = |findings: &[Value], check: &str| {
        let found = findings.iter().find(|finding| finding["check"] == check);
        found.unwrap_or_else(|| panic!("{check}: {findings:?}"))["level"].as_str().unwrap().to_owned()
    };
    let alone = findings();
    for check in ["clock", "files", "disk", "mdns"] {
        level(&alone, check);
    }
    assert_eq!(level(&alone, "swarm"), "note");

    let _nodes = [start(on(&machine)).await, start(on(&machine)).await];
    let together = findings();
    assert_eq!(level(&together, "reach"), "ok", "{together:?}");
    assert_eq!(level(&together, "version"), "ok", "{together:?}");
    let names: Vec<_> =
        std::fs::read_dir(machine.path()).unwrap().map(|it| it.unwrap().file_name()).collect();
    assert_eq!(names, ["run"], "the doctor leaves nothing behind");
}

#[test]
fn manual_pages_are_as_their_readers_want_them() {
    let machine = machine();
    run(&machine, "roundtable", &["man", "--out", "man1"]);
    let pages = std::fs::read_dir(machine.path().join("man1")).unwrap();
    let pages: Vec<String> = pages.map(|page| page.unwrap().path().to_str().unwrap().to_owned()).collect();
    assert!(pages.iter().any(|page| page.ends_with("man1/roundtable-dataset-put.1")), "{pages:?}");
    if has("mandoc") {
        let mut arguments = vec!["-Tlint", "-Wwarning"];
        arguments.extend(pages.iter().map(String::as_str));
        let warnings = run(&machine, "mandoc", &arguments);
        // The pages of a version that is not released have no date.
        let warnings: Vec<_> = warnings.lines().filter(|line| !line.contains("missing date")).collect();
        assert_eq!(warnings, [""; 0]);
    }
}
