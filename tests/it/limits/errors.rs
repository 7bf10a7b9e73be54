//! Takes the limits of nodes, ports, jobs and datasets one too far, and finds each named in the error. The client's own tests
//! have those of keys, locks and channels.

use std::fmt::Display;
use std::sync::Arc;

use futures::FutureExt as _;
use roundtable::http::{Access, Listener, Server};
use roundtable::{Format, Limits, Node, Program, ProgramError, ProgramSite as Site, Rights, WorkError};
use roundtable_net::future::{Boxed, boxed};
use roundtable_node::internal::{Launcher, Offer, Offers};
use roundtable_wire::{Callers, CommandCall, CommandEnd};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use crate::fixtures::datasets::put;
use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{client_of, machine, on, private_swarm, start, within};

#[track_caller]
fn names<T, E: Display>(result: Result<T, E>, limit: &str) {
    let error = result.err().expect("it is beyond the limit").to_string();
    assert!(error.contains(limit), "`{error}` doesn't name {limit}");
}

#[tokio::test]
async fn a_node_or_a_job_beyond_a_limit_names_it() {
    let machine = machine();
    names(on(&machine).partitions(4097).start().await, "1 to 4096");
    names(on(&machine).zone("z".repeat(65)).start().await, "1 to 64");
    names(on(&machine).swarm("s".repeat(65)).start().await, "1 to 64");

    let swarm = private_swarm(1).await;
    let client = client_of(swarm.node(0));
    let mut writer = client.dataset("long").create(Format::Lines).await.unwrap();
    names(writer.write(&vec![b'x'; (1 << 20) + 1]).await, "1048");
    client.dataset("text").create(Format::Lines).await.unwrap().finish().await.unwrap();
    let job = || client.job("count").input("text");
    names((0..65).fold(job(), |job, _| job.argument("x")).collect(|_| {}).await, "at most 64 arguments");
    names(job().limits(Limits { time_ms: 600_001, ..Limits::default() }).collect(|_| {}).await, "600000 ms");
}

#[tokio::test]
async fn too_many_tasks_or_invitations_name_their_limit() {
    let machine = machine();
    let node = start(on(&machine).partitions(1).program(Program::new("none", 1).map(|_, _| {}))).await;
    let client = client_of(&node);
    put(&client, "lines", &b"x\n".repeat(4097)).await;
    let job = client.job("none").input("lines").records_per_task(1.try_into().unwrap());
    names(job.collect(|_| {}).await, "at most 4096 tasks");

    let mut open: Vec<_> = (0..16).map(|_| client.invite(node.id(), "ticket")).collect();
    futures::future::try_join_all(open.iter_mut().map(roundtable::Invitation::next)).await.unwrap();
    names(client.invite(node.id(), "ticket").next().await, "at most 16 open invitations");
}

#[tokio::test]
#[ignore = "long"]
async fn one_ticket_too_many_names_the_limit() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    for _ in 0..1024 {
        client_of(&node).issue_ticket(Rights::Admin, "").await.unwrap();
    }
    names(client_of(&node).issue_ticket(Rights::Admin, "").await, "1024 tickets");
}

#[test]
fn an_option_beyond_a_limit_names_it() {
    for (line, limit) in [("up --program-slots 129", "1..=128"), ("invite --count 17", "1..=16")] {
        machine().says(line, 2, limit);
    }
}

async fn serve_http(node: &Node) -> Server {
    Listener::bind("127.0.0.1:0".parse().unwrap(), Access::default()).await.unwrap().serve(&client_of(node))
}

