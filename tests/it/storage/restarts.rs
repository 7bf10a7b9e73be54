//! Nodes with data directories: all of them restart, most of them are lost for good, or one is stopped and restarted.
//! The tests run the same commands as a user.

use std::collections::BTreeMap;
use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use roundtable::{Error, Node, NodeId, PartitionId, Secret, Version};
use rustix::process::Signal;
use serde_json::Value;

use crate::fixtures::program::{Machine, Running};
use crate::fixtures::swarm::{
    client_of, durable, eventually, machine, on, port, settled, spare_port, start, start_settled, until,
    within,
};

/// Each node remembers addresses at which other nodes listen now.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nodes_that_start_together_at_each_others_ports_find_each_other() {
    let machine = machine();
    let names = ["a", "b", "c"];
    let nodes = start_settled(names.len(), |at| durable(&machine, names[at]).port(spare_port())).await;
    fill(&nodes[0], 0..20).await;
    let mut ports: Vec<u16> = nodes.iter().map(port).collect();
    for node in nodes {
        within("it stops", node.stop()).await;
    }
    ports.rotate_left(1);
    // They wait for the lock to create a swarm, so that each sees the nodes that started before it.
    let run = machine.path().join("run");
    let turn = File::create(run.join("default.creating")).unwrap();
    turn.lock().unwrap();
    let starting = names.iter().zip(ports).map(|(name, port)| start(durable(&machine, name).port(port)));
    let mut starting = Box::pin(futures::future::join_all(starting));
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut starting).await.is_err());
    let is_node = |name: std::ffi::OsString| name.to_string_lossy().ends_with(".node");
    let registered =
        std::fs::read_dir(&run).unwrap().filter(|file| is_node(file.as_ref().unwrap().file_name()));
    assert_eq!(registered.count(), 0, "a node did not wait");
    drop(turn);
    let nodes = starting.await;
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    read_all(&nodes[0], 0..20).await;
}

/// The partitions that a node holds, with the keys in each.
async fn holds(node: &Node) -> BTreeMap<PartitionId, u64> {
    let status = client_of(node).status(node.id()).await.unwrap();
    status.replicas.iter().map(|replica| (replica.partition, replica.keys)).collect()
}

async fn fill(node: &Node, keys: std::ops::Range<u32>) {
    let client = client_of(node);
    for key in keys {
        client.put(format!("key{key}"), key.to_string()).await.unwrap();
    }
}

/// Checks that every key has its value, as soon as there is a leader again.
async fn read_all(node: &Node, keys: std::ops::Range<u32>) {
    let client =
        client_of(node).with_quorum_wait(Duration::from_secs(20)).with_deadline(Duration::from_secs(20));
    for key in keys {
        let entry = client.get(format!("key{key}")).await.unwrap();
        assert_eq!(entry.unwrap().value, key.to_string().into_bytes());
    }
}

