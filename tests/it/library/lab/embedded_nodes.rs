//! Programs with a node of their own come and go: beside `roundtable up`, and as users of `examples/chat`.

use std::path::{Path, PathBuf};

use futures::future::try_join_all;
use roundtable::{Connection, Node};
use rustix::process::Signal;

use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, say, setting, within};
use crate::fixtures::program;
use crate::fixtures::skip::skip;
use crate::fixtures::swarm::client_of;

/// The variable that makes [`program`] run. It says how the program ends.
const END: &str = "ROUNDTABLE_TEST_END";
/// Enough keys for all partitions.
const KEYS: usize = 48;
/// The partitions of a new swarm.
const PARTITIONS: usize = 32;

/// Not a test by itself: a program that starts a node as README does, writes, and ends with its input.
#[tokio::test(flavor = "multi_thread")]
async fn program() {
    let Some(end) = setting(END) else { return };
    let builder = Node::builder().port(0).runtime_directory(setting("ROUNDTABLE_RUNTIME_DIR").unwrap());
    let node = builder.start().await.unwrap();
    node.ready().await;
    client_of(&node).increment("programs", 1).await.unwrap();
    say("the program has written");
    tokio::task::spawn_blocking(|| std::io::stdin().lines().count()).await.unwrap();
    if end == "exit" {
        std::process::exit(0);
    }
}

