//! Takes the limits of nodes, jobs and datasets one too far, and finds each named in the error. The client's own tests
//! have those of keys, locks and channels.

use std::fmt::Display;

use roundtable::{Format, Limits};

use super::swarm::{client_of, machine, on, private_swarm};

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
