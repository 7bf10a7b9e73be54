//! Three nodes with a secret, under load and under attack: by strangers without the secret, and by members that have
//! it and break every rule. The nodes stay up, their clients continue and get correct results, memory and logs
//! are bounded, and the nodes name the attacker.
//!
//! Nodes trust well-formed messages of members: lies about elections or about a log are out of scope. The attacks
//! below are caught, or do no harm.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roundtable::{
    BlockInfo, BlockRefusal, DatasetId, Format, NodeId, Order, PartitionId, Secret, SwarmId, SwarmState,
    Ticket, Version, WorkError,
};
use roundtable_core::codec;
use roundtable_core::dataset::BlockId;
use roundtable_core::id::{JobId, ReplicaId};
use roundtable_net::{Identity, Inbound, LinkInfo, NetConfig, Responder, Role, Unhandled};
use roundtable_net::{Net, Rpc};
use roundtable_node::DEFAULT_PARTITIONS;
use roundtable_wire::raft::{Body, GroupMessage, LogEntry, RaftKind, RaftMessage, SnapshotChunk};
use roundtable_wire::{
    BlockRequest, BlockResponse, Hello, InputRef, Message, Request, Response, RunRef, View, WorkRequest,
    WorkResponse,
};
use serde::Serialize;
use tokio::runtime::Runtime;

use super::raw::{self, Raw, RawLink, ends};
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{Load, Seen, Work};
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, now, rounds, say, within};

const NODES: usize = 3;
/// Memory limit of a node, whatever it receives: twice the budgets of its queues, and the process itself.
const MEMORY_LIMIT_KIB: u64 = 320 * 1024;
/// Longest log of a node that refuses a flood of messages.
const LOG_LIMIT_BYTES: usize = 256 * 1024;
/// Operations between two attacks.
const SOME: usize = 200;
/// Requests sent concurrently.
const AT_ONCE: usize = 50;
/// Time limit of a request.
const CALL: Duration = LIMIT;
/// The verdict on a wrong proof.
const WRONG_SECRET: u8 = 3;

/// Nodes under attack, and their clients.
struct Siege {
    lab: Lab,
    runtime: Runtime,
    ticket: Ticket,
    /// The address of each node.
    addresses: Vec<String>,
    swarm: SwarmId,
    nodes: Vec<NodeId>,
    load: Load,
    most_kib: u64,
    /// Each attack, and when it was over.
    attacks: Vec<(String, Duration)>,
}

impl Siege {
    fn begin() -> Self {
        let mut lab = Lab::this_machine();
        let file = secret_file(&lab, "secret");
        for node in 0..NODES {
            lab.up_ready(node, &["--secret-file", &file, "--replace-after", "1s"]);
        }
        lab.settled();
        let text = lab.cli(0, &["ticket"]).out.trim().to_owned();
        let ids: Vec<String> = (0..NODES).map(|node| lab.id(node)).collect();
        let addresses = (0..NODES).map(|node| {
            let line = lab.says(node, " listens on ");
            let port = line.rsplit(':').next().expect("a port").trim().to_owned();
            format!("/ip4/127.0.0.1/tcp/{port}")
        });
        let addresses = addresses.collect();
        let members = lab.members(0).expect("it answers");
        let load = lab.load(0, std::slice::from_ref(&text), 8, Work::Mixed);
        let mut siege = Self {
            runtime: Runtime::new().expect("a runtime"),
            ticket: text.parse().expect("a ticket"),
            addresses,
            swarm: members.swarm.parse().expect("a swarm"),
            nodes: ids.iter().map(|id| id.parse().expect("a node")).collect(),
            load,
            most_kib: 0,
            attacks: Vec::new(),
            lab,
        };
        siege.goes_on("peace");
        siege
    }

    /// Checks that the clients continue, and that no node has grown too large.
    fn goes_on(&mut self, after: &str) {
        self.load.goes_on(SOME);
        self.attacks.push((after.to_owned(), now()));
        for node in 0..NODES {
            let resident = self.lab.node(node).resident_kib();
            self.most_kib = self.most_kib.max(resident);
            assert!(resident <= MEMORY_LIMIT_KIB, "node {node} holds {resident} KiB after {after}");
        }
    }

