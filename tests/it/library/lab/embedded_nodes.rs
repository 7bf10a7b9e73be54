//! Programs with a node of their own come and go: beside `roundtable up`, and as users of `examples/chat`.

use std::path::{Path, PathBuf};
use std::time::Duration;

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

fn until_all_vote(lab: &Lab, users: usize) {
    let run = lab.file("run/roundtable");
    within(LIMIT, "all users vote in all partitions", || {
        let status = lab.json(0, &["status", "--swarm", "chat-example", "--runtime-dir", run.to_str()?])?;
        let replicas = status["replicas"].as_array().filter(|all| all.len() == PARTITIONS)?;
        replicas
            .iter()
            .all(|it| it["voters"].as_array().is_some_and(|voters| voters.len() == users))
            .then_some(())
    });
}

/// Cleo joins the chat, and nothing that she prints can be written.
fn user_with_dead_output(lab: &Lab) -> Process {
    let mut command = lab.command(0, Path::new("sh"));
    command.args(["-c", "exec env --default-signal=HUP \"$0\" cleo >/dev/full 2>&1"]).arg(example());
    command.env("XDG_RUNTIME_DIR", lab.file("run"));
    Process::spawn(command, &lab.file("cleo"))
}

#[test]
fn without_a_quorum_the_chat_example_says_what_was_not_sent_and_ends() {
    let Some((lab, [mut ada, mut bob])) = two_users() else { return };
    ada.says("* bob is here", LIMIT);
    until_all_vote(&lab, 2);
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
    let mut cleo = user_with_dead_output(&lab);
    ada.says("* cleo is here", LIMIT);
    cleo.signal(Signal::HUP);
    assert_eq!(cleo.ended(LIMIT).code(), Some(0));
    ada.says("* cleo has left", LIMIT);
}

#[test]
fn the_chat_example_hands_over_to_a_user_who_stalls_for_some_seconds() {
    /// Longer than the chat's commands wait for a quorum.
    const STALL: Duration = Duration::from_secs(8);
    let Some((lab, [mut ada, bob])) = two_users() else { return };
    until_all_vote(&lab, 2);
    bob.signal(Signal::STOP);
    ada.says("* waiting for a quorum", LIMIT);
    ada.close_input();
    ada.says("* leaving", LIMIT);
    std::thread::sleep(STALL);
    bob.signal(Signal::CONT);
    assert!(ada.ended(LIMIT).success(), "{}", ada.output());
}

#[test]
fn a_user_who_joins_the_chat_example_during_an_outage_is_listed_after_it() {
    let Some((lab, [mut ada, bob])) = two_users() else { return };
    until_all_vote(&lab, 2);
    let run = lab.file("run/roundtable");
    let ticket =
        lab.cli(0, &["ticket", "--swarm", "chat-example", "--runtime-dir", run.to_str().unwrap()]).out;
    bob.signal(Signal::STOP);
    ada.says("* waiting for a quorum", LIMIT);
    let mut command = lab.command(0, &example());
    // The ticket may have only Bob's address. Ada has the first port.
    command.args(["cleo", ticket.trim(), "127.0.0.1:7400"]).env("XDG_RUNTIME_DIR", lab.file("run-cleo"));
    let mut cleo = Process::spawn(command, &lab.file("cleo"));
    cleo.says("* waiting for a quorum", LIMIT);
    bob.signal(Signal::CONT);
    cleo.says("you are cleo", LIMIT);
    ada.says("* cleo is here", LIMIT);
}

/// The library logs a warning when a leave takes long, as it does without a quorum.
#[test]
fn the_chat_example_does_not_panic_at_a_warning_that_it_cannot_print() {
    let Some((lab, [mut ada, mut bob])) = two_users() else { return };
    let mut cleo = user_with_dead_output(&lab);
    ada.says("* cleo is here", LIMIT);
    until_all_vote(&lab, 3);
    ada.kill();
    bob.kill();
    cleo.signal(Signal::HUP);
    // A panic exits with 101.
    assert_eq!(cleo.ended(LIMIT).code(), Some(1));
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

    start("invited", &peer, &["4-voilin-harbor"]).says("mistyped invitation code", LIMIT);
}