/// Durable nodes, and programs beside them that run at the same time and end in these ways.
async fn keys_outlive_programs(nodes: usize, ends: &[&str]) {
    let mut lab = Lab::this_machine();
    for node in 0..nodes {
        lab.up_with(node, &["--partitions", "8"]);
    }
    lab.settled();
    let connection = Connection::builder().runtime_directory(&lab.hosts[0].runtime_dir).timeout(LIMIT);
    let connection = connection.connect().await.unwrap();
    let client = client_of(&connection);
    try_join_all((0..KEYS).map(|key| client.put(format!("k{key}"), "v"))).await.unwrap();

    let mut written = 0;
    // One node has one program at a time.
    for ends in ends.chunks(nodes + nodes / 2) {
        let spawn = |(number, end): (usize, &&str)| {
            let mut command = lab.command(0, &std::env::current_exe().unwrap());
            command.args(entry_point(program)).env(END, end);
            Process::spawn(command, &lab.file(&format!("program{number}")))
        };
        let mut programs: Vec<Process> = (written..).zip(ends).map(spawn).collect();
        for program in &mut programs {
            program.says("the program has written", LIMIT);
        }
        for (program, end) in programs.iter_mut().zip(ends) {
            if *end == "kill" {
                program.kill();
            } else {
                program.close_input();
                assert!(program.ended(LIMIT).success(), "{}", program.output());
            }
        }
        written += ends.len();
        let read = try_join_all((0..KEYS).map(|key| client.get(format!("k{key}")))).await.unwrap();
        assert_eq!(read.iter().flatten().count(), KEYS, "after {ends:?}");
        assert_eq!(client.increment("programs", 0).await, Ok(i64::try_from(written).unwrap()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_serves_after_programs_have_ended_beside_it() {
    keys_outlive_programs(1, &["drop", "exit", "kill"]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn three_nodes_serve_after_four_programs_have_ended_beside_them() {
    keys_outlive_programs(3, &["kill", "exit", "drop", "kill"]).await;
}

fn example() -> PathBuf {
    Path::new(program::PROGRAM).with_file_name("examples/chat")
}

/// Ada and Bob in the example's chat.
fn two_users() -> Option<(Lab, [Process; 2])> {
    if !example().exists() {
        skip("the example is not built; `cargo build --example chat` does that");
        return None;
    }
    let lab = Lab::machine_without_network()?;
    let users = ["ada", "bob"].map(|nick| {
        let mut command = lab.command(0, &example());
        command.arg(nick).env("XDG_RUNTIME_DIR", lab.file("run"));
        let mut chat = Process::spawn(command, &lab.file(nick));
        chat.says(&format!("you are {nick}"), LIMIT);
        chat
    });
    Some((lab, users))
}

#[test]
fn without_a_quorum_the_chat_example_says_what_was_not_sent_and_ends() {
    let Some((lab, [mut ada, mut bob])) = two_users() else { return };
    ada.says("* bob is here", LIMIT);
    let run = lab.file("run/roundtable");
    within(LIMIT, "both users vote in all partitions", || {
        let status = lab.json(0, &["status", "--swarm", "chat-example", "--runtime-dir", run.to_str()?])?;
        let replicas = status["replicas"].as_array().filter(|all| all.len() == PARTITIONS)?;
        replicas
            .iter()
            .all(|it| it["voters"].as_array().is_some_and(|voters| voters.len() == 2))
            .then_some(())
    });
    bob.kill();
    ada.says("* waiting for a quorum", LIMIT);
    ada.types("anyone?\n");
    ada.says("not sent: no quorum", LIMIT);
    ada.close_input();
    assert!(
        !ada.ended(LIMIT).success() && ada.output().contains("ended without a quorum"),
        "{}",
        ada.output()
    );
}

#[test]
fn the_chat_example_leaves_in_order_although_its_output_is_dead() {
    let Some((lab, [mut ada, _bob])) = two_users() else { return };
    let mut command = lab.command(0, Path::new("sh"));
    command.args(["-c", "exec env --default-signal=HUP \"$0\" cleo >/dev/full 2>&1"]).arg(example());
    command.env("XDG_RUNTIME_DIR", lab.file("run"));
    let mut cleo = Process::spawn(command, &lab.file("cleo"));
    ada.says("* cleo is here", LIMIT);
    cleo.signal(Signal::HUP);
    assert!(cleo.ended(LIMIT).success());
    ada.says("* cleo has left", LIMIT);
}

#[test]
fn the_chat_example_goes_on_after_the_other_user_presses_ctrl_c() {
    let Some((lab, [mut ada, mut bob])) = two_users() else { return };
    assert!(ada.output().contains("a new chat") && ada.output().contains("here: ada\n"), "{}", ada.output());
    assert!(!bob.output().contains("a new chat") && bob.output().contains("on this machine only"));
    ada.says("* bob is here", LIMIT);
    bob.types("/put menu pea soup\n/lock door\nhello\x1b[2J\n");
    ada.says("bob: hello\\u{1b}[2J", LIMIT);
    ada.types("/who\n/lock door\n");
    ada.says("here: ada, bob", LIMIT);
    ada.says("error: not acquired", LIMIT);
    bob.types("/put old 1\n/where old\n/del old\n/get old\n");
    bob.says("error: there is no such key", LIMIT);
    assert!(bob.output().contains(" is on ..") && bob.output().contains("\ndeleted\n"), "{}", bob.output());

    // Neither an option, a ticket nor an address becomes a nick.
    let start = |name: &str, argument: &str| {
        let mut command = lab.command(0, &example());
        command.arg(argument).env("XDG_RUNTIME_DIR", lab.file(&format!("run-{name}")));
        Process::spawn(command, &lab.file(name))
    };
    let mut host = start("host", "--lan");
    let invitation = host.says("this ticket: rt1", LIMIT);
    let mut guest = start("guest", invitation.rsplit(' ').next().unwrap());
    guest.says("here: guest, guest", LIMIT);
    // The guest shuts the laptop for a whole lease.
    guest.types("/lock window\n");
    guest.says("you hold window", LIMIT);
    guest.signal(Signal::STOP);
    std::thread::sleep(roundtable::DEFAULT_LEASE);
    guest.signal(Signal::CONT);
    guest.says("* you have lost the lock window", LIMIT);
    guest.signal(Signal::TERM);
    assert!(guest.ended(LIMIT).success() && !start("lost", "127.0.0.1:7400").ended(LIMIT).success());

    bob.signal(Signal::INT);
    assert!(bob.ended(LIMIT).success(), "{}", bob.output());
    ada.says("* bob has left", LIMIT);
    ada.types("/get menu\n/lock door\n/who\nanyone?\n/quit\n");
    assert!(ada.ended(LIMIT).success());
    let said = ada.output();
    let last: Vec<&str> = said.lines().skip_while(|line| *line != "pea soup").collect();
    assert!(
        matches!(last[..], [_, held, "here: ada", "ada: anyone?", end]
            if held.starts_with("you hold door") && end.starts_with("* leaving")),
        "{said}"
    );
    assert!(!said.contains("* ada"), "{said}");
}

#[test]
fn the_examples_join_an_ordinary_swarm_by_its_ticket() {
    let (chat, peer) = (example(), example().with_file_name("peer"));
    if !chat.exists() || !peer.exists() {
        return skip("the examples are not built; `cargo build --examples` does that");
    }
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--swarm", "shop"]);
    let ticket = lab.cli(0, &["ticket", "--swarm", "shop"]).out;
    lab.cli(0, &["put", "shared/menu", "soup", "--swarm", "shop"]);
    let start = |name: &str, program: &Path, arguments: &[&str]| {
        let mut command = lab.command(0, program);
        command.args(arguments).env("XDG_RUNTIME_DIR", lab.file("run"));
        Process::spawn(command, &lab.file(name))
    };

    let mut ada = start("ada", &chat, &["ada", ticket.trim()]);
    ada.types("/get menu\n/quit\n");
    assert!(ada.ended(LIMIT).success() && ada.output().contains("\nsoup\n"), "{}", ada.output());

    let directory = lab.file("data");
    let durable = ["--data-dir", directory.to_str().unwrap(), ticket.trim()];
    for (name, arguments) in [("with-ticket", &durable[..]), ("without-ticket", &durable[..2])] {
        let mut server = start(name, &peer, arguments);
        server.types("/get shared/menu\n");
        server.says("soup", LIMIT);
        assert!(!server.output().contains("invitation code"), "{}", server.output());
    }

    start("invited", &peer, &["4-violin-harbor"]).says("needs a ticket", LIMIT);
}