    /// Waits until node 0 names this member, and what it did.
    fn named(&mut self, who: NodeId, what: &str) {
        let who = who.to_string();
        let node = self.lab.node(0);
        within(LIMIT, &format!("node 0 says what {who} did: {what}"), || {
            let output = node.output();
            output.lines().any(|line| line.contains(&who) && line.contains(what)).then_some(())
        });
    }

    /// Checks that all nodes run, and that no acknowledged write is lost.
    fn end(mut self) {
        self.lab.settled();
        self.load.goes_on(SOME);
        let seen = self.load.stop();
        tell_waits(&self.attacks, &seen);
        let history = History::of(seen);
        let at_the_end = self.lab.each_key(0, &[self.ticket.to_string()], Work::ReadEachOnce);
        history.assert_no_error();
        history.assert_correct(&at_the_end);
        for node in 0..NODES {
            let output = self.lab.node(node).output();
            assert!(!output.contains("panicked"), "{output}");
            assert!(output.len() <= LOG_LIMIT_BYTES, "node {node} has written {} bytes", output.len());
        }
        say(&format!("{} operations went on; no node held more than {} KiB", history.len(), self.most_kib));
    }

    /// Links with node 0, as a member of the same swarm.
    fn member(&self) -> RawLink {
        let hello = Hello {
            state: SwarmState::Created { swarm: self.swarm, partitions: DEFAULT_PARTITIONS },
            empty: false,
            issued: Version(0),
        };
        self.runtime.block_on(async {
            let mut link = Raw::link(&self.ticket, &self.addresses[0]).await;
            link.say(&codec::encode(&Message::Hello(hello))).await.expect("it listens");
            link
        })
    }

    /// A new member that sends these messages `times` times in each round, or until node 0 cuts it off. It sends
    /// nothing else, and the nodes drop it after a while of silence: so each flood comes from a new member.
    fn flood(&self, messages: &[Vec<u8>], times: usize) -> RawLink {
        let mut member = self.member();
        self.runtime.block_on(async {
            for message in std::iter::repeat_n(messages, times * rounds(1)).flatten() {
                if member.say(message).await.is_err() {
                    return;
                }
            }
        });
        member
    }
}

/// Prints how long clients waited during each attack; the first line is without one.
fn tell_waits(attacks: &[(String, Duration)], seen: &[Seen]) {
    let mut from = Duration::ZERO;
    for (attack, until) in attacks {
        let of_it = seen.iter().filter(|seen| seen.returned > from && seen.returned <= *until);
        let mut took: Vec<Duration> = of_it.map(Seen::took).collect();
        took.sort_unstable();
        let at = |percent: usize| took[(took.len() - 1) * percent / 100];
        say(&format!(
            "{attack}: half of the clients' operations took {:.1?}, 99 of 100 {:.1?}",
            at(50),
            at(99)
        ));
        from = *until;
    }
}

#[test]
#[ignore = "slow"]
fn strangers_do_not_get_in_by_replaying_an_introduction() {
    let mut siege = Siege::begin();
    let ticket = siege.ticket.clone();
    let address = siege.addresses[0].clone();
    let other = Ticket { secret: Some(Secret::random()), ..ticket.clone() };
    // The node may take another connection of the same moment for the stranger's.
    within(LIMIT, "node 0 says that it refused a stranger", || {
        assert!(siege.runtime.block_on(Raw::dial(&other, &address)).is_err(), "another secret got through");
        siege.lab.node(0).output().contains("refused 127.0.0.1: it has another secret").then_some(())
    });
    siege.goes_on("another secret");

    let said = siege.runtime.block_on(Raw::link(&ticket, &address)).introduction;
    let guessed = raw::Introduction { proof: vec![7; 96], ..said.clone() };
    for introduction in [said, guessed] {
        let verdict = siege.runtime.block_on(async {
            let stranger = Raw::dial(&ticket, &address).await.expect("it listens");
            let mut requests = stranger.open(raw::REQUESTS).await.expect("a substream");
            let _messages = stranger.open(raw::MESSAGES).await.expect("a substream");
            let (verdict, _) =
                stranger.introduce(&mut requests, &ticket, Some(&introduction)).await.expect("a verdict");
            assert!(ends(&mut requests).await, "it is let go");
            verdict
        });
        assert_eq!(verdict, WRONG_SECRET, "a proof that is not fresh was taken");
    }
    siege.lab.says(0, "it has another secret");

    // Half of an authentication, then silence.
    siege.runtime.block_on(async {
        let stranger = Raw::dial(&ticket, &address).await.expect("it listens");
        let mut requests = stranger.open(raw::REQUESTS).await.expect("a substream");
        assert!(ends(&mut requests).await, "who says nothing is let go");
    });
    siege.goes_on("silence");
    siege.end();
}