#[test]
fn one_long_code_lets_the_example_and_the_chat_in_without_multicast() {
    if !example().exists() {
        return skip("the examples are not built; `cargo build --examples` does that");
    }
    let Some(lab) = Lab::bridge(2) else { return };
    for host in 0..3 {
        lab.network().firewall(host, &["udp dport 5353 drop"]);
    }
    let start = |host, name: &str, arguments: &[&str]| {
        let mut command = lab.command(host, &example());
        command.args(arguments);
        Process::spawn(command, &lab.file(name))
    };
    let mut ada = start(0, "ada", &["ada", "--lan"]);
    let mut invite = |number| {
        ada.types("/invite\n");
        within(LIMIT, "there is a code", || {
            let output = ada.output();
            output
                .lines()
                .filter_map(|line| line.strip_prefix("* without multicast: "))
                .nth(number)
                .map(str::to_owned)
        })
    };
    let mut bob = start(1, "bob", &["bob", &invite(0)]);
    bob.says("here: ada", LIMIT);
    let mut chat = lab.start_script(2, "eve", &format!(r#"exec "$0" chat {}"#, invite(1)));
    chat.types("/put shared/menu soup\n");
    chat.says("version", LIMIT);
    ada.types("/get menu\n");
    ada.says("soup", LIMIT);
}

#[test]
fn a_restarted_peer_example_waits_for_the_other_node() {
    let peer = example().with_file_name("peer");
    if !peer.exists() {
        return skip("the example is not built; `cargo build --example peer` does that");
    }
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "1"]);
    lab.put(0, "menu", "soup");
    let ticket = lab.cli(0, &["ticket"]).out;
    let start = |lab: &Lab, name: &str| {
        let mut command = lab.command(0, &peer);
        command.arg("--data-dir").arg(lab.file("data")).arg(ticket.trim());
        command.env("XDG_RUNTIME_DIR", lab.file("run"));
        let mut server = Process::spawn(command, &lab.file(name));
        server.types("/get menu\n");
        server.says("is ready", LIMIT);
        server
    };
    let first = start(&lab, "first");
    within(LIMIT, "both nodes vote", || {
        (lab.json(0, &["status"])?["replicas"][0]["voters"].as_array()?.len() == 2).then_some(())
    });
    drop(first);

    lab.pause(0);
    let mut restarted = start(&lab, "second");
    // A later read with the default wait for a quorum gives up.
    let run = lab.file("run/roundtable");
    let said = lab.cli(0, &["get", "menu", "--timeout", "3s", "--runtime-dir", run.to_str().unwrap()]);
    assert_ne!(said.code, Some(0), "{said:?}");
    assert!(!restarted.output().contains("error"), "{}", restarted.output());
    lab.resume(0);
    restarted.says("soup", LIMIT);
}

#[test]
fn the_peer_example_recovers_its_swarm_only_when_forced() {
    let peer = example().with_file_name("peer");
    if !peer.exists() {
        return skip("the example is not built; `cargo build --example peer` does that");
    }
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "2"]);
    lab.up_ready(1, &[]);
    lab.put(0, "menu", "soup");
    let mut command = lab.command(0, &peer);
    command.arg(lab.cli(0, &["ticket"]).out.trim()).env("XDG_RUNTIME_DIR", lab.file("run"));
    let mut survivor = Process::spawn(command, &lab.file("survivor"));
    lab.says(0, "any one node may stop");
    lab.kill(0);
    lab.kill(1);

    // If the first call changed anything, the second would find nothing to recover.
    survivor.types("/recover\n/recover force\n/get menu\n");
    survivor.says("2 partitions recovered, 0 still down", LIMIT);
    survivor.says("soup", LIMIT);
}
