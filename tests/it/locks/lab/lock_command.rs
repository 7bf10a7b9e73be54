//! Commands under a lock, as users run them: exclusive, in order, with a token, and ended when the lock is lost.

use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, Signal, test_kill_process};

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::one_node;
use crate::fixtures::lab::{LIMIT, Lab, binary, measured, now, since, within};

/// From the loss of the node to the end of a command under a lock with a lease of one second: the lease, and the time
/// that a shell takes to start and to end.
const END_LIMIT: Duration = Duration::from_millis(1_500);

impl Lab {
    /// Waits until a client holds the lock.
    fn held(&self, lock: &str) {
        within(LIMIT, "the lock is held", || (self.cli(0, &["locks", lock]).code == Some(0)).then_some(()));
    }

    fn has_waiters(&self, lock: &str, count: usize) {
        let waiters = || Some(self.json(0, &["locks", lock])?["waiters"].as_array()?.len());
        within(LIMIT, "the lock has its waiters", || (waiters() == Some(count)).then_some(()));
    }
}

#[test]
fn readers_run_together_and_never_beside_a_writer() {
    let lab = one_node();
    let tried = |flags: &[&str]| lab.cli(0, &[&["lock", "schema"], flags, &["--", "true"]].concat()).code;
    let mut reader = lab.begin("reader", &["lock", "schema", "--shared", "--", "cat"]);
    lab.held("schema");
    assert_eq!([tried(&["--shared", "--wait=0s"]), tried(&["--shared"])], [Some(0); 2]);
    assert_eq!(tried(&["--wait=0s"]), Some(8));

    let mut writer = lab.begin("writer", &["lock", "schema", "--", "sh", "-c", "echo writes; cat"]);
    reader.close_input();
    writer.says("writes", LIMIT);
    assert_eq!([tried(&["--shared", "--wait=0s"]), tried(&["--shared", "--wait=100ms"])], [Some(8); 2]);
    writer.close_input();
    assert!(reader.ended(LIMIT).success() && writer.ended(LIMIT).success());
}

