//! Two swarms of one name that both hold data: which one refuses writes and locks.

use std::sync::{Arc, Mutex};

use super::*;
use roundtable_core::hidden::Hidden;
use roundtable_core::sync::lock;
use roundtable_protocol::HELLO_INTERVAL;

/// Longer than nodes need to notice an outage, and than the last claims before it count.
const SETTLED: Duration = HELLO_INTERVAL.saturating_mul(9);

/// Two swarms that have not met yet.
struct Rivals {
    /// The members of the swarm that should go on serving, and those of the other one.
    winner: Vec<NodeId>,
    loser: Vec<NodeId>,
}

impl Scenario {
    /// `is_copy`: the second swarm was restored from a backup of the first.
    fn rivals_of(&mut self, sizes: [usize; 2], is_copy: bool) -> Rivals {
        let first = self.on_disks(sizes[0]);
        self.write_keys(&first, "first");
        let second = self.apart_from(&first, sizes[1]);
        let ids = [self.swarm_of(first[0]), self.swarm_of(second[0])];
        if is_copy {
            self.world.originals.insert(ids[1], ids[0]);
        }
        let is_older = (ids[1].date(), ids[1]) < (ids[0].date(), ids[0]);
        if sizes[1] > sizes[0] || (sizes[1] == sizes[0] && (is_copy || is_older)) {
            Rivals { winner: second, loser: first }
        } else {
            Rivals { winner: first, loser: second }
        }
    }

    /// Whether a node refuses a write because of a second swarm.
    fn yields(&mut self, node: NodeId) -> bool {
        let operation = Operation::Put { key: "probe".into(), value: "".into(), ttl_ms: None };
        let origin = Origin { session: SessionId(7), sequence: self.writes, settled_below: self.writes };
        self.writes += 1;
        let (swarm, partition) = (self.swarm_of(node), partition_of("probe"));
        let request = Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false };
        matches!(
            self.call(node, request),
            Some(Response::Refused(Refusal::BadRequest(why))) if why.contains("stop the other")
        )
    }

    fn yielding(&mut self, nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| self.yields(*node)).collect()
    }

    fn with_quorum(&mut self, nodes: &[NodeId]) -> Vec<NodeId> {
        let has_quorum = |node: &NodeId| self.world.reports(*node).is_some_and(|(view, _)| view.has_quorum());
        nodes.iter().copied().filter(has_quorum).collect()
    }

    fn assert_only_loser_yields(&mut self, Rivals { winner, loser }: &Rivals, what: &str) {
        assert_eq!((self.yielding(winner), &self.yielding(loser)), (Vec::new(), loser), "{what}");
        for node in winner.iter().chain(loser) {
            let is_ready = self.rivals(*node).iter().all(|rival| !rival.prevails);
            assert_eq!(is_ready, winner.contains(node), "{what}");
        }
    }

    /// Lets these nodes treat other swarms as version 0.2.0 does: they always report their swarm's size, and neither send
    /// nor receive claims. Returns the last size that each of them has heard from each node of another swarm.
    fn as_released(&mut self, released: &[NodeId], swarms: [&[NodeId]; 2]) -> HeardSizes {
        let mut sides = BTreeMap::new();
        for members in swarms {
            let side = (self.swarm_of(members[0]), u32::try_from(members.len()).unwrap());
            sides.extend(members.iter().map(|node| (*node, side)));
        }
        self.world.versions = released.iter().map(|node| (*node, "0.2.0")).collect();
        let heard = HeardSizes::default();
        let (released, noted) = (released.to_vec(), Arc::clone(&heard));
        self.world.rewrite = Some(Hidden(Box::new(move |from, to, message| {
            let Message::OtherSwarm { swarm, mut size, host } = message else { return Some(message) };
            if swarm == sides[&to].0 {
                return (!released.contains(&from) && !released.contains(&to)).then_some(message);
            }
            if released.contains(&from) && swarm == sides[&from].0 {
                size = sides[&from].1;
            }
            if released.contains(&to) {
                lock(&noted).insert((to, from), size);
            }
            Some(Message::OtherSwarm { swarm, size, host })
        })));
        heard
    }
}

/// By receiver and sender.
type HeardSizes = Arc<Mutex<BTreeMap<(NodeId, NodeId), u32>>>;

#[test]
#[ignore = "slow"]
fn of_two_swarms_with_a_quorum_exactly_one_yields_until_the_other_stops() {
    for (seed, sizes) in (0..).zip([[1, 1], [1, 2], [2, 1], [3, 3], [2, 3], [3, 2]]) {
        for is_copy in [false, true] {
            let mut scenario = Scenario::new(seed);
            let rivals = scenario.rivals_of(sizes, is_copy);
            scenario.world.heal();
            // These hear of the winner only from a member of their own swarm.
            scenario.cut(&rivals.loser[1..], &rivals.winner);
            scenario.run(3 * HELLO_INTERVAL);
            for _ in 0..20 {
                scenario.assert_only_loser_yields(&rivals, &format!("{sizes:?}, copy: {is_copy}"));
                scenario.run(HELLO_INTERVAL / 4);
            }
            for node in &rivals.winner {
                scenario.kill(*node);
            }
            scenario.run(4 * HELLO_INTERVAL);
            scenario.write_keys(&rivals.loser, "alone");
        }
    }
}

