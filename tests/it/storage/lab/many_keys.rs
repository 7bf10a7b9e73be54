//! How soon a node with many keys serves again, and what they cost.
//!
//! `ROUNDTABLE_LAB_KEYS=1000000` for a large test.

use std::time::Duration;

use crate::fixtures::lab::load::{FILLED_BYTES, filled_name};
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::{LIMIT, Lab, PORT, measured, now, say, setting, since, within};

const NODES: usize = 3;
/// From the start of a process until it serves, for each million keys.
const READY_LIMIT: Duration = Duration::from_secs(10);

#[test]
#[ignore = "long"]
fn a_node_with_many_keys_is_soon_back() {
    let keys: u32 =
        setting("ROUNDTABLE_LAB_KEYS").map_or(2_000, |keys| keys.parse().expect("a number of keys"));
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    lab.up_all_durable(0..NODES);
    lab.settled();
    let empty = lab.node(1).resident_kib();
    let begin = now();
    lab.fill(lab.client_hosts()[0], &lab.addresses(), keys);
    say(&format!("{keys} values of {FILLED_BYTES} bytes written in {:.1?}", since(begin)));
    let told = |lab: &mut Lab, what: &str| {
        let id = lab.id(1);
        let status = within(LIMIT, "a node tells how it is", || lab.json(1, &["status", &id]));
        let resident = lab.node(1).resident_kib();
        say(&format!(
            "{what}: {} keys, {} bytes of keys and values; on the disk {} bytes of log, {} of states; resident {} KiB, \
             empty {empty} KiB: {} bytes per key beyond that",
            status["keys"],
            status["bytes"],
            status["storage"]["log_bytes"],
            status["storage"]["snapshot_bytes"],
            resident,
            resident.saturating_sub(empty) * 1024 / u64::from(keys),
        ));
        // Followers learn a moment later than the client that the last writes are committed.
        status["keys"].as_u64().filter(|held| *held >= u64::from(keys))
    };
    within(LIMIT, "the node has all keys", || told(&mut lab, "before the restart"));

    lab.stop(1);
    lab.up_durable(1);
    let back = lab.ready(1);
    let address = format!("{}:{PORT}", address(1));
    let served = within(Duration::from_secs(600), "it serves", || {
        let read = lab.cli(1, &["get", &filled_name(keys - 1), "--server", &address, "--timeout", "1s"]);
        (read.code == Some(0)).then(|| since(lab.nodes[&1].started))
    });
    lab.settled();
    let in_place = since(lab.nodes[&1].started);
    say(&format!(
        "a node with {keys} keys: back {back:.2?} after its start, read from {served:.2?} after it, in its place {in_place:.2?} after it"
    ));
    within(LIMIT, "the node has all keys again", || told(&mut lab, "after the restart"));
    measured("start to serving", served, READY_LIMIT * keys.div_ceil(1_000_000));
}
