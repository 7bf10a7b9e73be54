//! Collections on real nodes: a worker that waits through a failover, restarts, backups, and the command line.

use std::io::Cursor;
use std::time::Duration;

use crate::fixtures::redis::{Redis, converse, serve, strings};
use crate::fixtures::swarm::{client_of, durable, machine, on, private_swarm, start};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn workers_wait_through_a_crash_and_each_gets_one_job() {
    let mut swarm = private_swarm(3).await;
    let server = serve(swarm.node(0)).await;
    let address = server.address().to_string();
    // So many queues that the last node leads some.
    let mut workers = Vec::new();
    for number in 0..40 {
        let mut worker = Redis::connect(&address).await;
        worker.send(&format!("brpop jobs{} 0\r\n", number / 2)).await;
        workers.push(worker);
    }
    let mut producer = Redis::connect(&address).await;
    assert_eq!(producer.ask(&["lpush", "jobs0", "first"]).await.unwrap(), ":1");
    swarm.crash(2);
    for number in 1..40 {
        let answer =
            producer.ask(&["lpush", &format!("jobs{}", number / 2), &number.to_string()]).await.unwrap();
        assert!(answer.starts_with(':'), "{answer}");
    }
    let mut jobs = std::collections::BTreeSet::new();
    for (number, worker) in workers.iter_mut().enumerate() {
        let [queue, job] = <[String; 2]>::try_from(strings(worker, 2).await).unwrap();
        assert!(queue == format!("jobs{}", number / 2) && jobs.insert(job));
    }
    assert_eq!(producer.ask(&["dbsize"]).await.unwrap(), ":0");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn more_waits_than_a_link_takes_requests_block_no_write() {
    let swarm = private_swarm(3).await;
    let server = serve(swarm.node(0)).await;
    let (address, client) = (server.address().to_string(), client_of(swarm.node(0)));
    let leader = swarm.node(1).id();
    let mut names = (0..).map(|number| format!("{{{number}}}"));
    let tag = loop {
        let tag = names.next().unwrap();
        if client.locate(tag.as_str()).await.unwrap().leader == Some(leader) {
            break tag;
        }
    };
    let queues: Vec<_> = (0..30).map(|number| format!("{tag}{number}")).collect();
    let mut workers = Vec::new();
    for _ in 0..150 {
        let mut worker = Redis::connect(&address).await;
        worker.send(&format!("brpop {} 0\r\n", queues.join(" "))).await;
        workers.push(worker);
    }
    let all_wait = async {
        while client.internal().ask(leader, roundtable_wire::Metrics).await.unwrap().watches < 4500 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), all_wait).await.expect("the leader has all waits");
    assert_eq!(Redis::connect(&address).await.ask(&["set", &tag, "1"]).await.unwrap(), "+OK");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn collections_survive_a_crash_a_backup_and_an_export() {
    let (old, restored, imported) = (machine(), machine(), machine());
    let node = start(durable(&old, "data").partitions(2)).await;
    let long = "x".repeat(900_000);
    let mut lines = vec![
        "rpush list b a".to_owned(),
        "zadd zset 1.5 a".to_owned(),
        "xadd empty maxlen 0 5-1 f v".to_owned(),
    ];
    for number in 1..=3 {
        let commands = ["rpush long", "sadd set", "hset hash FIELD", "xadd stream * f", "zadd scores 1"];
        lines.extend(
            commands
                .map(|command| format!("{} {number}{long}", command.replace("FIELD", &number.to_string()))),
        );
    }
    converse(&node, &lines.iter().map(|line| (&line[..], "")).collect::<Vec<_>>()).await;
    assert_eq!(old.out("get list"), r#"["b","a"]"#);
    assert_eq!(old.out("get zset"), r#"[["a",1.5]]"#);
    assert!(old.out("get long") == format!(r#"["1{long}","2{long}","3{long}"]"#));
    let exported = old.out("export");
    assert_eq!(exported.matches(r#""continues":true"#).count(), 5);

    drop(node);
    let node = start(durable(&old, "data")).await;
    assert!(old.out("export") == exported, "after a crash");

    let mut backup = Vec::new();
    client_of(&node).backup(&mut backup, |_| {}).await.unwrap();
    let node = start(on(&restored).partitions(3)).await;
    assert_eq!(client_of(&node).restore(&mut Cursor::new(&backup), |_| {}).await.unwrap().keys, 8);
    assert!(restored.out("export") == exported, "after a restore");

    let _node = start(on(&imported).partitions(1)).await;
    imported.save("keys.jsonl", &exported);
    assert_eq!(imported.out("import keys.jsonl"), "imported 8 keys\n");
    assert_eq!(imported.out("import --if-absent keys.jsonl"), "imported 0 keys, kept 8 keys that existed\n");
    assert!(imported.out("export") == exported, "after an import");
}
