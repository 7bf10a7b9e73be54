//! Transactions over a network in memory: replies to the byte, watched keys, and what others see meanwhile.

use std::fmt::Write as _;

use futures::future::join_all;

use super::answers;
use roundtable_client::Client;
use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
use roundtable_wire::Refusal;

/// Sends lines over one connection, and returns all answers with `|` for each line end.
pub(in crate::redis) async fn said(client: &Client, lines: &[&str]) -> String {
    answers(client, None, format!("{}\n", lines.join("\n")).as_bytes()).await.replace('\n', "|")
}

#[tokio::test(start_paused = true)]
async fn exec_answers_as_in_redis() {
    let client = Net::new().client();
    for (lines, expected) in [
        (&["multi", "exec"][..], "+OK|*0|"),
        (&["exec"], "-ERR EXEC without MULTI|"),
        (&["discard"], "-ERR DISCARD without MULTI|"),
        (
            &["multi", "set a 1", "incr a", "mget a b", "set t text", "incr t", "set t x y", "ping", "exec"],
            "+OK|+QUEUED|+QUEUED|+QUEUED|+QUEUED|+QUEUED|+QUEUED|+QUEUED|*7|+OK|:2|*2|$1|2|$-1|+OK|\
             -ERR value is not an integer or out of range|-ERR syntax error|+PONG|",
        ),
        // The error of one command does not stop the others.
        (&["mget a t"], "*2|$1|2|$4|text|"),
        (
            &["multi", "set a 9", "nope", "exec", "get a"],
            "+OK|+QUEUED|-ERR unknown command 'nope', with args beginning with: |\
             -EXECABORT Transaction discarded because of previous errors.|$1|2|",
        ),
        (
            &["multi", "get", "exec"],
            "+OK|-ERR wrong number of arguments for 'get' command|\
             -EXECABORT Transaction discarded because of previous errors.|",
        ),
        (
            &["multi", "dbsize", "exec"],
            "+OK|-ERR Command not allowed inside a transaction|\
             -EXECABORT Transaction discarded because of previous errors.|",
        ),
        // These two mistakes do not end it.
        (
            &["multi", "multi", "watch a", "get a", "exec"],
            "+OK|-ERR MULTI calls can not be nested|-ERR WATCH inside MULTI is not allowed|+QUEUED|*1|$1|2|",
        ),
        (&["multi", "set a 9", "discard", "get a"], "+OK|+QUEUED|+OK|$1|2|"),
        (&["multi", "set a 9", "reset", "get a"], "+OK|+QUEUED|+RESET|$1|2|"),
    ] {
        assert_eq!(said(&client, lines).await, expected, "{lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn later_commands_see_what_earlier_ones_wrote() {
    let client = Net::new().client();
    let lines = [
        "mset a 1 b 2",
        "multi",
        "rename a c",
        "exists a c",
        "append c 5",
        "expire c 100",
        "getdel b",
        "setnx b 7",
        "incrby b 3",
        "set c x nx",
        "copy c d",
        "del c nothing",
        "exec",
        "mget a b c d",
        "ttl d",
    ];
    let queued = "+QUEUED|".repeat(10);
    assert_eq!(
        said(&client, &lines).await,
        format!("+OK|+OK|{queued}*10|+OK|:1|:2|:1|$1|2|:1|:10|$-1|:1|:1|*4|$-1|$2|10|$-1|$2|15|:100|")
    );
}

#[tokio::test(start_paused = true)]
async fn a_watched_key_that_changed_stops_the_transaction() {
    let client = Net::new().client();
    for (before, change, happens) in [
        ("set k v", "set k v", false),
        ("set k v", "expire k 100", false),
        ("set k v", "getex k persist", true),
        ("set k v", "set k w nx", true),
        ("set k v", "del k", false),
        ("del k", "set k v", false),
        ("del k", "set other v", true),
        ("del k", "expire k 100", true),
        ("set k v", "flushall", false),
        // A client's own writes count, too.
        ("set k v px 100000", "incr n", true),
        ("set k v", "unwatch", true),
    ] {
        let lines = [before, "watch j k k", change, "multi", "set done 1", "exec", "exists done", "del done"];
        let said = said(&client, &lines).await;
        let expected = if happens { "+QUEUED|*1|+OK|:1|:1|" } else { "+QUEUED|*-1|:0|:0|" };
        assert!(said.ends_with(expected), "{before}, {change}: {said}");
    }
    // Once, and not after a discard.
    let lines = ["set k v", "watch k", "set k w", "multi", "exec", "multi", "exec"];
    assert_eq!(said(&client, &lines).await, "+OK|+OK|+OK|+OK|*-1|+OK|*0|");
    let lines = ["watch k", "set k x", "multi", "discard", "multi", "exec"];
    assert_eq!(said(&client, &lines).await, "+OK|+OK|+OK|+OK|+OK|*0|");
    let said = said(&client, &["hello 3", "watch k", "set k x", "multi", "get k", "exec"]).await;
    assert!(said.ends_with("+QUEUED|_|"), "{said}");
}

#[tokio::test(start_paused = true)]
async fn a_key_that_could_not_be_watched_stops_the_transaction() {
    let net = Net::new();
    let client = net.client();
    client.put("k", "v").await.unwrap();
    for node in 1..=3 {
        net.behaviour(node, NodeBehaviour::Refusing(Refusal::NoQuorum));
    }
    let said = said(&client, &["watch k", "multi", "exec"]).await;
    assert!(said.starts_with("-CLUSTERDOWN") && said.ends_with("+OK|*-1|"), "{said}");
}

/// Moves an amount between two accounts as Redis clients do. Returns whether it happened; `None`: unknown.
async fn transfer(client: &Client, from: &str, to: &str) -> Option<bool> {
    let watch = format!("watch {from} {to}");
    let (take, give) = (format!("decrby {from} 5"), format!("incrby {to} 5"));
    let said = said(client, &[&watch, "multi", &take, &give, "exec"]).await;
    match said.rsplit_once("QUEUED|") {
        Some((_, exec)) if exec.starts_with("*2|:") => Some(true),
        Some((_, exec)) if exec.starts_with("-ERR unknown") => None,
        _ => Some(false),
    }
}

#[tokio::test(start_paused = true)]
async fn whatever_fails_money_is_neither_lost_nor_made_and_no_reader_sees_half() {
    let net = Net::new();
    let accounts = ["a", "b", "c", "d", "e"];
    said(&net.client(), &["mset a 100 b 100 c 100 d 100 e 100"]).await;
    net.trouble(20);
    let work = (0..4).map(|seed| {
        let client = net.client_drawing(10 + seed);
        async move {
            let mut happened = 0;
            for round in 0..40_usize {
                let seed = usize::try_from(seed).unwrap();
                let (from, to) = (accounts[(round + seed) % 5], accounts[(round * 3 + seed + 1) % 5]);
                if from != to && transfer(&client, from, to).await == Some(true) {
                    happened += 1;
                }
            }
            happened
        }
    });
    let client = net.client_drawing(2);
    let reader = async {
        let mut sums = 0;
        for _ in 0..40 {
            let said = said(&client, &["multi", "get a", "get b", "get c", "get d", "get e", "exec"]).await;
            let Some((_, exec)) = said.split_once("*5|") else { continue };
            let sum: i64 =
                exec.split('|').skip(1).step_by(2).map(|value| value.parse::<i64>().unwrap()).sum();
            assert_eq!(sum, 500, "{said}");
            sums += 1;
        }
        sums
    };
    let (happened, sums) = tokio::join!(join_all(work), reader);
    assert!(happened.iter().all(|happened| *happened > 5) && sums > 5, "{happened:?} {sums}");
}

#[tokio::test(start_paused = true)]
async fn counting_in_transactions_does_not_make_a_key_live_longer() {
    let client = Net::new().client();
    said(&client, &["set n 1 px 1000"]).await;
    let begin = tokio::time::Instant::now();
    while begin.elapsed() < 900 * MS {
        assert!(said(&client, &["multi", "incr n", "incr m", "exec"]).await.contains("*2|:"));
    }
    let said = said(&client, &["pttl n"]).await;
    let left: u64 = said.trim_matches([':', '|']).parse().unwrap();
    assert!(left <= 100, "{left}");
}

#[tokio::test(start_paused = true)]
async fn transactions_have_a_limit() {
    let client = Net::new().client();
    let mut input = format!("*{}\r\n$4\r\nmset\r\n", 1 + 2 * 100_001);
    for key in 100_000..200_001 {
        let _ = write!(input, "$6\r\n{key}\r\n$1\r\nv\r\n");
    }
    let said = answers(&client, None, input.as_bytes()).await;
    assert!(said.starts_with("-ERR") && said.contains("100000"), "{said}");
    assert_eq!(client.get("100001").await, Ok(None));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_long_transaction_reads_its_keys_together_and_keeps_its_database_and_watch() {
    let net = Net::new();
    let client = net.client().with_deadline(roundtable_state_machine::MAX_DEADLINE);
    let mut input = "multi\nselect 1\n".to_owned();
    for key in 0..17_000 {
        let _ = writeln!(input, "hset {key} field value");
    }
    let spoilt = format!("watch w\nset w 1\nmulti\n{}exec\n", "unwatch\n".repeat(3000));
    let said = answers(&client, None, format!("{input}exec\ndbsize\n{spoilt}").as_bytes()).await;
    assert!(said.contains(&format!("*17001\n+OK\n{}:17000\n", ":1\n".repeat(17_000))));
    assert!(said.ends_with("+QUEUED\n*-1\n"));
    assert!(net.asked() < 3400, "{}", net.asked());
}

#[tokio::test]
async fn large_values_in_many_partitions_commit_in_pieces() {
    let client = Net::new().client().with_deadline(roundtable_state_machine::MAX_DEADLINE);
    let mut input = "*41\r\n$4\r\nmset\r\n".to_owned();
    for key in 10..30 {
        let _ = write!(input, "$2\r\n{key}\r\n$250000\r\n{}\r\n", "v".repeat(250_000));
    }
    assert_eq!(answers(&client, None, format!("{input}dbsize\n").as_bytes()).await, "+OK\n:20\n");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_read_of_more_keys_than_one_entry_holds_sees_no_half_of_a_transaction() {
    let net = Net::new();
    let client = net.client().with_deadline(roundtable_state_machine::MAX_DEADLINE);
    let mut input = "*12001\r\n$4\r\nmget\r\n".to_owned();
    for key in 10_000..22_000 {
        let _ = write!(input, "$5\r\n{key}\r\n");
    }
    let writer = net.client_drawing(2).with_deadline(roundtable_state_machine::MAX_DEADLINE);
    let write = async |value: String| {
        writer.transaction().put("10000", &value).put("21999", &value).commit().await.unwrap();
    };
    write("first".to_owned()).await;
    let writes = async {
        for number in 0..=u64::MAX {
            write(number.to_string()).await;
        }
    };
    let said = tokio::select! {
        said = answers(&client, None, input.as_bytes()) => said,
        () = writes => unreachable!(),
    };
    let values: Vec<_> = said.lines().filter(|line| !line.starts_with(['*', '$'])).collect();
    assert!(values.len() == 2 && values[0] == values[1], "{values:?}");
}
