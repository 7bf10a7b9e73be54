//! What everyday commands cost: requests, log entries, and bytes that are read.

use tokio::time::{Instant, sleep};

use super::{answers, answers_in, converse, session};
use crate::redis::session::Session;
use roundtable_client::Client;
use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
use roundtable_core::time::Clock;
use roundtable_wire::Refusal;

/// A swarm whose time stands still, and a client that knows it.
async fn connected() -> (Net, Client) {
    let net = Net::new();
    net.stop_time(true);
    let client = net.client();
    converse(&client, &[("set first 1", "+OK")]).await;
    (net, client)
}

/// The answers to commands with commas between them, and their numbers of requests and of log entries.
async fn cost(net: &Net, client: &Client, commands: &str) -> (String, usize, usize) {
    let (asked, entries) = (net.asked(), net.writes());
    let said = answers(client, None, (commands.replace(',', "\n") + "\n").as_bytes()).await;
    (said.trim_end().replace('\n', ","), net.asked() - asked, net.writes() - entries)
}

#[tokio::test(start_paused = true)]
async fn a_write_and_its_expiry_are_one_commit() {
    let (net, client) = connected().await;
    converse(&client, &[(&format!("rpush large{}", " 0123456789".repeat(1000)), ":1000")]).await;
    for (commands, said, requests) in [
        ("incr n,expire n 60", ":1,:1", 2),
        ("incrby n 4,pexpire n 60000", ":5,:1", 2),
        ("set s v,expire s 60", "+OK,:1", 1),
        ("hset h a 1 b 2,expire h 60", ":2,:1", 1),
        ("hincrby h b 5,expire h 60", ":7,:1", 1),
        ("sadd t a,expire t 60", ":1,:1", 1),
        ("lpush l a b c,ltrim l 0 1,expire l 60", ":3,+OK,:1", 1),
        ("rpush large a,ltrim large -900 -1,expire large 60", ":1001,+OK,:1", 1),
    ] {
        assert_eq!(cost(&net, &client, commands).await, (said.to_owned(), requests, 1), "{commands}");
        let key = commands.split([' ', ',']).nth(1).unwrap();
        converse(&client, &[(&format!("ttl {key}"), ":60")]).await;
    }
    converse(&client, &[("lrange l 0 -1", "*2|$1|c|$1|b"), ("llen large", ":900")]).await;
}

