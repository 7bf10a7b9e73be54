//! A sort from file to file keeps one copy of its temporary data, and begins anew if that is lost.

use std::process::{Command, Stdio};
use std::time::Duration;

use futures::TryStreamExt as _;
use roundtable::dataset::Format;

use super::datasets::lines;
use super::swarm::{client_of, machine, on, settled, start, within, without_settings};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_file_is_sorted_although_a_node_dies_with_the_only_copy_of_a_part() {
    let (machine, mut nodes) = (machine(), Vec::new());
    for _ in 0..3 {
        nodes.push(start(on(&machine)).await);
    }
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    let (client, data) = (client_of(&nodes[0]), lines(16 << 20, 13));
    std::fs::write(machine.path().join("in"), &data).unwrap();
    let mut sort = Command::new(env!("CARGO_BIN_EXE_roundtable"));
    without_settings(&mut sort).current_dir(machine.path()).stdout(Stdio::null()).stderr(Stdio::piped());
    let sort = sort.args("--runtime-dir run --timeout 20s sort in --output out".split(' ')).spawn().unwrap();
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

    let ended = tokio::task::spawn_blocking(|| sort.wait_with_output()).await.unwrap().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert!(input.is_scratch() && ended.status.success() && said.contains("sorting once more"), "{said}");
    let mut expected: Vec<_> = Format::Lines.records(&data).collect();
    expected.sort_unstable();
    assert!(Format::Lines.records(&std::fs::read(machine.path().join("out")).unwrap()).eq(expected));
    assert_eq!(listed().await, []);
}