#[test]
#[ignore = "slow"]
fn after_any_outages_a_swarm_yields_only_to_one_with_a_quorum_and_never_both() {
    for seed in seeds(6) {
        let mut scenario = Scenario::new(seed);
        let sizes = [1 + scenario.index(3), 1 + scenario.index(3)];
        let rivals = scenario.rivals_of(sizes, seed % 2 == 0);
        let all = [&rivals.winner[..], &rivals.loser].concat();
        scenario.world.heal();
        for _ in 0..8 {
            scenario.disturb(&all);
            scenario.run(SETTLED);
            let [winner, loser] = [&rivals.winner, &rivals.loser].map(|nodes| scenario.with_quorum(nodes));
            assert_eq!(scenario.yielding(&winner), [], "seed {seed}");
            assert!(!winner.is_empty() || scenario.yielding(&loser).is_empty(), "seed {seed}");
        }
        scenario.world.heal();
        for node in all {
            scenario.resume(node);
        }
        scenario.run(SETTLED);
        scenario.assert_only_loser_yields(&rivals, &format!("seed {seed}"));
    }
}

#[test]
#[ignore = "slow"]
fn a_forgotten_machine_of_a_former_swarm_never_stops_the_swarm_in_use() {
    for seed in seeds(3) {
        let mut scenario = Scenario::new(seed);
        let Rivals { winner: former, loser: in_use } = scenario.rivals_of([3, 3], false);
        for node in &former {
            scenario.world.crash(*node, true);
        }
        scenario.world.heal();
        scenario.resume(former[0]);
        let until = scenario.now() + SETTLED;
        while scenario.now() < until {
            assert_eq!(scenario.yielding(&in_use), [], "seed {seed}");
            assert!(scenario.rivals(in_use[0]).iter().all(|rival| !rival.prevails), "seed {seed}");
            scenario.run(HELLO_INTERVAL / 10);
        }
        assert_eq!(scenario.rivals(in_use[0]).len(), 1, "seed {seed}: it reports the machine");
    }
}

#[test]
#[ignore = "slow"]
fn a_member_without_data_claims_no_quorum_that_its_swarm_has_lost() {
    let mut scenario = Scenario::new(1);
    let former = scenario.original();
    let in_use = scenario.apart_from(&former, 1);
    scenario.world.heal();
    scenario.run(SETTLED);
    assert_eq!(scenario.yielding(&in_use), in_use);
    // They hand all partitions to the last node, which the member without data then takes for their leader.
    scenario.stop(former[1]);
    scenario.stop(former[2]);
    scenario.run(SETTLED);
    assert!(scenario.protocol(former[0]).replicas().iter().all(|replica| !replica.has_quorum));
    assert_eq!(scenario.yielding(&in_use), []);
}

#[test]
#[ignore = "slow"]
fn of_an_original_its_copy_and_a_third_swarm_one_serves() {
    let mut scenario = Scenario::new(1);
    let Rivals { winner: original, loser: third } = scenario.rivals_of([1, 1], false);
    let copy = scenario.apart_from(&[original[0], third[0]], 1);
    scenario.world.originals.insert(scenario.swarm_of(copy[0]), scenario.swarm_of(original[0]));
    scenario.world.heal();
    scenario.run(SETTLED);
    assert_eq!(scenario.yielding(&[original[0], third[0], copy[0]]).len(), 2);
}

#[test]
#[ignore = "slow"]
fn with_nodes_of_the_last_release_two_swarms_never_both_refuse() {
    // Each bit says whether a node runs that release. Only a tie has another winner there.
    let kinds = |versions| [(versions, false, false), (versions, true, false), (versions, true, true)];
    for (versions, is_copy, is_paired) in (0..16).flat_map(kinds) {
        let mut scenario = Scenario::new(versions);
        let Rivals { winner, loser } = scenario.rivals_of([2, 2], is_copy);
        let all = (0..).zip(winner.iter().chain(&loser));
        let released: Vec<NodeId> =
            all.filter(|(bit, _)| versions >> bit & 1 == 1).map(|(_, it)| *it).collect();
        let heard = scenario.as_released(&released, [&winner, &loser]);
        scenario.world.heal();
        if is_paired {
            // Each node then hears from only one node of the other swarm.
            scenario.cut(&winner[..1], &loser[1..]);
            scenario.cut(&winner[1..], &loser[..1]);
        }
        scenario.run(SETTLED);
        let refuses = [(&winner, &loser), (&loser, &winner)].map(|(own, other)| {
            let [ours, theirs] = [own, other].map(|nodes| scenario.swarm_of(nodes[0]));
            let is_younger = (theirs.date(), theirs) < (ours.date(), ours);
            let is_outranked = lock(&heard).iter().any(|((to, _), size)| own.contains(to) && *size >= 2);
            (is_younger && is_outranked) || !scenario.yielding(own).is_empty()
        });
        assert_ne!(refuses, [true, true], "versions {versions:04b}, copy: {is_copy}, paired: {is_paired}");
        assert!(versions != 0 || refuses == [false, true], "copy: {is_copy}, paired: {is_paired}");
    }
}
