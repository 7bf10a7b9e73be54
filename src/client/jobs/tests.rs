//! Jobs on workers without nodes, over a network in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{MIN_JOB_MEMORY, Programs, SortError, WorkQueue, Worker};
use crate::blocks::testing::Members;
use crate::blocks::tests::{read, write};
use crate::client::Client;
use crate::client::testing::{client_over, node};
use roundtable_core::id::NodeId;
use roundtable_core::sort::Order;
use roundtable_core::wire::{Request, Response, Rpc, RpcError};

/// [`Members`] with workers.
#[derive(Clone)]
struct Workers {
    members: Members,
    queues: Arc<BTreeMap<NodeId, WorkQueue>>,
}

impl Workers {
    /// Starts the workers. They run until the second value is dropped.
    fn start() -> (Self, JoinSet<()>) {
        let (members, mut running) = (Members::new(), JoinSet::new());
        let (mut queues, mut waiting) = (BTreeMap::new(), Vec::new());
        for member in (1..=3).map(node) {
            let (queue, assignments) = WorkQueue::new();
            queues.insert(member, queue);
            waiting.push((member, assignments));
        }
        let workers = Self { members, queues: Arc::new(queues) };
        for (me, assignments) in waiting {
            let rpc = Self { members: workers.members.seen_by(me), ..workers.clone() };
            let worker = Worker {
                me,
                client: client_over(rpc, 2, Arc::default()),
                blocks: Arc::clone(workers.members.blocks(me)),
                programs: Arc::new(Programs::new(&[]).unwrap()),
                memory: MIN_JOB_MEMORY,
                assignments,
                stop: CancellationToken::new(),
            };
            running.spawn(worker.run());
        }
        (workers, running)
    }

    fn client(&self) -> Client {
        client_over(self.clone(), 1, Arc::default())
    }
}

impl Rpc for Workers {
    async fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        let Request::Work { swarm, request } = request else {
            return self.members.call(to, request, timeout).await;
        };
        let (respond, response) = oneshot::channel();
        self.queues[&to].push(swarm, request, |response| drop(respond.send(response)));
        let response =
            tokio::time::timeout(timeout, response).await.map_err(|_| RpcError::Lost("no answer"))?;
        response.map_err(|_| RpcError::Lost("the worker ended"))
    }

    fn linked(&self) -> Vec<NodeId> {
        self.members.linked()
    }

    fn home(&self) -> Option<NodeId> {
        self.members.home()
    }

    fn request_link(&self, _node: NodeId, _addresses: &[String]) {}
}

#[tokio::test(start_paused = true)]
async fn workers_sort_a_dataset() {
    let (workers, _running) = Workers::start();
    let client = workers.client();
    let mut numbers: Vec<String> = (0..1000).map(|number| format!("{}\n", number * 7919 % 1000)).collect();
    write(&client, "numbers", &numbers.concat()).await;
    let summary = client.sort("numbers", "sorted", Order::default()).run(|_| {}).await.unwrap();
    assert_eq!((summary.records, summary.dropped), (1000, 0));
    numbers.sort_unstable();
    assert_eq!(read(&client, "sorted").await, numbers.concat());
}

#[tokio::test(start_paused = true)]
async fn a_sort_with_a_scratch_dataset_ends_when_a_member_is_lost() {
    let (workers, _running) = Workers::start();
    let client = workers.client();
    write(&client, "text", "b\na\n").await;
    let sort = client.sort("text", "sorted", Order::default()).into_scratch();
    assert!(sort.run(|_| {}).await.unwrap().output.id.is_scratch());
    assert_eq!(read(&client, "sorted").await, "a\nb\n");

    // These members never end a task.
    let (stuck, _assignments) = WorkQueue::new();
    let queues = Arc::new((1..=3).map(|member| (node(member), stuck.clone())).collect());
    let client = Workers { queues, ..workers.clone() }.client();
    workers.members.set_away(3, true);
    let sort = client.sort("sorted", "lost", Order::default());
    assert_eq!(sort.run(|_| {}).await, Err(SortError::Lost(node(3))));
}

#[tokio::test(start_paused = true)]
async fn workers_run_a_program() {
    let (workers, _running) = Workers::start();
    let client = workers.client();
    write(&client, "text", "a rose is a rose\n").await;
    let counted = client.job("word-count").input("text").collect(|_| {}).await.unwrap();
    let mut counts = counted.0;
    counts.sort_unstable();
    assert_eq!(counts, [b"a\t2".to_vec(), b"is\t1".to_vec(), b"rose\t2".to_vec()]);
}