#[tokio::test(start_paused = true)]
async fn other_short_pipelines_run_one_by_one() {
    let (net, client) = connected().await;
    for (commands, said) in [
        ("incr a,incr a", ":1,:2"),
        ("incr a,expire b 60", ":3,:0"),
        ("expire a 60,incr a", ":1,:4"),
        ("expire a 60,expire a 70", ":1,:1"),
        ("incr a,expire a 0", ":5,:1"),
        // After these, the key may be absent.
        ("lpushx l a,expire l 60", ":0,:0"),
        ("zadd z xx 1 a,expire z 60", ":0,:0"),
        ("lpush l a,ltrim l 1 5,expire l 60", ":1,+OK,:0"),
        ("lpush l a,ltrim l 0 -2,expire l 60", ":1,+OK,:0"),
        ("hset h a 1,hset h a 2 b 2,expire h 60", ":1,:1,:1"),
    ] {
        let count = commands.split(',').count();
        assert_eq!(cost(&net, &client, commands).await, (said.to_owned(), count, count), "{commands}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_that_fails_leaves_the_expiry_its_effect() {
    let (net, client) = connected().await;
    for (key, write) in [("a", "hset a f v"), ("b", "incr b")] {
        converse(&client, &[(&format!("set {key} text"), "+OK")]).await;
        let (said, ..) = cost(&net, &client, &format!("{write},expire {key} 60")).await;
        assert!(said.starts_with('-') && said.ends_with(",:1"), "{said}");
        converse(&client, &[(&format!("ttl {key}"), ":60"), (&format!("get {key}"), "$4|text")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_counter_counts_each_pipeline_once_and_wastes_few_commits() {
    const ROUNDS: usize = 200;
    let (net, client) = connected().await;
    let before = net.writes();
    let count_at = async |port: u64| {
        let (client, first) = (net.client_drawing(port), session(None));
        for _ in 0..ROUNDS {
            let session = Session::new(first.shared.clone(), first.peer, first.peer, Clock.now());
            let said = answers_in(session, &client, b"incr n\nexpire n 60\n").await;
            assert!(said.starts_with(':') && said.ends_with("\n:1\n"), "{said}");
        }
    };
    // The key's mark of contention ends between the rounds, as it does behind a slow link.
    let count_slowly = async {
        let (client, first) = (net.client_drawing(9), session(None));
        for _ in 0..ROUNDS {
            sleep(600 * MS).await;
            let session = Session::new(first.shared.clone(), first.peer, first.peer, Clock.now());
            let pipeline = answers_in(session, &client, b"incr n\nexpire n 60\n");
            tokio::join!(answers(&client, None, b"incr n\n"), pipeline);
        }
    };
    tokio::join!(count_at(2), count_at(3));
    count_slowly.await;
    let one_by_one = 7 * ROUNDS;
    let entries = net.writes() - before;
    assert!(entries <= one_by_one + one_by_one / 50, "{entries} log entries");
    converse(&client, &[("get n", &format!("$3|{}", 4 * ROUNDS))]).await;
}

#[tokio::test(start_paused = true)]
async fn a_short_group_without_an_outcome_is_not_repeated_and_one_without_a_quorum_says_so() {
    let (net, client) = connected().await;
    net.cut(true);
    let (said, ..) = cost(&net, &client, "lpush l a,expire l 60").await;
    assert_eq!(said.matches("-ERR ").count(), 2, "{said}");
    net.cut(false);
    net.behaviour(1, NodeBehaviour::Refusing(Refusal::NoQuorum));
    let (said, ..) = cost(&net, &client, "lpush m a,expire m 60").await;
    assert_eq!(said.matches("-CLUSTERDOWN ").count(), 2, "{said}");
}

#[tokio::test(start_paused = true)]
async fn a_group_fails_within_the_deadline_in_any_outage() {
    let outages: [fn(&Net); 5] = [
        |net| net.cut(true),
        |net| net.link_only(std::iter::empty()),
        |net| (1..=3).for_each(|node| net.behaviour(node, NodeBehaviour::Refusing(Refusal::NoQuorum))),
        |net| (1..=3).for_each(|node| net.behaviour(node, NodeBehaviour::Refusing(Refusal::Overloaded))),
        |net| (1..=3).for_each(|node| net.behaviour(node, NodeBehaviour::Silent)),
    ];
    let mut late = Vec::new();
    for (number, begin) in outages.into_iter().enumerate() {
        for (commands, errors) in [
            ("incr n,expire n 60", 2),
            ("hset h a 1,expire h 60", 2),
            ("lpush l a,ltrim l 0 9,expire l 60", 3),
            ("incr a,incr b,incr c,incr d", 4),
            ("multi,incr n,expire n 60,exec,multi,incr m,expire m 60,exec", 2),
        ] {
            let (net, client) = connected().await;
            begin(&net);
            let began = Instant::now();
            let (said, ..) = cost(&net, &client.with_deadline(2500 * MS), commands).await;
            assert_eq!(said.split(',').filter(|it| it.starts_with('-')).count(), errors, "{said}");
            if began.elapsed() > 2600 * MS {
                late.push(format!("outage {number}, {commands}: {:?}, {said}", began.elapsed()));
            }
        }
    }
    assert!(late.is_empty(), "{late:#?}");
}

#[tokio::test(start_paused = true)]
async fn exists_fetches_no_value() {
    let (net, client) = connected().await;
    for key in ["a", "b", "c"] {
        client.put(key, vec![b'x'; 100_000]).await.unwrap();
    }
    converse(&client, &[("rpush list a", ":1"), ("set empty \"\"", "+OK")]).await;
    let before = net.read_bytes();
    for (commands, said, requests) in [
        ("exists a", ":1", 1),
        ("exists empty", ":1", 1),
        ("touch list", ":1", 1),
        ("exists none", ":0", 1),
        ("exists a b a", ":3", 2),
        ("exists a none b", ":2", 3),
        ("exists a,exists none b,exists c,exists none", ":1,:1,:1,:0", 3),
    ] {
        assert_eq!(cost(&net, &client, commands).await, (said.to_owned(), requests, 0), "{commands}");
    }
    assert!(net.read_bytes() - before < 1000, "{} bytes", net.read_bytes() - before);
}

#[tokio::test(start_paused = true)]
async fn ttl_type_and_strlen_fetch_no_value() {
    let (net, client) = connected().await;
    client.put("a", vec![b'x'; 100_000]).await.unwrap();
    converse(&client, &[("rpush list a", ":1"), ("expire a 100", ":1")]).await;
    let before = net.read_bytes();
    for (command, said) in [
        ("strlen a", ":100000"),
        ("strlen none", ":0"),
        ("type a", "+string"),
        ("type list", "+list"),
        ("type none", "+none"),
        ("ttl a", ":100"),
        ("pttl list", ":-1"),
        ("ttl none", ":-2"),
    ] {
        assert_eq!(cost(&net, &client, command).await, (said.to_owned(), 1, 0), "{command}");
    }
    assert!(net.read_bytes() - before < 1000, "{} bytes", net.read_bytes() - before);
}
