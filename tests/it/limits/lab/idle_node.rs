//! The memory of an idle node, and the time until it is ready.

use std::time::Duration;

use crate::fixtures::lab::{Lab, measured, say};

/// What an idle node has allocated. Its program doesn't count: that is much larger in a debug build.
const MEMORY_LIMIT_KIB: u64 = 40 * 1024;
/// From the start of a node that joins until it is a member.
const READY_LIMIT: Duration = Duration::from_secs(1);

#[test]
#[ignore = "slow"]
fn an_idle_node_is_small() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up_ready(0, &["--lan", "--open"]);
    for node in [1, 2] {
        lab.up(node, &["--lan", "--open"]);
        let ready = lab.ready(node);
        measured(&format!("node {node}: start to ready, joining"), ready, READY_LIMIT);
    }
    lab.settled();
    for node in 0..3 {
        let allocated = lab.node(node).allocated_kib();
        say(&format!("node {node}: {allocated} KiB allocated (limit {MEMORY_LIMIT_KIB})"));
        assert!(allocated <= MEMORY_LIMIT_KIB, "{allocated} KiB allocated");
    }
}
