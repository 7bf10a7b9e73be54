//! Three nodes with the programs that the workloads need, and many clients of them.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use roundtable::{Client, MAX_DEADLINE, Node, Program, TestSwarm};
use roundtable_client::connection::new_client;
use roundtable_net::future::{Boxed, boxed};
use roundtable_node::internal::{Launcher, Offer, Offers};
use roundtable_wire::{Callers, CommandCall, CommandEnd};
use tokio_util::sync::CancellationToken;

use super::Result;

/// Clients share so many connections: a process has too few files for one each.
const CONNECTIONS: usize = 32;
/// The most commands that a node runs at once.
pub(super) const MAX_SLOTS: usize = 128;

pub(super) struct Swarm {
    pub(super) nodes: TestSwarm,
    pub(super) ticket: String,
    connections: Vec<Client>,
}

impl Swarm {
    /// Its nodes run `slots` commands at once, if they can.
    pub(super) async fn start(partitions: usize, slots: usize) -> Result<Self> {
        let offer = Offer { name: "pause".to_owned(), callers: Callers::Admins, launcher: Arc::new(Pause) };
        let builder = Node::builder()
            .partitions(partitions.try_into()?)
            .program(Program::new("nothing", 1).map(|_, _| {}))
            .program(Program::new("failing", 1).map(|_, out| out.fail("no")))
            .offering(Offers { all: vec![offer], slots: NonZeroU32::new(slots.min(MAX_SLOTS).try_into()?) });
        let nodes = TestSwarm::start_with(3, builder).await?;
        let (ticket, mut connections) = (nodes.node(0).client().ticket().await?, Vec::new());
        for _ in 0..CONNECTIONS {
            connections.push(Client::connect(&ticket).await?);
        }
        Ok(Self { nodes, ticket, connections })
    }

    /// A new client with a session of its own, as if it were another process.
    pub(super) fn client(&self, number: usize) -> Client {
        new_client(self.connections[number % CONNECTIONS].internal().rpc().clone())
            .with_deadline(MAX_DEADLINE)
    }
}

/// A command that takes a moment, and no CPU.
#[derive(Debug)]
struct Pause;

impl Launcher for Pause {
    fn execute(&self, call: CommandCall, _: CancellationToken) -> Boxed<'_, CommandEnd> {
        boxed(async {
            tokio::time::sleep(Duration::from_millis(100)).await;
            Ok(call.record).into()
        })
    }
}
