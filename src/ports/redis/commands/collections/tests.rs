//! What `tests/it/redis/differential.rs` cannot compare with Redis: waiting, large collections, and an older swarm.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::redis::connection;
use crate::redis::server::ServerState;
use crate::redis::session::Session;
use crate::redis::tests::{answers, converse, session};
use roundtable_client::internal::testing::{MS, Net};
use roundtable_client::{Client, Error};

/// A connection that has sent a line, and stays open.
async fn sent(server: &Arc<ServerState>, client: &Client, line: &str) -> DuplexStream {
    let (mut ours, theirs) = duplex(4096);
    let session = Session::of_script(Arc::clone(server));
    drop(tokio::runtime::Handle::current().spawn(connection::serve(
        theirs,
        session,
        client.clone(),
        CancellationToken::new(),
    )));
    ours.write_all(format!("{line}\n").as_bytes()).await.unwrap();
    sleep(20 * MS).await;
    ours
}

/// What arrives within 100 ms; `|` stands for a line end.
async fn heard(connection: &mut DuplexStream) -> String {
    let mut said = Vec::new();
    drop(timeout(100 * MS, connection.read_buf(&mut said)).await);
    String::from_utf8(said).unwrap().replace("\r\n", "|")
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn those_who_wait_are_served_in_order_and_one_who_has_left_takes_nothing() {
    let net = Net::new();
    let (client, server) = (net.client(), session(None).shared.clone());
    let gone = sent(&server, &client, &format!("brpop jobs 0{}", "\nping".repeat(20_000))).await;
    let mut waiting = Vec::new();
    for line in
        ["brpop other jobs 0", "blmove jobs taken right left 0", "blmpop 0 1 jobs right", "brpop jobs 20"]
    {
        waiting.push(sent(&server, &client, line).await);
    }
    drop(gone);
    sleep(Duration::from_secs(1)).await;
    let asked = net.asked();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(net.asked(), asked, "nothing polls");
    // They ask again meanwhile, and keep their queue positions.
    sleep(Duration::from_secs(8)).await;
    for (number, expected) in ["*2|$4|jobs|$1|0|", "$1|1|", "*2|$4|jobs|*1|$1|2|"].into_iter().enumerate() {
        converse(&client, &[(&format!("lpush jobs {number}"), ":1")]).await;
        assert_eq!(heard(&mut waiting[number]).await, expected);
    }
    assert_eq!(heard(&mut waiting[3]).await, "");
    sleep(Duration::from_secs(8)).await;
    assert_eq!(heard(&mut waiting[3]).await, "*-1|");
    converse(&client, &[("lrange taken 0 -1", "*1|$1|1"), ("exists jobs", ":0")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_entry_wakes_all_readers_of_a_stream() {
    let (client, server) = (Net::new().client(), session(None).shared.clone());
    converse(&client, &[("xadd s 1-1 a b", "$3|1-1")]).await;
    let mut readers = [
        sent(&server, &client, "xread block 0 streams s $").await,
        sent(&server, &client, "xread block 0 streams t s 0 1-1").await,
    ];
    converse(&client, &[("xadd s 2-1 c d", "$3|2-1")]).await;
    for reader in &mut readers {
        assert_eq!(heard(reader).await, "*1|*2|$1|s|*1|*2|$3|2-1|*2|$1|c|$1|d|");
    }
    assert!(heard(&mut sent(&server, &client, "blpop s 0").await).await.starts_with("-WRONGTYPE"));
}

/// A command with these words, and then so many of 100,000 bytes.
fn with_long(words: &[&str], numbers: std::ops::Range<u32>) -> String {
    let long = numbers.map(|number| format!("{number:05}{}", "x".repeat(99_995)));
    let words: Vec<_> = words
        .iter()
        .map(ToString::to_string)
        .chain(long)
        .map(|it| format!("${}\r\n{it}\r\n", it.len()))
        .collect();
    format!("*{}\r\n{}", words.len(), words.concat())
}

// With the real clock, because it does not wait for the threads on which much work is done.
#[tokio::test]
async fn a_collection_may_be_longer_than_a_message() {
    let net = Net::new();
    let client = net.client().with_deadline(roundtable_state_machine::MAX_DEADLINE);
    for (from, command) in (0..60).step_by(20).flat_map(|from| [(from, "rpush"), (from, "hset")]) {
        answers(&client, None, with_long(&[command, command], from..from + 20).as_bytes()).await;
    }
    for command in ["lrange rpush 0 -1", "hgetall hset"] {
        let said = answers(&client, None, format!("{command}\n").as_bytes()).await;
        let numbers =
            said.lines().filter(|line| line.ends_with('x')).map(|line| line[..5].parse::<u32>().unwrap());
        assert!(numbers.eq(0..60), "{command}");
    }
    let before = net.asked();
    converse(
        &client,
        &[
            ("rpush rpush a b", ":62"),
            ("rpop rpush", "$1|b"),
            ("hincrby hset n 5", ":5"),
            ("llen rpush", ":61"),
        ],
    )
    .await;
    assert_eq!(net.asked() - before, 4, "each is one request");
    converse(
        &client,
        &[
            (
                "multi\nrpush rpush c\nrpop rpush 2\nhincrbyfloat hset n 0.5\nexpire rpush 900\nexec",
                "+OK|+QUEUED|+QUEUED|+QUEUED|+QUEUED|*4|:62|*2|$1|c|$1|a|$3|5.5|:1",
            ),
            ("persist rpush", ":1"),
            ("lpop rpush 60", "-ERR the answer would be too long: ask for fewer elements"),
            (
                "rename rpush other",
                "-ERR a collection of more than 2 MiB cannot be copied or renamed: nothing was changed",
            ),
            ("llen rpush", ":60"),
            ("ltrim rpush 0 4", "+OK"),
            ("rename rpush other", "+OK"),
            ("llen other", ":5"),
        ],
    )
    .await;
    assert!(matches!(client.get("other").await, Err(Error::Refused(why)) if why.contains("holds a list")));
}

#[tokio::test(start_paused = true)]
async fn no_element_is_lost_or_taken_twice_while_requests_and_answers_are() {
    let net = Net::new();
    let jobs = (0..200).map(|job| format!("rpush jobs {job:040}\n")).collect::<Vec<_>>().concat();
    answers(&net.client_drawing(99), None, jobs.as_bytes()).await;
    net.trouble(10);
    let work = (0..4).map(async |seed| {
        let (client, mut taken) =
            (net.client_drawing(seed).with_deadline(Duration::from_secs(60)), Vec::new());
        let line = if seed % 2 == 0 { "lpop jobs\n" } else { "lmove jobs done left right\n" };
        while let Some(job) = answers(&client, None, line.as_bytes()).await.lines().nth(1) {
            taken.push(job.parse::<u32>().unwrap());
        }
        assert!(taken.is_sorted());
        taken
    });
    let mut taken = futures::future::join_all(work).await.concat();
    taken.sort_unstable();
    assert!(taken.into_iter().eq(0..200));
}

// With the real clock, as above.
#[tokio::test]
#[ignore = "slow"]
async fn a_key_that_is_named_again_and_again_takes_no_more_memory_than_an_answer() {
    let client = Net::new().client().with_deadline(roundtable_state_machine::MAX_DEADLINE);
    let long = "x".repeat(4000);
    let too_long = "-ERR the answer would be too long: ask for fewer elements";
    let lines = [
        (format!("sadd k {long}"), ":1"),
        (format!("xadd s 1-1 f {long}"), "$3|1-1"),
        (format!("sunion{}", " k".repeat(20_000)), too_long),
    ];
    converse(&client, &lines.each_ref().map(|(line, answer)| (&line[..], *answer))).await;
    let words = ["xread", "streams"]
        .into_iter()
        .chain(std::iter::repeat_n("s", 20_000))
        .chain(std::iter::repeat_n("0", 20_000));
    let said = answers(&client, None, with_long(&words.collect::<Vec<_>>(), 0..0).as_bytes()).await;
    assert_eq!(said.trim_end(), too_long);
}
