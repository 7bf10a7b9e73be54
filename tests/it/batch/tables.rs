//! `sort` and `job run` on files as spreadsheets and Windows save them.

use encoding_rs::{GBK, SHIFT_JIS, WINDOWS_1252};
use futures::TryStreamExt as _;
use roundtable::Node;

use crate::fixtures::program::Machine;
use crate::fixtures::swarm::{client_of, machine, on, start};

const GZIP: &[u8] = b"\x1f\x8b\x08\0\0\0\0\0\0\x03K\xe2J\xe4\x02\0\xba\xd6\xcf!\x04\0\0\0";

async fn machine_with_node() -> (Machine, Node) {
    let machine = machine();
    let node = start(on(&machine)).await;
    (machine, node)
}

async fn datasets(node: &Node) -> usize {
    client_of(node).datasets().try_collect::<Vec<_>>().await.unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn files_are_sorted_as_they_come() {
    let (desk, node) = machine_with_node().await;
    let cases: [(&str, &[u8], &str, &[u8]); 14] = [
        ("a.txt", b"a;30\nb;4\nc;100\n", "--no-header --as csv --by 2 -n", b"b;4\na;30\nc;100\n"),
        ("a.csv", b"a;30\nb;4\nc;100\nd;4\n", "--no-header --by 2 -nu", b"b;4\na;30\nc;100\n"),
        ("a.csv", b"a;30,1\nb;4,9\nc;100,5\n", "--no-header --by 2 -nr", b"c;100,5\na;30,1\nb;4,9\n"),
        ("a.tsv", b"Ann Lee\t30\nBob\t4\n", "--no-header --by 2 -n", b"Bob\t4\nAnn Lee\t30\n"),
        ("a.csv", b"tv 55\" wide,300\nradio,20\n", "--no-header --by 2 -n", b"radio,20\ntv 55\" wide,300\n"),
        ("a.CSV", b"a,1.5E+03\nb,5\nc,2.5E-01\n", "--no-header --by 2 -n", b"c,2.5E-01\nb,5\na,1.5E+03\n"),
        ("a.csv", b"name,n\nZoe,3\nBob,3\nAl,-2\n", "--by N:nr --by name", b"name,n\nBob,3\nZoe,3\nAl,-2\n"),
        ("a.csv", b"\xef\xbb\xbf50,a\n7,b\n", "--no-header --by 1 -n", b"\xef\xbb\xbf7,b\n50,a\n"),
        ("a.csv", b"a,\"1,200\"\nb,30\n", "--no-header --by 2 -n --decimal .", b"b,30\na,\"1,200\"\n"),
        ("a.txt", b"a:30\nb:4\n", "--no-header -t : --by 2 -n", b"b:4\na:30\n"),
        ("a.txt", b"\xff\xfeb\0\r\0\n\0a\0\r\0\n\0", "-s", b"\xff\xfea\0\r\0\n\0b\0\r\0\n\0"),
        ("a.txt", GZIP, "-s", b"a\nb\n"),
        ("a.txt", b"b\nB\na\n", "-fu", b"a\nb\n"),
        ("a.txt", b"1e3\n20\n", "-g", b"20\n1e3\n"),
    ];
    for (name, input, options, expected) in cases {
        desk.save(name, input);
        desk.out(&format!("sort {name} {options} -o {name}"));
        assert_eq!(desk.bytes(name).escape_ascii().to_string(), expected.escape_ascii().to_string());
    }

    desk.save("a.txt", "d\nb");
    desk.save("a.gz", GZIP);
    assert_eq!(desk.piped("sort a.txt - a.gz", b"c").1, b"a\nb\nb\nc\nd\n");
    assert_eq!(desk.piped("sort -r", b"a\nb\n").1, b"b\na\n");
    desk.out("sort a.gz -r -o a.gz");
    assert!(desk.bytes("a.gz").starts_with(&GZIP[..3]));
    assert_eq!(desk.out("sort a.gz --header"), "b\na\n");

    let table = "name;amount\nZoe;30\nBob;4\n";
    desk.save("a.csv", table);
    desk.says("sort a.csv --by 1 -nu -o a.csv", 1, "give --header");
    desk.says("sort a.csv --header --by 3 -u -o a.csv", 1, "no record has a field 3");
    desk.says("sort a.csv --as lines --by 2 -u -o a.csv", 1, "no record has a field 2");
    assert_eq!(desk.bytes("a.csv"), table.as_bytes());
    assert_eq!(datasets(&node).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn datasets_are_read_as_files_are() {
    let (desk, node) = machine_with_node().await;
    // Three blocks, which are cut at line ends within cells.
    let row = |number: usize| format!("\"{}\";{number},5\r\n", format!("{}\n", "x".repeat(999)).repeat(10));
    let table =
        |numbers: Vec<usize>| format!("text;n\r\n{}", numbers.into_iter().map(row).collect::<String>());
    desk.save("table", table((0..250).map(|number| number * 7 % 250).collect()));
    desk.out("dataset put logs/a.csv table");
    desk.out("sort logs/a.csv --by n -n -o logs/sorted");
    assert!(desk.out("dataset get logs/sorted") == table((0..250).collect()));

    desk.save("d", "a,30\nb,4\n");
    desk.out("dataset put d d");
    desk.save("d", "new\n");
    assert_eq!(desk.out("sort dataset:d --as csv --no-header --by 2 -n"), "b,4\na,30\n");
    desk.says("sort d", 2, "both a dataset and a file");
    desk.says("sort dataset:d -o table", 2, "./table for the file");
    desk.says("sort dataset:d --by 2", 1, "give `--as csv`");
    assert_eq!(desk.out("sort ./d"), "new\n");
    desk.save("packed", GZIP);
    desk.out("dataset put z packed");
    assert_eq!(desk.out("sort z"), "a\nb\n");
    assert_eq!(datasets(&node).await, 4);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn nodes_sort_a_dataset_themselves_if_its_beginning_tells_how() {
    let (desk, node) = machine_with_node().await;
    let summary = async |name| client_of(&node).dataset(name).info().await.unwrap().unwrap().summary;
    desk.save("t", "\u{feff}what;n\r\ntv 55\" wide;30,5\r\n\"a\nb\";4\r\n;\r\npan;n/a\r\nradio;4,0\r\n");
    desk.out("dataset put a t --as csv");
    assert_eq!(summary("a").await.records, 6);
    desk.says("sort a --by n -gu -o b", 0, "`n/a` in line 6, 1 in all");
    let sorted = "what;n\r\npan;n/a\r\n\"a\nb\";4\r\ntv 55\" wide;30,5\r\n";
    assert_eq!(desk.out("dataset get b"), sorted);
    // The command has written only the header, as a block of its own.
    assert_eq!((summary("b").await.blocks, summary("b").await.records), (2, 4));
    assert_eq!(desk.out("sort a --by n -gu"), format!("\u{feff}{sorted}"));
    assert_eq!(desk.out("sort b --by what -r"), "what;n\r\ntv 55\" wide;30,5\r\npan;n/a\r\n\"a\nb\";4\r\n");

    // What only a later row shows.
    let rows = format!("{};2\n", "x".repeat(997)).repeat(300);
    desk.save("t", format!("{rows}y;1,5\n"));
    desk.out("dataset put c.csv t");
    assert!(desk.out("sort c.csv --no-header --by 2 -n") == format!("y;1,5\n{rows}"));
    desk.save("t", format!("{rows}y;?\n"));
    desk.out("dataset put d.csv t");
    desk.says("sort d.csv --no-header --by 2 -n -o e", 1, "line 301: `?` is not a number");
    assert_eq!(datasets(&node).await, 4);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn built_in_programs_read_tables_and_any_text() {
    let (desk, _node) = machine_with_node().await;
    let cities = "name;city;n\r\nAnn Lee;Paris;3,5\r\n;;\r\nBob;Paris;4E1\r\nCy;\"New York\";5\r\n";
    for (name, input, program, expected) in [
        ("a.csv", cities, "frequency --arg City", "New York\t1\nParis\t2\n"),
        ("a.csv", cities, "top --arg 2 --header", "name;city;n\r\nBob;Paris;4E1\r\nCy;\"New York\";5\r\n"),
        ("a.csv", cities, "count --header", "3\n"),
        ("a.csv", cities, "grep --arg Lee --header", "name;city;n\r\nAnn Lee;Paris;3,5\r\n"),
        ("a.csv", "a b,a\n", "word-count --no-header", "a\t2\nb\t1\n"),
        (
            "a.txt",
            "Ann,Paris,3\nBob,Paris,40\n",
            "top --arg 1 --arg 3 --as csv --no-header",
            "Bob,Paris,40\n",
        ),
        ("a.txt", "北京\u{3000}上海\u{a0}北京\n", "word-count", "上海\t1\n北京\t2\n"),
        ("a.txt", "北京，北。It's\n", "word-count --arg unicode", "It's\t1\n京\t1\n北\t2\n"),
        ("a.txt", "\u{feff}the cat\r\nthe dog\r\n", "word-count", "cat\t1\ndog\t1\nthe\t2\n"),
        ("a.txt", "a x\r\nb x\r\nc x", "frequency --arg 2", "x\t3\n"),
    ] {
        desk.save(name, input);
        assert_eq!(desk.out(&format!("job run {program} -i {name}")), expected, "{program}");
    }
    desk.save("a.csv", cities);
    desk.says("job run top --arg 1 --arg city -i a.csv", 1, "line 2: `Paris` is not a number");
    desk.says("job run frequency --arg 3 -i a.txt", 1, "no record has a field 3");
    desk.save("b.txt", "name,amount\nAnn,10\nBob,30\n");
    for program in ["top --arg 1", "word-count"] {
        desk.says(&format!("job run {program} -i b.txt"), 1, "give `--as csv`");
    }
    desk.out("dataset put cities a.csv --as csv");
    desk.out("job run frequency --arg city -i cities -o counts");
    assert_eq!(desk.out("job run top --arg 1 -i counts"), "Paris\t2\n");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn tables_in_code_pages_give_the_result_of_utf8_and_keep_their_bytes() {
    let (desk, _node) = machine_with_node().await;
    for (page, table, command, expected) in [
        (WINDOWS_1252, "name,city|a,Zürich|b,Bern|", "job run grep --arg rich --no-header -i", "a,Zürich|"),
        (
            WINDOWS_1252,
            "id;Betrag|a;1.200,00 €|b;5,00 €|",
            "sort --by Betrag:n",
            "id;Betrag|b;5,00 €|a;1.200,00 €|",
        ),
        (WINDOWS_1252, "id,amount|a,£12.00|b,£5.00|", "sort --by amount:n", "id,amount|b,£5.00|a,£12.00|"),
        (WINDOWS_1252, "Name;Größe|b;20|a;3|", "sort --by Größe:n", "Name;Größe|a;3|b;20|"),
        (GBK, "城市,金额|北京,20|上海,3|", "sort --by 金额:n", "城市,金额|上海,3|北京,20|"),
        (SHIFT_JIS, "name,n|ヂ,2|ア,1|", "sort --header --by 1 -f -u", "name,n|ア,1|ヂ,2|"),
    ] {
        let saved = |text: &str| page.encode(&text.replace('|', "\r\n")).0.into_owned();
        desk.save("a.csv", saved(table));
        let (code, out, notes) = desk.piped(&format!("{command} a.csv"), b"");
        assert_eq!((code, out), (0, saved(expected)), "{command}: {notes}");
        assert!(notes.contains(&format!("guessed to be {}", page.name())), "{command}: {notes}");
    }

    desk.save("a.txt", b"Z\xfcrich\nBern\n");
    desk.says("job run grep --arg Zürich -i a.txt", 1, "--encoding windows-1252");
    desk.out("job run grep --arg Zürich -i a.txt --encoding cp1252 -o dataset:found");
    assert_eq!(desk.piped("dataset get found", b"").1, b"Z\xfcrich\n");
    desk.says("sort a.txt --encoding euc-jp", 1, "line 1 is not in EUC-JP");
    desk.save("a.csv", b"city,n\nZ\xfcrich,1\nBern,2\n");
    desk.out("dataset put b.csv a.csv");
    desk.out("sort b.csv --by city -o sorted");
    assert_eq!(desk.piped("dataset get sorted", b"").1, b"city,n\nBern,2\nZ\xfcrich,1\n");
    desk.says("job run frequency --arg city -i b.csv", 1, "--encoding windows-1252");
    desk.says("job run grep --arg Zürich --header -i b.csv", 1, "--encoding windows-1252");
    assert_eq!(desk.out("job run frequency --arg city -i b.csv --encoding cp1252"), "Bern\t1\nZürich\t1\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn text_with_tabs_is_a_table_if_a_column_is_named() {
    let (desk, _node) = machine_with_node().await;
    let [header, york, oslo, delhi] =
        ["id\tcity\tamount\r\n", "1\tNew York\t20\r\n", "2\tOslo\t3\r\n", "3\tNew Delhi\t100\r\n"];
    let (table, sorted) = ([header, york, oslo, delhi].concat(), [header, oslo, york, delhi].concat());
    desk.save("a.txt", &table);
    assert_eq!(desk.out("sort a.txt --by amount:n"), sorted);
    assert_eq!(desk.out("job run frequency --arg city -i a.txt"), "New Delhi\t1\nNew York\t1\nOslo\t1\n");
    assert_eq!(desk.out("job run top --arg 1 --arg amount -i a.txt"), [header, delhi].concat());
    desk.says("job run frequency --arg 2 -i a.txt", 1, "--as csv");
    let utf16 =
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    desk.save("a.txt", utf16(table));
    assert_eq!(desk.piped("sort a.txt --by amount:n", b"").1, utf16(sorted));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn dates_and_accounts_are_sorted_by_their_value() {
    let (desk, node) = machine_with_node().await;
    let ids = |line: &str| desk.out(line).lines().skip(1).map(|row| &row[..1]).collect::<String>();
    for (table, options) in [
        ("id,sum\nc,\" $1,200.00 \"\na,\" $(12,500.00)\"\nb, $5.00 \n", "sum:n"),
        ("id,sum\nc,\" $1,200.00 \"\na, $-   \nb, $5.00 \n", "sum:n"),
        ("id,day\nb,1/2/2024\na,2/1/2024\nc,3/2/2024\n", "day:d --date-order dmy"),
        ("id,day\nb,24/1/30\na,23/2/28\nc,24/2/1\n", "day:d --date-order ymd"),
        ("id;day\nb;31.12.2023\nc;05.01.2024\na;02.03.2022\n", "day:d"),
        ("id,day\nb,12/31/2023\nc,1/5/2024\na,3/2/2022\n", "day:d"),
    ] {
        desk.save("a.csv", table);
        assert_eq!(ids(&format!("sort a.csv --by {options}")), "abc", "{table}");
    }
    desk.says("sort a.csv --by day", 0, "`--by 2:d` sorts them by time");
    desk.says("sort a.csv --by day:n", 1, "takes a key as dates");
    desk.says("sort a.csv --by day --date-order mdy", 2, "--by day:d");

    desk.out("dataset put days.csv a.csv");
    desk.out("sort days.csv --by day:dr -o sorted");
    assert_eq!(ids("dataset get sorted"), "cba");
    // Nodes have made the keys: the command has written only the header, as a block of its own.
    assert_eq!(client_of(&node).dataset("sorted").info().await.unwrap().unwrap().summary.blocks, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_is_read_only_once_the_user_has_said_whether_it_has_a_header() {
    let (desk, _node) = machine_with_node().await;
    desk.save("people.csv", "name,city,age\nzoe,Rome,9\nann,Oslo,31\nbob,Bern,4\n");
    desk.save("tags.csv", "red;blue,2\nred;green,1\ngrey;white,3\n");
    for (line, option, expected) in [
        (
            "sort people.csv --as csv --by 3 --numeric",
            "--header",
            "name,city,age\nbob,Bern,4\nzoe,Rome,9\nann,Oslo,31\n",
        ),
        (
            "job run top --arg 1 --arg 3 --input people.csv --as csv",
            "--header",
            "name,city,age\nann,Oslo,31\n",
        ),
        ("job run count --input people.csv", "--header", "3\n"),
        ("sort tags.csv --as csv --by 2", "--no-header", "red;green,1\nred;blue,2\ngrey;white,3\n"),
        ("sort tags.csv", "--no-header", "grey;white,3\nred;blue,2\nred;green,1\n"),
    ] {
        desk.says(line, 1, "give --header if it names the columns, or --no-header");
        assert_eq!(desk.out(&format!("{line} {option}")), expected);
    }
    desk.says("sort tags.csv --by 2", 1, "name the separator with -t");
}
