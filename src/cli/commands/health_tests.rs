//! Each kind of problem is shown in every place that tells a swarm's health, or left out there for a reason.

use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::inspect::{doctor, members, status};
use super::service;
use crate::output::render::{Format, Output};
use roundtable_client::Client;
use roundtable_client::health::problems::ProblemKind;
use roundtable_client::health::ready::should_get_requests;
use roundtable_client::health::watch::MayStopWatch;
use roundtable_client::health::{HealthScope, RepeatedCheckup};
use roundtable_client::internal::testing::client_over;
use roundtable_client::report::testing::{node, replica, status as status_of, view};
use roundtable_client::report::view::name;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::member::MemberState;
use roundtable_core::sync::lock;
use roundtable_net::Rpc;
use roundtable_ports::http::{Access, Listener};
use roundtable_ring::Growth;
use roundtable_wire::raft::StateDigest;
use roundtable_wire::{
    ConflictKind, Description, Diagnosis, EncodedReport, MemberMetadata, NodeMetrics, NodeReport,
    NodeRequest, NodeResponse, NodeStatus, PartitionStatus, PeerReport, PeerView, Refusal, ReplicaDigests,
    Request, Response, RpcError, StartPhase, StorageStatus, SwarmConflict, SwarmView, Verification,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Members,
    Status,
    Doctor,
    Service,
    Up,
    Metrics,
    Page,
}

const PLACES: [Place; 7] =
    [Place::Members, Place::Status, Place::Doctor, Place::Service, Place::Up, Place::Metrics, Place::Page];

/// What is wrong with a swarm of three. It is wrong on node 3, and all places ask node 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    SecondSwarm,
    Twin,
    TwoDead,
    Differing,
    FullDisk,
    HangingDisk,
    FullMemory,
    Dead,
    Unlinked,
    Unsteady,
    Firewall,
}

/// A fault, and how it is shown.
struct Row {
    fault: Fault,
    kind: ProblemKind,
    /// Words of its problem, or of the verdict where a place shows only that.
    words: Vec<String>,
    /// Whether the page may still say "Healthy".
    is_minor: bool,
    left_out: &'static [(Place, &'static str)],
}

fn table() -> Vec<Row> {
    use ProblemKind as Kind;
    const OWN_EVENT: &[(Place, &str)] = &[(Place::Up, "the node that has the fault reports it as an event")];
    const NO_PEERS: &[(Place, &str)] = &[
        (Place::Status, "a probe doesn't ask every member for its peers"),
        (Place::Up, "every node would ask every other for its peers, each second"),
        (Place::Metrics, "each node has metrics of its own peers instead"),
    ];
    let row = |fault, kind, words: &[&str], is_minor, left_out| {
        let words = words.iter().map(|words| words.replace("NODE", &name(node(3)))).collect();
        Row { fault, kind, words, is_minor, left_out }
    };
    vec![
        row(Fault::SecondSwarm, Kind::Rival, &["a second swarm of this name runs"], false, OWN_EVENT),
        row(Fault::Twin, Kind::Rival, &["has the id of NODE"], false, OWN_EVENT),
        row(Fault::TwoDead, Kind::NoQuorum, &["1 partition without a quorum"], false, &[]),
        row(Fault::Differing, Kind::Differing, &["the replicas of 1 partition differ"], false, &[]),
        row(Fault::FullDisk, Kind::Disk, &["the disk of NODE is full", "full or hangs on NODE"], false, &[]),
        row(
            Fault::HangingDisk,
            Kind::Disk,
            &["the disk of NODE hangs", "NODE is full or hangs", "full or hangs on NODE"],
            false,
            &[],
        ),
        row(Fault::FullMemory, Kind::Memory, &["the memory of NODE is full"], false, OWN_EVENT),
        row(Fault::Dead, Kind::Missing, &["NODE at 10.0.0.3:7400 (down for", "NODE    dead"], false, &[]),
        row(Fault::Unlinked, Kind::Unlinked, &["no link"], false, &[]),
        row(Fault::Unsteady, Kind::Weak, &["NODE is unsteady"], true, NO_PEERS),
        row(Fault::Firewall, Kind::OnlyDialsOut, &["other machines cannot dial NODE"], true, NO_PEERS),
    ]
}

/// Three nodes with one partition, which note the requests that they get.
#[derive(Clone)]
struct Nodes {
    fault: Option<Fault>,
    asked: Arc<Mutex<Vec<(NodeId, NodeRequest)>>>,
}