/// The open connection after a status of 200, or else the rest of the answer.
async fn ask_http(server: &Server, request: &str, body: &str) -> Result<BufReader<TcpStream>, String> {
    let (address, link, length) = (server.address(), server.link(), body.len());
    let token = link.split_once('#').unwrap().1;
    let head = format!("Host: {address}\r\nAuthorization: Bearer {token}\r\nContent-Length: {length}");
    let (mut stream, mut answer) =
        (BufReader::new(TcpStream::connect(address).await.unwrap()), String::new());
    let request = format!("{request} HTTP/1.1\r\nConnection: close\r\n{head}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).await.unwrap();
    within("a status", stream.read_line(&mut answer)).await.unwrap();
    if answer.contains(" 200 ") {
        return Ok(stream);
    }
    within("an answer", stream.read_to_string(&mut answer)).await.unwrap();
    Err(answer)
}

#[tokio::test]
async fn a_transaction_over_http_names_its_limit() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let server = serve_http(&node).await;
    names(ask_http(&server, "POST /v1/txn", &" ".repeat((4 << 20) + 1)).await, "4194304 bytes");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_redis_port_and_tasks_that_keep_going_name_their_limits() {
    let machine = machine();
    let failing = Program::new("failing", 1).map(|_, out| out.fail("no"));
    let node = start(on(&machine).partitions(1).program(failing)).await;
    let client = client_of(&node);
    for (name, record, count, limit) in [("many", 1, 16_385, "at most 16384"), ("large", 800_000, 4, "3 MiB")]
    {
        put(&client, name, ("x".repeat(record) + "\n").repeat(count).as_bytes()).await;
        let job = client.job("failing").input(name).records_per_task(20_000.try_into().unwrap());
        names(job.keep_going().collect(|_| {}).await, limit);
    }

    let server = serve(&node).await;
    let mut redis = Redis::connect(&server.address().to_string()).await;
    redis.send(&format!("*2\r\n$4\r\nECHO\r\n${}\r\n", (64 << 20) + 1)).await;
    names(Err::<(), _>(redis.line().await.unwrap()), "at most 64 MiB");

    let mut redis = Redis::connect(&server.address().to_string()).await;
    let mset = [&["MSET"][..], &["k", "v"].repeat(100_001)].concat();
    names(Err::<(), _>(redis.ask(&mset).await.unwrap()), "up to 100000 keys");
    let mebibyte = "x".repeat(1 << 20);
    assert_eq!(redis.ask(&["MULTI"]).await.unwrap(), "+OK");
    for _ in 0..63 {
        assert_eq!(redis.ask(&["ECHO", &mebibyte]).await.unwrap(), "+QUEUED");
    }
    names(Err::<(), _>(redis.ask(&["ECHO", &mebibyte]).await.unwrap()), "at most 64 MiB");
}

/// A command that fails for each record.
#[derive(Debug)]
struct Failing;

impl Launcher for Failing {
    fn execute(&self, _: CommandCall, _: CancellationToken) -> Boxed<'_, CommandEnd> {
        let error = ProgramError::OutOfTime { limit_ms: 1 };
        boxed(async { Err(WorkError::Program { site: Site::Start, error }).into() })
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_job_of_a_command_names_its_limits() {
    let machine = machine();
    let all =
        vec![Offer { name: "failing".to_owned(), callers: Callers::Admins, launcher: Arc::new(Failing) }];
    let node = start(on(&machine).partitions(1).offering(Offers { all, slots: None })).await;
    let client = client_of(&node);
    let job = |input| client.job("failing").input(input).keep_going();

    put(&client, "large", ("x".repeat(1_000_000) + "\n").repeat(68).as_bytes()).await;
    names(job("large").collect(|_| {}).await, "at most 64 MiB");
    let too_long = Limits { time_ms: 24 * 3_600_000 + 1, ..Limits::default() };
    names(job("large").limits(too_long).collect(|_| {}).await, "at most 24 h");
    put(&client, "many", &b"\n".repeat(10_000_001)).await;
    names(job("many").collect(|_| {}).await, "at most 10,000,000 records");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_bench_in_which_every_operation_fails_fails() {
    let machine = machine();
    let node = start(on(&machine).partitions(1).memory_limit(0)).await;
    let (client, mut number) = (client_of(&node), 0);
    while client.put(format!("filler{number}"), vec![0; 1_000_000]).await.is_ok() {
        number += 1;
    }
    let line = "bench --clients 1 --keys 1 --value-size 1000000 --seconds 1";
    let (report, _) = machine.says(line, 1, "nothing was measured");
    assert!(report.contains(" 0 operations ") && report.contains("memory full"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_counts_the_writes_that_its_own_client_refuses() {
    let machine = machine();
    let node = start(on(&machine).partitions(1)).await;
    let client = client_of(&node);
    client.put("first", "").await.unwrap();
    let value = || vec![0; 1_000_000];
    let mut backlog: Vec<_> = (0..200).map(|_| Box::pin(client.put("key", value()))).collect();
    // One poll queues a write.
    backlog.retain_mut(|put| put.now_or_never().is_none());
    // Until the node has answered a write of this burst, the client would call it unreachable.
    client.internal().for_new_caller().put("overtakes", value()).await.unwrap();
    // These wait behind the backlog, which takes far longer than their deadline.
    let hasty = client.with_deadline(std::time::Duration::from_millis(20));
    let puts = futures::future::join_all((0..10).map(|_| hasty.put("key", value()))).await;
    drop(backlog);
    let refused = puts.iter().filter(|put| **put == Err(roundtable::Error::Overloaded)).count();
    let status: serde_json::Value =
        serde_json::from_str(&machine.says("status --format json", 0, "").0).unwrap();
    assert!(refused > 0 && status["load"]["refused"].as_u64() >= Some(refused as u64), "{puts:?}: {status}");
}
