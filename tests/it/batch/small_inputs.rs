//! Programs over few bytes with much work in each record.

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex};

use roundtable::{JobError, Program};

use crate::fixtures::datasets::{get, put};
use crate::fixtures::jobs::run;
use crate::fixtures::swarm::{client_of, machine, on, settled, start, within};

fn numbers(keep: impl Fn(&u32) -> bool) -> String {
    (0..1000).filter(keep).map(|number| format!("{number}\n")).collect::<Vec<_>>().concat()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_thousand_inputs_use_every_member_and_keep_their_order() {
    let (machine, mut nodes) = (machine(), Vec::new());
    let begun = Arc::new((Mutex::new(BTreeSet::new()), Condvar::new()));
    for node in 0..3 {
        let begun = Arc::clone(&begun);
        // No task ends before each node has one.
        let copy = Program::new("copy", 1).map(move |line, out| {
            begun.0.lock().unwrap().insert(node);
            begun.1.notify_all();
            let (nodes, limit) = (begun.0.lock().unwrap(), std::time::Duration::from_secs(60));
            assert!(!begun.1.wait_timeout_while(nodes, limit, |it| it.len() < 3).unwrap().1.timed_out());
            out.record(line);
        });
        nodes.push(start(on(&machine).program(copy)).await);
    }
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    let (client, input) = (client_of(&nodes[0]), numbers(|_| true));
    put(&client, "list", input.as_bytes()).await;
    let copy = || client.job("copy").input("list");

    let summary = run(copy().output("by default")).await;
    assert!(summary.tasks.0 >= 3 * 8 && summary.members.len() == 3, "{summary:?}");
    assert_eq!(get(&client, "by default").await.unwrap(), input.as_bytes());
    let summary = run(copy().records_per_task(300.try_into().unwrap()).output("as asked")).await;
    assert_eq!(summary.tasks.0, 4);
    assert_eq!(get(&client, "as asked").await.unwrap(), input.as_bytes());

    put(&client, "long", input.repeat(5).as_bytes()).await;
    let too_many = copy().input("long").records_per_task(1.try_into().unwrap());
    assert_eq!(too_many.collect(|_| {}).await.unwrap_err(), JobError::TooManyTasks);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_fails_costs_no_other() {
    let machine = machine();
    let picky = Program::new("picky", 1).map(|line, out| {
        out.record(line);
        if line.ends_with(b"07") {
            out.fail("unlucky");
        }
    });
    let node = start(on(&machine).program(picky)).await;
    let client = client_of(&node);
    put(&client, "list", numbers(|_| true).as_bytes()).await;
    let is_unlucky = |number: &u32| number % 100 == 7 && *number > 7;
    let summary = run(client.job("picky").input("list").keep_going().output("rest")).await;
    assert_eq!(get(&client, "rest").await.unwrap(), numbers(|number| !is_unlucky(number)).as_bytes());
    let failed: Vec<_> = summary.failed.iter().map(|it| [&it.record[..], b"\n"].concat()).collect();
    assert_eq!(failed.concat(), numbers(is_unlucky).as_bytes());
    assert_eq!(summary.failed[0].to_string(), "`107`: the program failed: unlucky");
    for job in [client.job("picky").keys("").live(), client.job("count").input("list")] {
        let refused = within("refused", job.keep_going().collect(|_| {})).await;
        assert!(matches!(refused, Err(JobError::Unsupported(_))), "{refused:?}");
    }
}

#[cfg(feature = "wasm")]
#[tokio::test(flavor = "multi_thread")]
async fn fuel_does_not_add_up_over_records() {
    use crate::fixtures::written::{NO_BATCH, component};

    let machine = machine();
    let node = start(on(&machine)).await;
    let client = client_of(&node);
    put(&client, "list", (numbers(|_| true) + "!\n").as_bytes()).await;
    // Each byte costs about 10,000 units of fuel. A record with `!` never ends.
    let map = format!(
        "(loop $again (br_if $again (i32.eq (i32.load8_u (local.get 0)) (i32.const 33))))
         (local.set 1 (i32.mul (local.get 1) (i32.const 2000)))
         (loop $again (br_if $again (local.tee 1 (i32.sub (local.get 1) (i32.const 1))))) {NO_BATCH}"
    );
    let program = client.upload(component(&[("map", &map)])).await.unwrap();
    let limits = roundtable::Limits { fuel: 100_000, ..Default::default() };
    let job = client.job_of(program).input("list").limits(limits).records_per_task(500.try_into().unwrap());
    let (_, summary) = within("the job", job.keep_going().collect(|_| {})).await.unwrap();
    let failed: Vec<_> = summary.failed.iter().map(ToString::to_string).collect();
    assert_eq!(failed, ["`!`: the program used up its fuel of 100000"]);
    assert_eq!((summary.input_records, summary.tasks.0), (1001, 3));
}

#[cfg(feature = "wasm")]
#[tokio::test(flavor = "multi_thread")]
async fn a_program_gets_all_its_memory_if_the_share_of_a_processor_is_too_little() {
    use crate::fixtures::written::{NO_BATCH, component};

    let machine = machine();
    let node = start(on(&machine).job_memory(roundtable::MIN_JOB_MEMORY)).await;
    let client = client_of(&node);
    put(&client, "list", b"1\n~\n").await;
    // Grows by 2 MiB times the first byte: by 98 MiB for `1`, and by 252 MiB for `~`.
    let map = format!("(drop (memory.grow (i32.mul (i32.load8_u (local.get 0)) (i32.const 32)))) {NO_BATCH}");
    let program = client.upload(component(&[("map", &map)])).await.unwrap();
    let limits = roundtable::Limits { memory_bytes: 200 << 20, ..Default::default() };
    let job = client.job_of(program).input("list").limits(limits).keep_going();
    let (_, summary) = within("the job", job.collect(|_| {})).await.unwrap();
    let failed: Vec<_> = summary.failed.iter().map(ToString::to_string).collect();
    assert_eq!(failed, ["`~`: the program needs more than 209715200 bytes of memory"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn values_may_have_line_ends() {
    let machine = machine();
    let node = start(on(&machine)).await;
    let client = client_of(&node);
    client.put("note", "two\nlines").await.unwrap();
    let (records, _) = client.job("grep").argument("two").keys("").collect(|_| {}).await.unwrap();
    assert_eq!(records, [b"note\ttwo\nlines"]);
    assert_eq!(machine.out("job run grep --arg two --keys n"), "note\ttwo\\nlines\n");
    machine.out("job run distinct --keys n --output kept");
    assert_eq!(get(&client, "kept").await.unwrap(), b"note\ttwo\\nlines\n");
    assert_eq!(
        machine.typed("job run distinct --keys n --output-as records").1,
        "\x0e\0\0\0note\ttwo\nlines"
    );
}

#[test]
fn the_example_of_a_program_has_the_interface_that_nodes_have() {
    let read =
        |path: &str| std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    assert_eq!(read("examples/wasm-word-count/program.wit"), read("src/client/wasm/program.wit"));
    assert!(read("examples/wasm-word-count/src/job.rs").contains(r#"path: "program.wit""#));
}
