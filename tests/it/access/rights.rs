//! The table of the security chapter: peers that ignore what their tickets say, against real nodes.

use bytes::Bytes;
use futures::TryStreamExt as _;
use roundtable::{
    Client, Condition, Connection, DatasetError, Error, Format, MAX_DEADLINE, Node, NodeEvent, PartitionId,
    Rights, SessionId, StartError, Ticket, TransactionError, Version,
};
use roundtable_core::access::AccessList;
use roundtable_net::Role;
use roundtable_net::Rpc;
use roundtable_state_machine::{Database, Operation, Origin, PageSize, Query, Watch};
use roundtable_wire::{
    AccessChange, AccessRequest, ChannelRequest, Consistency, Discard, InviteRequest, JoinTicket, Leave,
    Recover, Refusal, Renewal, Request, Response, ShardMessage, Stop, View,
};

use crate::fixtures::peer::knock;
use crate::fixtures::program::Machine;
use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{client_of, event, machine, on, settled, start};

async fn assert_refused(node: &Node, ticket: &Ticket, why: &str) {
    for role in [Role::Client, Role::Member] {
        let reason = knock(node, ticket, role).await.unwrap_err();
        assert!(reason.contains(why), "{role:?}: {reason}");
    }
}

async fn issue(node: &Node, rights: Rights) -> Ticket {
    client_of(node).issue_ticket(rights, "test").await.unwrap().ticket
}

async fn revoke(node: &Node, ticket: &Ticket) {
    client_of(node).revoke(ticket.secret.as_ref().unwrap().id()).await.unwrap();
}

/// A client that claims all rights, whatever its ticket allows.
async fn bearer(ticket: &Ticket) -> Client {
    let (forged, elsewhere) = (Ticket { rights: Rights::Member, ..ticket.clone() }, machine());
    let connection =
        Connection::builder().runtime_directory(elsewhere.path().join("run")).timeout(MAX_DEADLINE);
    client_of(&connection.join([forged.to_string()]).connect().await.unwrap()).with_quorum_wait(MAX_DEADLINE)
}

