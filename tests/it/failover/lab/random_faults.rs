//! Random faults, one after the other: what clients see is linearizable, and no acknowledged write
//! is lost.
//!
//! Data is in memory, and the clocks of the nodes are up to a year apart.

use std::time::Duration;

use rand::RngExt;

use crate::fixtures::lab::faults::{Fault, seeded};
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{Load, Work};
use crate::fixtures::lab::{LIMIT, Lab, has_time_namespaces, rounds, say};

const NODES: usize = 5;
/// A crashed node is replaced at once, so that the next one may crash.
const FLAGS: [&str; 4] = ["--lan", "--open", "--replace-after", "1s"];

#[test]
#[ignore = "slow"]
fn random_faults_lose_nothing_and_all_is_linearizable() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    let mut rng = seeded();
    if has_time_namespaces() {
        // The clock of a process cannot be set from outside, but it may have started at any time.
        lab.clocks = (0..NODES).map(|node| (node, rng.random_range(0..365 * 86_400))).collect();
    } else {
        say("this kernel has no time namespaces: all clocks are one");
    }
    lab.up_all(0..NODES, &FLAGS);
    lab.settled();
    let hosts = lab.client_hosts();
    let mut loads = hosts.map(|host| lab.load(host, &lab.addresses(), 8, Work::Mixed));
    for _ in 0..rounds(4) {
        let lasts = Duration::from_millis(rng.random_range(200..4_000));
        lab.suffer(&Fault::random(&lab, &mut rng), lasts);
        // Sometimes the next fault follows at once.
        if rng.random_bool(0.5) {
            lab.agreed(LIMIT);
        }
    }
    lab.settled();
    for load in &mut loads {
        load.goes_on(500);
    }
    let history = History::of(loads.into_iter().flat_map(Load::stop));
    say(&format!("{} operations, {}/s; errors {:?}", history.len(), history.rate(), history.errors()));
    let at_the_end = lab.each_key(hosts[0], &lab.addresses(), Work::ReadEachOnce);
    history.assert_correct(&at_the_end);
}
