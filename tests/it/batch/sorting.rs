//! Sorts on real nodes, and compares the results with a plain sort.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::TryStreamExt;
use roundtable::{
    Client, Connection, DatasetError, Format, Node, Order, SortError, SortKey as Key, SortStage,
};

use crate::fixtures::datasets::{fits_repeatedly, get, lines, put};
use crate::fixtures::program::Machine;
use crate::fixtures::swarm::{client_of, machine, on, settled, start, start_settled, within};

async fn three(machine: &Machine) -> Vec<Node> {
    start_settled(3, |_| on(machine).replace_after(Duration::from_secs(1))).await
}

async fn sort(client: &Client, input: &str, output: &str, order: Order) -> Vec<u8> {
    let sort = client.sort(input, output, order);
    within("sort", sort.run(|_| {})).await.unwrap();
    within("get", get(client, output)).await.unwrap()
}

/// Joins lines, each with its line end.
fn joined<'a>(lines: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    lines.into_iter().flat_map(|line| [line, b"\n"].concat()).collect()
}

fn split(data: &[u8]) -> Vec<&[u8]> {
    Format::Lines.records(data).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_sort_gives_the_result_of_a_plain_sort() {
    let machine = machine();
    let nodes = three(&machine).await;
    let connection = Connection::builder().runtime_directory(machine.path().join("run"));
    let connection = within("the connection is linked", connection.connect()).await.unwrap();
    let client = client_of(&connection);
    let data = lines(3 << 20, 11);
    put(&client, "words", &data).await;
    let mut expected = split(&data);
    expected.sort_unstable();
    assert_eq!(sort(&client, "words", "sorted", Order::default()).await, joined(expected.iter().copied()));
    let reverse = Order { reverse: true, ..Order::default() };
    assert_eq!(
        sort(&client_of(&nodes[1]), "words", "reversed", reverse).await,
        joined(expected.iter().rev().copied())
    );
    // Short lines, many of which are equal.
    let short: Vec<u8> = data.iter().map(|byte| if *byte < b'w' { *byte } else { b'\n' }).collect();
    put(&client, "short", &short).await;
    let mut expected = split(&short);
    expected.sort_unstable();
    expected.dedup();
    let unique = Order { unique: true, ..Order::default() };
    assert_eq!(sort(&client, "short", "unique", unique).await, joined(expected));

    let errors = [
        (client.sort("none", "output", Order::default()), DatasetError::NotFound),
        (client.sort("words", "sorted", Order::default()), DatasetError::Exists),
    ];
    for (sort, error) in errors {
        assert_eq!(sort.run(|_| {}).await.unwrap_err(), SortError::Dataset(error));
    }
    put(&client, "empty", b"").await;
    assert_eq!(sort(&client, "empty", "sorted empty", Order::default()).await, b"");
    connection.close().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn numbers_and_fields_are_sorted_when_most_keys_are_equal() {
    let machine = machine();
    let nodes = three(&machine).await;
    let client = client_of(&nodes[0]);
    let mut state = 7u64;
    let mut random = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        state >> 33
    };
    // A name, a number, and the row, which makes each line unique; nine of ten lines have the same number.
    let records: Vec<(i64, String)> = (0..60_000)
        .map(|row| {
            let number = if random() % 10 < 9 { 42 } else { i64::try_from(random() % 2000).unwrap() - 1000 };
            (number, format!("name{} {number} {row}", random() % 100))
        })
        .collect();
    let data = joined(records.iter().map(|(_, line)| line.as_bytes()));
    put(&client, "rows", &data).await;
    let by = Order { key: Key::Fields { first: 2, last: 2 }, numeric: true, ..Order::default() };

    let mut expected: Vec<_> = records.iter().collect();
    expected.sort_by(|one, other| one.0.cmp(&other.0).then_with(|| one.1.cmp(&other.1)));
    assert_eq!(
        sort(&client, "rows", "by number", by).await,
        joined(expected.iter().map(|row| row.1.as_bytes()))
    );
    let mut expected: Vec<_> = records.iter().collect();
    expected.sort_by_key(|row| std::cmp::Reverse(row.0));
    let stable = Order { stable: true, reverse: true, ..by };
    assert_eq!(
        sort(&client, "rows", "stable", stable).await,
        joined(expected.iter().map(|row| row.1.as_bytes()))
    );
    let mut expected: Vec<_> = records.iter().collect();
    expected.sort_by_key(|row| row.0);
    expected.dedup_by_key(|row| row.0);
    let unique = Order { unique: true, ..by };
    assert_eq!(
        sort(&client, "rows", "unique", unique).await,
        joined(expected.iter().map(|row| row.1.as_bytes()))
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_that_dies_while_sorting_costs_only_its_own_work() {
    for stage in [SortStage::Sorting, SortStage::Merging] {
        let machine = machine();
        let mut nodes = three(&machine).await;
        nodes.push(start(on(&machine).replace_after(Duration::from_secs(1))).await);
        settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
        let client = client_of(&nodes[0]);
        let data = lines(16 << 20, 12);
        within("put", put(&client, "words", &data)).await;
        let dies = nodes.pop().unwrap();
        let reached = AtomicBool::new(false);
        let sort = client.sort("words", "sorted", Order::default());
        let sorting = sort.run(|progress| {
            // A part of the stage is done, but not all of it.
            if progress.stage == stage && progress.bytes > 0 && progress.bytes < progress.of {
                reached.store(true, Ordering::Relaxed);
            }
        });
        let killing = async {
            while !reached.load(Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            drop(dies);
        };
        let (summary, ()) = within("sort", Box::pin(async { tokio::join!(sorting, killing) })).await;
        let summary = summary.unwrap();
        let mut expected = split(&data);
        expected.sort_unstable();
        assert!(within("get", get(&client, "sorted")).await.unwrap() == joined(expected), "{stage:?}");
        let (sorts, merges) = summary.tasks;
        assert!(summary.again < (sorts + merges) as u64, "{summary:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_cancelled_sort_leaves_nothing() {
    let machine = machine();
    let node = start(on(&machine).block_budget(64 << 20)).await;
    let client = client_of(&node);
    let data = lines(10 << 20, 13);
    within("put", put(&client, "words", &data)).await;
    let begun = AtomicBool::new(false);
    let sort = client.sort("words", "sorted", Order::default());
    tokio::select! {
        result = sort.run(|progress| begun.store(progress.stage == SortStage::Merging, Ordering::Relaxed)) => {
            panic!("the sort ended before it was cancelled: {result:?}");
        }
        () = async {
            while !begun.load(Ordering::Relaxed) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        } => {}
    }
    sort.cancel().await;
    assert!(client.dataset("sorted").info().await.unwrap().is_none());
    // The sort's disk space is free again: the same data fits repeatedly.
    fits_repeatedly(&client, &data).await;
    let left: Vec<_> = client.datasets().try_collect().await.unwrap();
    assert_eq!(left.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn datasets_and_sorts_run_from_the_command_line() {
    let machine = machine();
    let _node = start(on(&machine)).await;
    let file = |name: &str| machine.path().join(name);
    std::fs::write(file("in.txt"), "pear 3\napple 20\nfig 100\n").unwrap();
    machine.out("dataset put fruit in.txt");
    assert_eq!(machine.typed("dataset put fruit in.txt").0, 4);
    assert_eq!(machine.typed("dataset get none").0, 3);
    assert_eq!(machine.typed("dataset put other none.txt").0, 1);
    assert_eq!(machine.typed("dataset get fruit").1, "pear 3\napple 20\nfig 100\n");
    assert_eq!(machine.typed("sort fruit").1, "apple 20\nfig 100\npear 3\n");
    // From a dataset to a dataset, from a file to a file, and from a dataset to a path.
    machine.out("sort fruit --by 2 -n --output sorted");
    machine.out("dataset get sorted copy.txt");
    assert_eq!(std::fs::read_to_string(file("copy.txt")).unwrap(), "pear 3\napple 20\nfig 100\n");
    machine.out("sort in.txt --by 2 -nr --output out.txt");
    assert_eq!(std::fs::read_to_string(file("out.txt")).unwrap(), "fig 100\napple 20\npear 3\n");
    machine.out("sort fruit --output ./fruit.txt");
    assert_eq!(std::fs::read_to_string(file("fruit.txt")).unwrap(), "apple 20\nfig 100\npear 3\n");
    assert_eq!(machine.typed("sort none --output x").0, 3);
    let (code, listed, _) = machine.typed("dataset list --format json");
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let names: Vec<_> = listed.as_array().unwrap().iter().map(|row| row["name"].clone()).collect();
    assert_eq!((code, names), (0, vec!["fruit".into(), "sorted".into()]));
    assert_eq!(listed[0]["records"], 3);
    machine.out("dataset del fruit");
    assert_eq!(machine.typed("dataset del fruit").0, 3);
}
