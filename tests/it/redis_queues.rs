//! Collections on real nodes: a worker that waits through a failover, restarts, backups, and the command line.

use std::io::Cursor;

use tempfile::TempDir;

use super::durable::{durable, roundtable};
use super::redis::{Redis, serve};
use super::redis_databases::{converse, strings};
use super::swarm::{client_of, machine, on, private_swarm, start};

#[tokio::test(flavor = "multi_thread")]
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

/// What a command prints.
async fn run(machine: &TempDir, words: &[&str]) -> String {
    let output = tokio::process::Command::from(roundtable(machine)).args(words).output().await.unwrap();
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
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
    assert_eq!(run(&old, &["get", "list"]).await, r#"["b","a"]"#);
    assert_eq!(run(&old, &["get", "zset"]).await, r#"[["a",1.5]]"#);
    assert!(run(&old, &["get", "long"]).await.ends_with(r#"x"],"length":3}"#));
    let exported = run(&old, &["export"]).await;
    assert_eq!(exported.matches(r#""continues":true"#).count(), 5);

    drop(node);
    let node = start(durable(&old, "data")).await;
    assert!(run(&old, &["export"]).await == exported, "after a crash");

    let mut backup = Vec::new();
    client_of(&node).backup(&mut backup, |_| {}).await.unwrap();
    let node = start(on(&restored).partitions(3)).await;
    assert_eq!(client_of(&node).restore(&mut Cursor::new(&backup), |_| {}).await.unwrap().keys, 8);
    assert!(run(&restored, &["export"]).await == exported, "after a restore");

    let (_node, file) = (start(on(&imported).partitions(1)).await, imported.path().join("keys.jsonl"));
    std::fs::write(&file, &exported).unwrap();
    let file = file.to_str().unwrap();
    assert_eq!(run(&imported, &["import", file]).await, "imported 8 keys\n");
    assert_eq!(
        run(&imported, &["import", "--if-absent", file]).await,
        "imported 0 keys, kept 8 keys that existed\n"
    );
    assert!(run(&imported, &["export"]).await == exported, "after an import");
}
