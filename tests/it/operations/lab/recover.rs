//! `recover --force` on a node that has missed a growth.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use crate::fixtures::lab::{LIMIT, Lab, within};

const FLAGS: [&str; 6] = ["--partitions", "8", "--replace-after", "1s", "--redis", "127.0.0.1:0"];
const NAMES: usize = 64;

/// Sends Redis commands whose answers are single lines.
fn ask(address: &str, count: usize, command: impl Fn(usize) -> String) -> Vec<String> {
    let stream = TcpStream::connect(address).expect("a connection");
    let mut answers = BufReader::new(&stream).lines();
    let each = (0..count).map(|number| {
        (&stream).write_all(format!("{}\r\n", command(number)).as_bytes()).expect("it reads");
        answers.next().expect("an answer").expect("a line")
    });
    each.collect()
}

#[test]
#[ignore = "slow"]
fn a_node_that_missed_a_growth_keeps_its_writes_and_locks_when_the_others_return() {
    let mut lab = Lab::this_machine();
    lab.up_all_durable_with(0..3, &FLAGS);
    lab.settled();
    lab.writes_and_reads(0, "old");
    lab.kill(2);
    lab.up_durable_with(3, &FLAGS);
    lab.settled();
    lab.output_of(0, &["grow"]);
    lab.settled();
    lab.kill_all();

    lab.up_durable_with(2, &[&FLAGS[..], &["--redis-timeout", "60s"]].concat());
    lab.ready(2);
    lab.output_of(0, &["recover", "--force", "--skip-lock-delay"]);
    let line = lab.says(2, "Redis clients connect to");
    let address = line.rsplit(' ').next().expect("an address");
    // With so many keys, the old children are back before the recovered partitions have split.
    let ballast = |batch| (0..1000).fold("MSET".to_owned(), |text, key| text + &format!(" {batch}.{key} x"));
    assert_eq!(ask(address, 200, ballast), ["+OK"; 200]);
    assert_eq!(ask(address, NAMES, |name| format!("INCR count{name}")), [":1"; NAMES]);
    let tokens = ask(address, NAMES, |name| format!("RT.LOCK lock{name} first PX 600000"));
    assert!(tokens.iter().all(|token| token.starts_with(':')), "{tokens:?}");

    for node in [0, 1, 3] {
        lab.up_durable_with(node, &FLAGS);
    }
    lab.settled();
    within(LIMIT, "all partitions serve", || {
        lab.json(0, &["members"])
            .filter(|it| it["partitions"] == 16 && it["any_one_node"]["may_stop"] == true)
    });
    assert_eq!(ask(address, NAMES, |name| format!("INCR count{name}")), [":2"; NAMES]);
    assert_eq!(ask(address, NAMES, |name| format!("RT.LOCK lock{name} second")), ["$-1"; NAMES]);
}
