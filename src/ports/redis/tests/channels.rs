//! Conversations about channels, over two servers of one swarm.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::locks::answer;
use crate::redis::connection;
use crate::redis::server::ServerState;
use crate::redis::session::Session;
use roundtable_client::Client;
use roundtable_client::internal::testing::Net;
use roundtable_core::time::Timestamp;
use roundtable_net::Rpc as _;
use roundtable_net::future::boxed;
use roundtable_node::internal::testing::net_with_mailboxes;
use roundtable_wire::Request;

/// A server and the tasks of its connections.
pub(super) struct Server {
    client: Client,
    shared: Arc<ServerState>,
    tasks: JoinSet<()>,
}

impl Server {
    pub(super) fn start(client: Client) -> Self {
        let shared = Arc::new(ServerState::new(None, ([127, 0, 0, 1], 6379).into(), 10));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&shared).run(client.clone()));
        Self { client, shared, tasks }
    }

    pub(super) fn connect(&mut self) -> DuplexStream {
        let (ours, theirs) = duplex(1 << 16);
        let address = "127.0.0.1:1".parse().unwrap();
        let session = Session::new(Arc::clone(&self.shared), address, address, Timestamp::ZERO);
        let served = connection::serve(theirs, session, self.client.clone(), CancellationToken::new());
        self.tasks.spawn(async move { drop(served.await) });
        ours
    }
}

/// Sends a line, and expects this answer.
async fn talk(stream: &mut DuplexStream, line: &str, expected: &str) {
    stream.write_all(format!("{line}\n").as_bytes()).await.unwrap();
    expect(stream, expected).await;
}

