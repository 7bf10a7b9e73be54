//! `roundtable demo`, as a newcomer runs it: what it says is so, what it prints can be typed, and nothing is left.

use rustix::process::Signal;

use crate::fixtures::program::{Machine, PROGRAM, Running, finish};
use crate::fixtures::swarm::{machine, until};

/// What a user may have exported for a swarm that matters.
const EXPORTED: [(&str, &str); 2] =
    [("ROUNDTABLE_SWARM", "production"), ("ROUNDTABLE_SERVER", "127.0.0.1:9")];

/// Runs the demo until it waits for Ctrl-C. Returns it with its output and the processes of its nodes.
async fn demo(machine: &Machine) -> (Running, String, Vec<u32>) {
    let mut demo = machine.begin(machine.command("demo").envs(EXPORTED), "said");
    assert!(demo.says("Ctrl-C").await.starts_with("Ctrl-C"));
    let text = machine.file("said");
    let process = |line: &str| line.split_once("(process ")?.1.split_once(')')?.0.parse().ok();
    let processes = text.lines().filter_map(process).collect();
    (demo, text, processes)
}

/// Whether a process runs. One that has ended has no command line, even before its parent collects it.
fn runs(process: u32) -> bool {
    std::fs::read(format!("/proc/{process}/cmdline")).is_ok_and(|line| !line.is_empty())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_demo_loses_nothing_when_a_node_crashes() {
    let machine = machine();
    let (mut demo, text, processes) = demo(&machine).await;
    for fact in ["created a swarm", "joined it", "killed node", "read all 1000 keys", "still held"] {
        assert!(text.contains(fact), "{fact}: {text}");
    }
    let running = || processes.iter().filter(|process| runs(**process)).count();
    assert_eq!((processes.len(), running()), (3, 2));

    // What it tells to type works, word for word.
    let is_command = |line: &&str| line.starts_with("alias ") || line.starts_with("roundtable ");
    let commands: Vec<&str> = text.lines().map(str::trim_start).filter(is_command).collect();
    let (last, first) = commands.split_last().unwrap();
    let (_, said, error) = finish(machine.program("sh").arg("-c").arg(first.join("\n")).envs(EXPORTED));
    assert!(said.starts_with("hello") && said.contains("swarm `demo`"), "{text}\n{said}\n{error}");
    let words = last.split_whitespace().skip(1);
    let mut up = machine.begin(machine.program(PROGRAM).args(words).envs(EXPORTED), "up");
    up.says("joined the swarm `demo`").await;

    for second in ["demo", "demo --once"] {
        let refused = machine.typed(second);
        assert!(refused.0 != 0 && refused.1.is_empty(), "{refused:?}");
    }

    // Only what is not typed must fit the screen.
    let is_wide = |line: &&str| line.chars().count() > 80 && !is_command(&line.trim_start());
    assert_eq!(text.lines().find(is_wide), None);

    demo.signal(Signal::INT);
    assert!(demo.ended().await.success());
    assert_eq!(running(), 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_nodes_of_a_killed_demo_end_too() {
    let machine = machine();
    let (demo, _, processes) = demo(&machine).await;
    demo.signal(Signal::KILL);
    until("its nodes have ended", || !processes.iter().any(|process| runs(*process))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_demo_fails_its_script() {
    let machine = machine();
    let mut demo = machine.begin(&mut machine.command("demo --once --nodes 16"), "said");
    demo.says("Start").await;
    demo.signal(Signal::TERM);
    assert!(!demo.ended().await.success());
}
