//! Encodings of earlier releases. If a test fails, the last release no longer understands this version, or stored logs
//! are misread.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::*;
use crate::raft::{Body, ConfigStep, GroupMessage, LogEntry, RaftKind, RaftMessage};
use roundtable_core::id::{NodeId, PartitionId, ReplicaId, SessionId, SwarmId, Version};
use roundtable_core::level::Level;
use roundtable_core::recorded::Recorded;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::{Command, Entry, Kind, Operation, Origin, Query, QueryResult, Reply};

const SWARM: SwarmId = SwarmId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10);
const PARTITION: PartitionId = PartitionId(300);

/// Encodes a value, and checks that it can be decoded again.
fn encoded<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> String {
    let bytes = encode(value);
    assert_eq!(&decode::<T>(&bytes).unwrap(), value);
    data_encoding::HEXLOWER.encode(&bytes)
}

/// The level that a link needs for a value that was recorded at this level.
fn on_link(recorded: Option<Level>) -> Level {
    recorded.unwrap().max(Level::FLOOR)
}

#[test]
fn each_log_entry_keeps_its_encoding_and_its_level() {
    for (command, level) in Recorded::check::<Command>("entry") {
        assert_eq!(Some(command.operation.level()), level, "{command:?}");
    }
    for recorded in Recorded::all("action") {
        let read = bincode::serde::borrow_decode_from_slice(&recorded.bytes, bincode::config::standard());
        let (action, _): ((Kind, Action<'_>), _) = read.unwrap();
        recorded.assert_is(&action);
    }
    Recorded::check::<ConfigStep>("config");
}

#[test]
fn each_message_keeps_its_encoding_and_its_level() {
    for (message, level) in Recorded::check::<Message>("message") {
        assert_eq!(message.level(), on_link(level), "{message:?}");
    }
    for (request, level) in Recorded::check::<Request>("request") {
        assert_eq!(request.level(), on_link(level), "{request:?}");
    }
    Recorded::check::<Response>("response");
    Recorded::check::<LeaderPenalty>("handicap");
}

#[test]
fn messages_keep_their_encoding() {
    let mut encodings = Vec::new();
    let state = SwarmState::Created { swarm: SWARM, partitions: 64 };
    encodings.push(encoded(&Message::Hello(Hello { state, empty: false, issued: Version(70_000) })));
    encodings.push(encoded(&Message::Leading { swarm: SWARM, leads: vec![(PARTITION, 7)] }));
    encodings.push(encoded(&Message::Stopping { swarm: SWARM }));
    let append = RaftMessage {
        kind: RaftKind::Append,
        term: 7,
        log_term: 6,
        index: 70_000,
        commit: 69_999,
        commit_term: 6,
        reject: false,
        reject_hint: 0,
        context: Vec::new(),
        entries: vec![LogEntry {
            term: 7,
            config: false,
            data: vec![1, 2, 3].into(),
            context: Vec::new().into(),
        }],
    };
    let message =
        GroupMessage { partition: PARTITION, from: ReplicaId(1), to: ReplicaId(2), body: Body::Raft(append) };
    encodings.push(encoded(&Message::Groups { swarm: SWARM, messages: vec![message] }));
    assert_eq!(
        encodings,
        [
            "0001fe100f0e0d0c0b0a0908070605040302014000fc70110100",
            "03fe100f0e0d0c0b0a09080706050403020101fb2c0107",
            "04fe100f0e0d0c0b0a090807060504030201",
            "02fe100f0e0d0c0b0a09080706050403020101fb2c01010200000706fc70110100fc6f110100060000000107000301020300",
        ]
    );
}

#[test]
fn client_requests_keep_their_encoding() {
    let mut encodings = Vec::new();
    let origin = Origin { session: SessionId(5), sequence: 9, settled_below: 8 };
    let operation = Operation::Put { key: b"key".to_vec(), value: b"value".to_vec(), ttl_ms: Some(1000) };
    let write =
        Request::Write { swarm: SWARM, partition: PARTITION, origin, turn: 0, operation, forwarded: false };
    encodings.push(encoded(&write));
    encodings.push(encoded(&Response::Reply(Reply::Written { version: Version(71_000) })));
    let read = Request::Read {
        swarm: SWARM,
        partition: PARTITION,
        consistency: Consistency::Linearizable,
        query: Query::Get { key: b"key".to_vec() },
        forwarded: true,
    };
    encodings.push(encoded(&read));
    let entry = |kind, ttl_ms| {
        let entry = Entry { value: b"value".to_vec(), kind, version: Version(71_000), ttl_ms };
        encoded(&Response::Answer { answer: QueryResult::Entry(Some(entry)), stale: false })
    };
    // A string costs nothing for its kind.
    encodings.push(entry(Kind::String, None));
    encodings.push(entry(Kind::String, Some(9)));
    encodings.push(entry(Kind::Hash, None));
    encodings.push(encoded(&Request::from(View)));
    let leader = Some(NodeId::from_public_key([3; 32]));
    encodings.push(encoded(&Response::Refused(Refusal::NotLeader { leader })));
    encodings.push(encoded(&Response::Refused(Refusal::StorageFull)));
    assert_eq!(
        encodings,
        [
            "00fe100f0e0d0c0b0a090807060504030201fb2c010509080000036b65790576616c756501fbe80300",
            "0000fc58150100",
            "01fe100f0e0d0c0b0a090807060504030201fb2c010000036b657901",
            "0100010576616c7565fc581501000000",
            "0100010576616c7565fc58150100010900",
            "0100010576616c7565fc5815010002010000",
            "0600",
            "0700010303030303030303030303030303030303030303030303030303030303030303",
            "0703",
        ]
    );
}

#[test]
fn job_requests_keep_their_encoding() {
    use roundtable_compute::programs::{Limits, ProgramError, Shape};
    use roundtable_compute::sort::{Fingerprint, RunPart};
    use roundtable_core::dataset::{BlockId, BlockInfo, Format};
    use roundtable_core::id::{DatasetId, JobId};

    let request = |request| encoded(&Request::Work { swarm: SWARM, request });
    let response = |response| encoded(&Response::Work(response));
    let job = JobId(7);
    let node = NodeId::from_public_key([3; 32]);
    let program = ProgramRef::Named { name: "word-count".to_owned(), version: Some(1) };
    let limits = Limits { fuel: 1, memory_bytes: 2, time_ms: 3, output_bytes: 4 };
    let arguments = vec![serde_bytes::ByteBuf::from(&b"arg"[..])];
    let call = ProgramCall { program: program.clone(), arguments, limits };
    let block = BlockId { dataset: DatasetId(9), number: 4 };
    let info = BlockInfo { number: 4, length: 100, records: 10, checksum: 70_000 };
    let blocks = vec![InputRef { position: 2, block, info }];
    let input = MapInput::Blocks { blocks, format: Format::Lines };
    let keys = MapInput::Keys { partition: PARTITION, prefix: b"user/".to_vec() };
    let uploaded = ProgramRef::Uploaded { sha256: [5; 32] };
    let dataset = Destination::Dataset { id: DatasetId(8), name: b"out".to_vec(), first: 65_536 };
    let runs = vec![RunRef { node, task: 16, bytes: 300 }];
    let pairs = Fingerprint { records: 5, sum: 6 };
    let format = Format::Lines;
    let range = 1;
    let encodings = [
        request(WorkRequest::Describe { program }),
        request(WorkRequest::Map { job, task: 16, call: call.clone(), input, ranges: 3, cut: Cut::Keys }),
        request(WorkRequest::Map {
            job,
            task: 17,
            call: ProgramCall { program: uploaded, ..call.clone() },
            input: keys,
            ranges: 3,
            cut: Cut::Blocks(64),
        }),
        request(WorkRequest::Reduce {
            job,
            range,
            call: call.clone(),
            runs: runs.clone(),
            format,
            destination: dataset,
        }),
        request(WorkRequest::Reduce { job, range, call, runs, format, destination: Destination::Answer }),
        response(WorkResponse::Described { version: 1, shape: Shape { combine: true, reduce: false } }),
        response(WorkResponse::Mapped {
            parts: vec![RunPart { bytes: 300, records: 5 }],
            pairs,
            records: 10,
            made: 50,
            fetched: 0,
        }),
        response(WorkResponse::Reduced {
            blocks: vec![info],
            told: b"a\n".to_vec().into(),
            pairs,
            records: 1,
            moved: 300,
        }),
        response(WorkResponse::Failed(WorkError::NoProgram)),
        response(WorkResponse::Failed(WorkError::Program {
            site: Site::Block(4),
            error: ProgramError::OutOfFuel { limit: 1 },
        })),
        response(WorkResponse::Failed(WorkError::TooLong)),
    ];
    assert_eq!(
        encodings,
        [
            "08fe100f0e0d0c0b0a09080706050403020105000a776f72642d636f756e740101",
            "08fe100f0e0d0c0b0a090807060504030201060710000a776f72642d636f756e740101010361726701020304000102090404640afc70110100000300",
            "08fe100f0e0d0c0b0a09080706050403020106071101050505050505050505050505050505050505050505050505050505050505050501036172670102030401fb2c0105757365722f030140",
            "08fe100f0e0d0c0b0a090807060504030201070701000a776f72642d636f756e74010101036172670102030401030303030303030303030303030303030303030303030303030303030303030310fb2c01000008036f7574fc00000100",
            "08fe100f0e0d0c0b0a090807060504030201070701000a776f72642d636f756e74010101036172670102030401030303030303030303030303030303030303030303030303030303030303030310fb2c010001",
            "0a06010100",
            "0a0701fb2c010505060a3200",
            "0a080104640afc7011010002610a050601fb2c01",
            "0a050a",
            "0a050b01040301",
            "0a050d",
        ]
    );
}
