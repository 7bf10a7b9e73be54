//! Writes data directories and a backup with the operations of a released commit, and the state that this commit gets
//! from their logs. It is built as an example of that commit: see `../README.md`.

use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use roundtable::redis::Listener;
use roundtable::{Node, Rights, Secret};
use roundtable_core::dataset::{Format, Manifest};
use roundtable_core::id::{DatasetId, FencingToken, NodeId, PartitionId, SessionId, SwarmId, Version};
use roundtable_core::level::Level;
use roundtable_ring::{PartitionCount, PolicyChange, ReplicaCount, RingPosition};
use roundtable_state_machine::logged::{Change, Condition, Kind};
use roundtable_state_machine::*;
use roundtable_storage::{DataDir, Store, StoreConfig};
use roundtable_wire::{AddLineage, ChangePolicy, Lineage, Request, Response, decode};
use roundtable_net::Rpc;
use roundtable_net::{Identity, Inbound, LinkInfo, Net, NetConfig, Responder, Unhandled};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const SESSION: SessionId = SessionId(7);
/// A century: keys age while their swarm is off.
const LONG: Option<u64> = Some(100 * 365 * 24 * 3_600_000);
/// Commands of a Redis client, one in each line.
const WRITES: &str = include_str!("writes.txt");
const READS: &str = include_str!("reads.txt");
/// The swarm whose backup the first partition has restored.
const ORIGINAL: SwarmId = SwarmId(2 << 64);
/// A swarm that `ORIGINAL` continues.
const ANCESTOR: SwarmId = SwarmId(3 << 64);

/// The clock of the first partition, after its restore has begun a generation.
static HOME: OnceLock<HomeClock> = OnceLock::new();

struct Deaf;

impl Inbound for Deaf {
    fn link_up(&self, _: &LinkInfo) {}
    fn link_down(&self, _: NodeId, _: &str) {}
    fn request(&self, _: NodeId, _: Bytes, _: Responder, _: Unhandled) {}
    fn message(&self, _: NodeId, _: Bytes, _: Unhandled) {}
}

/// Sends operations as a member, which may send all.
struct Writer {
    net: Net,
    node: NodeId,
    swarm: SwarmId,
    sequence: u64,
}