/// Requests that no ticket below the prefix `mine/` allows, each claiming that a member has forwarded it.
fn forbidden(node: &Node) -> Vec<Request> {
    let (swarm, partition, forwarded) = (node.swarm().unwrap(), PartitionId(0), true);
    let origin = Origin { session: SessionId(1), sequence: 0, settled_below: 0 };
    let write = |operation| Request::Write { swarm, partition, origin, turn: 0, operation, forwarded };
    let read = |query| Request::Read { swarm, partition, consistency: Consistency::Stale, query, forwarded };
    let wait = |watch| Request::Wait { swarm, partition, watch, timeout_ms: 0, forwarded };
    let access = |request| Request::Access(Box::new(request));
    let database = Database::try_from(1).unwrap();
    vec![
        write(Operation::Delete { key: "other".into() }),
        write(Operation::Clear { key: "mine/".into() }),
        write(Operation::Flush { key: "mine/".into(), database: Some(database) }),
        write(Operation::RemoveDataset { name: "mine/".into(), id: None }),
        write(Operation::RaiseVersions { above: Version(1000) }),
        write(Operation::Import { backup: 1, number: 0, items: Vec::new() }),
        write(Operation::Decide { decisions: Vec::new() }),
        read(Query::Get { key: "mine".into() }),
        read(Query::Scan { prefix: "mi".into(), after: "mine/".into(), limit: 9 }),
        read(Query::List {
            prefix: "mi".into(),
            after: "mine/".into(),
            size: PageSize::new(9, 999),
            with_values: false,
        }),
        read(Query::KeysWith { database, prefix: "mi".into(), from: 0, limit: 9, kind: None }),
        read(Query::Keys { from: 0, limit: 9, kind: None }),
        read(Query::GetIn { key: database.key("mine") }),
        read(Query::KeysIn { database, from: 0, limit: 9, kind: None }),
        read(Query::Names { database, prefix: "mi".into(), after: "mine/".into(), listing: Some(1) }),
        read(Query::Locks { after: "mine/".into(), limit: 9 }),
        wait(Watch::Prefix { prefix: Vec::new(), after: None }),
        wait(Watch::AllEvents { after: None }),
        wait(Watch::AllEvents { after: None }),
        Request::Renew {
            swarm,
            renewals: vec![Renewal { partition, origin, name: "other".into(), numbers: vec![0] }],
        },
        Request::ExportAll { swarm, partition, forwarded },
        Request::ExportAll { swarm, partition, forwarded },
        Request::Piece { node: node.id(), export: 0, offset: 0, forwarded },
        Request::Channels(ChannelRequest::Count { server: 1, topics: Vec::new() }),
        Request::Shards { pool: "other/.shards/".into(), message: ShardMessage::Close { secret: 1 } },
        Request::Invite(InviteRequest { id: 1, ticket: String::new().into(), known: 0, timeout_ms: 0 }),
        access(AccessRequest::Tickets),
        access(AccessRequest::Change { change: AccessChange::Rotate { expel: None }, timeout_ms: 0 }),
        JoinTicket.into(),
        Leave.into(),
        Discard.into(),
        Stop.into(),
        Recover { swarm, partition, empty: true }.into(),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_allows_no_more_than_its_rights_at_the_leader_or_through_another_member() {
    let machine = machine();
    let nodes = [start(on(&machine).partitions(1)).await, start(on(&machine)).await];
    settled(&nodes.each_ref(), 2).await;
    for rights in [Rights::Read("mine/".into()), Rights::Write("mine/".into()), Rights::Admin] {
        let ticket = issue(&nodes[0], rights.clone()).await;
        for node in &nodes {
            assert!(knock(node, &ticket, Role::Member).await.unwrap_err().contains("not for nodes"));
            let mut requests = if rights == Rights::Admin { Vec::new() } else { forbidden(node) };
            let list = AccessList::new(ticket.secret.clone().unwrap());
            requests.push(Request::Access(Box::new(AccessRequest::Merge(list))));
            let net = knock(node, &ticket, Role::Client).await.unwrap();
            for request in requests {
                let response = Rpc::call(&net, node.id(), request.clone(), MAX_DEADLINE).await;
                assert_eq!(response, Ok(Response::Refused(Refusal::Denied(rights.clone()))), "{request:?}");
            }
        }
        let started = on(&machine).join([ticket.to_string()]).start().await;
        assert!(matches!(started, Err(StartError::ClientTicket(_))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_and_writers_work_below_their_prefix() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    for key in ["a", "z"] {
        client_of(&node).put(key, "secret").await.unwrap();
    }
    let writer = bearer(&issue(&node, Rights::Write("mine/".into())).await).await;
    writer.transaction().put("mine/1", "1").put("mine/2", "2").commit().await.unwrap();
    writer.lock("mine/lock").acquire().await.unwrap().release().await.unwrap();
    for outside in
        [writer.transaction().put("z", "mine"), writer.transaction().require("z", Condition::Exists)]
    {
        let result = outside.put("mine/1", "half").commit().await;
        assert!(matches!(result, Err(TransactionError::Store(Error::Denied(_)))), "{result:?}");
    }
    let reader = bearer(&issue(&node, Rights::Read("mine/".into())).await).await;
    let seen = reader.scan_after("mine/", "0").map_ok(|(_, entry)| entry.value);
    assert_eq!(seen.try_collect::<Vec<_>>().await.unwrap(), [b"1", b"2"]);
    assert!(matches!(reader.put("mine/1", "no").await, Err(Error::Denied(_))));
    assert!(reader.lock("mine/lock").acquire().await.is_err());

    let reader = bearer(&issue(&node, Rights::Read(Bytes::new())).await).await;
    client_of(&node).dataset("input").create(Format::Lines).await.unwrap().finish().await.unwrap();
    let job = reader.job("count").input("input").collect(|_| {}).await;
    assert!(job.unwrap_err().to_string().contains("not allowed"));
    let mut dataset = reader.dataset("words").create(Format::Records).await.unwrap();
    dataset.write_record(b"word").await.unwrap();
    assert!(matches!(dataset.finish().await, Err(DatasetError::Store(Error::Denied(_)))));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bearer_of_one_ticket_cannot_pose_as_a_node_for_another() {
    let (machine, elsewhere) = (machine(), machine());
    let node = start(on(&machine).partitions(1)).await;
    let (theirs, victim) =
        (issue(&node, Rights::Read(Bytes::new())).await, issue(&node, Rights::Admin).await);
    let impostor = start(on(&elsewhere).partitions(1).secret(theirs.secret.unwrap())).await;
    assert_refused(&impostor, &victim, "another secret").await;
}

/// A durable node on a machine of its own, always started with the same options.
async fn service(machine: &Machine, ticket: &Ticket) -> Node {
    start(on(machine).data_dir(machine.path().join("data")).join([ticket.to_string()])).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn old_tickets_are_void_everywhere_also_at_a_member_that_was_away_and_after_a_restart() {
    let machines = [machine(), machine()];
    let first = start(on(&machines[0]).partitions(1)).await;
    let old: Ticket = first.ticket().parse().unwrap();
    let away = service(&machines[1], &old).await;
    settled(&[&first, &away], 2).await;
    let (lost, kept) = (issue(&first, Rights::Admin).await, issue(&first, Rights::Admin).await);
    let local = Connection::builder().runtime_directory(machines[0].path().join("run")).timeout(MAX_DEADLINE);
    let local = client_of(&local.connect().await.unwrap()).with_quorum_wait(MAX_DEADLINE);
    away.stop().await;

    let mut lurkers = Vec::new();
    for (ticket, role) in [(&lost, Role::Client), (&old, Role::Client), (&old, Role::Member)] {
        lurkers.push(knock(&first, ticket, role).await.unwrap());
    }
    revoke(&first, &lost).await;
    // Without a quorum, by a client that this shuts out.
    let changed = bearer(&old).await.rotate_secret().await.unwrap();
    assert_eq!(changed.unconfirmed, [away.id()].into());
    for net in &lurkers {
        assert!(Rpc::call(net, first.id(), View.into(), MAX_DEADLINE).await.is_err());
    }
    drop((away, lurkers));

    let back = service(&machines[1], &old).await;
    event(&mut back.events(), "the new secret", |event| *event == NodeEvent::SecretChanged).await;
    local.put("key", "value").await.unwrap();
    let check = async |node: Node| {
        assert_refused(&node, &old, "secret has changed").await;
        assert_refused(&node, &lost, "was revoked").await;
        knock(&node, &kept, Role::Client).await.unwrap();
        knock(&node, &changed.ticket, Role::Member).await.unwrap();
        node.stop().await;
    };
    check(first).await;
    check(back).await;
    check(service(&machines[1], &old).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_whose_ticket_is_revoked_is_told_so() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let ticket = issue(&node, Rights::Admin).await;
    let client = bearer(&ticket).await;
    client.put("key", "value").await.unwrap();
    revoke(&node, &ticket).await;
    assert_eq!(client.get("key").await, Err(Error::Revoked));
    assert_eq!(client.put("key", "other").await, Err(Error::Revoked));
    assert_eq!(client.view().await, Err(Error::Revoked));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expelled_member_gets_no_new_secret_and_stays_out_under_any_name() {
    let machines = [machine(), machine()];
    let others = [start(on(&machines[0]).partitions(1)).await, start(on(&machines[0])).await];
    let old: Ticket = others[0].ticket().parse().unwrap();
    let lost = service(&machines[1], &old).await;
    settled(&[&others[0], &others[1], &lost], 3).await;
    let changed = client_of(&others[0]).expel(lost.id()).await.unwrap();
    event(&mut lost.events(), "its expulsion", |event| *event == NodeEvent::Expelled).await;
    client_of(&others[1]).with_quorum_wait(MAX_DEADLINE).put("later", "value").await.unwrap();
    assert_eq!(lost.ticket().parse::<Ticket>().unwrap().secret, old.secret);
    assert_eq!(client_of(&lost).get_stale("later").await, Ok(None));
    // What it decides reaches no other member.
    let own = issue(&lost, Rights::Admin).await;
    for node in &others {
        assert_refused(node, &old, "secret has changed").await;
        assert_refused(node, &own, "another secret").await;
    }
    lost.stop().await;
    drop(lost);
    let again = service(&machines[1], &changed.ticket).await;
    event(&mut again.events(), "its expulsion", |event| *event == NodeEvent::Expelled).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redis_client_has_the_rights_of_the_ticket_that_it_gives() {
    let machine = machine();
    let node = start(on(&machine).partitions(4)).await;
    let server = serve(&node).await;
    let address = server.address().to_string();
    let (writer, reader) =
        (issue(&node, Rights::Write("mine/".into())).await, issue(&node, Rights::Read("mine/".into())).await);
    let mut redis = Redis::connect(&address).await;
    // In one piece: the command behind the ticket has no more rights than later ones.
    redis.send(&format!("auth {writer}\r\nset other 1\r\n")).await;
    assert_eq!(redis.line().await.unwrap(), "+OK");
    assert!(redis.line().await.unwrap().starts_with("-NOPERM"));
    assert_eq!(redis.ask(&["set", "mine/1", "1"]).await.unwrap(), "+OK");
    for command in [
        "get other",
        "mset mine/1 2 other 2",
        "rename mine/1 other",
        "keys *",
        "flushall",
        "psubscribe *",
        "publish other 1",
        "config set notify-keyspace-events KEA",
        "script flush",
        "rt.lock other me",
    ] {
        let said = redis.ask(&command.split(' ').collect::<Vec<_>>()).await.unwrap();
        assert!(said.starts_with("-NOPERM"), "{command}: {said}");
    }
    assert_eq!(redis.ask(&["auth", &reader.to_string()]).await.unwrap(), "+OK");
    assert!(redis.ask(&["del", "mine/1"]).await.unwrap().starts_with("-NOPERM"));
    assert_eq!(redis.ask(&["get", "mine/1"]).await.unwrap(), "1");
    let name = node.client().view().await.unwrap().name;
    assert_eq!(redis.ask(&["sentinel", "replicas", &name]).await.unwrap(), "*0");
    assert_eq!(redis.ask(&["exists", "mine/1", "mine/2", "mine/3"]).await.unwrap(), ":1");
    revoke(&node, &reader).await;
    assert_eq!(redis.line().await, None);
    for void in [reader.to_string(), node.ticket()] {
        let said = Redis::connect(&address).await.ask(&["auth", &void]).await.unwrap();
        assert!(said.starts_with("-WRONGPASS"), "{said}");
    }
}
