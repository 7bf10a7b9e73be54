//! The network is cut, heals, or passes one way only; a node is paused and continues.

use std::collections::BTreeSet;
use std::time::Duration;

use roundtable::NodeId;
use roundtable_ring::{DEFAULT_REPLICAS, PartitionCount, Ring};

use crate::fixtures::checker::Ret;
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{KEYS, Seen, Work, is_deleted, key_name};
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::{LIMIT, Lab, PORT, measured, now, say, since, within};

const NODES: usize = 5;
const SOME: usize = 1_000;
/// From a cut until the side with a majority of a key's replicas serves it.
const SERVES_LIMIT: Duration = Duration::from_secs(5);
/// Longest time until the other side refuses a request: the clients' deadline.
const REFUSES_LIMIT: Duration = Duration::from_secs(5);
/// From the heal until all nodes agree on the membership.
const HEAL_LIMIT: Duration = Duration::from_secs(10);
/// How long a node is paused.
const PAUSE: Duration = Duration::from_secs(5);

/// For each key, how many of its replicas are on these nodes.
fn replicas_on(lab: &mut Lab, nodes: &[usize]) -> Vec<usize> {
    let view = lab.members(nodes[0]).expect("it answers");
    let members = view.members.iter().filter(|(_, member)| member.on_ring);
    let members = members.map(|(id, member)| (id.parse::<NodeId>().expect("an id"), member.weight));
    let partitions = PartitionCount::new(roundtable_node::DEFAULT_PARTITIONS).expect("a number");
    let ring = Ring::new(members, partitions, DEFAULT_REPLICAS);
    let side: BTreeSet<NodeId> = nodes.iter().map(|&node| lab.id(node).parse().expect("an id")).collect();
    let on_side = |key: u32| {
        let replicas = ring.replicas(ring.partition_of(key_name(key).as_bytes()));
        replicas.iter().filter(|node| side.contains(node)).count()
    };
    (0..KEYS).map(on_side).collect()
}

fn addresses(nodes: &[usize]) -> Vec<String> {
    nodes.iter().map(|&node| format!("{}:{}", address(node), PORT)).collect()
}

#[test]
#[ignore = "slow"]
fn each_side_of_a_cut_serves_what_it_has_a_majority_of() {
    let Some(mut lab) = Lab::open_swarm(NODES, NODES) else { return };
    let (few, many) = ([0, 1], [2, 3, 4]);
    let [with_few, with_many] = lab.client_hosts();
    let on_many = replicas_on(&mut lab, &many);
    let mut history = History::of(lab.each_key(with_many, &lab.addresses(), Work::WriteEachOnce));
    let mut loads = [
        lab.load(with_few, &addresses(&few), 8, Work::Mixed),
        lab.load(with_many, &addresses(&many), 8, Work::Mixed),
    ];
    for load in &mut loads {
        load.goes_on(SOME);
    }

    let cut = now();
    lab.cut(&[&few[..], &[with_few]].concat(), &[&many[..], &[with_many]].concat());
    let (at_few, at_many) = std::thread::scope(|scope| {
        let lab = &lab;
        let write = |host, join: Vec<String>| lab.each_key_or_timeout(host, &join, Work::WriteEachOnce);
        let few = scope.spawn(move || write(with_few, addresses(&few)));
        let many = scope.spawn(move || write(with_many, addresses(&many)));
        (few.join().expect("probed"), many.join().expect("probed"))
    });
    let refused = |seen: &&Seen| on_many[seen.key as usize] >= 2;
    let no_quorum = |seen: &Seen| seen.result.as_ref().is_err_and(|trouble| trouble.no_quorum);
    let later = within(LIMIT, "the two know that they are alone", || {
        let later = lab.each_key_or_refusal(with_few, &addresses(&few), Work::WriteEachOnce);
        history.add(later.clone());
        later.iter().filter(refused).all(no_quorum).then_some(later)
    });
    let stale = lab.each_key(with_few, &addresses(&few), Work::ReadEachOnceStale);

    let mut slowest = [Duration::ZERO; 2];
    let mut served = [0; 2];
    for (side, probe) in [(0, &at_few), (1, &at_many)] {
        for seen in probe {
            if (on_many[seen.key as usize] >= 2) == (side == 1) {
                assert!(seen.result.is_ok(), "side {side} has a majority: {seen:?}");
                slowest[side] = slowest[side].max(seen.returned.saturating_sub(cut));
                served[side] += 1;
            } else {
                assert!(seen.result.is_err(), "side {side} has no majority: {seen:?}");
            }
        }
    }
    // A write that a leader here accepted before it knew of the cut may still be applied after the heal.
    let at_once = at_few.iter().filter(refused).filter(|seen| no_quorum(seen)).count();
    say(&format!("of {} keys refused by the two, {at_once} were refused for good at once", served[1]));
    say(&format!("of {KEYS} keys the two serve {}, the three serve {}", served[0], served[1]));
    measured("the three serve what they have a majority of, after", slowest[1], SERVES_LIMIT);
    let refusals = later.iter().filter(refused).map(Seen::took);
    measured("the two refuse the rest within", refusals.max().unwrap_or_default(), REFUSES_LIMIT);
    let mut read = 0;
    for seen in &stale {
        // Where the two have no replica, they cannot answer.
        if on_many[seen.key as usize] < DEFAULT_REPLICAS {
            let answered =
                matches!(&seen.result, Ok(Ret::Entry(entry)) if entry.is_some() || is_deleted(seen.key));
            assert!(answered, "stale read: {seen:?}");
            read += 1;
        }
    }
    say(&format!("the two serve stale reads of all {read} keys that they have a replica of"));
    // The user sees the exit code, within the deadline.
    let key = (0..KEYS).find(|&key| on_many[key as usize] >= 2).expect("most keys");
    let said = lab.cli(0, &["put", &key_name(key), "x", "--timeout", "5s"]);
    assert_eq!(said.code, Some(5), "{said:?}");
    say(&format!("`put` on the smaller side after {:.2?}: {}", said.took, said.err.trim()));

    for load in &mut loads {
        load.goes_on(1);
    }
    lab.heal();
    let healed = now();
    lab.agreed(LIMIT);
    measured("one view of the membership after the heal", since(healed), HEAL_LIMIT);
    for load in &mut loads {
        load.goes_on(SOME);
    }
    for load in loads {
        history.add(load.stop());
    }
    history.add(at_few);
    history.add(at_many);
    say(&format!("{} operations, {}/s; errors {:?}", history.len(), history.rate(), history.errors()));
    end(&lab, with_many, &history);
}

