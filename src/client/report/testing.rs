//! Swarm views and node statuses for tests.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::handle::Client;
use crate::handle::testing::client_over;
use crate::layout::Layout;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_net::Rpc;
use roundtable_ring::Growth;
use roundtable_wire::raft::Quorum;
use roundtable_wire::{
    MemberView, MemoryStatus, NodeRequest, NodeResponse, NodeStatus, PartitionStatus, Request, Response,
    RpcError, SwarmState, SwarmView,
};

pub fn node(number: u8) -> NodeId {
    NodeId::from_public_key([number; 32])
}

pub fn member(number: u8) -> MemberView {
    MemberView {
        node: node(number),
        addresses: vec![format!("/ip4/10.0.0.{number}/tcp/7400")],
        weight: 1,
        state: MemberState::Alive,
        since_ms: Some(1_000),
        draining: false,
        on_ring: true,
    }
}

/// A replica without a quorum in a partition with these voters.
pub fn replica(partition: u32, voters: &[u8], last: (u64, u64)) -> PartitionStatus {
    PartitionStatus {
        partition: PartitionId(partition),
        leader: None,
        has_quorum: false,
        voters: voters.iter().map(|number| node(*number)).collect(),
        learners: Vec::new(),
        keys: 10,
        bytes: 1000,
        applied: last.0,
        log_entries: 9,
        lag: 0,
        term: last.1,
        last,
        damaged: false,
        too_large_for: Vec::new(),
    }
}

/// A replica without a quorum in a partition whose voters change from `old` to `new`.
pub fn joint_replica(partition: u32, old: &[u8], new: &[u8], last: (u64, u64)) -> PartitionStatus {
    let nodes = |numbers: &[u8]| numbers.iter().copied().map(node).collect();
    let (voters, learners) = Quorum::new(nodes(new), nodes(old), Vec::new()).to_lists();
    PartitionStatus { voters, learners, ..replica(partition, &[], last) }
}

/// A node in memory that serves these replicas.
pub fn status(number: u8, replicas: Vec<PartitionStatus>) -> NodeStatus {
    NodeStatus {
        node: node(number),
        version: "0.1.0".to_owned(),
        name: "default".to_owned(),
        state: SwarmState::Created { swarm: SwarmId(7), partitions: 64 },
        addresses: Vec::new(),
        uptime_ms: 5_000,
        links: Vec::new(),
        leaving: false,
        replicas,
        storage: None,
        memory: MemoryStatus::default(),
    }
}

pub fn view(members: u8) -> SwarmView {
    let mut view = SwarmView {
        swarm: SwarmId(7),
        name: "default".to_owned(),
        partitions: 64,
        node: node(1),
        members: (1..=members).map(member).collect(),
        leaders: vec![None; 64],
    };
    let ring = Layout::default().ring(&view).expect("64 partitions");
    view.leaders = (0..64).map(|number| ring.owner(PartitionId(number))).collect();
    view
}

/// A client of nodes that have this view, take any change of the policy, and tell the status that `statuses` has for them
/// at that time. Each answer takes `delay`.
pub fn client_of(
    view: SwarmView,
    delay: Duration,
    statuses: impl Fn() -> Vec<NodeStatus> + Send + Sync + 'static,
) -> Client {
    client_over(ReportingNodes { view, delay, statuses: Arc::new(statuses) }, 0, Arc::default())
}

#[derive(Clone)]
struct ReportingNodes {
    view: SwarmView,
    delay: Duration,
    statuses: Arc<dyn Fn() -> Vec<NodeStatus> + Send + Sync>,
}

impl Rpc for ReportingNodes {
    async fn call(&self, to: NodeId, request: Request, timeout: Duration) -> Result<Response, RpcError> {
        let answer = match request {
            Request::Node(NodeRequest::Routes(_)) => {
                Some(NodeResponse::Routes((self.view.clone(), Growth::default())))
            }
            Request::Node(NodeRequest::CountBlocks(_)) => {
                Some(NodeResponse::CountBlocks(Some(Box::default())))
            }
            Request::Node(NodeRequest::ChangePolicy(_)) => Some(NodeResponse::ChangePolicy(())),
            Request::Node(NodeRequest::Status(_)) => (self.statuses)()
                .into_iter()
                .find(|it| it.node == to)
                .map(|it| NodeResponse::Status(it.into())),
            _ => None,
        };
        let answer = answer.filter(|_| self.delay < timeout);
        sleep(if answer.is_some() { self.delay } else { timeout }).await;
        answer.map(Response::Node).ok_or(RpcError::Lost("no response"))
    }

    fn linked(&self) -> Vec<NodeId> {
        self.view.holders().map(|member| member.node).collect()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}
