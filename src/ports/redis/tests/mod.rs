//! Conversations over a network in memory: replies to the byte, order, faults.

mod channels;
mod commits;
mod costs;
mod databases;
mod locks;
mod order;
pub(super) mod transactions;

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::commands::plan;
use super::connection;
use super::execution::PipelineStore;
use super::plan::RedisTransaction;
use super::reply::Reply;
use super::server::{Password, ServerState};
use super::session::Session;
use roundtable_client::Client;
use roundtable_client::internal::testing::{MS, Net, NodeBehaviour};
use roundtable_client::layout::Layout;
use roundtable_client::location::KeyLocation;
use roundtable_core::time::Clock;
use roundtable_wire::Refusal;

/// A buffer between client and server.
const BUFFER: usize = 1 << 20;

pub(super) fn session(password: Option<&str>) -> Session {
    let shared = Arc::new(ServerState::new(password.map(Password::new), ([127, 0, 0, 1], 6379).into(), 10));
    let address = "127.0.0.1:1".parse().unwrap();
    Session::new(shared, address, address, Clock.now())
}

/// These commands as neighbours in a pipeline.
pub(super) fn merged(lines: impl IntoIterator<Item: AsRef<str>>) -> Arc<RedisTransaction> {
    let mut session = session(None);
    let commands = lines.into_iter().map(|line| line.as_ref().split(' ').map(Into::into).collect());
    let steps = commands.map(|words| Arc::new(plan(&mut session, words, 0).unwrap()));
    Arc::new(RedisTransaction::merged(steps.collect()))
}

/// What a new connection answers to this input, until it closes.
pub(super) async fn answers(client: &Client, password: Option<&str>, input: &[u8]) -> String {
    answers_in(session(password), client, input).await
}

pub(super) async fn answers_in(session: Session, client: &Client, input: &[u8]) -> String {
    let (mut ours, theirs) = duplex(BUFFER.max(input.len()));
    ours.write_all(input).await.unwrap();
    ours.shutdown().await.unwrap();
    let served = connection::serve(theirs, session, client.clone(), CancellationToken::new());
    let mut said = Vec::new();
    let (_, read) = tokio::join!(served, ours.read_to_end(&mut said));
    read.unwrap();
    String::from_utf8(said).unwrap().replace("\r\n", "\n")
}

