//! Real nodes in this process, linked over loopback: they create, join, refuse, dissolve and leave swarms.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use roundtable::client::Client;
use roundtable::id::PartitionId;
use roundtable::net::{Net, Secret};
use roundtable::node::{Connection, Node, NodeBuilder, NodeEvent, NodeRpc, TestSwarm};
use roundtable::state_machine::MAX_DEADLINE;
use roundtable::wire::Rpc;
use roundtable_client::report::layout::Layout;
use tokio::sync::broadcast;

use super::program::Machine;

/// Time limit of every step, for a slow machine with other work; not a wait.
pub(super) const LIMIT: Duration = Duration::from_secs(300);

/// A separate machine: nodes on it find each other through its runtime directory.
pub(super) fn machine() -> Machine {
    Machine(tempfile::tempdir().unwrap())
}

pub(super) fn on(machine: &Machine) -> NodeBuilder {
    Node::builder().port(0).runtime_directory(machine.path().join("run"))
}

/// A client with a deadline that suits a slow machine.
pub(super) fn client_of<P: Process>(process: &P) -> Client<P::Rpc> {
    process.client().with_deadline(MAX_DEADLINE)
}

/// A node or a connection: it has a client.
pub(super) trait Process {
    type Rpc: Rpc;
    fn client(&self) -> Client<Self::Rpc>;
}

impl Process for Node {
    type Rpc = NodeRpc;
    fn client(&self) -> Client<NodeRpc> {
        self.client()
    }
}

impl Process for Connection {
    type Rpc = Net;
    fn client(&self) -> Client<Net> {
        self.client()
    }
}

pub(super) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(LIMIT, future).await;
    result.unwrap_or_else(|_| panic!("not within {LIMIT:?}: {what}"))
}

/// Waits until a condition holds.
pub(super) async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    eventually(what, async || holds()).await;
}

/// As [`until`], for a condition that asks a node.
pub(super) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    within(what, waiting).await;
}

/// Starts a node, and waits until it has a swarm. Its replicas come meanwhile: [`settled`] waits for them.
pub(super) async fn start(builder: NodeBuilder) -> Node {
    let node = builder.start().await.unwrap();
    let has_swarm = async {
        while node.swarm().is_none() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    within("the node has a swarm", has_swarm).await;
    node
}

/// Starts nodes one after the other, and waits until they have [`settled`].
pub(super) async fn start_settled(count: usize, builder: impl Fn(usize) -> NodeBuilder) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..count {
        nodes.push(start(builder(number)).await);
    }
    settled(&nodes.iter().collect::<Vec<_>>(), count.min(3)).await;
    nodes
}

/// A swarm of its own, in which every node has its replicas.
pub(super) async fn private_swarm(nodes: usize) -> TestSwarm {
    within("all replicas are in place", TestSwarm::start(nodes)).await.unwrap()
}

/// A free port for a node that starts again at it. The kernel gives none so low to another test meanwhile.
pub(super) fn spare_port() -> u16 {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    // Each run of the tests begins at a place of its own.
    let next =
        |_| 20_000 + ((std::process::id() * 20 + TAKEN.fetch_add(1, Ordering::Relaxed)) % 12_000) as u16;
    (0..100).map(next).find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()).expect("a free port")
}

