//! Programs with a node and a data directory start, join and end on several machines, as the tills of a shop do.

use std::num::NonZeroUsize;

use roundtable::{Node, NodeEvent, Reach, Secret};
use rustix::process::Signal;
use tracing_subscriber::filter::LevelFilter;

use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, say, setting, within};
use crate::fixtures::swarm::client_of;

/// The variable that makes [`till`] run. It has the data directory.
const DIRECTORY: &str = "ROUNDTABLE_TEST_TILL";
/// The variable with its options: `idle`, `lan`, `leave`, `memory`, `pool`, `secret`, `office` for a swarm of that name, and what it
/// joins.
const OPTIONS: &str = "ROUNDTABLE_TEST_TILL_OPTIONS";

/// Not a test by itself: a program that takes a receipt number, and logs its warnings.
#[tokio::test(flavor = "multi_thread")]
async fn till() {
    let Some((directory, options)) = setting(DIRECTORY).zip(setting(OPTIONS)) else { return };
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).with_ansi(false).init();
    let has = |option| options.split_whitespace().any(|it| it == option);
    let join = options
        .split_whitespace()
        .filter(|it| !["idle", "lan", "leave", "memory", "pool", "secret", "office"].contains(it));
    let builder = Node::builder().partitions(2).join(join);
    let builder = if has("memory") { builder } else { builder.data_dir(directory) };
    let builder = builder.runtime_directory(setting("ROUNDTABLE_RUNTIME_DIR").unwrap());
    let builder = if has("office") { builder.swarm("office") } else { builder };
    let builder = if has("secret") { builder.secret(Secret::from_bytes([7; 32])) } else { builder };
    let builder = if has("secret") && has("lan") { builder.expect(NonZeroUsize::MIN) } else { builder };
    let node = if has("lan") { builder.reach(Reach::Lan) } else { builder }.start().await.unwrap();
    let mut pools = tokio::task::JoinSet::new();
    let sell = async {
        if node.ready().await.is_none() {
            return std::future::pending().await;
        }
        say(&format!("reach {:?}, node {}, ticket {}", node.reach(), node.id(), node.ticket()));
        if !has("idle") {
            say(&format!("receipt {}.", client_of(&node).increment("receipts", 1).await.unwrap()));
        }
        if has("pool") {
            let pool = client_of(&node).shards("carts").serve(async |mut shard| {
                say("it owns the shard");
                while shard.next().await.is_some() {}
                shard.held().put("carts", "soup").await?;
                say("it has saved the shard");
                Ok(())
            });
            pools.spawn(pool.count(1).into_future());
        }
        std::future::pending::<()>().await;
    };
    let end = async {
        if has("leave") {
            roundtable::shutdown_signal().await.unwrap();
            node.leave().await;
        } else {
            node.leave_on_signal().await.unwrap();
        }
    };
    tokio::select! {
        biased;
        () = end => {}
        () = sell => {}
    }
    let mut events = node.events();
    let is_end = |event: &NodeEvent| matches!(event, NodeEvent::Stopping | NodeEvent::Expelled);
    say(&format!("ended by {:?}", std::iter::from_fn(|| events.try_recv().ok()).find(is_end)));
}

impl Lab {
    fn till(&self, host: usize, options: &str) -> Process {
        let mut command = self.command(host, &std::env::current_exe().unwrap());
        command.args(entry_point(till)).env(DIRECTORY, self.file(&format!("till{host}")));
        command.env(OPTIONS, format!("{options} "));
        Process::spawn(command, &self.file(&format!("till{host}-{}.log", rand::random::<u32>())))
    }

    fn wait_for_voters(&self, voters: usize) {
        within(LIMIT, "all tills vote in both partitions", || {
            let status = self.json(0, &["status"])?;
            let replicas = status["replicas"].as_array().filter(|all| all.len() == 2)?;
            replicas
                .iter()
                .all(|it| it["voters"].as_array().is_some_and(|all| all.len() == voters))
                .then_some(())
        });
    }
}

