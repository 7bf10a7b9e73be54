//! Redis clients talk to real nodes: to all members of a swarm while one crashes, and to the commands that users type.

use std::process::Stdio;
use std::time::Duration;

use roundtable::redis::Server;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

use crate::fixtures::program::Machine;
use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::skip::skip;
use crate::fixtures::swarm::{client_of, eventually, machine, on, start, start_settled, within};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn through_any_member_nothing_acknowledged_is_lost_when_one_crashes() {
    let machine = machine();
    let mut nodes = start_settled(3, |_| on(&machine)).await;
    let mut servers = Vec::new();
    for node in &nodes {
        servers.push(serve(node).await);
    }
    let mut clients = Vec::new();
    for server in &servers {
        clients.push(Redis::connect(&server.address().to_string()).await);
    }
    let (mut counted, mut maybe, mut written) = (0, 0, Vec::new());
    for round in 0..300 {
        if round == 100 {
            // With its port, in the middle of everything.
            drop((nodes.pop(), servers.pop()));
            clients.pop();
        }
        let member = round % clients.len();
        match clients[member].ask(&["INCR", "count"]).await {
            Some(count) if count.starts_with(':') => counted += 1,
            Some(error) if error.starts_with("-ERR unknown") => maybe += 1,
            Some(error) => assert!(error.starts_with("-CLUSTERDOWN"), "{error}"),
            None => panic!("a member that runs closed the connection"),
        }
        let key = format!("key{round}");
        if clients[member].ask(&["SET", &key, &key]).await.as_deref() == Some("+OK") {
            written.push(key);
        }
    }
    assert!(written.len() > 200, "{}", written.len());
    let last = clients.len() - 1;
    for key in &written {
        assert_eq!(clients[last].ask(&["GET", key]).await.as_ref(), Some(key));
    }
    let count: usize = clients[0].ask(&["GET", "count"]).await.unwrap().parse().unwrap();
    assert!((counted..=counted + maybe).contains(&count), "{counted} {maybe} {count}");
    // The command line sees the same keys.
    let entry = client_of(&nodes[0]).get("key0").await.unwrap().unwrap();
    assert_eq!(entry.value, b"key0");
}

/// A command that answers Redis clients, and its address.
async fn command(machine: &Machine, arguments: &[&str]) -> (Child, String) {
    let mut command = machine.command("--format json");
    command.args(arguments).args(["--redis", "0", "--redis-timeout", "1m"]).stdout(Stdio::piped());
    let mut child = tokio::process::Command::from(command).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let address = async {
        loop {
            let line = lines.next_line().await.unwrap().expect("it goes on");
            let event: Value = serde_json::from_str(&line).unwrap();
            if event["event"] == "redis" {
                break event["address"].as_str().unwrap().to_owned();
            }
        }
    };
    let address = within("the address", address).await;
    // Nobody reads what it says later, so it must not wait for that.
    child.stdout = Some(lines.into_inner().into_inner());
    (child, address)
}

