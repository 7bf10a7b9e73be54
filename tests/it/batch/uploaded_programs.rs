//! Uploaded WebAssembly programs on real nodes: compared with the same program in native functions, and programs that
//! misbehave.

use futures::TryStreamExt;
use roundtable::{
    Connection, Format, Job, JobError, Limits, Node, ProgramError, ProgramRef, ProgramSite as Site,
    UploadError, WorkError,
};

use crate::fixtures::datasets::{get, lines, put};
use crate::fixtures::jobs::{nodes, run, sorted_lines, text};
use crate::fixtures::swarm::{self, client_of, machine, on, within};
use crate::fixtures::written::{NO_BATCH, component};

/// Built as described in `tests/data/README.md`.
const WORD_COUNT: &[u8] = include_bytes!("../../data/word_count.wasm");

#[tokio::test(flavor = "multi_thread")]
async fn an_uploaded_program_gives_the_results_of_native_functions() {
    let machine = machine();
    let nodes = nodes(3, || on(&machine)).await;
    let connection = Connection::builder().runtime_directory(machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    let client = client_of(&connection);
    put(&client, "text", &text(5 << 20, 31)).await;
    let program = client.upload(WORD_COUNT.to_vec()).await.unwrap();
    // A second upload, through another node, finds the program.
    assert_eq!(client_of(&nodes[1]).upload(WORD_COUNT.to_vec()).await.unwrap(), program);

    // The same tasks combine the same pairs.
    let over_text = |job: Job| job.input("text").records_per_task(20_000.try_into().unwrap());
    let native = run(over_text(client.job("word-count")).output("native")).await;
    let uploaded = |output: &str| over_text(client.job_of(program.clone())).output(output);
    // Two jobs at the same time: each node compiles the program once.
    let (summary, other) = tokio::join!(run(uploaded("uploaded")), run(uploaded("other")));
    let native_counts = sorted_lines(&get(&client, "native").await.unwrap());
    assert_eq!(sorted_lines(&get(&client, "uploaded").await.unwrap()), native_counts);
    assert_eq!(sorted_lines(&get(&client, "other").await.unwrap()), native_counts);
    for summary in [&summary, &other] {
        assert_eq!((summary.input_records, summary.records), (native.input_records, native.records));
        assert_eq!((summary.pairs, summary.combined_pairs), (native.pairs, native.combined_pairs));
        assert_eq!((summary.local, summary.again), (summary.tasks.0, 0));
        assert!(summary.without.is_empty());
    }
    let names: Vec<_> = client.datasets().map_ok(|(name, _)| name).try_collect().await.unwrap();
    assert_eq!(names.iter().filter(|name| name.starts_with(b".program/")).count(), 1);
    connection.close().await;
}

/// The failure of a job with a bad program, after it was tried on both nodes.
async fn failure(job: Job, limits: Limits) -> (Site, ProgramError, String) {
    let job = job.input("lines").output("output").limits(limits);
    match within("the job fails", job.run(|_| {})).await {
        Err(JobError::Task { attempts: 2, error: WorkError::Program { site, error } }) => {
            let text = WorkError::Program { site, error: error.clone() }.to_string();
            (site, error, text)
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misbehaving_program_fails_its_job_and_nothing_else() {
    let machine = machine();
    let nodes = nodes(2, || on(&machine)).await;
    let client = client_of(&nodes[0]);
    // From somewhere in the second block on, the programs fail on every line.
    let good = lines(3 << 19, 32);
    let bad = Format::Lines.records(&good).flat_map(|line| [b"!", line, b"\n"].concat());
    let data: Vec<u8> = good.iter().copied().chain(bad).collect();
    put(&client, "lines", &data).await;
    let limits = Limits { fuel: 200_000_000, memory_bytes: 16 << 20, time_ms: 60_000, output_bytes: 1 << 30 };
    let endless = "(loop $again (br $again))";
    let hog = "(loop $again (drop (memory.grow (i32.const 1))) (br $again))";
    let nonsense =
        "(i32.store (i32.const 0) (i32.const 9)) (return (call $batch (i32.const 8) (i32.const 1)))";
    let cases = [
        (endless, limits, "fuel of 200000000"),
        (hog, limits, "more than 16777216 bytes of memory"),
        ("unreachable", limits, "the program trapped"),
        ("(drop (i32.load (i32.const -8)))", limits, "the program trapped"),
        (nonsense, limits, "the program's output makes no sense"),
    ];
    for (code, limits, said) in cases {
        // 33 is the exclamation mark.
        let map =
            format!("(if (i32.eq (i32.load8_u (local.get 0)) (i32.const 33)) (then {code})) {NO_BATCH}");
        let program = client.upload(component(&[("map", &map)])).await.unwrap();
        let (site, error, text) = failure(client.job_of(program), limits).await;
        assert!(matches!(site, Site::Block(1..=3)), "{site}: {error}");
        assert!(text.contains("block") && text.contains(said), "{text}");
    }
    // On a busy machine, time may run out on the good lines, too: only the error is certain, not its place.
    let out_of_time = Limits { fuel: u64::MAX, time_ms: 100, ..limits };
    let program = client.upload(component(&[("map", &format!("{endless} {NO_BATCH}"))])).await.unwrap();
    let (_, error, _) = failure(client.job_of(program), out_of_time).await;
    assert_eq!(error, ProgramError::OutOfTime { limit_ms: 100 });
    // An error at the start is not the fault of a block.
    let start = format!("{endless} unreachable");
    let program = client.upload(component(&[("start", &start)])).await.unwrap();
    let (site, error, _) = failure(client.job_of(program), limits).await;
    assert_eq!((site, error), (Site::Start, ProgramError::OutOfFuel { limit: limits.fuel }));

    // The nodes are unharmed, and no output remains.
    assert!(client.dataset("output").info().await.unwrap().is_none());
    for node in &nodes {
        works(node).await;
    }
    let beyond = Limits { memory_bytes: u64::MAX, ..limits };
    let error = client.job("count").input("lines").limits(beyond).collect(|_| {}).await.unwrap_err();
    assert_eq!(error, JobError::Limits);
}

async fn works(node: &Node) {
    let client = client_of(node);
    client.put(node.id().to_string(), "value").await.unwrap();
    let program = client.upload(WORD_COUNT.to_vec()).await.unwrap();
    let (records, _) =
        within("the job", client.job_of(program).input("lines").collect(|_| {})).await.unwrap();
    assert!(!records.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_program_runs_on_no_node() {
    let machine = machine();
    let nodes = nodes(2, || on(&machine)).await;
    let client = client_of(&nodes[0]);
    put(&client, "lines", b"one\ntwo\n").await;
    let fails = async |program: ProgramRef| {
        let job = client.job_of(program).input("lines").output("output");
        within("the job fails", job.run(|_| {})).await.unwrap_err()
    };
    // The client that uploads it gets the error at once.
    let error = client.upload(b"no component".to_vec()).await.unwrap_err();
    assert!(matches!(error, UploadError::Program(ProgramError::Component(_))), "{error}");
    let imports = r#"(import "host:files/all@1.0.0" (instance (export "open" (func))))"#;
    let imports = component(&[("imports", imports)]);
    let error = client.upload(imports.clone()).await.unwrap_err().to_string();
    assert!(error.contains("it imports host:files/all@1.0.0"), "{error}");
    assert_eq!(client.datasets().try_collect::<Vec<_>>().await.unwrap().len(), 1);

    // Nodes verify programs themselves.
    let (sha256, name) = put_program(&client, &imports, None).await;
    let error = fails(ProgramRef::Uploaded { sha256 }).await;
    assert!(matches!(&error, JobError::Program(ProgramError::Component(_))), "{error}");
    assert!(error.to_string().contains("it imports host:files/all@1.0.0"), "{error}");
    // Another component under a program's name.
    assert!(client.dataset(name).remove().await.unwrap());
    let sound = component(&[]);
    let other = put_program(&client, WORD_COUNT, Some(&sound)).await;
    let error = fails(ProgramRef::Uploaded { sha256: other.0 }).await;
    assert!(error.to_string().contains("its bytes are not those of its name"), "{error}");
    let error = fails(ProgramRef::Uploaded { sha256: [7; 32] }).await;
    assert!(matches!(error, JobError::NoProgram { .. }), "{error}");
}

/// Writes a component as [`Client::upload`](roundtable::Client::upload) does, but unchecked; under the name of
/// the component `named`, if that is given.
async fn put_program(
    client: &roundtable::Client,
    component: &[u8],
    named: Option<&[u8]>,
) -> ([u8; 32], String) {
    use sha2::{Digest, Sha256};
    let sha256: [u8; 32] = Sha256::digest(named.unwrap_or(component)).into();
    let name = sha256.iter().fold(".program/".to_owned(), |text, byte| format!("{text}{byte:02x}"));
    let mut writer = client.dataset(name.as_str()).create(Format::Records).await.unwrap();
    writer.write_record(component).await.unwrap();
    writer.finish().await.unwrap();
    (sha256, name)
}

#[tokio::test(flavor = "multi_thread")]
async fn uploaded_programs_run_from_the_command_line() {
    let machine = machine();
    let node = swarm::start(on(&machine)).await;
    let write = |name: &str, bytes: &[u8]| std::fs::write(machine.path().join(name), bytes).unwrap();
    write("in.txt", b"a rose is a rose\nis a rose\n");
    write("count.wasm", WORD_COUNT);
    write("loop", &component(&[("map", "(loop $again (br $again)) unreachable")]));
    write("bad.wasm", b"(component)");
    let (code, counts, _) = machine.typed("job run count.wasm --input in.txt");
    assert_eq!(
        (code, sorted_lines(counts.as_bytes())),
        (0, vec!["a\t3".into(), "is\t2".into(), "rose\t3".into()])
    );
    assert_eq!(machine.typed("job run ./loop --input in.txt --task-fuel 1000000").0, 1);
    assert_eq!(
        machine.typed("job run ./loop --input in.txt --task-fuel 1000000000000 --task-time 20ms").0,
        1
    );
    assert_eq!(machine.typed("job run ./loop --input in.txt --task-memory 2GiB").0, 2);
    assert_eq!(machine.typed("job run bad.wasm --input in.txt").0, 1);
    assert_eq!(machine.typed("job run none.wasm --input in.txt").0, 1);
    let (code, counts, _) = machine.typed("job run count.wasm --input in.txt");
    assert_eq!((code, counts.lines().count()), (0, 3));
    // Only the two programs remain.
    let left: Vec<_> = client_of(&node).datasets().map_ok(|(name, _)| name).try_collect().await.unwrap();
    assert_eq!(left.iter().filter(|name| name.starts_with(b".program/")).count(), left.len());
    assert_eq!(left.len(), 2);
    within("it answers", client_of(&node).get("key")).await.unwrap();
}
