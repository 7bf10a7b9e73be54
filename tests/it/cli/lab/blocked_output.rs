//! A node whose output takes nothing serves on, and ends when it is told to. `shards` goes on too, and its messages
//! arrive later, unless a further signal ends the wait. A watch waits for its reader.

use std::fs::File;
use std::io::{PipeReader, Write as _};
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::Signal;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, within};

/// Runs a node with this output, and lets another one join, which the first one wants to report.
fn serves_with(output: File) {
    let mut lab = Lab::this_machine();
    let mut command = lab.node_command(0);
    command.args(["up", "--in-memory", "--partitions", "1"]);
    lab.nodes.insert(0, Process::spawn_into(command, output, &lab.file("nothing")));
    within(LIMIT, "the node serves", || (lab.cli(0, &["put", "key", "value"]).code == Some(0)).then_some(()));
    lab.up_ready(1, &[]);
    lab.put(0, "key", "other");
    lab.node(0).signal(Signal::TERM);
    lab.gone(0);
    assert_eq!(lab.get(1, "key"), "other");
}

fn full_pipe() -> (PipeReader, File) {
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    fcntl_setfl(&writer, OFlags::NONBLOCK).expect("flags");
    while writer.write(&[0]).is_ok() {}
    fcntl_setfl(&writer, OFlags::empty()).expect("flags");
    (reader, OwnedFd::from(writer).into())
}

#[test]
fn a_full_pipe_stops_no_node() {
    let (_reader, writer) = full_pipe();
    serves_with(writer);
}

#[test]
#[ignore = "slow"]
fn a_full_pipe_stops_no_shard_and_costs_no_message() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &[]);
    let ((reader, writer), starts) = (full_pipe(), lab.file("starts"));
    let mut command = lab.roundtable(0);
    // The second run lasts: a signal that meets no command would end the wait for the pipe.
    let fails_once = r#"echo >>"$0"; [ "$(wc -l <"$0")" = 1 ] && exit 1; exec sleep 600"#;
    command.args(["shards", "pool", "--count", "1", "--", "sh", "-c", fails_once]).arg(&starts);
    let member = Process::spawn_into(command, writer, &lab.file("nothing"));
    within(LIMIT, "the command starts again", || std::fs::read(&starts).ok().filter(|lines| lines.len() > 1));
    member.signal(Signal::TERM);
    // A node would have given up on its reader by then.
    std::thread::sleep(Duration::from_secs(2));
    let said = std::io::read_to_string(reader).expect("text");
    let said = said.trim_start_matches('\0');
    assert!(
        said.lines().any(|line| line.starts_with("roundtable: shard 0: its command has ended")),
        "{said}"
    );
}

#[test]
#[ignore = "slow"]
fn a_signal_ends_the_wait_for_a_full_pipe_once_the_command_has_ended() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "1"]);
    let (_reader, writer) = full_pipe();
    let commands: [(&[&str], _); 4] = [
        (&["shards", "pool", "--count", "1"], None),
        (&["lock", "a"], Some(9)),
        (&["elect", "b"], Some(9)),
        (&["register", "c", "value"], None),
    ];
    let start = |(words, code): (&[&str], _)| {
        let (mut command, started) = (lab.roundtable(0), lab.file(words[0]));
        command.args(words).args(["--lease", "3s", "--timeout", "5s", "--", "sh", "-c"]);
        command.arg(r#"echo >"$0"; exec sleep 600"#).arg(&started);
        let process =
            Process::spawn_into(command, writer.try_clone().expect("a handle"), &lab.file("nothing"));
        within(LIMIT, "the command runs", || started.exists().then_some(()));
        (process, code)
    };
    let mut processes = commands.map(start);
    lab.kill(0);
    // Each has lost its lease by then, and has a message about that.
    std::thread::sleep(Duration::from_secs(5));
    let ended = within(LIMIT, "all end", || {
        let ends = processes.each_mut().map(|(process, _)| {
            process.try_ended().or_else(|| {
                process.signal(Signal::TERM);
                None
            })
        });
        ends.into_iter().collect::<Option<Vec<_>>>()
    });
    for (status, (_, code)) in ended.iter().zip(&processes) {
        assert!(status.code().is_some() && code.is_none_or(|code| status.code() == Some(code)), "{ended:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_full_pipe_costs_no_registered_key() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "1"]);
    let ((_reader, writer), mut command) = (full_pipe(), lab.roundtable(0));
    command.args(["register", "key", "value", "--lease", "3s", "--threads", "1"]);
    let mut process = Process::spawn_into(command, writer, &lab.file("nothing"));
    let exists = || lab.cli(0, &["get", "key"]).code == Some(0);
    within(LIMIT, "the key is set", || exists().then_some(()));
    // Longer than the lease.
    std::thread::sleep(Duration::from_secs(5));
    within(LIMIT, "the key is still there", || exists().then_some(()));
    process.signal(Signal::TERM);
    assert!(process.ended(LIMIT).success() && !exists());
}

#[test]
fn a_closed_pipe_ends_no_node() {
    let (_, writer) = std::io::pipe().expect("a pipe");
    serves_with(OwnedFd::from(writer).into());
}

#[test]
#[ignore = "slow"]
fn a_watch_lists_all_keys_for_a_reader_that_pauses_longer_than_its_timeout() {
    let mut lab = Lab::this_machine();
    lab.up_with(0, &["--partitions", "32"]);
    lab.ready(0);
    let fill = r#"for n in $(seq 48); do head -c 500000 /dev/zero | tr '\0' v | "$0" put "big/$n" - --timeout 60s >/dev/null; done"#;
    lab.script(0, fill);
    let lines = lab.script(0, r#""$0" watch --prefix big/ --count 48 | { sleep 11; wc -l; }"#);
    assert_eq!(lines.trim(), "48");
}