/// Checks that no acknowledged write is lost, and that everything was linearizable.
fn end(lab: &Lab, host: usize, history: &History) {
    let at_the_end = within(LIMIT, "every key can be read", || {
        let read = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
        read.iter().all(|seen| seen.result.is_ok()).then_some(read)
    });
    history.assert_correct(&at_the_end);
}

#[test]
#[ignore = "slow"]
fn a_network_that_passes_one_way_only_does_no_harm() {
    let Some(mut lab) = Lab::open_swarm(NODES, NODES) else { return };
    let host = lab.client_hosts()[1];
    let mut load = lab.load(host, &lab.addresses(), 16, Work::Mixed);
    load.goes_on(SOME);
    let cut = now();
    lab.cut_one_way(&[0, 1], &[2, 3, 4]);
    within(LIMIT, "some time passes", || (since(cut) > PAUSE).then_some(()));
    load.goes_on(1);
    lab.heal();
    let healed = now();
    lab.agreed(LIMIT);
    measured("one view of the membership after the heal", since(healed), HEAL_LIMIT);
    load.goes_on(SOME);
    let history = History::of(load.stop());
    let (longest, which) = history.slowest_since(cut);
    say(&format!(
        "{} operations, {}/s, the longest {longest:.2?} ({which}); errors {:?}",
        history.len(),
        history.rate(),
        history.errors()
    ));
    end(&lab, host, &history);
}

#[test]
#[ignore = "slow"]
fn a_paused_leader_answers_no_stale_read() {
    let Some(mut lab) = Lab::open_swarm(3, 3) else { return };
    let [host, other] = lab.client_hosts();
    let all = lab.addresses();
    let mut load = lab.load(host, &all, 16, Work::Mixed);
    // Readers that know only the node that will be paused: their requests wait in its queues.
    let mut readers = lab.load(other, &addresses(&[0]), 16, Work::Reads);
    load.goes_on(SOME);
    readers.goes_on(SOME);
    let paused = now();
    lab.pause(0);
    within(LIMIT, "some time passes", || (since(paused) > PAUSE).then_some(()));
    lab.resume(0);
    load.goes_on(SOME);
    readers.goes_on(SOME);
    lab.agreed(LIMIT);
    let mut history = History::of(load.stop());
    let (pause, _) = history.longest_pause(paused, SERVES_LIMIT);
    measured("the longest that a key took no write", pause, SERVES_LIMIT);
    history.assert_no_error();
    history.add(readers.stop());
    let (longest, which) = history.slowest_since(paused);
    say(&format!(
        "{} operations, the longest {longest:.2?} ({which}); errors of readers {:?}",
        history.len(),
        history.errors()
    ));
    end(&lab, host, &history);
}

#[test]
#[ignore = "long"]
fn both_sides_of_a_cut_name_what_is_out_of_reach() {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    for node in 0..NODES {
        lab.up_with(node, &["--lan", "--open"]);
    }
    lab.settled();
    let alone = lab.id(0);
    lab.cut(&[0], &[1, 2, 3, 4]);
    lab.says(0, "this node is cut off from them");
    let output = lab.node(0).output();
    assert!(!output.contains("begin with nothing"), "{output}");
    let members = lab.cli(0, &["members"]).out;
    assert!(members.starts_with("reads and writes fail") && !members.contains("level"), "{members}");

    within(LIMIT, "it is dead", || (lab.members(1)?.members.get(&alone)?.state == "dead").then_some(()));
    for command in ["leave", "stop", "status"] {
        let said = lab.cli(1, &[command, &alone]);
        assert_eq!(said.code, Some(6), "{said:?}");
        assert!(said.err.contains("does not respond, so nothing was changed"), "{said:?}");
    }
}