#[test]
#[ignore = "slow"]
fn a_member_that_breaks_the_framing_is_cut_off_and_named() {
    let mut siege = Siege::begin();
    let four_gib = u32::MAX.to_le_bytes().to_vec();
    let no_kind = raw::frame(99, 0, b"?");
    let no_tag = 3_u32.to_le_bytes().to_vec();
    let broken = [(four_gib, "4294967295 bytes"), (no_kind, "malformed frame"), (no_tag, "malformed frame")];
    for (bytes, what) in broken {
        for on_messages in [false, true] {
            let mut member = siege.member();
            let who = member.id();
            siege.runtime.block_on(async {
                use futures::AsyncWriteExt as _;
                let stream = if on_messages { &mut member.messages } else { &mut member.requests };
                // The node may cut it off before it has sent everything.
                let _ = stream.write_all(&[&bytes[..], &[0; 4096]].concat()).await;
                let _ = stream.flush().await;
                assert!(ends(&mut member.requests).await, "it goes on with who breaks the framing");
            });
            siege.named(who, what);
        }
        siege.goes_on(what);
    }

    // More substreams than a link has, until the node refuses one.
    let member = siege.member();
    let opened = siege.runtime.block_on(async {
        let mut opened = Vec::new();
        while opened.len() < 1000
            && let Ok(stream) = member.connection.open(raw::MESSAGES).await
        {
            opened.push(stream);
        }
        opened.len()
    });
    assert!(opened < 1000, "substreams have no end");
    say(&format!("{opened} more substreams were opened"));
    siege.goes_on("substreams");

    // A member that sends requests and reads no response.
    let mut deaf = siege.member();
    let who = deaf.id();
    siege.runtime.block_on(async {
        let request = codec::encode(&Request::from(View));
        let mut number = 0;
        while deaf.ask(number, &request).await.is_ok() {
            number += 1;
            assert!(number < 10_000_000, "nobody minds that it reads nothing");
        }
    });
    siege.named(who, "does not read what it asked for");
    siege.goes_on("answers that nobody reads");

    // Frames that never end, on both substreams of several links; the node keeps what has arrived.
    let mut endless: Vec<RawLink> = (0..4).map(|_| siege.member()).collect();
    siege.runtime.block_on(async {
        use futures::AsyncWriteExt as _;
        let long = raw::frame(5, 0, &vec![0; codec::MAX_MESSAGE_BYTES]);
        for member in &mut endless {
            for stream in [&mut member.messages, &mut member.requests] {
                // A node that received no whole frame for two seconds, as on a busy machine, has closed the link.
                let _ = stream.write_all(&long[..long.len() - 1]).await;
                let _ = stream.flush().await;
            }
        }
    });
    siege.goes_on("frames without an end");
    drop(endless);
    siege.end();
}