impl Nodes {
    fn with(fault: Option<Fault>) -> (Self, Client) {
        let nodes = Self { fault, asked: Arc::default() };
        (nodes.clone(), client_over(nodes, 0, Arc::default()))
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    fn living(&self) -> Vec<NodeId> {
        let count = 3 - u8::from(self.has(Fault::Dead)) - 2 * u8::from(self.has(Fault::TwoDead));
        (1..=count).map(node).collect()
    }

    fn view(&self) -> SwarmView {
        let mut view = SwarmView { partitions: 1, leaders: vec![Some(node(1))], ..view(3) };
        for member in &mut view.members[self.living().len()..] {
            member.state = MemberState::Dead;
        }
        view
    }

    fn status(&self, of: NodeId) -> NodeStatus {
        let has_quorum = !self.has(Fault::TwoDead);
        let held = PartitionStatus { leader: Some(node(1)), has_quorum, ..replica(0, &[1, 2, 3], (9, 1)) };
        let mut status = NodeStatus { node: of, links: self.living(), ..status_of(1, vec![held]) };
        status.links.retain(|other| !self.has(Fault::Unlinked) || [of, *other].contains(&node(1)));
        let full = of == node(3) && (self.has(Fault::FullDisk) || self.has(Fault::HangingDisk));
        status.storage = Some(StorageStatus { full, ..StorageStatus::default() });
        status.memory.full = of == node(3) && self.has(Fault::FullMemory);
        status
    }

    fn answer(&self, to: NodeId, request: &NodeRequest) -> Option<NodeResponse> {
        Some(match request {
            NodeRequest::Routes(_) => NodeResponse::Routes((self.view(), Growth::default())),
            NodeRequest::View(_) => NodeResponse::View(self.view()),
            NodeRequest::Status(_) => NodeResponse::Status(self.status(to).into()),
            NodeRequest::GetStartPhase(_) => NodeResponse::GetStartPhase(StartPhase::Started),
            NodeRequest::GetLoad(_) => NodeResponse::GetLoad(Box::default()),
            NodeRequest::GetReport(_) => NodeResponse::GetReport(EncodedReport(NodeReport::default())),
            NodeRequest::DialBack(_) => NodeResponse::DialBack(true),
            NodeRequest::Metrics(_) => NodeResponse::Metrics(Box::new(NodeMetrics {
                status: self.status(to),
                requests: Vec::new(),
                elections: 0,
                locks: 0,
                watches: 0,
                jobs: Vec::new(),
            })),
            NodeRequest::Describe(_) => NodeResponse::Describe(Description {
                program: Level::default(),
                metadata: MemberMetadata::default(),
                partitions: Vec::new(),
                hosts: Vec::new(),
                disk_hangs: to == node(3) && self.has(Fault::HangingDisk),
                has_older_clients: false,
            }),
            NodeRequest::Diagnose(_) => {
                let kind = match self.fault {
                    Some(Fault::SecondSwarm) => Some(ConflictKind::Swarm(SwarmId(8))),
                    Some(Fault::Twin) => Some(ConflictKind::Twin(node(3))),
                    _ => None,
                };
                let rivals = kind
                    .map(|kind| SwarmConflict { kind, host: None, prevails: false })
                    .into_iter()
                    .collect();
                NodeResponse::Diagnose(Diagnosis { rivals, expelled: Vec::new() })
            }
            NodeRequest::GetVerification(_) => {
                let digest = |number: u8| (node(number), StateDigest { checksum: [number / 3; 20], keys: 1 });
                let found = (PartitionId(0), ReplicaDigests((1..=3).map(digest).collect()));
                let differing = self.has(Fault::Differing).then_some(found).into_iter().collect();
                NodeResponse::GetVerification(Verification { differing, ..Verification::default() })
            }
            NodeRequest::CountBlocks(_) => NodeResponse::CountBlocks(Some(Box::default())),
            NodeRequest::ListPeers(_) => NodeResponse::ListPeers(PeerReport(vec![PeerView {
                node: node(3),
                round_trip_us: None,
                is_unsteady: Some(self.has(Fault::Unsteady)),
                can_be_dialled: Some(!self.has(Fault::Firewall)),
                passed_over: None,
            }])),
            _ => return None,
        })
    }

    fn count(&self, is_counted: impl Fn(&NodeRequest) -> bool) -> usize {
        lock(&self.asked).iter().filter(|(_, request)| is_counted(request)).count()
    }
}

impl Rpc for Nodes {
    async fn call(&self, to: NodeId, request: Request, _: Duration) -> Result<Response, RpcError> {
        let refusal = Response::Refused(Refusal::BadRequest("these nodes have no keys".to_owned()));
        let Request::Node(request) = request else { return Ok(refusal) };
        let answer = self.answer(to, &request);
        lock(&self.asked).push((to, request));
        Ok(answer.map_or(refusal, Response::Node))
    }

    fn linked(&self) -> Vec<NodeId> {
        self.living()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}