/// Waits until every node sees exactly these nodes on the ring, and holds just the replicas that the ring gives it, each
/// with `replicas` voters.
pub(super) async fn settled(nodes: &[&Node], replicas: usize) {
    async fn is_settled(node: &Node, members: usize, replicas: usize) -> Option<bool> {
        let client: Client = client_of(node).into();
        let (view, status) = (client.view().await.ok()?, client.status(node.id()).await.ok()?);
        let ring = Layout::look(&client, &view).await.ring(&view)?;
        let share =
            (0..view.partitions).map(PartitionId).filter(|it| ring.replicas(*it).contains(&node.id()));
        let held: BTreeSet<_> = status.replicas.iter().map(|replica| replica.partition).collect();
        Some(
            view.members.iter().filter(|member| member.on_ring).count() == members
                && share.eq(held)
                && status.replicas.iter().all(|replica| replica.voters.len() == replicas),
        )
    }
    let all_in_place = async {
        for node in nodes {
            while is_settled(node, nodes.len(), replicas).await != Some(true) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };
    within("all members seen and all replicas in place", all_in_place).await;
}

pub(super) async fn event(
    events: &mut broadcast::Receiver<NodeEvent>,
    what: &str,
    expected: impl Fn(&NodeEvent) -> bool,
) {
    let found = async { while !expected(&events.recv().await.expect(what)) {} };
    within(what, found).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_on_one_machine_share_their_keys() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let second = start(on(&machine)).await;
    assert_eq!(first.swarm(), second.swarm());
    within("put", client_of(&second).put("greeting", "hello")).await.unwrap();
    let entry = within("get", client_of(&first).get("greeting")).await.unwrap().unwrap();
    assert_eq!(entry.value, b"hello");
    // A node in a program keeps nothing unless it is told where.
    let status = client_of(&first).status(first.id()).await.unwrap();
    assert_eq!(status.storage, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nodes_started_at_once_on_one_machine_make_one_swarm() {
    let machine = machine();
    let starts = (0..5).map(|_| start(on(&machine)));
    let nodes = within("five nodes", futures::future::join_all(starts)).await;
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    assert!(nodes.iter().all(|node| node.swarm() == nodes[0].swarm()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_is_all_that_another_machine_needs() {
    let (one, other) = (machine(), machine());
    let first = start(on(&one).swarm("party")).await;
    let second = start(on(&other).join([first.ticket()])).await;
    assert_eq!(second.swarm_name(), "party");
    assert_eq!(first.swarm(), second.swarm());
}

#[tokio::test(flavor = "multi_thread")]
async fn another_secret_is_refused_and_both_sides_say_so() {
    let (one, other) = (machine(), machine());
    let first = start(on(&one)).await;
    let mut first_events = first.events();
    let stranger = on(&other).secret(Secret::random()).join(first.addresses()).start().await.unwrap();
    let mut stranger_events = stranger.events();
    let refused = |event: &NodeEvent| matches!(event, NodeEvent::Refused { reason, .. } | NodeEvent::DialFailed { reason, .. } if reason.contains("secret"));
    event(&mut stranger_events, "the stranger is told", refused).await;
    event(&mut first_events, "the node is told", refused).await;
    assert_eq!(stranger.swarm(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_empty_swarms_that_meet_become_one() {
    let (one, other) = (machine(), machine());
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    let second = start(on(&other).secret(secret.clone())).await;
    assert_ne!(first.swarm(), second.swarm());
    // A node that knows both swarms lets them meet.
    let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
    let third = start(matchmaker).await;
    settled(&[&first, &second, &third], 3).await;
    assert_eq!(first.swarm(), second.swarm());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_empty_swarm_dissolves_into_one_with_data() {
    for _ in 0..2 {
        let (one, other) = (machine(), machine());
        let secret = Secret::random();
        let first = start(on(&one).secret(secret.clone())).await;
        client_of(&first).put("key", "value").await.unwrap();
        let second = start(on(&other).secret(secret.clone())).await;
        let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
        let third = start(matchmaker).await;
        settled(&[&first, &second, &third], 3).await;
        let entry = client_of(&second).get("key").await.unwrap().unwrap();
        assert_eq!(entry.value, b"value");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_swarms_with_data_stay_apart_and_say_so() {
    let (one, other) = (machine(), machine());
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    let second = start(on(&other).secret(secret.clone())).await;
    client_of(&first).put("key", "first").await.unwrap();
    client_of(&second).put("key", "second").await.unwrap();
    let (mut first_events, mut second_events) = (first.events(), second.events());
    let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
    let _third = start(matchmaker).await;
    let apart = |event: &NodeEvent| matches!(event, NodeEvent::Apart { .. });
    // Only nodes that are linked with the other swarm can know; the third one is, and tells its own swarm.
    tokio::select! {
        () = event(&mut first_events, "the first says so", apart) => {}
        () = event(&mut second_events, "the second says so", apart) => {}
    }
    assert_eq!(client_of(&first).get("key").await.unwrap().unwrap().value, b"first");
    assert_eq!(client_of(&second).get("key").await.unwrap().unwrap().value, b"second");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn from_three_down_to_one_nothing_is_lost() {
    let machine = machine();
    let nodes = start_settled(3, |_| on(&machine)).await;
    let client = client_of(&nodes[0]);
    for index in 0..100 {
        client.put(format!("key{index}"), "value").await.unwrap();
    }
    within("the third leaves", nodes[2].leave()).await;
    within("the second leaves", nodes[1].leave()).await;
    for index in 0..100 {
        let entry = client.get(format!("key{index}")).await.unwrap();
        assert!(entry.is_some(), "key{index} is lost");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_reads_and_writes_and_is_no_member() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let connection = Connection::builder().runtime_directory(machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    client_of(&connection).put("key", "value").await.unwrap();
    assert_eq!(client_of(&node).get("key").await.unwrap().unwrap().value, b"value");
    assert_eq!(client_of(&connection).view().await.unwrap().members.len(), 1);
    connection.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_still_looking_stops_at_once() {
    let machine = machine();
    let joiner = on(&machine).join(["127.0.0.1:9"]).start().await.unwrap();
    within("it stops", joiner.leave()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_last_node_has_left_the_next_one_creates_a_swarm() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let before = first.swarm();
    // The program keeps the node, though it has left.
    client_of(&first).leave_and_discard(first.id()).await.unwrap();
    within("it has left", first.left()).await;
    let second = start(on(&machine)).await;
    assert_ne!(second.swarm(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_node_is_gone_even_if_a_client_of_it_lives_on() {
    let machine = machine();
    let first = start(on(&machine)).await;
    let second = start(on(&machine)).await;
    settled(&[&first, &second], 2).await;
    let (gone, _client) = (second.id(), client_of(&second));
    drop(second);
    let unlinked = async || !client_of(&first).status(first.id()).await.unwrap().links.contains(&gone);
    eventually("the link is cut", unlinked).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_joiner_dials_the_address_again_after_the_node_there_was_replaced() {
    let (one, other) = (machine(), machine());
    let (secret, port) = (Secret::random(), spare_port());
    // This node creates no swarm during the test: a node that links with it has an address that worked, and no swarm.
    let waiting = on(&one).secret(secret.clone()).port(port).join(["127.0.0.1:9"]).start().await.unwrap();
    let address = waiting.addresses().into_iter().find(|address| address.contains("127.0.0.1")).unwrap();
    let joiner = on(&other).secret(secret.clone()).join([address]).start().await.unwrap();
    let linked =
        async || client_of(&joiner).status(joiner.id()).await.is_ok_and(|status| !status.links.is_empty());
    eventually("the joiner is linked", linked).await;
    drop(waiting);
    let again = start(on(&one).secret(secret).port(port)).await;
    within("the joiner is in its swarm", joiner.ready()).await;
    assert_eq!(joiner.swarm(), again.swarm());
}

/// Tasks of this test's own runtime.
fn tasks() -> usize {
    tokio::runtime::Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_left_or_was_dropped_leaves_no_task_behind() {
    let machine = machine();
    let before = tasks();
    let nodes = [start(on(&machine)).await, start(on(&machine)).await];
    client_of(&nodes[0]).put("key", "value").await.unwrap();
    assert!(tasks() > before);
    within("one leaves", nodes[0].leave()).await;
    drop(nodes);
    let ended = || tasks() <= before;
    until("all tasks have ended", ended).await;
}