#[test]
#[ignore = "slow"]
fn invalid_messages_are_dropped_and_their_senders_named() {
    let mut siege = Siege::begin();

    // Many messages that cannot be read: the node names the sender, but not once for each.
    let member = siege.flood(&[b"\xff\xff\xff\xff".to_vec()], 5_000);
    siege.named(member.id(), "message refused");
    siege.goes_on("messages that cannot be read");

    // As many of the shortest messages as a frame can hold.
    let swarm = siege.swarm;
    let inquiry =
        GroupMessage { partition: PartitionId(0), from: ReplicaId(1), to: ReplicaId(0), body: Body::Inquiry };
    let many = |count| codec::encode(&Message::Groups { swarm, messages: vec![inquiry.clone(); count] });
    let long = many((codec::MAX_MESSAGE_BYTES - 64) / 4);
    assert!(long.len() > codec::MAX_MESSAGE_BYTES / 2 && long.len() <= codec::MAX_MESSAGE_BYTES);
    let _member = siege.flood(&[long], 4);
    siege.goes_on("long frames of short messages");
    let _member = siege.flood(&[many(4096)], 200);
    siege.goes_on("many frames of short messages");

    // The same with entries, renewals and leaderships.
    let entry = LogEntry { term: 0, config: false, data: Bytes::new(), context: Bytes::new() };
    let entries = vec![entry; (codec::MAX_MESSAGE_BYTES - 1024) / 4];
    let append = raft(RaftKind::Append, 1, entries);
    let message =
        GroupMessage { partition: PartitionId(0), from: ReplicaId(9), to: ReplicaId(9), body: append };
    let _member = siege.flood(&[codec::encode(&Message::Groups { swarm, messages: vec![message] })], 2);
    siege.goes_on("a frame of empty entries");
    let leads = vec![(PartitionId(70_000), 1); 500_000];
    let _member = siege.flood(&[codec::encode(&Message::Leading { swarm, leads })], 4);
    siege.goes_on("leaderships of partitions that do not exist");

    let bogus = bogus();
    let groups = |swarm, messages: &[GroupMessage]| {
        codec::encode(&Message::Groups { swarm, messages: messages.to_vec() })
    };
    let some: Vec<Vec<u8>> = bogus.chunks(500).map(|some| groups(swarm, some)).collect();
    let member = siege.flood(&some, 3);
    siege.named(member.id(), "replication messages refused");
    siege.goes_on("bogus Raft messages");

    // A member claims that all nodes are dead, also in their own names.
    let dead = |incarnation| {
        let entries = siege.nodes.iter().map(|node| Entry::down(*node, incarnation)).collect();
        let bytes = gossip(&Gossip::Exchange { entries, reply: false });
        codec::encode(&Message::Gossip { swarm, bytes })
    };
    let rumours: Vec<Vec<u8>> =
        (1..=40).flat_map(|rumour| [rumour, rumour << 20, rumour << 40]).map(dead).collect();
    let _member = siege.flood(&rumours, 1);
    siege.goes_on("rumours that everybody is dead");
    let entries = vec![Entry::down(siege.nodes[0], 1); 50_000];
    let long = gossip(&Gossip::Exchange { entries, reply: true });
    let _member = siege.flood(&[codec::encode(&Message::Gossip { swarm, bytes: long })], 2);
    siege.goes_on("long gossip");
    let member = siege.flood(&[codec::encode(&Message::Gossip { swarm, bytes: vec![1; 50] })], 2_000);
    siege.named(member.id(), "gossip refused");
    siege.goes_on("gossip without sense");

    // Messages of another swarm, and many notices that the sender is stopping.
    let _member = siege.flood(&[groups(SwarmId(1), &bogus)], 1);
    let _member = siege.flood(&[codec::encode(&Message::Stopping { swarm })], 200);
    siege.goes_on("messages of another swarm");
    siege.end();
}

/// Raft messages in another's name, of groups that do not exist, with absurd numbers, and snapshots of any length.
fn bogus() -> Vec<GroupMessage> {
    let mut bogus = Vec::new();
    for kind in [
        RaftKind::Append,
        RaftKind::Vote,
        RaftKind::PreVote,
        RaftKind::Heartbeat,
        RaftKind::TimeoutNow,
        RaftKind::VoteResponse,
        RaftKind::AppendResponse,
    ] {
        for partition in 0..64 {
            for replica in 1..=3 {
                for (from, to) in [(replica, 1), (replica, 2), (replica, 3)] {
                    // These replicas do not live on the node that sends this.
                    bogus.push(group(partition, from, to, raft(kind, 1 << 40, Vec::new())));
                }
            }
            bogus.push(group(partition, u64::MAX, 1, raft(kind, 1, Vec::new())));
            bogus.push(group(partition, 4, 1, raft(kind, u64::MAX, Vec::new())));
        }
        bogus.push(group(1 << 20, 1, 1, raft(kind, 1 << 40, Vec::new())));
        bogus.push(group(u32::MAX, 1, 1, raft(kind, 1, Vec::new())));
    }
    let header = vec![0xff; 60];
    let chunk = |offset| {
        let data = vec![1; 1000].into();
        SnapshotChunk { transfer: 1, header: header.clone(), offset, is_last: false, data }
    };
    bogus.extend([0, 1 << 40, u64::MAX].map(|at| group(0, 1, 1, Body::SnapshotChunk(chunk(at)))));
    bogus
}