/// The word after `name` in the line with which a till is ready.
fn told(till: &mut Process, name: &str) -> String {
    let line = till.says(", ticket rt1", LIMIT);
    line.split_once(&format!("{name} ")).unwrap().1.split(',').next().unwrap().to_owned()
}

fn switch_off(till: &mut Process) {
    till.signal(Signal::TERM);
    assert!(till.ended(LIMIT).success(), "{}", till.output());
}

#[test]
#[ignore = "slow"]
fn a_directory_that_has_left_waits_for_its_swarm_until_its_note_is_deleted() {
    let Some(lab) = Lab::bridge(2) else { return };
    let mut first = lab.till(0, "lan leave");
    first.says("receipt 1.", LIMIT);
    let mut second = lab.till(1, &format!("leave {}", told(&mut first, "ticket")));
    assert_eq!(told(&mut second, "reach"), "Lan");
    second.says("receipt 2.", LIMIT);
    lab.wait_for_voters(2);
    switch_off(&mut first);
    switch_off(&mut second);

    // The directory has the secret and the reach.
    let mut first = lab.till(0, "leave");
    let warning = first.says("creates no second one", LIMIT);
    let mut second = lab.till(1, "");
    let mut receipts = [&mut first, &mut second].map(|till| till.says("receipt ", LIMIT));
    receipts.sort();
    assert_eq!(receipts, ["lab: receipt 3.", "lab: receipt 4."]);
    assert_eq!(told(&mut first, "reach"), "Lan");
    lab.wait_for_voters(2);
    switch_off(&mut first);
    assert_eq!(first.output().matches("creates no second one").count(), 1);

    std::fs::remove_file(warning.split_once(" delete ").unwrap().1).unwrap();
    lab.till(0, "").says("receipt 1.", LIMIT);
}

