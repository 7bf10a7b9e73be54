//! Counts the round trips of a new connection, by a proxy on loopback.

use std::cell::Cell;

use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::TaskTracker;

use super::*;
use crate::handle::testing;
use roundtable_net::{Heartbeat, PortPolicy};

/// Time limit for everything that must happen. Only a failing test waits that long.
const SOON: Duration = Duration::from_secs(120);

/// Answers requests as the leader of a swarm in memory.
struct Leader(testing::Net, TaskTracker);

impl Inbound for Leader {
    fn link_up(&self, _: &LinkInfo) {}

    fn link_down(&self, _: NodeId, _: &str) {}

    fn request(&self, _: NodeId, body: Bytes, respond: Responder, _: Unhandled) {
        let (swarm, request) = (self.0.clone(), roundtable_wire::decode(&body).unwrap());
        self.1.spawn(async move {
            respond
                .send(roundtable_wire::encode(&swarm.call(testing::node(1), request, SOON).await.unwrap()));
        });
    }

    fn message(&self, _: NodeId, _: Bytes, _: Unhandled) {}
}

/// Appends what has arrived on a socket. Returns whether there was anything.
fn receive(from: &TcpStream, bytes: &mut Vec<u8>) -> bool {
    from.try_read_buf(bytes).is_ok_and(|count| count > 0)
}

/// Passes one connection on, and counts its round trips. The node's bytes wait until neither end has more to say. All
/// tasks share one thread, so a slow machine slows the proxy as much as both ends.
async fn proxy(listener: TcpListener, port: u16, round_trips: &Cell<u32>) {
    let (mut client, _) = listener.accept().await.unwrap();
    let mut node = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    for socket in [&client, &node] {
        socket.set_nodelay(true).unwrap();
    }
    // That of TCP itself.
    round_trips.set(1);
    let (mut asked, mut answered) = (Vec::new(), Vec::new());
    loop {
        let mut quiet_rounds = 0;
        while quiet_rounds < 50 {
            tokio::time::sleep(Duration::from_millis(1)).await;
            let is_heard = [receive(&client, &mut asked), receive(&node, &mut answered)].contains(&true);
            quiet_rounds = if is_heard { 0 } else { quiet_rounds + 1 };
            node.write_all(&std::mem::take(&mut asked)).await.unwrap();
        }
        round_trips.set(round_trips.get() + u32::from(!answered.is_empty()));
        client.write_all(&std::mem::take(&mut answered)).await.unwrap();
    }
}

/// TCP, Noise, the streams and the proofs take one each, and so do the view and the get. A real node may add two: it
/// forwards the get, and the leader asks a majority.
#[tokio::test]
async fn a_new_connection_gets_a_key_in_six_round_trips() {
    let (swarm, secret) = (testing::Net::new(), Secret::random());
    new_client(swarm.clone()).put("key", "value").await.unwrap();
    let config = NetConfig {
        secret: Some(secret.clone()),
        listen: vec!["127.0.0.1".into()],
        port: PortPolicy::Exact(0),
        // A heartbeat could count as an answer.
        heartbeat: Heartbeat { interval: SOON * 1000, limit: SOON * 1000 },
        ..NetConfig::new(Identity::generate(), DEFAULT_SWARM)
    };
    let (node, _events) = Net::start(config, Arc::new(Leader(swarm, TaskTracker::new()))).await.unwrap();
    let port = node.listen_addresses()[0].rsplit('/').next().unwrap().parse().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let builder = Connection::builder()
        .join([listener.local_addr().unwrap().to_string()])
        .secret(secret)
        .runtime_directory(directory.path())
        .timeout(SOON);
    let round_trips = Cell::new(0);
    let get = async {
        let connection = builder.connect().await.unwrap();
        let connected = round_trips.get();
        let entry = connection.client().with_deadline(SOON).get("key").await.unwrap().unwrap();
        assert_eq!(&*entry.value, b"value");
        (connected, round_trips.get())
    };
    tokio::select! {
        counted = get => assert_eq!(counted, (4, 6)),
        () = proxy(listener, port, &round_trips) => unreachable!("the proxy runs for ever"),
    }
}