#[test]
#[ignore = "slow"]
fn requests_beyond_all_limits_are_refused() {
    let mut siege = Siege::begin();
    let net = siege.runtime.block_on(visit(&siege.ticket, &siege.addresses[0]));
    let (swarm, node) = (siege.swarm, siege.nodes[0]);
    let ask = |request: Request| {
        let answer = siege.runtime.block_on(Rpc::call(&net, node, request, CALL));
        answer.expect("an answer")
    };
    let blocks = |request| match ask(Request::Blocks { swarm, request }) {
        Response::Blocks(response) => response,
        Response::Refused(refusal) => panic!("{refusal}"),
        other => panic!("{other:?}"),
    };
    let block = BlockId { dataset: DatasetId(7), number: 3 };
    let put = |name: Vec<u8>, checksum, bytes: usize| BlockRequest::Put {
        block,
        name,
        checksum,
        bytes: vec![0; bytes].into(),
    };
    assert_eq!(blocks(BlockRequest::Get { block }), BlockResponse::Refused(BlockRefusal::NoBlock));
    for (name, bytes) in [(Vec::new(), 10), (vec![b'n'; 100_000], 10), (b"n".to_vec(), 3 << 20)] {
        let response = blocks(put(name, 0, bytes));
        assert!(matches!(response, BlockResponse::Refused(_)), "{response:?}");
    }
    let wrong = blocks(put(b"n".to_vec(), 12345, 100));
    assert_eq!(wrong, BlockResponse::Refused(BlockRefusal::Mismatch));
    let response =
        ask(Request::Blocks { swarm, request: BlockRequest::Held { blocks: vec![block; 200_000] } });
    assert!(is_refusal(&response), "{response:?}");
    let response = ask(Request::Blocks { swarm: SwarmId(9), request: BlockRequest::Get { block } });
    assert!(matches!(response, Response::Refused(_)), "{response:?}");

    let (order, format) = (Order::default(), Format::Lines);
    let info = BlockInfo { number: 3, length: 100, records: u32::MAX, checksum: 1 };
    let input = |length| InputRef { position: 0, block, info: BlockInfo { length, ..info } };
    let job = JobId(5);
    let sort = |blocks| WorkRequest::Sort { job, task: 0, order, format, splitters: Vec::new(), blocks };
    let merge = |range, runs| WorkRequest::Merge {
        job,
        range,
        order,
        format,
        runs,
        output: DatasetId(8),
        name: b"out".to_vec(),
    };
    let run = RunRef { node: NodeId::from_public_key([9; 32]), task: 1, bytes: u64::MAX };
    let refused = [
        WorkRequest::Sample { order, format, blocks: vec![input(100); 1000], count: 1 },
        WorkRequest::Sample { order, format, blocks: vec![input(100)], count: u32::MAX },
        WorkRequest::Sample { order, format, blocks: vec![input(u32::MAX)], count: 1 },
        WorkRequest::Sample { order, format, blocks: vec![input(100)], count: 1 },
        sort(vec![input(100); 100_000]),
        sort(vec![input(u32::MAX)]),
        sort(vec![input(100)]),
        WorkRequest::Part { job, task: 9, range: u32::MAX, offset: u64::MAX, limit: u32::MAX },
        WorkRequest::Part { job: JobId(77), task: 0, range: 0, offset: 0, limit: 1 },
        merge(u32::MAX, Vec::new()),
        merge(0, vec![run; 50_000]),
        merge(0, vec![run]),
    ];
    for request in refused {
        let response = ask(Request::Work { swarm, request: request.clone() });
        assert!(is_refusal(&response), "{request:?}: {response:?}");
    }
    // A job that never existed counts as ended.
    let ended = ask(Request::Work { swarm, request: WorkRequest::End { job: JobId(99) } });
    assert_eq!(ended, Response::Work(WorkResponse::Ended));
    siege.goes_on("requests beyond limits");

    // As many requests at once as a link takes, each as long as possible.
    let floods = [
        Request::Blocks { swarm, request: put(vec![b'n'; 10], 0, 3 << 20) },
        Request::Blocks { swarm, request: BlockRequest::Held { blocks: vec![block; 200_000] } },
        Request::Work { swarm, request: sort(vec![input(100); 200_000]) },
        Request::Work { swarm, request: merge(0, vec![run; 60_000]) },
        Request::Work { swarm, request: merge(0, vec![run; 4_000]) },
        Request::Renew { swarm, renewals: vec![renewal(); 200_000] },
    ];
    for request in floods {
        let kind = format!("{request:?}").chars().take(60).collect::<String>();
        let body = codec::encode(&request);
        let answers = siege.runtime.block_on(async {
            let calls = (0..AT_ONCE).map(|_| net.call(node, body.clone(), CALL));
            futures::future::join_all(calls).await
        });
        let answers = answers.into_iter().flatten().map(|answer| codec::decode(&answer).expect("an answer"));
        let done = answers.filter(|answer| !is_refusal(answer)).count();
        assert_eq!(done, 0, "{kind} was done");
        siege.goes_on(&kind);
    }
    siege.runtime.block_on(net.shutdown());
    siege.end();
}

