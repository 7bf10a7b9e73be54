use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::*;
use crate::runtime::inbox::{
    self, Inlet, MAX_QUEUED_LOCAL_BYTES, MAX_QUEUED_MESSAGE_BYTES, MAX_QUEUED_REQUEST_BYTES,
};
use crate::services::Services;
use roundtable_core::access::Rights;
use roundtable_core::codec::{decode, encode};
use roundtable_core::id::{FencingToken, PartitionId, SessionId};
use roundtable_core::level::Level;
use roundtable_core::time::Clock;
use roundtable_net::Rpc;
use roundtable_net::{Identity, Inbound, NetConfig, Role};
use roundtable_protocol::{Creation, ProtocolConfig};
use roundtable_ring::PartitionCount;
use roundtable_state_machine::{Imported, MAX_IMPORTED, Operation, Origin, Query, QueryResult};
use roundtable_wire::{Consistency, Hello, JoinTicket, Message, NodeResponse, Renewal, Renewed, SwarmState};

fn services() -> Arc<Services> {
    let location = roundtable_storage::BlockLocation::Temporary(std::env::temp_dir());
    Services::new(roundtable_storage::BlockStore::new(location, 0)).0
}

/// A queue into the protocol task, without a worker for jobs.
fn inlet() -> (Inlet, Inbox) {
    inbox::inlet(services(), u64::MAX)
}

fn config_of_a_node() -> ProtocolConfig {
    ProtocolConfig {
        name: "test".to_owned(),
        node_name: None,
        labels: roundtable_wire::Labels::default(),
        seeds: roundtable_protocol::Seeds::default(),
        partitions: PartitionCount::new(8).unwrap(),
        replicas: roundtable_ring::ReplicaCount::Three,
        weight: 1,
        takes_data: roundtable_protocol::TakesData::Always,
        container_limit: u64::MAX,
        memory_limit: u64::MAX,
        creation: Creation::Never,
        discovery_window: Duration::ZERO,
        replace_after: Some(Duration::ZERO),
        ignores_time_off: false,
        slice_config: background::slice_config(),
        addresses: Vec::new(),
        ticket: String::new().into(),
        durable: false,
        batch_snapshot_bytes: 0,
        incarnation: 1,
        boot: None,
        zone: None,
        binary: Level::LATEST,
        floor: Level::FLOOR,
        founding_level: Level::LATEST,
    }
}

fn runtime(inbox: Inbox, rpc: NodeRpc, net_events: mpsc::Receiver<NetEvent>) -> Runtime {
    let protocol = Protocol::new(rpc.me, config_of_a_node(), None, 0, Clock.now());
    let signals = Arc::new(NodeSignals {
        client_ports: watch::Sender::default(),
        entered: watch::channel(None).0,
        without_data: false.into(),
        events: broadcast::channel(8).0,
        swarm: watch::channel(None).0,
        asked_to_stop: CancellationToken::new(),
        expelled: CancellationToken::new(),
        is_locked_out: false.into(),
        left: CancellationToken::new(),
        stop: CancellationToken::new(),
    });
    Runtime::new(protocol, "test".to_owned(), inbox, rpc, net_events, signals)
}

fn rpc(inlet: &Inlet, net: &Net) -> NodeRpc {
    inlet.rpc(net.clone())
}

fn write(operation: Operation) -> Bytes {
    let origin = Origin { session: SessionId(1), sequence: 0, settled_below: 0 };
    let (swarm, partition) = (SwarmId(1), PartitionId(0));
    encode(&Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false }).into()
}

fn put(bytes: usize) -> Bytes {
    write(Operation::Put { key: b"k".to_vec(), value: vec![0; bytes], ttl_ms: None })
}

/// The response to a request that is refused on arrival; `None`: it was queued.
fn ask(inlet: &Inlet, role: Role, body: &Bytes) -> Option<Response> {
    let (respond, mut response) = oneshot::channel();
    let rights = if role == Role::Member { Rights::Member } else { Rights::Admin };
    inlet.accept_request(NodeId::from_public_key([1; 32]), &rights, body, Respond::Here(respond), None);
    response.try_recv().ok()
}