    fn home(&self) -> Option<NodeId> {
        Some(node(1))
    }
}

/// The body of the answer that a node's HTTP port gives.
async fn over_http(client: &Client, path: &str) -> String {
    let any = "127.0.0.1:0".parse().unwrap();
    let server = Listener::bind(any, Access::default()).await.unwrap().serve(client);
    let token = server.link().split_once('#').unwrap().1;
    let mut stream = TcpStream::connect(server.address()).await.unwrap();
    let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.split_once("\r\n\r\n").unwrap().1.to_owned()
}

/// What a place says.
async fn shown(place: Place, client: &Client) -> String {
    match place {
        Place::Members => members::answer(client, None, Output::plain(Format::Text)).await.unwrap().0,
        Place::Status => status::answer(client, &client.status(node(1)).await.unwrap()).await.text,
        Place::Doctor => {
            let checkup = doctor::swarm::checkup(client, client.view().await.unwrap(), &[node(1)]).await;
            let finding = |problem| doctor::swarm::finding(problem, &[node(1)], &checkup.dials);
            serde_json::json!(checkup.problems().into_iter().map(finding).collect::<Vec<_>>()).to_string()
        }
        Place::Service => {
            let problems = service::problems::look(client, node(1)).await.problems;
            problems.iter().map(ToString::to_string).collect()
        }
        Place::Up => {
            let mut watch = MayStopWatch::new(client.clone());
            watch.note_change();
            watch.next().await.text()
        }
        Place::Metrics => over_http(client, "/metrics").await,
        Place::Page => over_http(client, "/v1/swarm").await,
    }
}

impl Row {
    fn is_in(&self, place: Place, text: &str) -> bool {
        if place == Place::Metrics {
            return text.contains(&format!("roundtable_problem{{kind=\"{}\"}} 1", <&str>::from(self.kind)));
        }
        self.words.iter().any(|words| text.contains(words))
    }
}

#[tokio::test]
async fn each_problem_is_shown_everywhere_or_left_out_for_a_reason() {
    let table = table();
    let check = async |fault: Option<Fault>| {
        let (mut wrong, (_, client)) = (String::new(), Nodes::with(fault));
        for place in PLACES {
            let text = shown(place, &client).await;
            for row in table.iter().filter(|row| fault.is_none_or(|fault| fault == row.fault)) {
                let is_due = fault.is_some() && row.left_out.iter().all(|(without, _)| *without != place);
                if row.is_in(place, &text) != is_due {
                    let _ = writeln!(
                        wrong,
                        "with {fault:?}, {:?} in {place:?} must be {is_due}:\n{text}",
                        row.fault
                    );
                }
            }
            if place == Place::Page {
                let page: Value = serde_json::from_str(&text).unwrap();
                let is_healthy = table.iter().all(|row| Some(row.fault) != fault || row.is_minor);
                let says_so = page["sentence"].as_str().unwrap().contains("Healthy");
                assert_eq!([page["level"] == "good", says_so], [is_healthy; 2], "{fault:?}: {page}");
                assert_eq!(page["problems"].as_array().unwrap().is_empty(), fault.is_none(), "{page}");
            }
        }
        wrong
    };
    let faults = table.iter().map(|row| Some(row.fault)).chain([None]);
    let wrong = futures::future::join_all(faults.map(check)).await.concat();
    assert!(wrong.is_empty(), "{wrong}");
}

#[tokio::test(start_paused = true)]
async fn members_begins_with_whether_reads_and_writes_work() {
    for (fault, line) in [
        (None, "reads and writes work: the only partition has a leader"),
        (Some(Fault::Dead), "reads and writes work: the only partition has a leader"),
        (Some(Fault::TwoDead), "reads and writes fail in 1 of 1 partition: there is no quorum"),
        (Some(Fault::FullMemory), "reads work, but writes that need more memory fail in 1 of 1 partition"),
    ] {
        let text = shown(Place::Members, &Nodes::with(fault).1).await;
        assert_eq!(text.lines().next(), Some(line), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_hangs_is_not_called_full() {
    for (fault, words) in [(Fault::FullDisk, "is full, so"), (Fault::HangingDisk, "hangs, so")] {
        for place in [Place::Members, Place::Doctor, Place::Service] {
            let text = shown(place, &Nodes::with(Some(fault)).1).await;
            assert!(text.contains(&format!("the disk of {} {words}", name(node(3)))), "{text}");
            assert_eq!(text.contains("free space there"), fault == Fault::FullDisk, "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn probes_ask_other_members_for_little() {
    let (nodes, client) = Nodes::with(Some(Fault::FullDisk));
    should_get_requests(&client, node(1)).await.unwrap();
    assert!(lock(&nodes.asked).iter().all(|(to, _)| *to == node(1)));
    shown(Place::Status, &client).await;
    let is_usual = |request: &NodeRequest| {
        matches!(
            request,
            NodeRequest::Status(_) | NodeRequest::GetVerification(_) | NodeRequest::CountBlocks(_)
        )
    };
    assert!(lock(&nodes.asked).iter().all(|(to, request)| *to == node(1) || is_usual(request)));
}

#[tokio::test(start_paused = true)]
async fn a_page_asks_for_rivals_and_differences_only_every_few_seconds() {
    let (nodes, client) = Nodes::with(Some(Fault::Differing));
    let mut checkups = RepeatedCheckup::new(HealthScope::Page);
    for _ in 0..20 {
        assert_eq!(checkups.look(&client, nodes.view(), None).await.differences.count(), 1);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(nodes.count(|request| matches!(request, NodeRequest::Diagnose(_))), 4);
    assert_eq!(nodes.count(|request| matches!(request, NodeRequest::GetVerification(_))), 3 * 4);
}
