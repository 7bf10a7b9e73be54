//! What clients see of each other: the order of pipelines, commands on several keys, and busy keys.

use std::cell::Cell;
use std::sync::Arc;

use futures::future::join_all;
use tokio::time::sleep;

use super::transactions::said;
use super::{answers_in, session};
use crate::redis::server::ServerState;
use crate::redis::session::Session;
use roundtable_client::Client;
use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
use roundtable_wire::Refusal;

/// The values in some answers; 0 for an absent key.
fn numbers(said: &str) -> Vec<u32> {
    assert!(!said.starts_with('-') && !said.contains("|-"), "{said}");
    let values =
        said.split('|').filter(|line| *line == "$-1" || line.starts_with(|it: char| it.is_ascii_digit()));
    values.map(|value| value.parse().unwrap_or(0)).collect()
}

/// Sends the lines that `write` makes for 1, 2, 3 and so on, while another client judges the answers to `read` again and again.
async fn watch(write: impl Fn(u32) -> Vec<String>, read: &[&str], is_right: impl Fn(&[u32]) -> bool) {
    let net = Net::new();
    let (writer, reader, is_done) = (net.client_drawing(1), net.client_drawing(2), Cell::new(false));
    // Requests that are refused and sent again overtake each other.
    net.hesitate(4);
    let writes = async {
        for round in (1..).take_while(|_| !is_done.get()) {
            let lines = write(round);
            numbers(&said(&writer, &lines.iter().map(String::as_str).collect::<Vec<_>>()).await);
            sleep(round % 5 * MS).await;
        }
    };
    let reads = async {
        let mut has_seen_writes = false;
        for _ in 0..30 {
            let seen = numbers(&said(&reader, read).await);
            assert!(is_right(&seen), "{read:?}: {seen:?}");
            has_seen_writes |= seen.iter().any(|value| *value > 0);
        }
        is_done.set(true);
        assert!(has_seen_writes, "{read:?}");
    };
    tokio::join!(Box::pin(writes), Box::pin(reads));
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn no_client_sees_a_pipeline_out_of_order() {
    let reads = ["get f", "get e", "get d", "get c", "get b", "get a"];
    for keys in [2, 6] {
        let sets = |round| "abcdef".chars().take(keys).map(|key| format!("set {key} {round}")).collect();
        // What was written earlier is read later, so it cannot be older.
        watch(sets, &reads[6 - keys..], <[u32]>::is_sorted).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_client_sees_half_of_a_command_on_several_keys() {
    let write = |round| match round % 3 {
        0 => vec!["del a b c d".to_owned()],
        _ => vec![format!("mset a {round} b {round} c {round} d {round}")],
    };
    watch(write, &["mget a b c d"], |seen| seen.len() == 4 && seen.iter().all(|it| *it == seen[0])).await;
}

#[tokio::test(start_paused = true)]
async fn a_key_that_moves_is_seen_once() {
    let moves = |round| match round {
        1 => vec!["mset a 1 begun 1".to_owned()],
        _ => ["rename a b", "dbsize", "rename b a"].map(str::to_owned).into(),
    };
    watch(moves, &["mget a b begun"], |seen| seen[0] + seen[1] == seen[2]).await;
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_refused_takes_no_other_of_its_pipeline_with_it() {
    let client = Net::new().client();
    let lines =
        ["set a 1", "set t text", "set \"\" 1", "incr t", "incr n", "del a x", "set b 2", "mget a b n"];
    assert_eq!(
        said(&client, &lines).await,
        "+OK|+OK|-ERR the key is empty, at least 1 byte is needed|-ERR value is not an integer or out of range|\
         :1|:1|+OK|*3|$-1|$1|2|$1|1|"
    );
    let lines = ["incr t", "incr n", "incr m", "del b"];
    assert_eq!(said(&client, &lines).await, "-ERR value is not an integer or out of range|:2|:1|:1|");
    let lines = ["rt.set k 5 token 5", "rt.set k 3 token 3", "set a 1", "get k"];
    let said = said(&client, &lines).await;
    assert!(said.starts_with("+OK|-FENCED") && said.ends_with("|+OK|$1|5|"), "{said}");
}

/// A command with so many keys, each followed by these words.
fn with_keys(name: &str, keys: std::ops::Range<u32>, value: &[&str]) -> Vec<u8> {
    let keys =
        keys.flat_map(|key| std::iter::once(key.to_string()).chain(value.iter().map(ToString::to_string)));
    let words: Vec<_> =
        std::iter::once(name.to_owned()).chain(keys).map(|it| format!("${}\r\n{it}\r\n", it.len())).collect();
    format!("*{}\r\n{}", words.len(), words.concat()).into_bytes()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn commands_with_more_keys_than_a_transaction_still_work() {
    let client = Net::new().client();
    let input = [
        with_keys("mset", 9_990..10_010, &["v"]),
        with_keys("exists", 0..10_001, &[]),
        with_keys("del", 0..10_002, &[]),
        b"dbsize\n".to_vec(),
    ];
    assert_eq!(answers_in(session(None), &client, &input.concat()).await, "+OK\n:11\n:12\n:8\n");
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_select_no_command_uses_data() {
    let client = Net::new().client();
    said(&client, &["set precious 1"]).await;
    for select in ["select 16", "select x", "select"] {
        for command in ["flushdb", "get precious", "del precious", "watch k", "eval return 0", "rt.lock l me"]
        {
            let said = said(&client, &[select, "ping", command]).await;
            assert!(said.contains("|+PONG|-ERR SELECT has failed"), "{select}, {command}: {said}");
        }
    }
    let said_in_multi = said(&client, &["multi", "select 16", "del precious", "exec"]).await;
    assert!(said_in_multi.contains("out of range|-ERR SELECT has failed"), "{said_in_multi}");
    for way_back in ["select 0", "reset"] {
        assert!(said(&client, &["select 16", way_back, "get precious"]).await.ends_with("|$1|1|"));
    }
}

async fn said_to(server: &Arc<ServerState>, client: &Client, input: &[u8]) -> String {
    answers_in(Session::of_script(Arc::clone(server)), client, input).await
}

#[tokio::test(start_paused = true)]
async fn transactions_that_meet_at_a_server_commit_together() {
    let net = Net::new();
    let servers = [1, 2].map(|seed| (session(None).shared.clone(), net.client_drawing(seed)));
    let work = servers.iter().cycle().take(32).map(async |(server, client)| {
        let mut lengths = Vec::new();
        for _ in 0..10 {
            let said = said_to(server, client, b"multi\nappend a{1} x\nappend b{1} x\nexec\n").await;
            let (_, both) = said.split_once("*2\n").unwrap_or_else(|| panic!("{said}"));
            let both: Vec<u32> = both.lines().map(|line| line[1..].parse().unwrap()).collect();
            assert_eq!(both[0], both[1]);
            lengths.push(both[0]);
        }
        lengths
    });
    let mut lengths = join_all(work).await.concat();
    lengths.sort_unstable();
    assert!(lengths.into_iter().eq(1..=320));
    // One by one, each would need two reads and a write.
    assert!(net.asked() < 320, "{}", net.asked());
}

#[tokio::test(start_paused = true)]
async fn pipelines_of_many_clients_commit_together_and_keep_their_own_answers() {
    let net = Net::new();
    let servers = [1, 2].map(|seed| (session(None).shared.clone(), net.client_drawing(seed)));
    let work = servers.iter().cycle().take(40).enumerate().map(async |(own, (server, client))| {
        for round in 1..=10 {
            let sets = (0..8).map(|key| format!("set k{} {own}\n", (own * round + key * 7) % 100));
            let pipeline = format!("{}set own{own} {round}\nget own{own}\n", sets.collect::<String>());
            let said = said_to(server, client, pipeline.as_bytes()).await;
            assert_eq!(said, format!("{}${}\n{round}\n", "+OK\n".repeat(9), round.to_string().len()));
        }
    });
    join_all(work).await;
    // Apart, each pipeline would need a request for each of its partitions.
    assert!(net.asked() < 2 * 400, "{}", net.asked());
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_of_reads_asks_each_leader_twice() {
    let net = Net::new();
    let client = net.client();
    said(&client, &["mset a 1 b 2 c 3 d 4 e 5 f 6"]).await;
    let before = net.asked();
    let seen = numbers(&said(&client, &["get a", "get b", "mget c d", "get e", "get f"]).await);
    assert_eq!((seen, net.asked() - before), (vec![1, 2, 3, 4, 5, 6], 2));
}

#[tokio::test(start_paused = true)]
async fn a_long_command_waits_for_memory_and_short_ones_go_on() {
    let (client, server) = (Net::new().client(), session(None).shared.clone());
    let taken = server.budget.share();
    taken.resize(1 << 30);
    let input = [with_keys("set", 0..1, &[&"v".repeat(100_000)]), b"set k v\n".to_vec()].concat();
    let said = said_to(&server, &client, &input).await;
    assert!(said.starts_with("-TRYAGAIN") && said.ends_with("changed\n+OK\n"), "{said}");
    let free = async {
        sleep(100 * MS).await;
        drop(taken);
    };
    assert_eq!(tokio::join!(said_to(&server, &client, &input), free).0, "+OK\n+OK\n");
}

#[tokio::test(start_paused = true)]
async fn a_long_list_of_clients_needs_memory() {
    let (client, first) = (Net::new().client(), session(None));
    let others =
        (0..100).map(|_| Session::new(Arc::clone(&first.shared), first.peer, first.local, first.now));
    let _listed: Vec<_> = others.inspect(Session::describe).collect();
    assert!(said_to(&first.shared, &client, b"client list\n").await.starts_with('$'));
    let taken = first.shared.budget.share();
    taken.resize(1 << 30);
    assert!(said_to(&first.shared, &client, b"client list\n").await.starts_with("-TRYAGAIN"));
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_without_quorum_says_so_for_each_command() {
    let net = Net::new();
    let client = net.client();
    for node in 1..=3 {
        net.behaviour(node, NodeBehaviour::Refusing(Refusal::NoQuorum));
    }
    let said = said(&client, &["set a 1", "set b 1", "ping", "set c 1", "get d"]).await;
    let codes: Vec<_> = said.split_terminator('|').filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(codes, ["-CLUSTERDOWN", "-CLUSTERDOWN", "+PONG", "-CLUSTERDOWN", "-CLUSTERDOWN"]);
}
