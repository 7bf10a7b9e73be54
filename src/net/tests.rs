//! Tests with several networks in one process, on loopback, with ports that the system chooses.

use std::io::{Read, Write};
use std::net::TcpStream;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, mpsc};

use super::*;
use crate::Rpc;
use crate::discovery::address_book::AddressBook;
use roundtable_core::access::Secret;
use roundtable_core::id::{NodeId, PartitionId, SessionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::sync::lock;
use roundtable_state_machine::{Operation, Origin};
use roundtable_wire::{PROTOCOL_VERSION, Refusal, Request, Response, RpcError};

/// Time limit for everything that must happen. Only a failing test waits that long.
const SOON: Duration = Duration::from_secs(120);
/// Timeout of calls that should succeed.
const CALL: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Seen {
    Up { node: NodeId, inbound: bool },
    Down { node: NodeId, reason: String },
    Message(Bytes),
}

/// Echoes requests, or holds them, and keeps messages unhandled; records everything else.
struct Handler {
    seen: mpsc::Sender<Seen>,
    holds: bool,
    held: Mutex<Vec<Responder>>,
    unhandled: Mutex<Vec<Unhandled>>,
    holding: Notify,
}

impl Inbound for Handler {
    fn link_up(&self, link: &LinkInfo) {
        let _ = self.seen.try_send(Seen::Up { node: link.node, inbound: link.inbound });
    }

    fn link_down(&self, node: NodeId, reason: &str) {
        let _ = self.seen.try_send(Seen::Down { node, reason: reason.to_owned() });
    }

    fn request(&self, _: NodeId, body: Bytes, respond: Responder, _: Unhandled) {
        if self.holds {
            lock(&self.held).push(respond);
            self.holding.notify_one();
        } else {
            respond.send(body.to_vec());
        }
    }

    fn message(&self, _: NodeId, body: Bytes, unhandled: Unhandled) {
        if self.holds {
            lock(&self.unhandled).push(unhandled);
        }
        let _ = self.seen.try_send(Seen::Message(body));
    }
}

/// A network under test.
struct Peer {
    net: Net,
    handler: Arc<Handler>,
    seen: mpsc::Receiver<Seen>,
    events: mpsc::Receiver<NetEvent>,
}

fn config() -> NetConfig {
    NetConfig {
        listen: vec!["127.0.0.1".into()],
        port: PortPolicy::Exact(0),
        ..NetConfig::new(Identity::generate(), "test")
    }
}

/// Two configurations, ordered by node id.
fn two_configs() -> (NetConfig, NetConfig) {
    let (a, b) = (config(), config());
    if a.identity.node_id() < b.identity.node_id() { (a, b) } else { (b, a) }
}

async fn start_with(config: NetConfig, holds: bool) -> Peer {
    let (sender, seen) = mpsc::channel(100_000);
    let handler = Handler {
        seen: sender,
        holds,
        held: Mutex::default(),
        unhandled: Mutex::default(),
        holding: Notify::new(),
    };
    let handler = Arc::new(handler);
    let (net, events) = Net::start(config, handler.clone()).await.unwrap();
    Peer { net, handler, seen, events }
}

async fn start(config: NetConfig) -> Peer {
    start_with(config, false).await
}

impl Peer {
    fn id(&self) -> NodeId {
        self.net.node_id()
    }

    fn address(&self) -> String {
        self.net.listen_addresses()[0].clone()
    }

    fn port(&self) -> u16 {
        self.address().rsplit('/').next().unwrap().parse().unwrap()
    }

    async fn next(&mut self) -> Seen {
        tokio::time::timeout(SOON, self.seen.recv()).await.expect("nothing was seen").unwrap()
    }

    async fn until_up(&mut self, expected: NodeId) {
        match self.next().await {
            Seen::Up { node, .. } => assert_eq!(node, expected),
            other => panic!("{other:?}"),
        }
    }

    async fn until_down(&mut self, expected: NodeId) -> String {
        match self.next().await {
            Seen::Down { node, reason } => {
                assert_eq!(node, expected);
                reason
            }
            other => panic!("{other:?}"),
        }
    }

    /// The next event, except new listen addresses.
    async fn any_event(&mut self) -> NetEvent {
        loop {
            let event = tokio::time::timeout(SOON, self.events.recv()).await.expect("no event").unwrap();
            if !matches!(event, NetEvent::NewListenAddress(_)) {
                return event;
            }
        }
    }

    /// The next event for users.
    async fn event(&mut self) -> NetEvent {
        loop {
            let event = self.any_event().await;
            if !matches!(
                event,
                NetEvent::PortClosed { .. }
                    | NetEvent::Answered { .. }
                    | NetEvent::NotLinked { .. }
                    | NetEvent::ReachedItself
                    | NetEvent::Rival { .. }
            ) {
                return event;
            }
        }
    }

    async fn refusal(&mut self) -> String {
        match self.event().await {
            NetEvent::Refused { reason, .. } => reason,
            other => panic!("{other:?}"),
        }
    }

    /// Waits until `count` requests are held.
    async fn until_holding(&self, count: usize) {
        let wait = async {
            loop {
                let holding = self.handler.holding.notified();
                if lock(&self.handler.held).len() >= count {
                    return;
                }
                holding.await;
            }
        };
        tokio::time::timeout(SOON, wait).await.expect("requests arrive");
    }
}

/// Lets `a` dial `b`.
async fn link(a: &mut Peer, b: &mut Peer) {
    a.net.dial(&b.address()).unwrap();
    a.until_up(b.id()).await;
    b.until_up(a.id()).await;
}

async fn linked_pair() -> (Peer, Peer) {
    let (mut a, mut b) = (start(config()).await, start(config()).await);
    link(&mut a, &mut b).await;
    (a, b)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dial_ends_in_a_link_that_both_see() {
    let (mut a, b) = linked_pair().await;
    let address = b.address();
    assert_eq!(a.event().await, NetEvent::Reached { address: address.clone(), node: b.id() });
    let links = a.net.links();
    assert_eq!(links.len(), 1);
    assert_eq!((links[0].node, links[0].inbound, &links[0].address), (b.id(), false, &address));
    assert!(b.net.links()[0].inbound);
    assert_eq!(Rpc::linked(&a.net), [b.id()]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_calls_in_flight_get_their_own_answers() {
    let (a, b) = linked_pair().await;
    let mut calls = tokio::task::JoinSet::new();
    for caller in 0..100u32 {
        let (net, to) = (a.net.clone(), b.id());
        calls.spawn(async move {
            let calls = (0..100u32).map(|i| {
                let body = format!("{caller} {i}").into_bytes();
                let net = &net;
                async move { assert_eq!(net.call(to, body.clone(), CALL).await.unwrap(), body) }
            });
            futures::future::join_all(calls).await;
        });
    }
    while let Some(done) = calls.join_next().await {
        done.unwrap();
    }
    assert_eq!(a.net.link(b.id()).unwrap().pending_calls(), 0);
    let large = vec![7; roundtable_core::codec::MAX_MESSAGE_BYTES];
    assert_eq!(a.net.call(b.id(), large.clone(), CALL).await.unwrap(), large);
    let too_large = vec![7; roundtable_core::codec::MAX_MESSAGE_BYTES + 1];
    assert!(matches!(a.net.call(b.id(), too_large, CALL).await, Err(CallError::NotSent(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_handler_pauses_the_reader() {
    let (a, mut b) = (start(config()).await, start_with(config(), true).await);
    a.net.dial(&b.address()).unwrap();
    b.until_up(a.id()).await;
    while !a.net.is_linked(b.id()) {
        tokio::task::yield_now().await;
    }
    for _ in 0..1_000 {
        a.net.send(b.id(), b"more").unwrap();
    }
    for _ in 0..256 {
        assert_eq!(b.next().await, Seen::Message(b"more".as_slice().into()));
    }
    assert!(tokio::time::timeout(Duration::from_millis(50), b.seen.recv()).await.is_err());
    let one_is_handled = lock(&b.handler.unhandled).pop();
    drop(one_is_handled);
    // Earlier messages may have been dropped; later ones arrive.
    while b.seen.is_empty() {
        let _ = a.net.send(b.id(), b"more");
        tokio::task::yield_now().await;
    }
    assert_eq!(b.next().await, Seen::Message(b"more".as_slice().into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_arrive_in_order() {
    let (a, mut b) = linked_pair().await;
    for i in 0..20_000u32 {
        a.net.send(b.id(), i.to_le_bytes()).unwrap();
    }
    for i in 0..20_000u32 {
        assert_eq!(b.next().await, Seen::Message(i.to_le_bytes().to_vec().into()));
    }
    assert_eq!(a.net.send(a.id(), Vec::new()), Err(SendError::NoLink));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_refuses_messages() {
    let (a, b) = linked_pair().await;
    let large = vec![0; roundtable_core::codec::MAX_MESSAGE_BYTES];
    // Faster than any link can send them: there is no await in between.
    let sent: Vec<_> = (0..1000).map(|_| a.net.send(b.id(), large.clone())).collect();
    assert_eq!(sent[0], Ok(()));
    assert!(sent.contains(&Err(SendError::Full)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_secret_or_name_is_refused_and_reported_by_both() {
    let secret = Some(Secret::random());
    let ours = NetConfig { secret, ..config() };
    let others = [
        NetConfig { secret: Some(Secret::random()), ..config() },
        config(),
        NetConfig { secret: ours.secret.clone(), swarm_name: "other".into(), ..config() },
    ];
    for other in others {
        let mut a = start(ours.clone()).await;
        let mut b = start(other).await;
        a.net.dial(&b.address()).unwrap();
        assert!(a.refusal().await.contains("another secret or swarm name"));
        assert!(b.refusal().await.contains("another secret or swarm name"));
        assert!(a.net.links().is_empty() && b.net.links().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_protocol_version_is_refused_and_reported_by_both() {
    let mut a = start(config()).await;
    let mut b = start(NetConfig { protocol_version: 77, ..config() }).await;
    a.net.dial(&b.address()).unwrap();
    let ours = PROTOCOL_VERSION;
    assert_eq!(
        a.refusal().await,
        format!("it speaks protocol version 77, this program speaks version {ours}")
    );
    assert_eq!(
        b.refusal().await,
        format!("it speaks protocol version {ours}, this program speaks version 77")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_learns_why_it_is_refused() {
    let secret = Secret::random();
    let other_version =
        format!("it speaks protocol version 77, this program speaks version {PROTOCOL_VERSION}");
    for (theirs, protocol_version, reason) in [
        (Secret::random(), PROTOCOL_VERSION, STRANGER),
        // It passes the handshake, and fails at the proof.
        (
            secret.sibling([1; 16]),
            PROTOCOL_VERSION,
            "it has another secret, or doesn't know this ticket. After a restore without --tickets, get a new one",
        ),
        (secret.clone(), 77, &other_version),
    ] {
        let mut node = start(NetConfig { secret: Some(theirs), protocol_version, ..config() }).await;
        let mut client = start(NetConfig { secret: Some(secret.clone()), ..client_config() }).await;
        client.net.dial(&node.address()).unwrap();
        assert_eq!(client.refusal().await, reason);
        assert!(client.seen.try_recv().is_err() && node.seen.try_recv().is_err(), "there was a link");
    }
}

/// The level of a later release.
const NEXT_LEVEL: Level = Level(Level::LATEST.get() + 1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_has_the_level_of_the_older_binary_and_carries_no_request_above_it() {
    let later = || start(NetConfig { level: NEXT_LEVEL, ..config() });
    let (mut new, mut newer) = (later().await, later().await);
    let old = start(NetConfig { level: Level::FLOOR, ..config() }).await;
    new.net.dial(&old.address()).unwrap();
    new.until_up(old.id()).await;
    old.net.dial(&newer.address()).unwrap();
    newer.until_up(old.id()).await;
    new.net.dial(&newer.address()).unwrap();
    new.until_up(newer.id()).await;
    let level = |of: &Peer, with: &Peer| of.net.link(with.id()).unwrap().info().level;
    assert_eq!(
        [level(&new, &old), level(&newer, &old), level(&new, &newer)],
        [Level::FLOOR, Level::FLOOR, NEXT_LEVEL]
    );
    let mut client = start(NetConfig { level: NEXT_LEVEL, ..client_config() }).await;
    client.net.dial(&old.address()).unwrap();
    client.until_up(old.id()).await;
    assert_eq!(level(&client, &old), Level::FLOOR);
    let raise = Request::Write {
        swarm: SwarmId(1),
        partition: PartitionId(0),
        origin: Origin { session: SessionId(1), sequence: 1, settled_below: 0 },
        turn: 0,
        operation: Operation::RaiseLevel { to: NEXT_LEVEL },
        forwarded: false,
    };
    let refused = Rpc::call(&new.net, old.id(), raise, SOON).await;
    assert_eq!(refused, Ok(Response::Refused(Refusal::Unfinished)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_finished_node_takes_older_clients_and_tells_older_members_that_the_versions_differ() {
    let mut finished = start(NetConfig { level: NEXT_LEVEL, ..config() }).await;
    finished.net.require(NEXT_LEVEL);
    let mut member = start(NetConfig { level: Level::FLOOR, ..config() }).await;
    member.net.dial(&finished.address()).unwrap();
    let levels = format!("one has level {}, and the other's swarm is at level {NEXT_LEVEL}", Level::FLOOR);
    assert!(member.refusal().await.contains(&levels));
    assert!(finished.refusal().await.contains("the versions of the two programs differ"));
    let client = start(NetConfig { level: Level::FLOOR, role: Role::Client, ..config() }).await;
    client.net.dial(&finished.address()).unwrap();
    finished.until_up(client.id()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_link_is_below_the_floor() {
    for role in [Role::Member, Role::Client] {
        let older =
            [NetConfig { level: Level::SIX, ..config() }, NetConfig { protocol_version: 15, ..config() }];
        for older in older {
            let (mut new, old) = (start(NetConfig { role, ..config() }).await, start(older).await);
            new.net.dial(&old.address()).unwrap();
            assert_eq!(new.refusal().await, TOO_OLD);
        }
    }
    let mut new = start(config()).await;
    let client = start(NetConfig { level: Level::SIX, ..client_config() }).await;
    client.net.dial(&new.address()).unwrap();
    assert!(new.refusal().await.contains(TOO_OLD));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_on_the_port_is_ignored() {
    let (mut a, mut b) = (start(config()).await, start(config()).await);
    let garbage = [
        b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
        vec![0xff; 100_000],
        u32::MAX.to_le_bytes().to_vec(),
        [b"\x13/multistream/1.0.0\n\x07/noise\n".to_vec(), vec![0xff; 70_000]].concat(),
    ];
    let port = b.port();
    let attack = tokio::task::spawn_blocking(move || {
        for bytes in garbage {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
            // The other end may hang up early.
            let _ = stream.write_all(&bytes);
            let _ = stream.shutdown(std::net::Shutdown::Write);
            let _ = stream.read_to_end(&mut Vec::new());
        }
    });
    attack.await.unwrap();
    assert!(matches!(b.event().await, NetEvent::Refused { .. }));
    link(&mut a, &mut b).await;
    assert_eq!(a.net.call(b.id(), b"still here".to_vec(), CALL).await.unwrap(), "still here");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_process_and_a_closed_port_are_reported_differently() {
    for dialer in [config(), client_config()] {
        dial_a_foreign_process_then_a_closed_port(start(dialer).await).await;
    }
}

async fn dial_a_foreign_process_then_a_closed_port(mut a: Peer) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let http = async {
        use tokio::io::AsyncWriteExt;
        let mut open = Vec::new();
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nno\r\n").await;
            open.push(stream);
        }
    };
    a.net.dial(&address.to_string()).unwrap();
    tokio::select! {
        reason = a.refusal() => assert_eq!(reason, "the program there is not Roundtable"),
        () = http => {}
    }
    drop(listener);
    match a.event().await {
        NetEvent::DialFailed { reason, .. } => {
            assert!(reason.contains("connection refused"), "{reason}");
            assert_eq!(a.net.dial_failure(), Some(Cause::NotRoundtable), "the more helpful of the two");
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_hangs_up_in_the_handshake_is_busy() {
    for dialer in [config(), client_config()] {
        dial_a_node_that_hangs_up(start(dialer).await).await;
    }
}

async fn dial_a_node_that_hangs_up(mut a: Peer) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = Identity::generate().node_id();
    a.net.request_link(node, vec![listener.local_addr().unwrap().to_string()]);
    let (connection, _) = listener.accept().await.unwrap();
    assert_eq!(a.any_event().await, NetEvent::Answered { node }, "before the handshake ends");
    drop(connection);
    match a.any_event().await {
        NetEvent::Busy { node: found, reason, is_proven: false, .. } => {
            assert_eq!((found, &*reason), (node, "it closed the connection in the handshake"));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(a.any_event().await, NetEvent::NotLinked { node });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_unanswered_requests_are_refused() {
    let mut a = start(config()).await;
    let mut b = start_with(config(), true).await;
    link(&mut a, &mut b).await;
    let limit = 4096;
    let held: Vec<_> = (0..limit)
        .map(|_| {
            let (net, to) = (a.net.clone(), b.id());
            async move { net.call(to, Vec::new(), CALL).await }
        })
        .collect();
    let mut calls = tokio::task::JoinSet::new();
    for call in held {
        calls.spawn(call);
    }
    b.until_holding(limit).await;
    assert_eq!(a.net.call(b.id(), Vec::new(), CALL).await, Err(CallError::NotSent("the node is overloaded")));
    let mut held = std::mem::take(&mut *lock(&b.handler.held));
    drop(held.pop());
    for respond in held {
        respond.send(b"late".to_vec());
    }
    let mut lost = 0;
    while let Some(outcome) = calls.join_next().await {
        match outcome.unwrap() {
            Ok(body) => assert_eq!(body, "late"),
            Err(CallError::Lost(_)) => lost += 1,
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(lost, 1, "the one whose responder was dropped");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_peer_fails_its_pending_calls() {
    let mut a = start(config()).await;
    let mut b = start_with(config(), true).await;
    link(&mut a, &mut b).await;
    let (net, id) = (a.net.clone(), b.id());
    let mut calls = tokio::task::JoinSet::new();
    calls.spawn(async move { net.call(id, Vec::new(), CALL).await });
    b.until_holding(1).await;
    drop(b);
    assert_eq!(calls.join_next().await.unwrap().unwrap(), Err(CallError::Lost(RpcError::HUNG_UP)));
    a.until_down(id).await;
    assert!(!a.net.is_linked(id));
    assert_eq!(a.net.call(id, Vec::new(), CALL).await, Err(CallError::NotSent("no link")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_abandoned_call_is_removed() {
    let mut a = start(config()).await;
    let mut b = start_with(config(), true).await;
    link(&mut a, &mut b).await;
    let call = a.net.call(b.id(), Vec::new(), Duration::from_millis(20));
    assert_eq!(call.await, Err(CallError::Lost("timed out")));
    let call = a.net.call(b.id(), Vec::new(), CALL);
    tokio::select! {
        _ = call => panic!("there was no answer"),
        () = b.until_holding(2) => {}
    }
    assert_eq!(a.net.link(b.id()).unwrap().pending_calls(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_dials_end_in_one_link_that_both_keep() {
    for _ in 0..10 {
        let (mut a, mut b) = (start(config()).await, start(config()).await);
        a.net.dial(&b.address()).unwrap();
        b.net.dial(&a.address()).unwrap();
        a.until_up(b.id()).await;
        b.until_up(a.id()).await;
        // Both dials are resolved when both addresses are reported as reached.
        assert!(matches!(a.event().await, NetEvent::Reached { .. }));
        assert!(matches!(b.event().await, NetEvent::Reached { .. }));
        assert_eq!(a.net.call(b.id(), b"1".to_vec(), CALL).await.unwrap(), "1");
        assert_eq!(b.net.call(a.id(), b"2".to_vec(), CALL).await.unwrap(), "2");
        assert_ne!(a.net.links()[0].inbound, b.net.links()[0].inbound, "the same connection");
        assert!(a.seen.is_empty() && b.seen.is_empty(), "no link went down for it");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kept_node_is_linked_again_after_its_restart() {
    for smaller_restarts in [true, false] {
        let (small, large) = two_configs();
        let (stays, mut restarts) = if smaller_restarts { (large, small) } else { (small, large) };
        let mut a = start(stays).await;
        let mut b = start(restarts.clone()).await;
        a.net.keep(b.id(), vec![b.address()]);
        a.until_up(b.id()).await;
        b.until_up(a.id()).await;
        let id = b.id();
        let port = b.port();
        restarts.port = PortPolicy::Exact(port);
        b.net.shutdown().await;
        // Wine keeps a closed socket until its cancelled poll has ended, some milliseconds later.
        if cfg!(windows) {
            let is_taken = || os::guard_port([127, 0, 0, 1].into(), port).is_err();
            let freed = async {
                while is_taken() {
                    tokio::task::yield_now().await;
                }
            };
            tokio::time::timeout(SOON, freed).await.expect("the port gets free");
        }
        assert_eq!(a.until_down(id).await, "closed by the other side: it is shutting down");
        let mut b = start(restarts).await;
        a.until_up(id).await;
        b.until_up(a.id()).await;
        assert_eq!(a.net.call(id, b"again".to_vec(), CALL).await.unwrap(), "again");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_link_is_restored_only_if_kept() {
    let (mut a, mut b) = (start(config()).await, start(config()).await);
    a.net.keep(b.id(), vec![b.address()]);
    a.until_up(b.id()).await;
    b.until_up(a.id()).await;
    // More often than two nodes may have connections: each must really be closed.
    for _ in 0..5 {
        a.net.close(b.id(), "a test");
        assert_eq!(a.until_down(b.id()).await, "closed here: a test");
        assert_eq!(b.until_down(a.id()).await, "closed by the other side: a test");
        a.until_up(b.id()).await;
        b.until_up(a.id()).await;
    }

    a.net.forget(b.id());
    a.net.close(b.id(), "a test");
    a.until_down(b.id()).await;
    b.until_down(a.id()).await;
    let wait = tokio::time::timeout(Duration::from_millis(300), a.seen.recv()).await;
    assert!(wait.is_err(), "{wait:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_connection_of_a_client_replaces_its_silent_link() {
    // The node has the smaller id, so it decides. It would close the silent link after 9 s.
    let (mut node, mut client) = two_configs();
    node.heartbeat = Heartbeat { interval: Duration::from_millis(50), limit: Duration::from_millis(900) };
    (client.role, client.heartbeat) = (Role::Client, Heartbeat { interval: SOON, limit: SOON });
    let (mut node, client) = (start(node).await, start(client).await);
    // A client's own address book dials nothing while it has a link.
    *lock(&client.net.shared.book) = AddressBook::new(client.id(), 0);
    let address = node.address();
    client.net.dial(&address).unwrap();
    node.until_up(client.id()).await;
    let dialling = async |address: &str| {
        loop {
            lock(&client.net.shared.book).undial(&address.parse().unwrap());
            client.net.dial(address).unwrap();
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    };
    tokio::select! {
        never = dialling(&address) => never,
        // Either end may be the first to close the old link.
        reason = node.until_down(client.id()) => assert!(!reason.contains("heartbeat"), "{reason}"),
    }
    node.until_up(client.id()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_served_but_is_no_member() {
    let mut a = start(config()).await;
    let mut client = start(client_config()).await;
    assert!(client.net.listen_addresses().is_empty());
    client.net.request_link(a.id(), vec![a.address()]);
    client.until_up(a.id()).await;
    a.until_up(client.id()).await;
    assert_eq!(a.net.links()[0].role, Role::Client);
    assert_eq!(Rpc::linked(&a.net), []);
    assert_eq!(client.net.call(a.id(), b"x".to_vec(), CALL).await.unwrap(), "x");
}

fn client_config() -> NetConfig {
    NetConfig { role: Role::Client, listen: Vec::new(), ..config() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_beyond_the_budget_wait_and_keep_no_member_out() {
    let budget = LinkBudget { members: 2, clients: 2, arrivals: 8, ..LinkBudget::of(64) };
    let mut a = start(NetConfig { budget, ..config() }).await;
    let mut clients = Vec::new();
    for _ in 0..2 {
        let mut client = start(client_config()).await;
        link(&mut client, &mut a).await;
        clients.push(client);
    }
    let mut third = start(client_config()).await;
    third.net.dial(&a.address()).unwrap();
    match third.event().await {
        NetEvent::Busy { node, address, reason, is_proven } => {
            assert_eq!((node, address, is_proven), (a.id(), a.address(), true));
            assert_eq!(reason, "it has as many links as it may have");
        }
        other => panic!("{other:?}"),
    }
    let mut member = start(config()).await;
    link(&mut member, &mut a).await;
    // It tries again, and gets in as soon as another client has left.
    let gone = clients.remove(0);
    gone.net.shutdown().await;
    a.until_down(gone.id()).await;
    third.until_up(a.id()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_keep_nobody_out() {
    let budget = LinkBudget { members: 2, clients: 2, arrivals: 4, ..LinkBudget::of(64) };
    let mut a = start(NetConfig { budget, ..config() }).await;
    let _silent: Vec<_> = (0..100).map(|_| TcpStream::connect(("127.0.0.1", a.port())).unwrap()).collect();
    let mut member = start(config()).await;
    link(&mut member, &mut a).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_closes_the_links_that_it_used_least_recently() {
    let mut client = start(client_config()).await;
    let mut nodes = Vec::new();
    for _ in 0..4 {
        let mut node = start(config()).await;
        client.net.request_link(node.id(), vec![node.address()]);
        client.until_up(node.id()).await;
        node.until_up(client.id()).await;
        nodes.push(node);
    }
    // One is needed, though nothing is sent to it; another is used.
    client.net.request_link(nodes[0].id(), Vec::new());
    client.net.call(nodes[2].id(), b"x".to_vec(), CALL).await.unwrap();
    let hour = Duration::from_secs(3600);
    client.net.shared.registry.close_unused(hour);
    assert_eq!(client.net.links().len(), 4);
    client.net.shared.registry.close_unused(Duration::ZERO);
    let mut kept = [nodes[0].id(), nodes[2].id()];
    kept.sort_unstable();
    assert_eq!(Rpc::linked(&client.net), kept);
    assert_eq!(nodes[1].until_down(client.id()).await, "closed by the other side: it is not used");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copied_identity_is_refused_and_reported_by_both() {
    let original = config();
    let mut a = start(config()).await;
    let mut b = start(original.clone()).await;
    link(&mut a, &mut b).await;
    assert!(matches!(a.event().await, NetEvent::Reached { .. }));
    let mut copy = start(original).await;
    copy.net.dial(&a.address()).unwrap();
    assert!(a.refusal().await.contains("a second process presents the identity"));
    assert!(copy.refusal().await.contains("another process runs with this node's identity"));
    assert!(copy.net.links().is_empty());
    assert_eq!(a.net.call(b.id(), b"x".to_vec(), CALL).await.unwrap(), "x");

    copy.net.undial(&a.address()).unwrap();
    copy.net.dial(&b.address()).unwrap();
    assert!(copy.refusal().await.contains("with this node's identity"));
    assert!(b.refusal().await.contains("with this node's identity"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dialling_itself_is_no_failure() {
    let (mut a, mut b) = (start(config()).await, start(config()).await);
    a.net.dial(&format!("localhost:{}", a.port())).unwrap();
    a.net.dial(&a.address()).unwrap();
    // The first event comes after the dials to itself are resolved.
    tokio::time::sleep(Duration::from_millis(1300)).await;
    assert_eq!(a.any_event().await, NetEvent::ReachedItself);
    link(&mut a, &mut b).await;
    assert_eq!(a.net.only_own_address(), None);
    assert_eq!(a.net.reached(), [(b.address(), b.id().to_string())].into());
    let event = a.event().await;
    assert!(matches!(event, NetEvent::Reached { .. }), "{event:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_dials_a_member_where_a_node_of_its_machine_has_reached_it() {
    let (local, member) = linked_pair().await;
    let old = r#"{"swarm":"test","node":"a","addresses":[],"secret":null}"#;
    let old: rendezvous::Registration = serde_json::from_str(old).unwrap();
    let mut client = start(client_config()).await;
    client.net.dial_as(&[rendezvous::Registration { reached: local.net.reached(), ..old.clone() }, old]);
    assert!(client.net.shared.also_at(local.id()).is_empty(), "the address is only that member's");
    // Its announced address leads to another node.
    client.net.request_link(member.id(), vec![local.address()]);
    client.until_up(member.id()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_link_is_closed() {
    let attentive = Heartbeat { interval: Duration::from_millis(50), limit: Duration::from_millis(200) };
    let mute = Heartbeat { interval: Duration::from_secs(600), limit: Duration::from_secs(6000) };
    let mut a = start(NetConfig { heartbeat: attentive, ..config() }).await;
    let mut b = start(NetConfig { heartbeat: mute, ..config() }).await;
    link(&mut a, &mut b).await;
    assert_eq!(a.until_down(b.id()).await, "no heartbeat for 200ms");
    assert_eq!(b.until_down(a.id()).await, "connection closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cut_links_are_restored() {
    let (mut a, mut b) = linked_pair().await;
    a.net.keep(b.id(), vec![b.address()]);
    a.net.cut_all("it slept").await;
    // The handler learned of it before `cut_all` returned.
    assert!(
        matches!(a.seen.try_recv(), Ok(Seen::Down { node, reason }) if node == b.id() && reason == "it slept")
    );
    b.until_down(a.id()).await;
    a.until_up(b.id()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_link_stays_up() {
    let heartbeat = Heartbeat { interval: Duration::from_millis(50), limit: Duration::from_millis(400) };
    let mut a = start(NetConfig { heartbeat, ..config() }).await;
    let mut b = start(NetConfig { heartbeat, ..config() }).await;
    link(&mut a, &mut b).await;
    let wait = tokio::time::timeout(Duration::from_millis(1200), a.seen.recv()).await;
    assert!(wait.is_err(), "{wait:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_in_use_is_reported_or_skipped() {
    let a = start(config()).await;
    let taken = PortPolicy::Exact(a.port());
    let handler = a.handler.clone();
    let error = Net::start(NetConfig { port: taken, ..config() }, handler).await.unwrap_err();
    assert!(error.to_string().contains("is in use by another program"), "{error}");

    let counting = PortPolicy::CountUp { base: a.port(), tries: 50 };
    let b = start(NetConfig { port: counting, ..config() }).await;
    let c = start(NetConfig { port: counting, ..config() }).await;
    assert!(a.port() < b.port() && b.port() < c.port());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutdown_ends_all_tasks_and_links() {
    let (a, mut b) = linked_pair().await;
    let port = a.port();
    a.net.send(b.id(), b"last words").unwrap();
    a.net.shutdown().await;
    assert!(a.net.shared.tasks.is_empty());
    assert!(a.net.links().is_empty());
    assert_eq!(b.next().await, Seen::Message("last words".into()));
    assert_eq!(b.until_down(a.id()).await, "closed by the other side: it is shutting down");
    std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_that_leads_to_another_node_is_just_a_wrong_address() {
    let (mut a, b, other) = (start(config()).await, start(config()).await, start(config()).await);
    // Accepts the connection at once, and passes it on only after the other node has answered.
    let slow = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let fast = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addresses = [&fast, &slow].map(|listener| listener.local_addr().unwrap().to_string());
    a.net.request_link(b.id(), addresses.to_vec());
    let forward = async {
        let ((mut first, _), (mut second, _)) = (fast.accept().await.unwrap(), slow.accept().await.unwrap());
        for (from, port) in [(&mut first, other.port()), (&mut second, b.port())] {
            let mut to = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            drop(tokio::io::copy_bidirectional(from, &mut to).await);
        }
    };
    tokio::select! {
        () = a.until_up(b.id()) => {}
        () = forward => panic!("the dial of the right address was given up"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_is_dialled_and_announced() {
    let (mut a, b) = (start(config()).await, start(config()).await);
    b.net.announce(&["localhost".to_owned()]).unwrap();
    let name = format!("/dns/localhost/tcp/{}", b.port());
    assert_eq!(b.net.announced_addresses(), [name.clone(), b.address()]);
    a.net.dial(&name).unwrap();
    assert_eq!(a.event().await, NetEvent::Reached { address: name.clone(), node: b.id() });
    let mut c = start(config()).await;
    c.net.keep(b.id(), vec![name]);
    c.until_up(b.id()).await;
}
