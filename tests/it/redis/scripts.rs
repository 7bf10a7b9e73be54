//! Scripts of Redis clients on real nodes.

use futures::future::join_all;
use roundtable::redis::Server;
use roundtable::{Node, NodeBuilder};

use crate::fixtures::program::Machine;
use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{machine, on, settled, start, within};

/// What most libraries send to release a lock.
const DELETE_IF_MINE: &str =
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
/// Takes one from a key, and gives it to another, unless nothing is left.
const TRANSFER: &str = "if tonumber(redis.call('get', KEYS[1])) < 1 then return 0 end \
                        redis.call('decr', KEYS[1]) return redis.call('incr', KEYS[2])";

fn durable(machine: &Machine, name: usize) -> NodeBuilder {
    let directory = machine.path().join(name.to_string());
    on(machine).data_dir(directory).partitions(16)
}

async fn start_all(machine: &Machine) -> Vec<Node> {
    let nodes = join_all((0..3).map(|name| start(durable(machine, name)))).await;
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    nodes
}

async fn connect(nodes: &[Node]) -> (Vec<Server>, Vec<Redis>) {
    let (mut servers, mut clients) = (Vec::new(), Vec::new());
    for node in nodes {
        let server = serve(node).await;
        clients.push(Redis::connect(&server.address().to_string()).await);
        servers.push(server);
    }
    (servers, clients)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_one_member_knows_runs_at_every_other_one_also_after_a_restart() {
    let machine = machine();
    let nodes = start_all(&machine).await;
    let (servers, mut clients) = connect(&nodes).await;
    let hash = clients[0].ask(&["SCRIPT", "LOAD", DELETE_IF_MINE]).await.unwrap();
    for client in &mut clients {
        assert_eq!(client.ask(&["SET", "lock", "me"]).await.as_deref(), Some("+OK"));
        assert_eq!(client.ask(&["EVALSHA", &hash, "1", "lock", "you"]).await.as_deref(), Some(":0"));
        assert_eq!(client.ask(&["EVALSHA", &hash, "1", "lock", "me"]).await.as_deref(), Some(":1"));
    }
    assert_eq!(clients[0].ask(&["MSET", "a", "40", "b", "0"]).await.as_deref(), Some("+OK"));
    let transfer = |mut client: Redis| async move {
        for _ in 0..20 {
            let answer = client.ask(&["EVAL", TRANSFER, "2", "a", "b"]).await.unwrap();
            assert!(answer.starts_with(':'), "{answer}");
        }
        client
    };
    clients = join_all(clients.into_iter().map(transfer)).await;
    for (key, left) in [("a", "0"), ("b", "40")] {
        assert_eq!(clients[0].ask(&["GET", key]).await.as_deref(), Some(left));
    }

    drop(clients);
    for server in servers {
        server.stop().await;
    }
    join_all(nodes.into_iter().map(|node| async move { node.stop().await })).await;
    let nodes = start_all(&machine).await;
    let (_servers, mut clients) = connect(&nodes).await;
    let runs = async {
        while clients[2].ask(&["EVALSHA", &hash, "1", "lock", "me"]).await.as_deref() != Some(":0") {}
    };
    within("the script is known", runs).await;
}