#[test]
fn a_nested_reader_fails_behind_a_writer_instead_of_waiting_for_its_ancestor() {
    let lab = one_node();
    let helper = r#""$0" lock schema --shared -- echo helped"#;
    let report = format!(r#"{helper}; read line; "$0" lock other -- {helper}; echo "code $?""#);
    let mut reader =
        lab.begin("reader", &["lock", "schema", "--shared", "--", "sh", "-c", &report, &binary()]);
    reader.says("helped", LIMIT);
    let mut writer = lab.begin("writer", &["lock", "schema", "--", "true"]);
    lab.has_waiters("schema", 1);
    reader.close_input();
    assert!(reader.ended(LIMIT).success() && writer.ended(LIMIT).success());
    let said = reader.output();
    assert!(said.contains("a command that started this one holds") && said.contains("code 8"), "{said}");
    assert_eq!((said.matches("helped").count(), said.contains("warning")), (1, false), "{said}");
}

#[test]
fn a_nested_lock_fails_if_its_ancestor_excludes_it() {
    let lab = one_node();
    for (outer, inner) in
        [("lock", "lock"), ("lock", "lock --shared"), ("lock --shared", "lock"), ("elect", "elect")]
    {
        let mut nested =
            lab.start_script(0, "nested", &format!(r#"exec "$0" {outer} a -- "$0" {inner} a -- true"#));
        assert_eq!(nested.ended(LIMIT).code(), Some(8), "{outer}, {inner}");
        assert!(nested.output().contains("a command that started this one holds"), "{}", nested.output());
    }
}

#[test]
fn a_nested_lock_queues_with_a_wait_for_a_permit_and_after_its_ancestor_has_exited() {
    let lab = one_node();
    // Runs a command with the variables that the command of another lock has got.
    let save = "sh -c 'export -p | grep ROUNDTABLE_ | grep -v MARKS >variables; echo saved; cat'";
    for (outer, inner, is_ancestor_gone) in [
        ("", "--wait 10m", false),
        ("", "-n 1", false),
        ("-n 1", "-n 1", false),
        ("-n 1", "", false),
        ("", "", true),
    ] {
        let mut holder = lab.start_script(0, "outer", &format!(r#"exec "$0" lock a {outer} -- {save}"#));
        holder.says("saved", LIMIT);
        if is_ancestor_gone {
            holder.close_input();
            holder.ended(LIMIT);
            holder = lab.begin("other", &["lock", "a", "--", "cat"]);
            lab.held("a");
        }
        let mut nested =
            lab.start_script(0, "inner", &format!(r#". ./variables; exec "$0" lock a {inner} -- true"#));
        lab.has_waiters("a", 1);
        holder.close_input();
        assert!(holder.ended(LIMIT).success() && nested.ended(LIMIT).success(), "{}", nested.output());
    }
}

#[test]
fn a_lock_runs_one_command_at_a_time() {
    let lab = one_node();
    let script = "echo $ROUNDTABLE_LOCK_NAME $ROUNDTABLE_LOCK_TOKEN; exit 7";
    let said = lab.cli(0, &["lock", "nightly", "--", "sh", "-c", script]);
    assert_eq!(said.code, Some(7), "{said:?}");
    let token = said.out.trim().strip_prefix("nightly ").and_then(|token| token.parse::<u64>().ok());
    assert!(token.is_some_and(|token| token > 0), "{said:?}");

    let mut holder = lab.begin("holder", &["lock", "nightly", "--", "sh", "-c", "read line; exit 3"]);
    lab.held("nightly");
    let said = lab.cli(0, &["lock", "nightly", "--wait", "0s", "--", "echo", "ran"]);
    assert_eq!((said.code, said.out.as_str()), (Some(8), ""), "{said:?}");
    let said = lab.cli(0, &["lock", "nightly", "--wait", "300ms", "--", "echo", "ran"]);
    assert_eq!((said.code, said.out.as_str()), (Some(8), ""), "{said:?}");
    // The next command runs as soon as the first one ends.
    let mut next = lab.begin("next", &["lock", "nightly", "--", "echo", "ran"]);
    within(LIMIT, "the next one waits", || {
        let listed = lab.json(0, &["locks", "nightly"])?;
        (listed["waiters"].as_array()?.len() == 1).then_some(())
    });
    holder.close_input();
    assert_eq!(holder.ended(LIMIT).code(), Some(3));
    assert!(next.ended(LIMIT).success() && next.output() == "ran\n", "{}", next.output());
    assert_eq!(lab.cli(0, &["locks", "nightly"]).code, Some(3));
    // As many commands as there are permits, and no more.
    let mut first = lab.begin("first", &["lock", "pool", "-n", "2", "--", "sh", "-c", "read line"]);
    lab.held("pool");
    let two = ["lock", "pool", "-n", "2", "--wait", "0s", "--", "roundtable-is-not-there"];
    assert_eq!(lab.cli(0, &two).code, Some(127));
    let mut second = lab.begin("second", &["elect", "boss", "--", "sh", "-c", "read line"]);
    lab.held("boss");
    assert_eq!(lab.cli(0, &["elect", "boss", "--wait", "0s", "--", "true"]).code, Some(8));
    for process in [&mut first, &mut second] {
        process.close_input();
        process.ended(LIMIT);
    }
}

#[test]
fn a_write_with_the_token_of_an_earlier_holder_is_refused() {
    let lab = one_node();
    let token = || {
        let said = lab.cli(0, &["lock", "report", "--", "sh", "-c", "echo $ROUNDTABLE_LOCK_TOKEN"]);
        assert_eq!(said.code, Some(0), "{said:?}");
        said.out.trim().to_owned()
    };
    let (earlier, later) = (token(), token());
    let put = |value: &str, token: &str| lab.cli(0, &["put", "report", value, "--token", token]).code;
    assert_eq!(put("first", &earlier), Some(0));
    assert_eq!(put("second", &later), Some(0));
    let said = lab.cli(0, &["put", "report", "late", "--token", &earlier]);
    assert!(said.code == Some(4) && said.err.contains(&later), "{said:?}");
    assert_eq!(lab.cli(0, &["del", "report", "--token", &earlier]).code, Some(4));
    assert_eq!(lab.get(0, "report"), "second");
    assert_eq!(lab.cli(0, &["del", "report", "--token", &later]).code, Some(0));
    // The store remembers the token after the key is deleted.
    assert_eq!(put("late", &earlier), Some(4));
    // A lock alone does not fence the writes of its command.
    let program = lab.roundtable(0).get_program().to_owned();
    let script = "exec \"$0\" put report plain";
    let words = ["lock", "report", "--", "sh", "-c", script, program.to_str().expect("a path")];
    assert_eq!(lab.cli(0, &words).code, Some(0));
    assert_eq!(lab.get(0, "report"), "plain");
}

#[test]
fn a_lock_taken_in_the_chat_is_held_until_it_is_released() {
    let lab = one_node();
    let program = lab.roundtable(0).get_program().to_owned();
    let script =
        "printf '/lock it\\n/lock it\\n/locks\\n/unlock it\\n/unlock it\\n/locks\\n' | \"$0\" chat bot";
    let mut chat = lab.command(0, Path::new("sh"));
    chat.args(["-c", script]).arg(program);
    let output = chat.output().expect("a shell");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let lines: Vec<&str> = said
        .lines()
        .filter(|line| line.contains("`it`") || line.starts_with("it\t") || *line == "no locks")
        .collect();
    let token = lines[0].trim_start_matches("you hold `it` (token ").trim_end_matches(')').to_owned();
    // What is left of the lease.
    let lease = lines[2].split('\t').nth(4).expect("a lease");
    let seconds = lease.strip_prefix("lease ").and_then(|left| left.strip_suffix('s')?.parse::<f64>().ok());
    assert!(seconds.is_some_and(|seconds| seconds > 0.0 && seconds <= 10.0), "{said}");
    assert_eq!(
        lines[..],
        [
            format!("you hold `it` (token {token})"),
            format!("you hold `it` already (token {token})"),
            format!("it\theld\ttoken {token}\texclusive\t{lease}\tbot"),
            "`it` is free".to_owned(),
            "you do not hold `it`".to_owned(),
            "no locks".to_owned(),
        ],
        "{said}"
    );
}

#[test]
fn a_command_and_its_children_end_before_the_lease_of_a_lost_lock() {
    let mut lab = one_node();
    let file = lab.file("child");
    // Neither process reacts to SIGTERM.
    let script = format!("trap '' TERM; sleep 300 & echo $! > {0}.new; mv {0}.new {0}; wait", file.display());
    let mut holder = lab.begin("holder", &["lock", "it", "--lease", "1s", "--", "sh", "-c", &script]);
    let child = within(LIMIT, "the command runs", || std::fs::read_to_string(&file).ok());
    let child = Pid::from_raw(child.trim().parse().expect("a process")).expect("a process");
    assert!(test_kill_process(child).is_ok());
    lab.node(0).signal(Signal::STOP);
    let stopped = now();
    let status = holder.ended(LIMIT);
    measured("a command ends when its lock is lost", since(stopped), END_LIMIT);
    assert_eq!(status.code(), Some(9), "{}", holder.output());
    within(LIMIT, "its child is gone too", || test_kill_process(child).is_err().then_some(()));
    lab.resume(0);
}

/// Whether a process runs. One that has ended may stay in the table, if its new parent is slow to notice.
fn runs(process: &str) -> bool {
    std::fs::read_to_string(format!("/proc/{process}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
#[ignore = "slow"]
fn a_command_and_its_children_end_before_the_next_holder_if_lock_is_killed_or_stopped() {
    let lab = one_node();
    for signal in ["KILL", "STOP"] {
        let file = lab.file(signal);
        // None of them reacts to SIGTERM. One leaves the process group, and a daemon its parent too.
        let script = format!(
            "trap '' TERM; sleep 60 & one=$!; daemon=$(setsid sleep 60 >/dev/null & echo $!); \
             setsid sleep 60 & echo $$ $one $daemon $! > {0}.new; mv {0}.new {0}; kill -{signal} $PPID; wait",
            file.display()
        );
        let _holder = lab.begin("holder", &["lock", signal, "--lease", "4s", "--", "sh", "-c", &script]);
        let processes = within(LIMIT, "the command runs", || std::fs::read_to_string(&file).ok());
        assert_eq!(lab.cli(0, &["lock", signal, "--", "true"]).code, Some(0));
        assert!(!processes.split_whitespace().any(runs), "after {signal}, some of {processes} run");
    }
}

#[test]
fn under_nohup_a_node_and_a_command_survive_a_hangup() {
    let lab = Lab::this_machine();
    let nohup = |name, words: &[&str]| {
        let mut command = lab.command(0, Path::new("nohup"));
        command.arg(binary()).args(words);
        Process::spawn(command, &lab.file(name))
    };
    let mut node = nohup("node", &["up", "--in-memory"]);
    within(LIMIT, "the node serves", || (lab.cli(0, &["put", "a", "b"]).code == Some(0)).then_some(()));
    let mut holder = nohup("holder", &["lock", "it", "--", "sh", "-c", "kill -HUP $$; echo runs; read line"]);
    holder.says("runs", LIMIT);
    node.signal(Signal::HUP);
    holder.signal(Signal::HUP);
    assert_eq!(lab.cli(0, &["locks", "it"]).code, Some(0));
    holder.types("\n");
    assert_eq!(holder.ended(LIMIT).code(), Some(0), "{}", holder.output());
    assert_eq!((lab.cli(0, &["get", "a"]).code, node.try_ended()), (Some(0), None));
}

#[test]
fn on_a_terminal_lock_says_for_whom_it_waits_stops_with_its_command_and_shares_the_terminal() {
    let lab = one_node();
    let mut holder = lab.begin("holder", &["lock", "it", "--note", "ada", "--", "sh", "-c", "read line"]);
    lab.held("it");
    // A shell that controls jobs runs a script that doesn't.
    let (inner, outer) = (lab.file("inner.sh"), lab.file("outer.sh"));
    let lock = format!("{} lock it --lease 1m -- sh -c 'echo asking; read a; echo \"first $a\"'", binary());
    std::fs::write(&inner, format!("{lock}\nread b; echo \"second $b\"\n")).expect("written");
    std::fs::write(&outer, format!("set -m\nsh {}\necho prompt\nfg\n", inner.display())).expect("written");
    let mut command = lab.command(0, Path::new("script"));
    command.args(["-qec", &format!("bash {}", outer.display()), "/dev/null"]);
    let mut terminal = Process::spawn(command, &lab.file("terminal"));
    terminal.says("waiting for `it`, held by ada", LIMIT);
    holder.types("\n");
    terminal.says("asking", LIMIT);
    terminal.types("\x1a");
    terminal.says("prompt", LIMIT);
    terminal.types("one\ntwo\n");
    terminal.says("first one", LIMIT);
    terminal.says("second two", LIMIT);
}
