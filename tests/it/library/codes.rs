//! Programs that join with the code of an invitation.

use roundtable::{Client, ConnectError, Connection, InvitationState, Node, RedeemError, StartError, Ticket};

use crate::fixtures::swarm::{client_of, machine, on, start};

/// Uses a new code of this node, with its address.
async fn with_code<T>(node: &Node, guest: impl AsyncFnOnce(String) -> T) -> T {
    let mut invitation = node.client().invite(node.id(), node.ticket());
    let Ok(InvitationState::Open { code, .. }) = invitation.next().await else { panic!("no code") };
    let address = node.ticket().parse::<Ticket>().unwrap().addresses.remove(0);
    let (result, used) = tokio::join!(guest(format!("{}@{address}", code.0)), invitation.next());
    assert!(matches!(used, Ok(InvitationState::Used { .. })), "{used:?}");
    result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_joins_with_a_code_and_restarts_with_the_used_one() {
    let (here, there) = (machine(), machine());
    let first = start(on(&here).swarm("shop").data_dir(here.path().join("data"))).await;
    client_of(&first).put("menu", "soup").await.unwrap();
    let builder = with_code(&first, async |code| {
        let builder = on(&there).data_dir(there.path().join("data")).join([code]);
        let second = start(builder.clone()).await;
        assert_eq!(second.received_ticket().unwrap().parse::<Ticket>().unwrap().name, "shop");
        assert!(client_of(&second).get("menu").await.unwrap().is_some());
        second.shutdown().await;
        builder
    })
    .await;
    let second = start(builder).await;
    assert_eq!((second.swarm(), second.received_ticket()), (first.swarm(), None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_gets_a_ticket_for_its_code() {
    let (here, there) = (machine(), machine());
    let node = start(on(&here)).await;
    let connect =
        async |code| Connection::builder().runtime_directory(there.path()).join([code]).connect().await;
    let connection = with_code(&node, connect).await.unwrap();
    let again = Client::connect(connection.received_ticket().unwrap()).await.unwrap();
    again.put("menu", "soup").await.unwrap();

    let mistyped = connect("4-voilin-harbor@127.0.0.1:7400".to_owned()).await;
    assert!(matches!(mistyped, Err(ConnectError::Start(StartError::Code(_)))), "{mistyped:?}");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let error = connect(format!("4-violin-harbor@{}", silent.local_addr().unwrap())).await.unwrap_err();
    assert!(
        matches!(error, ConnectError::Start(StartError::NotLetIn(RedeemError::Unreachable { .. }))),
        "{error}"
    );
    assert!(error.to_string().ends_with("The code is still good."), "{error}");
}
