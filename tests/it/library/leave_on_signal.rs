//! A program whose node ends on a signal.

use std::process::Stdio;
use std::time::Duration;

use crate::fixtures::entry_point::entry_point;
use roundtable::Node;
use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// The ticket that makes this test the program.
const TICKET: &str = "TEST_SIGNAL_TICKET";

fn builder() -> roundtable::NodeBuilder {
    Node::builder().swarm("signal").port(0).partitions(4).without_runtime_directory()
}

async fn be_the_program(ticket: String) {
    let node = builder().join([ticket]).start().await.unwrap();
    let announce = async {
        node.ready().await;
        while node
            .client()
            .status(node.id())
            .await
            .unwrap()
            .replicas
            .iter()
            .filter(|it| it.voters.len() == 2)
            .count()
            < 4
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        std::io::Write::write_all(&mut std::io::stdout(), b"\nvotes\n").unwrap();
    };
    tokio::join!(node.leave_on_signal(), announce).0.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_programs_takes_no_quorum_with_it_on_sigterm() {
    if let Ok(ticket) = std::env::var(TICKET) {
        return Box::pin(be_the_program(ticket)).await;
    }
    let test = async {
        let node = builder().start().await.unwrap();
        node.ready().await;
        let mut program = Command::new(std::env::current_exe().unwrap());
        program.args(entry_point(one_of_two_programs_takes_no_quorum_with_it_on_sigterm));
        let mut program =
            program.env(TICKET, node.ticket()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let mut lines = BufReader::new(program.stdout.take().unwrap()).lines();
        while lines.next_line().await.unwrap().expect("it runs") != "votes" {}
        let pid = Pid::from_raw(program.id().unwrap().cast_signed()).unwrap();
        kill_process(pid, Signal::TERM).unwrap();
        assert!(program.wait().await.unwrap().success());
        node.client().put("key", "value").await.unwrap();
    };
    tokio::time::timeout(Duration::from_secs(120), Box::pin(test)).await.unwrap();
}