#[tokio::test]
async fn queued_inputs_are_bounded_in_bytes() {
    let (inlet, mut inbox) = inlet();
    let peer = NodeId::from_public_key([1; 32]);
    let request = put(1 << 20);
    let fitting = MAX_QUEUED_REQUEST_BYTES / request.len();
    for _ in 0..fitting {
        assert_eq!(ask(&inlet, Role::Member, &request), None);
    }
    let overloaded = Some(Response::Refused(Refusal::Overloaded));
    assert_eq!(ask(&inlet, Role::Member, &request), overloaded);
    // Messages have a budget of their own.
    let gossip = Message::Gossip { swarm: SwarmId(1), bytes: vec![0; 1 << 20] };
    let message = Bytes::from(encode(&gossip));
    for _ in 0..100 {
        inlet.accept_message(peer, &message, None);
    }
    assert_eq!(inbox.inputs.len(), fitting + MAX_QUEUED_MESSAGE_BYTES / message.len());
    // A handled input frees its share.
    drop(inbox.inputs.recv().await);
    assert_eq!(ask(&inlet, Role::Member, &request), None);
    assert_eq!(ask(&inlet, Role::Member, &request), overloaded);
}

#[test]
fn short_requests_that_are_large_in_memory_count_with_their_memory() {
    let (inlet, _inbox) = inlet();
    let item = Imported::Fence { key: "".into(), token: FencingToken(0) };
    let items = vec![item; MAX_IMPORTED];
    let fitting = MAX_QUEUED_REQUEST_BYTES / size_of_val(items.as_slice());
    let request = write(Operation::Import { backup: 0, number: 0, items });
    assert!(request.len() * fitting < MAX_QUEUED_REQUEST_BYTES / 10);
    for _ in 0..fitting {
        assert_eq!(ask(&inlet, Role::Client, &request), None);
    }
    let overloaded = Some(Response::Refused(Refusal::Overloaded));
    assert_eq!(ask(&inlet, Role::Client, &request), overloaded);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_requests_from_within_are_bounded_in_bytes() {
    let (inlet, mut inbox) = inlet();
    let config = NetConfig::new(Identity::generate(), "test");
    let (net, _net_events) = Net::start(config, Arc::new(inlet.clone())).await.unwrap();
    let rpc = rpc(&inlet, &net);
    let body = put(1 << 20);
    let fitting = MAX_QUEUED_LOCAL_BYTES as usize / body.len();
    let ask = async || {
        let call = rpc.call(rpc.me, decode(&body).unwrap(), MAX_HELD);
        // Polls the call once.
        assert!(tokio::time::timeout(Duration::ZERO, call).await.is_err(), "no core answers");
    };
    for _ in 0..300 {
        ask().await;
    }
    assert_eq!(inbox.inputs.len(), fitting);
    drop(inbox.inputs.recv().await);
    ask().await;
    assert_eq!(inbox.inputs.len(), fitting);
}

#[test]
fn a_client_may_not_seal() {
    let (inlet, _inbox) = inlet();
    let seal = write(Operation::Seal { into: SwarmId(2), attempt: 1, epoch: None });
    assert!(matches!(ask(&inlet, Role::Client, &seal), Some(Response::Refused(Refusal::Denied(_)))));
    assert_eq!(ask(&inlet, Role::Member, &seal), None);
    assert_eq!(ask(&inlet, Role::Client, &put(1)), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_of_renewals_gets_one_response() {
    let (inlet, inbox) = inlet();
    let config = NetConfig::new(Identity::generate(), "test");
    let (net, net_events) = Net::start(config, Arc::new(inlet.clone())).await.unwrap();
    let rpc = rpc(&inlet, &net);
    let mut runtime = runtime(inbox, rpc, net_events);
    let mut handle = |count: usize| {
        let renewal = |number| Renewal {
            partition: PartitionId(number),
            origin: Origin { session: SessionId(1), sequence: 0, settled_below: 0 },
            name: b"lock".to_vec(),
            numbers: vec![1, 2],
        };
        let renewals = (0..u32::try_from(count).unwrap()).map(renewal).collect();
        let (respond, mut response) = oneshot::channel();
        let request = Box::new(Request::Renew { swarm: SwarmId(1), renewals });
        let respond = Respond::Here(respond);
        runtime.handle(Input::Request { request, respond, arrived: Clock.now(), held: None }, Clock.now());
        runtime.carry_out().unwrap();
        response.try_recv().unwrap()
    };
    let each = Renewed::Refused(Refusal::NotServing);
    assert_eq!(handle(3), Response::Renewals(vec![each.clone(); 3]));
    assert_eq!(handle(MAX_RENEWALS), Response::Renewals(vec![each; MAX_RENEWALS]));
    for wrong in [0, MAX_RENEWALS + 1] {
        assert!(matches!(handle(wrong), Response::Refused(Refusal::BadRequest(_))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_disk_stops_neither_reads_nor_messages() {
    const LONG: Duration = Duration::from_secs(60);
    let (inlet, inbox) = inlet();
    let config = NetConfig::new(Identity::generate(), "test");
    let (net, net_events) = Net::start(config, Arc::new(inlet.clone())).await.unwrap();
    let rpc = rpc(&inlet, &net);
    let mut runtime = runtime(inbox, rpc.clone(), net_events);
    let config = ProtocolConfig {
        creation: Creation::Free,
        partitions: PartitionCount::new(1).unwrap(),
        ..config_of_a_node()
    };
    runtime.protocol = Protocol::new(rpc.me, config, None, 0, Clock.now());
    let (disk, stop) = (Arc::clone(&runtime.disk.held), runtime.signals.stop.clone());
    let mut swarm = runtime.signals.swarm.subscribe();
    let mut running = JoinSet::new();
    running.spawn(runtime.run());
    let swarm = swarm.wait_for(Option::is_some).await.unwrap().unwrap();
    let partition = PartitionId(0);
    let mut sequence = 0;
    let mut put = async || {
        let origin = Origin { session: SessionId(1), sequence, settled_below: sequence };
        sequence += 1;
        let operation = Operation::Put { key: b"k".to_vec(), value: b"v".to_vec(), ttl_ms: None };
        let write = Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
        rpc.call(rpc.me, write, LONG).await.unwrap()
    };
    while !matches!(put().await, Response::Reply(_)) {}
    disk.store(true, Ordering::Relaxed);
    // A refused write has not happened. Writes are accepted until the disk has stalled.
    while put().await != Response::Refused(Refusal::Overloaded) {}
    let (consistency, query) = (Consistency::Linearizable, Query::Get { key: b"k".to_vec() });
    let read = Request::Read { swarm, partition, consistency, query, forwarded: false };
    let answer = rpc.call(rpc.me, read, LONG).await.unwrap();
    assert!(
        matches!(answer, Response::Answer { answer: QueryResult::Entry(Some(_)), stale: false }),
        "{answer:?}"
    );
    disk.store(false, Ordering::Relaxed);
    while !matches!(put().await, Response::Reply(_)) {}
    stop.cancel();
    running.join_next().await.unwrap().unwrap();
}

#[tokio::test]
async fn an_attempt_to_dissolve_outlasts_the_join_of_its_swarm() {
    let (inlet, inbox) = inlet();
    let config = NetConfig::new(Identity::generate(), "test");
    let (net, net_events) = Net::start(config, Arc::new(inlet.clone())).await.unwrap();
    let mut runtime = runtime(inbox, rpc(&inlet, &net), net_events);
    for number in [2, 1] {
        let (peer, now) = (NodeId::from_public_key([number; 32]), Clock.now());
        let state = SwarmState::Created { swarm: SwarmId(number.into()), partitions: 8 };
        let hello = Hello { state, empty: true, issued: roundtable_core::id::Version(0) };
        runtime.protocol.link_up(peer, Level::LATEST, now);
        runtime.protocol.message(peer, Message::Hello(hello), now);
        while runtime.protocol.swarm_id().is_none() {
            runtime.protocol.poll_output(now).unwrap();
        }
    }
    runtime.protocol.note_origin(SwarmId(1), false, None, Clock.now());
    runtime.carry_out().unwrap();
    assert_eq!(runtime.swarm, Some(SwarmId(2)));
    tokio::select! {
        ended = runtime.attempts.join_next() => panic!("no request for a seal: {ended:?}"),
        input = runtime.inbox.inputs.recv() => assert!(input.is_some()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_message_of_a_link_is_handled() {
    let (inlet, inbox) = inlet();
    let config = NetConfig::new(Identity::generate(), "test");
    let (net, net_events) = Net::start(config, Arc::new(inlet.clone())).await.unwrap();
    let rpc = rpc(&inlet, &net);
    let mut runtime = runtime(inbox, rpc, net_events);
    let peer = NodeId::from_public_key([1; 32]);
    let state = SwarmState::Created { swarm: SwarmId(1), partitions: 8 };
    inlet.links.up(peer, Level::LATEST);
    inlet.accept_message(
        peer,
        &encode(&Message::Hello(Hello { state, empty: false, issued: roundtable_core::id::Version(0) }))
            .into(),
        None,
    );
    let mut inputs = Vec::new();
    inputs.push(runtime.inbox.inputs.try_recv().unwrap());
    runtime.handle_inputs(&mut inputs, true);
    runtime.carry_out().unwrap();
    assert_eq!(runtime.protocol.swarm_id(), Some(SwarmId(1)));
    inlet.accept_message(
        peer,
        &encode(&Message::Dissolved { from: SwarmId(1), into: SwarmId(2) }).into(),
        None,
    );
    inlet.link_down(peer, "it left");
    runtime.handle_inputs(&mut inputs, true);
    assert_eq!(runtime.protocol.swarm_id(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_older_than_a_session_allows_is_refused() {
    let (inlet, inbox) = inlet();
    let mut config = NetConfig::new(Identity::generate(), "test");
    config.listen = vec!["127.0.0.1:0".to_owned()];
    let (net, net_events) = Net::start(config, Arc::new(inlet.clone())).await.unwrap();
    let rpc = rpc(&inlet, &net);
    let mut runtime = runtime(inbox, rpc, net_events);
    let mut handle = |arrived| {
        let (respond, mut response) = oneshot::channel();
        let respond = Respond::Here(respond);
        runtime.handle(
            Input::Request { request: Box::new(JoinTicket.into()), respond, arrived, held: None },
            Clock.now(),
        );
        runtime.carry_out().unwrap();
        response.try_recv().unwrap()
    };
    let now = Clock.now();
    assert_eq!(handle(now), Response::Node(NodeResponse::JoinTicket(String::new().into())));
    let old = now - MAX_HELD - Duration::from_millis(1);
    assert_eq!(handle(old), Response::Refused(Refusal::Overloaded));

    // The machine is suspended while it has a link.
    let (peer_inlet, _peer_inbox) = self::inlet();
    let config = NetConfig::new(Identity::generate(), "test");
    let (peer, _events) = Net::start(config, Arc::new(peer_inlet)).await.unwrap();
    peer.dial(&net.listen_addresses()[0]).unwrap();
    while !net.is_linked(peer.node_id()) {
        runtime.inbox.wake.notified().await;
    }
    runtime.notice_sleep().await;
    assert!(net.is_linked(peer.node_id()));
    runtime.inbox.last_iteration.set(old);
    let overloaded = Some(Response::Refused(Refusal::Overloaded));
    assert_eq!(ask(&inlet, Role::Member, &put(1)), overloaded);
    runtime.notice_sleep().await;
    // The other side reconnects, but not at once.
    assert!(!net.is_linked(peer.node_id()));
    assert_eq!(ask(&inlet, Role::Member, &put(1)), None);
}
