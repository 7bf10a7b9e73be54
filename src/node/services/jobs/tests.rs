//! Jobs on workers without nodes, over a network in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{Programs, WorkQueue, Worker};
use crate::services::datasets::tests::{read, write};
use crate::services::testing::Members;
use roundtable_client::internal::testing::{client_over, node};
use roundtable_client::{Client, MIN_JOB_MEMORY, SortError, SortSummary};
use roundtable_compute::sort::Order;
use roundtable_core::dataset::Format;
use roundtable_core::id::NodeId;
use roundtable_net::Rpc;
use roundtable_wire::{Request, Response, RpcError, WorkError, WorkResponse};

/// [`Members`] with workers.
#[derive(Clone)]
struct Workers {
    members: Members,
    queues: Arc<BTreeMap<NodeId, WorkQueue>>,
    /// What the caller gets for a part of a run.
    parts: fn(Bytes) -> WorkResponse,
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
        let workers = Self { members, queues: Arc::new(queues), parts: WorkResponse::Part };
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
        match response.map_err(|_| RpcError::Lost("the worker ended"))? {
            Response::Work(WorkResponse::Part(bytes)) => Ok(Response::Work((self.parts)(bytes))),
            response => Ok(response),
        }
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
    let mut writer = client.dataset("text").create_scratch(Format::Lines).await.unwrap();
    writer.write(b"b\na\n").await.unwrap();
    writer.finish().await.unwrap();
    client.sort("text", "sorted", Order::default()).run(|_| {}).await.unwrap();
    assert_eq!(read(&client, "sorted").await, "a\nb\n");

    // These members never end a task.
    let (stuck, _assignments) = WorkQueue::new();
    let queues = Arc::new((1..=3).map(|member| (node(member), stuck.clone())).collect());
    let client = Workers { queues, ..workers.clone() }.client();
    workers.members.set_away(3, true);
    let sort = client.sort("text", "lost", Order::default());
    assert_eq!(sort.run(|_| {}).await, Err(SortError::Lost(node(3))));
    assert_eq!(sort.stream(|_| {}).await.unwrap_err(), SortError::Lost(node(3)));
}

/// Writes the numbers below 20,000 twice, in lines of 100 bytes. Returns each once, in order.
async fn write_numbers(client: &Client) -> String {
    let line = |number: u32| format!("{number:099}\n");
    write(client, "numbers", &(0..40_000).map(|at| line(at * 7919 % 20_000)).collect::<String>()).await;
    (0..20_000).map(line).collect()
}

/// Sorts the numbers into a stream, and leaves out repeated ones.
async fn streamed(client: &Client) -> Result<(Vec<u8>, SortSummary), SortError> {
    let sort = client.sort("numbers", "unused", Order { unique: true, ..Order::default() });
    let mut stream = sort.stream(|_| {}).await?;
    let blocks: Vec<_> = stream.blocks().try_collect().await?;
    Ok((blocks.concat(), stream.summary))
}

#[tokio::test(start_paused = true)]
async fn a_stream_has_the_sorted_records_and_no_node_stores_them() {
    let (workers, _running) = Workers::start();
    let client = workers.client();
    let expected = write_numbers(&client).await;
    let (sorted, summary) = streamed(&client).await.unwrap();
    assert!(sorted == expected.as_bytes());
    let SortSummary { output, records, dropped, tasks, moved_bytes, .. } = summary;
    assert_eq!((output.records, output.bytes, output.blocks), (20_000, 2_000_000, 2));
    assert_eq!((records, dropped, tasks, moved_bytes), (40_000, 20_000, (3, 1), 0));
    assert!((1..=3).all(|member| {
        workers.members.blocks(node(member)).store().with_index(|index| index.datasets().len()) == 1
    }));
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_with_an_error_if_a_run_is_lost_or_damaged() {
    let (workers, _running) = Workers::start();
    write_numbers(&workers.client()).await;
    let with = |parts| Workers { parts, ..workers.clone() }.client();
    let lost = streamed(&with(|_| WorkResponse::Failed(WorkError::NoRun))).await.unwrap_err();
    assert!(matches!(lost, SortError::Task { error: WorkError::RunLost { .. }, .. }), "{lost}");
    assert!(lost.is_retryable());
    // The order stays: only the checksum shows that these are other records.
    let changed = |part: Bytes| {
        let replace = |byte: &u8| if *byte == b'9' { b':' } else { *byte };
        WorkResponse::Part(part.iter().map(replace).collect())
    };
    let damaged = streamed(&with(changed)).await.unwrap_err();
    assert_eq!(damaged, SortError::Wrong("its records are not those of the input"));
    assert!(!damaged.is_retryable());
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