async fn expect(stream: &mut DuplexStream, expected: &str) {
    assert_eq!(answer(stream, expected.matches('|').count()).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_message_reaches_all_who_listen_at_any_server() {
    let net = net_with_mailboxes();
    let (mut here, mut there) = (Server::start(net.client_drawing(1)), Server::start(net.client_drawing(2)));
    let (mut one, mut two, mut publisher) = (here.connect(), there.connect(), there.connect());
    talk(&mut publisher, "publish news early", ":0|").await;
    talk(&mut one, "subscribe news other", "*3|$9|subscribe|$4|news|:1|*3|$9|subscribe|$5|other|:2|").await;
    two.write_all(b"hello 3\n").await.unwrap();
    assert!(answer(&mut two, 26).await.ends_with("|$7|modules|*0|"));
    talk(&mut two, "psubscribe n*", ">3|$10|psubscribe|$2|n*|:1|").await;
    talk(&mut publisher, "publish news hi", ":2|").await;
    expect(&mut one, "*3|$7|message|$4|news|$2|hi|").await;
    expect(&mut two, ">4|$8|pmessage|$2|n*|$4|news|$2|hi|").await;
    // All of one publisher, in their order.
    for number in 0..9 {
        publisher.write_all(format!("publish news {number}\n").as_bytes()).await.unwrap();
    }
    expect(&mut publisher, &":2|".repeat(9)).await;
    for number in 0..9 {
        expect(&mut one, &format!("*3|$7|message|$4|news|$1|{number}|")).await;
        expect(&mut two, &format!(">4|$8|pmessage|$2|n*|$4|news|$1|{number}|")).await;
    }
    let listens = "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context|";
    one.write_all(b"get k\n").await.unwrap();
    assert_eq!(answer(&mut one, 1).await, listens);
    talk(&mut one, "ping", "*2|$4|pong|$0||").await;
    talk(&mut one, "unsubscribe", "*3|$11|unsubscribe|$4|news|:1|*3|$11|unsubscribe|$5|other|:0|").await;
    talk(&mut one, "unsubscribe", "*3|$11|unsubscribe|$-1|:0|").await;
    talk(&mut one, "get k", "$-1|").await;
    // Channels of shards have names of their own.
    talk(&mut two, "ssubscribe news", ">3|$10|ssubscribe|$4|news|:1|").await;
    talk(&mut publisher, "spublish news s", ":1|").await;
    expect(&mut two, ">3|$8|smessage|$4|news|$1|s|").await;
    // With the new protocol, everything else goes on.
    talk(&mut two, "get k", "_|").await;
}

#[tokio::test(start_paused = true)]
async fn a_server_counts_its_clients() {
    let mut server = Server::start(net_with_mailboxes().client());
    let (mut one, mut two) = (server.connect(), server.connect());
    talk(&mut one, "subscribe a", "*3|$9|subscribe|$1|a|:1|").await;
    talk(&mut one, "psubscribe a*", "*3|$10|psubscribe|$2|a*|:2|").await;
    talk(&mut two, "pubsub channels", "*1|$1|a|").await;
    talk(&mut two, "pubsub channels b*", "*0|").await;
    talk(&mut two, "pubsub numsub a b", "*4|$1|a|:1|$1|b|:0|").await;
    talk(&mut two, "pubsub numpat", ":1|").await;
    two.write_all(b"pubsub numpat x\n").await.unwrap();
    let wrong = "-ERR wrong number of arguments for 'pubsub|numpat' command|";
    assert_eq!(answer(&mut two, 1).await, wrong);
    drop(one);
    sleep(Duration::from_millis(10)).await;
    talk(&mut two, "pubsub numpat", ":0|").await;
}

#[tokio::test(start_paused = true)]
async fn a_server_counts_the_clients_of_others_until_they_are_gone() {
    let net = net_with_mailboxes();
    let [mut here, mut there, mut third] = [1, 2, 3].map(|seed| Server::start(net.client_drawing(seed)));
    let (mut asker, mut one, mut two) = (here.connect(), there.connect(), third.connect());
    for listener in [&mut one, &mut two] {
        talk(listener, "subscribe a", "*3|$9|subscribe|$1|a|:1|").await;
        talk(listener, "psubscribe a*", "*3|$10|psubscribe|$2|a*|:2|").await;
    }
    talk(&mut asker, "pubsub numsub b a", "*4|$1|b|:0|$1|a|:2|").await;
    talk(&mut asker, "pubsub channels", "*1|$1|a|").await;
    talk(&mut asker, "pubsub numpat", ":1|").await;
    talk(&mut one, "unsubscribe a", "*3|$11|unsubscribe|$1|a|:1|").await;
    talk(&mut asker, "publish a x", ":3|").await;
    talk(&mut asker, "spublish a x", ":0|").await;
    // More than one request holds.
    let many: Vec<_> = (0..600).map(|number| format!("p{number}")).collect();
    let mut listener = there.connect();
    listener.write_all(format!("psubscribe {}\n", many.join(" ")).as_bytes()).await.unwrap();
    answer(&mut listener, 6 * 600).await;
    talk(&mut asker, "pubsub numpat", ":601|").await;
    // It crashes.
    drop(third);
    sleep(Duration::from_secs(6)).await;
    talk(&mut asker, "publish a x", ":1|").await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn only_those_who_listen_to_keys_wait_for_their_events() {
    // Nobody tells this server about keys, so who waits for that waits until it is too long.
    let mut server = Server::start(net_with_mailboxes().client());
    let (mut one, mut two) = (server.connect(), server.connect());
    let mut start = Instant::now();
    let mut took = || std::mem::replace(&mut start, Instant::now()).elapsed() >= Duration::from_secs(1);
    talk(&mut one, "subscribe __keyevent@0__:del", "*3|$9|subscribe|$18|__keyevent@0__:del|:1|").await;
    assert!(took());
    talk(&mut two, "config set notify-keyspace-events KEA", "+OK|").await;
    assert!(took());
    talk(&mut one, "subscribe news", "*3|$9|subscribe|$4|news|:2|").await;
    assert!(!took());
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_transaction_are_sent_after_it() {
    let mut server = Server::start(net_with_mailboxes().client());
    let (mut one, mut two) = (server.connect(), server.connect());
    talk(&mut one, "subscribe a", "*3|$9|subscribe|$1|a|:1|").await;
    talk(&mut two, "multi", "+OK|").await;
    talk(&mut two, "set k v", "+QUEUED|").await;
    talk(&mut two, "publish a k", "+QUEUED|").await;
    talk(&mut two, "exec", "*2|+OK|:1|").await;
    expect(&mut one, "*3|$7|message|$1|a|$1|k|").await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_client_that_does_not_read_its_messages_is_cut_off() {
    let mut server = Server::start(net_with_mailboxes().client());
    let (mut slow, mut publisher) = (server.connect(), server.connect());
    talk(&mut slow, "subscribe a", "*3|$9|subscribe|$1|a|:1|").await;
    let long = "x".repeat(60_000);
    let mut sent = 0;
    loop {
        publisher.write_all(format!("publish a {long}\n").as_bytes()).await.unwrap();
        sent += 1;
        match answer(&mut publisher, 1).await.as_str() {
            ":1|" => assert!(sent < 1000),
            ":0|" => break,
            other => panic!("{other}"),
        }
    }
    // 32 MiB wait for it.
    assert!(sent > 500, "{sent}");
}

/// Whether the server closes the connection, after any messages, instead of falling silent.
async fn is_closed(stream: &mut DuplexStream) -> bool {
    timeout(Duration::from_secs(5), tokio::io::copy(stream, &mut tokio::io::sink())).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn only_the_subscribers_of_a_channel_that_lost_messages_are_cut_off() {
    let net = net_with_mailboxes();
    let mut server = Server::start(net.client_drawing(1));
    let (mut named, mut pattern, mut other) = (server.connect(), server.connect(), server.connect());
    talk(&mut named, "subscribe news", "*3|$9|subscribe|$4|news|:1|").await;
    talk(&mut pattern, "psubscribe n*", "*3|$10|psubscribe|$2|n*|:1|").await;
    talk(&mut other, "subscribe other", "*3|$9|subscribe|$5|other|:1|").await;
    let publisher = net.client_drawing(2);
    // A mailbox holds 16 MiB, and these arrive at once.
    let burst = (0..50).map(|_| publisher.publish("news", vec![0; 500_000]));
    futures::future::try_join_all(burst).await.unwrap();
    publisher.publish("other", "hi").await.unwrap();
    assert!(is_closed(&mut named).await && is_closed(&mut pattern).await);
    expect(&mut other, "*3|$7|message|$5|other|$2|hi|").await;
    assert!(!is_closed(&mut other).await);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_is_cut_off_after_an_outage_only_if_its_messages_have_expired() {
    let (is_linked, link) = watch::channel(true);
    let members = net_with_mailboxes().client();
    let net = Net::new().with_channels(move |to, request| {
        let (members, mut link) = (members.clone(), link.clone());
        boxed(async move {
            link.wait_for(|is_linked| *is_linked).await.unwrap();
            members
                .internal()
                .rpc()
                .call(to, Request::Channels(request), Duration::from_secs(60))
                .await
                .unwrap()
        })
    });
    let mut server = Server::start(net.client());
    let (mut subscriber, mut sentinel) = (server.connect(), server.connect());
    talk(&mut subscriber, "subscribe news", "*3|$9|subscribe|$4|news|:1|").await;
    talk(&mut sentinel, "subscribe +switch-master", "*3|$9|subscribe|$14|+switch-master|:1|").await;
    for (seconds, has_expired) in [(5, false), (60, true)] {
        is_linked.send_replace(false);
        sleep(Duration::from_secs(seconds)).await;
        is_linked.send_replace(true);
        assert_eq!(is_closed(&mut subscriber).await, has_expired, "{seconds} s");
        assert!(!is_closed(&mut sentinel).await);
    }
}