fn json_lines(out: &str) -> Vec<Value> {
    out.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_swarm_that_is_switched_off_comes_back_as_it_was() {
    let machine = machine();
    let names = ["a", "b", "c", "d"];
    let mut nodes = start_settled(names.len(), |at| durable(&machine, names[at])).await;
    let swarm = nodes[0].swarm();
    fill(&nodes[0], 0..100).await;
    client_of(&nodes[1]).increment("count", 7).await.unwrap();
    let version = client_of(&nodes[0]).get("key5").await.unwrap().unwrap().version;

    // First all nodes crash, then all stop in order; they start in another order each time.
    for (round, order) in [[2, 0, 3, 1], [3, 2, 1, 0]].into_iter().enumerate() {
        let mut before = Vec::new();
        for node in &nodes {
            before.push((node.id(), holds(node).await.into_keys().collect::<Vec<_>>()));
        }
        if round == 0 {
            drop(nodes);
        } else {
            for node in nodes {
                within("it stops", node.stop()).await;
            }
        }
        let mut back: Vec<(usize, Node)> = Vec::new();
        for at in order {
            let node = start(durable(&machine, names[at])).await;
            // From its own disk, before another node could send it anything.
            assert_eq!((node.id(), holds(&node).await.into_keys().collect::<Vec<_>>()), before[at]);
            back.push((at, node));
        }
        back.sort_by_key(|(at, _)| *at);
        nodes = back.into_iter().map(|(_, node)| node).collect();
        assert!(nodes.iter().all(|node| node.swarm() == swarm));
        read_all(&nodes[2], 0..100).await;
        settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
        for (node, before) in nodes.iter().zip(&before) {
            assert_eq!(holds(node).await.into_keys().collect::<Vec<_>>(), before.1, "a replica has moved");
        }
    }
    let client = client_of(&nodes[3]);
    assert_eq!(client.increment("count", 1).await.unwrap(), 8);
    assert_eq!(client.get("key5").await.unwrap().unwrap().version, version);
    assert!(client.put("key5", "5").await.unwrap() > version);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn when_two_of_three_are_gone_for_good_the_third_goes_on() {
    let machine = machine();
    let survivor = start(durable(&machine, "a")).await;
    let lost = start(durable(&machine, "b")).await;
    let gone = start(durable(&machine, "c")).await;
    settled(&[&survivor, &lost, &gone], 3).await;
    fill(&survivor, 0..60).await;
    let before = client_of(&survivor).put("last", "word").await.unwrap();

    let said = machine.out("recover");
    assert!(said.contains("nothing to recover"), "{said}");

    let lost_id = lost.id();
    drop((lost, gone));
    let unlinked = async || client_of(&survivor).status(survivor.id()).await.unwrap().links.is_empty();
    eventually("the links are cut", unlinked).await;
    let refused = within("put", client_of(&survivor).put("key", "value")).await;
    assert!(matches!(refused, Err(Error::NoQuorum)), "{refused:?}");

    let said = machine.says("status", 5, "").0;
    assert!(
        said.contains("partitions 0-15: voters") && said.contains("..") && said.contains("missing"),
        "{said}"
    );
    let short = lost_id.short();
    assert!(said.contains(&format!("..{short} at 127.0.0.1:")), "{said}");

    // Without --force, it explains and changes nothing.
    let (said, _) = machine.says("recover", 5, "nothing was changed");
    assert!(said.contains("partitions 0-15 (16): no quorum") && said.contains("the freshest"), "{said}");
    assert!(said.contains(&format!("missing   ..{short}")) && said.contains("Then try to bring"), "{said}");
    assert!(client_of(&survivor).put("key", "value").await.is_err());

    // One partition, then all.
    let lines = json_lines(&machine.out("recover --force --partition 3 --format json"));
    assert_eq!(lines[0]["groups"][0]["partitions"], serde_json::json!([3]));
    assert_eq!((&lines[1]["event"], &lines[1]["partition"]), (&"recovered".into(), &3.into()));
    assert_eq!((&lines[2]["event"], &lines[2]["serving"]), (&"done".into(), &1.into()));
    let said = machine.out("recover --force");
    assert!(said.contains("15 partitions serve again"), "{said}");
    machine.out("status");

    read_all(&survivor, 0..60).await;
    let after = client_of(&survivor).put("last", "again").await.unwrap();
    assert!(after > before && after > Version(1 << 40), "{before:?} {after:?}");
    fill(&survivor, 60..70).await;

    // A new node joins.
    let newcomer = start(durable(&machine, "d")).await;
    settled(&[&survivor, &newcomer], 2).await;
    read_all(&newcomer, 0..70).await;

    // A lost node comes back after all, with its old id, and takes over the present data.
    let back = start(durable(&machine, "b")).await;
    assert_eq!(back.id(), lost_id);
    settled(&[&survivor, &newcomer, &back], 3).await;
    read_all(&back, 0..70).await;
    drop(survivor);
    read_all(&back, 0..70).await;
    assert_eq!(client_of(&back).get("last").await.unwrap().unwrap().version, after);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn damage_on_the_only_disk_loses_the_entries_after_it_once_the_user_agrees() {
    let machine = machine();
    let node = start(durable(&machine, "a").partitions(1)).await;
    let swarm = node.swarm().unwrap();
    fill(&node, 0..200).await;
    within("it stops", node.stop()).await;
    let log = machine.path().join("a").join(swarm.to_string()).join("0000000001.log");
    let mut bytes = std::fs::read(&log).unwrap();
    let value = bytes.windows(6).position(|bytes| bytes == b"key100").unwrap();
    bytes[value] ^= 1;
    std::fs::write(&log, bytes).unwrap();

    let node = start(durable(&machine, "a")).await;
    assert_eq!(node.swarm(), Some(swarm));
    let refused = within("put", client_of(&node).put("key", "value")).await;
    assert!(matches!(refused, Err(Error::NoQuorum)), "{refused:?}");
    for (key, left) in [("key99", true), ("key100", false), ("key199", false)] {
        let output = machine.typed(&format!("get --stale {key}"));
        assert_eq!(output.0 == 0, left, "{key}: {output:?}");
    }
    let said = machine.typed("recover").1;
    assert!(said.contains("100 keys"), "{said}");
    machine.out("recover --force");
    read_all(&node, 0..100).await;

    // The last node leaves, and keeps the last copy.
    within("it ends", node.leave()).await;
    let node = start(durable(&machine, "a")).await;
    assert_eq!(node.swarm(), Some(swarm));
    read_all(&node, 0..100).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_empty_swarm_on_disks_dissolves_and_leaves_nothing() {
    let (one, other) = (machine(), machine());
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    client_of(&first).put("key", "value").await.unwrap();
    let second = start(durable(&other, "a").secret(secret.clone())).await;
    let third = start(durable(&other, "b").secret(secret.clone())).await;
    settled(&[&second, &third], 2).await;
    let before = second.swarm();
    let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
    // Otherwise its weight depends on which swarm it meets first.
    let _fourth = start(matchmaker.weight(0)).await;
    settled(&[&first, &second, &third], 3).await;
    assert_ne!(second.swarm(), before);
    for name in ["a", "b"] {
        let names = std::fs::read_dir(other.path().join(name)).unwrap();
        let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let swarms: Vec<String> = names.filter(|name| name.len() >= 32).collect();
        assert_eq!(swarms, [first.swarm().unwrap().to_string()]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_lost_partition_restarts_empty_only_on_request() {
    let machine = machine();
    let mut nodes = start_settled(4, |_| on(&machine).partitions(16)).await;
    let survivor = nodes.remove(0);
    fill(&survivor, 0..60).await;
    // Followers learn last that a write is committed.
    let held = within("the survivor has all keys of its partitions", async {
        loop {
            let held = holds(&survivor).await;
            let mut fullest = held.clone();
            for node in &nodes {
                for (partition, keys) in holds(node).await {
                    fullest.entry(partition).and_modify(|fullest| *fullest = keys.max(*fullest));
                }
            }
            if held == fullest {
                break held;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    let kept: u64 = held.values().sum();
    assert!(held.len() < 16 && kept < 60);
    drop(nodes);

    let lines = json_lines(&machine.says("recover --force --format json", 5, "").0);
    let groups = lines[0]["groups"].as_array().unwrap();
    let lost = groups.iter().find(|group| group["condition"] == "lost").unwrap();
    assert_eq!(lost["heir"], survivor.id().to_string());
    let done = lines.last().unwrap();
    assert_eq!((&done["serving"], &done["remaining"]), (&held.len().into(), &lost["partitions"]));
    let keys = async |node: &Node| holds(node).await.values().sum::<u64>();
    assert_eq!(keys(&survivor).await, kept);

    machine.says("recover --force", 5, "--abandon-lost");
    let said = machine.out("recover --force --abandon-lost");
    assert!(said.contains("starts empty"), "{said}");
    assert_eq!((holds(&survivor).await.len(), keys(&survivor).await), (16, kept));
    fill(&survivor, 0..60).await;
    read_all(&survivor, 0..60).await;
}

/// Starts a node in its own process, and waits until it says this. Its output goes to the file `log`.
async fn up(machine: &Machine, log: &str, flags: &str, text: &str) -> (Running, NodeId) {
    let mut node = machine.begin(machine.command(&format!("up {flags}")).stderr(Stdio::null()), log);
    let id = node.says("listens on").await.split_whitespace().nth(1).unwrap().parse().unwrap();
    node.says(text).await;
    (node, id)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn stop_returns_when_the_node_has_stopped() {
    let machine = machine();
    let directory = |name| format!("--partitions 8 --data-dir {}", machine.path().join(name).display());
    let mut first = up(&machine, "first", &directory("a"), "created").await;
    let mut second = up(&machine, "second", &directory("b"), "joined").await;
    machine.out("put greeting hello");

    // Two nodes run here, so `stop` needs to know which one.
    let (_, said) = machine.says("stop", 2, "which one to stop");
    assert!(said.contains(&second.1.short()), "{said}");

    for (round, (node, id)) in [&mut first, &mut second].into_iter().enumerate() {
        let line = format!("stop {id}{}", [" --format json", ""][round]);
        let said = machine.out(&line);
        if round == 0 {
            let events: Vec<_> = json_lines(&said).iter().map(|line| line["event"].clone()).collect();
            assert_eq!(events, ["stopping", "stopped"]);
        } else {
            assert!(
                said.contains("take over the partitions that it leads") && said.contains("has stopped"),
                "{said}"
            );
        }
        node.says("stopping at a client's request").await;
        assert!(node.ended().await.success());
        let back = up(&machine, &id.short(), &directory(["a", "b"][round]), "back in the swarm").await;
        assert_eq!(back.1, *id);
        *node = back.0;
    }
    until("both serve", || machine.typed("status").0 == 0).await;
    assert_eq!(machine.out("get greeting"), "hello");

    // A node without a data directory could not come back, so `stop` refuses.
    let (mut fleeting, id) = up(&machine, "fleeting", "--in-memory --weight 0", "joined").await;
    for format in ["", " --format json"] {
        let (_, said) = machine.says(&format!("stop {id}{format}"), 1, "keeps its data in memory");
        assert!(said.contains("`roundtable leave "), "{said}");
    }
    let said = machine.out(&format!("leave {id}"));
    assert!(said.contains("has left"), "{said}");
    fleeting.says("left").await;
    assert!(fleeting.ended().await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_does_not_leave_with_the_only_copy() {
    let machine = machine();
    let directory = machine.path().join("a");
    for flags in [format!("--data-dir {}", directory.display()), "--in-memory".to_owned()] {
        let (mut last, _) = up(&machine, "last", &flags, "created").await;
        machine.out("put greeting hello");
        let (_, said) = machine.says("leave", 1, "not left: this node has the only copy of 1 key");
        assert!(said.contains("--discard-data"), "{said}");
        assert_eq!(machine.out("get greeting"), "hello");
        if flags == "--in-memory" {
            last.signal(Signal::TERM);
        } else {
            machine.out("leave --discard-data");
        }
        last.says("lost: no other node could take over 1 key").await;
        assert!(last.ended().await.success());
    }
    assert!(!directory.join("swarm").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_call_hangs_when_the_disk_of_a_node_has_failed() {
    let (one, other) = (machine(), machine());
    // The data directory is gone when the node enters a swarm, and it cannot be created again.
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    let joiner = durable(&other, "a").secret(secret.clone()).join(["127.0.0.1:9"]).start().await.unwrap();
    std::fs::remove_dir_all(other.path().join("a")).unwrap();
    std::fs::write(other.path().join("a"), "no directory").unwrap();
    let third = machine();
    let matchmaker = on(&third).secret(secret).join([first.addresses(), joiner.addresses()].concat());
    let _third = start(matchmaker).await;
    assert_eq!(within("it has ended", joiner.ready()).await, None);
    within("it has ended", joiner.left()).await;
    within("it has ended", joiner.leave()).await;

    // The node cannot delete the file that it must delete when it leaves.
    let machine = machine();
    let node = start(durable(&machine, "a")).await;
    let file = machine.path().join("a").join("swarm");
    // The node runs, and may write the file again between the two steps.
    while std::fs::create_dir(&file).is_err() {
        std::fs::remove_file(&file).unwrap();
    }
    within("it ends", node.leave()).await;
}