impl Writer {
    async fn connect(node: &Node, sequence: u64) -> Self {
        let (net, _events) =
            Net::start(NetConfig::new(Identity::generate(), "default"), Arc::new(Deaf)).await.unwrap();
        net.dial(&node.addresses()[0]).unwrap();
        while !net.is_linked(node.id()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Self { net, node: node.id(), swarm: node.swarm().unwrap(), sequence }
    }

    async fn to(&mut self, partition: u32, operation: Operation) -> Reply {
        self.sequence += 1;
        let request = Request::Write {
            swarm: self.swarm,
            partition: PartitionId(partition),
            origin: Origin { session: SESSION, sequence: self.sequence, settled_below: self.sequence },
            turn: 0,
            operation,
            forwarded: false,
        };
        match Rpc::call(&self.net, self.node, request.clone(), Duration::from_secs(60)).await {
            Ok(Response::Reply(reply)) => reply,
            other => panic!("{request:?}: {other:?}"),
        }
    }

    async fn send(&mut self, operation: Operation) -> Reply {
        self.to(0, operation).await
    }

    async fn put(&mut self, name: &str, value: &str, ttl_ms: Option<u64>) -> Version {
        match self.send(Operation::Put { key: key(name), value: value.into(), ttl_ms }).await {
            Reply::Written { version } => version,
            other => panic!("{other:?}"),
        }
    }

    /// Stages three pieces that each put a key, and one with a condition. Returns the lock of the last.
    async fn stage(&mut self, partition: u32, id: TransactionId, name: &str, ttl_ms: Option<u64>) -> Version {
        let key = |number| Key::from(key_in(partition, &format!("{name}/{number}")));
        let put = Change::Put { value: name.into(), ttl_ms, token: None };
        let puts =
            (0..3).map(|number| Part { conditions: Vec::new(), changes: vec![(key(number), put.clone())] });
        let condition = Part { conditions: vec![(key(3), Condition::Absent)], changes: Vec::new() };
        let mut after = None;
        for part in puts.chain([condition]) {
            match self.to(partition, Operation::Stage { id, after, part }).await {
                Reply::Transaction(Transacted::Prepared { lock, .. }) => after = Some(lock),
                other => panic!("{other:?}"),
            }
        }
        after.unwrap()
    }

    async fn commit_staged(
        &mut self,
        id: TransactionId,
        lock: Version,
        participants: Vec<(PartitionId, Version)>,
    ) {
        let own = Decision { id, verdict: Verdict::Commit { lock } };
        let reply = self.send(Operation::CommitStaged { own, participants }).await;
        assert!(matches!(reply, Reply::Transaction(Transacted::Committed { .. })), "{reply:?}");
    }
}

fn id(random: u64) -> TransactionId {
    let generation = HOME.get().unwrap().generation;
    TransactionId { expiry: PartitionTime(30_000), home: PartitionId(0), generation, random }
}

/// `name/N`, with the first number that puts it into the partition.
fn key_in(partition: u32, name: &str) -> Vec<u8> {
    let of = |key: &Vec<u8>| PartitionCount::new(2).unwrap().partition_of(RingPosition::of_key(key));
    (0..).map(|number| format!("{name}/{number}").into_bytes()).find(|key| of(key).0 == partition).unwrap()
}

fn key(name: &str) -> Vec<u8> {
    key_in(0, name)
}

async fn seals_and_imports(writer: &mut Writer) {
    writer.send(Operation::Seal { into: SwarmId(1), attempt: 1, epoch: None }).await;
    writer.send(Operation::Dissolve { attempt: 2, epoch: Version(1) }).await;
    writer.send(Operation::Unseal { attempt: 1 }).await;
    writer.send(Operation::RaiseVersions { above: Version(1000) }).await;
    let mut flat = Vec::new();
    push_string(&mut flat, b"element");
    let items = vec![
        Imported::Key { key: key("imported"), value: b"from a backup".to_vec(), ttl_ms: LONG },
        Imported::Fence { key: key("imported").into(), token: FencingToken(5) },
        Imported::Fence { key: key("imported-deleted").into(), token: FencingToken(6) },
        Imported::TypedKey {
            key: key("imported-list").into(),
            kind: Kind::List,
            value: flat.clone(),
            ttl_ms: None,
        },
        Imported::Piece {
            key: key("imported-large").into(),
            kind: Kind::List,
            is_first: true,
            flat: flat.clone(),
        },
        Imported::Piece { key: key("imported-large").into(), kind: Kind::List, is_first: false, flat },
        Imported::Large { key: key("imported-large").into(), ttl_ms: LONG },
    ];
    writer.send(Operation::Import { backup: 9, number: 0, items }).await;
    let items = vec![Imported::End { from: ORIGINAL }];
    let reply = writer.send(Operation::Import { backup: 9, number: 1, items }).await;
    assert!(matches!(reply, Reply::Imported { state } if state.continues(ORIGINAL)), "{reply:?}");
    // The leader has added `Imported::Generation` to the first part.
    assert_eq!(writer.send(Operation::EndLockDelay).await, Reply::Advanced);
}

async fn keys(writer: &mut Writer) {
    let version = writer.put("swapped", "first", None).await;
    for expected in [Some(version), Some(version), None] {
        let value = format!("after {expected:?}").into_bytes();
        writer.send(Operation::CompareAndSwap { key: key("swapped"), expected, value, ttl_ms: LONG }).await;
    }
    writer.put("deleted", "", None).await;
    writer.send(Operation::Delete { key: key("deleted") }).await;
    for (name, before, after) in
        [("persisted", LONG, None), ("expiring", None, LONG), ("expired", None, Some(1))]
    {
        writer.put(name, name, before).await;
        writer.send(Operation::Expire { key: key(name), ttl_ms: after }).await;
    }
    // The leader proposes `Advance`.
    tokio::time::sleep(Duration::from_secs(1)).await;
    for value in ["7", "007", "+5", "00", "-0", "-01", " 1", "text", "9223372036854775806"] {
        let name = format!("counter {value}");
        writer.put(&name, value, LONG).await;
        for _ in 0..2 {
            writer.send(Operation::Increment { key: key(&name), by: 1 }).await;
        }
    }
    writer.send(Operation::Increment { key: key("counter"), by: -3 }).await;
    writer
        .send(Operation::PutCached { key: key("cached"), value: b"cached".to_vec(), holder: 1, read: 1 })
        .await;
    for token in [20, 10].map(FencingToken) {
        let value = token.0.to_string().into_bytes();
        writer.send(Operation::PutFenced { key: key("fenced"), value, ttl_ms: None, token }).await;
        writer.send(Operation::DeleteFenced { key: key("fenced-deleted"), token }).await;
    }
}

async fn locks_and_datasets(writer: &mut Writer) {
    let claim = |number| Claim { session: SESSION, number };
    let acquire = |name: &str, number, mode, lease_ms| {
        let (name, note) = (key(name), b"a note".to_vec());
        Operation::Acquire { name, claim: claim(number), mode, lease_ms, wait: true, note }
    };
    for number in 1..=3 {
        writer.send(acquire("exclusive", number, LockMode::Exclusive, 600_000)).await;
        writer.send(acquire("shared", 10 + number, LockMode::Shared, 600_000)).await;
        writer.send(acquire("permits", 20 + number, LockMode::Permit { of: 2 }, 600_000)).await;
    }
    writer.send(Operation::Release { name: key("exclusive"), claim: claim(1) }).await;
    writer.send(Operation::Renew { name: key("shared"), session: SESSION, numbers: vec![11, 99] }).await;
    // The same claim again, with another lease.
    writer.send(acquire("exclusive", 2, LockMode::Exclusive, 500_000)).await;
    let (name, claim, note) = (key("exclusive"), claim(2), b"another note".to_vec());
    writer.send(Operation::SetNote { name, claim, note }).await;
    for (name, id) in [("dataset", 1), ("removed", 2), ("dataset", 3)] {
        let manifest = Manifest { id: DatasetId(id), format: Format::Lines, blocks: Vec::new() };
        writer.send(Operation::SealDataset { name: key(name), manifest }).await;
    }
    writer.send(Operation::RemoveDataset { name: key("removed"), id: None }).await;
}

/// Replaces an empty dataset under each condition. `swapped` ends with the id 13.
async fn replaced_manifests(writer: &mut Writer) {
    let manifest = |id| Manifest { id: DatasetId(id), format: Format::Bytes, blocks: Vec::new() };
    let replace =
        |id, replaces| Operation::ReplaceDataset { name: key("swapped"), manifest: manifest(id), replaces };
    let reply = writer.send(replace(11, Replaces::Version(None))).await;
    let Reply::DatasetReplaced { version, earlier: None } = reply else { panic!("{reply:?}") };
    let at_first = Replaces::Version(Some(version));
    for (id, replaces, is_published) in [
        (12, Replaces::Version(None), false),
        (12, at_first, true),
        // A second attempt, which changes nothing.
        (12, at_first, true),
        (13, at_first, false),
        (13, Replaces::Any, true),
        (13, Replaces::Any, true),
        (14, at_first, false),
    ] {
        let reply = writer.send(replace(id, replaces)).await;
        assert_eq!(matches!(reply, Reply::DatasetReplaced { .. }), is_published, "{reply:?}");
    }
}

/// Datasets with a block, in each format. The directory also keeps the block of the first edition of `files/replaced`.
async fn files(node: &Node) {
    let client = node.client();
    let all_bytes: Vec<u8> = (0..=u8::MAX).collect();
    let files: [(&str, Format, &[u8]); 5] = [
        ("files/bytes", Format::Bytes, &all_bytes),
        ("files/csv", Format::Csv, b"name,note\nash,\"two\nlines\"\n"),
        ("files/lines", Format::Lines, b"one\ntwo\nthree"),
        ("files/records", Format::Records, b"\x03\0\0\0one\0\0\0\0"),
        ("files/replaced", Format::Lines, b"the first edition\n"),
    ];
    for (name, format, bytes) in files {
        let mut writer = client.dataset(name).create(format).await.unwrap();
        writer.write(bytes).await.unwrap();
        writer.finish().await.unwrap();
    }
    let mut writer = client.dataset("files/replaced").replace(Format::Bytes).await.unwrap();
    writer.write(b"the second edition\n").await.unwrap();
    writer.finish().await.unwrap();
}

/// Trims that remove nothing give a small and a large list a new version, alone and in a transaction.
async fn trims(node: &Node) {
    for trim in ["LTRIM list 0 -1", "LTRIM large 0 -1"] {
        let list = trim.split(' ').nth(1).unwrap();
        let answers = redis(node, &format!("WATCH {list}\n{trim}\nMULTI\nEXEC\n")).await;
        assert!(answers.contains("*-1"), "{answers}");
    }
    redis(node, "MULTI\nLTRIM in-transaction/1 0 -1\nLTRIM other-list 0 -1\nLTRIM absent 0 -1\nEXEC\n").await;
}

/// What a restore tells the swarm at its end.
async fn ancestors(node: &Node) {
    let new = Lineage::of_new_swarm(Level::LATEST);
    let mut original = new.clone();
    original.merge(&new.passed_on(ANCESTOR));
    let request = AddLineage { swarm: node.swarm().unwrap(), lineage: original.passed_on(ORIGINAL).into() };
    node.client().ask(node.id(), request).await.unwrap();
}

/// Returns one more step, for a transaction that is open when the node stops.
async fn transactions(writer: &mut Writer) -> Operation {
    writer.to(1, Operation::Put { key: key_in(1, "cleared"), value: Vec::new(), ttl_ms: None }).await;
    writer.to(1, Operation::Clear { key: key_in(1, "cleared") }).await;
    let expected = writer.put("replaced", "first", LONG).await;
    writer
        .send(Operation::CompareAndReplace { key: key("replaced"), expected, value: b"second".to_vec() })
        .await;
    let expected = writer.put("compared", "", None).await;
    writer.send(Operation::CompareAndDelete { key: key("compared"), expected }).await;

    let version = writer.put("t/5", "spliced", None).await;
    writer.put("t/6", "expiring", None).await;
    let mut hash = Vec::new();
    push_string(&mut hash, b"field");
    push_string(&mut hash, b"value");
    let changes = [
        Change::Put { value: b"put".to_vec(), ttl_ms: LONG, token: Some(FencingToken(30)) },
        Change::Delete { token: Some(FencingToken(31)) },
        Change::Increment { by: 4 },
        Change::Replace { value: b"replaced".to_vec() },
        Change::PutKind { kind: Kind::Hash, value: hash, ttl_ms: None, token: None },
        Change::Splice { at: 1, removed: 2, inserted: b"xyz".to_vec() },
        Change::Expire { ttl_ms: LONG },
    ];
    let conditions = [
        ("t/5", Condition::Version(version)),
        ("t/6", Condition::Value(b"expiring".to_vec())),
        ("t/6", Condition::Exists),
        ("t/0", Condition::Absent),
    ];
    let part = Part {
        conditions: conditions.map(|(name, condition)| (key(name).into(), condition)).into(),
        changes: (0..)
            .zip(changes)
            .map(|(number, change)| (key(&format!("t/{number}")).into(), change))
            .collect(),
    };
    // The second time, its conditions fail.
    for _ in 0..2 {
        writer.send(Operation::Transact { part: part.clone() }).await;
    }

    let adding = |partition, number| Part {
        conditions: Vec::new(),
        changes: vec![(key_in(partition, &format!("account {number}")).into(), Change::Increment { by: 1 })],
    };
    let prepare = |number| Operation::Prepare { id: id(number), part: adding(1, number) };
    let Reply::Transaction(Transacted::Prepared { lock, .. }) = writer.to(1, prepare(1)).await else {
        panic!()
    };
    writer
        .send(Operation::Commit { id: id(1), part: adding(0, 1), participants: vec![(PartitionId(1), lock)] })
        .await;
    writer
        .to(
            1,
            Operation::Decide { decisions: vec![Decision { id: id(1), verdict: Verdict::Commit { lock } }] },
        )
        .await;
    writer.send(Operation::Settle { confirmed: vec![(id(1), PartitionId(1))] }).await;
    writer.to(1, prepare(2)).await;
    writer.to(1, Operation::Abandon { id: id(2) }).await;
    writer.send(Operation::Inquire { id: id(3), from: PartitionId(1) }).await;
    writer.send(Operation::Refuse { id: id(4) }).await;
    prepare(5)
}

/// Commits a transaction that has waited while the swarm was off, so the leader has proposed `AgePrepared`.
async fn start_with_an_aged_transaction(to: &Path) -> (Node, Writer) {
    let node = start(to).await;
    let mut writer = Writer::connect(&node, 0).await;
    // Only an empty partition accepts these.
    seals_and_imports(&mut writer).await;
    let home = node.client().map().await.unwrap().partition_of(&key("home"));
    let Ok(Answer::HomeClock(clock)) = node.client().read_at(home, Query::HomeClock).await else { panic!() };
    HOME.set(clock).unwrap();
    let lock = writer.stage(0, id(10), "aged", LONG).await;
    node.stop().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let node = start(to).await;
    // The client waits for the leaders.
    for partition in 0..2 {
        node.client().get(key_in(partition, "absent")).await.unwrap();
    }
    let mut writer = Writer::connect(&node, writer.sequence).await;
    writer.commit_staged(id(10), lock, Vec::new()).await;
    (node, writer)
}

/// The leaders propose `FinishPiece` for both transactions.
async fn staged_transactions(writer: &mut Writer) {
    let other = writer.stage(1, id(11), "staged", None).await;
    let own = writer.stage(0, id(11), "staged", None).await;
    writer.commit_staged(id(11), own, vec![(PartitionId(1), other)]).await;
    writer.stage(1, id(12), "abandoned", None).await;
    writer.to(1, Operation::Abandon { id: id(12) }).await;
}

/// Only the keys below `registered/` stay registered.
async fn registrations(writer: &mut Writer) {
    let claim = |number| Claim { session: SESSION, number };
    let register = |name: &str, number, lease_ms, when| Operation::Register {
        key: key(name),
        value: format!("{number} {when:?}").into(),
        claim: claim(number),
        lease_ms,
        when,
    };
    // The second and the third are refused.
    for (number, when) in [
        (31, RegisterIf::OwnOrAbsent),
        (32, RegisterIf::OwnOrAbsent),
        (32, RegisterIf::Own),
        (31, RegisterIf::Own),
    ] {
        writer.send(register("registered/kept", number, MAX_LEASE_MS, when)).await;
    }
    for (name, number) in
        [("registered/taken", 33), ("registered/taken", 34), ("unregistered", 35), ("overwritten", 36)]
    {
        writer.send(register(name, number, MAX_LEASE_MS, RegisterIf::Always)).await;
    }
    writer.send(Operation::Unregister { key: key("registered/taken"), claim: claim(33) }).await;
    writer.send(Operation::Unregister { key: key("unregistered"), claim: claim(35) }).await;
    writer.put("overwritten", "an ordinary key", None).await;
    writer.send(register("lapsed", 37, MIN_LEASE_MS, RegisterIf::Always)).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    writer
        .send(Operation::Renew { name: key("registered/kept"), session: SESSION, numbers: vec![31, 37] })
        .await;
}

/// Replaces a string and a list with a list, by actions.
async fn replacements(writer: &mut Writer) {
    writer.put("renamed", "a string", LONG).await;
    for elements in [["a", "b"], ["c", "d"]] {
        let edits = collection::Collection::from_flat(Kind::List, &joined(elements)).replacing();
        let changes = vec![(key("renamed").into(), Change::Edit { edits, sets_ttl: true, ttl_ms: None })];
        let reply = writer.send(Operation::Transact { part: Part { conditions: Vec::new(), changes } }).await;
        assert!(matches!(reply, Reply::Transaction(Transacted::Committed { .. })), "{reply:?}");
    }
}

/// The first claim writes under its lock. The second loses its place, the third is passed, and the fifth goes on waiting.
async fn contenders(writer: &mut Writer) {
    let claim = |number| Claim { session: SESSION, number };
    let contend = |number, mode, place_ms, wait_ms| {
        let (name, note) = (key("contended"), b"a note".to_vec());
        Operation::AcquireQueued { name, claim: claim(number), mode, lease_ms: 600_000, place_ms, wait_ms, note }
    };
    let Reply::Granted { token } = writer.send(contend(41, LockMode::Exclusive, 500_000, None)).await else {
        panic!()
    };
    for (number, place_ms, wait_ms) in [
        (42, MIN_LEASE_MS as u32, None),
        (43, 500_000, Some(1)),
        (44, 500_000, None),
        (45, 500_000, Some(400_000)),
    ] {
        let reply = writer.send(contend(number, LockMode::Exclusive, place_ms, wait_ms)).await;
        assert!(matches!(reply, Reply::Queued { .. }), "{reply:?}");
    }
    writer.send(contend(45, LockMode::Shared, 500_000, None)).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    for is_held in [true, false] {
        let conditions = vec![(key("contended").into(), Condition::Holding(token))];
        let changes = vec![(key("under a lock").into(), Change::Increment { by: 1 })];
        let mut part = Part { conditions, changes };
        part.add_fence(token);
        let reply = writer.send(Operation::Transact { part }).await;
        assert_eq!(matches!(reply, Reply::Transaction(Transacted::Committed { .. })), is_held, "{reply:?}");
        writer.send(Operation::Release { name: key("contended"), claim: claim(41) }).await;
    }
    writer.send(contend(44, LockMode::Exclusive, 500_000, None)).await;
}

async fn policy(node: &Node) {
    let removed = NodeId::from_public_key([3; 32]);
    for change in [PolicyChange::Replicas(ReplicaCount::Five), PolicyChange::Remove(removed)] {
        node.client().ask(node.id(), ChangePolicy { swarm: node.swarm().unwrap(), change }).await.unwrap();
    }
}

/// The answers of a new swarm that has restored a backup.
async fn restored(backup: Vec<u8>) -> String {
    let node = Node::builder().swarm("drill").port(0).without_runtime_directory();
    let node = node.partitions(3).start().await.unwrap();
    node.ready().await;
    node.client().restore(&mut Cursor::new(backup), |_| {}).await.unwrap();
    redis(&node, READS).await
}

/// An open swarm has no tickets, so this is the backup of another.
async fn backup_with_ticket() -> Vec<u8> {
    let node = Node::builder().port(0).without_runtime_directory().secret(Secret::random());
    let node = node.partitions(1).start().await.unwrap();
    node.ready().await;
    node.client().issue_ticket(Rights::Admin, "a note").await.unwrap();
    let mut backup = Vec::new();
    node.client().backup(&mut backup, |_| {}).await.unwrap();
    backup
}

/// Sends commands to a node as a Redis client, and returns the answers.
async fn redis(node: &Node, commands: &str) -> String {
    let server = Listener::bind("0".parse().unwrap(), None).await.unwrap().serve(&node.client());
    let mut stream = tokio::net::TcpStream::connect(server.address()).await.unwrap();
    stream.write_all(format!("{commands}QUIT\n").as_bytes()).await.unwrap();
    let mut answers = String::new();
    stream.read_to_string(&mut answers).await.unwrap();
    assert!(!answers.contains("-ERR") && !answers.contains("-WRONG"), "{answers}");
    server.stop().await;
    answers.replace("\r\n", "\n")
}

async fn start(to: &Path) -> Node {
    let node = Node::builder().open(true).partitions(2).port(0).data_dir(to.join("data"));
    let node = node.without_runtime_directory().start().await.unwrap();
    node.ready().await;
    node
}

/// Stops the node, replays its log, and writes each partition's state as `PARTITION-INDEX.state`.
async fn finish(node: Node, to: &Path) {
    let swarm = node.swarm().unwrap();
    node.stop().await;
    let dir = DataDir::open(&to.join("data")).unwrap();
    let (_, recovered) = Store::open(&dir, swarm, StoreConfig::default(), |_| {}).unwrap();
    for (partition, replica) in recovered.stored.replicas {
        let mut state = StateMachine::restore(&replica.state.as_ref().unwrap().data).unwrap();
        for (index, entry) in (replica.first..).zip(&replica.entries) {
            if !entry.config && !entry.data.is_empty() {
                state.apply(index, decode(&entry.data).unwrap());
            }
        }
        std::fs::write(to.join(format!("{}-{}.state", partition.0, replica.last())), state.snapshot())
            .unwrap();
    }

    // What need not be kept: the zeros after the log's last record, and what only a running node needs.
    for file in
        std::fs::read_dir(to.join("data").join(swarm.to_string())).unwrap().map(|file| file.unwrap().path())
    {
        let bytes = std::fs::read(&file).unwrap();
        if file.extension().is_some_and(|extension| extension == "log") {
            let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            std::fs::write(&file, &bytes[..bytes.len().min(end + 64)]).unwrap();
        }
    }
    std::fs::remove_file(to.join("data/lock")).unwrap();
    std::fs::remove_file(to.join(format!("data/blocks/{swarm}/lock"))).unwrap();
}

#[tokio::main]
async fn main() {
    let to = PathBuf::from(std::env::args_os().nth(1).expect("a new directory"));
    let (node, mut writer) = start_with_an_aged_transaction(&to).await;
    keys(&mut writer).await;
    locks_and_datasets(&mut writer).await;
    replaced_manifests(&mut writer).await;
    files(&node).await;
    ancestors(&node).await;
    let open = transactions(&mut writer).await;
    staged_transactions(&mut writer).await;
    registrations(&mut writer).await;
    replacements(&mut writer).await;
    contenders(&mut writer).await;
    policy(&node).await;
    redis(&node, WRITES).await;
    trims(&node).await;
    let answers = redis(&node, READS).await;
    std::fs::write(to.join("answers.txt"), &answers).unwrap();
    let mut backup = Vec::new();
    node.client().backup(&mut backup, |_| {}).await.unwrap();
    std::fs::write(to.join("backup"), &backup).unwrap();
    std::fs::write(to.join("restored.txt"), restored(backup).await).unwrap();
    std::fs::write(to.join("backup-with-ticket"), backup_with_ticket().await).unwrap();
    writer.to(1, open).await;
    writer.stage(1, id(13), "open", LONG).await;
    finish(node, &to).await;

    // The same swarm after a growth. The children get entries of their own, which cancel each other.
    let grown = to.join("grown");
    std::fs::create_dir(&grown).unwrap();
    assert!(
        std::process::Command::new("cp")
            .arg("-r")
            .arg(to.join("data"))
            .arg(&grown)
            .status()
            .unwrap()
            .success()
    );
    let node = start(&grown).await;
    redis(&node, READS).await;
    assert_eq!(node.client().grow().await.unwrap(), 4);
    redis(&node, &(0..16).map(|key| format!("RPUSH after/{key} a\nLPOP after/{key}\n")).collect::<String>())
        .await;
    assert_eq!(redis(&node, READS).await, answers);
    finish(node, &grown).await;
}