fn is_refusal(response: &Response) -> bool {
    matches!(
        response,
        Response::Refused(_)
            | Response::Blocks(BlockResponse::Refused(_))
            | Response::Work(WorkResponse::Failed(
                WorkError::Limit
                    | WorkError::BlockMissing { .. }
                    | WorkError::NoRun
                    | WorkError::RunLost { .. }
                    | WorkError::DiskFull
                    | WorkError::Ended
                    | WorkError::NotWritten(_)
            ))
    )
}

fn renewal() -> roundtable_wire::Renewal {
    use roundtable::SessionId;
    let origin = roundtable_state_machine::Origin { session: SessionId(1), sequence: 0, settled_below: 0 };
    roundtable_wire::Renewal { partition: PartitionId(0), origin, name: Vec::new(), numbers: Vec::new() }
}

fn group(partition: u32, from: u64, to: u64, body: Body) -> GroupMessage {
    GroupMessage { partition: PartitionId(partition), from: ReplicaId(from), to: ReplicaId(to), body }
}

fn raft(kind: RaftKind, term: u64, entries: Vec<LogEntry>) -> Body {
    Body::Raft(RaftMessage {
        kind,
        term,
        log_term: 1,
        index: 5,
        commit: 0,
        commit_term: 0,
        reject: false,
        reject_hint: 0,
        context: Vec::new(),
        entries,
    })
}

/// Gossip as it travels: what `roundtable-gossip` encodes.
#[derive(Serialize)]
#[allow(dead_code, reason = "the variants have the places that they have on the wire")]
enum Gossip {
    Swim(Vec<u8>),
    Exchange { entries: Vec<Entry>, reply: bool },
}

#[derive(Clone, Serialize)]
struct Entry {
    node: NodeId,
    incarnation: u64,
    addresses: Vec<String>,
    weight: u32,
    draining: bool,
    left: bool,
    refutation: u16,
    /// Alive, suspect, down.
    standing: u32,
    remember_ms: u64,
}

impl Entry {
    fn down(node: NodeId, incarnation: u64) -> Self {
        Self {
            node,
            incarnation,
            addresses: Vec::new(),
            weight: 1,
            draining: false,
            left: false,
            refutation: 60_000,
            standing: 2,
            remember_ms: 3_600_000,
        }
    }
}

fn gossip(gossip: &Gossip) -> Vec<u8> {
    [&[1][..], &codec::encode(gossip)].concat()
}

/// Ignores everything that it receives.
struct Deaf(Arc<tokio::sync::Notify>);

impl Inbound for Deaf {
    fn link_up(&self, _: &LinkInfo) {
        self.0.notify_one();
    }

    fn link_down(&self, _: NodeId, _: &str) {}

    fn request(&self, _: NodeId, _: Bytes, _: Responder, _: Unhandled) {}

    fn message(&self, _: NodeId, _: Bytes, _: Unhandled) {}
}

/// Connects a client that knows the secret.
async fn visit(ticket: &Ticket, address: &str) -> Net {
    let linked = Arc::new(tokio::sync::Notify::new());
    let mut config = NetConfig::new(Identity::generate(), ticket.name.clone());
    config.secret.clone_from(&ticket.secret);
    config.role = Role::Client;
    let (net, _) = Net::start(config, Arc::new(Deaf(Arc::clone(&linked)))).await.expect("a network");
    net.dial(address).expect("an address");
    tokio::time::timeout(CALL, linked.notified()).await.expect("a link");
    net
}
