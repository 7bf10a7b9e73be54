//! Nodes are killed again and again, one or all at once, and restart from their disks: no acknowledged write
//! is lost, none is applied twice, and no replica moves.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use crate::fixtures::lab::durable::Standing;
use crate::fixtures::lab::faults::{pass, seeded};
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::Work;
use crate::fixtures::lab::{Lab, now, rounds, say, since};

const NODES: usize = 3;
const WRITERS: usize = 16;
/// After this many kills, the test checks the idle swarm, and starts new clients.
const KILLS_IN_A_ROW: usize = 10;
/// Operations that must return before the next kill.
const SOME: usize = 400;

#[test]
#[ignore = "slow"]
fn nodes_killed_at_any_moment_lose_nothing() {
    let mut rng = seeded();
    let Some(mut lab) = Lab::durable_swarm(NODES) else { return };
    let standing = Standing::of(&mut lab);
    let host = lab.client_hosts()[0];
    let kills = rounds(5);
    let (mut history, mut of_all) = (History::default(), 0);
    let begin = now();
    for part in (0..kills).step_by(KILLS_IN_A_ROW) {
        let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
        for kill in part..kills.min(part + KILLS_IN_A_ROW) {
            load.goes_on(SOME);
            pass(Duration::from_millis(rng.random_range(0..400)));
            // A short test includes both kinds as well.
            if kill % 4 == 2 || rng.random_ratio(1, 8) {
                of_all += 1;
                everybody(&mut lab, &mut rng);
            } else {
                one(&mut lab, &standing, &mut rng);
            }
            // Sometimes the next kill comes before this node has recovered.
            if rng.random_bool(0.5) {
                lab.settled();
            }
        }
        standing.assert_unchanged(&mut lab);
        load.goes_on(SOME);
        history.add(load.stop());
        say(&format!("{} of {kills} kills, {} operations", kills.min(part + KILLS_IN_A_ROW), history.len()));
    }
    let mut at_the_end = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_nothing_lost(&at_the_end);
    // The disks hold everything that the memory of the nodes holds.
    everybody(&mut lab, &mut rng);
    standing.assert_unchanged(&mut lab);
    let from_disk = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_nothing_lost(&from_disk);
    at_the_end.extend(from_disk);
    say(&format!(
        "{kills} kills, {of_all} of them of all nodes, in {:.0?}: {} operations, {} acknowledged writes, {}/s; \
         records that were cut off {}; errors {:?}",
        since(begin),
        history.len(),
        history.acknowledged(),
        history.rate(),
        lab.heard("was not finished and is cut off"),
        history.errors(),
    ));
    history.assert_linearizable(&at_the_end);
}

/// Kills a node and restarts it after a while; no other node replaces it meanwhile.
fn one(lab: &mut Lab, standing: &Standing, rng: &mut StdRng) {
    let victim = rng.random_range(0..NODES);
    lab.kill(victim);
    pass(Duration::from_millis(rng.random_range(0..1_500)));
    for ((node, partition), voters) in lab.places() {
        assert_eq!(voters, standing.places[&(node, partition)], "partition {partition} moved");
    }
    lab.up_durable(victim);
    lab.ready(victim);
}

/// Kills all nodes at once and starts them in random order.
fn everybody(lab: &mut Lab, rng: &mut StdRng) {
    lab.kill_all();
    let mut order: Vec<usize> = (0..NODES).collect();
    order.shuffle(rng);
    for node in order {
        pass(Duration::from_millis(rng.random_range(0..400)));
        lab.up_durable(node);
    }
    for node in 0..NODES {
        lab.ready(node);
    }
}
