//! One node of three fails: the others go on, and the reports say what is true.

use std::time::Duration;

use super::{Scenario, for_seeds, keys};
use roundtable_client::health::may_stop::{MayStop, Obstacle};
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::time::Timestamp;
use roundtable_protocol::NodeEvent;

const SECOND: Duration = Duration::from_secs(1);

impl Scenario {
    /// Three durable nodes with some keys.
    fn three(&mut self) -> [NodeId; 3] {
        let nodes = [(); 3].map(|()| self.start_durable());
        self.settle();
        self.write_all(&nodes, "first");
        nodes
    }

    /// Writes and reads keys of all partitions.
    pub(super) fn write_all(&mut self, via: &[NodeId], value: &str) {
        for key in keys(60) {
            self.put(via, &key, value);
            assert_eq!(self.get(via, &key).as_deref(), Some(value), "seed {}", self.seed);
        }
    }

    fn may_stop(&self, node: NodeId) -> MayStop {
        self.world.health(node).unwrap().node
    }

    fn leads(&self, node: NodeId) -> usize {
        self.protocol(node).replicas().iter().filter(|replica| replica.leader == Some(node)).count()
    }
}

#[test]
#[ignore = "slow"]
fn a_node_that_was_replaced_by_none_takes_its_place_again() {
    for_seeds(|scenario| {
        let [a, b, c] = scenario.three();
        scenario.world.crash(c, true);
        scenario.run(60 * SECOND);
        scenario.write_all(&[a, b], "second");
        scenario.world.crash(b, true);
        scenario.world.restart_in(c, SECOND);
        scenario.run(5 * SECOND);
        assert_eq!(scenario.get(&[c], "key0").as_deref(), Some("second"));
        scenario.write_all(&[a, c], "third");
    });
}

#[test]
#[ignore = "long"]
fn a_dead_voter_is_named_for_as_long_as_it_votes() {
    let mut scenario = Scenario::new(1);
    let [a, b, c] = scenario.three();
    scenario.world.crash(c, true);
    scenario.run(3700 * SECOND);
    let seen = |scenario: &Scenario| {
        let (view, _) = scenario.world.reports(a).unwrap();
        view.members.into_iter().find(|member| member.node == c)
    };
    let dead = seen(&scenario).expect("it votes");
    assert!(dead.state == MemberState::Dead && dead.since_ms > Some(3_600_000), "{dead:?}");
    scenario.world.crash(b, false);
    scenario.world.restart_in(b, SECOND);
    scenario.start_durable();
    scenario.run(40 * SECOND);
    scenario.settle();
    assert_eq!(seen(&scenario), None);
}

#[test]
#[ignore = "slow"]
fn a_dead_node_leads_nothing() {
    let mut scenario = Scenario::new(1);
    let nodes = scenario.swarm(6);
    for node in &nodes[3..] {
        scenario.kill(*node);
    }
    scenario.run(10 * SECOND);
    let (view, _) = scenario.world.reports(nodes[0]).unwrap();
    assert!(view.leaders.iter().flatten().all(|leader| nodes[..3].contains(leader)), "{:?}", view.leaders);
}

#[test]
#[ignore = "slow"]
fn others_lead_within_3_s_of_the_first_write_that_meets_a_hanging_disk() {
    for_seeds(|scenario| {
        let [a, b, c] = scenario.three();
        scenario.run(5 * SECOND);
        assert_eq!(scenario.may_stop(a), MayStop::Any(1));
        scenario.world.stall(c, Timestamp::ZERO + 10_000 * SECOND);
        scenario.run(5 * SECOND);
        assert!(scenario.leads(c) > 0, "an idle node leaves its disk alone");
        let written = scenario.world.now;
        scenario.put(&[a], "key0", "meets the disk");
        scenario.run((3 * SECOND).checked_sub(scenario.world.now.since(written)).expect("in time"));
        assert_eq!(scenario.leads(c), 0, "seed {}", scenario.seed);
        assert_eq!(scenario.world.events[&c].last(), Some(&NodeEvent::StorageHangs));
        assert_eq!(scenario.may_stop(a), MayStop::Needed(Obstacle::Disks(name(c))));
        scenario.write_all(&[c], "second");
        scenario.run(30 * SECOND);
        scenario.write_all(&[a, b, c], "third");

        scenario.world.mend_disk(c);
        scenario.settle();
        assert_eq!(scenario.world.events[&c].last(), Some(&NodeEvent::StorageAnswers));
        assert_eq!(scenario.may_stop(a), MayStop::Any(1));
    });
}

#[test]
#[ignore = "slow"]
fn a_write_that_meets_a_hanging_disk_succeeds_within_its_deadline() {
    for_seeds(|scenario| {
        let [a, b, c] = scenario.three();
        scenario.world.stall(c, Timestamp::ZERO + 10_000 * SECOND);
        scenario.write_all(&[a, b, c], "second");
    });
}

#[test]
#[ignore = "slow"]
fn a_node_that_starts_from_an_old_copy_gets_new_replicas() {
    for_seeds(|scenario| {
        let [a, b, c] = scenario.three();
        let copy = scenario.world.stored(c).clone();
        scenario.write_all(&[a, b, c], "second");
        scenario.run(SECOND);
        scenario.world.crash(c, false);
        *scenario.world.stored(c) = copy;
        scenario.world.restart_in(c, SECOND);
        scenario.run(15 * SECOND);
        assert_eq!(scenario.may_stop(a), MayStop::Any(1), "{}", scenario.world.groups());
        scenario.world.crash(b, false);
        assert_eq!(scenario.get(&[c], "key0").as_deref(), Some("second"));
        scenario.write_all(&[a, c], "third");
    });
}
