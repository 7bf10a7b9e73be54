//! Reported deaths, refused connections, and news of a joiner.

use super::*;
use roundtable_core::mutation::{Mutation, finds};

impl Swarm {
    /// How often one of the nodes from `first` on has declared another of them dead.
    fn deaths_from(&self, first: usize) -> usize {
        let seen = self.changes.iter().filter(|(_, at, _)| *at >= first).map(|(_, _, change)| &change.member);
        seen.filter(|it| it.state == MemberState::Dead && self.ids[first..].contains(&it.node)).count()
    }

    /// Node 0 loses its link with node 1, which refuses these nodes.
    fn refuse(&mut self, witnesses: &[usize]) {
        let (now, ids) = (self.now, self.ids.clone());
        self.node(0).link_down(ids[1], now);
        for witness in witnesses {
            assert!(self.node(0).refused(ids[*witness], ids[1], now));
        }
    }
}

/// A swarm that has only the links between neighbours.
fn sparse(count: usize) -> Swarm {
    let mut swarm = settled(count, 1);
    let (now, ids) = (swarm.now, swarm.ids.clone());
    for (at, id) in ids.iter().enumerate() {
        swarm.node(at).set_level(roundtable_core::level::Level::LATEST, now);
        let near = neighbours(*id, ids.iter().copied());
        ids.iter().filter(|id| !near.contains(id)).for_each(|id| swarm.node(at).link_down(*id, now));
    }
    swarm
}

#[test]
fn a_member_that_returns_makes_no_other_one_look_dead() {
    for away in [7, 40] {
        finds(Mutation::ReportedDeathBelieved, || {
            let mut swarm = settled(6, 1);
            swarm.regroup(|index| usize::from(index == 0));
            swarm.run(secs(away));
            // One link is back long before the others.
            swarm.group[0] = 0;
            swarm.link(0, 1);
            swarm.run(secs(1));
            (2..6).for_each(|other| swarm.link(0, other));
            swarm.run(secs(10));
            assert!(swarm.agree());
            assert_eq!(swarm.deaths_from(1), 0);
        });
    }
}

#[test]
fn a_true_report_reaches_members_without_a_link_in_time() {
    let mut swarm = sparse(20);
    swarm.kill(1);
    swarm.time_until(secs(6), "dead for all", |swarm| swarm.all_see(1, MemberState::Dead));
}

#[test]
fn refusals_shorten_a_suspicion_if_this_node_and_another_have_seen_them() {
    use MemberState::{Dead, Suspect};
    for (witnesses, expected) in [([0, 2], Dead), ([0, 0], Suspect), ([2, 3], Suspect)] {
        let mut swarm = settled(4, 1);
        swarm.nodes[1] = None;
        swarm.refuse(&witnesses);
        swarm.run(secs(1));
        assert_eq!(swarm.state(0, 1), Some(expected), "{witnesses:?}");
    }
}

#[test]
fn a_living_member_refutes_refusals() {
    let mut swarm = settled(4, 1);
    swarm.severed = Some((0, 1));
    swarm.refuse(&[0, 2]);
    swarm.run(secs(10));
    assert_eq!(swarm.deaths_from(0), 0);
}

#[test]
fn all_hear_of_a_joiner_within_two_messages() {
    let mut swarm = settled(15, 1);
    let joiner = swarm.start();
    swarm.events.retain(|_, event| !matches!(event, Event::LinkUp(..)));
    swarm.at(Duration::ZERO, Event::LinkUp(joiner, 0));
    swarm.time_until(Duration::from_millis(40), "joined", |swarm| swarm.all_see(joiner, MemberState::Alive));
}
