//! A sort from file to file keeps one copy of its temporary data, and begins anew if that is lost.

use std::time::Duration;

use futures::TryStreamExt as _;
use roundtable::Format;

use crate::fixtures::datasets::lines;
use crate::fixtures::program::finish;
use crate::fixtures::swarm::{client_of, machine, on, settled, start, start_settled, within};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_file_is_sorted_although_a_node_dies_with_the_only_copy_of_a_part() {
    let machine = machine();
    let mut nodes = start_settled(3, |_| on(&machine)).await;
    let (client, data) = (client_of(&nodes[0]), lines(16 << 20, 13));
    std::fs::write(machine.path().join("in"), &data).unwrap();
    let mut sort = machine.command("--timeout 20s sort in --output out");
    let sort = tokio::task::spawn_blocking(move || finish(&mut sort));
    let listed =
        async || client.datasets().map_ok(|(_, it)| it.summary.id).try_collect::<Vec<_>>().await.unwrap();
    let uploaded = async {
        loop {
            match listed().await.first() {
                Some(id) => return *id,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    let input = within("the input is stored", uploaded).await;
    drop(nodes.pop());

    let (code, _, said) = sort.await.unwrap();
    assert!(input.is_scratch() && code == 0 && said.contains("sorting once more"), "{said}");
    let mut expected: Vec<_> = Format::Lines.records(&data).collect();
    expected.sort_unstable();
    assert!(Format::Lines.records(&std::fs::read(machine.path().join("out")).unwrap()).eq(expected));
    assert_eq!(listed().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_is_sorted_alike_by_the_command_by_one_node_and_by_two() {
    let machine = machine();
    let file = |name: &str| machine.path().join(name);
    // Returns the number of dropped records, and the notes.
    let sort = |temporary: &str, options: &str, expected: &[u8]| {
        let mut sort = machine.command(&format!("--format json sort -o out {options}"));
        let (code, out, said) = finish(sort.env("TMPDIR", file(temporary)));
        assert!(code == 0 && std::fs::read(file("out")).unwrap() == expected, "{said}");
        std::fs::remove_file(file("out")).unwrap();
        let json: serde_json::Value = serde_json::from_str(&out).unwrap();
        assert_eq!(json["output"]["bytes"], expected.len());
        (json["dropped"].clone(), said)
    };
    let data = lines(3 << 20, 14);
    let mut unique: Vec<_> = data.split_inclusive(|byte| *byte == b'\n').collect();
    let records = unique.len();
    unique.sort_unstable();
    unique.dedup();
    std::fs::write(file("in"), &data).unwrap();
    std::fs::write(file("in.csv"), "id;n\r\nb;30\r\nc;4\r\na;4\r\n").unwrap();
    std::fs::write(file("empty"), "").unwrap();
    let sorts_all = |temporary| {
        assert_eq!(sort(temporary, "in.csv --by n:n -u", b"id;n\r\nc;4\r\nb;30\r\n").0, 1);
        assert_eq!(sort(temporary, "empty", b"").0, 0);
        let (dropped, said) = sort(temporary, "in -u", &unique.concat());
        assert_eq!(dropped, records - unique.len());
        said
    };

    let first = start(on(&machine)).await;
    std::fs::create_dir(file("tmp")).unwrap();
    assert_eq!(sorts_all("tmp"), "");
    assert_eq!(std::fs::read_dir(file("tmp")).unwrap().count(), 0);
    let said = sorts_all("missing");
    assert!(said.contains("missing: No such file") && said.contains("once more, on the node"), "{said}");
    assert!(!said.contains("no output"), "{said}");
    let second = start(on(&machine)).await;
    settled(&[&first, &second], 2).await;
    assert_eq!(sorts_all("missing"), "");
    assert!(client_of(&first).datasets().try_collect::<Vec<_>>().await.unwrap().is_empty());
}