async fn end(mut child: Child) {
    let process = i32::try_from(child.id().unwrap()).unwrap();
    kill_process(Pid::from_raw(process).unwrap(), Signal::TERM).unwrap();
    assert!(within("it ends", child.wait()).await.unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_and_a_command_beside_an_application_answer_for_one_swarm() {
    let machine = machine();
    let (node, member) = command(&machine, &["up", "--in-memory", "--port", "0"]).await;
    let mut member = Redis::connect(&member).await;
    let ready = async { while member.ask(&["SET", "k", "v"]).await.as_deref() != Some("+OK") {} };
    within("the node has a swarm", ready).await;
    let (beside, address) = command(&machine, &["serve"]).await;
    let mut client = Redis::connect(&address).await;
    assert_eq!(client.ask(&["GET", "k"]).await.as_deref(), Some("v"));
    // Times to live run although nothing else is written.
    client.ask(&["PEXPIRE", "k", "1000000"]).await;
    let runs = async {
        let left = |answer: Option<String>| answer.unwrap().trim_start_matches(':').parse::<u32>().unwrap();
        while left(client.ask(&["PTTL", "k"]).await) > 999_900 {}
    };
    within("the time to live runs", runs).await;
    end(beside).await;
    assert_eq!(client.ask(&["PING"]).await, None);
    end(node).await;
}

/// The next event, and its key.
async fn event(listener: &mut Redis) -> String {
    let mut message = Vec::new();
    assert_eq!(listener.line().await.as_deref(), Some("*4"));
    for _ in 0..4 {
        listener.line().await.unwrap();
        message.push(listener.line().await.unwrap());
    }
    format!("{} {}", message[2].strip_prefix("__keyevent@0__:").unwrap(), message[3])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_or_a_split_ends_the_connections_that_listen_to_keys() {
    let machine = machine();
    let first = start(on(&machine).partitions(8)).await;
    let server = serve(&first).await;
    let subscribe = async |pattern| {
        let mut listener = Redis::connect(&server.address().to_string()).await;
        listener.ask(&["CONFIG", "SET", "notify-keyspace-events", "KEA"]).await.unwrap();
        listener.ask(&["PSUBSCRIBE", pattern]).await.unwrap();
        while listener.line().await.unwrap() != ":1" {}
        listener
    };
    let (mut of_keys, mut of_news) = (subscribe("*").await, subscribe("news.*").await);
    client_of(&first).grow().await.unwrap();
    assert_eq!(of_keys.line().await, None);

    // This port has not seen the split.
    let later = serve(&first).await;
    let mut of_keys = Redis::connect(&later.address().to_string()).await;
    of_keys.ask(&["SUBSCRIBE", "__keyevent@0__:set"]).await.unwrap();
    while of_keys.line().await.unwrap() != ":1" {}
    let _others = [start(on(&machine)).await, start(on(&machine)).await];
    assert_eq!(of_keys.line().await, None);
    assert_eq!(of_news.ask(&["PING"]).await.as_deref(), Some("*2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn who_listens_is_told_what_happens_to_a_key_whoever_does_it() {
    let machine = machine();
    // The second node takes no partition: a change of leader would end the subscription.
    let nodes = [start(on(&machine)).await, start(on(&machine).weight(0)).await];
    let servers = [serve(&nodes[1]).await, serve(&nodes[0]).await];
    let mut listener = Redis::connect(&servers[0].address().to_string()).await;
    assert_eq!(listener.ask(&["PSUBSCRIBE", "__keyevent@0__:*"]).await.as_deref(), Some("*3"));
    while listener.line().await.unwrap() != ":1" {}

    let mut client = Redis::connect(&servers[1].address().to_string()).await;
    assert_eq!(client.ask(&["HSET", "k", "field", "value"]).await.as_deref(), Some(":1"));
    assert!(client_of(&nodes[0]).delete("k").await.unwrap());
    assert_eq!(client.ask(&["SET", "k", "v"]).await.as_deref(), Some("+OK"));
    assert_eq!(client.ask(&["PEXPIRE", "k", "50"]).await.as_deref(), Some(":1"));
    for expected in ["hset k", "del k", "set k", "expire k", "expired k"] {
        assert_eq!(event(&mut listener).await, expected);
    }
    for server in servers {
        server.stop().await;
    }
}

#[test]
fn other_machines_need_a_password() {
    machine().says("up --in-memory --redis 0.0.0.0", 2, "--redis-password-file");
}

/// The examples in Python that are complete programs.
fn python_examples() -> String {
    let text = include_str!("../../../src/docs/redis.md");
    let blocks = text.split("```python\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.filter(|block| !block.starts_with("CACHES")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_examples_in_python_work() {
    let has_client = std::process::Command::new("python3").args(["-c", "import redis"]).output();
    if !has_client.is_ok_and(|output| output.status.success()) {
        return skip("python3 has no package `redis` here");
    }
    let machine = machine();
    let node = start(on(&machine)).await;
    let server = serve(&node).await;
    let port = format!("redis.Redis(port={}, ", server.address().port());
    let program = python_examples().replace("redis.Redis(", &port);
    let run = move || std::process::Command::new("python3").args(["-c", &program]).output().unwrap();
    let output = within("the examples", tokio::task::spawn_blocking(run)).await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(output.stdout, b"one at a time runs this\n");
    assert_eq!(client_of(&node).get("lock/nightly").await.unwrap(), None);
    server.stop().await;
}

/// The texts in the answer to a command, in order.
async fn texts(server: &Server, command: &str) -> Vec<String> {
    let mut redis = Redis::connect(&server.address().to_string()).await;
    redis.send(&format!("{command}\r\nquit\r\n")).await;
    let mut texts = Vec::new();
    while let Some(line) = redis.line().await {
        texts.extend((!line.starts_with(['*', '$', '+'])).then_some(line));
    }
    texts
}

/// Waits until these sentinels name the same one of them as the master. Returns its position.
async fn agreed_master(servers: &[Server], name: &str) -> usize {
    let agreed = async {
        loop {
            let question = format!("sentinel get-master-addr-by-name {name}");
            let told = futures::future::join_all(servers.iter().map(|server| texts(server, &question))).await;
            let is_named = |server: &Server| {
                told.iter().all(|it| *it == ["127.0.0.1", &server.address().port().to_string()])
            };
            if let Some(master) = servers.iter().position(is_named) {
                return master;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    within("the sentinels agree", agreed).await
}

#[tokio::test(flavor = "multi_thread")]
async fn sentinels_name_no_port_that_has_closed_while_its_node_goes_on() {
    let machine = machine();
    let nodes = [start(on(&machine).partitions(2)).await, start(on(&machine).partitions(2)).await];
    let mut servers = vec![serve(&nodes[0]).await, serve(&nodes[1]).await];
    let name = nodes[0].client().view().await.unwrap().name;
    let master = agreed_master(&servers, &name).await;
    servers.remove(master).stop().await;
    agreed_master(&servers, &name).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_is_a_sentinel_that_names_the_same_master_as_the_others_while_it_has_a_quorum() {
    let machine = machine();
    let mut nodes = start_settled(3, |_| on(&machine)).await;
    let servers = [serve(&nodes[0]).await, serve(&nodes[1]).await, serve(&nodes[2]).await];
    let ports = servers.each_ref().map(|server| server.address().port().to_string());
    let name = nodes[0].client().view().await.unwrap().name;
    let until = async |command: &str, holds: &dyn Fn(&[String]) -> bool| {
        let holds = async || holds(&texts(&servers[0], &format!("sentinel {command} {name}")).await);
        eventually(command, holds).await;
    };
    agreed_master(&servers, &name).await;
    until("sentinels", &|texts| texts.contains(&ports[1]) && texts.contains(&ports[2])).await;
    assert!(texts(&servers[0], "sentinel master other").await[0].starts_with("-ERR No such master"));
    let memory = texts(&servers[0], "info memory").await;
    assert!(memory.iter().any(|line| line.starts_with("used_memory:")), "{memory:?}");
    let clients = texts(&servers[0], "client setname me\r\nclient list").await;
    assert!(clients.iter().any(|line| line.contains(" name=me ")), "{clients:?}");
    // As StackExchange.Redis greets a sentinel, and a master.
    for (before, mode) in [("ping", "redis_mode:sentinel"), ("client id", "redis_mode:standalone")] {
        let info = texts(&servers[0], &format!("{before}\r\nsentinel masters\r\ninfo server")).await;
        assert!(info.iter().any(|line| line == mode), "{info:?}");
    }
    assert!(
        texts(&servers[0], "publish +switch-master elsewhere").await[0].starts_with("-ERR only sentinels")
    );

    let mut listener = Redis::connect(&servers[0].address().to_string()).await;
    listener.send("subscribe +switch-master\r\n").await;
    while listener.line().await.unwrap() != ":1" {}
    nodes.truncate(2);
    let master = agreed_master(&servers[..2], &name).await;
    let switch = format!("{name} 127.0.0.1 {} 127.0.0.1 {}", ports[2], ports[master]);
    while listener.line().await.unwrap() != switch {}

    nodes.truncate(1);
    assert_eq!(listener.line().await, None, "without a quorum, it closes its connections");
    until("get-master-addr-by-name", &<[String]>::is_empty).await;
    until("sentinels", &<[String]>::is_empty).await;
    let lettuce = format!("client setinfo lib-name Lettuce\r\nsentinel get-master-addr-by-name {name}");
    assert_eq!(texts(&servers[0], &lettuce).await, ["127.0.0.1", &ports[1]]);
}
