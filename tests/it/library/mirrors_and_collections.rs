//! Registrations, mirrors, collections and channels against real nodes.

use std::time::Duration;

use futures::StreamExt as _;
use roundtable::{Client, Connection, Error, KeyError, KeyErrorKind, MAX_DEADLINE, Node, Rights};

use crate::fixtures::swarm::{client_of, machine, on, private_swarm, start, within};

#[tokio::test]
async fn typed_values_are_listed_at_one_moment_or_not_at_all() {
    let swarm = private_swarm(1).await;
    let client = client_of(swarm.node(0));
    let limits = client.json::<u32>();
    limits.put_many([("limits/b", 2), ("limits/a", 1), ("other", 3)]).await.unwrap();
    let expected = vec![(b"limits/a".to_vec(), 1), (b"limits/b".to_vec(), 2)];
    assert_eq!(limits.scan_atomic("limits/").await, Ok(expected));

    client.put("limits/c", "many").await.unwrap();
    let error = limits.scan_atomic("limits/").await.unwrap_err();
    assert!(error.key == b"limits/c" && matches!(error.kind, KeyErrorKind::Json(_)), "{error}");
}

#[tokio::test]
async fn a_ticket_limits_all_of_them_and_its_end_stops_them() {
    let swarm = private_swarm(1).await;
    let admin = client_of(swarm.node(0));
    let connect = async |rights| {
        let ticket = admin.issue_ticket(rights, "").await.unwrap().ticket;
        Client::connect(ticket.to_string()).await.unwrap().with_deadline(MAX_DEADLINE)
    };
    let (reader, web) = (connect(Rights::Read("".into())).await, connect(Rights::Write("web/".into())).await);
    let jobs = web.list("web/jobs");
    jobs.push_back("job").await.unwrap();
    for error in [
        reader.register("web/1", "").await.err(),
        reader.publish("news", "").await.err(),
        reader.list("web/jobs").pop_front().wait(Duration::MAX).await.err(),
        web.register("db/1", "").await.err(),
        web.mirror("").await.err(),
        web.subscribe("news").await.err(),
        jobs.move_to(&web.list("db/jobs")).await.err(),
    ] {
        assert!(
            matches!(error, Some(KeyError { kind: KeyErrorKind::Store(Error::Denied(_)), .. })),
            "{error:?}"
        );
    }
    let mut registration = web.register("web/1", "").await.unwrap();
    let (mut mirror, mut news) = (web.mirror("web/").await.unwrap(), reader.subscribe("news").await.unwrap());
    assert_eq!(mirror.len(), 2);

    for ticket in admin.tickets().await.unwrap().into_keys() {
        admin.revoke(ticket).await.unwrap();
    }
    let ends = async {
        while mirror.changed().await.is_ok() {}
        [mirror.get("web/1").err(), news.next().await.unwrap().err(), registration.restore().await.err()]
    };
    for error in within("all have ended", ends).await {
        assert_eq!(error.unwrap().kind, Error::Revoked.into());
    }
}

#[tokio::test]
async fn the_clients_of_a_node_or_a_connection_share_one_session() {
    let swarm = private_swarm(1).await;
    let node = swarm.node(0);
    let connection = Connection::builder().join([node.ticket()]).connect().await.unwrap();
    let session = async |client: Client| {
        let client = client.with_deadline(MAX_DEADLINE);
        let _guard = client.lock("door").acquire().await.unwrap();
        client.lock_state("door").await.unwrap().unwrap().holders[0].claim.session
    };
    assert_eq!(session(node.client()).await, session(node.client()).await);
    assert_eq!(session(connection.client()).await, session(connection.client()).await);
}

#[tokio::test]
async fn a_node_may_look_for_its_swarm_for_ever() {
    let builder = Node::builder().port(0).without_runtime_directory();
    let node = builder.discovery_window(Duration::MAX).start().await.unwrap();
    client_of(&node).status(node.id()).await.unwrap();
    assert_eq!(node.swarm(), None);
    within("the node ends", node.leave()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_client_does_not_wait_for_the_burst_of_another_of_its_node_or_connection() {
    async fn overtakes(greedy: Client, modest: Client) {
        let put = |client: Client| async move { client.put("key", vec![0; 20_000]).await.unwrap().0 };
        let mut burst: Vec<_> = (0..2000).map(|_| Box::pin(put(greedy.clone()))).collect();
        burst.push(Box::pin(put(modest)));
        // Each write begins at its first poll, so the modest one is the last.
        let mut versions = tokio::task::unconstrained(futures::future::join_all(burst)).await;
        let own = versions.pop().unwrap();
        let overtaken = versions.iter().filter(|version| **version > own).count();
        assert!(overtaken > 100, "{overtaken}");
    }
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let connection = Connection::builder().join([node.ticket()]).connect().await.unwrap();
    client_of(&node).put("key", "").await.unwrap();
    client_of(&connection).put("key", "").await.unwrap();
    overtakes(client_of(&node), client_of(&node)).await;
    overtakes(client_of(&connection), client_of(&connection)).await;
}