/// Types each line, and checks its answer; `|` stands for a line end.
pub(super) async fn converse(client: &Client, lines: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for (typed, expected) in lines {
        let said = answers(client, None, format!("{typed}\n").as_bytes()).await;
        let said = said.strip_suffix('\n').unwrap_or(&said).replace('\n', "|");
        if said != *expected {
            wrong.push(format!("{typed}: {said}, not {expected}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_is_answered_in_order_and_its_commands_travel_together() {
    let client = Net::new().client();
    answers(&client, None, b"ping\n").await;
    let start = Instant::now();
    let pipeline = (0..200).map(|key| format!("set k{key} {key}\n")).collect::<Vec<_>>().concat();
    assert_eq!(answers(&client, None, pipeline.as_bytes()).await, "+OK\n".repeat(200));
    // A request takes a millisecond.
    assert!(start.elapsed() < 10 * MS, "{:?}", start.elapsed());
    let said =
        answers(&client, None, b"get k7\nincr n\nincr n\ngetset n x\nget n\ndbsize\ndel n k7\ndbsize\n")
            .await;
    assert_eq!(said, "$1\n7\n:1\n:2\n$1\n2\n$1\nx\n:201\n:2\n:199\n");
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_of_documents_shares_its_commits() {
    let client = Net::new().client();
    let sets = (0..500).map(|key| format!("set k{key} {}\n", "x".repeat(2000))).collect::<Vec<_>>().concat();
    let start = Instant::now();
    assert_eq!(answers(&client, None, sets.as_bytes()).await, "+OK\n".repeat(500));
    // A request takes a millisecond.
    assert!(start.elapsed() < 15 * MS, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_batch_outgrows_its_socket_but_hardly_waits_for_a_client_that_stops() {
    let time_of = async |count: usize, tail: &str| {
        let set = |key| format!("*3\r\n$3\r\nSET\r\n$3\r\n{key:03}\r\n$2000\r\n{}\r\n", "x".repeat(2000));
        let input = (0..count).map(set).collect::<String>() + tail;
        let ((mut ours, theirs), client) = (duplex(30_000), Net::new().client());
        let (start, mut said) = (Instant::now(), vec![0; 5 * count]);
        let talk = async {
            ours.write_all(input.as_bytes()).await.unwrap();
            ours.read_exact(&mut said).await.unwrap();
        };
        tokio::select! {
            () = talk => assert_eq!(said, b"+OK\r\n".repeat(count)),
            ended = connection::serve(theirs, session(None), client, CancellationToken::new()) => panic!("{ended:?}"),
        }
        start.elapsed()
    };
    // A request takes a millisecond.
    let long = time_of(500, "").await;
    assert!(long < 15 * MS, "{long:?}");
    assert_eq!(time_of(10, "*3\r\n").await, time_of(10, "").await + 5 * MS);
    assert_eq!(time_of(1, "*3\r\n").await, time_of(1, "").await);
}

#[tokio::test(start_paused = true)]
async fn only_commands_that_fetch_no_values_make_long_batches() {
    let blind = ["set K V ex 9", "set K V\nexpire K 9", "hset K f V\nexpire K 9", "rpush l V\nincr n"];
    let fetching = ["append K V", "set K V get", "set K V\nget other", "del K\nset K V", "set K V\nlpop l"];
    for commands in blind.into_iter().chain(fetching) {
        let line = format!("{commands}\n").replace('V', &"x".repeat(2000));
        let input: String = (0..100).map(|key| line.replace('K', &key.to_string())).collect();
        let (client, start) = (Net::new().client(), Instant::now());
        let said = answers(&client, None, input.as_bytes()).await;
        assert!(!said.lines().any(|line| line.starts_with('-')), "{said}");
        // The input is 50 reads of the socket, and a request takes a millisecond.
        assert_eq!(start.elapsed() < 25 * MS, blind.contains(&commands), "{commands}: {:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn gets_of_one_leader_need_one_request_and_other_kinds_keep_their_error() {
    let net = Net::new();
    let client = net.client();
    answers(&client, None, b"set a 1\nset b 2\nrpush list x\n").await;
    let before = net.asked();
    assert_eq!(
        answers(&client, None, b"get a\nget none\nget b\nget a\n").await,
        "$1\n1\n$-1\n$1\n2\n$1\n1\n"
    );
    assert_eq!(net.asked() - before, 1);
    let said = answers(&client, None, b"get a\nget none\nget b\nget list\n").await;
    assert!(said.starts_with("$1\n1\n$-1\n$1\n2\n-WRONGTYPE"), "{said}");
}

#[tokio::test(start_paused = true)]
async fn commands_about_all_keys_miss_none_while_the_swarm_grows() {
    let net = Net::of(roundtable_core::id::SwarmId(7), 2);
    let client = net.client();
    let sets = (0..1500).map(|key| format!("set k{key} v\n")).collect::<Vec<_>>().concat();
    answers(&client, None, sets.as_bytes()).await;
    let (mut cursor, mut found) = ("0".to_owned(), std::collections::BTreeSet::new());
    for page in 1.. {
        let said = answers(&client, None, format!("scan {cursor} count 50\n").as_bytes()).await;
        found.extend(said.lines().filter(|line| line.starts_with('k')).map(str::to_owned));
        said.lines().nth(2).unwrap().clone_into(&mut cursor);
        match page {
            1 => net.split(),
            2 => net.grow(),
            _ if cursor == "0" => break,
            _ => {}
        }
    }
    assert_eq!(found.len(), 1500);
    for (typed, expected) in
        [("dbsize", ":1500"), ("keys k149?", "*10"), ("flushall", "+OK"), ("dbsize", ":0")]
    {
        net.split();
        let said = answers(&client, None, format!("{typed}\n").as_bytes()).await;
        assert_eq!(said.lines().next(), Some(expected), "{typed}");
    }
}

#[tokio::test(start_paused = true)]
async fn keys_with_the_same_checksum_are_flushed() {
    let [one, other] = ["{t}ue2r43xy", "{t}c54cvxdh"];
    assert_eq!(crc32c::crc32c(one.as_bytes()), crc32c::crc32c(other.as_bytes()));
    let client = Net::of(roundtable_core::id::SwarmId(7), 1).client();
    let set = format!("mset {one} v {other} v");
    converse(&client, &[(&set, "+OK"), ("flushdb", "+OK"), ("dbsize", ":0")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_cursor_beyond_the_growth_of_the_swarm_ends_the_scan() {
    let scan = format!("scan {}", 1u64 << 48);
    converse(&Net::new().client(), &[("set k v", "+OK"), (&scan, "*2|$1|0|*0")]).await;
}

#[tokio::test(start_paused = true)]
async fn a_scan_passes_over_the_keys_without_its_prefix() {
    let net = Net::new();
    let client = net.client();
    for number in 0..200 {
        client.put(format!("key:{number}"), "v").await.unwrap();
    }
    converse(&client, &[("set cart:1 v", "+OK"), ("scan 0 match cart:*", "*2|$1|0|*1|$6|cart:1")]).await;
}

#[tokio::test(start_paused = true)]
async fn clients_that_change_a_key_at_once_lose_no_change() {
    let net = Net::new();
    net.trouble(10);
    let clients: Vec<_> = (0..5).map(|seed| net.client_drawing(seed)).collect();
    let appends = "append k x\n".repeat(10);
    let said = clients.iter().map(|client| answers(client, None, appends.as_bytes()));
    let said = futures::future::join_all(said).await.concat();
    let (done, unknown) =
        (said.matches(':').count() - said.matches("unknown:").count(), said.matches("unknown").count());
    let length = answers(&net.client_drawing(9), None, b"strlen k\n").await;
    let length: usize = length.trim_start_matches(':').trim_end().parse().unwrap();
    assert!(done > 10 && (done..=done + unknown).contains(&length), "{done} {unknown} {length}");
}

#[tokio::test(start_paused = true)]
async fn clients_that_meet_at_a_hash_take_key_leases() {
    let net = Net::new();
    let server = session(None).shared.clone();
    let clients = (0..30).map(|field| {
        let store = PipelineStore::new(&net.client_drawing(field), &server);
        async move {
            for count in 1..=5 {
                let words = format!("hincrby h field{field} 1").split(' ').map(Into::into).collect();
                let plan = plan(&mut session(None), words, 0).unwrap();
                assert_eq!(store.run(plan).await, Reply::Integer(count));
            }
        }
    });
    futures::future::join_all(clients).await;
    // Without key leases, each of them would fail about as often as there are others.
    assert!(net.asked() < 5 * 150, "{}", net.asked());
}

#[tokio::test(start_paused = true)]
async fn errors_say_whether_something_changed() {
    let net = Net::new();
    let client = net.client().with_deadline(super::DEFAULT_TIMEOUT);
    converse(&client, &[("set k v", "+OK")]).await;
    net.cut(true);
    let start = Instant::now();
    let said = answers(&client, None, b"set k w\n").await;
    assert!(said.starts_with("-ERR unknown: "), "{said}");
    // Before clients give up, and send it again.
    assert!(start.elapsed() < Duration::from_secs(3));
    let said = answers(&client, None, b"del k\n").await;
    assert!(said.starts_with("-ERR unknown: "), "{said}");
    let said = answers(&client, None, b"del k l\n").await;
    assert!(said.starts_with("-ERR ") && !said.contains("partly"), "{said}");
    net.cut(false);
    for node in 1..=3 {
        net.behaviour(node, NodeBehaviour::Refusing(Refusal::NoQuorum));
    }
    for command in ["set k w", "get k", "del k l", "mget k l", "scan 0", "dbsize", "append k x"] {
        let said = answers(&client, None, format!("{command}\n").as_bytes()).await;
        assert!(
            said.starts_with("-CLUSTERDOWN no quorum") && said.ends_with("changed\n"),
            "{command}: {said}"
        );
    }
    // The rest of a pipeline does not wait as long again.
    let start = Instant::now();
    let said = answers(&client, None, "append k x\n".repeat(20).as_bytes()).await;
    assert_eq!(said.matches("nothing was changed").count(), 20, "{said}");
    assert!(start.elapsed() < Duration::from_secs(3));
    // A connection can still be set up.
    assert!(answers(&client, None, b"info\n").await.contains("redis_version:7"));
    for node in 1..=3 {
        net.behaviour(node, NodeBehaviour::Refusing(Refusal::MemoryFull));
    }
    let said = answers(&client, None, b"set k w\n").await;
    assert_eq!(said, "-OOM command not allowed when used memory > 'maxmemory'.\n");
}

#[tokio::test(start_paused = true)]
async fn without_the_password_nothing_is_read_or_written() {
    let client = Net::new().client();
    let refused = "-NOAUTH Authentication required.\n";
    let said = answers(
        &client,
        Some("secret"),
        b"set k v\nping\nauth wrong\nget k\nauth secret\nget k\nreset\nget k\n",
    )
    .await;
    let wrong = "-WRONGPASS invalid username-password pair or user is disabled.\n";
    assert_eq!(said, format!("{refused}{refused}{wrong}{refused}+OK\n$-1\n+RESET\n{refused}"));
    let said = answers(&client, Some("secret"), b"hello 3\nhello 3 auth default secret\nget k\n").await;
    assert!(
        said.starts_with("-NOAUTH HELLO must be called")
            && said.contains("\n%7\n")
            && said.ends_with("\n_\n")
    );
    let said = answers(&client, Some("secret"), b"*2\r\n$4\r\nAUTH\r\n$99999\r\n").await;
    assert_eq!(said, "-ERR Protocol error: unauthenticated bulk length\n");
}

#[tokio::test(start_paused = true)]
async fn no_word_is_the_password_of_a_stranger() {
    let client = Net::new().client();
    let mut stranger = session(None);
    stranger.is_stranger = true;
    let input = b"set k v\nauth x\nauth default x\nhello 3\nhello 3 auth default x\nflushall\n";
    let said = answers_in(stranger, &client, input).await;
    let is_refusal = |line: &&str| line.starts_with("-NOAUTH ") && line.ends_with("--redis-all-accounts.");
    assert_eq!(said.lines().filter(is_refusal).count(), 6, "{said}");
    assert_eq!(answers(&client, None, b"auth default x\nget k\n").await, "+OK\n$-1\n");
}

#[tokio::test(start_paused = true)]
async fn a_web_page_cannot_send_commands() {
    let client = Net::new().client();
    for request in
        ["POST / HTTP/1.1\r\n\r\nset k v\r\n", "GET / HTTP/1.1\r\nHost: localhost:6379\r\n\r\nset k v\r\n"]
    {
        assert_eq!(answers(&client, None, request.as_bytes()).await, "");
    }
    assert_eq!(client.get("k").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn what_a_stopping_server_has_read_is_answered() {
    let client = Net::new().client();
    let (mut ours, theirs) = duplex(BUFFER);
    let stop = CancellationToken::new();
    ours.write_all(b"set k v\nget k\nset unfinis").await.unwrap();
    let served = connection::serve(theirs, session(None), client.clone(), stop.clone());
    let mut said = String::new();
    let talk = async {
        // The command is on its way to a node.
        tokio::time::sleep(Duration::from_micros(500)).await;
        stop.cancel();
        ours.read_to_string(&mut said).await.unwrap();
    };
    let (served, ()) = tokio::join!(served, talk);
    served.unwrap();
    assert_eq!(said, "+OK\r\n$1\r\nv\r\n");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_its_answers_is_cut_off() {
    let client = Net::new().client();
    client.put("k", vec![b'x'; 10_000]).await.unwrap();
    let (mut ours, theirs): (DuplexStream, DuplexStream) = duplex(1000);
    ours.write_all(b"get k\n").await.unwrap();
    let served = connection::serve(theirs, session(None), client.clone(), CancellationToken::new());
    assert_eq!(served.await.unwrap_err().kind(), std::io::ErrorKind::TimedOut);
}

/// redis-py writes a whole pipeline, however long, before it reads the first answer.
#[tokio::test(start_paused = true)]
async fn a_pipeline_may_be_longer_than_the_network_holds() {
    const COMMANDS: usize = 5_000;
    let client = Net::new().client();
    let (ours, theirs) = duplex(1000);
    let (mut reader, mut writer) = tokio::io::split(ours);
    let served = connection::serve(theirs, session(None), client.clone(), CancellationToken::new());
    let talk = async {
        writer.write_all("incr n\n".repeat(COMMANDS).as_bytes()).await.unwrap();
        writer.shutdown().await.unwrap();
        let mut said = String::new();
        reader.read_to_string(&mut said).await.unwrap();
        said
    };
    let (served, said) = tokio::join!(served, talk);
    served.unwrap();
    assert!(said.ends_with(&format!("\r\n:{COMMANDS}\r\n")));
}

#[tokio::test(start_paused = true)]
async fn an_answer_does_not_wait_for_a_slow_command_behind_it() {
    let net = Net::new();
    let client = net.client();
    converse(&client, &[("set k v", "+OK")]).await;
    net.stuck(
        KeyLocation::of(b"slow", &client.view().await.unwrap(), &Layout::default()).unwrap().partition.0,
    );
    let (mut ours, theirs) = duplex(BUFFER);
    let served = connection::serve(theirs, session(None), client.clone(), CancellationToken::new());
    let talk = async {
        let start = Instant::now();
        ours.write_all(b"get k\nset slow v\n").await.unwrap();
        let mut said = [0; 7];
        ours.read_exact(&mut said).await.unwrap();
        assert_eq!(&said, b"$1\r\nv\r\n");
        assert!(start.elapsed() < Duration::from_secs(1));
        drop(ours);
    };
    let (_, ()) = tokio::join!(served, talk);
}

#[tokio::test(start_paused = true)]
async fn who_does_not_give_the_password_is_not_waited_for() {
    let client = Net::new().client();
    let (mut ours, theirs) = duplex(BUFFER);
    let served = connection::serve(theirs, session(Some("secret")), client, CancellationToken::new());
    let mut said = Vec::new();
    let (served, read) = tokio::join!(served, ours.read_to_end(&mut said));
    served.unwrap();
    assert_eq!((read.unwrap(), said), (0, Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn a_scan_goes_on_behind_any_member_while_keys_come_and_go() {
    let net = Net::new();
    let client = net.client();
    for key in 0..6_000 {
        client.put(format!("key:{key}"), "v").await.unwrap();
    }
    let (mut cursor, mut found, mut pages) = ("0".to_owned(), std::collections::BTreeSet::new(), 0);
    loop {
        let member = net.client_drawing(pages);
        let said = answers(&member, None, format!("scan {cursor} match key:* count 100\n").as_bytes()).await;
        let mut lines = said.lines().filter(|line| !line.starts_with(['*', '$']));
        cursor = lines.next().unwrap().to_owned();
        found.extend(lines.map(str::to_owned));
        client.put(format!("other:{pages}"), "v").await.unwrap();
        client.delete(format!("other:{}", pages / 2)).await.unwrap();
        pages += 1;
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found.len(), 6_000);
    assert!(pages > 8, "{pages}");
}

#[tokio::test(start_paused = true)]
async fn a_malformed_exec_ends_its_transaction_and_each_trim_breaks_a_watch() {
    let client = Net::new().client();
    let aborted = "-EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command";
    converse(&client, &[("multi", "+OK"), ("exec now", aborted), ("set a 1", "+OK")]).await;
    converse(&client, &[("client no-evict ON", "+OK"), ("client no-evict sometimes", "-ERR syntax error")])
        .await;
    let large = format!("rpush large{}", " element".repeat(1000));
    converse(&client, &[("rpush small a b", ":2"), (&large, ":1000")]).await;
    for (key, changes) in [("small", true), ("large", true), ("none", false)] {
        // Alone, and in a transaction that must read the list.
        for trim in [format!("ltrim {key} 0 -1"), format!("multi\r\nllen {key}\r\nltrim {key} 0 -1\r\nexec")]
        {
            let version =
                async || client.internal().get_any(key.as_bytes()).await.unwrap().map(|entry| entry.version);
            let before = version().await;
            answers(&client, None, format!("{trim}\r\n").as_bytes()).await;
            assert_eq!(version().await != before, changes, "{trim}");
        }
    }
}
