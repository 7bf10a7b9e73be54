//! `sandbox`: its command reaches only its own swarm, and nothing is left of it afterwards.

use std::process::Command;

use roundtable::{Connection, Node};
use rustix::process::{Pid, Signal, test_kill_process};

use crate::fixtures::program::{Machine, PROGRAM, finish, has};
use crate::fixtures::swarm::{client_of, machine, on, start, until};

/// A shell on this machine, in which `$0` is the program. Temporary files go to `tmp`.
fn shell(machine: &Machine, script: &str) -> Command {
    std::fs::create_dir_all(machine.path().join("tmp")).unwrap();
    let mut command = machine.program("sh");
    command.args(["-ec", script, PROGRAM]).env("TMPDIR", machine.path().join("tmp"));
    command.env("ROUNDTABLE_RUNTIME_DIR", machine.path().join("run"));
    command
}

/// The shell's command that runs a script in a sandbox.
fn sandbox(machine: &Machine, options: &str, script: &str) -> Command {
    let mut command = shell(machine, &format!(r#"exec "$0" sandbox {options} -- sh -ec "$1" "$0""#));
    command.arg(script);
    command
}

#[track_caller]
fn out(mut command: Command) -> String {
    let (code, out, error) = finish(&mut command);
    assert_eq!(code, 0, "{out}{error}");
    out
}

#[track_caller]
fn assert_no_files(machine: &Machine) {
    let left: Vec<_> = std::fs::read_dir(machine.path().join("tmp")).unwrap().flatten().collect();
    assert!(left.is_empty(), "{left:?}");
}

fn process_in(machine: &Machine, file: &str) -> Pid {
    Pid::from_raw(machine.file(file).trim().parse().unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_reach_the_sandbox_whatever_the_logins_and_variables_say() {
    let machine = machine();
    let node = start(on(&machine)).await;
    client_of(&node).put("whose", "real").await.unwrap();
    out(shell(&machine, r#""$0" ticket --save ticket; TMPDIR=. "$0" login --switch @ticket"#));
    let script = r#"
        "$0" put whose sandbox >/dev/null
        export ROUNDTABLE_SERVER=@ticket ROUNDTABLE_SWARM=default ROUNDTABLE_SECRET_FILE=ticket
        export ROUNDTABLE_RUNTIME_DIR=run ROUNDTABLE_JOIN=@ticket ROUNDTABLE_DATA_DIR=real
        "$0" get whose; echo; "$0" lock job -- "$0" get whose; echo
        "$0" up --background --weight 0 >/dev/null; "$0" members --format json >members
        "$0" login --format json >known
        "$0" get whose --swarm default && exit 1
        "$0" ticket --rights read --save reader >/dev/null
        ROUNDTABLE_SERVER=@reader "$0" put whose reader && exit 1
        "$0" del whose >/dev/null"#;
    let mut command = sandbox(&machine, "", script);
    command.env("ROUNDTABLE_SERVER", "@ticket");
    assert_eq!(out(command), "sandbox\nsandbox\n");
    let json = |file| serde_json::from_str::<serde_json::Value>(&machine.file(file)).unwrap();
    assert_eq!((json("members")["alive"].as_u64(), json("known").as_array().unwrap().len()), (Some(2), 1));
    assert_eq!(out(shell(&machine, r#""$0" get whose"#)), "real");
    assert!(!machine.path().join("real").exists());
    assert_no_files(&machine);
}

/// Runs itself once more, in a sandbox.
#[tokio::test]
async fn a_rust_program_needs_no_change() {
    const INSIDE: &str = "TEST_IS_INSIDE";
    if std::env::var_os(INSIDE).is_some() {
        let connection = Connection::builder().swarm("shop").connect().await.unwrap();
        connection.client().put("of/client", "1").await.unwrap();
        let node = Node::builder().weight(0).start().await.unwrap();
        node.ready().await;
        client_of(&node).put("of/node", "1").await.unwrap();
        return;
    }
    let machine = machine();
    let script = r#""$TEST_IS_INSIDE" a_rust_program_needs_no_change >&2; "$0" scan of/ --count"#;
    let mut command = sandbox(&machine, "", script);
    command.env(INSIDE, std::env::current_exe().unwrap());
    assert_eq!(out(command).trim(), "2");
}

#[test]
fn it_exits_with_the_commands_code_and_leaves_no_process_or_file() {
    let machine = machine();
    let script = r#"
        echo line | "$0" dataset put lines - >/dev/null
        sleep 999 & echo $! >child
        export -p >variables; exit 7"#;
    assert_eq!(finish(&mut sandbox(&machine, "--nodes 3", script)).0, 7);
    assert!(test_kill_process(process_in(&machine, "child")).is_err());
    for words in ["put key value", "up --in-memory"] {
        let (code, _, error) = finish(&mut shell(&machine, &format!(r#". ./variables; "$0" {words}"#)));
        assert!(code == 6 && error.contains("has ended"), "{code}: {error}");
    }
    assert_eq!(finish(&mut shell(&machine, r#""$0" sandbox -- no-such-command"#)).0, 127);
    assert_no_files(&machine);
}

#[tokio::test]
async fn a_signal_ends_the_command_too() {
    let machine = machine();
    for signal in [Signal::TERM, Signal::KILL] {
        let mut running =
            machine.begin(&mut sandbox(&machine, "", "echo $$ >command; echo runs; exec sleep 999"), "out");
        running.says("runs").await;
        running.signal(signal);
        let status = running.ended().await;
        let stat = format!("/proc/{}/stat", process_in(&machine, "command"));
        until("the command ends", || std::fs::read_to_string(&stat).ok().is_none_or(|it| it.contains(") Z")))
            .await;
        if signal == Signal::TERM {
            assert_eq!(status.code(), Some(143));
            assert_no_files(&machine);
        }
    }
}

#[test]
fn the_ports_survive_the_end_of_a_node() {
    if !has("redis-cli") || !has("curl") {
        return;
    }
    let script = r#"
        redis-cli --no-auth-warning -u "$REDIS_URL" set greeting hello
        "$0" leave "$("$0" status --format json | sed 's/.*"node":"\([^"]*\)".*/\1/')" >/dev/null
        curl -fsS --noproxy '*' -H "Authorization: Bearer $ROUNDTABLE_HTTP_TOKEN" "$ROUNDTABLE_HTTP_URL/v1/kv/greeting""#;
    let machine = machine();
    assert_eq!(out(sandbox(&machine, "--nodes 3 --redis --http", script)), "OK\nhello");
    assert_no_files(&machine);
}

#[test]
fn a_drill_runs_its_command_only_with_a_whole_backup() {
    let machine = machine();
    out(sandbox(&machine, "", r#""$0" put order soup; "$0" lock job -- true; "$0" backup monday"#));
    let check = r#""$0" lock job --wait 0s -- "$0" get order"#;
    for _ in 0..2 {
        assert_eq!(out(sandbox(&machine, "--restore monday", check)), "soup");
    }
    let backup = machine.bytes("monday");
    machine.save("monday", &backup[..backup.len() - 1]);
    for file in ["monday", "missing"] {
        let (code, out, _) = finish(&mut sandbox(&machine, &format!("--restore {file}"), "echo ran"));
        assert_eq!((code, &*out), (1, ""), "{file}");
    }
    assert_no_files(&machine);
}
