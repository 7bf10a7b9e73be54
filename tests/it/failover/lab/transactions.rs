//! A bank: clients move money between accounts of several partitions while nodes are killed and cut off. The total
//! never changes, no transfer is half there, and none that was acknowledged is lost.

use std::time::Duration;

use rand::RngExt as _;

use crate::fixtures::lab::faults::{Fault, seeded};
use crate::fixtures::lab::load::{Load, Work};
use crate::fixtures::lab::{Lab, rounds};

const NODES: usize = 3;

#[test]
#[ignore = "slow"]
fn transfers_are_whole_whatever_fails() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    let mut rng = seeded();
    lab.up_all_durable_with(0..NODES, &["--lan", "--open"]);
    lab.settled();
    let hosts = lab.client_hosts();
    let mut loads = hosts.map(|host| lab.load(host, &lab.addresses(), 4, Work::Bank));
    let mut go_on = || loads.iter_mut().for_each(|load| load.goes_on(20));
    for round in 0..rounds(3) {
        let node = rng.random_range(0..NODES);
        let lasts = Duration::from_millis(rng.random_range(200..3_000));
        match round % 4 {
            0 => lab.suffer_while(&Fault::Kill(node), |_| go_on()),
            1 => lab.suffer(&Fault::Cut(vec![node], lab.hosts_but(node)), lasts),
            2 => lab.suffer(&Fault::KillAll, Duration::ZERO),
            _ => lab.suffer(&Fault::random(&lab, &mut rng), lasts),
        };
        go_on();
        lab.settled();
    }
    loads.into_iter().for_each(Load::end);
}
