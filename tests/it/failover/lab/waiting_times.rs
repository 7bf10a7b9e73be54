//! How long clients wait after each kind of fault: the longest write of all that were in flight
//! then or began within the next seconds, on 160 keys that all nodes lead. Durable nodes, so that each comes back.
//!
//! `ROUNDTABLE_LAB_ROUNDS` sets how often each kind of fault strikes; the test prints one table at the end.

use std::time::Duration;

use crate::fixtures::lab::faults::{Fault, pass};
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{Load, Work};
use crate::fixtures::lab::{Lab, now, rounds, say};

const NODES: usize = 5;
const CLIENTS: usize = 8;
/// How long a node is paused or cut off.
const LASTS: Duration = Duration::from_secs(4);
/// Writes that begin later than this after a fault do not count towards it.
const WINDOW: Duration = Duration::from_secs(3);
/// Operations between two faults.
const SOME: usize = 500;

/// The rows of the table. A node leads a fifth of all partitions, and the cut spares its clients.
fn faults(node: usize) -> [(&'static str, Fault); 4] {
    let others = (0..NODES).filter(|other| *other != node).collect();
    [
        ("Killed", Fault::Kill(node)),
        ("CutOff", Fault::Cut(vec![node], others)),
        ("Paused", Fault::Pause(node)),
        ("Restarted", Fault::Stop(node)),
    ]
}

#[test]
#[ignore = "long"]
fn how_long_clients_wait_after_each_fault() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    lab.up_all_durable_with(0..NODES, &["--lan", "--open"]);
    lab.settled();
    let [one, other] = lab.client_hosts();
    let mut loads = [one, other].map(|host| lab.load(host, &lab.addresses(), CLIENTS, Work::Mixed));
    let mut struck = Vec::new();
    for round in 0..rounds(1) {
        for row in 0..faults(0).len() {
            lab.settled();
            for load in &mut loads {
                load.goes_on(SOME);
            }
            let (name, fault) = &faults((round + struck.len()) % NODES)[row];
            struck.push((*name, now()));
            // In a rolling restart, the node comes back at once.
            let lasts = if matches!(fault, Fault::Stop(_)) { Duration::ZERO } else { LASTS };
            let dropped = lab.suffer(fault, lasts);
            assert!(dropped > 0 || !matches!(fault, Fault::Cut(..)), "nothing went where the cut was");
            pass(LASTS.saturating_sub(lasts));
        }
    }
    lab.settled();
    for load in &mut loads {
        load.goes_on(SOME);
    }
    let history = History::of(loads.into_iter().flat_map(Load::stop));
    say(&format!("{} operations, {}/s; errors {:?}", history.len(), history.rate(), history.errors()));
    say(
        "fault       count     p50     p90     p99     max  (s until every write of the moment was acknowledged)",
    );
    for (name, _) in faults(0) {
        let of_it = struck.iter().filter(|(kind, _)| *kind == name);
        let mut waits: Vec<f64> =
            of_it.map(|(_, at)| history.longest_write(*at, *at + WINDOW).as_secs_f64()).collect();
        waits.sort_by(f64::total_cmp);
        let at = |percent: usize| waits[(waits.len() * percent).div_ceil(100).max(1) - 1];
        say(&format!(
            "{name:<10} {:>6} {:>7.3} {:>7.3} {:>7.3} {:>7.3}",
            waits.len(),
            at(50),
            at(90),
            at(99),
            at(100)
        ));
    }
    let at_the_end = lab.each_key(one, &lab.addresses(), Work::ReadEachOnce);
    history.assert_correct(&at_the_end);
}
