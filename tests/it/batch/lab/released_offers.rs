//! Offers and inputs that earlier versions took.

use crate::fixtures::lab::Lab;

#[test]
fn only_a_new_node_fails_for_a_refused_offer_and_only_cells_for_a_lone_quote() {
    let mut lab = Lab::this_machine();
    let [data, table, failed] = ["data", "a.tsv", "failed"].map(|name| lab.file(name).display().to_string());
    let place = ["--data-dir", &data, "--partitions", "1"];
    let offers = ["--program=bad=sh -c {}", "--program=row=echo -h node1 -p {}", "--program=cell=echo {2}"];
    let said = lab.cli(0, &[&["up"][..], &place, &offers].concat());
    assert!(said.code == Some(2) && said.err.contains("would run as code"), "{said:?}");
    lab.up(0, &place);
    lab.ready(0);
    lab.terminate(0);
    lab.up(0, &[&place[..], &offers].concat());
    lab.says(0, "--program bad is not offered");
    lab.says(0, "--program row: if the command can run its record as code");
    lab.ready(0);

    std::fs::write(&table, "1\t\"So it begins\n2\t\"b\"\tc\n").unwrap();
    let rows = "-h node1 -p 1\t\"So it begins\n-h node1 -p 2\t\"b\"\tc\n";
    for (offer, code, out) in [("row", 0, rows), ("cell", 10, "b\n"), ("bad", 3, "")] {
        let said = lab.cli(0, &["job", "run", offer, "-i", &table, "--keep-going", "--failed", &failed]);
        assert_eq!((said.code, &*said.out), (Some(code), out), "{said:?}");
    }
}