#[test]
fn a_program_fails_next_to_a_stopped_node_of_its_swarm_and_joins_a_running_one() {
    let mut lab = Lab::this_machine();
    lab.up_with(0, &["--partitions", "1"]);
    lab.ready(0);
    lab.put(0, "receipts", "1204");
    lab.terminate(0);
    let is_refused = |lab: &Lab| {
        let mut early = lab.till(0, "memory");
        assert!(!early.ended(LIMIT).success() && early.output().contains("NameTaken"), "{}", early.output());
    };
    is_refused(&lab);
    lab.up_ready(1, &["--partitions", "1", "--secret-file", &secret_file(&lab, "of-a-test")]);
    is_refused(&lab);
    lab.till(0, "memory office").says("receipt 1.", LIMIT);
    lab.up_with(0, &[]);
    lab.ready(0);
    lab.till(0, "memory").says("receipt 1205.", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_program_ends_after_stop_and_expel_and_keeps_its_events() {
    let Some(lab) = Lab::bridge(3) else { return };
    let mut first = lab.till(0, "lan");
    let ticket = told(&mut first, "ticket");
    let [mut second, mut third] = [lab.till(1, &format!("pool {ticket}")), lab.till(2, &ticket)];
    let ids = [&mut second, &mut third].map(|till| {
        till.says("receipt ", LIMIT);
        told(till, "node")
    });
    second.says("it owns the shard", LIMIT);
    lab.wait_for_voters(3);
    let run = |words: &[&str]| {
        let mut command = lab.roundtable(0);
        command.args(words);
        let mut command = Process::spawn(command, &lab.file(words[0]));
        assert!(command.ended(LIMIT).success(), "{}", command.output());
    };
    run(&["expel", &ids[1]]);
    third.says("ended by Some(Expelled)", LIMIT);
    assert_eq!(third.output().matches("this node was expelled from").count(), 1, "{}", third.output());
    run(&["stop", &ids[0]]);
    second.says("ended by Some(Stopping)", LIMIT);
    assert!(second.output().contains("it has saved the shard"), "{}", second.output());
}

#[test]
#[ignore = "slow"]
fn two_swarms_that_meet_with_data_are_one_warning_in_the_words_of_a_program() {
    let Some(lab) = Lab::bridge(2) else { return };
    lab.cut(&[0], &[1]);
    let mut tills = [0, 1].map(|host| lab.till(host, "lan secret"));
    for till in &mut tills {
        till.says("receipt 1.", LIMIT);
    }
    lab.heal();
    let warnings = tills.each_mut().map(|till| till.says("second swarm", LIMIT));
    assert_eq!(warnings.iter().filter(|it| it.contains("`NodeBuilder::join`")).count(), 1, "{warnings:?}");
    for till in &mut tills {
        switch_off(till);
        assert_eq!(till.output().matches("second swarm").count(), 1, "{}", till.output());
    }
}

#[test]
#[ignore = "slow"]
fn the_log_says_what_keeps_a_program_from_its_swarm() {
    let Some(lab) = Lab::bridge(4) else { return };
    let [mut first, mut office] = [lab.till(0, "lan"), lab.till(5, "lan office")];
    first.says("receipt 1.", LIMIT);
    office.says("receipt 1.", LIMIT);
    let mut hidden = lab.till(4, "");
    let mut tills = [
        (lab.till(1, &address(0)), "and this node has no secret"),
        (lab.till(2, &told(&mut hidden, "ticket")), "only loopback addresses"),
        (lab.till(3, "lan"), "another swarm `default`"),
    ];
    for (till, words) in &mut tills {
        till.says(words, LIMIT);
    }
    for (till, words) in &mut tills {
        switch_off(till);
        assert_eq!(till.output().matches(*words).count(), 1, "{}", till.output());
    }
    for undisturbed in [hidden, office] {
        assert!(!undisturbed.output().contains("WARN"), "{}", undisturbed.output());
    }
}

#[test]
#[ignore = "slow"]
fn a_program_warns_of_a_node_that_it_finds_and_cannot_reach() {
    let Some(mut lab) = Lab::bridge(1) else { return };
    lab.network().firewall(0, &["ct state new tcp dport 7400 reject"]);
    lab.up_ready(0, &["--lan", "--partitions", "1"]);
    let line = lab.till(1, "lan").says("found a node at 192.168.77.1:7400 by multicast", LIMIT);
    assert!(line.contains("WARN") && line.contains("allow TCP port 7400"), "{line}");
    assert!(!lab.node(0).output().contains("found a node"), "{}", lab.node(0).output());
}

#[test]
#[ignore = "slow"]
fn after_all_have_left_the_program_that_joins_names_the_way_out_too() {
    let Some(lab) = Lab::bridge(2) else { return };
    let joins = format!("idle leave secret {}", address(0));
    let mut tills = [lab.till(0, "idle lan leave secret"), lab.till(1, &joins)];
    lab.wait_for_voters(2);
    tills.iter_mut().for_each(switch_off);

    let (mut first, mut second) = (lab.till(0, "idle lan leave secret"), lab.till(1, &joins));
    second.says("end a program that has no `join`, delete the file `left` in its `data_dir`", LIMIT);
    first.kill();
    std::fs::remove_file(lab.file("till0/left")).unwrap();
    let _first = lab.till(0, "idle lan leave secret");
    second.says(", ticket rt1", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_shutdown_in_memory_says_what_it_waits_for() {
    let Some(lab) = Lab::bridge(2) else { return };
    let mut tills = [0, 1].map(|host| lab.till(host, "lan memory secret"));
    lab.wait_for_voters(2);
    tills[0].says("receipt ", LIMIT);
    lab.cut(&[0], &[1]);
    within(LIMIT, "the quorum is lost", || (lab.cli(0, &["status"]).code == Some(5)).then_some(()));
    tills[0].signal(Signal::TERM);
    tills[0].says("has not ended yet: it waits for missing members", LIMIT);
    lab.heal();
    assert!(tills[0].ended(LIMIT).success());
}
